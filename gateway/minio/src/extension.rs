//! What MinIO's clients add to S3's requests. Pure.
//!
//! Promises: each extension is carried out or refused, whichever client sends it; a write with an unknown one is refused.

use http::HeaderMap;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::form::PostForm;
use ringfort_s3::operation::Operation;
use ringfort_s3::route::RoutedRequest;
use ringfort_s3::sigv4::{PayloadMode, VerifiedRequest};

pub(crate) const PREFIX: &str = "x-minio-";
pub(crate) const AUTO_EXTRACT: &str = "x-amz-meta-snowball-auto-extract";
const FORCE_CREATE: &str = "x-minio-force-create";
const FORCE_DELETE: &str = "x-minio-force-delete";
/// Asks for a file inside a zip archive.
const EXTRACT: &str = "x-minio-extract";
/// Parameters that select an operation which only MinIO has. With a value, each would pass for the plain operation.
const OWN_OPERATIONS: [&str; 9] = [
    "lambdaArn",
    "minio-inventory",
    "qos",
    "qos-metrics",
    "replication-check",
    "replication-metrics",
    "replication-reset",
    "replication-reset-cancel",
    "replication-reset-status",
];

/// An extension that Ringfort offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extension {
    /// The body of PutObject is an archive of objects.
    BatchUpload,
    /// CreateBucket accepts a bucket that the account already has, in any region.
    ForceCreate,
    /// DeleteBucket removes the contents too; DeleteObject removes all versions of the key and of the keys below it.
    ForceDelete,
}

impl Extension {
    /// The extension that a request asks for.
    ///
    /// # Errors
    /// `NotImplemented` for one that Ringfort lacks; `InvalidArgument` for an invalid value.
    #[inline]
    pub fn of(routed: &RoutedRequest, headers: &HeaderMap) -> Result<Option<Self>, S3Error> {
        let operation = routed.operation;
        for (name, _) in routed.query.iter() {
            let start = name.get(..PREFIX.len()).unwrap_or_default();
            if OWN_OPERATIONS.contains(&name)
                || operation.is_write() && start.eq_ignore_ascii_case(PREFIX)
            {
                return Err(not_offered(name));
            }
        }
        let mut found = None;
        for name in headers.keys().map(|name| name.as_str()) {
            found = Some(match (name, operation) {
                // A copy only keeps it as metadata.
                (AUTO_EXTRACT, Operation::PutObject | Operation::CreateMultipartUpload)
                | (FORCE_CREATE | FORCE_DELETE | EXTRACT, _)
                    if !is_on(headers, name)? =>
                {
                    continue;
                }
                (AUTO_EXTRACT, Operation::PutObject) => Self::BatchUpload,
                (AUTO_EXTRACT, Operation::CreateMultipartUpload) => {
                    let why =
                        "An archive can be unpacked only if it is sent with a single PutObject.";
                    return Err(S3Error::with_message(ErrorCode::NotImplemented, why));
                }
                (FORCE_CREATE, Operation::CreateBucket) => Self::ForceCreate,
                (FORCE_DELETE, Operation::DeleteBucket | Operation::DeleteObject) => {
                    Self::ForceDelete
                }
                _ if name == EXTRACT || operation.is_write() && name.starts_with(PREFIX) => {
                    return Err(not_offered(name));
                }
                _ => continue,
            });
        }
        Ok(found)
    }

    /// Refuses to reach further objects unless the key's holder has asked for that. Whoever hands out a URL or a form means one object.
    ///
    /// # Errors
    /// `AccessDenied`.
    pub fn check_signed(self, verified: &VerifiedRequest) -> Result<(), S3Error> {
        let is_own = verified.access_key_id().is_some()
            && !verified.is_presigned()
            && !matches!(verified.payload(), PayloadMode::File(_));
        let (name, is_signed) = match self {
            Self::ForceCreate => return Ok(()),
            // Every signature covers S3's own headers.
            Self::BatchUpload => (AUTO_EXTRACT, true),
            Self::ForceDelete => {
                let mut signed = verified.signed_headers().iter();
                (FORCE_DELETE, signed.any(|name| name == FORCE_DELETE))
            }
        };
        if is_own && is_signed {
            return Ok(());
        }
        let why = format!("{name} must be covered by a signature in the Authorization header.");
        Err(S3Error::access_denied(why))
    }
}

/// Refuses MinIO's fields in a form, such as the list of a fan-out upload.
///
/// # Errors
/// `NotImplemented`.
pub fn check_form(form: &PostForm) -> Result<(), S3Error> {
    let own = form.iter().find(|(name, _)| name.starts_with(PREFIX));
    own.map_or(Ok(()), |(name, _)| Err(not_offered(name)))
}

/// Reads a switch in the spellings that MinIO accepts.
pub(crate) fn is_on(headers: &HeaderMap, name: &str) -> Result<bool, S3Error> {
    let lines = headers.get_all(name).iter();
    let lines: Vec<_> = lines
        .map(|it| String::from_utf8_lossy(it.as_bytes()))
        .collect();
    let value = lines.join(",");
    match value.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Ok(true),
        "false" | "f" | "0" | "" => Ok(false),
        _ => Err(S3Error::invalid_argument(
            "The value must be true or false.",
            name,
            value,
        )),
    }
}

pub(crate) fn not_offered(name: &str) -> S3Error {
    let why = format!("{name} is an extension of MinIO, which Ringfort does not have.");
    S3Error::with_message(ErrorCode::NotImplemented, why)
}
