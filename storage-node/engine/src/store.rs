//! An engine's shared state: the tables, the segments and the applied position, with methods to read them.
//!
//! Only durable records enter this state ([`Store::apply`]), so anything read here is safe to send in a response.
//!
//! Lock order: `compacting`, `apply_gate`, `state`. The last two are never held across an fsync of the log, and `state` is never
//! held across a read of the index file.

mod anchoring;
mod apply;
mod facts;
mod failures;
mod links;
pub(crate) mod prefetch;
mod ranges;

pub(crate) use apply::{ApplyOutcome, DurableRecord};
pub(crate) use facts::Facts;
pub(crate) use ranges::{RowFilter, as_slice, changes_in, chunk_changes_in};

use super::anchor::Anchor;
use super::index::chunks::ChunkEntry;
use super::index::digest::Digests;
use super::index::facts::{Stamp, TableCounts};
use super::index::redb_index::RedbIndex;
use super::index::rows::{RowEntry, RowTable, index_key};
use super::index::table::Memtable;
use super::segment::file::SegmentFile;
use super::segment::location::Position;
use super::segment::record_format::FactKey;
use super::segments::Segments;
use super::sync_times::SyncLog;
use super::types::{EngineError, EngineOptions};
use super::write_gate::WriteGate;
use crate::dead_runs::DeadRuns;
use crate::disk::Disk;
use crate::disk::handle_cache::FileHandleCache;
use crate::disk::watchdog::Watchdog;
use crate::inventory::Inventory;
use crate::sums::Sums;
use crate::tombstone_runs::TombstoneRuns;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_types::id::{ChunkId, RowKey};
use ringfort_wire::locks::{Mutex, RwLock};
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
    /// The number of bytes that compaction would have to copy out of this segment.
    ///
    /// If several chunks share the same bytes, each chunk counts in full. The number can therefore exceed the segment's size.
    pub live_bytes: u64,
    /// The part of `live_bytes` taken by records of removals. Such a record stays live while an older segment may hold the
    /// removed data.
    pub(crate) removal_bytes: u64,
    pub(crate) is_closed: bool,
    /// Whether compaction failed to read a live record here. It then keeps the segment, and skips it.
    pub(crate) is_damaged: bool,
    /// Whether the segment is known or suspected to contain bytes that do not parse as records. Compaction empties such a segment
    /// even if it has little garbage.
    pub(crate) is_to_be_left: bool,
    /// Whether damage has been found in this segment since startup. New chunks must not share bytes that lie in such a segment.
    pub(crate) has_rot: bool,
    /// Whether the segment was missing at an earlier start. Checkpoints go on storing its end as 0, so that every start knows.
    pub(crate) has_returned: bool,
}

impl SegmentState {
    /// Returns the state of an open segment without records.
    pub(crate) fn empty(file: Arc<SegmentFile>) -> Self {
        Self {
            end: file.begin().offset,
            file,
            live_bytes: 0,
            removal_bytes: 0,
            is_closed: false,
            is_damaged: false,
            is_to_be_left: false,
            has_rot: false,
            has_returned: false,
        }
    }
}

#[derive(Debug)]
pub struct State {
    pub(crate) active: Memtable,
    pub(crate) frozen: Option<Arc<Memtable>>,
    pub facts: Facts,
    /// How many times the stored metadata of a partition or bucket, such as an epoch, has changed since startup.
    pub fact_changes: u64,
    pub segments: Segments,
    /// The missing segments that held removals, until compaction has written those again. The inventory goes on listing them.
    pub(crate) lost_removals: BTreeSet<u64>,
    pub counts: TableCounts,
    /// Checksums of each partition's rows and chunks, which replicas compare to find their differences.
    pub digests: Digests,
    pub(crate) sums: Sums,
    /// The ranges that listings may skip. They share the rows' lock, so that a row leaves its run before anybody can read it.
    pub(crate) dead_runs: DeadRuns,
    /// Identifies the last checkpoint that was begun: its number, and the random id that was chosen when the disk was opened.
    pub(crate) stamp: Stamp,
    /// The last checkpoint that is known to be durable.
    pub(crate) stored_stamp: Stamp,
    /// The log position up to which all records have been applied to this state.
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
    /// Whether a scan of the index has confirmed that no live record lies in a missing segment.
    pub(crate) has_all_segments: AtomicBool,
    /// Whether the last probe could reach the disk, but not its index on another device.
    pub(crate) is_index_away: AtomicBool,
    /// Whether the disk has opened without the room to finish its recovery, and has written no record since.
    pub(crate) is_postponed: AtomicBool,
    /// Whether a write has found no space in spite of the reserve file, and neither a commit nor new room has followed.
    pub(crate) is_out_of_space: AtomicBool,
    /// How many bytes the reserve file should hold.
    pub(crate) reserve_file_bytes: AtomicU64,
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
    pub index: Arc<RedbIndex>,
    pub watchdog: Arc<Watchdog>,
    pub(crate) index_doubt: Mutex<Option<String>>,
    pub state: RwLock<State>,
    /// Keeps a checkpoint from taking its snapshot while a commit is being applied.
    ///
    /// The writer applies a commit's records first, and then advances `State::applied`, the position from which a checkpoint is
    /// replayed. A checkpoint taken in between would contain records that the replay after a crash counts a second time.
    pub(crate) apply_gate: Mutex<()>,
    /// The segment that is being compacted. The writer refuses new links into this segment. A link is a chunk that shares another
    /// chunk's bytes.
    ///
    /// The writer takes this lock before it checks a commit's links, and holds it until the commit is in the index. So after
    /// compaction has set this field, it can find every link into the segment in the index.
    pub(crate) compacting: Mutex<Option<u64>>,
    /// Whether the cluster expects nothing of this disk. See [`crate::Engine::set_spare`].
    pub(crate) is_spare: AtomicBool,
    /// Whether this disk's data has no other replica. See [`crate::Engine::set_alone`].
    pub(crate) is_alone: AtomicBool,
    pub(crate) catalog_copy: crate::catalog_copy::CatalogCopy,
    pub synced: Mutex<Position>,
    pub anchor: Mutex<Anchor>,
    /// The disk's record of which segments it needs and which index it trusts. Is `None` until the index is upgraded. Lock it before
    /// `state`.
    pub(crate) inventory: Mutex<Option<Inventory>>,
    /// A cache that lets usage counting skip long runs of deleted versions. Only the writer uses it.
    pub(crate) tombstone_runs: Mutex<TombstoneRuns>,
    pub gate: WriteGate,
    pub(crate) pin: crate::pin::PinSlot,
    pub(crate) counters: Counters,
    /// How long commits' syncs take.
    pub syncs: SyncLog,
    /// Segments that the index lists but that were missing at startup.
    pub gone: BTreeSet<u64>,
}

/// An index entry, and the segment that holds its record. The segment is `None` if its file is missing.
pub(crate) type InSegment<T> = (T, Option<Arc<SegmentFile>>);

/// The result of a lookup among the in-memory changes. `Below` means that the index file must be consulted.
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
}

impl Store {
    /// Whether the disk really spins. Many virtual disks only claim to, which their fast syncs reveal. A simulated disk is taken
    /// at its word, because its syncs take no time.
    pub(crate) fn does_seek(&self) -> bool {
        self.disk.is_rotational()
            && (self.options.is_driven_by_caller || !self.syncs.rules_out_seeks())
    }

    pub fn row(&self, at: &(RowTable, Vec<u8>)) -> Result<Option<RowEntry>, EngineError> {
        self.reading(|| {
            let seen = self.state.read().row(at.0, &at.1);
            match seen {
                RowSource::InMemory(row) => Ok(row),
                // The lock need not be held while the file is read. A concurrent checkpoint can only replace the row with a newer
                // one, and either is a correct result.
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

    /// Returns the index entry that `look_up` finds, together with the segment that holds the entry's record.
    ///
    /// If that segment does not exist, compaction may just have moved the record, so `look_up` is called again. If the location
    /// has not changed, the segment is really missing. The entry is then returned with `None` as its segment.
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

    /// Returns the free bytes at the last check, minus the space set aside for links.
    ///
    /// A link is a chunk that shares another chunk's bytes. It needs space of its own once it is compacted or transferred to
    /// another disk.
    pub(crate) fn unclaimed_bytes(&self) -> u64 {
        let free = self.counters.free_bytes.load(Ordering::Relaxed);
        self.state.read().segments.totals().unclaimed(free)
    }

    /// Queries the disk for its free bytes, including those of the reserve file.
    pub(crate) fn ask_free_bytes(&self) -> u64 {
        // If the query fails, assume there is space: the write itself will fail if not.
        let free = self.disk.free_bytes().unwrap_or(u64::MAX);
        let free = free.saturating_add(self.reserved_bytes());
        self.counters.free_bytes.store(free, Ordering::Relaxed);
        // A file system can grow. If the query fails, keep the old size.
        if let Ok(total) = self.disk.total_bytes() {
            self.counters.total_bytes.store(total, Ordering::Relaxed);
        }
        free
    }
}
