//! Reads and writes the XML of PutBucketEncryption
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketEncryption.html>) and GetBucketEncryption.

use super::OTHER_BYTES_MAX;
use super::malformed::{boolean, malformed, missing, unexpected, wrong_value};
use super::read::{set_once, walk_body};
use super::write::Document;
use crate::encryption::{BucketEncryption, ManagedEncryption, SseAlgorithm};
use crate::error::{ErrorCode, S3Error};
use crate::operation::not_implemented;

const ROOT: &str = "ServerSideEncryptionConfiguration";
const DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
const BLOCKED: &str = "BlockedEncryptionTypes";

/// The rule in a PutBucketEncryption request. Each field is `None` if the request leaves it out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptionRule {
    default: Option<ManagedEncryption>,
    bucket_key: Option<bool>,
    blocks_customer_keys: Option<bool>,
}

impl EncryptionRule {
    /// Merges this rule into `before`, the bucket's previous setting. Fields that the rule leaves out keep their previous values.
    /// The exception is `bucket_key`, which defaults to `false` if the rule sets a default encryption.
    pub fn applied_to(&self, before: BucketEncryption) -> BucketEncryption {
        BucketEncryption {
            bucket_key: self
                .bucket_key
                .unwrap_or(before.bucket_key && self.default.is_none()),
            default: self.default.clone().or(before.default),
            blocks_customer_keys: self.blocks_customer_keys.or(before.blocks_customer_keys),
        }
    }
}

/// Parses a document as a complete setting, without merging it with an earlier one.
///
/// # Errors
/// The errors of [`read_encryption_rule`].
pub fn read_encryption(document: &[u8]) -> Result<BucketEncryption, S3Error> {
    Ok(read_encryption_rule(document)?.applied_to(BucketEncryption::default()))
}

/// Reads the body of PutBucketEncryption, which has exactly one rule. As on AWS, the KMS key need not exist yet.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`, `InvalidArgument`, `NotImplemented`.
pub fn read_encryption_rule(document: &[u8]) -> Result<EncryptionRule, S3Error> {
    let mut rule: Option<String> = None;
    let mut default: Option<String> = None;
    let mut algorithm: Option<String> = None;
    let mut key_id: Option<String> = None;
    let mut bucket_key: Option<String> = None;
    let mut blocked: Option<String> = None;
    walk_body(document, OTHER_BYTES_MAX, ROOT, |path, text| {
        let slot = match path {
            ["Rule"] => &mut rule,
            ["Rule", DEFAULT] => &mut default,
            ["Rule", DEFAULT, "SSEAlgorithm"] => &mut algorithm,
            ["Rule", DEFAULT, "KMSMasterKeyID"] => &mut key_id,
            ["Rule", "BucketKeyEnabled"] => &mut bucket_key,
            ["Rule", BLOCKED] => return Ok(()),
            ["Rule", BLOCKED, "EncryptionType"] => &mut blocked,
            _ => return Err(unexpected()),
        };
        set_once(slot, text.trim().to_owned())
    })?;

    let default = match algorithm.as_deref() {
        Some(name) => Some(ManagedEncryption::new(
            read_algorithm(name)?,
            key_id.as_deref().filter(|id| !id.is_empty()),
        )?),
        None if default.is_some() => return Err(missing("SSEAlgorithm")),
        None if blocked.is_some() || bucket_key.is_some() => None,
        None => {
            return Err(malformed(format!(
                "a Rule with {DEFAULT} or {BLOCKED} is required"
            )));
        }
    };

    let bucket_key = bucket_key.map(|text| boolean("BucketKeyEnabled", &text));
    Ok(EncryptionRule {
        default,
        bucket_key: bucket_key.transpose()?,
        blocks_customer_keys: match blocked.as_deref() {
            None => None,
            Some("SSE-C") => Some(true),
            Some("NONE") => Some(false),
            Some(other) => return Err(wrong_value("EncryptionType", other, "SSE-C or NONE")),
        },
    })
}

fn read_algorithm(name: &str) -> Result<SseAlgorithm, S3Error> {
    SseAlgorithm::parse(name).map_err(|error| match error.code {
        ErrorCode::NotImplemented => not_implemented(format!("SSEAlgorithm {name}")),
        _ => wrong_value("SSEAlgorithm", name, "AES256 or aws:kms"),
    })
}

/// Writes the response of GetBucketEncryption.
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

/// Describes the setting in one line for the audit log, such as `AES256, SSE-C blocked`.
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
    fn a_rule_keeps_the_half_that_it_does_not_mention() {
        let before = BucketEncryption {
            default: "aws:kms:k".parse().ok(),
            bucket_key: true,
            blocks_customer_keys: Some(true),
        };
        let after = |inner: String| {
            let document = format!("<{ROOT}><Rule>{inner}</Rule></{ROOT}>");
            let setting = read_encryption_rule(document.as_bytes())
                .unwrap()
                .applied_to(before.clone());
            (summarize(&setting), setting.bucket_key)
        };
        let default = format!("<{DEFAULT}><SSEAlgorithm>AES256</SSEAlgorithm></{DEFAULT}>");
        assert_eq!(after(default), ("AES256, SSE-C blocked".to_owned(), false));
        let unblock = format!("<{BLOCKED}><EncryptionType>NONE</EncryptionType></{BLOCKED}>");
        assert_eq!(after(unblock), ("aws:kms, k".to_owned(), true));
        let bucket_key = "<BucketKeyEnabled>false</BucketKeyEnabled>".to_owned();
        assert_eq!(
            after(bucket_key),
            ("aws:kms, k, SSE-C blocked".to_owned(), false)
        );
    }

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
