//! How a sealed chunk is cut into fragments, and what a fragment's digest holds. The code itself is in `ringfort_erasure`.
//!
//! ```text
//!   chunk   | data 0 | data 1 | … | data k-1, may be shorter |
//!   digest  | salt 11 | chunk length 3 | k 1 | index 1 | MAC 12 | stripe checksum 4 |
//! ```
//!
//! A fragment has no header, so a data fragment is a slice of its chunk.

use crate::manifest::ChunkRef;
use crate::sealed::{Mac, Salt};
use std::ops::Range;

/// The most data fragments that a chunk's digest can name.
const DATA_FRAGMENTS_MAX: u8 = 31;
/// Divides a sealed frame, so a full chunk is cut between frames if k is a power of two.
const ALIGNMENT_BYTES: u32 = 16;
const SALT_BYTES: usize = 11;

/// Covers the MACs of all fragments of a chunk.
pub type StripeChecksum = [u8; 4];

/// The lengths and positions of a chunk's fragments. No fragment is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Geometry {
    chunk_len: u32,
    k: u8,
}

impl Geometry {
    /// `None` if a chunk of this stored length cannot be cut into `k` data fragments.
    pub fn new(chunk_len: u32, k: usize) -> Option<Self> {
        let k = u8::try_from(k).ok()?;
        let geometry = Self { chunk_len, k };
        let is_valid = chunk_len <= ChunkRef::MAX_BYTES
            && (1..=DATA_FRAGMENTS_MAX).contains(&k)
            && u32::from(k - 1) * geometry.full_len() < chunk_len;
        is_valid.then_some(geometry)
    }

    /// The number of data fragments.
    pub const fn k(self) -> u8 {
        self.k
    }

    /// The length of every fragment but the last data fragment.
    pub fn full_len(self) -> u32 {
        self.chunk_len
            .div_ceil(self.k.into())
            .next_multiple_of(ALIGNMENT_BYTES)
    }

    /// The length of a data or parity fragment.
    pub fn fragment_len(self, index: u8) -> u32 {
        if index == self.k - 1 {
            self.chunk_len - u32::from(index) * self.full_len()
        } else {
            self.full_len()
        }
    }

    /// The data fragments that hold a range of the chunk, in order, each with the range within it.
    pub fn locate(self, range: Range<u32>) -> impl Iterator<Item = (u8, Range<u32>)> {
        (0..self.k).filter_map(move |index| {
            let start = u32::from(index) * self.full_len();
            let within = self.clip(
                index,
                &(range.start.saturating_sub(start)..range.end.saturating_sub(start)),
            );
            (!within.is_empty()).then_some((index, within))
        })
    }

    /// The part of `range` that a fragment has. The code takes the rest for zeros.
    pub fn clip(self, index: u8, range: &Range<u32>) -> Range<u32> {
        let len = self.fragment_len(index);
        range.start.min(len)..range.end.min(len)
    }
}

/// What the fragments of one chunk have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StripeKey {
    salt: [u8; SALT_BYTES],
    /// How the chunk is cut.
    pub geometry: Geometry,
}

impl StripeKey {
    /// For the chunk that was sealed with `salt`.
    pub fn new(salt: &Salt, geometry: Geometry) -> Self {
        let salt = std::array::from_fn(|at| salt[at]);
        Self { salt, geometry }
    }

    /// The key of a fragment's MAC, and the first half of its digest. It ties the bytes to their chunk and index.
    pub fn mac_key(self, index: u8) -> [u8; 16] {
        let [low, middle, high, _] = self.geometry.chunk_len.to_le_bytes();
        let mut key = [0; 16];
        key[..SALT_BYTES].copy_from_slice(&self.salt);
        key[SALT_BYTES..].copy_from_slice(&[low, middle, high, self.geometry.k, index]);
        key
    }
}

/// What the digest of a fragment holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FragmentSeal {
    /// Its chunk.
    pub stripe: StripeKey,
    /// Data fragments come first.
    pub index: u8,
    /// Of its bytes.
    pub mac: Mac,
    /// Keeps a wrong rebuild from making a valid digest of its own.
    pub checksum: StripeChecksum,
}

impl FragmentSeal {
    /// The value of [`ChunkRef::digest`].
    pub fn to_digest(self) -> [u8; 32] {
        let fields = [
            &self.stripe.mac_key(self.index)[..],
            &self.mac,
            &self.checksum,
        ]
        .concat();
        fields.try_into().expect("the fields fill a digest")
    }

    /// Parses the digest of a fragment of `len` bytes.
    pub fn parse(digest: &[u8; 32], len: u32) -> Option<Self> {
        let (&salt, rest) = digest.split_first_chunk()?;
        let (&[low, middle, high, k, index], rest) = rest.split_first_chunk()?;
        let (&mac, checksum) = rest.split_first_chunk()?;
        let geometry = Geometry::new(u32::from_le_bytes([low, middle, high, 0]), k.into())?;
        (geometry.fragment_len(index) == len).then_some(Self {
            stripe: StripeKey { salt, geometry },
            index,
            mac,
            checksum: checksum.try_into().ok()?,
        })
    }
}

/// The MAC of a chunk that was coded as it was sealed, from those of its data fragments. So its writer hashes each byte once.
pub fn combine_macs(macs: impl IntoIterator<Item = Mac>) -> Mac {
    let xor = |sum: Mac, mac: Mac| std::array::from_fn(|at| sum[at] ^ mac[at]);
    macs.into_iter().fold(Mac::default(), xor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_fragments_are_not_empty_and_add_up_to_the_chunk() {
        for k in 1..=usize::from(DATA_FRAGMENTS_MAX) {
            for len in (65_536..66_100).chain([ChunkRef::MAX_BYTES]) {
                let ranges: Vec<_> = Geometry::new(len, k).unwrap().locate(0..len).collect();
                assert_eq!(ranges.len(), k);
                assert_eq!(ranges.iter().map(|(_, it)| it.end).sum::<u32>(), len);
            }
        }
    }

    #[test]
    fn a_range_lies_in_few_fragments() {
        let locate = |range| Vec::from_iter(Geometry::new(79_990, 4).unwrap().locate(range));
        assert_eq!(locate(20_000..40_000), [(1, 0..20_000)]);
        assert_eq!(locate(59_999..60_001), [(2, 19_999..20_000), (3, 0..1)]);
    }
}
