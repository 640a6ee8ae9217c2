//! The total limit on memory for chunks on their way to or from clients.
//!
//! As memory gets scarce, requests keep fewer chunks in flight and then use smaller buffers. So slow clients that hold all of it
//! cannot lock others out. The smallest buffer is not counted: it is no larger than an inline body, which any request may hold.
//!
//! Only uploads that are too long for small chunks ever wait. Reads never do, so a copy cannot deadlock.

use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The buffer that a request gets even when no memory is left.
pub(super) const SMALLEST_BUFFER_BYTES: usize = 128 * 1024;

pub(super) struct MemoryBudget {
    shared: Arc<Semaphore>,
    shared_bytes: usize,
    /// Only for uploads that wait, so that they go on even if reads hold all the rest. It holds at least one chunk.
    fallback: Arc<Semaphore>,
}

/// Memory for one buffer, until it is dropped.
pub(super) struct Reservation {
    pub(super) bytes: usize,
    permit: Option<OwnedSemaphorePermit>,
}

impl MemoryBudget {
    pub(super) fn new(total_bytes: usize, chunk_bytes: usize) -> Self {
        let total_bytes = total_bytes.min(Semaphore::MAX_PERMITS);
        let fallback_bytes = (total_bytes / 8).max(chunk_bytes);
        let shared_bytes = total_bytes.saturating_sub(fallback_bytes);
        Self {
            shared: Arc::new(Semaphore::new(shared_bytes)),
            shared_bytes,
            fallback: Arc::new(Semaphore::new(fallback_bytes)),
        }
    }

    fn free_eighths(&self) -> usize {
        self.shared.available_permits() * 8 / self.shared_bytes.max(1)
    }

    /// How many chunks a request may have in flight beside the one that its client sends or receives.
    pub(super) fn in_flight_max(&self, wanted: usize) -> usize {
        match self.free_eighths() {
            7.. => wanted,
            6 => wanted.min(2),
            5 => 1,
            _ => 0,
        }
    }

    /// Reserves up to `wanted` bytes. If it gives less, that is a whole number of frames.
    pub(super) fn reserve(&self, wanted: usize) -> Reservation {
        let counted = self.try_reserve(wanted.min(self.buffer_max()));
        counted.unwrap_or(Reservation {
            bytes: wanted.min(SMALLEST_BUFFER_BYTES),
            permit: None,
        })
    }

    /// Reserves between `least` and `wanted` bytes, at most a chunk. The caller must hold no other memory from this method that
    /// only it can free. Cancel-safe.
    pub(super) async fn reserve_at_least(&self, least: usize, wanted: usize) -> Reservation {
        let least = least.min(wanted);
        if least <= SMALLEST_BUFFER_BYTES {
            return self.reserve(wanted);
        }
        if let Some(reservation) = self.try_reserve(self.buffer_max().clamp(least, wanted)) {
            return reservation;
        }
        let permit = tokio::select! {
            biased;
            permit = Arc::clone(&self.fallback).acquire_many_owned(permits(least)) => permit,
            permit = Arc::clone(&self.shared).acquire_many_owned(permits(least)) => permit,
        };
        Reservation {
            bytes: least,
            permit: Some(permit.expect("the semaphore is never closed")),
        }
    }

    fn buffer_max(&self) -> usize {
        match self.free_eighths() {
            4.. => usize::MAX,
            2..4 => 8 * SMALLEST_BUFFER_BYTES,
            _ => 2 * SMALLEST_BUFFER_BYTES,
        }
    }

    fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let permit = Arc::clone(&self.shared).try_acquire_many_owned(permits(bytes));
        let permit = Some(permit.ok()?);
        Some(Reservation { bytes, permit })
    }
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a chunk has a few megabytes")
}

impl Reservation {
    /// Keeps the memory reserved until the last clone of the result is dropped.
    pub(super) fn attach(self, data: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes {
            data,
            _permit: self.permit,
        })
    }
}

struct ReservedBytes {
    data: Bytes,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
