//! The rule for keys that begin with a slash.

use serde::{Deserialize, Serialize};

/// What a store makes of the key `/a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum LeadingSlash {
    /// It is another key than `a`, as on AWS.
    Keep,
    /// It is another name for `a`.
    Drop,
}

impl LeadingSlash {
    /// Why a store that drops slashes refuses to copy such a key from another store.
    pub const UNREACHABLE: &str = "The key begins with a slash, which this store drops, so no client could read the object. Rename it at its source, or copy it to a store that was created with --leading-slash keep.";
}

impl std::str::FromStr for LeadingSlash {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "keep" => Ok(Self::Keep),
            "drop" => Ok(Self::Drop),
            _ => Err("give keep or drop"),
        }
    }
}
