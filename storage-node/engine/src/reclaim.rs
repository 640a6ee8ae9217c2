//! Compaction: frees the space of segments that hold too much garbage.
//!
//! It copies the live records to the end of the log, syncs, writes a durable checkpoint, and only then unlinks. After a crash in
//! between, the work is simply repeated. The copied records keep their sequence numbers and go through the single writer, which
//! drops those that are no longer live.
//!
//! A *removal* is a log record that deletes a row or chunk. It must be kept while an older segment may still hold the deleted
//! data, or a rebuild of the index would bring that data back. An old segment that is never compacted would thus keep all later
//! removals alive. So once removals pile up, the oldest segment is compacted, however little garbage it has.

mod failing;
mod links;
mod removals;
mod threshold;

use super::checkpoint::Checkpointer;
use super::index::links::LinkKey;
use super::queue::{QueuedRecord, RecordSource, WriteQueue};
use super::recovery::io_failure;
use super::scrub::{LiveRecord, live_records};
use super::segment::file::{HEADER_LEN, SegmentFile, segment_name};
use super::segment::location::{Location, Position};
use super::segment::reader::read_payload;
use super::segment::record_format::{COMMIT_ALIGN, Entry};
use super::segment::scan::{Record, ScanItem, Scanner};
use super::store::prefetch::PrefetchingScanner;
use super::store::{SegmentState, State, Store};
use super::types::{
    CachePolicy, CompactReport, CorruptContent, CorruptRange, EngineError, EngineOptions,
};
use crate::disk::Disk;
use crate::pin::remove_if_there;
use crate::time_slice::now;
use bytes::Bytes;
use failing::SetAside;
use ringfort_ring::invariant;
use ringfort_wire::locks::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use threshold::{Garbage, GarbageThreshold, LiveLevel};
use tokio::sync::oneshot;

/// The percentage of the log that removal records may take up before the oldest segment is compacted. A removal record marks a
/// row or chunk as deleted, and must be kept until all older segments are gone.
const REMOVALS_PERCENT: u64 = 5;
/// How many bytes of live records compaction queues for copying before it waits for the log's writer.
const COPY_AT_ONCE: u64 = 4 << 20;
/// The maximum number of records that compaction queues before it waits for the log's writer.
///
/// A limit in bytes is not enough, because a small record takes several times its size in memory. Clients' writes also have to
/// wait behind all the queued records.
const COPIES_AT_ONCE_MAX: usize = 1_024;
/// The maximum number of segments that compaction has emptied but not yet deleted. Deleting a segment needs a checkpoint first,
/// so several wait to share one.
const EMPTIED_MAX: u64 = 8;

/// The point at which the next step of compaction resumes.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    segment: u64,
    /// The last link that compaction has processed, or `None` once all links are done.
    ///
    /// A link is a chunk that shares another chunk's bytes. Before `work` begins, each link into this segment gets its own copy
    /// of those bytes.
    links: Option<LinkKey>,
    work: CompactionStage,
}

impl Cursor {
    fn start_of(segment: u64) -> Self {
        Self {
            segment,
            links: Some(LinkKey::before(Position { segment, offset: 0 })),
            work: CompactionStage::Copy(HEADER_LEN),
        }
    }
}

/// The stages that a segment goes through before it is deleted.
#[derive(Clone, Copy, Debug)]
enum CompactionStage {
    /// Copy the segment's live records to the end of the log, starting at this offset.
    Copy(u64),
    /// Write removal records again, because the segment has unreadable bytes that may have held some. This stage scans the older
    /// segments, starting at this position. Each deleted row that it finds gets a new removal record.
    Remove(Position),
    /// Delete the segment's file.
    Unlink,
}

/// Compacts incrementally.
#[derive(Debug)]
pub(crate) struct Compactor {
    store: Arc<Store>,
    queue: Arc<WriteQueue>,
    checkpointer: Arc<Checkpointer>,
    cursor: Mutex<Option<Cursor>>,
    level: Mutex<LiveLevel>,
    /// No other lock may be taken while this one is held.
    aside: Mutex<SetAside>,
    /// The segments that compaction has emptied but not yet deleted.
    ///
    /// The key is the segment's number. The value is the number of the last checkpoint that began before the segment was empty.
    /// The segment may be deleted once a later checkpoint is durable.
    emptied: Mutex<BTreeMap<u64, u64>>,
    /// The files of deleted segments that readers may still be using.
    ///
    /// Closing the last handle of a deleted file frees its blocks, which is slow. Compaction keeps a handle here, so that this
    /// work does not fall to a client's request.
    unlinked: Mutex<Vec<Arc<SegmentFile>>>,
}

/// A batch of records that compaction hands to the log's writer, and the channels that report whether each was written.
#[derive(Default)]
struct InFlight {
    items: Vec<QueuedRecord>,
    commits: Vec<oneshot::Receiver<Result<(), EngineError>>>,
    bytes: u64,
}

fn garbage_of(segment: &SegmentState) -> Garbage {
    let written = segment.end.saturating_sub(HEADER_LEN);
    let bytes = written.saturating_sub(segment.live_bytes);
    let percent = (bytes * 100).checked_div(written).unwrap_or(100);
    Garbage { percent, bytes }
}

/// Whether a segment's only garbage is padding. Compacting such a segment gains nothing, because the copied records would be
/// padded again. `new_bytes` is the size that a new segment would have.
fn is_only_padded(state: &State, segment: &SegmentState, new_bytes: u64) -> bool {
    // Every new write takes a sequence number, but compaction's copies keep their old numbers. So if no number has been taken
    // since this segment began, the segment holds only copies, and no write has superseded any of them. Its garbage must then be
    // padding. Without this check, an idle disk could copy the same records forever.
    let is_fresh_copy = segment.file.first_sequence >= state.next_sequence;
    let stays_tiny = new_bytes < 4 * HEADER_LEN && garbage_of(segment).bytes < 4 * COMMIT_ALIGN;
    segment.live_bytes > 0 && (is_fresh_copy || stays_tiny)
}

/// Returns the oldest segment if removal records take up too much of the log.
///
/// A removal record marks a row or chunk as deleted. It must be kept until all older segments are gone. So the way to get rid of
/// removal records is to compact the oldest segment.
fn oldest_for_removals(state: &State, options: &EngineOptions) -> Option<u64> {
    let closed = || state.segments.values().filter(|segment| segment.is_closed);
    let removals: u64 = closed().map(|segment| segment.removal_bytes).sum();
    let written: u64 = closed().map(|segment| segment.end).sum();
    // Always tolerate one segment's worth of removal records, even in a small log. Freeing less is not worth a compaction.
    let most = (written / 100 * REMOVALS_PERCENT).max(options.segment_bytes);
    let (number, oldest) = state.segments.first_key_value()?;
    let is_free = oldest.is_closed && !oldest.is_damaged;
    (removals > most && is_free).then_some(*number)
}

impl Compactor {
    pub(crate) fn new(
        store: Arc<Store>,
        queue: Arc<WriteQueue>,
        checkpointer: Arc<Checkpointer>,
    ) -> Self {
        let level = Mutex::new(LiveLevel(store.state.read().segments.totals().live_bytes));
        Self {
            level,
            store,
            queue,
            checkpointer,
            cursor: Mutex::new(None),
            aside: Mutex::default(),
            emptied: Mutex::default(),
            unlinked: Mutex::default(),
        }
    }

    pub(crate) fn want_room(&self) {
        *self.level.lock() = LiveLevel(0);
    }

    /// Frees the unlinked segments that nobody reads any more. Blocks.
    pub(crate) fn free_unlinked(&self) {
        self.unlinked.lock().retain(|it| Arc::strong_count(it) > 1);
    }

    /// Runs one step: copies about `max_bytes`, or finishes a segment. Blocks. `drive` runs the writer if it has no thread of its
    /// own.
    pub(crate) fn run_once(
        &self,
        max_bytes: u64,
        drive: &dyn Fn(),
    ) -> Result<CompactReport, EngineError> {
        let mut cursor = self.cursor.lock();
        let began = now(&*self.store.disk);
        self.review_damage();
        let next = cursor.or_else(|| self.next_segment());
        let done = self.go_on(next, &mut cursor, max_bytes, drive);
        if matches!(done, Err(EngineError::Io { .. }))
            && let Some(at) = cursor.take().or(next)
        {
            self.aside.lock().postpone(at);
        }
        self.free_unlinked();
        if done.as_ref().is_ok_and(|report| report.bytes_freed > 0) {
            // Be quicker than the program that has filled the disk.
            self.store.refill_reserve();
        }
        // Charge the copying to compaction's share of disk time. This does not happen automatically, because the writer thread
        // does the writing, and that thread has no account.
        let copied = done.as_ref().map_or(0, |report| report.bytes_copied);
        if copied > 0 && self.store.does_seek() {
            let took = now(&*self.store.disk) - began;
            self.store.watchdog.budget.charge(copied, took);
        }
        if matches!(done, Err(EngineError::Full)) {
            // Out of space: choose a segment afresh next time, because another may have less left to copy. The copies made so far
            // are not repeated.
            *cursor = None;
        }
        let was_idle = done.as_ref().is_ok_and(|report| report.segment.is_none());
        if cursor.is_none() && !was_idle {
            // No segment is being compacted now, so allow new chunks to link to bytes in any segment. This is safe even for a
            // partly compacted segment. Its compaction would start from the beginning, and so would find the new links.
            *self.store.compacting.lock() = None;
        }
        done
    }

    fn go_on(
        &self,
        next: Option<Cursor>,
        cursor: &mut Option<Cursor>,
        max_bytes: u64,
        drive: &dyn Fn(),
    ) -> Result<CompactReport, EngineError> {
        let mut report = CompactReport::default();
        let is_reclaiming = &self.store.counters.is_reclaiming;
        is_reclaiming.store(next.is_some(), Ordering::Relaxed);
        let Some(mut at) = next else {
            return Ok(report);
        };
        report.segment = Some(at.segment);
        self.aside.lock().resume(at.segment);
        let Some(segment) = self.store.segment(at.segment) else {
            *cursor = None;
            return Ok(report);
        };

        // The last checkpoint must cover the whole segment, so that the index file knows all the segment's records.
        if self.checkpointer.reached().segment <= at.segment {
            self.checkpointer.run_one()?;
        }
        if self.checkpointer.reached().segment <= at.segment {
            // The writer has only just closed this segment, and has not begun the next one yet. Try again later.
            return Ok(report);
        }

        *self.store.compacting.lock() = Some(at.segment);
        if let Some(after) = at.links {
            at.links = self.copy_links(&segment, after, max_bytes, drive, &mut report)?;
        }
        let next = match at.work {
            work if at.links.is_some() => Some(work),
            CompactionStage::Copy(offset) => {
                let reached = self.copy(&segment, offset, max_bytes, drive, &mut report)?;
                let has_lost = report.rot.is_empty() && self.is_to_be_left(at.segment);
                match reached {
                    Some(offset) => Some(CompactionStage::Copy(offset)),
                    None => has_lost.then(|| CompactionStage::Remove(Position::default())),
                }
            }
            CompactionStage::Remove(from) => self
                .repeat_removals(at.segment, from, drive)?
                .map(CompactionStage::Remove),
            CompactionStage::Unlink => None,
        };

        match next {
            Some(CompactionStage::Remove(_)) if self.store.must_keep_holes() => {
                *cursor = None;
                report.has_more = self.next_segment().is_some();
            }
            Some(work) => {
                *cursor = Some(Cursor { work, ..at });
                report.has_more = true;
            }
            None => {
                if report.rot.is_empty() {
                    // Save the cursor before deleting the segment, so that after a failure only the deletion is retried. Starting
                    // over would copy the segment's removal records a second time.
                    let work = CompactionStage::Unlink;
                    *cursor = Some(Cursor { work, ..at });
                    let is_indexed = self.note_emptied(at.segment);
                    if is_indexed || self.choose_before_checkpoint().is_none() {
                        report.bytes_freed = self.unlink(&segment, is_indexed)?;
                    }
                } else {
                    self.keep_damaged(at.segment);
                }
                *cursor = None;
                report.has_more = self.next_segment().is_some();
            }
        }
        Ok(report)
    }

    fn next_segment(&self) -> Option<Cursor> {
        let emptied = Vec::from_iter(self.emptied.lock().keys().copied());
        let Some(&segment) = emptied
            .iter()
            .find(|it| !self.aside.lock().is_postponed(**it))
        else {
            // If no file can be deleted, emptying ever more segments would only fill the disk.
            let may_empty_more = (emptied.len() as u64) < EMPTIED_MAX;
            let fresh = may_empty_more.then(|| self.choose()).flatten();
            return fresh.or_else(|| self.aside.lock().first_postponed());
        };
        let other = self.choose_before_checkpoint();
        let other = other.filter(|_| !self.note_emptied(segment));
        other.or(Some(Cursor {
            segment,
            links: None,
            work: CompactionStage::Unlink,
        }))
    }

    /// Chooses one more segment to compact before the next checkpoint. Emptied segments can be deleted only after a checkpoint,
    /// so emptying several first saves checkpoints.
    ///
    /// Returns `None` if too many emptied segments await deletion, or if the disk needs their space now.
    fn choose_before_checkpoint(&self) -> Option<Cursor> {
        let options = &self.store.options;
        let free = self.store.unclaimed_bytes();
        let room = free.saturating_sub(options.reserve_bytes.saturating_mul(2));
        let count = self.emptied.lock().len() as u64;
        let can_wait = count < EMPTIED_MAX && room / EMPTIED_MAX > options.segment_bytes;
        can_wait.then(|| self.choose())?
    }

    /// Notes that compaction has emptied a segment. Returns whether a durable checkpoint already shows the segment as empty. Only
    /// then may the file be deleted.
    fn note_emptied(&self, number: u64) -> bool {
        let mut state = self.store.state.write();
        // In an emptied segment, `live_bytes` should count nothing but removal records.
        //
        // Skip this check if `is_to_be_left` is set. The counters of such a segment may be wrong, because older indexes do not
        // store `removal_bytes`. A scan of the whole index has already shown that the segment is empty.
        invariant!(
            state
                .segments
                .get(&number)
                .is_none_or(|it| it.is_to_be_left || it.live_bytes <= it.removal_bytes),
            "segment {number} counts as emptied, but has live records"
        );

        // Reset `live_bytes`. It now counts only removal records, and those have been copied or are obsolete.
        //
        // A checkpoint must store this zero before the file is deleted. Otherwise the next start would find live bytes recorded
        // for a missing file, and report the segment as lost.
        state.segments.change(number, |it| it.live_bytes = 0);
        let mut emptied = self.emptied.lock();
        *emptied.entry(number).or_insert(state.stamp.number) < state.stored_stamp.number
    }

    /// Chooses the next segment to compact.
    ///
    /// Segments that may have unreadable bytes (`is_to_be_left`) come first. Next comes the segment with the highest percentage
    /// of garbage, among those that exceed the threshold. Failing that, the oldest segment is chosen if too many removal records
    /// have piled up in the log.
    ///
    /// A segment is skipped if its live records do not fit into the free space. Copying them would fill the disk and free
    /// nothing.
    fn choose(&self) -> Option<Cursor> {
        let options = &self.store.options;
        let free = self.store.ask_free_bytes();
        // With less than that, deletes have stopped already: another program has taken room while a segment was being copied.
        // Copying its rest is then the only way to free anything.
        let room = (free.checked_sub(self.store.left_by_compaction()))
            .unwrap_or_else(|| free.saturating_sub(self.store.left_by_copies()));
        let may_erase_holes = !self.store.must_keep_holes();
        let state = self.store.state.read();
        let emptied = self.emptied.lock();
        let fits = |it: &SegmentState| {
            it.live_bytes <= room
                && (may_erase_holes || !it.is_to_be_left)
                && !emptied.contains_key(&it.file.number)
                && !self.aside.lock().is_postponed(it.file.number)
        };
        let new_bytes = options.segment_bytes_max(free);

        let totals = state.segments.totals();
        let claimed = totals.claimed_bytes();
        let unclaimed = totals.unclaimed(free);
        let mut level = self.level.lock();
        let is_steady = level.is_near(totals.live_bytes);
        let threshold = GarbageThreshold::new(claimed, unclaimed, options.reserve_bytes, is_steady);

        let most = state
            .segments
            .iter()
            .filter(|(_, segment)| segment.is_closed && !segment.is_damaged && fits(segment))
            .map(|(number, segment)| (*number, (segment.is_to_be_left, garbage_of(segment))))
            .filter(|(number, (is_to_be_left, garbage))| {
                *is_to_be_left
                    || (threshold.is_exceeded_by(*garbage)
                        && !is_only_padded(&state, &state.segments[number], new_bytes))
            })
            .max_by_key(|(_, why)| *why)
            .map(|(number, _)| number);
        if most.is_none() && !is_steady {
            *level = LiveLevel(totals.live_bytes);
        }

        let oldest = || oldest_for_removals(&state, options);
        let segment = most.or_else(|| oldest().filter(|number| fits(&state.segments[number])))?;
        Some(Cursor::start_of(segment))
    }

    fn is_to_be_left(&self, number: u64) -> bool {
        let state = self.store.state.read();
        let segment = state.segments.get(&number);
        segment.is_some_and(|segment| segment.is_to_be_left)
    }

    /// Copies the segment's live records from `offset` on. Returns where it stopped, or `None` at the end of the segment.
    fn copy(
        &self,
        segment: &SegmentFile,
        offset: u64,
        max_bytes: u64,
        drive: &dyn Fn(),
        report: &mut CompactReport,
    ) -> Result<Option<u64>, EngineError> {
        let scanner = Scanner::new(segment, offset, false).map_err(io_failure("scan a segment"))?;
        let mut scanner = PrefetchingScanner::new(scanner, max_bytes);
        let mut in_flight = InFlight::default();
        while let Some(found) = scanner.next(&self.store)? {
            let record = match found {
                ScanItem::Record(record) => record,
                ScanItem::End {
                    is_closed: true, ..
                } => continue,
                ScanItem::Bad { .. } | ScanItem::End { .. } => {
                    self.suspect(segment.number);
                    continue;
                }
            };

            if !self.counts(&record)? {
                continue;
            }
            if report.bytes_copied >= max_bytes {
                in_flight.wait(&self.queue, drive)?;
                return Ok(Some(record.location.position.offset));
            }

            match read_whole(segment, &record.location) {
                Ok(payload) => {
                    let entry = record.entry.clone();
                    let sequence = record.head.sequence;
                    in_flight.add(entry, payload, sequence, record.location);
                    in_flight.bytes += record.location.record_len();
                    report.bytes_copied += record.location.record_len();
                }
                Err(EngineError::Corrupt { .. }) => report.rot.push(rot(&record)),
                Err(error) => return Err(error),
            }
            if in_flight.is_full() {
                in_flight.wait(&self.queue, drive)?;
            }
        }

        in_flight.wait(&self.queue, drive)?;
        // If the index still points into this segment, the scan could not read those records, so report them as damaged. Records
        // that were repaired meanwhile are not reported, because the index points at their new location.
        report.rot = self.live_records_left(segment.number)?;
        Ok(None)
    }

    /// Notes that a segment may contain bytes that do not parse as records. Those bytes may have recorded the removal of rows, so
    /// compaction writes such removals again before it deletes the segment.
    fn suspect(&self, number: u64) {
        let mut state = self.store.state.write();
        state.segments.change(number, |it| it.is_to_be_left = true);
    }

    fn live_records_left(&self, number: u64) -> Result<Vec<CorruptRange>, EngineError> {
        let segment = self.store.state.read().segments.get(&number).cloned();
        let Some(segment) = segment else {
            return Ok(Vec::new());
        };
        // Compaction subtracts each record that it copies from `live_bytes`, but does not subtract removal records. So everything
        // has been copied once `live_bytes` has fallen to `removal_bytes`.
        if !segment.is_to_be_left && segment.live_bytes <= segment.removal_bytes {
            return Ok(Vec::new());
        }
        let in_it = |location: &Location| location.position.segment == number;
        let left = live_records(&self.store, &in_it)?;
        if left.is_empty() {
            // The counters or an earlier scan suggest that compaction has missed something, yet no index entry points into this
            // segment. The missed bytes may have been removal records, which have no index entries. Mark the segment so that its
            // removals are written again.
            self.suspect(number);
        }
        Ok(left.iter().map(LiveRecord::as_rot).collect())
    }

    fn counts(&self, record: &Record) -> Result<bool, EngineError> {
        let is_here = |location: &Location| *location == record.location;
        Ok(match &record.entry {
            Entry::Row { key, .. } => {
                let row = self.store.row_of(key)?;
                row.is_some_and(|row| is_here(&row.location))
            }
            Entry::Chunk { id, .. } | Entry::Link { id, .. } => {
                let chunk = self.store.chunk(*id)?;
                chunk.is_some_and(|chunk| is_here(&chunk.own_record()))
            }
            Entry::Fact { key, .. } => {
                let state = self.store.state.read();
                state
                    .facts
                    .get(key)
                    .is_some_and(|fact| is_here(&fact.location))
            }
            Entry::DropRow { .. } | Entry::DeleteChunk { .. } => {
                let state = self.store.state.read();
                let mut others = state
                    .segments
                    .iter()
                    .filter(|(number, _)| **number != record.location.position.segment);
                others.any(|(_, other)| other.file.first_sequence <= record.head.sequence)
            }
            Entry::EndMarker => false,
        })
    }

    fn unlink(&self, segment: &Arc<SegmentFile>, is_indexed: bool) -> Result<u64, EngineError> {
        if !is_indexed {
            self.checkpointer.run_one()?;
        }
        self.store.anchor_past(segment.number)?;
        self.store.update_inventory_without(Some(segment.number))?;
        invariant!(
            self.is_stored_as_empty(segment.number),
            "segment {} is deleted before a checkpoint has stored it as empty",
            segment.number
        );

        let freed = segment
            .file
            .len()
            .map_err(io_failure("measure a segment"))?;
        let _unpinned = self.store.pin.exclude()?;
        // Keep the file open for readers that have already looked up a record in this segment.
        let stays_open = segment.file.stay_open();
        stays_open.map_err(io_failure("keep a segment open"))?;
        let removed = remove_durably(&*self.store.disk, &segment_name(segment.number));
        removed.map_err(io_failure("unlink a segment"))?;
        // Remove the segment from the state only now that the file's deletion is durable. While the segment is listed, compaction
        // keeps the removal records for its rows and chunks. Those records would be needed if a crash brought the file back.
        self.store.state.write().segments.remove(segment.number);
        self.emptied.lock().remove(&segment.number);
        self.unlinked.lock().push(Arc::clone(segment));
        self.store.ask_free_bytes();
        Ok(freed)
    }

    /// Whether a segment has no live bytes, and a checkpoint that began after it was emptied is durable.
    fn is_stored_as_empty(&self, number: u64) -> bool {
        let state = self.store.state.read();
        let emptied_after = self.emptied.lock().get(&number).copied();
        state
            .segments
            .get(&number)
            .is_some_and(|it| it.live_bytes == 0)
            && emptied_after.is_some_and(|checkpoint| state.stored_stamp.number > checkpoint)
    }
}

fn remove_durably(disk: &dyn Disk, name: &str) -> io::Result<()> {
    remove_if_there(disk, name)?;
    // Sync even if the file was already gone: an earlier attempt may have removed it and then failed to sync.
    disk.sync_directory()
}

fn read_whole(segment: &SegmentFile, location: &Location) -> Result<Bytes, EngineError> {
    let what = "a record that compaction must copy";
    let payload = 0..location.payload_len;
    read_payload(&*segment.file, &segment.salt, location, payload, what)
}

impl InFlight {
    fn is_full(&self) -> bool {
        self.bytes >= COPY_AT_ONCE || self.items.len() >= COPIES_AT_ONCE_MAX
    }

    fn add(&mut self, entry: Entry, first: Bytes, sequence: u64, from: Location) {
        let (done, commit) = oneshot::channel();
        self.commits.push(commit);
        self.items.push(QueuedRecord {
            caching: CachePolicy::Bypass,
            done: Some(done),
            ..QueuedRecord::new(entry, first, RecordSource::Copied { sequence, from })
        });
    }

    /// Hands the batch of records to the log's writer, and waits until they are written. They are queued together to get large
    /// commits, because the padding after small commits would be new garbage.
    fn wait(&mut self, queue: &WriteQueue, drive: &dyn Fn()) -> Result<(), EngineError> {
        queue.push_all(self.items.drain(..));
        drive();
        self.bytes = 0;
        for mut commit in self.commits.drain(..) {
            // In an engine without a writer thread, `drive` has already written everything. Use `try_recv` first, because such an
            // engine may run on an async thread, where `blocking_recv` is not allowed.
            let done = match commit.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => commit.blocking_recv().ok(),
                Err(oneshot::error::TryRecvError::Closed) => None,
                Ok(done) => Some(done),
            };
            done.unwrap_or_else(|| {
                Err(EngineError::WritesClosed {
                    why: "the engine stopped".to_owned(),
                })
            })?;
        }
        Ok(())
    }
}

fn rot(record: &Record) -> CorruptRange {
    let held = match &record.entry {
        Entry::Row {
            partition,
            key,
            ballot,
            ..
        } => CorruptContent::Row {
            partition: *partition,
            key: key.clone(),
            ballot: *ballot,
        },
        Entry::Chunk { id, partition, .. } => CorruptContent::Chunk {
            partition: *partition,
            id: *id,
        },
        _ => CorruptContent::Superseded,
    };
    CorruptRange {
        segment: record.location.position.segment,
        offset: record.location.position.offset,
        len_bytes: record.location.record_len(),
        held,
    }
}
