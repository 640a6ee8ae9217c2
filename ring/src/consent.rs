//! Binds an operator's consent to the loss that a preview has shown (docs/internals/design/previews.md).
//!
//! Nothing is stored. The process that executes a command plans it again, and compares the result with the id of the preview.

use crate::capacity::{self, MemberState};
use crate::id::PartitionId;
use crate::layout::{Layout, Member};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher as _};
use siphasher::sip::SipHasher24;

/// What clients can do before or after a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Availability {
    /// How many partitions can be read.
    pub readable: u64,
    /// How many of those can also be written.
    pub writable: u64,
    /// The partitions that cannot be read, in order.
    pub unreadable: Vec<PartitionId>,
}

impl Availability {
    /// Sums up [`capacity::partitions`].
    pub fn of(layout: &Layout, state_of: impl Fn(PartitionId, &Member) -> MemberState) -> Self {
        let mut found = Self::default();
        for (partition, access) in capacity::partitions(layout, state_of) {
            found.writable += u64::from(access.is_writable());
            match access.is_readable() {
                true => found.readable += 1,
                false => found.unreadable.push(partition),
            }
        }
        found
    }
}

/// Identifies a loss. It guards against accidents, and is no secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{digest:016x}-{unreadable}")]
pub struct PreviewId {
    /// A hash of everything that is given up.
    digest: u64,
    /// How many partitions are unreadable afterwards. Repairs lower this number while the operator reads, so it is not hashed.
    unreadable: usize,
}

impl PreviewId {
    /// Identifies a command that gives up `given_up`, and leaves so many partitions unreadable.
    pub fn new(given_up: &impl Hash, unreadable: usize) -> Self {
        let mut hasher = SipHasher24::new();
        given_up.hash(&mut hasher);
        Self {
            digest: hasher.finish(),
            unreadable,
        }
    }

    /// Checks this loss against the id that the operator has confirmed, if any.
    ///
    /// # Errors
    /// A sentence, if other things would be given up, more would be unreadable, or `confirmed` is no id.
    pub fn check(self, confirmed: Option<&str>) -> Result<(), String> {
        let Some(confirmed) = confirmed else {
            return Ok(());
        };
        let shown = Self::parse(confirmed).ok_or_else(|| {
            format!("\"{confirmed:.40}\" is not the id of a preview: copy the command that the preview has printed")
        })?;
        let why = if self.unreadable > shown.unreadable {
            format!(
                "{} partitions would be unreadable instead of {}",
                self.unreadable, shown.unreadable
            )
        } else if self.digest != shown.digest {
            "it does not show what would be given up now".into()
        } else {
            return Ok(());
        };
        Err(format!(
            "stopped, because the preview is outdated: {why}. Preview the command again"
        ))
    }

    fn parse(text: &str) -> Option<Self> {
        let (digest, unreadable) = text.split_once('-')?;
        Some(Self {
            digest: u64::from_str_radix(digest, 16).ok()?,
            unreadable: unreadable.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString as _;

    #[test]
    fn consent_covers_the_same_loss_with_no_more_unreadable_partitions() {
        let shown = PreviewId::new(&"n1", 3).to_string();
        let check = |given_up: &str, count| PreviewId::new(&given_up, count).check(Some(&shown));
        assert_eq!(check("n1", 3), Ok(()));
        assert_eq!(check("n1", 0), Ok(()));
        assert!(check("n1", 4).unwrap_err().contains("instead of 3"));
        assert!(check("n2", 0).unwrap_err().contains("outdated"));
    }

    #[test]
    fn an_empty_or_garbled_id_confirms_nothing() {
        for text in ["", "-", "12", "x-1", "1-x"] {
            let why = PreviewId::new(&"n1", 0).check(Some(text)).unwrap_err();
            assert!(why.contains("not the id"), "{why}");
        }
    }
}
