//! Repairs that a disk can make without another replica: rewriting a damaged record from the index, and having compaction empty
//! and delete a damaged segment.

use super::{CorruptRecord, Corruption};
use crate::queue::{QueuedRecord, RecordSource};
use crate::segment::record_format::Entry;
use crate::types::EngineError;
use crate::{Commit, Engine};
use bytes::Bytes;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

impl Engine {
    /// Rewrites a rotten record from the index, if the index holds all of it. Returns `None` if another replica is needed: for a
    /// chunk's bytes, or a row with an inline body.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn restate(&self, rotten: &Corruption) -> Result<Option<Commit>, EngineError> {
        let store = &self.inner.store;
        let (entry, state, sequence) = match (&rotten.record, rotten.fact) {
            (CorruptRecord::Fact, Some(key)) => {
                let value = store.fact(key);
                let sequence = store.state.read().next_sequence.saturating_sub(1);
                (Entry::Fact { key, value }, Bytes::new(), sequence)
            }
            (
                CorruptRecord::Row {
                    key,
                    has_body: false,
                    ..
                },
                _,
            ) => {
                let row = self
                    .in_place(|| store.row_of(key))?
                    .filter(|row| row.location == rotten.at);
                // The index lacks the state of a lost row.
                let Some(row) = row.filter(|it| it.state.len() == rotten.at.payload_len as usize)
                else {
                    return Ok(None);
                };
                let Ok(state_len) = u32::try_from(row.state.len()) else {
                    return Ok(None);
                };
                let entry = Entry::Row {
                    partition: row.partition,
                    epoch: row.epoch,
                    ballot: row.ballot,
                    state_len,
                    key: key.clone(),
                };
                (entry, row.state, row.sequence)
            }
            (CorruptRecord::Chunk { id }, _) => {
                let chunk = self.in_place(|| store.chunk(*id))?;
                let link = chunk.and_then(|it| Some((it.link_at(*id, rotten.at)?, it.sequence)));
                let Some((entry, sequence)) = link else {
                    return Ok(None);
                };
                (entry, Bytes::new(), sequence)
            }
            _ => return Ok(None),
        };

        let (sender, done) = oneshot::channel();
        // Queue the record as if compaction were copying it. The writer then skips it if the damaged original has been superseded
        // meanwhile.
        let from = rotten.at;
        self.inner.queue.push(QueuedRecord {
            done: Some(sender),
            ..QueuedRecord::new(entry, state, RecordSource::Copied { sequence, from })
        });
        Ok(Some(Commit { done }))
    }

    /// Says whether this disk is a spare: in service, but without a partition. Such a disk never votes again by itself, so
    /// compaction need not wait for that to drop the holes of an empty spare.
    pub fn set_spare(&self, is_spare: bool) {
        self.inner.store.is_spare.store(is_spare, Ordering::Relaxed);
    }

    /// Tells compaction to empty and remove these segments, and any with bad sectors. The active segment is closed first if it is
    /// among them. Segments that compaction skipped because of a corrupt record are retried.
    ///
    /// # Errors
    /// `Full`, `WritesClosed`.
    pub async fn leave_segments(&self, numbers: &[u64]) -> Result<(), EngineError> {
        self.inner.reclaimer.review_damage();
        let is_open = {
            let mut state = self.inner.store.state.write();
            let mut is_open = false;
            state.segments.for_each_mark(|number, segment| {
                segment.is_damaged = false;
                segment.is_to_be_left |= numbers.contains(&number);
                is_open |= segment.is_to_be_left && !segment.is_closed;
            });
            is_open
        };
        if !is_open {
            return Ok(());
        }
        let closed = self.inner.end_segment();
        if self.inner.store.options.is_driven_by_caller {
            while self.step() {}
        }
        closed.await
    }

    /// How many of these segments still exist.
    pub fn segments_left(&self, numbers: &[u64]) -> usize {
        let state = self.inner.store.state.read();
        let is_there = |number: &&u64| state.segments.contains_key(number);
        numbers.iter().filter(is_there).count()
    }
}

impl crate::Inner {
    /// Asks the writer to close its current segment and begin the next.
    pub(crate) fn end_segment(&self) -> Commit {
        let (sender, done) = oneshot::channel();
        self.queue.push(QueuedRecord {
            done: Some(sender),
            ..QueuedRecord::new(Entry::EndMarker, Bytes::new(), RecordSource::Submitted)
        });
        Commit { done }
    }
}
