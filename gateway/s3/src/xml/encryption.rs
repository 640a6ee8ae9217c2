//! The document of PutBucketEncryption (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketEncryption.html>) and
//! GetBucketEncryption.

use super::OTHER_BYTES_MAX;
use super::read::{ElementEvent, malformed, set_once, walk};
use super::write::Document;
use crate::encryption::{BucketEncryption, ManagedEncryption, SseAlgorithm};
use crate::error::{ErrorCode, S3Error};

const ROOT: &str = "ServerSideEncryptionConfiguration";
const DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
const BLOCKED: &str = "BlockedEncryptionTypes";

/// Reads the body of PutBucketEncryption, which has exactly one rule. As on AWS, its key need not exist yet.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`, `InvalidArgument`, `NotImplemented`.
pub fn read_encryption(document: &[u8]) -> Result<BucketEncryption, S3Error> {
    if document.is_empty() {
        return Err(ErrorCode::MissingRequestBodyError.into());
    }
    let [
        mut rule,
        mut default,
        mut algorithm,
        mut key_id,
        mut bucket_key,
        mut blocked,
    ] = [const { None::<String> }; 6];
    walk(document, OTHER_BYTES_MAX, ROOT, |event| {
        let ElementEvent::Close(path, text) = event else {
            return Ok(());
        };
        let slot = match path {
            ["Rule"] => &mut rule,
            ["Rule", DEFAULT] => &mut default,
            ["Rule", DEFAULT, "SSEAlgorithm"] => &mut algorithm,
            ["Rule", DEFAULT, "KMSMasterKeyID"] => &mut key_id,
            ["Rule", "BucketKeyEnabled"] => &mut bucket_key,
            ["Rule", BLOCKED] => return Ok(()),
            ["Rule", BLOCKED, "EncryptionType"] => &mut blocked,
            _ => return Err(malformed()),
        };
        set_once(slot, text.trim().to_owned())
    })?;
    let default = match algorithm.as_deref().map(SseAlgorithm::parse) {
        Some(Ok(algorithm)) => Some(ManagedEncryption::new(
            algorithm,
            key_id.as_deref().filter(|id| !id.is_empty()),
        )?),
        Some(Err(error)) if error.code == ErrorCode::NotImplemented => return Err(error),
        None if default.is_none() && (blocked.is_some() || bucket_key.is_some()) => None,
        _ => return Err(malformed()),
    };
    Ok(BucketEncryption {
        default,
        bucket_key: bucket_key
            .map_or(Ok(false), |text| text.to_ascii_lowercase().parse())
            .map_err(|_| malformed())?,
        blocks_customer_keys: match blocked.as_deref() {
            None => None,
            Some("SSE-C") => Some(true),
            Some("NONE") => Some(false),
            Some(_) => return Err(malformed()),
        },
    })
}

/// Writes the response of GetBucketEncryption.
#[must_use]
pub fn write_encryption(setting: &BucketEncryption) -> String {
    let mut document = Document::new(ROOT);
    document.open("Rule");
    if let Some(default) = &setting.default {
        document.open(DEFAULT);
        document.word("SSEAlgorithm", default.algorithm.name());
        document.optional("KMSMasterKeyID", default.key_id.as_deref());
        document.close(DEFAULT);
    }
    document.value("BucketKeyEnabled", setting.bucket_key);
    if let Some(blocks) = setting.blocks_customer_keys {
        document.open(BLOCKED);
        document.word("EncryptionType", if blocks { "SSE-C" } else { "NONE" });
        document.close(BLOCKED);
    }
    document.close("Rule");
    document.finish()
}

/// The setting in one line.
#[must_use]
pub fn summarize(setting: &BucketEncryption) -> String {
    let default = setting.default.as_ref();
    let mut words = vec![default.map_or("no default", |it| it.algorithm.name())];
    words.extend(default.and_then(|it| it.key_id.as_deref()));
    words.extend((setting.blocks_customer_keys == Some(true)).then_some("SSE-C blocked"));
    words.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_reads_back_and_a_wrong_one_is_refused() {
        let setting = BucketEncryption {
            default: "aws:kms:k".parse().ok(),
            bucket_key: true,
            blocks_customer_keys: Some(true),
        };
        let document = write_encryption(&setting);
        assert_eq!(read_encryption(document.as_bytes()).unwrap(), setting);
        for (from, to, code) in [
            ("aws:kms", "AES256", ErrorCode::InvalidArgument),
            ("aws:kms", "aws:kms:dsse", ErrorCode::NotImplemented),
            ("aws:kms", "ROT13", ErrorCode::MalformedXML),
            (
                "<SSEAlgorithm>aws:kms</SSEAlgorithm>",
                "",
                ErrorCode::MalformedXML,
            ),
            ("</Rule>", "</Rule><Rule/>", ErrorCode::MalformedXML),
            ("SSE-C", "SSE-S3", ErrorCode::MalformedXML),
            ("true", "yes", ErrorCode::MalformedXML),
        ] {
            let error = read_encryption(document.replace(from, to).as_bytes()).unwrap_err();
            assert_eq!(error.code, code, "{to}");
        }
    }
}
