//! The total limit on memory for bodies on their way to or from clients (docs/internals/design/overload.md).
//!
//! One part is for the small buffers that every request has, and the rest is for chunks. A download that finds no memory goes on
//! frame by frame. An upload waits in line, because tiny chunks would stay with its object.
//!
//! The line always moves, whatever clients do. Whoever waits in it holds no chunk. An upload gives up the chunk that its client is
//! slow to fill. Memory that cannot be taken back is *pinned*, and only part of the pool can be.

use crate::Coordinator;
use bytes::Bytes;
use ringfort_ring::code::Code;
use ringfort_types::sealed::FRAME_BYTES;
use ringfort_wire::buffers::footprint;
use ringfort_wire::timeline::Wait;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// What a download gets even when no memory is left, and the least that an upload asks for.
pub(super) const SMALLEST_BUFFER_BYTES: usize = FRAME_BYTES as usize;
const SMALL_BUFFER_BYTES: usize = 256 << 10;
const MEDIUM_BUFFER_BYTES: usize = 1 << 20;
/// 128 KiB for each of the 1,024 requests that a gateway admits.
const REQUESTS_BYTES_MAX: usize = 128 << 20;
/// The least that an upload may read ahead of its MD5. Fewer uploads share the whole pool.
const READ_AHEAD_BYTES: usize = 1 << 20;

pub(super) struct MemoryBudget {
    requests_bytes: usize,
    /// Part of `requests_bytes`.
    read_ahead: Pool,
    chunks: Pool,
    /// Counts the part of `chunks` that is pinned.
    pinned: Pool,
    /// For decoding when `chunks` is short. Its holders wait only for nodes.
    decoding: Pool,
    /// How many uploads stand in line for `chunks`.
    waiting: watch::Sender<usize>,
}

/// Memory, until it is dropped.
pub struct Reservation {
    /// The size of the buffer that it is for.
    pub(super) bytes: usize,
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

/// What an upload needs for its next chunk. Sizes count plaintext.
pub(super) struct ChunkDemand {
    /// The size while memory is plentiful.
    pub(super) wanted: usize,
    /// How much its client is likely to send soon. `None` before the first chunk.
    pub(super) pace: Option<usize>,
    /// If the body can afford no more short chunks, the least size. The chunk is then pinned.
    pub(super) least: Option<usize>,
    /// The code, whose parity takes memory too.
    pub(super) code: Option<Code>,
}

impl MemoryBudget {
    pub(super) fn new(total_bytes: usize) -> Self {
        let total_bytes = total_bytes.min(Semaphore::MAX_PERMITS / 8);
        let requests_bytes = REQUESTS_BYTES_MAX.min(total_bytes / 2);
        let decoding_bytes = (total_bytes - requests_bytes) / 8;
        let chunks_bytes = total_bytes - requests_bytes - decoding_bytes;
        Self {
            requests_bytes,
            read_ahead: Pool::new(requests_bytes / 4),
            chunks: Pool::new(chunks_bytes),
            pinned: Pool::new(chunks_bytes - chunks_bytes / 8),
            decoding: Pool::new(decoding_bytes),
            waiting: watch::Sender::new(0),
        }
    }

    /// The memory for the small buffers of all requests.
    pub(super) fn requests_bytes(&self) -> usize {
        self.requests_bytes
    }

    /// What all uploads together may read ahead of their MD5.
    pub(super) fn read_ahead_bytes(&self) -> usize {
        self.read_ahead.bytes
    }

    /// The most that transfers to slow replicas may keep.
    pub(super) fn straggling_bytes_max(&self) -> usize {
        self.chunks.bytes / 2
    }

    /// How many chunks a request may have in flight beside the one that its client sends or receives.
    pub(super) fn in_flight_max(&self, wanted: usize) -> usize {
        match self.chunks.free_eighths() {
            6.. => wanted,
            5 => wanted.min(2),
            4 => 1,
            _ => 0,
        }
    }

    /// Lets an upload read ahead, unless too many do, or it would only wait for a chunk with more in hand.
    pub(super) fn reserve_read_ahead(&self) -> Option<Reservation> {
        if self.chunks.free_eighths() < 2 {
            return None;
        }
        let permit = self.read_ahead.try_take(READ_AHEAD_BYTES)?;
        Some(Reservation::new(READ_AHEAD_BYTES, [Some(permit), None]))
    }

    /// Reserves up to `wanted` bytes for a download. If it gives less, that is a whole number of frames.
    pub(super) fn reserve_piece(&self, wanted: usize) -> Reservation {
        let bytes = wanted.min(match self.chunks.free_eighths() {
            4.. => wanted,
            3 => MEDIUM_BUFFER_BYTES,
            _ => SMALL_BUFFER_BYTES,
        });
        // The rest is left to uploads that have to pin their chunks.
        if self.pinned.free_eighths() >= 2
            && let permits @ [Some(_), Some(_)] =
                [&self.pinned, &self.chunks].map(|pool| pool.try_take(footprint(bytes)))
        {
            return Reservation::new(bytes, permits);
        }
        Reservation::new(wanted.min(SMALLEST_BUFFER_BYTES), [None, None])
    }

    /// Waits for the memory that decoding takes beyond a download's piece.
    pub(super) async fn reserve_decoding(&self, bytes: usize) -> Reservation {
        let permit = match self.chunks.try_take(bytes) {
            Some(permit) => Some(permit),
            None => self.decoding.take(bytes).await,
        };
        Reservation::new(bytes, [permit, None])
    }

    /// Memory for a chunk, if there is some now.
    pub(super) fn try_reserve_chunk(&self, demand: &ChunkDemand) -> Option<Reservation> {
        let pace = demand.pace.unwrap_or(usize::MAX);
        let bytes = demand.fit(match self.chunks.free_eighths() {
            6.. => usize::MAX,
            2..6 => pace,
            _ => pace.min(MEDIUM_BUFFER_BYTES),
        });
        let cost = demand.cost(bytes);
        let pin = match demand.least {
            Some(_) => Some(self.pinned.try_take(cost)?),
            None => None,
        };
        let permit = self.chunks.try_take(cost)?;
        Some(Reservation::new(bytes, [pin, Some(permit)]))
    }

    /// Stands in line for the memory of a chunk. The caller must hold no other chunk. Cancel-safe.
    pub(super) async fn reserve_chunk(&self, demand: &ChunkDemand) -> Reservation {
        let pace = demand.pace.unwrap_or(SMALL_BUFFER_BYTES);
        let bytes = demand.fit(pace.min(MEDIUM_BUFFER_BYTES));
        // Only so much is sure to come free without the help of a client.
        let cost = demand
            .cost(bytes)
            .min(self.chunks.bytes - self.pinned.bytes);
        let pin = match demand.least {
            Some(_) => self.pinned.take(cost).await,
            None => None,
        };
        self.waiting.send_modify(|count| *count += 1);
        let _in_line = InLine(&self.waiting);
        Reservation::new(bytes, [pin, self.chunks.take(cost).await])
    }

    /// Returns once an upload stands in line.
    pub(super) async fn until_contended(&self) {
        // The sender is part of `self`, so this cannot fail.
        let _ = self.waiting.subscribe().wait_for(|count| *count > 0).await;
    }
}

impl Coordinator {
    /// Pinned memory for a buffer that a slow peer fills, if there is some now. One frame is always granted.
    #[must_use]
    pub fn try_reserve_buffer(&self, bytes: usize) -> Option<Reservation> {
        let memory = self.inner.memory.reserve_piece(bytes);
        (memory.bytes == bytes).then_some(memory)
    }
}

impl ChunkDemand {
    fn fit(&self, bytes: usize) -> usize {
        bytes.max(self.least.unwrap_or(0)).min(self.wanted)
    }

    fn cost(&self, bytes: usize) -> usize {
        let parity = |code: Code| code.m() * footprint(bytes.div_ceil(code.k()));
        footprint(bytes) + self.code.map_or(0, parity)
    }
}

struct Pool {
    free: Arc<Semaphore>,
    bytes: usize,
}

impl Pool {
    fn new(bytes: usize) -> Self {
        let free = Arc::new(Semaphore::new(bytes));
        Self { free, bytes }
    }

    /// Zero while anybody waits.
    fn free_eighths(&self) -> usize {
        self.free.available_permits() * 8 / self.bytes.max(1)
    }

    fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.free).try_acquire_many_owned(bytes.try_into().ok()?);
        permit.ok()
    }

    /// Waits in order. Whoever asks for more than the pool has gets all of it.
    async fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = bytes.min(self.bytes).try_into().ok()?;
        let permit = Arc::clone(&self.free).acquire_many_owned(bytes);
        Wait::Queue.on(permit).await.ok()
    }
}

struct InLine<'a>(&'a watch::Sender<usize>);

impl Drop for InLine<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

impl Reservation {
    fn new(bytes: usize, permits: [Option<OwnedSemaphorePermit>; 2]) -> Self {
        Self {
            bytes,
            _permits: permits,
        }
    }

    /// Keeps the memory reserved until the last clone of the result is dropped.
    #[must_use]
    pub fn attach(self, data: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes {
            data,
            _memory: self,
        })
    }
}

struct ReservedBytes {
    data: Bytes,
    _memory: Reservation,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
