//! What could not be carried over as it was.

use serde::Serialize;
use std::fmt;

/// Something that is missing or different here. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, derive_more::Display)]
#[display("{item}: {reason}")]
pub struct Omission {
    /// What it is, such as `user bob`.
    pub item: String,
    /// What happened to it, and why.
    pub reason: String,
    /// Whether nothing is lost, as with a new name.
    pub is_note: bool,
}

impl Omission {
    pub(crate) fn skipped(item: &str, reason: impl fmt::Display) -> Self {
        Self {
            item: item.to_owned(),
            reason: reason.to_string(),
            is_note: false,
        }
    }

    pub(crate) fn note(item: &str, reason: impl fmt::Display) -> Self {
        Self {
            is_note: true,
            ..Self::skipped(item, reason)
        }
    }
}
