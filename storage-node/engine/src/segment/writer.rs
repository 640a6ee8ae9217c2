//! The log's only writer. It uses group commit: the records that are queued during one commit form the next.
//!
//! A commit makes one large write and one `fdatasync`. It then adds its records to the index, and notifies their submitters. A
//! commit never spans two segments.
//!
//! Submitters compute the checksums of their payloads, so the next commit is prepared on their threads during this one's sync.
//! It normally starts at once. Only on a spinning disk may the writer wait for more records.
//!
//! Commits run one at a time, and each record stores how far the log was synced before its commit. So any intact record proves to
//! recovery that the log is durable up to that position.

mod link;
mod recover;
mod roll;
mod write;

pub(crate) use roll::write_end_marker;

use super::file::SegmentFile;
use super::location::{Location, Position};
use super::record_format::{
    COMMIT_ALIGN, EncodedRecord, Entry, HEAD_LEN, LogOrder, align_payload, encode, frame_count,
    record_len,
};
use super::zeros::Preallocation;
use crate::checkpoint::Checkpointer;
use crate::disk::{PAGE_BYTES, is_transient, sync_failed};
use crate::index::rows::index_key;
use crate::queue::{QueuedRecord, RecordSource, StreamWait, Wakeup, WriteQueue};
use crate::recovery::postponed::PostponedRecovery;
use crate::store::{DurableRecord, Store};
use crate::types::{CachePolicy, EngineError};
use bytes::Bytes;
use link::LinkAdmission;
use ringfort_ring::invariant;
use ringfort_types::id::BucketId;
use ringfort_wire::buffers::IN_PLACE_BYTES_MIN;
use ringfort_wire::glance::{mentions_rewrites, mentions_uploads, overrides_rows};
use ringfort_wire::message::AcceptRequest;
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use write::write_commit;

/// After this much idle time, the last synced position is written to the anchor file (docs/internals/design/disks.md).
const QUIET_AFTER: Duration = Duration::from_millis(50);
/// How long the writer must be idle before it updates the anchor file, during an upload to a spinning disk.
///
/// This replaces [`QUIET_AFTER`] after a commit that held only large chunks. With that shorter time, a slow upload would trigger
/// an update after each chunk, and each update costs a seek.
const STREAM_QUIET_AFTER: Duration = Duration::from_millis(500);
/// How long the writer waits before it tries the anchor file again, if a full copy-on-write file system has refused it.
const FULL_QUIET_AFTER: Duration = Duration::from_secs(10);
/// The interval between commits while uploads stream to a spinning disk. Each commit's sync costs about three seeks, so the
/// writer waits to collect several chunks for one commit.
const STREAM_INTERVAL: Duration = Duration::from_millis(150);
/// Room that every segment keeps for its end marker.
const END_MARKER_ROOM: u64 = 2 * COMMIT_ALIGN;

/// The log writer and its current position.
#[derive(Debug)]
pub struct Writer {
    store: Arc<Store>,
    queue: Arc<WriteQueue>,
    checkpointer: Arc<Checkpointer>,
    segment: Option<Arc<SegmentFile>>,
    /// Where the next commit begins.
    offset: u64,
    /// The end of the segment's preallocated space.
    room_end: u64,
    zeros: Preallocation,
    next_sequence: u64,
    is_recovering: bool,
    postponed: Option<Box<PostponedRecovery>>,
    /// The lowest sequence number among the records that crash recovery is appending again. This is `None` outside recovery.
    lowest_recovered: Option<u64>,
    free_asked_at: u64,
    /// Whether the last commit left a large chunk in the queue, to acknowledge small objects sooner. The next commit must not
    /// defer the chunk again.
    has_deferred_chunk: bool,
    /// The start of the last commit that contained large chunks. Set only on a spinning disk.
    streamed_at: Option<Instant>,
    quiet_after: Duration,
    /// Whether the current commit ends on a page ([`Writer::fill_page`]).
    fills_page: bool,
}

/// A record in the commit being built.
#[derive(Debug)]
struct PendingRecord {
    item: QueuedRecord,
    encoded: EncodedRecord,
    order: LogOrder,
    location: Location,
}

impl Writer {
    /// Creates a writer without a segment. Its first commit creates one after all existing segments.
    pub fn new(store: Arc<Store>, queue: Arc<WriteQueue>, checkpointer: Arc<Checkpointer>) -> Self {
        let next_sequence = store.state.read().next_sequence.max(1);
        store.ask_free_bytes();
        Self {
            store,
            queue,
            checkpointer,
            segment: None,
            offset: 0,
            room_end: 0,
            zeros: Preallocation::default(),
            next_sequence,
            is_recovering: true,
            postponed: None,
            lowest_recovered: None,
            free_asked_at: 0,
            has_deferred_chunk: false,
            streamed_at: None,
            quiet_after: QUIET_AFTER,
            fills_page: false,
        }
    }

    /// The main loop of the writer thread.
    pub fn run(mut self) {
        loop {
            let quiet_after = (!self.store.is_anchor_current()).then_some(self.quiet_after);
            let queue_bytes = u64::from(self.store.options.queue_bytes);
            let enough_bytes = self.commit_bytes().min(queue_bytes) / 4 * 3;
            let stream = self.streamed_at.map(|at| StreamWait {
                enough_bytes,
                due: at + STREAM_INTERVAL,
            });
            match self.queue.wait(quiet_after, stream) {
                Wakeup::Work => {
                    self.step();
                }
                Wakeup::Quiet => self.on_quiet(),
                Wakeup::Stop => {
                    self.write_anchor();
                    return;
                }
            }
        }
    }

    /// Records in the anchor file how far the log is synced. Call this when the writer is idle.
    ///
    /// If another thread is writing the anchor, the update is left to the next idle period. Waiting for that thread could delay
    /// the next commit.
    pub(crate) fn on_quiet(&mut self) {
        if !self.store.anchor.is_locked() {
            self.write_anchor();
        }
    }

    /// Writes the last synced position to the anchor. Errors are only logged. After a transient error or on a full disk, the next
    /// idle period tries again. Any other error has already closed the disk for writes.
    fn write_anchor(&mut self) {
        let horizon = self.store.anchor.lock().facts.horizon;
        if let Err(error) = self.store.write_anchor(horizon)
            && self.store.gate.why().is_none()
        {
            tracing::warn!(%error, "cannot write the anchor yet; trying again later");
            if error == EngineError::Full {
                self.quiet_after = FULL_QUIET_AFTER;
            }
        }
    }

    /// Runs one group commit. Returns whether anything was queued.
    pub fn step(&mut self) -> bool {
        let Some(first) = self.queue.pop_if(|_| true) else {
            return false;
        };
        if let Err(error) = self.store.gate.check().and_then(|()| self.catch_up()) {
            first.finish(Err(error));
            return true;
        }
        if matches!(first.entry, Entry::EndMarker) {
            let rolled = self.roll(0);
            first.finish(rolled);
            return true;
        }

        self.ask_free_bytes_now_and_then();
        // If too many changes are in memory, wait for a checkpoint.
        //
        // Do not wait during crash recovery, because a checkpoint is unsafe until recovery has appended all its records. After
        // another crash, the next start would replay only the log after that checkpoint. It would miss the records that were not
        // yet appended again, and any damage that was not yet recorded.
        if !self.is_recovering && self.checkpointer.is_overdue() {
            self.checkpointer.wait_or_give_up();
        }
        // A nearly full disk needs its room for deletes and compaction.
        self.fills_page = self.store.is_alone.load(Ordering::Relaxed)
            && self.store.unclaimed_bytes() >= self.store.options.left_by_bodies();
        let needed = self.item_len(&first);
        let has_room =
            self.segment.is_some() && self.offset + needed + END_MARKER_ROOM <= self.room_end;
        if !has_room && let Err(error) = self.roll_for(&first, needed) {
            first.finish(Err(error));
            return true;
        }

        let store = Arc::clone(&self.store);
        let compacting = store.compacting.lock();
        let commit = self.gather(first, LinkAdmission::new(*compacting));
        self.commit(commit);
        drop(compacting);
        true
    }

    /// Starts a segment for `item`, unless compaction would take the disk's last bytes with it. Compaction checks the space before
    /// it begins, but the index and other programs can grow afterwards.
    ///
    /// An item that will be refused gets no segment either, because that could spend the reserve file.
    fn roll_for(&mut self, item: &QueuedRecord, needed: u64) -> Result<(), EngineError> {
        let free = self.store.ask_free_bytes();
        let is_copy = matches!(item.origin, RecordSource::Copied { .. });
        if is_copy && free.saturating_sub(needed) < self.store.left_by_copies() {
            return Err(EngineError::Full);
        }
        if item.origin == RecordSource::Submitted {
            self.check_room(item)?;
        }
        // The reserve file must keep pace with the log.
        self.roll(needed).map(|()| self.store.refill_reserve())
    }

    /// Returns the size limit of one commit. It doubles while uploads stream to a spinning disk, where each sync costs seeks.
    fn commit_bytes(&self) -> u64 {
        let usual = self.store.options.commit_bytes;
        let is_streaming = self.streamed_at.is_some();
        if is_streaming {
            usual.saturating_mul(2)
        } else {
            usual
        }
    }

    /// Adjusts timers and caching if the commit writes large chunks to a spinning disk, to avoid seeks between them.
    fn note_stream(&mut self, commit: &mut [PendingRecord], began: Instant) {
        self.quiet_after = QUIET_AFTER;
        let chunks = commit.iter().filter(|it| it.item.is_large_chunk()).count();
        if !self.store.does_seek() {
            self.streamed_at = None;
        } else if chunks > 0 {
            self.streamed_at = Some(began);
            if chunks == commit.len() {
                self.quiet_after = STREAM_QUIET_AFTER;
            }
            // Write the whole commit through the page cache, so that it reaches the spinning disk in order. Direct writes would
            // reach the disk first, and it would have to seek back to write the cached pages between them.
            for record in commit {
                record.item.caching = CachePolicy::Keep;
            }
        }
    }

    fn item_len(&self, item: &QueuedRecord) -> u64 {
        // Assume the longest possible key. The result is an upper bound, which is enough to check that the item fits.
        let payload_len = u32::try_from(item.payload_len()).unwrap_or(u32::MAX);
        let key_len = 1024 + 256;
        let padding = usize::from(starts_on_page(item) || self.fills_page) * PAGE_BYTES;
        record_len(key_len + 4 * frame_count(payload_len), payload_len)
            + (HEAD_LEN + padding) as u64
    }

    /// Dequeues as much as fits in one commit, keeping the items that are admitted.
    fn gather(&mut self, first: QueuedRecord, mut links: LinkAdmission) -> Vec<PendingRecord> {
        let start = self.offset;
        let limit = (self.room_end - END_MARKER_ROOM).min(start + self.commit_bytes());
        let mut commit: Vec<PendingRecord> = Vec::new();
        let mut rows = HashSet::new();
        let mut chunks = HashSet::new();
        let mut at = start;
        let mut next = Some(first);
        let synced = *self.store.synced.lock();
        let mut may_defer = !std::mem::take(&mut self.has_deferred_chunk);
        let mut has_small_object = false;

        while let Some(mut item) = next.take() {
            may_defer &= !item.is_large_chunk();
            has_small_object |= item.is_new_row() && !item.second.is_empty();
            let mut defers = false;
            match &item.entry {
                Entry::Row { key, .. } => drop(rows.insert(index_key(key))),
                Entry::Chunk { id, .. } | Entry::Link { id, .. } => drop(chunks.insert(*id)),
                _ => {}
            }

            match self.admit(&mut item, &mut links) {
                Err(error) => item.finish(Err(error)),
                Ok(false) => item.finish(Ok(())),
                Ok(true) => match self.prepare(item, at, synced) {
                    Err(item) => item.finish(Err(EngineError::io(
                        "encode a record",
                        "a length does not fit the format",
                    ))),
                    Ok(prepared) => {
                        at += prepared.location.record_len();
                        commit.push(prepared);
                    }
                },
            }

            next = self.queue.pop_if(|item| {
                // If this commit already writes the key, leave the removal for the next commit. The writer checks removals
                // against the index, and the index does not show this commit's writes yet.
                let is_settled = match &item.entry {
                    Entry::DropRow { key, .. } => !rows.contains(&index_key(key)),
                    Entry::DeleteChunk { id } => !chunks.contains(id),
                    // An end marker ends the segment, so finish this commit first.
                    Entry::EndMarker => false,
                    _ => true,
                };
                // Within one commit, compaction's copies must come before all new writes.
                //
                // The writer asks the index whether a copied record is still live, and the index shows only earlier commits. So
                // the writer would not notice if a write in this commit had just superseded the record.
                let is_copy =
                    |item: &QueuedRecord| matches!(item.origin, RecordSource::Copied { .. });
                let is_in_turn = !is_copy(item) || commit.last().is_none_or(|it| is_copy(&it.item));
                defers = may_defer && has_small_object && item.is_large_chunk();
                is_settled && is_in_turn && at + self.item_len(item) <= limit && !defers
            });
            self.has_deferred_chunk = defers;
        }
        if let Some(last) = commit.last_mut().filter(|_| self.fills_page) {
            self.fill_page(last);
        }
        commit
    }

    /// Pads the `last` record of a commit, so that the next commit starts in another 4 KiB sector. A power cut can destroy the sector
    /// that is being written, and no other replica could bring back what was acknowledged in it.
    ///
    /// A large chunk keeps its alignment instead. Its upload is acknowledged only by a later commit.
    fn fill_page(&self, last: &mut PendingRecord) {
        let Some(segment) = self
            .segment
            .as_ref()
            .filter(|_| !starts_on_page(&last.item))
        else {
            return;
        };
        let (item, at) = (&last.item, &mut last.location);
        let mut fields = item.entry.encode_fields();
        // The record's end lies one payload behind the payload's start.
        let shifted = at.position.offset + u64::from(at.payload_len);
        align_payload(&mut fields, shifted, at.payload_len as usize, PAGE_BYTES);
        if let Some(encoded) = encode(&segment.salt, &item.entry, &fields, last.order, &item.sums) {
            at.meta_len = encoded.meta_len;
            last.encoded = encoded;
        }
    }

    /// Decides whether to write an item. Returns `Ok(false)` if the item would change nothing, and an error if it is refused.
    fn admit(
        &self,
        item: &mut QueuedRecord,
        links: &mut LinkAdmission,
    ) -> Result<bool, EngineError> {
        match (&item.origin, &item.entry) {
            (RecordSource::Linked { .. }, _) | (RecordSource::Submitted, Entry::Link { .. }) => {
                if self.checkpointer.is_overrun() {
                    return Err(EngineError::Full);
                }
                links.admit(&self.store, item).map(|()| true)
            }
            (RecordSource::Recovered { .. }, _) => Ok(true),
            (RecordSource::Copied { from, .. }, entry) => self.still_counts(entry, from),
            (RecordSource::Submitted, Entry::DropRow { key, ballot }) => {
                self.check_room(item)?;
                let row = self.store.row_of(key)?;
                Ok(row.is_some_and(|row| row.ballot == *ballot))
            }
            (RecordSource::Submitted, Entry::Fact { key, value }) => {
                Ok(self.store.fact(*key) < *value)
            }
            (RecordSource::Submitted, Entry::Chunk { .. } | Entry::Row { .. }) => {
                self.check_room(item)?;
                if self.checkpointer.is_overrun() {
                    return Err(EngineError::Full);
                }
                Ok(true)
            }
            (RecordSource::Submitted, Entry::DeleteChunk { id }) => {
                Ok(self.store.chunk(*id)?.is_some())
            }
            (RecordSource::Submitted, Entry::EndMarker) => Ok(false),
        }
    }

    /// Refuses a new record that would take space which is kept for more urgent ones.
    fn check_room(&self, item: &QueuedRecord) -> Result<(), EngineError> {
        let store = &self.store;
        let free = store.counters.free_bytes.load(Ordering::Relaxed);
        let is_reclaiming = store.counters.is_reclaiming.load(Ordering::Relaxed);
        let is_small =
            item.second.is_empty() && item.first.len() <= AcceptRequest::SMALL_STATE_BYTES;
        // Large writes may use only the free space that links have not claimed. A link is a chunk that shares another chunk's
        // bytes, and it claims space for a later copy of them.
        //
        // Small rows, such as deletes, may use the claimed space too. Otherwise a disk full of links could never be emptied.
        let fits_small = free >= store.left_by_small_rows(is_reclaiming);
        let has_room = match &item.entry {
            Entry::Row { .. } if is_small => fits_small,
            // A revocation or a changed policy is a record with a body.
            Entry::Row { key, .. } if key.bucket == BucketId::SYSTEM => {
                fits_small && free >= store.left_for_deletes()
            }
            Entry::Row { .. } | Entry::Chunk { .. } => {
                store.unclaimed_bytes() >= store.options.left_by_bodies()
                    || self.is_deletion_with_room(item, free)?
            }
            // A drained disk drops all its rows, whose removals may not fit at once. They take turns with compaction.
            Entry::DropRow { .. } if is_reclaiming => fits_small,
            Entry::DropRow { .. } => free >= store.left_by_copies(),
            _ => true,
        };
        has_room.then_some(()).ok_or(EngineError::Full)
    }

    /// Whether a nearly full disk should accept the large row in `item`, because the row may be a deletion.
    ///
    /// A deletion here removes an object version, ends a multipart upload, or ends a rewrite of a version's stored data. Each can
    /// free space. The row is large only because it also carries the key's current inline body.
    ///
    /// `free` is the disk's free space in bytes, and must be enough for an ordinary delete. If the new body is larger than the
    /// old row's state and body together, `free` must also leave room for compaction.
    fn is_deletion_with_room(&self, item: &QueuedRecord, free: u64) -> Result<bool, EngineError> {
        let Entry::Row { key, .. } = &item.entry else {
            return Ok(false);
        };
        if key.part.is_some() {
            return Ok(false);
        }
        let may_delete = overrides_rows(&item.first) || mentions_uploads(&item.first);
        let old = self.store.row_of(key)?;
        let old = old.filter(|old| may_delete || mentions_rewrites(&old.state));
        let is_reclaiming = self.store.counters.is_reclaiming.load(Ordering::Relaxed);
        Ok(old.is_some_and(|old| {
            let grows = item.second.len() > old.location.payload_len as usize;
            free >= self.store.left_by_small_rows(is_reclaiming || grows)
        }))
    }

    fn still_counts(&self, entry: &Entry, from: &Location) -> Result<bool, EngineError> {
        Ok(match entry {
            Entry::Row { key, .. } => {
                let row = self.store.row_of(key)?;
                row.is_some_and(|row| row.location == *from)
            }
            Entry::Chunk { id, .. } => {
                let chunk = self.store.chunk(*id)?;
                chunk.is_some_and(|chunk| chunk.location == *from)
            }
            Entry::Link { id, .. } => {
                let chunk = self.store.chunk(*id)?;
                chunk.is_some_and(|chunk| chunk.link == Some(*from))
            }
            Entry::Fact { key, .. } => {
                let state = self.store.state.read();
                state
                    .facts
                    .get(key)
                    .is_some_and(|fact| fact.location == *from)
            }
            // Compaction has already decided that this removal is needed, and an extra copy is harmless.
            Entry::DropRow { .. } | Entry::DeleteChunk { .. } => true,
            Entry::EndMarker => false,
        })
    }

    #[allow(
        clippy::result_large_err,
        reason = "the item goes back whole, to be tried in the next segment"
    )]
    fn prepare(
        &mut self,
        item: QueuedRecord,
        offset: u64,
        synced: Position,
    ) -> Result<PendingRecord, QueuedRecord> {
        let Some(segment) = &self.segment else {
            return Err(item);
        };
        let (sequence, is_copy) = match item.origin {
            RecordSource::Submitted | RecordSource::Linked { .. } => (self.next_sequence, false),
            RecordSource::Copied { sequence, .. } | RecordSource::Recovered { sequence } => {
                (sequence, true)
            }
        };

        let mut fields = item.entry.encode_fields();
        if starts_on_page(&item) {
            align_payload(&mut fields, offset, item.second.len(), PAGE_BYTES);
        }
        let order = LogOrder {
            sequence,
            is_copy,
            synced,
        };
        let Some(encoded) = encode(&segment.salt, &item.entry, &fields, order, &item.sums) else {
            return Err(item);
        };

        self.next_sequence = self.next_sequence.max(sequence + 1);
        Ok(PendingRecord {
            location: Location {
                position: Position {
                    segment: segment.number,
                    offset,
                },
                meta_len: encoded.meta_len,
                payload_len: encoded.payload_len,
            },
            item,
            encoded,
            order,
        })
    }

    /// Writes, syncs and applies a commit, then notifies its submitters.
    fn commit(&mut self, mut commit: Vec<PendingRecord>) {
        let Some(segment) = self.segment.clone().filter(|_| !commit.is_empty()) else {
            return;
        };
        let start = self.offset;
        let end = commit.last().map_or(start, |last| {
            last.location.position.offset + last.location.record_len()
        });
        let seeks = self.store.does_seek();
        let zeros = self.zeros.zeros_after(start, end, self.room_end, seeks);

        // Time the write as well as the sync, because a write that bypasses the page cache also waits for the device.
        let began = Instant::now();
        self.note_stream(&mut commit, began);
        if let Err(error) = write_commit(&segment, &commit, zeros) {
            let error = self.on_failed_write(&segment, start, &error);
            finish_all(commit, &Err(error));
            return;
        }
        if self.store.options.is_durable {
            if let Err(error) = segment.file.sync() {
                let error = self.store.gate.close(&format!("a sync failed: {error}"));
                finish_all(commit, &Err(error));
                return;
            }
            let ended = Instant::now();
            self.store
                .syncs
                .note(ended, ended.saturating_duration_since(began), end - start);
        }

        self.offset = end.next_multiple_of(COMMIT_ALIGN);
        let synced = Position {
            segment: segment.number,
            offset: self.offset,
        };
        if self.lowest_recovered.is_none() {
            *self.store.synced.lock() = synced;
        }
        let counters = &self.store.counters;
        counters.is_out_of_space.store(false, Ordering::Relaxed);
        counters.commits.fetch_add(1, Ordering::Relaxed);
        counters
            .bytes_appended
            .fetch_add(end - start, Ordering::Relaxed);
        counters
            .records
            .fetch_add(commit.len() as u64, Ordering::Relaxed);

        let mut copies = Vec::new();
        for it in &commit {
            let (item, at) = (&it.item, it.location.position);
            let payload = [&item.first[..], &item.second[..]];
            self.store
                .encode_copy(&mut copies, &item.entry, it.order.sequence, at, payload);
        }

        let applying = self.store.apply_gate.lock();
        let applied: Vec<_> = commit
            .into_iter()
            .map(|prepared| {
                // If indexing fails, stop accepting writes. The record is durable and the next start will find it, so the replica
                // must not go on voting as if it were absent.
                let result = self.apply(&prepared).map_err(|error| {
                    let why = format!("cannot apply a durable record: {error}");
                    self.store.gate.close_until_restart(&why)
                });
                (prepared.item, result)
            })
            .collect();
        self.store.set_applied(Position {
            offset: end,
            ..synced
        });
        drop(applying);
        self.store.append_copies(&copies);

        self.checkpointer.note_appended(end - start);
        if seeks {
            let rows = applied.iter().filter(|(item, _)| item.is_new_row());
            self.queue.expect_rows(rows.count(), began.elapsed());
        }
        for (item, result) in applied {
            item.finish(result);
        }
    }

    fn apply(&self, prepared: &PendingRecord) -> Result<(), EngineError> {
        invariant!(
            matches!(
                prepared.item.origin,
                RecordSource::Copied { .. } | RecordSource::Recovered { .. }
            ) || prepared.order.sequence >= self.store.state.read().next_sequence,
            "a new record reuses sequence number {}",
            prepared.order.sequence
        );

        // Copy the row's state out of the network buffer. The index keeps the state for a long time, and a slice would keep the
        // whole buffer alive.
        let state = Bytes::copy_from_slice(match prepared.item.entry {
            Entry::Row { state_len, .. } => {
                let state_len = usize::try_from(state_len).unwrap_or(usize::MAX);
                prepared.item.first.get(..state_len).unwrap_or_default()
            }
            _ => &[],
        });
        self.store.apply(&DurableRecord {
            entry: &prepared.item.entry,
            sequence: prepared.order.sequence,
            location: prepared.location,
            state: &state,
        })?;

        if let Entry::Fact { key, value } = &prepared.item.entry {
            invariant!(
                self.store.fact(*key) >= *value,
                "{key:?} is acknowledged, but not in effect"
            );
        }
        Ok(())
    }

    /// Handles a failed write by truncating the segment back to `start`, where the commit began.
    ///
    /// The write may have left some of the commit's records in the file. A later, shorter commit would not overwrite them all. A
    /// scan could then find a record that was reported as refused.
    fn on_failed_write(
        &mut self,
        segment: &SegmentFile,
        start: u64,
        error: &io::Error,
    ) -> EngineError {
        let refused = self.store.refuse("write a commit", error);
        if refused.is_writes_closed() {
            return refused;
        }
        // Sync the truncation, or a power loss could bring back records whose write was reported as failed.
        let cut = segment.file.set_len(start);
        let cut = cut.and_then(|()| segment.file.sync().map_err(sync_failed));
        if let Err(error) = cut {
            let why = format!("cannot cut off a failed write: {error}");
            return match is_transient(&error) {
                // A restart is enough. The partly written bytes lie after all acknowledged data, so recovery handles them as it
                // would after a crash.
                true => self.store.gate.close_until_restart(&why),
                false => self.store.gate.close(&why),
            };
        }
        // Truncating released the preallocated space, so the next commit needs a new segment.
        self.room_end = start;
        self.store.ask_free_bytes();
        refused
    }

    fn ask_free_bytes_now_and_then(&mut self) {
        const EVERY_BYTES: u64 = 32 << 20;
        let appended = self.store.counters.bytes_appended.load(Ordering::Relaxed);
        let free = self.store.unclaimed_bytes();
        let is_due =
            appended >= self.free_asked_at + EVERY_BYTES || free < self.store.options.reserve_bytes;
        if is_due {
            self.store.ask_free_bytes();
            self.free_asked_at = appended;
        }
    }
}

/// Whether to pad a record so that its payload starts on a page boundary. Such a payload can be written with `O_DIRECT` straight
/// from its buffer.
///
/// Compaction's records are never padded, because moving a record must not make it larger.
fn starts_on_page(item: &QueuedRecord) -> bool {
    matches!(
        (&item.origin, &item.entry),
        (RecordSource::Submitted, Entry::Chunk { .. })
    ) && item.caching == CachePolicy::Bypass
        && item.second.len() >= IN_PLACE_BYTES_MIN
}

fn finish_all(commit: Vec<PendingRecord>, result: &Result<(), EngineError>) {
    for prepared in commit {
        prepared.item.finish(result.clone());
    }
}
