//! Comparing a listing: one replica has shown its rows, and others say whether they hold the same.

use super::{After, ListEntry, ListRequest};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Shard;
use ringfort_ring::register::acceptor::Refusal;
use ringfort_types::id::ObjectKey;
use serde::{Deserialize, Serialize};

/// Check whether this replica would have listed the same rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareListRequest {
    /// The original list request, with the shards to compare. Its limit on entries is ignored.
    pub list: ListRequest,
    /// Only rows before this key. `None`: to the end.
    pub up_to: Option<Vec<u8>>,
    /// The digest of what was listed for each shard, in order.
    pub shown: Vec<ShownDigest>,
}

/// The answer to a `CompareList`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareListReply {
    /// Everything was compared.
    Compared {
        /// The shards whose rows differ from what was listed.
        differing: Vec<Shard>,
        /// Everything that a List would return for these shards, in order.
        entries: Vec<ListEntry>,
        /// How far these go, as in [`super::ListReply::Page`]. `None`: as far as was asked.
        examined_to: Option<After>,
    },
    /// A shard's claim was refused; nothing was compared.
    Refused {
        /// Which one.
        shard: Shard,
        /// Why.
        refusal: Refusal,
    },
}

/// A digest of one shard's part of a listing: its rows and their ballots, each of which identifies one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownDigest([u8; 16]);

/// Collects what is shown of one shard.
#[derive(Clone, Debug, Default)]
pub struct Shown(Vec<u8>);

impl Shown {
    /// Adds the next entry: a row, or the witness of a common prefix.
    pub fn add(&mut self, key: &ObjectKey, accepted: Ballot, is_witness: bool) {
        /// A shard's part of a full page.
        const USUAL_BYTES: usize = 8 * 1024;
        if self.0.is_empty() {
            self.0.reserve(USUAL_BYTES);
        }
        // A key is at most 1,024 bytes plus a version's id.
        let len = u16::try_from(key.as_bytes().len()).unwrap_or(u16::MAX);
        self.0.extend_from_slice(&len.to_le_bytes());
        self.0.extend_from_slice(key.as_bytes());
        self.0.extend_from_slice(&accepted.to_bytes());
        self.0.push(u8::from(is_witness));
    }

    /// The digest of the entries added so far.
    pub fn digest(&self) -> ShownDigest {
        let mut digest = [0; 16];
        digest.copy_from_slice(&blake3::hash(&self.0).as_bytes()[..16]);
        ShownDigest(digest)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;

    #[test]
    fn any_other_entry_makes_another_digest() {
        let digest = |entries: &[(&str, u64, bool)]| {
            let mut shown = Shown::default();
            for (key, ms, is_witness) in entries {
                let accepted = Ballot::last_at(Timestamp::from_ms(*ms));
                shown.add(&ObjectKey::parse(*key).unwrap(), accepted, *is_witness);
            }
            shown.digest()
        };
        let first = digest(&[("a", 1, false), ("b", 2, false)]);
        assert_eq!(first, digest(&[("a", 1, false), ("b", 2, false)]));
        for other in [
            &[][..],
            &[("a", 1, false)],
            &[("b", 2, false), ("a", 1, false)],
            &[("a", 1, false), ("b", 3, false)],
            &[("a", 1, false), ("b", 2, true)],
            &[("a", 1, false), ("b", 2, false), ("c", 3, false)],
        ] {
            assert_ne!(first, digest(other));
        }
    }
}
