//! Recovers a disk after a clean stop, a crash, or worse.
//!
//! 1. The anchor holds the disk id, horizon and a known-synced position. The checkpoint or records may prove a later one, since
//!    each record stores the position synced before its commit.
//! 2. Every record above the checkpoint is read and checked. Bad bytes below the known-synced position are *rot*; above it they
//!    are a *tear*, and the log is cut there. (Only one commit is in flight at a time, so a record after bad bytes that does not
//!    prove them synced belongs to the same commit, and was not acknowledged either.)
//! 3. The old segments are cut and closed. What remains above the known-synced position is appended to a fresh segment and synced
//!    before it enters the index: it may have been only in the page cache. If the disk has no space for that, it is rewritten in
//!    place (`tail.rs`).
//! 4. Rotten records are identified by their own fields or by the index. If one cannot be, the disk's identity is lost.
//!
//! After a crash at any point, the same steps still work. A rebuild does the same from the first segment on, and at its end
//! corrects for removals that compaction has reordered (`removals.rs`).

pub(crate) mod missing;
mod removals;
mod rot;
mod survey;
mod tail;

use super::anchor::{ANCHOR_NAME, Anchor};
use super::checkpoint::Checkpointer;
use super::index::digest::{Digest, Digests};
use super::index::facts::{CheckpointFacts, SegmentEntry, Stamp};
use super::index::place::IndexPlace;
use super::index::redb_index::{INDEX_NAME, RENEWED_NAME, RedbIndex};
use super::index::table::Memtable;
use super::index::{Index, IndexError};
use super::queue::WriteQueue;
use super::segment::file::{HEADER_LEN, SegmentFile, segment_name, segment_number};
use super::segment::location::Position;
use super::segment::record_format::{COMMIT_ALIGN, Entry, FactKey, record_len};
use super::segment::scan::{Record, ScanItem};
use super::segment::writer::{Writer, write_end_marker};
use super::segments::Segments;
use super::store::{ApplyOutcome, DOUBT_NAME, DurableRecord, Facts, SegmentState, State, Store};
use super::types::{EngineError, EngineOptions, PartitionFacts, RecoveryReport};
use super::write_gate::WriteGate;
use crate::disk::Disk;
use crate::disk::handle_cache::FileHandleCache;
use crate::disk::watchdog::Watchdog;
use crate::inventory::{Inventory, mismatch};
use crate::pin::remove_if_there;
use crate::store::prefetch::PrefetchingScanner;
use crate::sums::Sums;
use parking_lot::{Mutex, RwLock};
use removals::{ContestedKeys, Log, Removals};
use ringfort_ring::id::PartitionId;
use rot::lost_partitions;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::sync::Arc;
use survey::LogSummary;
use tail::TailRecord;

/// The parts of an opened engine.
#[derive(Debug)]
pub(crate) struct RecoveredEngine {
    pub store: Arc<Store>,
    pub queue: Arc<WriteQueue>,
    pub(crate) checkpointer: Arc<Checkpointer>,
    pub writer: Writer,
    pub report: RecoveryReport,
}

pub(crate) fn io_failure(what: &str) -> impl Fn(io::Error) -> EngineError {
    let what = what.to_owned();
    move |error| EngineError::Io {
        what: what.clone(),
        message: error.to_string(),
    }
}

fn lost(what: String, place: String) -> EngineError {
    EngineError::Corrupt {
        what: format!("{what}: the identity of this disk is lost"),
        place,
    }
}

/// Opens a disk. If the index must be rebuilt, `rebuild` says why.
pub(crate) fn open(
    disk: &Arc<dyn Disk>,
    watchdog: &Arc<Watchdog>,
    options: &EngineOptions,
    rebuild: Option<String>,
) -> Result<RecoveredEngine, EngineError> {
    let names = disk.list().map_err(io_failure("list the data folder"))?;
    let mut rebuild = rebuild;
    if names.iter().any(|name| name == DOUBT_NAME) {
        rebuild.get_or_insert_with(|| "an earlier run noted that it may be damaged".to_owned());
    }
    let is_first = rebuild.is_none();
    let missing = match is_first {
        true => Vec::new(),
        false => missing::give_up_what_is_gone(disk, watchdog, options, &names)?,
    };
    let names = disk.list().map_err(io_failure("list the data folder"))?;
    match Recovery::begin(disk, watchdog, options, &names, rebuild)? {
        Ok(opening) => match opening.finish() {
            Err((_, Some(doubt))) if is_first => reopen(disk, watchdog, options, doubt),
            Err((error, _)) => Err(error),
            Ok(mut opened) => {
                opened.report.missing_segments.extend(missing);
                Ok(opened)
            }
        },
        Err(doubt) if is_first => reopen(disk, watchdog, options, doubt),
        Err(doubt) => Err(EngineError::Io {
            what: "rebuild the index".to_owned(),
            message: doubt,
        }),
    }
}

fn reopen(
    disk: &Arc<dyn Disk>,
    watchdog: &Arc<Watchdog>,
    options: &EngineOptions,
    doubt: String,
) -> Result<RecoveredEngine, EngineError> {
    tracing::warn!(doubt, "rebuilding the index from the segments");
    open(disk, watchdog, options, Some(doubt))
}

struct Recovery {
    store: Arc<Store>,
    queue: Arc<WriteQueue>,
    checkpointer: Arc<Checkpointer>,
    /// Where replay begins.
    from: Position,
    is_rebuild: bool,
    /// Segments that the index lists but whose files are missing.
    missing: Vec<(u64, SegmentEntry)>,
    /// Which of the corrupt records were later removed.
    removals: Removals,
    /// Keys that a rebuild must decide again.
    contested: ContestedKeys,
    /// Whether this disk's identity ends in every partition.
    gives_up_all: bool,
    /// Something is corrupt or missing, and the consequences are only recorded at the end. An earlier checkpoint would let the
    /// next start skip the damage without noticing it.
    has_evidence: bool,
    /// The inventory is empty; or it lists missing segments, and must do so until their loss is recorded.
    is_inventory_outdated: bool,
    report: RecoveryReport,
}

impl Recovery {
    /// Loads the state up to the checkpoint. The inner error says why the index is suspect.
    fn begin(
        disk: &Arc<dyn Disk>,
        watchdog: &Arc<Watchdog>,
        options: &EngineOptions,
        names: &[String],
        rebuild: Option<String>,
    ) -> Result<Result<Self, String>, EngineError> {
        let anchor = Anchor::open(&**disk)
            .map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => {
                    lost("there is no anchor".to_owned(), ANCHOR_NAME.to_owned())
                }
                _ => io_failure("read the anchor")(error),
            })?
            .ok_or_else(|| {
                lost(
                    "both anchor slots are bad".to_owned(),
                    ANCHOR_NAME.to_owned(),
                )
            })?;
        let ids = (anchor.facts.disk_id, anchor.facts.cluster);
        let numbers: BTreeSet<u64> = names.iter().filter_map(|it| segment_number(it)).collect();
        let mut inventory = Inventory::read(&**disk)?;
        let (place, has_index) = IndexPlace::find(disk, options, inventory.as_ref())?;
        remove_if_there(&*place.folder, RENEWED_NAME)
            .map_err(io_failure("remove an unfinished index"))?;
        if rebuild.is_some() && has_index {
            missing::check_inventory(inventory.as_ref(), &numbers)?;
            place
                .folder
                .remove(INDEX_NAME)
                .and_then(|()| place.folder.sync_directory())
                .map_err(io_failure("remove the index"))?;
        }
        let mut report = RecoveryReport {
            is_anchor_slot_bad: anchor.is_slot_bad,
            index_rebuilt: rebuild.clone(),
            ..RecoveryReport::default()
        };
        let opened = RedbIndex::open(place, options.index_cache_bytes)
            .and_then(|index| read_index(&index).map(|read| (index, read)));
        let (index, read) = match opened {
            Ok(opened) => opened,
            Err(IndexError::Doubt(why)) => return Ok(Err(why)),
            Err(error) => {
                return Err(EngineError::Io {
                    what: "open the index".to_owned(),
                    message: format!("{error:?}"),
                });
            }
        };
        let first = numbers.first().copied().unwrap_or(0);
        let stamp = new_run(options.boot, &anchor, inventory.as_ref());
        let mut state = State {
            active: Memtable::default(),
            frozen: None,
            facts: Facts::default(),
            fact_changes: 0,
            segments: Segments::default(),
            counts: Default::default(),
            digests: Digests::default(),
            sums: Sums::default(),
            stamp,
            stored_stamp: stamp,
            applied: Position {
                segment: first,
                offset: HEADER_LEN,
            },
            next_sequence: 1,
            checkpoints: 0,
        };
        let files = FileHandleCache::new(Arc::clone(disk), options.segments_open);
        let open_segment = |number| {
            let file = files.file(segment_name(number));
            SegmentFile::open(file, ids, number).map_err(io_failure("open a segment"))
        };
        let mut missing = Vec::new();
        let mut gone = BTreeSet::new();
        let is_rebuild = read.is_none();
        if is_rebuild {
            missing::check_inventory(inventory.as_ref(), &numbers)?;
        }
        if let Some((checkpoint, facts, listed, digests, sums)) = read {
            if let Some(why) = mismatch(&checkpoint, ids.0, inventory.as_ref()) {
                return Ok(Err(why.to_owned()));
            }
            if checkpoint.is_rebuilding {
                return Ok(Err("an earlier rebuild was not finished".to_owned()));
            }
            let counts = checkpoint.counts;
            if digests.is_empty() && counts.objects + counts.parts + counts.chunks > 0 {
                return Ok(Err("it has no checksums of its contents".to_owned()));
            }
            for (partition, digest) in digests {
                state.digests.set(partition, digest);
            }
            state.applied = checkpoint.position;
            state.next_sequence = checkpoint.next_sequence;
            state.counts = checkpoint.counts;
            state.sums = sums;
            (state.stored_stamp, state.stamp.number) = (checkpoint.stamp, checkpoint.stamp.number);
            state.facts = facts.into_iter().collect();
            for (number, entry) in listed {
                if !numbers.contains(&number) {
                    match entry.live_bytes {
                        // Compaction had finished with it, or an earlier start has recorded what it held.
                        0 => drop(gone.insert(number)),
                        _ => missing.push((number, entry)),
                    }
                    continue;
                }
                // Only the log above the checkpoint is read and checked for continuity.
                let is_below = number < checkpoint.position.segment;
                let file = match is_below {
                    true => SegmentFile::listed(&files, ids, number, entry.first_sequence),
                    false => open_segment(number)?,
                };
                let segment = SegmentState {
                    file: Arc::new(file),
                    end: entry.end,
                    live_bytes: entry.live_bytes,
                    removal_bytes: entry.removal_bytes,
                    is_closed: is_below,
                    is_damaged: false,
                    is_to_be_left: false,
                    has_rot: false,
                };
                state.segments.insert(number, segment);
            }
        } else if !has_index && rebuild.is_none() && !numbers.is_empty() {
            report.index_rebuilt = Some("there is no index file".to_owned());
        }
        let mut is_inventory_outdated = false;
        if let Some(inventory) = &mut inventory {
            // Before this run changes the log or writes a checkpoint.
            (inventory.oldest, inventory.run) = (state.stored_stamp, stamp.run);
            inventory.is_index_moved = index.place().is_moved;
            inventory.write(&**disk)?;
            is_inventory_outdated =
                inventory.segments.is_empty() || !inventory.missing(&numbers).is_empty();
        }
        for number in numbers {
            if !state.segments.contains_key(&number) {
                let segment = SegmentState {
                    end: HEADER_LEN,
                    live_bytes: 0,
                    removal_bytes: 0,
                    is_closed: number < state.applied.segment,
                    is_damaged: false,
                    is_to_be_left: false,
                    has_rot: false,
                    file: Arc::new(open_segment(number)?),
                };
                state.segments.insert(number, segment);
            }
        }
        // Compaction may have deleted the records with the highest numbers. It drops a removal whose number is below the first one
        // of every other segment, so numbers must never go back.
        if let Some(begun) = state
            .segments
            .values()
            .map(|it| it.file.first_sequence)
            .max()
        {
            state.next_sequence = state.next_sequence.max(begun + 1);
        }
        report.missing_segments = missing.iter().map(|(number, _)| *number).collect();
        gone.extend(&report.missing_segments);
        // Existing segments already count as changed, so the first checkpoint writes the whole list.
        state.active.segments.extend(&gone);
        let from = state.applied;
        let known = anchor.facts.synced.max(from);
        let store = Arc::new(Store {
            disk: Arc::clone(disk),
            files,
            disk_id: ids.0,
            cluster: ids.1,
            options: options.clone(),
            index: Arc::new(index),
            watchdog: Arc::clone(watchdog),
            index_doubt: Mutex::new(None),
            state: RwLock::new(state),
            apply_gate: Mutex::new(()),
            compacting: Mutex::new(None),
            synced: Mutex::new(known),
            anchor: Mutex::new(anchor),
            inventory: Mutex::new(inventory),
            tombstone_runs: Mutex::default(),
            gate: WriteGate::new(),
            pin: crate::pin::PinSlot::load(&**disk, names)?,
            counters: Default::default(),
            syncs: Default::default(),
            gone,
        });
        Ok(Ok(Self {
            queue: Arc::default(),
            checkpointer: Arc::new(Checkpointer::new(Arc::clone(&store))),
            store,
            from,
            is_rebuild,
            missing,
            removals: Removals::default(),
            contested: ContestedKeys::default(),
            gives_up_all: false,
            has_evidence: false,
            is_inventory_outdated,
            report,
        }))
    }

    /// Recovers everything above the checkpoint. If a suspect index caused an error, the reason is returned with it.
    fn finish(mut self) -> Result<RecoveredEngine, (EngineError, Option<String>)> {
        let store = Arc::clone(&self.store);
        let doubted = |error| (error, store.index_doubt.lock().clone());
        match self.run() {
            Ok(writer) => Ok(RecoveredEngine {
                store: self.store,
                queue: self.queue,
                checkpointer: self.checkpointer,
                writer,
                report: self.report,
            }),
            Err(error) => Err(doubted(error)),
        }
    }

    fn run(&mut self) -> Result<Writer, EngineError> {
        let segments: Vec<Arc<SegmentFile>> = {
            let state = self.store.state.read();
            let above = state.segments.range(self.from.segment..);
            above
                .map(|(_, segment)| Arc::clone(&segment.file))
                .collect()
        };
        let survey = self.survey(&segments)?;
        let cut = self.judge(&segments, &survey)?;
        *self.store.synced.lock() = survey.known;
        self.close_segments(&segments, &survey, cut)?;
        let tail = self.replay(&segments, &survey, cut)?;
        self.name_rot(&survey)?;
        let mut facts = self.name_missing()?;
        if self.gives_up_all {
            self.name_all_partitions();
        }
        facts.extend(self.identities_ended());
        let mut writer = Writer::new(
            Arc::clone(&self.store),
            Arc::clone(&self.queue),
            Arc::clone(&self.checkpointer),
        );
        self.settle(&tail, facts, &mut writer)?;
        self.name_rotten_links(&survey)?;
        let horizon = self.store.anchor.lock().facts.horizon;
        self.store.write_anchor(horizon)?;
        if self.is_inventory_outdated {
            self.store.update_inventory()?;
        }
        if self.report.index_rebuilt.is_some() {
            self.end_rebuild()?;
        }
        self.report.lost_partitions = lost_partitions(&self.store);
        Ok(writer)
    }

    /// Durably truncates and closes the segments that a crash left open, before anything new is appended.
    fn close_segments(
        &self,
        segments: &[Arc<SegmentFile>],
        survey: &LogSummary,
        cut: Option<Position>,
    ) -> Result<(), EngineError> {
        // A killed process may have left files whose names are not durable yet. The next segment refers to its predecessor, and
        // must not outlive it.
        let synced = self.store.disk.sync_directory();
        synced.map_err(io_failure("sync the data folder"))?;
        for segment in segments {
            let (mut end, mut is_closed) = survey
                .ends
                .get(&segment.number)
                .copied()
                .unwrap_or((HEADER_LEN, false));
            if is_closed && segment.number >= survey.known.segment {
                // Nothing proves that this end marker was synced: a killed process may have left it only in the page cache. Later
                // appends rely on it, so rewrite it.
                (end, is_closed) = (end - record_len(0, 0), false);
            }
            if let Some(cut) = cut.filter(|cut| cut.segment <= segment.number) {
                let kept = if cut.segment == segment.number {
                    cut.offset
                } else {
                    HEADER_LEN
                };
                if kept < end || !is_closed {
                    (end, is_closed) = (kept.min(end), false);
                }
            }
            if !is_closed {
                let offset = end.next_multiple_of(COMMIT_ALIGN);
                let sequence = self.store.state.read().next_sequence;
                let close_segment = || {
                    let segment = segment.to_write(&*self.store.disk)?;
                    // Sync the truncation first: an end marker must never be on disk after torn bytes.
                    segment.file.set_len(end)?;
                    segment.file.sync()?;
                    write_end_marker(&segment, offset, sequence, survey.known)
                };
                end = close_segment().map_err(io_failure("close a segment"))?;
            }
            let mut state = self.store.state.write();
            state.segments.change(segment.number, |state| {
                state.end = end;
                state.is_closed = true;
            });
        }
        Ok(())
    }

    /// Applies the records below the known-synced position. Returns those above it that were not cut off.
    fn replay(
        &mut self,
        segments: &[Arc<SegmentFile>],
        survey: &LogSummary,
        cut: Option<Position>,
    ) -> Result<Vec<TailRecord>, EngineError> {
        let bad: HashSet<Position> = survey
            .bad_payloads
            .iter()
            .map(|record| record.location.position)
            .collect();
        self.has_evidence = !bad.is_empty() || !self.missing.is_empty() || self.gives_up_all;
        self.removals = Removals::of(&survey.bad_payloads);
        let mut tail = Vec::new();
        for (done, segment) in segments.iter().enumerate() {
            self.log_progress("replaying its segments", done, segments.len());
            let mut scanner = PrefetchingScanner::new(self.scanner(segment, false)?, u64::MAX);
            while let Some(found) = scanner.next(&self.store)? {
                let ScanItem::Record(record) = found else {
                    continue;
                };
                let at = record.location.position;
                if cut.is_some_and(|cut| at >= cut) || bad.contains(&at) {
                    continue;
                }
                self.removals.note(&record);
                if at >= survey.known {
                    self.report.records_moved += 1;
                    tail.push(TailRecord::read(segment, record.location, &record)?);
                    continue;
                }
                self.apply(&record)?;
            }
        }
        self.decide_contested(&Log {
            segments,
            known: survey.known,
            cut,
            bad: &bad,
        })?;
        // Not beyond the last segment that is there: what is known synced may be an empty one that a roll left.
        self.store.set_applied(survey.known);
        Ok(tail)
    }

    fn apply(&mut self, record: &Record) -> Result<(), EngineError> {
        self.report.records_replayed += 1;
        let applied = self.store.apply(&DurableRecord {
            entry: &record.entry,
            sequence: record.head.sequence,
            location: record.location,
            state: &record.state,
        })?;
        if let (true, ApplyOutcome::Against, Entry::Row { key, .. }) =
            (self.is_rebuild, applied, &record.entry)
        {
            self.contested.note(key);
        }
        let end = Position {
            offset: record.location.position.offset + record.location.record_len(),
            ..record.location.position
        };
        // The next record may belong to the same commit. That is fine: a replay can start between any two records.
        {
            let mut state = self.store.state.write();
            state.applied = state.applied.max(end);
        }
        if self.is_rebuild && self.checkpointer.holds_tables(1) {
            return self.checkpointer.run_one_with(true);
        }
        // A checkpoint takes much longer than the replay, so it is left to the open engine if memory allows.
        if self.has_evidence || !self.checkpointer.is_overrun() {
            return Ok(());
        }
        match self.checkpointer.run_one() {
            // Deletes can free space once the disk is open. Until then, keep the changes in memory.
            Err(EngineError::Full) => Ok(()),
            result => result,
        }
    }

    /// Periodically logs a rebuild's progress, because a large disk takes hours.
    fn log_progress(&self, what: &str, done: usize, of: usize) {
        const TIMES: usize = 50;
        if self.is_rebuild && done > 0 && done.is_multiple_of(of.div_ceil(TIMES).max(16)) {
            tracing::info!(disk = %self.store.disk_id, segments = done, of, "rebuilding a disk's index: {what}");
        }
    }

    fn end_rebuild(&self) -> Result<(), EngineError> {
        match self.checkpointer.run_one() {
            // No space for the index on disk: keep it in memory, and let the next start try again.
            Err(EngineError::Full) => return Ok(()),
            result => result?,
        }
        match self.store.disk.remove(DOUBT_NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed
                .and_then(|()| self.store.disk.sync_directory())
                .map_err(io_failure("remove the note that the index may be damaged")),
        }
    }
}

/// The stamp of a new run. It differs from the last one's even if `boot` does not.
fn new_run(boot: [u8; 16], anchor: &Anchor, inventory: Option<&Inventory>) -> Stamp {
    let (mut hasher, mut stamp) = (blake3::Hasher::new(), Stamp::default());
    hasher
        .update(&boot)
        .update(&anchor.facts.counter.to_le_bytes());
    hasher.update(&inventory.map_or([0; 16], |it| it.run));
    hasher.finalize_xof().fill(&mut stamp.run);
    stamp
}

/// The facts of a partition.
pub(crate) fn partition_facts(store: &Store, partition: PartitionId) -> PartitionFacts {
    store.state.read().facts.of_partition(partition)
}

type ReadIndex = (
    CheckpointFacts,
    Vec<(FactKey, super::index::facts::FactEntry)>,
    BTreeMap<u64, SegmentEntry>,
    Vec<(PartitionId, Digest)>,
    Sums,
);

fn read_index(index: &RedbIndex) -> Result<Option<ReadIndex>, IndexError> {
    let snapshot = index.snapshot()?;
    let Some(checkpoint) = snapshot.checkpoint()? else {
        return Ok(None);
    };
    let (sums, are_current) = snapshot.sums()?;
    Ok(Some((
        checkpoint,
        snapshot.facts()?,
        snapshot.segments()?,
        snapshot.digests()?,
        Sums::load(sums, are_current),
    )))
}
