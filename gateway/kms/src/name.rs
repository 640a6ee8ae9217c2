//! The names of keys.

use crate::error::KmsError;
use serde::{Deserialize, Serialize};

const MASTER: &str = "master";
pub(crate) const CHARS_MAX: usize = 64;

/// A key's name. It is safe in a URL's path, a register's name and a line of a key file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
#[derive(derive_more::Display)]
pub struct KeyName(String);

impl KeyName {
    /// The key for SSE-S3 and credentials.
    pub fn master() -> Self {
        Self(MASTER.to_owned())
    }

    /// Parses a bare name.
    ///
    /// # Errors
    /// `Invalid`, with the rule for names.
    pub fn parse(text: &str) -> Result<Self, KmsError> {
        Self::try_from(text.to_owned())
    }

    /// Parses a key id as S3 clients send it: a name, an alias, or the ARN of either.
    ///
    /// # Errors
    /// As [`KeyName::parse`].
    pub fn from_key_id(id: &str) -> Result<Self, KmsError> {
        // MinIO's ARNs have neither region nor account.
        let resource = id
            .strip_prefix("arn:aws:kms:")
            .map_or(id, |rest| rest.splitn(3, ':').nth(2).unwrap_or(rest));
        match resource.split_once('/') {
            Some(("alias", "aws/s3") | ("aws", "s3")) => Ok(Self::master()),
            Some(("alias" | "key", name)) => Self::parse(name),
            _ => Self::parse(resource),
        }
    }

    /// Whether this is the master key.
    pub fn is_master(&self) -> bool {
        self.0 == MASTER
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for KeyName {
    type Error = KmsError;

    fn try_from(text: String) -> Result<Self, KmsError> {
        let is_edge = |c: char| c.is_ascii_alphanumeric();
        if text.len() <= CHARS_MAX
            && text.starts_with(is_edge)
            && text.ends_with(is_edge)
            && text.chars().all(|c| is_edge(c) || "-_.".contains(c))
        {
            return Ok(Self(text));
        }
        Err(KmsError::Invalid(format!(
            "the name of a KMS key has 1 to {CHARS_MAX} letters, digits, hyphens, underscores and dots, and begins and ends \
             with a letter or digit"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_ids_resolve_to_safe_names() {
        for id in [
            "app",
            "alias/app",
            "arn:aws:kms:app",
            "arn:aws:kms:us-east-1:123456789012:key/app",
            "arn:aws:kms:::alias/app",
        ] {
            assert_eq!(KeyName::from_key_id(id).unwrap().as_str(), "app");
        }
        assert!(KeyName::from_key_id("alias/aws/s3").unwrap().is_master());
        for id in ["", "..", "a/b", "key/", "a?b", "a:b", "é", &"a".repeat(65)] {
            assert!(KeyName::from_key_id(id).is_err(), "{id}");
        }
    }
}
