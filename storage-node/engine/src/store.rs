//! An engine's shared state: the tables, the segments and the applied position, with methods to read them.
//!
//! Only durable records enter it ([`Store::apply`]), so anything read here may be used in an answer.
//! Lock order: `compacting`, `apply_gate`, `state`. The last two are never held across an fsync or a read of the index file.

mod anchoring;
mod facts;
mod links;
pub(crate) mod prefetch;
mod ranges;

pub(crate) use facts::Facts;
pub(crate) use ranges::{RowFilter, as_slice, changes_in, chunk_changes_in};

use super::anchor::Anchor;
use super::index::chunks::ChunkEntry;
use super::index::digest::Digests;
use super::index::facts::{FactEntry, Stamp, TableCounts};
use super::index::lists::ListKind;
use super::index::rows::{RowEntry, RowTable, index_key};
use super::index::table::Memtable;
use super::index::{Index, IndexError, TRIES};
use super::segment::file::SegmentFile;
use super::segment::location::{Location, Position};
use super::segment::record_format::{Entry, FactKey};
use super::segments::Segments;
use super::sync_times::SyncLog;
use super::types::{EngineError, EngineOptions};
use super::usage::UsageDelta;
use super::write_gate::WriteGate;
use crate::disk::handle_cache::FileHandleCache;
use crate::disk::watchdog::Watchdog;
use crate::disk::{Disk, is_full, is_transient};
use crate::inventory::Inventory;
use crate::sums::Sums;
use crate::tombstone_runs::TombstoneRuns;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_types::id::{ChunkId, RowKey};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A marker file: if it exists, the next start rebuilds the index.
pub(crate) const DOUBT_NAME: &str = "index-doubt";

/// One segment, as the engine keeps it.
#[derive(Clone, Debug)]
pub struct SegmentState {
    pub file: Arc<SegmentFile>,
    /// The offset just past the last record.
    pub end: u64,
    /// What compaction would copy. Each link counts its target again, so this may exceed the segment's size.
    pub live_bytes: u64,
    /// The part of `live_bytes` that is removals. They stay live while an older segment may hold what they removed.
    pub(crate) removal_bytes: u64,
    pub(crate) is_closed: bool,
    /// It holds an unreadable record, so it is kept.
    pub(crate) is_damaged: bool,
    /// Some of its bytes no longer parse as records, so its live data must be moved out, however much there is.
    pub(crate) is_to_be_left: bool,
    /// Damage was found in it since the start, so nothing links into it.
    pub(crate) has_rot: bool,
}

#[derive(Debug)]
pub struct State {
    pub(crate) active: Memtable,
    pub(crate) frozen: Option<Arc<Memtable>>,
    pub facts: Facts,
    /// How many times facts have changed since startup.
    pub fact_changes: u64,
    pub segments: Segments,
    pub counts: TableCounts,
    /// What replicas compare.
    pub digests: Digests,
    pub(crate) sums: Sums,
    /// This run, and the number of the last checkpoint that was begun.
    pub(crate) stamp: Stamp,
    /// The last checkpoint that is known to be durable.
    pub(crate) stored_stamp: Stamp,
    /// Every record before it is applied.
    pub applied: Position,
    /// One more than the highest sequence number applied.
    pub(crate) next_sequence: u64,
    /// How many checkpoints have flushed changes from memory since startup.
    pub(crate) checkpoints: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Whether compaction's last check found space to reclaim.
    pub(crate) is_reclaiming: AtomicBool,
    /// Whether a walk has shown that no record is in a segment that is gone.
    pub(crate) has_all_segments: AtomicBool,
    pub commits: AtomicU64,
    pub records: AtomicU64,
    pub(crate) bytes_appended: AtomicU64,
    pub(crate) checkpoints: AtomicU64,
    pub free_bytes: AtomicU64,
    pub total_bytes: AtomicU64,
}

#[derive(Debug)]
pub struct Store {
    pub disk: Arc<dyn Disk>,
    /// The files of finished segments.
    pub files: Arc<FileHandleCache>,
    pub disk_id: DiskId,
    pub cluster: ClusterId,
    pub options: EngineOptions,
    pub index: Arc<dyn Index>,
    pub watchdog: Arc<Watchdog>,
    pub(crate) index_doubt: Mutex<Option<String>>,
    pub state: RwLock<State>,
    /// Held while a commit is applied and while a checkpoint freezes the table. A checkpoint therefore holds whole commits, and
    /// replaying the log after it counts nothing twice.
    pub(crate) apply_gate: Mutex<()>,
    /// The segment that is being compacted, which takes no links. The writer holds this lock from admitting a commit until it has
    /// applied it. So once compaction has named its segment here, the index has every link into it.
    pub(crate) compacting: Mutex<Option<u64>>,
    pub synced: Mutex<Position>,
    pub anchor: Mutex<Anchor>,
    /// `None` below feature level 5. Locked before `state`.
    pub(crate) inventory: Mutex<Option<Inventory>>,
    /// Only for the writer.
    pub(crate) tombstone_runs: Mutex<TombstoneRuns>,
    pub gate: WriteGate,
    pub(crate) pin: crate::pin::PinSlot,
    pub(crate) counters: Counters,
    /// How long commits' syncs take.
    pub syncs: SyncLog,
    /// Segments that the index lists but that were missing at startup.
    pub gone: BTreeSet<u64>,
}

/// A durable record to be applied.
#[derive(Debug)]
pub struct DurableRecord<'a> {
    pub entry: &'a Entry,
    pub(crate) sequence: u64,
    pub(crate) location: Location,
    pub state: &'a Bytes,
}

/// An index entry and its segment, unless that is missing.
pub(crate) type InSegment<T> = (T, Option<Arc<SegmentFile>>);

/// How a record was applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ApplyOutcome {
    /// Ballot order and sequence order agree.
    InOrder,
    /// The older of a register's two states has the higher ballot, which wins for as long as it exists.
    Against,
}

/// Where a row was found.
pub(crate) enum RowSource<T> {
    InMemory(Option<T>),
    Below,
}

impl State {
    fn row(&self, table: RowTable, key: &[u8]) -> RowSource<RowEntry> {
        let tables = [Some(&self.active), self.frozen.as_deref()];
        for rows in tables.into_iter().flatten() {
            if let Some(row) = rows.rows(table).get(key) {
                return RowSource::InMemory(row.clone());
            }
        }
        RowSource::Below
    }

    fn chunk(&self, id: ChunkId) -> RowSource<ChunkEntry> {
        let tables = [Some(&self.active), self.frozen.as_deref()];
        for table in tables.into_iter().flatten() {
            if let Some(chunk) = table.chunks.get(&id) {
                return RowSource::InMemory(chunk.clone());
            }
        }
        RowSource::Below
    }

    fn add_live(&mut self, location: &Location) {
        self.segments.change(location.position.segment, |segment| {
            segment.live_bytes += location.record_len();
            // Or the rest of its commit would see the record as shared bytes.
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
            segment.live_bytes = segment.live_bytes.saturating_sub(location.record_len());
        });
    }

    fn set_row(
        &mut self,
        at: (RowTable, Vec<u8>),
        new: Option<RowEntry>,
        old: Option<&RowEntry>,
        sum: UsageDelta,
    ) {
        if let Some(row) = new.as_ref().or(old) {
            self.sums.add_usage(&at.1, row.partition, sum);
        }
        let record = |row: &RowEntry| (row.partition, row.location);
        let (before, after) = (old.map(record), new.as_ref().map(record));
        self.sums
            .replace_record((at.0.into(), &at.1), before, after);
        if let Some(old) = old {
            self.take_live(&old.location);
        }
        if let Some(new) = &new {
            self.add_live(&new.location);
        }
        let count = match at.0 {
            RowTable::Objects => &mut self.counts.objects,
            RowTable::Parts => &mut self.counts.parts,
        };
        *count = count.saturating_add(u64::from(new.is_some()));
        *count = count.saturating_sub(u64::from(old.is_some()));
        if let Some(old) = old {
            self.digests.remove_row(at.0, &at.1, old);
            self.active.digests.insert(old.partition);
        }
        if let Some(new) = &new {
            self.digests.add_row(at.0, &at.1, new);
            self.active.digests.insert(new.partition);
        }
        self.active.set_row(at.0, at.1, new);
    }

    pub(crate) fn set_chunk(
        &mut self,
        id: ChunkId,
        new: Option<ChunkEntry>,
        old: Option<&ChunkEntry>,
    ) {
        let record = |chunk: &ChunkEntry| (chunk.partition, chunk.location);
        let (before, after) = (old.map(record), new.as_ref().map(record));
        self.sums
            .replace_record((ListKind::Chunk, &id.0), before, after);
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
    /// Whether the disk spins. Many virtual disks only say so. A simulation's syncs take no time.
    pub(crate) fn does_seek(&self) -> bool {
        self.disk.is_rotational()
            && (self.options.is_driven_by_caller || !self.syncs.rules_out_seeks())
    }

    /// Converts an index failure to the caller's error. Suspected damage is recorded for the next start.
    pub fn doubt(&self, error: IndexError) -> EngineError {
        let why = match error {
            IndexError::Full => return EngineError::Full,
            // The device that failed holds nothing but the index.
            IndexError::Sync(why) if self.index.place().is_moved => why,
            IndexError::Sync(why) => {
                self.gate
                    .close(&format!("a sync of the index failed: {why}"));
                why
            }
            IndexError::Transient(message) => {
                return EngineError::Io {
                    what: "use the index".to_owned(),
                    message,
                };
            }
            IndexError::Doubt(why) => why,
        };
        let mut doubt = self.index_doubt.lock();
        if doubt.is_none() {
            tracing::error!(disk = %self.disk_id, why, "the index may be damaged; the next start rebuilds it");
            *doubt = Some(why.clone());
            // "The highest ballot wins" cannot be enforced without an index.
            let why = format!("the index may be damaged ({why}); the next start rebuilds it");
            self.gate.close_until_restart(&why);
            // Statistics take this lock, and must not wait for the disk.
            drop(doubt);
            let disk = Arc::clone(&self.disk);
            let note = move || {
                disk.create(DOUBT_NAME, 0)
                    .and_then(|_| disk.sync_directory())
            };
            let noted = self.watchdog.offload(note).and_then(|noted| noted);
            if let Err(error) = noted
                && error.kind() != std::io::ErrorKind::AlreadyExists
            {
                tracing::error!(disk = %self.disk_id, %error, "cannot note that the index may be damaged");
            }
        }
        EngineError::Corrupt {
            what: format!("the index: {why}"),
            place: super::index::redb_index::INDEX_NAME.to_owned(),
        }
    }

    /// Reads the index. Any failed call, by any caller, ends all reads in progress; the next snapshot has the same data.
    pub fn reading<T>(&self, read: impl Fn() -> Result<T, IndexError>) -> Result<T, EngineError> {
        let mut result = read();
        for _ in 1..TRIES {
            if !matches!(result, Err(IndexError::Transient(_))) {
                break;
            }
            let index = Arc::clone(&self.index);
            let Ok(revived) = self.watchdog.offload(move || index.reopen_if_failed()) else {
                break;
            };
            result = revived.and_then(|()| read());
        }
        result.map_err(|error| self.doubt(error))
    }

    pub fn row(&self, at: &(RowTable, Vec<u8>)) -> Result<Option<RowEntry>, EngineError> {
        self.reading(|| {
            let seen = self.state.read().row(at.0, &at.1);
            match seen {
                RowSource::InMemory(row) => Ok(row),
                // A row that is not in memory was either checkpointed earlier or is written later. Either result is correct.
                RowSource::Below => self.index.row(at.0, &at.1),
            }
        })
    }

    /// Atomically reads a row's in-memory state, its segment and the number of finished checkpoints.
    pub(crate) fn row_in_memory(
        &self,
        at: &(RowTable, Vec<u8>),
    ) -> (RowSource<InSegment<RowEntry>>, u64) {
        let state = self.state.read();
        let seen = match state.row(at.0, &at.1) {
            RowSource::InMemory(row) => RowSource::InMemory(row.map(|row| {
                let segment = state.segments.get(&row.location.position.segment);
                (row, segment.map(|it| Arc::clone(&it.file)))
            })),
            RowSource::Below => RowSource::Below,
        };
        (seen, state.checkpoints)
    }

    pub fn row_of(&self, key: &RowKey) -> Result<Option<RowEntry>, EngineError> {
        self.row(&index_key(key))
    }

    pub fn chunk(&self, id: ChunkId) -> Result<Option<ChunkEntry>, EngineError> {
        self.reading(|| {
            let seen = self.state.read().chunk(id);
            match seen {
                RowSource::InMemory(chunk) => Ok(chunk),
                RowSource::Below => self.index.chunk(id),
            }
        })
    }

    pub(crate) fn fact(&self, key: FactKey) -> Ballot {
        let state = self.state.read();
        state
            .facts
            .get(&key)
            .map_or(Ballot::ZERO, |fact| fact.value)
    }

    pub fn segment(&self, number: u64) -> Option<Arc<SegmentFile>> {
        let state = self.state.read();
        state.segments.get(&number).map(|it| Arc::clone(&it.file))
    }

    /// What `look_up` finds, with its segment. Compaction may delete a segment between the two lookups; a retry then finds
    /// another location. If it finds the same one again, the segment is gone and there is no point in waiting.
    pub(crate) fn with_segment<T>(
        &self,
        look_up: impl Fn() -> Result<Option<T>, EngineError>,
        place: impl Fn(&T) -> Position,
    ) -> Result<Option<InSegment<T>>, EngineError> {
        let mut before = None;
        while let Some(found) = look_up()? {
            let at = place(&found);
            let segment = self.segment(at.segment);
            if segment.is_some() || before == Some(at) {
                return Ok(Some((found, segment)));
            }
            before = Some(at);
        }
        Ok(None)
    }

    /// Adds a durable record to the index. The highest ballot wins, not the later position.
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
                if let Some(old) = &old
                    && old.ballot.cmp(&new.ballot) == new.sequence.cmp(&old.sequence)
                    && old.ballot != new.ballot
                {
                    applied = ApplyOutcome::Against;
                }
                let is_news = old.as_ref().is_none_or(|old| {
                    new.rank() > old.rank()
                        || (new.rank() == old.rank() && new.location != old.location)
                });
                if is_news {
                    let sum = self.sum_of_change(&at, old.as_ref(), Some(&new))?;
                    let mut state = self.state.write();
                    state.set_row(at, Some(new), old.as_ref(), sum);
                }
            }
            Entry::DropRow { key, .. } => {
                let at = index_key(key);
                // The writer admitted the drop only if the ballot matched exactly; here the sequence decides.
                let old = self.row(&at)?;
                let old = old.filter(|old| old.sequence < record.sequence);
                let sum = self.sum_of_change(&at, old.as_ref(), None)?;
                let mut state = self.state.write();
                state.add_removal(&location);
                if let Some(old) = old {
                    state.set_row(at, None, Some(&old), sum);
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
            state.set_row(index_key, None, Some(&old), sum);
        }
        Ok(())
    }

    fn apply_chunk(&self, id: ChunkId, new: ChunkEntry) -> Result<(), EngineError> {
        // A link to a missing segment is absent. If compaction deleted the segment, a whole chunk or a removal follows in the log.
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
        // For equal values the later record wins, so a copy replaces its original.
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

    /// Notes that everything before `end` is applied.
    pub(crate) fn set_applied(&self, end: Position) {
        let mut state = self.state.write();
        state.applied = state.applied.max(end);
        state.segments.change(end.segment, |segment| {
            segment.end = segment.end.max(end.offset);
        });
    }

    /// Handles a failed write that touched no acknowledged data: a full disk or a transient error refuses only this change, and
    /// anything else closes the disk.
    pub fn refuse(&self, what: &str, error: &std::io::Error) -> EngineError {
        if is_full(error) {
            EngineError::Full
        } else if is_transient(error) {
            EngineError::Io {
                what: what.to_owned(),
                message: error.to_string(),
            }
        } else {
            self.gate.close(&format!("cannot {what}: {error}"))
        }
    }

    /// The free bytes at the last check, less what links claim: a move, a rebuild or compaction writes each as a whole chunk.
    pub(crate) fn unclaimed_bytes(&self) -> u64 {
        let free = self.counters.free_bytes.load(Ordering::Relaxed);
        self.state.read().segments.totals().unclaimed(free)
    }

    /// Queries the disk for its free bytes.
    pub(crate) fn ask_free_bytes(&self) -> u64 {
        // If the query fails, assume there is space: the write itself will fail if not.
        let free = self.disk.free_bytes().unwrap_or(u64::MAX);
        self.counters.free_bytes.store(free, Ordering::Relaxed);
        // A file system can grow. If the query fails, keep the old size.
        if let Ok(total) = self.disk.total_bytes() {
            self.counters.total_bytes.store(total, Ordering::Relaxed);
        }
        free
    }
}
