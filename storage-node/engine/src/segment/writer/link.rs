//! Decides whether a link (a chunk that shares another chunk's bytes) may be stored, and finds the record that it will point at.

use crate::queue::{QueuedRecord, RecordSource};
use crate::segment::location::Location;
use crate::segment::record_format::Entry;
use crate::store::Store;
use crate::types::EngineError;
use ringfort_wire::message::LinkObstacle;

/// Decides which new links (chunks that share another chunk's bytes) one commit may store.
#[derive(Debug)]
pub(super) struct LinkAdmission {
    /// The segment that is being compacted.
    compacting: Option<u64>,
    /// The total size of the bytes that this commit's links point at. Each link is charged as much space as a full copy.
    ///
    /// The disk's free space includes these charges only after the commit is applied, so they are counted here until then.
    claimed_bytes: u64,
}

impl LinkAdmission {
    pub(super) const fn new(compacting: Option<u64>) -> Self {
        Self {
            compacting,
            claimed_bytes: 0,
        }
    }

    /// Checks that the new chunk in `item` may share the bytes of its source chunk, and fills in the location of those bytes.
    /// Returns an error if it may not.
    pub(super) fn admit(
        &mut self,
        store: &Store,
        item: &mut QueuedRecord,
    ) -> Result<(), EngineError> {
        let missing = || EngineError::NotLinked(LinkObstacle::Missing);
        let (
            RecordSource::Linked { source },
            Entry::Link {
                partition,
                digest,
                target,
                ..
            },
        ) = (item.origin, &mut item.entry)
        else {
            return Err(missing());
        };

        // Look the source chunk up in the index, which holds only durable records. So a crash cannot keep the new link and lose
        // the bytes that it points at.
        let source = store.chunk(source)?.ok_or_else(missing)?;
        let has_digest = source.described.is_some_and(|(held, _)| held == *digest);
        if source.partition != *partition || !has_digest {
            return Err(EngineError::NotLinked(LinkObstacle::Different));
        }
        if let Some(obstacle) = self.obstacle(store, &source.location) {
            return Err(EngineError::NotLinked(obstacle));
        }

        // Charge the link the full size of the bytes that it shares, and refuse it if only the disk's reserve is left.
        //
        // Ordinary chunks may use half of the reserve, because the size of the write queue limits how much space a burst of them
        // can take. A link is tiny in the queue, so a burst of links could claim far more.
        let len = source.location.record_len();
        if store.unclaimed_bytes() < self.claimed_bytes + len.max(store.options.reserve_bytes) {
            return Err(EngineError::Full);
        }
        self.claimed_bytes += len;
        *target = source.location;
        Ok(())
    }

    fn obstacle(&self, store: &Store, target: &Location) -> Option<LinkObstacle> {
        let number = target.position.segment;
        let state = store.state.read();
        let segment = state.segments.get(&number);
        if segment.is_none_or(|it| it.has_rot || it.is_to_be_left) {
            return Some(LinkObstacle::Damaged);
        }
        (self.compacting == Some(number)).then_some(LinkObstacle::Compacting)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::disk::simulated::SimulatedDisk;
    use crate::store::DurableRecord;
    use crate::testing::{chunk, create, link, write};
    use bytes::Bytes;
    use ringfort_types::id::ChunkId;
    use std::sync::atomic::Ordering;

    const COPY: ChunkId = ChunkId([9; 16]);

    /// Compaction must not begin while the writer is committing a link (a chunk that shares another chunk's bytes).
    ///
    /// Suppose that the writer has accepted a link, but has not yet added it to the index. Compaction would not see the link, and
    /// could delete the shared bytes.
    #[test]
    fn compaction_cannot_begin_between_the_admission_of_a_link_and_its_entry_in_the_index() {
        let engine = create(&SimulatedDisk::new(1));
        write(&engine, [chunk(1)]);
        let store = &engine.inner.store;
        let commits = || store.counters.commits.load(Ordering::Relaxed);
        let (before, mut linked) = (commits(), engine.submit(link(COPY, &chunk(1))));
        let could_begin = std::thread::scope(|scope| {
            let _applying = store.apply_gate.lock();
            let writer = scope.spawn(|| engine.step());
            while commits() == before && !writer.is_finished() {
                std::thread::yield_now();
            }
            store.compacting.try_lock().is_some()
        });
        assert_eq!(linked.now(), Some(Ok(())));
        assert!(!could_begin);
    }

    /// The index must prefer a full copy of a chunk to a link, which only points at another chunk's bytes.
    ///
    /// Suppose that compaction replaces a link with a full copy, while a scrub rewrites the same link. One commit can then hold
    /// the full copy followed by the link. The full copy must win although it comes first.
    #[test]
    fn a_whole_chunk_beats_its_link_in_either_order() {
        let engine = create(&SimulatedDisk::new(1));
        write(&engine, [chunk(1)]);
        write(&engine, [link(COPY, &chunk(1))]);
        let store = &engine.inner.store;
        let linked = store.chunk(COPY).unwrap().unwrap();
        let own = linked.own_record();
        let mut location = own;
        for entry in [linked.to_whole(COPY), linked.link_at(COPY, own)] {
            location.position.offset += 1_024;
            let record = DurableRecord {
                entry: &entry.unwrap(),
                sequence: linked.sequence,
                location,
                state: &Bytes::new(),
            };
            store.apply(&record).unwrap();
            assert_eq!(store.chunk(COPY).unwrap().unwrap().link, None);
        }
    }
}
