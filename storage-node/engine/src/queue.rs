//! The log's write queue. It holds new mutations, and the live records that compaction is copying out of old segments.
//!
//! Mutations are written in the order of their submission. This matters for a record that raises a partition's epoch or a
//! bucket's generation. Once that record is durable, no write with the previous epoch or generation may appear any more. So all
//! such writes that were already admitted must reach the log first.
//!
//! There is one exception to the order: rows may overtake large chunks.

use super::segment::location::Location;
use super::segment::record_format::Entry;
use super::types::{CachePolicy, EngineError};
use bytes::Bytes;
use ringfort_types::id::ChunkId;
use ringfort_wire::crc::FrameSums;
use ringfort_wire::locks::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// A chunk of at least this size counts as large. Rows may overtake large chunks in the queue.
const LARGE_CHUNK_BYTES: u64 = 256 << 10;
/// How many bytes of rows may overtake large chunks before the next large chunk gets its turn.
const PASSING_BYTES_MAX: u64 = 1 << 20;
/// How long the writer waits for an upload's next chunk. At 1 Gbit/s, a chunk takes 36 ms to arrive.
const NEXT_CHUNK_WITHIN: Duration = Duration::from_millis(60);
/// The longest time that queued rows wait for more rows to share their sync: about one rotation of a spinning disk. The wait also
/// ends once [`WAITING_ROWS_BYTES_MAX`] bytes are queued, because writing that much takes about one rotation too.
const NEXT_ROWS_WITHIN: Duration = Duration::from_millis(8);
const WAITING_ROWS_BYTES_MAX: u64 = 1 << 20;

/// A queued record. Its payload comes in two pieces (a row's state and body).
#[derive(Debug)]
pub struct QueuedRecord {
    pub entry: Entry,
    pub first: Bytes,
    pub second: Bytes,
    /// The checksums of both pieces.
    pub sums: FrameSums,
    pub(crate) origin: RecordSource,
    pub caching: CachePolicy,
    /// Receives the outcome of the write. Is `None` if nobody waits for it.
    pub done: Option<oneshot::Sender<Result<(), EngineError>>>,
}

/// Where a record comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecordSource {
    /// A new record, which gets the next sequence number.
    Submitted,
    /// A new link: a chunk that shares the bytes of the chunk `source`. The writer looks up where those bytes are.
    Linked { source: ChunkId },
    /// A record that compaction copies from `from` to the end of the log. The writer skips it if the original has been superseded
    /// meanwhile.
    Copied { sequence: u64, from: Location },
    /// A record from the end of the log that may not be durable, and that recovery therefore appends again.
    Recovered { sequence: u64 },
}

impl QueuedRecord {
    /// A record whose payload has one piece, which goes through the page cache, and for which nobody waits.
    pub(crate) fn new(entry: Entry, payload: Bytes, origin: RecordSource) -> Self {
        Self {
            entry,
            sums: FrameSums::of(&[&payload]),
            first: payload,
            second: Bytes::new(),
            origin,
            caching: CachePolicy::Keep,
            done: None,
        }
    }

    pub(crate) fn payload_len(&self) -> u64 {
        (self.first.len() + self.second.len()) as u64
    }

    pub(crate) fn is_new_row(&self) -> bool {
        self.origin == RecordSource::Submitted && matches!(self.entry, Entry::Row { .. })
    }

    pub(crate) fn is_large_chunk(&self) -> bool {
        matches!(self.entry, Entry::Chunk { .. }) && self.payload_len() >= LARGE_CHUNK_BYTES
    }

    pub fn finish(self, result: Result<(), EngineError>) {
        if let Some(done) = self.done {
            // The submitter may have stopped waiting.
            drop(done.send(result));
        }
    }
}

#[derive(Debug, Default)]
struct QueueState {
    submitted: VecDeque<QueuedRecord>,
    copies: VecDeque<QueuedRecord>,
    bytes: u64,
    is_stopping: bool,
    has_moved: bool,
    passed_bytes: u64,
    next_chunk_by: Option<Instant>,
    /// The queue length that the writer waits for before it commits rows. It is the number of records that were queued when the
    /// last commit ended, plus one for each row in that commit, whose client will probably send another.
    rows_expected: usize,
    rows_expected_by: Option<Instant>,
}

impl QueueState {
    /// Returns how much longer the writer should wait so that more records can share the next sync, or `None` if it should commit
    /// now.
    ///
    /// If only rows are queued, the writer waits for the clients that it has just acknowledged to send their next rows. If only
    /// large chunks are queued, it waits for more chunks of those uploads. A record of any other kind ends the wait.
    fn patience(&self, stream: Option<StreamWait>, now: Instant) -> Option<Duration> {
        let has_only = |kind: fn(&QueuedRecord) -> bool| self.submitted.iter().all(kind);
        let lacks_rows = self.submitted.len() < self.rows_expected;
        let (bytes_max, until) = if lacks_rows && has_only(QueuedRecord::is_new_row) {
            (WAITING_ROWS_BYTES_MAX, self.rows_expected_by?)
        } else {
            let stream = stream.filter(|_| has_only(QueuedRecord::is_large_chunk))?;
            (stream.enough_bytes, self.next_chunk_by?.min(stream.due))
        };
        let may_grow = self.copies.is_empty() && self.bytes < bytes_max;
        (may_grow && now < until).then(|| until - now)
    }

    fn submit(&mut self, item: QueuedRecord) {
        let may_pass = item.is_new_row() && self.passed_bytes < PASSING_BYTES_MAX;
        let ahead = self.submitted.iter().rev();
        let passed = ahead
            .take_while(|it| may_pass && it.is_large_chunk())
            .count();
        if passed > 0 {
            self.passed_bytes += item.payload_len();
        }
        self.submitted.insert(self.submitted.len() - passed, item);
    }
}

/// Limits how long queued large chunks wait for more chunks to share their commit.
#[derive(Clone, Copy, Debug)]
pub struct StreamWait {
    /// The wait ends when this many bytes are queued.
    pub enough_bytes: u64,
    /// The wait ends at this time at the latest.
    pub due: Instant,
}

/// What the writer finds when it wakes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wakeup {
    Work,
    Quiet,
    Stop,
}

#[derive(Debug, Default)]
pub struct WriteQueue {
    waiting: Mutex<QueueState>,
    wake: Condvar,
    /// Wakes the task that drives the engine, if there is no writer thread. A writer thread is woken through `wake` instead.
    driver: Notify,
}

/// Wakes the writer thread when it is dropped.
#[must_use = "dropping it wakes the writer"]
pub(crate) struct DeferredWakeup(Arc<WriteQueue>);

impl Drop for DeferredWakeup {
    fn drop(&mut self) {
        self.0.wake.notify_one();
    }
}

impl WriteQueue {
    pub fn push(&self, item: QueuedRecord) {
        self.push_all([item]);
    }

    /// Queues a submitted item, and returns a guard that wakes the writer thread when dropped. Returns `None` if the wake-up for
    /// an earlier item covers this one too.
    pub(crate) fn push_deferred(self: &Arc<Self>, item: QueuedRecord) -> Option<DeferredWakeup> {
        let mut waiting = self.waiting.lock();
        waiting.bytes += item.payload_len();
        // If only large chunks are queued, the writer may be waiting for more chunks, and must be woken for this row.
        let is_first = waiting.submitted.iter().all(QueuedRecord::is_large_chunk);
        waiting.submit(item);
        let is_last = waiting.submitted.len() == waiting.rows_expected;
        (is_first || is_last).then(|| DeferredWakeup(Arc::clone(self)))
    }

    /// Queues all items at once, so that they take as few commits as possible.
    pub(crate) fn push_all(&self, items: impl IntoIterator<Item = QueuedRecord>) {
        let mut waiting = self.waiting.lock();
        for item in items {
            waiting.bytes += item.payload_len();
            match item.origin {
                RecordSource::Copied { .. } => waiting.copies.push_back(item),
                RecordSource::Submitted
                | RecordSource::Linked { .. }
                | RecordSource::Recovered { .. } => waiting.submit(item),
            }
        }
        drop(waiting);
        self.wake.notify_one();
        self.driver.notify_one();
    }

    /// Resolves when the queue is non-empty. Supports only one driver: two would steal each other's wake-ups.
    pub async fn waits(&self) {
        while self.size().0 == 0 {
            self.driver.notified().await;
        }
    }

    /// Removes and returns the next record, if `fits` accepts it. Compaction's copies of old records come before new writes.
    ///
    /// The order matters because the writer asks the index whether a copy is still current. Suppose that a new write of the same
    /// key came first in the same commit. The index shows only finished commits, so the outdated copy would pass that check.
    pub(crate) fn pop_if(&self, fits: impl FnOnce(&QueuedRecord) -> bool) -> Option<QueuedRecord> {
        let mut waiting = self.waiting.lock();
        let from_copies = !waiting.copies.is_empty();
        let line = if from_copies {
            &mut waiting.copies
        } else {
            &mut waiting.submitted
        };
        if !fits(line.front()?) {
            return None;
        }
        let item = line.pop_front()?;
        waiting.has_moved = true;
        if item.is_large_chunk() {
            waiting.passed_bytes = 0;
        }
        waiting.bytes = waiting.bytes.saturating_sub(item.payload_len());
        Some(item)
    }

    /// Blocks until a record is queued, the queue stops, or `quiet_after` has passed.
    ///
    /// Once a record is queued, the call may wait briefly for further records, so that they share one sync. `stream` limits the
    /// wait for further large chunks. If `stream` is `None`, the call does not wait for further chunks.
    pub fn wait(&self, quiet_after: Option<Duration>, stream: Option<StreamWait>) -> Wakeup {
        let mut waiting = self.waiting.lock();
        loop {
            if !waiting.submitted.is_empty() || !waiting.copies.is_empty() {
                while let Some(left) = waiting.patience(stream, Instant::now()) {
                    self.wake.wait_for(&mut waiting, left);
                }
                return Wakeup::Work;
            }
            if waiting.is_stopping {
                return Wakeup::Stop;
            }

            match quiet_after {
                None => self.wake.wait(&mut waiting),
                Some(after) => {
                    if self.wake.wait_for(&mut waiting, after).timed_out() {
                        let is_idle = waiting.submitted.is_empty()
                            && waiting.copies.is_empty()
                            && !waiting.is_stopping;
                        if is_idle {
                            return Wakeup::Quiet;
                        }
                    }
                }
            }
        }
    }

    pub(crate) fn expect_chunks(&self) {
        self.waiting.lock().next_chunk_by = Some(Instant::now() + NEXT_CHUNK_WITHIN);
    }

    /// Notes that `count` clients will probably send another row soon. Call this just before a commit acknowledges their rows.
    /// The writer may then delay its next commit for those rows, but by no more than `took`, the duration of this commit.
    pub(crate) fn expect_rows(&self, count: usize, took: Duration) {
        let mut waiting = self.waiting.lock();
        waiting.rows_expected = waiting.submitted.len() + count;
        waiting.rows_expected_by = Some(Instant::now() + took.min(NEXT_ROWS_WITHIN));
    }

    pub fn stop(&self) {
        self.waiting.lock().is_stopping = true;
        self.wake.notify_all();
    }

    /// Whether items are waiting, and none was taken since the last call.
    pub(crate) fn is_stalled(&self) -> bool {
        let mut waiting = self.waiting.lock();
        let is_empty = waiting.submitted.is_empty() && waiting.copies.is_empty();
        !std::mem::take(&mut waiting.has_moved) && !is_empty
    }

    /// The number of queued items and bytes.
    pub fn size(&self) -> (u64, u64) {
        let waiting = self.waiting.lock();
        (
            (waiting.submitted.len() + waiting.copies.len()) as u64,
            waiting.bytes,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::{chunk, row};
    use crate::{Engine, EngineOptions, Mutation};
    use ringfort_ring::id::{ClusterId, DiskId, Epoch, PartitionId};

    fn record() -> QueuedRecord {
        let state = Bytes::from_static(b"state");
        QueuedRecord::new(Entry::EndMarker, state, RecordSource::Submitted)
    }

    fn large_chunk(number: u32) -> Mutation {
        let mut chunk = chunk(number);
        if let Mutation::Chunk { data, .. } = &mut chunk {
            *data = vec![1; 256 << 10].into();
        }
        chunk
    }

    /// Submits one group of mutations before each commit. Returns the number of the commit that made each mutation durable.
    fn commits_of(groups: Vec<Vec<Mutation>>) -> Vec<usize> {
        let options = EngineOptions {
            is_driven_by_caller: true,
            ..EngineOptions::default()
        };
        let (disk, ids) = (
            Arc::new(SimulatedDisk::new(1)),
            (DiskId([1; 16]), ClusterId([2; 16])),
        );
        let engine = Engine::create(disk, ids.0, ids.1, options).expect("the disk works");
        let mut commits = Vec::new();
        for (turn, group) in groups.into_iter().enumerate() {
            commits.extend(group.into_iter().map(|it| (engine.submit(it), None)));
            engine.step();
            for (commit, done) in &mut commits {
                *done = done.or_else(|| commit.now()?.ok().map(|()| turn));
            }
        }
        commits.into_iter().filter_map(|(_, done)| done).collect()
    }

    #[test]
    fn a_small_object_passes_large_chunks_which_wait_for_one_commit() {
        let first = vec![large_chunk(1), large_chunk(2), row(1, 1, true)];
        assert_eq!(commits_of(vec![first, vec![row(2, 1, true)]]), [1, 1, 0, 1]);
    }

    #[test]
    fn an_epoch_passes_nothing_and_nothing_passes_it() {
        let (partition, epoch) = (PartitionId(1), Epoch(2));
        let epoch = Mutation::Epoch { partition, epoch };
        let all = vec![row(1, 1, true), large_chunk(1), epoch, row(2, 1, true)];
        assert_eq!(commits_of(vec![all, Vec::new()]), [0, 1, 1, 1]);
    }

    #[test]
    fn only_so_many_rows_pass_a_chunk() {
        let rows = (0..5_200).map(|it| row(it, 1, true));
        let all = std::iter::once(large_chunk(1)).chain(rows).collect();
        let commits = commits_of(vec![all, Vec::new()]);
        assert_eq!([0, 1, 5_200].map(|it| commits[it]), [1, 0, 1]);
    }

    #[test]
    fn the_first_waiting_item_wakes_the_writer_for_all() {
        let queue = Arc::new(WriteQueue::default());
        for _ in 0..2 {
            let wakes = [(); 3].map(|()| queue.push_deferred(record()).is_some());
            assert_eq!(wakes, [true, false, false]);
            assert_eq!(queue.size(), (3, 15));
            while queue.pop_if(|_| true).is_some() {}
        }
    }

    #[test]
    fn rows_wait_briefly_for_the_clients_of_the_last_commit() {
        let (queue, now) = (Arc::new(WriteQueue::default()), Instant::now());
        let push_wakes = || {
            let (entry, ..) = crate::split(row(1, 1, true)).expect("it is short");
            let item = QueuedRecord { entry, ..record() };
            queue.push_deferred(item).is_some()
        };
        let waits = |at| queue.waiting.lock().patience(None, at).is_some();
        queue.expect_rows(1, Duration::MAX);
        assert_eq!((push_wakes(), waits(now)), (true, false), "a lone client");
        queue.expect_rows(2, Duration::MAX);
        assert_eq!((push_wakes(), waits(now)), (false, true));
        assert!(!waits(Instant::now() + NEXT_ROWS_WITHIN));
        assert_eq!((push_wakes(), waits(now)), (true, false), "all are back");
        queue.expect_rows(9, Duration::MAX);
        assert!(waits(now));
        queue.push(record());
        assert!(!waits(now), "only rows wait");
    }

    #[test]
    fn only_the_chunks_of_a_running_upload_wait_for_more() {
        let (queue, ms) = (Arc::new(WriteQueue::default()), Duration::from_millis);
        let (entry, first, second) = crate::split(large_chunk(1)).expect("it is short");
        queue.push(QueuedRecord {
            entry,
            first,
            second,
            ..record()
        });
        let patience = |enough_bytes, due, now| {
            let stream = StreamWait { enough_bytes, due };
            queue.waiting.lock().patience(Some(stream), now)
        };
        let now = Instant::now();
        assert_eq!(patience(1 << 20, now + ms(9), now), None);
        queue.expect_chunks();
        queue.expect_rows(9, Duration::MAX);
        assert_eq!(queue.waiting.lock().patience(None, now), None, "no stream");
        assert_eq!(patience(1 << 20, now + ms(9), now), Some(ms(9)));
        assert_eq!(patience(1 << 20, now, now), None, "it is due");
        assert_eq!(patience(256 << 10, now + ms(9), now), None, "it is full");
        let paused = Instant::now() + NEXT_CHUNK_WITHIN;
        assert_eq!(patience(1 << 20, paused + ms(9), paused), None);
        assert!(queue.push_deferred(record()).is_some());
        assert_eq!(patience(1 << 20, now + ms(9), now), None);
    }
}
