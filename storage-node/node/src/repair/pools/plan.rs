//! Decides what a disk does about one erasure-coded chunk, given the pieces that the members hold. A piece is a fragment or a
//! whole copy of the chunk. No I/O.
//!
//! A disk deletes only its own pieces, and never a piece that the chunk may depend on. A disk sends pieces to other disks unasked
//! in only two cases: it has left the partition, or it has no room for its own piece.

use crate::replica::PoolSlot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::placement::read_rank;
use ringfort_ring::quorum::Replica;
use ringfort_ring::slots::{Held, Slot, Slots};

/// A member of the partition, and a piece (fragment or whole copy) of the chunk that this member holds.
pub(super) type Source = (Replica, Piece);

/// Which members of a partition hold which pieces (fragments or whole copies) of one chunk. All replies are from the same epoch
/// (version of the partition's membership).
pub(super) struct Survey<'a> {
    pub(super) slots: &'a Slots,
    pub(super) partition: PartitionId,
    pub(super) chunk: PieceId,
    /// Durable pieces that are not known to be damaged.
    pub(super) held: Vec<Source>,
    /// Members that did not answer.
    pub(super) silent: Vec<Replica>,
}

/// What a member does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Make `piece` from these sources: another copy of that piece, a whole copy of the chunk, or enough fragments to decode
    /// it.
    Make { piece: Piece, from: Vec<Source> },
    /// The member already holds everything that it should.
    Done,
    /// The members that answered have too few pieces, but one that did not answer may have more.
    Wait,
    /// Too few pieces are left to rebuild the chunk. They are kept, because a disk that is out of service may return with more.
    Skip,
}

impl Survey<'_> {
    /// Decides what the member `own` has to do next about this chunk.
    pub(super) fn next_step(&self, own: Replica) -> Step {
        let lacking = self.lacking().find(|(member, _)| *member == own);
        let Some(piece) = lacking
            .map(|(_, piece)| piece)
            .or_else(|| self.stand_in(own))
        else {
            return Step::Done;
        };
        match self.sources(piece, own) {
            Some(from) => Step::Make { piece, from },
            None if self.awaits_member() => Step::Wait,
            None => Step::Skip,
        }
    }

    /// Returns how many more members can fail, in the worst case, while the chunk stays readable.
    pub(super) fn redundancy(&self) -> usize {
        let has_whole = |member| self.wholes().any(|(holder, _)| holder == member);
        let elsewhere = self
            .fragments()
            .into_iter()
            .filter(|(holder, _)| !has_whole(*holder));
        let fatal =
            self.wholes().count() + (elsewhere.count() + 1).saturating_sub(self.slots.code().k());
        fatal.saturating_sub(1)
    }

    /// Whether every member holds its assigned piece of the chunk. A piece is a fragment or a whole copy. During a move, both old
    /// and new members count.
    ///
    /// Extra pieces may be deleted only when this returns `true`.
    pub(super) fn is_complete(&self) -> bool {
        self.lacking().next().is_none()
    }

    /// Returns the other members that should be told to repair this chunk.
    ///
    /// Each member is assigned at most one piece of the chunk: a fragment or a whole copy. If some members lack their piece, this
    /// returns those members. Otherwise it returns the members that have extra pieces to delete. Members that did not answer are
    /// left out.
    pub(super) fn to_notify(&self, own: Replica) -> Vec<Replica> {
        let has_work = |slot: &&Slot| {
            let home = self.piece_for(slot);
            if self.is_complete() {
                self.held
                    .iter()
                    .any(|(holder, piece)| *holder == slot.replica && Some(*piece) != home)
            } else {
                home.is_some_and(|piece| !self.held.contains(&(slot.replica, piece)))
            }
        };
        let members = self.slots.all().filter(has_work).map(|slot| slot.replica);
        members
            .filter(|member| *member != own && !self.silent.contains(member))
            .collect()
    }

    /// Returns the members to which a leaving disk should send `piece`. A fragment goes to the members that lack that fragment. A
    /// whole copy goes to every member that lacks its piece, because any piece can be made from a whole copy.
    pub(super) fn recipients(&self, piece: Piece) -> Vec<Replica> {
        let helped = self
            .lacking()
            .filter(|(_, lacks)| *lacks == piece || piece == Piece::Whole);
        let members = helped.map(|(member, _)| member);
        members
            .filter(|it| !self.silent.contains(it) && !self.held.contains(&(*it, piece)))
            .collect()
    }

    /// Whether a disk that has left the partition may delete its `piece` of the chunk. That is allowed in two cases:
    ///
    /// - The members hold as many pieces as a successful write requires.
    /// - The chunk is beyond repair, and a member has the same piece.
    pub(super) fn may_release(&self, piece: Piece) -> bool {
        let is_kept = self.held.iter().any(|(_, held)| *held == piece);
        self.is_stored() || is_kept && !self.is_readable() && !self.awaits_member()
    }

    /// Returns the pieces to read in order to make an extra whole copy of the chunk.
    ///
    /// Returns `None` in three cases:
    ///
    /// - No copy is needed, because the members hold as many pieces as a successful write requires.
    /// - A member that is in service has not answered.
    /// - Too few pieces are left.
    pub(super) fn sources_of_whole_copy(&self) -> Option<Vec<Source>> {
        if self.is_stored() || self.awaits_member() {
            return None;
        }
        let whole = self.wholes().next().map(|source| vec![source]);
        whole.or_else(|| {
            self.fragments()
                .get(..self.slots.code().k())
                .map(<[_]>::to_vec)
        })
    }

    /// Returns the members that could store a whole copy of the chunk, in the order in which to try them. The order differs from
    /// chunk to chunk, so that the copies spread over the disks.
    pub(super) fn takers_of_whole_copy(&self) -> Vec<Replica> {
        let slots = self.slots.all().filter(|slot| slot.takes_part);
        let mut takers: Vec<Replica> = slots.map(|slot| slot.replica).collect();
        takers.retain(|it| !self.silent.contains(it) && self.wholes().all(|(has, _)| has != *it));
        takers.sort_by_key(|it| read_rank(self.chunk.to_bytes(), it.disk));
        takers
    }

    /// Whether a member that is still in service has not answered. During a move, only the old members count.
    pub(super) fn awaits_member(&self) -> bool {
        self.slots
            .old()
            .iter()
            .any(|slot| slot.takes_part && self.silent.contains(&slot.replica))
    }

    /// Decides whether the new member `own` must store a whole copy of the chunk besides its fragment. If so, returns that piece.
    ///
    /// A chunk that has too few fragments relies on whole copies for its redundancy. The member that `own` replaces may hold one
    /// of them, so `own` takes a copy to keep their number from falling.
    fn stand_in(&self, own: Replica) -> Option<Piece> {
        let (_, piece) = self.wholes().next()?;
        let is_new = self.slots.old().iter().all(|slot| slot.replica != own);
        (is_new && !self.held.contains(&(own, piece)) && !self.is_stored()).then_some(piece)
    }

    /// Returns the sources from which `own` can make `piece` with the least network traffic, or `None` if there are too few.
    fn sources(&self, piece: Piece, own: Replica) -> Option<Vec<Source>> {
        let local = self.wholes().find(|(holder, _)| *holder == own);
        let same = self.held.iter().copied().find(|(_, held)| *held == piece);
        if let Some(source) = local.or(same).or_else(|| self.wholes().next()) {
            return Some(vec![source]);
        }
        self.fragments()
            .get(..self.slots.code().k())
            .map(<[_]>::to_vec)
    }

    /// Returns the missing pieces of the chunk, each with the member that should hold it. A piece is a fragment or a whole copy.
    /// If a member has not answered, its piece counts as missing.
    fn lacking(&self) -> impl Iterator<Item = Source> {
        let homes = self
            .slots
            .all()
            .filter_map(|slot| Some((slot.replica, self.piece_for(slot)?)));
        homes.filter(|home| !self.held.contains(home))
    }

    fn piece_for(&self, slot: &Slot) -> Option<Piece> {
        pool_slot(self.slots, self.partition, slot).piece_of(self.chunk)
    }

    fn wholes(&self) -> impl Iterator<Item = Source> {
        self.held
            .iter()
            .copied()
            .filter(|(_, piece)| !matches!(piece, Piece::Fragment(_)))
    }

    /// Returns each distinct fragment that the members hold, with one of its holders.
    fn fragments(&self) -> Vec<Source> {
        let mut fragments = self.held.clone();
        fragments.retain(|(_, piece)| matches!(piece, Piece::Fragment(_)));
        fragments.sort_by_key(|(_, piece)| *piece);
        fragments.dedup_by_key(|(_, piece)| *piece);
        fragments
    }

    fn is_readable(&self) -> bool {
        self.wholes().next().is_some() || self.fragments().len() >= self.slots.code().k()
    }

    /// Whether the members hold as many pieces as a new write needs in order to be acknowledged.
    pub(super) fn is_stored(&self) -> bool {
        let held = self.held.iter().map(|(holder, piece)| match piece {
            Piece::Fragment(index) => (*holder, Held::Fragment(*index)),
            Piece::Whole | Piece::Small => (*holder, Held::Whole),
        });
        self.slots.is_stored(&held.collect::<Vec<_>>())
    }
}

/// Whether enough old members have listed their chunks, so that a new member knows every chunk that the move puts at risk.
/// Members in `listed` have answered, and members in `silent` have not. Any others have lost their replicas.
///
/// A minimum number of answers is not enough. Suppose that a chunk exists only as two whole copies, one of them on the leaving
/// member. If both holders are silent, the new member never learns of the chunk, and the move leaves it with one copy. So a
/// leaving member that is in service must answer, unless all other members have.
pub(super) fn has_heard_enough(slots: &Slots, listed: &[Replica], silent: &[Replica]) -> bool {
    let heard = slots
        .old()
        .iter()
        .filter(|slot| listed.contains(&slot.replica))
        .count();
    let mut pairs = slots.old().iter().zip(slots.wanted());
    let awaits_leaver = pairs.any(|(old, new)| {
        old.replica != new.replica && old.takes_part && silent.contains(&old.replica)
    });
    heard >= slots.sources_min() && (!awaits_leaver || heard + 1 == slots.old().len())
}

pub(super) fn pool_slot(slots: &Slots, partition: PartitionId, slot: &Slot) -> PoolSlot {
    PoolSlot {
        partition,
        code: slots.code(),
        index: slot.index,
    }
}

#[cfg(test)]
mod tests;
