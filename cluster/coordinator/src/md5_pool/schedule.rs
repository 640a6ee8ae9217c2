//! Decides which uploads are hashed together, and when. Each upload is called a *stream* here. No IO.
//!
//! A *hasher* is a task that hashes several streams at once. But their bytes arrive in bursts that rarely coincide. So each stream collects
//! its bytes in a *backlog*. Hashing starts in either of two cases:
//!
//! - Enough streams have a backlog to fill a hasher.
//! - A stream is *due*: it has ended, or has used half of its memory.
//!
//! As long as each stream can have a hasher to itself, no stream waits for another.

use bytes::Bytes;
use ringfort_md5::{LANES, Md5};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

/// The limit on one stream's unhashed bytes. It fits two chunks, which is a typical burst. With a larger backlog, an upload would
/// wait longer for its hash at the end.
const BACKLOG_BYTES_MAX: usize = 8 << 20;
/// How many more unhashed bytes it takes to start a hasher than to keep one running. The margin is smaller if memory is scarce,
/// and does not apply to an upload that has ended.
const WAKE_BYTES: usize = 256 << 10;
/// The most bytes of one stream in a batch. This bounds how long an urgent stream waits for the current batch to end.
const BATCH_BYTES: usize = 128 << 10;
/// The extra memory that is counted for each slice of bytes that waits to be hashed. However short a slice is, it keeps a whole
/// receive buffer of its connection alive.
const PIECE_OVERHEAD_BYTES: usize = 8 << 10;

pub(super) type StreamId = u64;

#[derive(Default)]
pub(super) struct Schedule {
    /// The memory for the unhashed bytes of all the process's streams together.
    shared_bytes: usize,
    /// How many streams all the process's schedules have.
    all_streams: Arc<AtomicUsize>,
    /// Each upload gets a hasher of its own until this number of hashers is running. After that, uploads share hashers, and a new
    /// hasher starts only if all others are full.
    spread: usize,
    streams: BTreeMap<StreamId, Stream>,
    next_id: StreamId,
    hashers: usize,
    /// Whether a hasher has been started, and has not asked for its first batch.
    is_hasher_starting: bool,
}

/// One stream's part of a batch.
pub(super) struct Lane {
    id: StreamId,
    pub(super) md5: Md5,
    pub(super) pieces: Vec<Bytes>,
}

#[derive(Default)]
struct Stream {
    /// The hash state. `None` while a hasher is hashing this stream.
    md5: Option<Md5>,
    pieces: VecDeque<Bytes>,
    bytes: usize,
    has_ended: bool,
    waiting: Option<Waker>,
}

impl Schedule {
    pub(super) fn new(shared_bytes: usize, spread: usize, all_streams: Arc<AtomicUsize>) -> Self {
        Self {
            shared_bytes,
            all_streams,
            spread,
            ..Self::default()
        }
    }

    pub(super) fn stream_count(&self) -> usize {
        self.streams.len()
    }

    pub(super) fn open(&mut self, md5: Md5) -> StreamId {
        let stream = Stream {
            md5: Some(md5),
            ..Stream::default()
        };
        self.all_streams.fetch_add(1, Ordering::Relaxed);
        self.next_id += 1;
        self.streams.insert(self.next_id, stream);
        self.next_id
    }

    pub(super) fn push(&mut self, id: StreamId, pieces: &[Bytes]) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.bytes += pieces.iter().map(Bytes::len).sum::<usize>();
            stream.pieces.extend(pieces.iter().cloned());
        }
    }

    pub(super) fn end(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.has_ended = true;
        }
    }

    /// Removes a stream, and returns its hash state. Returns `None` if a hasher is hashing the stream.
    pub(super) fn close(&mut self, id: StreamId) -> Option<Md5> {
        let stream = self.streams.remove(&id)?;
        self.all_streams.fetch_sub(1, Ordering::Relaxed);
        stream.md5
    }

    /// Polls whether a stream's upload can continue. An open stream is ready when it has room for more bytes. An ended stream is
    /// ready when all its bytes are hashed.
    ///
    /// If the stream is not ready, stores `waker`. [`Self::exchange`] later returns that waker.
    pub(super) fn poll_ready(&mut self, id: StreamId, waker: &Waker) -> Poll<()> {
        let backlog_max = self.backlog_max();
        match self.streams.get_mut(&id) {
            Some(stream) if !stream.is_ready(backlog_max) => {
                stream.waiting = Some(waker.clone());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }

    /// Whether the caller must start a hasher, which calls [`Self::exchange`] until it gets an empty batch.
    pub(super) fn start_hasher(&mut self) -> bool {
        let is_needed = !self.is_hasher_starting
            && self.hashers < self.hashers_max()
            && self.is_worth_hashing(WAKE_BYTES.min(self.backlog_max() / 4));
        if is_needed {
            self.hashers += 1;
            self.is_hasher_starting = true;
        }
        is_needed
    }

    /// Takes back the batch that a hasher has hashed, and refills `batch` with the next. A new hasher passes an empty batch.
    /// Returns the wakers of the uploads that can continue.
    pub(super) fn exchange(&mut self, batch: &mut Vec<Lane>) -> Vec<Waker> {
        if batch.is_empty() {
            self.is_hasher_starting = false;
        }

        // Wake an upload only when its unhashed bytes have fallen to three quarters of their limit. Waking it after each batch
        // would cost more than the hashing.
        let wake_below = self.backlog_max() - self.backlog_max() / 4;
        let mut woken = Vec::new();
        for Lane { id, md5, .. } in batch.drain(..) {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.md5 = Some(md5);
            }
        }
        // Check all streams, including those outside the batch. A stream may have become ready because another stream closed and
        // left it more memory.
        for stream in self.streams.values_mut() {
            if stream.is_ready(wake_below) {
                woken.extend(stream.waiting.take());
            }
        }

        if self.hashers <= self.hashers_max() && self.is_worth_hashing(0) {
            self.fill(batch);
        }
        if batch.is_empty() {
            self.hashers -= 1;
        }
        woken
    }

    /// Fills `batch` from the most urgent streams.
    fn fill(&mut self, batch: &mut Vec<Lane>) {
        let width = self.width();
        let mut chosen = Vec::from_iter(self.streams.iter_mut().filter(|(_, it)| it.has_work()));
        chosen.sort_by_key(|(_, it)| Reverse((it.has_ended, it.backlog())));
        chosen.truncate(width);
        batch.extend(chosen.into_iter().filter_map(|(id, it)| it.take(*id)));
    }

    /// Whether enough bytes are waiting to keep a hasher hashing. One stream suffices if it has ended or has used half of its
    /// memory. Otherwise `width()` streams must have bytes waiting, which is the number that currently share a hasher.
    ///
    /// `margin` is added to the byte thresholds, so that starting a hasher takes more bytes than keeping one running.
    fn is_worth_hashing(&self, margin: usize) -> bool {
        let due_from = self.backlog_max() / 2 + margin;
        let streams = || self.streams.values().filter(|it| it.has_work());
        streams().any(|it| it.has_ended || it.backlog() >= due_from)
            || streams().filter(|it| it.backlog() >= margin).count() >= self.width()
    }

    /// How many streams share a hasher.
    fn width(&self) -> usize {
        let all = self.all_streams.load(Ordering::Relaxed);
        all.div_ceil(self.spread.max(1)).clamp(1, LANES)
    }

    /// Returns how many hashers the streams with unhashed bytes can keep busy.
    fn hashers_max(&self) -> usize {
        let is_busy = |it: &&Stream| it.md5.is_none() || it.has_work();
        self.streams
            .values()
            .filter(is_busy)
            .count()
            .div_ceil(self.width())
    }

    fn backlog_max(&self) -> usize {
        let all = self.all_streams.load(Ordering::Relaxed);
        BACKLOG_BYTES_MAX.min(self.shared_bytes / all.max(1))
    }
}

impl Stream {
    /// Returns the memory that the stream's unhashed pieces occupy.
    fn backlog(&self) -> usize {
        self.bytes + self.pieces.len() * PIECE_OVERHEAD_BYTES
    }

    fn has_work(&self) -> bool {
        self.md5.is_some() && !self.pieces.is_empty()
    }

    fn is_ready(&self, backlog_max: usize) -> bool {
        match self.has_ended {
            true => self.md5.is_some() && self.pieces.is_empty(),
            false => self.backlog() <= backlog_max,
        }
    }

    /// Takes the stream's hash state and its next bytes for a batch.
    fn take(&mut self, id: StreamId) -> Option<Lane> {
        let md5 = self.md5.take()?;
        let (mut pieces, mut room) = (Vec::new(), BATCH_BYTES);
        while room > 0
            && let Some(next) = self.pieces.front_mut()
        {
            let len = next.len().min(room);
            pieces.push(next.split_to(len));
            self.pieces.pop_front_if(|rest| rest.is_empty());
            self.bytes -= len;
            room -= len;
        }
        Some(Lane { id, md5, pieces })
    }
}
