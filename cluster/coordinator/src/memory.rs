//! Limits the total memory for bodies on their way to or from clients (docs/internals/design/overload.md). One part of the budget
//! is for each request's small buffers, and the rest is for chunks.
//!
//! When memory runs out, a download continues in very small steps. An upload waits in a queue instead, because each of its steps
//! becomes a stored chunk. Small steps would leave its object in tiny chunks for ever.
//!
//! Three rules keep clients from stalling that queue:
//!
//! - An upload holds no chunk while it waits.
//! - An upload with a slow client stores its partly filled chunk, which frees the chunk's memory.
//! - Memory that cannot be freed this way is *pinned*, and only part of the budget may be pinned.

use crate::Coordinator;
use bytes::Bytes;
use ringfort_ring::code::Code;
use ringfort_types::sealed::FRAME_BYTES;
use ringfort_wire::buffers::footprint;
use ringfort_wire::timeline::Wait;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// The size below which a lack of memory never shrinks a buffer. A download gets this much even when no memory is left. An upload
/// asks for less only if its chunk needs less.
pub(super) const SMALLEST_BUFFER_BYTES: usize = FRAME_BYTES as usize;
const SMALL_BUFFER_BYTES: usize = 256 << 10;
const MEDIUM_BUFFER_BYTES: usize = 1 << 20;
/// The cap on the small buffers of all requests: 128 KiB for each of the 1,024 requests that a gateway admits.
const REQUESTS_BYTES_MAX: usize = 128 << 20;

pub(super) struct MemoryBudget {
    requests_bytes: usize,
    chunks: Pool,
    /// Limits how much of `chunks` is pinned, that is, held for as long as a slow client or peer takes.
    pinned: Pool,
    /// Spare memory for erasure decoding, used when the `chunks` pool is exhausted.
    ///
    /// Waiting for this memory is safe. Its holders release it soon, because decoding waits only for nodes, never for clients.
    decoding: Pool,
    /// How many uploads are waiting for memory from `chunks`.
    waiting: watch::Sender<usize>,
}

/// A share of the memory budget for bodies. Dropping it gives the memory back.
pub struct Reservation {
    /// The size of the buffer that the holder may allocate.
    pub(super) bytes: usize,
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

/// An upload's request for the memory of its next chunk. All sizes are in bytes of plaintext.
pub(super) struct ChunkDemand {
    /// The chunk's size if memory is plentiful.
    pub(super) wanted: usize,
    /// How many bytes the client is likely to send soon. `None` before the first chunk.
    pub(super) pace: Option<usize>,
    /// The chunk's minimum size, or `None` if the chunk may be cut short anywhere. With a minimum size, other uploads cannot
    /// reclaim the chunk's memory.
    pub(super) least: Option<usize>,
    /// The chunk's erasure code, whose parity fragments take memory too.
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

    /// Returns how many bytes of all uploads together may wait for their MD5. They are part of [`Self::requests_bytes`].
    pub(super) fn read_ahead_bytes(&self) -> usize {
        self.requests_bytes / 4
    }

    /// Returns the memory limit for straggling transfers. These still send a chunk to a slow replica after enough other replicas
    /// have stored it.
    pub(super) fn straggling_bytes_max(&self) -> usize {
        self.chunks.bytes / 2
    }

    /// Returns how many chunks a request may have in flight. The limit falls from `wanted` to 0 as memory fills up.
    ///
    /// The chunk that the client is currently sending or receiving does not count.
    pub(super) fn in_flight_max(&self, wanted: usize) -> usize {
        match self.chunks.free_eighths() {
            6.. => wanted,
            5 => wanted.min(2),
            4 => 1,
            _ => 0,
        }
    }

    /// Reserves up to `wanted` bytes for a download, without waiting.
    ///
    /// If less than `wanted` is granted, the amount is a whole number of frames. A frame is the unit in which chunks are
    /// encrypted.
    pub(super) fn reserve_piece(&self, wanted: usize) -> Reservation {
        let bytes = wanted.min(match self.chunks.free_eighths() {
            4.. => wanted,
            3 => MEDIUM_BUFFER_BYTES,
            _ => SMALL_BUFFER_BYTES,
        });
        // A download's memory is pinned: it cannot be taken back from a slow client. Some uploads need pinned memory too, so
        // leave them the last quarter of the `pinned` pool.
        if self.pinned.free_eighths() >= 2
            && let permits @ [Some(_), Some(_)] =
                [&self.pinned, &self.chunks].map(|pool| pool.try_take(footprint(bytes)))
        {
            return Reservation::new(bytes, permits);
        }
        Reservation::new(wanted.min(SMALLEST_BUFFER_BYTES), [None, None])
    }

    /// Waits for the extra memory that erasure decoding needs, on top of the download's own reservation.
    pub(super) async fn reserve_decoding(&self, bytes: usize) -> Reservation {
        let permit = match self.chunks.try_take(bytes) {
            Some(permit) => Some(permit),
            None => self.decoding.take(bytes).await,
        };
        Reservation::new(bytes, [permit, None])
    }

    /// Reserves the memory for a chunk without waiting. Returns `None` if too little is free.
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

    /// Waits in the queue for the memory of a chunk. The caller must hold no other chunk, or uploads could deadlock. Cancel-safe.
    pub(super) async fn reserve_chunk(&self, demand: &ChunkDemand) -> Reservation {
        let pace = demand.pace.unwrap_or(SMALL_BUFFER_BYTES);
        let bytes = demand.fit(pace.min(MEDIUM_BUFFER_BYTES));
        // Stalled clients can hold up to `self.pinned.bytes` of the pool indefinitely. Cap the request at the rest of the pool,
        // so that the wait is sure to end.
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

    /// Waits until some upload is queueing for memory.
    pub(super) async fn until_contended(&self) {
        // The sender is part of `self`, so this cannot fail.
        let _ = self.waiting.subscribe().wait_for(|count| *count > 0).await;
    }
}

impl Coordinator {
    /// Reserves memory for a buffer that a slow peer may take long to fill. Returns `None` if too little is free now. A request
    /// for at most `SMALLEST_BUFFER_BYTES` is always granted.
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

    /// Returns how much of the pool is free, from 0 to 8 eighths. It is 0 while any caller waits for memory.
    fn free_eighths(&self) -> usize {
        self.free.available_permits() * 8 / self.bytes.max(1)
    }

    fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.free).try_acquire_many_owned(bytes.try_into().ok()?);
        permit.ok()
    }

    /// Waits for `bytes` of memory, first come, first served. A request for more than the pool's size gets the whole pool.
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
    pub fn attach(self, data: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes {
            data,
            _memory: self,
        })
    }
}

#[derive(derive_more::AsRef)]
struct ReservedBytes {
    #[as_ref([u8])]
    data: Bytes,
    _memory: Reservation,
}
