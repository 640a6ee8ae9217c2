//! Adds durable log records to the in-memory index, and updates the entry counts, usage totals and partition checksums to match.

use super::{State, Store};
use crate::index::chunks::ChunkEntry;
use crate::index::facts::FactEntry;
use crate::index::lists::ListKind;
use crate::index::rows::{RowEntry, RowTable, index_key};
use crate::segment::location::{Location, Position};
use crate::segment::record_format::{COMMIT_ALIGN, Entry, FactKey};
use crate::types::EngineError;
use crate::usage::UsageDelta;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::invariant;
use ringfort_types::id::{ChunkId, RowKey};

/// A durable record to be applied.
#[derive(Debug)]
pub struct DurableRecord<'a> {
    pub entry: &'a Entry,
    pub(crate) sequence: u64,
    pub(crate) location: Location,
    pub state: &'a Bytes,
}

/// How a record was applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ApplyOutcome {
    /// The normal case: the record is not a row, or the key's rows were written in the order of their ballots.
    InOrder,
    /// The log has two rows for this key, and the earlier row has the higher ballot. The earlier row wins unless it has been
    /// removed.
    Inverted,
}

/// Whether the row that was written earlier has the higher ballot.
fn is_inverted(one: &RowEntry, other: &RowEntry) -> bool {
    (one.sequence < other.sequence && one.ballot > other.ballot)
        || (other.sequence < one.sequence && other.ballot > one.ballot)
}

impl State {
    fn add_live(&mut self, location: &Location) {
        self.segments.change(location.position.segment, |segment| {
            segment.live_bytes += location.record_len();
            // Advance the segment's end now, rather than after the whole commit. Otherwise `live_bytes` could briefly exceed the
            // segment's size. Such an excess normally means that several chunks share the same bytes, and makes the disk set free
            // space aside for copying them.
            let end = location.position.offset + location.record_len();
            segment.end = segment.end.max(end);
        });
    }

    fn add_removal(&mut self, location: &Location) {
        self.add_live(location);
        self.segments.change(location.position.segment, |segment| {
            segment.removal_bytes += location.record_len();
        });
    }

    fn take_live(&mut self, location: &Location) {
        self.segments.change(location.position.segment, |segment| {
            invariant!(
                segment.live_bytes >= segment.removal_bytes + location.record_len(),
                "the record at {location:?} was not counted in its segment's live bytes"
            );
            segment.live_bytes = segment.live_bytes.saturating_sub(location.record_len());
        });
    }

    fn set_row(
        &mut self,
        table: RowTable,
        key: Vec<u8>,
        new: Option<RowEntry>,
        old: Option<&RowEntry>,
        sum: UsageDelta,
    ) {
        if let Some(row) = new.as_ref().or(old) {
            self.sums.add_usage(&key, row.partition, sum);
        }
        let record = |row: &RowEntry| (row.partition, row.location);
        let before = old.map(record);
        let after = new.as_ref().map(record);
        self.sums.replace_record(table.into(), &key, before, after);

        if let Some(old) = old {
            self.take_live(&old.location);
        }
        if let Some(new) = &new {
            self.add_live(&new.location);
        }

        let count = match table {
            RowTable::Objects => &mut self.counts.objects,
            RowTable::Parts => &mut self.counts.parts,
        };
        *count = count.saturating_add(u64::from(new.is_some()));
        *count = count.saturating_sub(u64::from(old.is_some()));

        if let Some(old) = old {
            self.digests.remove_row(table, &key, old);
            self.active.digests.insert(old.partition);
        }
        if let Some(new) = &new {
            self.digests.add_row(table, &key, new);
            self.active.digests.insert(new.partition);
        }

        // A row that compaction has merely moved is still chosen.
        if let Some(new) = new.as_ref().filter(|_| table == RowTable::Objects)
            && old.is_none_or(|old| old.ballot != new.ballot || old.state != new.state)
        {
            self.dead_runs.note_arrival(&key, &new.state);
        }
        self.active.set_row(table, key, new);
    }

    pub(crate) fn set_chunk(
        &mut self,
        id: ChunkId,
        new: Option<ChunkEntry>,
        old: Option<&ChunkEntry>,
    ) {
        let record = |chunk: &ChunkEntry| (chunk.partition, chunk.location);
        let before = old.map(record);
        let after = new.as_ref().map(record);
        self.sums
            .replace_record(ListKind::Chunk, &id.0, before, after);

        for record in old.into_iter().flat_map(ChunkEntry::records) {
            self.take_live(&record);
        }
        for record in new.iter().flat_map(ChunkEntry::records) {
            self.add_live(&record);
        }

        let count = &mut self.counts.chunks;
        *count = count.saturating_add(u64::from(new.is_some()));
        *count = count.saturating_sub(u64::from(old.is_some()));

        if let Some(old) = old {
            self.digests.remove_chunk(id, old);
            self.active.digests.insert(old.partition);
        }
        if let Some(new) = &new {
            self.digests.add_chunk(id, new);
            self.active.digests.insert(new.partition);
        }

        self.active.set_chunk(id, new);
    }
}

impl Store {
    /// Adds a durable record to the index. If a key has several rows, the index keeps the one with the highest ballot, wherever
    /// it lies in the log.
    pub fn apply(&self, record: &DurableRecord<'_>) -> Result<ApplyOutcome, EngineError> {
        let location = record.location;
        let mut applied = ApplyOutcome::InOrder;
        match record.entry {
            Entry::Row {
                partition,
                epoch,
                ballot,
                key,
                ..
            } => {
                let at = index_key(key);
                let old = self.row(&at)?;
                let new = RowEntry {
                    partition: *partition,
                    epoch: *epoch,
                    ballot: *ballot,
                    sequence: record.sequence,
                    location,
                    state: record.state.clone(),
                };
                if old.as_ref().is_some_and(|old| is_inverted(old, &new)) {
                    applied = ApplyOutcome::Inverted;
                }
                let is_news = old.as_ref().is_none_or(|old| {
                    new.rank() > old.rank()
                        || (new.rank() == old.rank() && new.location != old.location)
                });
                if is_news {
                    let sum = self.sum_of_change(&at, old.as_ref(), Some(&new))?;
                    let mut state = self.state.write();
                    state.set_row(at.0, at.1, Some(new), old.as_ref(), sum);
                }
            }
            Entry::DropRow { key, .. } => {
                let at = index_key(key);
                // The writer checked the row's ballot before it logged this removal, so only the order matters here: remove the
                // row if it was written before the removal.
                let old = self.row(&at)?;
                let old = old.filter(|old| old.sequence < record.sequence);
                let sum = self.sum_of_change(&at, old.as_ref(), None)?;
                let mut state = self.state.write();
                state.add_removal(&location);
                if let Some(old) = old {
                    state.set_row(at.0, at.1, None, Some(&old), sum);
                }
            }
            Entry::Chunk {
                id,
                partition,
                epoch,
                digest,
                owner,
            }
            | Entry::Link {
                id,
                partition,
                epoch,
                digest,
                owner,
                ..
            } => {
                let target = match record.entry {
                    Entry::Link { target, .. } => Some(*target),
                    _ => None,
                };
                let new = ChunkEntry {
                    partition: *partition,
                    epoch: *epoch,
                    sequence: record.sequence,
                    location: target.unwrap_or(location),
                    link: target.map(|_| location),
                    described: Some((*digest, owner.clone())),
                };
                self.apply_chunk(*id, new)?;
            }
            Entry::DeleteChunk { id } => {
                let old = self.chunk(*id)?;
                let mut state = self.state.write();
                state.add_removal(&location);
                if let Some(old) = old.filter(|old| old.sequence < record.sequence) {
                    state.set_chunk(*id, None, Some(&old));
                }
            }
            Entry::Fact { key, value } => self.apply_fact(*key, *value, location),
            Entry::EndMarker => {}
        }

        let mut state = self.state.write();
        state.next_sequence = state.next_sequence.max(record.sequence + 1);
        Ok(applied)
    }

    /// Removes a row from the index if it is stored at `at`.
    pub(crate) fn forget_row(&self, key: &RowKey, at: &Location) -> Result<(), EngineError> {
        let index_key = index_key(key);
        if let Some(old) = self.row(&index_key)?.filter(|row| row.location == *at) {
            let sum = self.sum_of_change(&index_key, Some(&old), None)?;
            let mut state = self.state.write();
            state.set_row(index_key.0, index_key.1, None, Some(&old), sum);
        }
        Ok(())
    }

    fn apply_chunk(&self, id: ChunkId, new: ChunkEntry) -> Result<(), EngineError> {
        // A link points at another chunk's bytes. Ignore the link if the segment with those bytes is gone.
        //
        // Nothing is lost if compaction deleted that segment. The log then has a later record that stores this chunk in full, or
        // removes it.
        if new.link.is_some() && self.segment(new.location.position.segment).is_none() {
            return Ok(());
        }
        let old = self.chunk(id)?;
        let is_news = old.as_ref().is_none_or(|old| {
            new.rank() > old.rank()
                || (new.rank() == old.rank() && new.own_record() != old.own_record())
        });
        if is_news {
            self.state.write().set_chunk(id, Some(new), old.as_ref());
        }
        Ok(())
    }

    fn apply_fact(&self, key: FactKey, value: Ballot, location: Location) {
        let mut state = self.state.write();
        let old = state.facts.get(&key).copied();
        // Keep the higher value. If the values are equal, keep the later record, so that the index follows a record that
        // compaction has copied.
        if old.is_some_and(|old| {
            old.value > value || (old.value == value && old.location.position >= location.position)
        }) {
            return;
        }
        if let Some(old) = old {
            state.take_live(&old.location);
        }
        state.add_live(&location);
        state.facts.insert(key, FactEntry { value, location });
        state.fact_changes += 1;
        state.active.facts.insert(key);
    }

    /// Notes that everything before `end`, the end of a commit, is applied.
    pub(crate) fn set_applied(&self, end: Position) {
        let mut state = self.state.write();
        // Skip the commit's padding. A replay could not tell unreadable padding from a hole.
        let offset = end.offset.next_multiple_of(COMMIT_ALIGN);
        state.applied = state.applied.max(Position { offset, ..end });
        state.segments.change(end.segment, |segment| {
            segment.end = segment.end.max(end.offset);
        });
    }
}
