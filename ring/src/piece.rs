//! The ids under which disks store erasure-coded data.
//!
//! Erasure coding turns a chunk of an object's data into several fragments, each for a different disk. Sometimes a disk holds the
//! whole chunk instead. A *piece* is either of the two.
//!
//! Each piece has its own 128-bit id, so a disk can treat it like any ordinary chunk. The id has the fields below, with their
//! widths in bits. `random` identifies the chunk, `mark` is a constant that tells these ids from ordinary ones, and `pool` is the
//! number of the erasure-coded pool. The pieces of one chunk differ only in `piece`, so they sort next to each other.
//!
//! ```text
//! bits := random 80 | mark 36 | pool 6 | piece 6
//! ```

use crate::id::PartitionId;
use crate::merkle::chunk_term;

/// The maximum number of erasure-coded pools that a cluster can ever create. Pool numbers are never reused.
pub const POOLS_MAX: u8 = 1 << FIELD_BITS;
/// The maximum number of fragments of a chunk.
pub const FRAGMENTS_MAX: u8 = 32;

const FIELD_BITS: u32 = 6;
const FIELD: u8 = (1 << FIELD_BITS) - 1;
const MARK: u128 = 0x5_e7c2_b96d << (2 * FIELD_BITS);
const MARK_BITS: u128 = 0xf_ffff_ffff << (2 * FIELD_BITS);
const RANDOM_BITS: u128 = u128::MAX << 48;
const WHOLE: u8 = 62;
const SMALL: u8 = 63;

/// What a disk holds of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Piece {
    /// The erasure-coded fragment with this index. Fragment n belongs on the partition's member number n.
    Fragment(u8),
    /// All bytes of a chunk that is normally split into fragments. This stands in for fragments that could not be stored in time.
    Whole,
    /// All bytes of a small chunk, which is replicated and never split into fragments.
    Small,
}

/// The id under which a disk stores a fragment of an erasure-coded chunk, or the whole chunk. A whole chunk is stored under the
/// id that the object's manifest lists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PieceId {
    random: u128,
    pool: u8,
    piece: Piece,
}

impl PieceId {
    /// Turns random bytes into an id. `pool` must be below [`POOLS_MAX`].
    pub const fn new(random: [u8; 16], pool: u8, piece: Piece) -> Self {
        Self {
            random: u128::from_be_bytes(random) & RANDOM_BITS,
            pool: pool & FIELD,
            piece,
        }
    }

    /// Decodes a stored id. Returns `None` if it does not belong to an erasure-coded pool.
    pub fn parse(id: [u8; 16]) -> Option<Self> {
        let bits = u128::from_be_bytes(id);
        if bits & MARK_BITS != MARK {
            return None;
        }
        let field = |bits: u128| bits.to_le_bytes()[0] & FIELD;
        let piece = match field(bits) {
            WHOLE => Piece::Whole,
            SMALL => Piece::Small,
            index @ ..FRAGMENTS_MAX => Piece::Fragment(index),
            _ => return None,
        };
        Some(Self::new(id, field(bits >> FIELD_BITS), piece))
    }

    /// The id as it is stored.
    pub fn to_bytes(self) -> [u8; 16] {
        let piece = match self.piece {
            Piece::Fragment(index) => index,
            Piece::Whole => WHOLE,
            Piece::Small => SMALL,
        };
        let fields = u128::from(self.pool) << FIELD_BITS | u128::from(piece);
        (self.random | MARK | fields).to_be_bytes()
    }

    /// The number of the chunk's pool.
    pub const fn pool(self) -> u8 {
        self.pool
    }

    /// Returns whether this id names a fragment (and which one) or a whole chunk.
    pub const fn piece(self) -> Piece {
        self.piece
    }

    /// Returns the id under which `piece` of the same chunk is stored.
    #[must_use]
    pub const fn with(self, piece: Piece) -> Self {
        Self { piece, ..self }
    }

    /// A fragment of the same chunk. `index` must be below [`FRAGMENTS_MAX`].
    #[must_use]
    pub const fn fragment(self, index: u8) -> Self {
        self.with(Piece::Fragment(index))
    }

    /// Returns the id of the chunk that this piece belongs to, as the object's manifest lists it.
    #[must_use]
    pub const fn chunk(self) -> Self {
        match self.piece {
            Piece::Fragment(_) => self.with(Piece::Whole),
            Piece::Whole | Piece::Small => self,
        }
    }

    /// Returns the positions of the members that store this small chunk. A small chunk is not split into fragments, but
    /// replicated on `parity + 1` of the partition's `width` members.
    pub fn small_slots(
        self,
        partition: PartitionId,
        width: u8,
        parity: u8,
    ) -> impl Iterator<Item = u8> {
        slots_of_leaf(chunk_term(self.to_bytes()).leaf, partition, width, parity)
    }
}

/// Returns the positions of the members that store a small chunk. A small chunk is stored whole on `parity + 1` of the
/// partition's `width` members.
///
/// The positions depend on the chunk's `leaf` in the checksum tree. So all chunks of one leaf are on the same members, and those
/// members can compare the leaf's checksum.
pub fn slots_of_leaf(
    leaf: usize,
    partition: PartitionId,
    width: u8,
    parity: u8,
) -> impl Iterator<Item = u8> {
    let first = (partition.0 as usize + leaf) % usize::from(width.max(1));
    (0..width).cycle().skip(first).take(usize::from(parity) + 1)
}

/// Returns the id of the chunk that a fragment belongs to. Any other id is returned unchanged.
pub fn chunk_of(id: [u8; 16]) -> [u8; 16] {
    PieceId::parse(id).map_or(id, |piece| piece.chunk().to_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::class::{ClassName, chunk_id};
    use alloc::vec::Vec;
    use proptest::prelude::*;

    #[test]
    fn ids_keep_their_form_for_ever() {
        let bits = |piece| u128::from_be_bytes(PieceId::new([0xaa; 16], 5, piece).to_bytes());
        let first = 0xaaaa_aaaa_aaaa_aaaa_aaaa_5e7c_2b96_d140;
        assert_eq!(bits(Piece::Fragment(3)), first + 3);
        assert_eq!(bits(Piece::Whole), first + 62);
        assert_eq!(bits(Piece::Small), first + 63);
    }

    #[test]
    fn the_slots_of_small_chunks_wrap_around() {
        let slots: Vec<u8> = slots_of_leaf(16, PartitionId(7), 6, 2).collect();
        assert_eq!(slots, [5, 0, 1]);
    }

    proptest! {
        #[test]
        fn a_fragment_names_its_chunk(random: [u8; 16], pool in 0..POOLS_MAX, index in 0..FRAGMENTS_MAX) {
            let chunk = PieceId::new(random, pool, Piece::Whole);
            let id = chunk.fragment(index).to_bytes();
            prop_assert_eq!(PieceId::parse(id), Some(chunk.fragment(index)));
            prop_assert_eq!(chunk_of(id), chunk.to_bytes());
            prop_assert_eq!(ClassName::of_chunk(id), None);
            prop_assert_eq!(PieceId::parse(chunk_id(id, None)), None);
        }
    }
}
