//! Brings S3's answers into the form that MinIO's SDKs expect. Pure.
//!
//! Promises: an answer keeps its meaning, and tells the client nothing new. The documents are Ringfort's own, in which all text is
//! escaped, so a search for markup finds only markup.

use http::header::ETAG;
use http::response::Parts;
use http::{HeaderName, HeaderValue, StatusCode};
use ringfort_s3::error::S3Error;
use ringfort_s3::operation::Operation;
use ringfort_s3::settings::Setting;
use ringfort_s3::xml::tree::Element;

/// Adapts the head of an answer, and returns its new document; `None`: the body stays.
///
/// # Errors
/// The error for a missing setting, if none of it is left.
pub fn adapt_answer(
    operation: Operation,
    head: &mut Parts,
    body: &[u8],
) -> Result<Option<String>, S3Error> {
    let document = || String::from_utf8_lossy(body).into_owned();
    Ok(match operation {
        // minio-js takes S3's 204 to the first for an error, and minio-go that to the second.
        Operation::PutBucketTagging | Operation::DeleteSetting(Setting::Replication) => {
            head.status = StatusCode::OK;
            None
        }
        // minio-js looks for the ETag only in the headers.
        Operation::CopyObject | Operation::CompleteMultipartUpload => {
            let root = Element::parse(body).unwrap_or_default();
            if let Some(Ok(etag)) = root
                .text_of("ETag")
                .map(|it| HeaderValue::from_bytes(it.as_bytes()))
            {
                head.headers.insert(ETAG, etag);
            }
            None
        }
        // minio-py and minio-java cannot read a filter without a condition.
        Operation::GetBucketLifecycleConfiguration
        | Operation::GetSetting(Setting::Replication) => {
            Some(document().replace("<Filter></Filter>", "<Filter><Prefix></Prefix></Filter>"))
        }
        Operation::GetSetting(Setting::BucketEncryption) => Some(only_default(document())?),
        Operation::GetBucketAcl | Operation::GetObjectAcl => Some(with_grantee_types(document())),
        _ => None,
    })
}

/// An answer to HEAD has no error document, so the SDKs read the code from the headers.
pub fn adapt_error(operation: Operation, error: S3Error) -> S3Error {
    if !matches!(operation, Operation::HeadObject | Operation::HeadBucket) {
        return error;
    }
    let (code, message) = (error.code.as_str(), format!("\"{}\"", error.message));
    error
        .with_header(HeaderName::from_static("x-minio-error-code"), code)
        .with_header(HeaderName::from_static("x-minio-error-desc"), message)
}

/// The SDKs require a default encryption, and minio-java 8 refuses anything beside it.
fn only_default(mut document: String) -> Result<String, S3Error> {
    const END: &str = "</ApplyServerSideEncryptionByDefault>";
    let ends = document.find(END).zip(document.rfind("</Rule>"));
    let (default, rule) = ends.ok_or(Setting::BucketEncryption.spec().missing)?;
    document.replace_range(default + END.len()..rule, "");
    Ok(document)
}

/// minio-java requires a grantee's type as an element too.
fn with_grantee_types(mut document: String) -> String {
    for kind in ["CanonicalUser", "Group"] {
        let attribute = format!("xsi:type=\"{kind}\">");
        document = document.replace(&attribute, &format!("{attribute}<Type>{kind}</Type>"));
    }
    document
}
