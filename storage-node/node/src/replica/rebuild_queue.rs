//! The queue of erasure-coded chunks that need repair on one disk. A repair rebuilds the disk's piece of the chunk, or deletes
//! pieces that do not belong there. A piece is a fragment or a whole copy.
//!
//! Each chunk is first ranked, by asking the members which pieces they hold. Chunks with the least redundancy are rebuilt first.
//!
//! The queue is only in memory. After a restart, sweeps and scrubs find the chunks again.

use super::backlog::{QueueBacklog, owed_from};
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_types::id::ChunkId;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// The maximum number of queued chunks, which take about 20 MB.
const QUEUED_MAX: usize = 100_000;
/// The maximum size of `RebuildQueue::abandoned`, the set of incomplete chunks that failed writes have left behind. A crash
/// leaves a few for each write in progress.
const ABANDONED_MAX: usize = 10_000;

/// How far a queued chunk has got. This is also the queue's sort key, so the order of the variants matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    Unranked {
        due: Instant,
    },
    /// The chunk is ready to be rebuilt. The number says how many more members can fail while it stays readable. It is reversed,
    /// so that the most urgent chunks sort last.
    Ranked(std::cmp::Reverse<usize>),
}

#[derive(Default)]
pub(crate) struct RebuildQueue {
    stages: BTreeMap<PieceId, Stage>,
    order: BTreeSet<(Stage, PieceId)>,
    /// Pieces that are in the index but cannot be read.
    damaged: BTreeSet<PieceId>,
    /// Chunks that have too few fragments and belong to no object. Failed parts of a multipart upload leave such chunks for as
    /// long as the upload stays open. They are still checked, but do not count as missing.
    abandoned: BTreeSet<PieceId>,
    /// Chunks that are queued only to delete extra fragments or copies that do not belong on this disk.
    surplus: BTreeSet<PieceId>,
    /// Chunks that an object needs, but that have too few fragments left. They stay queued, because a missing disk may return.
    lost: BTreeSet<PieceId>,
    /// The time from which each queued chunk counts as overdue.
    owed_from: BTreeMap<PieceId, Instant>,
    /// When an overdue chunk last left the queue.
    advanced: Option<Instant>,
}

impl RebuildQueue {
    /// Returns the number of queued chunks for which this disk has something to rebuild. Incomplete chunks that failed writes
    /// have left behind do not count.
    pub(crate) fn len(&self) -> usize {
        let abandoned = self
            .abandoned
            .iter()
            .filter(|it| self.stages.contains_key(it) && !self.surplus.contains(it));
        self.stages.len() - self.surplus.len() - abandoned.count()
    }

    /// Queues the chunk that `id` is a fragment or copy of, unless it is queued already or the queue is full.
    pub(crate) fn add(&mut self, id: PieceId, due: Instant) {
        self.surplus.remove(&id.chunk());
        if self.stages.len() < QUEUED_MAX && !self.stages.contains_key(&id.chunk()) {
            self.owed_from.insert(id.chunk(), owed_from(due));
            self.retry_at(id.chunk(), due);
        }
    }

    /// Queues a chunk only to delete extra fragments or copies that do not belong on this disk. It does not count as missing.
    pub(super) fn add_surplus(&mut self, id: PieceId, due: Instant) {
        self.add(id, due);
        if self.stages.contains_key(&id.chunk()) {
            self.surplus.insert(id.chunk());
        }
    }

    pub(crate) fn retry_at(&mut self, chunk: PieceId, due: Instant) {
        self.set(chunk, Stage::Unranked { due });
    }

    pub(crate) fn rank(&mut self, chunk: PieceId, redundancy: usize) {
        self.set(chunk, Stage::Ranked(std::cmp::Reverse(redundancy)));
    }

    pub(crate) fn remove(&mut self, chunk: PieceId) {
        let now = Instant::now();
        let was_owed = self.owed_from.remove(&chunk).is_some_and(|it| it <= now);
        if was_owed && self.lacks_piece_of(chunk) {
            self.advanced = Some(now);
        }
        self.lost.remove(&chunk);
        self.surplus.remove(&chunk);
        if let Some(stage) = self.stages.remove(&chunk) {
            self.order.remove(&(stage, chunk));
        }
    }

    /// Returns up to `limit` chunks that are due to be ranked by their remaining redundancy.
    pub(crate) fn unranked(&self, now: Instant, limit: usize) -> Vec<PieceId> {
        let due = self
            .order
            .iter()
            .take_while(|(stage, _)| *stage <= Stage::Unranked { due: now });
        due.take(limit).map(|(_, chunk)| *chunk).collect()
    }

    /// The ranked chunks with the least redundancy.
    pub(crate) fn most_urgent(&self, limit: usize) -> Vec<PieceId> {
        let ranked = self
            .order
            .iter()
            .rev()
            .take_while(|(stage, _)| matches!(stage, Stage::Ranked(_)));
        ranked.take(limit).map(|(_, chunk)| *chunk).collect()
    }

    pub(crate) fn set_abandoned(&mut self, chunk: PieceId, is_abandoned: bool) {
        self.abandoned.remove(&chunk);
        if is_abandoned {
            if self.abandoned.len() >= ABANDONED_MAX {
                self.abandoned.pop_first();
            }
            self.abandoned.insert(chunk);
        }
    }

    /// Marks a chunk as lost, and schedules another attempt at `due`. Returns `true` unless it was already marked.
    pub(crate) fn keep_lost(&mut self, chunk: PieceId, due: Instant) -> bool {
        self.add(chunk, due);
        if !self.stages.contains_key(&chunk) {
            return true;
        }
        self.retry_at(chunk, due);
        self.lost.insert(chunk)
    }

    pub(crate) fn is_lost(&self, id: PieceId) -> bool {
        self.lost.contains(&id.chunk())
    }

    pub(super) fn backlog(&self) -> QueueBacklog {
        let waiting = self.owed_from.iter();
        let waiting = waiting.filter(|(it, _)| self.lacks_piece_of(**it) && !self.is_lost(**it));
        QueueBacklog {
            waiting: waiting
                .map(|(chunk, since)| (ChunkId(chunk.to_bytes()), *since))
                .collect(),
            lost: self.lost.len(),
            advanced: self.advanced,
        }
    }

    fn lacks_piece_of(&self, queued: PieceId) -> bool {
        !self.surplus.contains(&queued) && !self.abandoned.contains(&queued)
    }

    pub(super) fn is_abandoned(&self, id: PieceId) -> bool {
        self.abandoned.contains(&id.chunk())
    }

    pub(super) fn add_damaged(&mut self, id: PieceId, due: Instant) {
        if self.damaged.len() >= QUEUED_MAX {
            self.damaged.pop_first();
        }
        self.damaged.insert(id);
        self.add(id, due);
    }

    pub(super) fn is_damaged(&self, id: PieceId) -> bool {
        self.damaged.contains(&id)
    }

    pub(super) fn damaged_and_lost(&self) -> Vec<PieceId> {
        let damaged = self.damaged.iter().copied();
        damaged.filter(|id| self.is_lost(*id)).collect()
    }

    /// Records that a damaged piece is readable again. Its chunk stays queued until the next attempt finds nothing to do.
    pub(super) fn note_intact(&mut self, id: PieceId) {
        self.damaged.remove(&id);
    }

    pub(super) fn note_stored(&mut self, id: PieceId) {
        self.damaged.remove(&id);
        self.abandoned.remove(&id.chunk());
        if id.piece() != Piece::Whole {
            self.remove(id.chunk());
        }
    }

    fn set(&mut self, chunk: PieceId, stage: Stage) {
        if let Some(before) = self.stages.insert(chunk, stage) {
            self.order.remove(&(before, chunk));
        }
        self.order.insert((stage, chunk));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_chunk_that_only_waits_to_be_trimmed_is_not_missing() {
        let chunk = PieceId::new([1; 16], 0, Piece::Whole);
        let (mut queue, now) = (RebuildQueue::default(), Instant::now());
        queue.add_surplus(chunk, now);
        queue.rank(chunk, usize::MAX);
        assert_eq!((queue.len(), queue.most_urgent(9)), (0, vec![chunk]));
        queue.add_damaged(chunk.fragment(1), now);
        assert_eq!(queue.len(), 1);
        queue.add_surplus(chunk, now);
        queue.remove(chunk);
        assert_eq!(queue.len(), 0);
    }

    #[test]
    fn a_lost_chunk_stays_missing_until_it_is_stored() {
        let chunk = PieceId::new([1; 16], 0, Piece::Whole);
        let (mut queue, now) = (RebuildQueue::default(), Instant::now());
        queue.add(chunk, now);
        assert_eq!(queue.backlog().waiting.len(), 1);
        assert!(queue.keep_lost(chunk, now) && !queue.keep_lost(chunk, now));
        let backlog = queue.backlog();
        assert_eq!(
            (queue.len(), backlog.lost, backlog.waiting.len()),
            (1, 1, 0)
        );
        queue.note_stored(chunk.fragment(1));
        assert_eq!((queue.len(), queue.backlog().lost), (0, 0));
    }

    #[test]
    fn the_chunks_with_the_least_redundancy_come_first() {
        let [a, b, c, late] = [1, 2, 3, 4].map(|n| PieceId::new([n; 16], 0, Piece::Whole));
        let (mut queue, now) = (RebuildQueue::default(), Instant::now());
        queue.add(late, now + Duration::from_secs(1));
        for chunk in [a, b, c] {
            queue.add(chunk.fragment(1), now);
        }
        assert_eq!(queue.unranked(now, 9), [a, b, c]);
        for (chunk, redundancy) in [(a, 1), (b, 0), (c, 2)] {
            queue.rank(chunk, redundancy);
        }
        queue.add(b, now);
        assert_eq!(queue.most_urgent(9), [b, a, c]);
        assert_eq!(queue.unranked(now, 9), []);
        queue.remove(b);
        assert_eq!((queue.len(), queue.order.len()), (3, 3));
    }
}
