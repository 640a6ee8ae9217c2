//! Decides which piece (fragment or whole copy) of each chunk belongs on one member of an erasure-coded partition. No I/O.

use ringfort_ring::code::Code;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::merkle::{
    FRAGMENT_LEAVES, LEAVES, Leaves, SMALL_LEAVES, Term, chunk_term, fragment_factor,
};
use ringfort_ring::piece::{Piece, PieceId, slots_of_leaf};

/// A member's position in an erasure-coded partition. The member in slot `index` stores the fragments with that index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PoolSlot {
    pub(crate) partition: PartitionId,
    pub(crate) code: Code,
    pub(crate) index: u8,
}

impl PoolSlot {
    /// Returns the disk's slot, or `None` if the partition is replicated or the disk is not a member of it.
    pub(crate) fn of(layout: &Layout, partition: PartitionId, disk: DiskId) -> Option<Self> {
        let slots = layout.slots(partition)?;
        Some(Self {
            partition,
            code: slots.code(),
            index: slots.index_of(disk)?,
        })
    }

    /// Returns the piece of a chunk that this member should store, which is normally the fragment with its index. A small chunk
    /// is instead stored whole on only some of the members, and the others get `None`.
    pub(crate) fn piece_of(self, chunk: PieceId) -> Option<Piece> {
        match chunk.piece() {
            Piece::Fragment(_) | Piece::Whole => Some(Piece::Fragment(self.index)),
            Piece::Small => self
                .keeps(chunk_term(chunk.to_bytes()).leaf)
                .then_some(Piece::Small),
        }
    }

    /// Whether a piece belongs in this slot permanently, unlike a misplaced fragment or a temporary whole copy.
    pub(crate) fn is_home_of(self, id: PieceId) -> bool {
        self.piece_of(id) == Some(id.piece())
    }

    /// Returns a bit mask of the leaves (subdivisions of the partition) in which this slot should hold nothing.
    pub(crate) fn surplus_leaves(self) -> u32 {
        (0..LEAVES)
            .filter(|leaf| !self.keeps(*leaf))
            .map(|leaf| 1_u32 << leaf)
            .sum()
    }

    /// Compares the checksums of two members, and returns the difference for each leaf. A leaf is a subdivision of the partition.
    ///
    /// The members store different fragments of each chunk, and the comparison corrects for that. A difference is zero if both
    /// hold their pieces of the same chunks, and this member holds nothing extra.
    pub(crate) fn difference(self, mine: &Leaves, other: Self, theirs: &Leaves) -> Leaves {
        let mut difference = Leaves::default();
        for (leaf, (mine, theirs)) in mine.sums().iter().zip(theirs.sums()).enumerate() {
            let value = if FRAGMENT_LEAVES.contains(&leaf) {
                let mine = mine.wrapping_mul(fragment_factor(other.index));
                mine.wrapping_sub(theirs.wrapping_mul(fragment_factor(self.index)))
            } else if !self.keeps(leaf) {
                *mine
            } else if other.keeps(leaf) {
                mine.wrapping_sub(*theirs)
            } else {
                0
            };
            difference.add(Term { leaf, value });
        }
        difference
    }

    fn keeps(self, leaf: usize) -> bool {
        if !SMALL_LEAVES.contains(&leaf) {
            return FRAGMENT_LEAVES.contains(&leaf);
        }
        let (k, m) = <(u8, u8)>::from(self.code);
        slots_of_leaf(leaf, self.partition, k + m, m).any(|index| index == self.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(index: u8) -> PoolSlot {
        PoolSlot {
            partition: PartitionId(9),
            code: Code::new(4, 2).unwrap(),
            index: index % 6,
        }
    }

    /// Whether comparing the members' checksums detects a change to one member of a healthy partition.
    ///
    /// `change` edits the pieces of the member at index `changed`. Each member is then compared with the next.
    fn is_noticed(changed: u8, change: impl Fn(&mut Vec<PieceId>)) -> bool {
        let sums = |slot: PoolSlot| {
            let chunks = (0..80).map(|n| {
                PieceId::new([n; 16], 0, [Piece::Whole, Piece::Small][usize::from(n % 2)])
            });
            let mut held: Vec<_> = chunks
                .filter_map(|it| Some(it.with(slot.piece_of(it)?)))
                .collect();
            if slot.index == changed {
                change(&mut held);
            }
            let mut sums = Leaves::default();
            for id in held {
                sums.add(chunk_term(id.to_bytes()));
            }
            sums
        };
        let mut pairs = (0..6).map(|index| (slot(index), slot(index + 1)));
        pairs.any(|(one, next)| !one.difference(&sums(one), next, &sums(next)).is_empty())
    }

    #[test]
    fn sums_show_every_missing_misplaced_or_surplus_piece() {
        for at in 0..6 {
            assert!(!is_noticed(at, |_| {}));
            assert!(is_noticed(at, |held| held[0] = held[0].fragment((at + 1) % 6)));
            assert!(is_noticed(at, |held| held.push(held[0].chunk())));
            for n in 0..20 {
                assert!(is_noticed(at, |held| _ = held.remove(n)));
                let stray = PieceId::new([100 + u8::try_from(n).unwrap(); 16], 0, Piece::Small);
                assert!(is_noticed(at, |held| held.push(stray)));
            }
        }
    }
}
