//! The setting that says which new objects are compressed.

use serde::{Deserialize, Serialize};

/// Which of a bucket's new objects are compressed, if their bytes shrink. Its layout is on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Compression {
    /// None.
    #[default]
    Off,
    /// Those that are not encrypted.
    On,
    /// Also those with SSE-S3 or SSE-KMS, whose stored length then says something about their contents.
    EncryptedToo,
}

impl Compression {
    /// Whether it applies to an object.
    pub fn covers(self, is_encrypted: bool) -> bool {
        self == Self::EncryptedToo || self == Self::On && !is_encrypted
    }
}

impl std::str::FromStr for Compression {
    type Err = &'static str;

    /// Also takes the booleans that YAML tools write for `on` and `off`, and the word that turns other recorded settings off.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "off" | "false" | "none" => Ok(Self::Off),
            "on" | "true" => Ok(Self::On),
            "encrypted-too" => Ok(Self::EncryptedToo),
            _ => Err("give off, on or encrypted-too"),
        }
    }
}
