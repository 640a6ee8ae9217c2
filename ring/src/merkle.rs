//! Checksums that let replicas compare their contents without listing them (docs/internals/design/repair.md: anti-entropy).
//!
//! A partition has one tree of checksums for its rows (stored keys), and one for its chunks. A tree has [`LEAVES`] leaves, and
//! its root is their sum.
//!
//! A leaf's checksum is the sum of its entries' hashes. Inserting an entry adds its hash, and removing the entry subtracts it. So
//! updates need no reads, and their order does not matter. Different contents have equal checksums with a probability of 2^-64.
//!
//! The hash is SipHash with fixed keys, as in [`crate::placement`]. It can never change, because different releases compare
//! checksums.

use crate::ballot::Ballot;
use crate::piece::{Piece, PieceId};
use core::hash::Hasher;
use core::ops::Range;
use siphasher::sip::SipHasher24;

/// The number of leaves in a tree.
pub const LEAVES: usize = 32;
/// The leaves of the checksum tree that cover fragments, in an erasure-coded partition.
pub const FRAGMENT_LEAVES: Range<usize> = 0..16;
/// The leaves of the checksum tree that cover small chunks, which an erasure-coded partition stores whole.
pub const SMALL_LEAVES: Range<usize> = FRAGMENT_LEAVES.end..WHOLE_LEAF;
/// The leaf for unsplit chunks in an erasure-coded partition's checksum tree.
///
/// A chunk is stored unsplit if some of its fragments could not be stored in time. So this leaf is normally empty.
pub const WHOLE_LEAF: usize = LEAVES - 1;

const ROW_DOMAIN: (u64, u64) = (0x5249_4e47_464f_5254, 4);
const CHUNK_DOMAIN: (u64, u64) = (0x5249_4e47_464f_5254, 5);

/// What one stored key or chunk contributes to a tree of checksums.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Term {
    /// The index of the entry's leaf, below [`LEAVES`].
    pub leaf: usize,
    /// The hash to add to that leaf's sum.
    pub value: u64,
}

/// Returns a stored key's contribution to the checksum tree: a hash of the key and of the ballot at which its value was accepted.
/// The leaf depends on the key alone. All replicas must encode `key` in the same way.
pub fn row_term(key: &[u8], accepted: Ballot) -> Term {
    let mut hasher = SipHasher24::new_with_keys(ROW_DOMAIN.0, ROW_DOMAIN.1);
    hasher.write(key);
    let leaf = leaf_of(hasher.finish());
    hasher.write(&accepted.to_bytes());
    Term {
        leaf,
        value: hasher.finish(),
    }
}

/// Returns the leaf of the checksum tree that covers `key`.
pub fn row_leaf(key: &[u8]) -> usize {
    let mut hasher = SipHasher24::new_with_keys(ROW_DOMAIN.0, ROW_DOMAIN.1);
    hasher.write(key);
    leaf_of(hasher.finish())
}

/// Returns the contribution of a chunk or fragment to the checksums. All fragments of a chunk use the same leaf. Each contributes
/// the chunk's hash multiplied by its own [`fragment_factor`].
pub fn chunk_term(id: [u8; 16]) -> Term {
    let Some(id) = PieceId::parse(id) else {
        return hashed_term(id);
    };
    let hash = hashed_term(id.chunk().to_bytes()).value;
    let top = usize::try_from(hash >> 48).unwrap_or(0);
    let among = |leaves: Range<usize>| leaves.start + top % leaves.len();
    let (leaf, factor) = match id.piece() {
        Piece::Fragment(index) => (among(FRAGMENT_LEAVES), fragment_factor(index)),
        Piece::Small => (among(SMALL_LEAVES), 1),
        Piece::Whole => (WHOLE_LEAF, 1),
    };
    let value = hash.wrapping_mul(factor);
    Term { leaf, value }
}

/// Returns the multiplier for fragment number `index` of a chunk. A fragment adds `chunk_hash * factor` to its disk's checksum.
///
/// Two disks can still compare checksums although they hold different fragments. If disks A and B hold fragments of the same
/// chunks, each checksum is the same sum of hashes times that disk's factor. So `checksum_a * factor_b` must equal `checksum_b *
/// factor_a`.
///
/// Every factor is odd, so that the wrapping multiplication loses no information.
pub fn fragment_factor(index: u8) -> u64 {
    2 * u64::from(index) + 1
}

fn hashed_term(chunk: [u8; 16]) -> Term {
    let mut hasher = SipHasher24::new_with_keys(CHUNK_DOMAIN.0, CHUNK_DOMAIN.1);
    hasher.write(&chunk);
    let hash = hasher.finish();
    Term {
        leaf: leaf_of(hash),
        value: hash,
    }
}

fn leaf_of(hash: u64) -> usize {
    // The top five bits of the hash select one of the 32 leaves.
    usize::try_from(hash >> 59).unwrap_or(0)
}

/// The leaves of one checksum tree. Each is the wrapping sum of the hashes of its entries.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Leaves([u64; LEAVES]);

impl Leaves {
    /// Builds a tree from the output of [`Leaves::sums`]; `None` if the length is wrong.
    pub fn from_sums(sums: &[u64]) -> Option<Self> {
        if sums.is_empty() {
            return Some(Self::default());
        }
        Some(Self(sums.try_into().ok()?))
    }

    /// The sums, leaf by leaf.
    pub fn sums(&self) -> &[u64; LEAVES] {
        &self.0
    }

    /// Adds an entry.
    pub fn add(&mut self, term: Term) {
        if let Some(sum) = self.0.get_mut(term.leaf) {
            *sum = sum.wrapping_add(term.value);
        }
    }

    /// Removes an entry.
    pub fn remove(&mut self, term: Term) {
        if let Some(sum) = self.0.get_mut(term.leaf) {
            *sum = sum.wrapping_sub(term.value);
        }
    }

    /// Whether the tree is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|sum| *sum == 0)
    }

    /// Subtracts `other` from this tree, leaf by leaf. Entries that both trees hold cancel out.
    #[must_use]
    pub fn less(&self, other: &Self) -> Self {
        let mut difference = self.clone();
        for (sum, other) in difference.0.iter_mut().zip(&other.0) {
            *sum = sum.wrapping_sub(*other);
        }
        difference
    }

    /// The leaves that hold anything: bit n for leaf n.
    pub fn occupied(&self) -> u32 {
        self.differing(&Self::default())
    }

    /// The leaves in which two trees differ: bit n for leaf n.
    pub fn differing(&self, other: &Self) -> u32 {
        let pairs = self.0.iter().zip(&other.0).enumerate();
        pairs.fold(0, |mask, (leaf, (mine, other))| {
            mask | (u32::from(mine != other) << leaf)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Timestamp;
    use crate::id::Incarnation;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    fn ballot(time: u64) -> Ballot {
        Ballot {
            time: Timestamp(time),
            incarnation: Incarnation([7; 16]),
        }
    }

    /// Replicas of different releases compare these values. An independent implementation of SipHash-2-4 computed them.
    #[test]
    fn the_terms_never_change() {
        let term = |key: &[u8], time| {
            let term = row_term(key, ballot(time));
            (term.leaf, term.value)
        };
        assert_eq!(
            [term(b"", 0), term(b"a", 1), term(b"photos/1.jpg", 1 << 40)],
            GOLDEN_ROWS
        );
        let chunk = chunk_term([3; 16]);
        assert_eq!((chunk.leaf, chunk.value), GOLDEN_CHUNK);
    }

    const GOLDEN_ROWS: [(usize, u64); 3] = [
        (12, 17_651_881_758_953_735_688),
        (14, 5_473_514_008_962_696_031),
        (4, 9_800_776_623_976_074_130),
    ];
    const GOLDEN_CHUNK: (usize, u64) = (11, 6_797_040_738_266_976_181);

    proptest! {
        #[test]
        fn the_order_of_changes_does_not_matter_and_what_went_leaves_nothing(
            entries in proptest::collection::vec((any::<Vec<u8>>(), 0_u64..5), 0..40),
            rotate in 0_usize..40,
        ) {
            let mut there = Leaves::default();
            for (key, time) in &entries {
                there.add(row_term(key, ballot(*time)));
            }
            let mut other = Leaves::default();
            let mut turned = entries.clone();
            turned.rotate_left(if entries.is_empty() { 0 } else { rotate % entries.len() });
            for (key, time) in &turned {
                other.add(row_term(key, ballot(*time)));
                other.add(row_term(key, ballot(9)));
            }
            for (key, _) in &entries {
                other.remove(row_term(key, ballot(9)));
            }
            prop_assert_eq!(&there, &other);
            for (key, time) in &entries {
                there.remove(row_term(key, ballot(*time)));
            }
            prop_assert!(there.is_empty());
        }

        #[test]
        fn what_only_one_side_holds_is_the_difference_whatever_both_take_in(
            key: Vec<u8>,
            both in proptest::collection::vec(any::<Vec<u8>>(), 0..20),
        ) {
            let (mut mine, mut theirs) = (Leaves::default(), Leaves::default());
            mine.add(row_term(&key, ballot(1)));
            let before = mine.less(&theirs);
            for key in &both {
                mine.add(row_term(key, ballot(2)));
                theirs.add(row_term(key, ballot(2)));
            }
            prop_assert_eq!(&mine.less(&theirs), &before);
            prop_assert_eq!(before.occupied(), 1 << row_leaf(&key));
        }

        #[test]
        fn one_entry_more_or_another_ballot_shows_in_its_leaf_alone(key: Vec<u8>, time in 0_u64..9) {
            let mut one = Leaves::default();
            one.add(row_term(&key, ballot(time)));
            let mut newer = Leaves::default();
            newer.add(row_term(&key, ballot(time + 1)));
            let leaf = 1_u32 << row_leaf(&key);
            prop_assert_eq!(one.differing(&Leaves::default()), leaf);
            prop_assert_eq!(one.differing(&newer), leaf);
            prop_assert_eq!(one.differing(&one.clone()), 0);
        }
    }
}
