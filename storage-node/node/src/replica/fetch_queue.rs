//! The queue of chunks that a disk has to fetch from other replicas, with the time at which each is due. `missing.rs` fills the
//! queue and does the fetching.

use super::backlog::{QueueBacklog, owed_from};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::locks::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// How long until a chunk that could not be fetched is tried again.
pub(super) const AGAIN: Duration = Duration::from_secs(10);

/// The maximum number of missing chunks to remember. Any others are found again when replicas are compared.
const REMEMBERED_MAX: usize = 500_000;

/// The maximum number of chunk lists waiting to be read.
const LISTS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct MissingChunks {
    inner: Mutex<FetchQueue>,
}

#[derive(Default)]
struct FetchQueue {
    wanted: BTreeMap<ChunkId, WantedChunk>,
    /// The chunks in `wanted`, ordered by due time, so that the next ones are found quickly even among very many.
    order: BTreeSet<(Instant, ChunkId)>,
    /// Chunks that are damaged or missing here, and of which no other replica has an intact copy.
    nowhere: BTreeSet<ChunkId>,
    /// The chunk lists that are waiting to be read. A large object stores the list of its chunks in further chunks. This disk
    /// must read the list to learn which of the object's chunks it lacks.
    lists: VecDeque<WantedList>,
    /// Chunks that no replica could deliver. Such a chunk counts as lost data only if an object still refers to it.
    unfetchable: Vec<(ChunkId, ChunkOwner)>,
    /// When an overdue chunk last left the queue.
    advanced: Option<Instant>,
}

/// A large object's chunk list that has yet to be read. The list is itself stored in `chunks`, which may all be on other disks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct WantedList {
    due: Instant,
    pub(super) chunks: Vec<ChunkRef>,
    pub(super) owner: ChunkOwner,
}

#[derive(Clone)]
pub(super) struct WantedChunk {
    due: Instant,
    /// The chunk's length, digest and owner, as recorded by the object that refers to it. `None` if the chunk was queued because
    /// it is damaged on this disk.
    pub(super) named: Option<(ChunkRef, ChunkOwner)>,
    owed_from: Instant,
    /// Whether an object needs this chunk and no replica can deliver it. The chunk stays queued, because a missing disk may
    /// return.
    is_lost: bool,
}

impl MissingChunks {
    pub(super) fn count(&self) -> u64 {
        u64::try_from(self.inner.lock().wanted.len()).unwrap_or(u64::MAX)
    }

    pub(super) fn found(&self, chunk: ChunkId) {
        let mut missing = self.inner.lock();
        missing.nowhere.remove(&chunk);
        if let Some(wanted) = missing.wanted.remove(&chunk) {
            missing.order.remove(&(wanted.due, chunk));
            let now = Instant::now();
            if wanted.owed_from <= now {
                missing.advanced = Some(now);
            }
        }
    }

    pub(super) fn backlog(&self) -> QueueBacklog {
        let missing = self.inner.lock();
        let waiting = missing.wanted.iter().filter(|(_, it)| !it.is_lost);
        let waiting: Vec<_> = waiting.map(|(chunk, it)| (*chunk, it.owed_from)).collect();
        QueueBacklog {
            lost: missing.wanted.len() - waiting.len(),
            waiting,
            advanced: missing.advanced,
        }
    }

    pub(super) fn is_lost(&self, chunk: ChunkId) -> bool {
        let missing = self.inner.lock();
        missing.wanted.get(&chunk).is_some_and(|it| it.is_lost)
    }

    /// Queues a fetch for a chunk that is damaged on this disk. The other replicas are asked again, even if they lacked the chunk
    /// last time.
    pub(super) fn note_lost(&self, chunk: ChunkId) {
        // If the chunk is already known to be lost, keep it in `nowhere`. The other replicas lack it too, and keep requesting it
        // from this disk. Each of those reads fails and calls this function, which would erase the finding again and again.
        if self.is_lost(chunk) {
            return;
        }
        self.inner.lock().nowhere.remove(&chunk);
        self.note(chunk, None, Duration::ZERO);
    }

    /// Notes that the damaged copy on this disk is the only one.
    pub(super) fn note_nowhere(&self, chunk: ChunkId) {
        self.found(chunk);
        let mut missing = self.inner.lock();
        if missing.nowhere.len() < REMEMBERED_MAX {
            missing.nowhere.insert(chunk);
        }
    }

    pub(super) fn note(
        &self,
        chunk: ChunkId,
        named: Option<(ChunkRef, ChunkOwner)>,
        patience: Duration,
    ) {
        let mut missing = self.inner.lock();
        if let Some(wanted) = missing.wanted.get_mut(&chunk) {
            if wanted.named.is_none() {
                wanted.named = named;
            }
            return;
        }
        if missing.wanted.len() >= REMEMBERED_MAX {
            return;
        }
        let due = Instant::now() + patience;
        let wanted = WantedChunk {
            due,
            named,
            owed_from: owed_from(due),
            is_lost: false,
        };
        missing.wanted.insert(chunk, wanted);
        missing.order.insert((due, chunk));
    }

    pub(super) fn note_list(&self, chunks: Vec<ChunkRef>, owner: ChunkOwner, patience: Duration) {
        let mut missing = self.inner.lock();
        if missing.lists.len() < LISTS_MAX {
            missing.lists.push_back(WantedList {
                due: Instant::now() + patience,
                chunks,
                owner,
            });
        }
    }

    #[cfg(test)]
    pub(super) fn lists_waiting(&self) -> usize {
        self.inner.lock().lists.len()
    }

    pub(super) fn take_due_list(&self) -> Option<WantedList> {
        let now = Instant::now();
        let mut missing = self.inner.lock();
        let at = missing.lists.iter().position(|list| list.due <= now)?;
        missing.lists.remove(at)
    }

    pub(super) fn due(&self, limit: usize) -> Vec<(ChunkId, WantedChunk)> {
        let now = Instant::now();
        let missing = self.inner.lock();
        missing
            .order
            .iter()
            .take_while(|(due, _)| *due <= now)
            .take(limit)
            .filter_map(|(_, chunk)| Some((*chunk, missing.wanted.get(chunk)?.clone())))
            .collect()
    }

    pub(super) fn mark_lost(&self, chunk: ChunkId) -> bool {
        let mut missing = self.inner.lock();
        let Some(wanted) = missing.wanted.get_mut(&chunk) else {
            return false;
        };
        let was_lost = std::mem::replace(&mut wanted.is_lost, true);
        missing.nowhere.insert(chunk);
        !was_lost
    }

    pub(super) fn is_nowhere_else(&self, chunk: ChunkId) -> bool {
        self.inner.lock().nowhere.contains(&chunk)
    }

    pub(super) fn note_unfetchable(&self, chunk: ChunkId, owner: ChunkOwner) {
        self.later(chunk);
        self.inner.lock().unfetchable.push((chunk, owner));
    }

    pub(super) fn take_unfetchable(&self) -> Vec<(ChunkId, ChunkOwner)> {
        std::mem::take(&mut self.inner.lock().unfetchable)
    }

    #[cfg(test)]
    pub(super) fn take_lists(&self) -> VecDeque<WantedList> {
        std::mem::take(&mut self.inner.lock().lists)
    }

    pub(super) fn later(&self, chunk: ChunkId) {
        let mut missing = self.inner.lock();
        let missing = &mut *missing;
        if let Some(wanted) = missing.wanted.get_mut(&chunk) {
            missing.order.remove(&(wanted.due, chunk));
            wanted.due = Instant::now() + AGAIN;
            missing.order.insert((wanted.due, chunk));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::PartitionId;
    use ringfort_types::manifest::BodyOwner;

    #[test]
    fn a_list_is_read_in_its_time_and_only_so_many_wait() {
        let missing = MissingChunks::default();
        let owner = |n: usize| ChunkOwner {
            bucket: ringfort_types::id::BucketId([1; 16]),
            partition: PartitionId(0),
            key: ringfort_types::id::ObjectKey::parse(format!("k{n}")).expect("a legal key"),
            owner: BodyOwner::Upload(ringfort_types::id::UploadId([2; 16])),
        };
        missing.note_list(Vec::new(), owner(0), AGAIN);
        for n in 1..=LISTS_MAX {
            missing.note_list(Vec::new(), owner(n), Duration::ZERO);
        }
        assert_eq!(missing.inner.lock().lists.len(), LISTS_MAX);
        let next = missing.take_due_list().map(|list| list.owner);
        assert_eq!(next, Some(owner(1)));
        let late = MissingChunks::default();
        late.note_list(Vec::new(), owner(0), AGAIN);
        assert_eq!(late.take_due_list(), None);
    }

    #[test]
    fn a_chunk_is_due_in_its_time_and_forgotten_whole() {
        let missing = MissingChunks::default();
        let due = |missing: &MissingChunks| -> Vec<ChunkId> {
            let due = missing.due(16);
            due.into_iter().map(|(chunk, _)| chunk).collect()
        };
        let (one, two) = (ChunkId([1; 16]), ChunkId([2; 16]));
        missing.note_lost(two);
        missing.note(one, None, AGAIN);
        missing.note_lost(one);
        assert_eq!(due(&missing), [two]);
        missing.later(two);
        assert_eq!(due(&missing), []);
        assert_eq!((missing.count(), missing.inner.lock().order.len()), (2, 2));
        missing.found(one);
        missing.found(two);
        assert_eq!((missing.count(), missing.inner.lock().order.len()), (0, 0));
    }
}
