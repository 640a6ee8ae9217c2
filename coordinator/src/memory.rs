//! The total limit on memory for chunks on their way to or from clients.
//!
//! As memory gets scarce, requests keep fewer chunks in flight and then use smaller buffers. So slow clients that hold all of it
//! cannot lock others out. The smallest buffer is not counted: it is no larger than an inline body, which any request may hold.
//!
//! Nobody waits for memory: its holders may be slow clients, or the other half of the same copy.

use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The buffer that a request gets even when no memory is left.
pub(super) const SMALLEST_BUFFER_BYTES: usize = 128 * 1024;
const MEDIUM_BUFFER_BYTES: usize = 1024 * 1024;

pub(super) struct MemoryBudget {
    shared: Arc<Semaphore>,
    shared_bytes: usize,
    /// Only for uploads that arrive quickly, so that slow clients cannot cause them to be stored in tiny chunks.
    express: Arc<Semaphore>,
    express_bytes: usize,
}

/// Memory for one buffer, until it is dropped.
pub(super) struct Reservation {
    pub(super) bytes: usize,
    permit: Option<OwnedSemaphorePermit>,
}

impl MemoryBudget {
    pub(super) fn new(total_bytes: usize) -> Self {
        let total_bytes = total_bytes.min(Semaphore::MAX_PERMITS);
        let express_bytes = total_bytes / 4;
        let shared_bytes = total_bytes - express_bytes;
        Self {
            shared: Arc::new(Semaphore::new(shared_bytes)),
            shared_bytes,
            express: Arc::new(Semaphore::new(express_bytes)),
            express_bytes,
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
        let counted = try_reserve(&self.shared, wanted.min(self.buffer_max()));
        counted.unwrap_or(Reservation {
            bytes: wanted.min(SMALLEST_BUFFER_BYTES),
            permit: None,
        })
    }

    /// Reserves up to `wanted` bytes for a chunk. If no memory is left, it gives `least` without counting them.
    pub(super) fn reserve_chunk(&self, least: usize, wanted: usize, is_fast: bool) -> Reservation {
        let least = least.max(SMALLEST_BUFFER_BYTES).min(wanted);
        let shared = self.buffer_max().clamp(least, wanted);
        if is_fast && shared < wanted {
            let is_plentiful = self.express.available_permits() >= self.express_bytes / 2;
            let bytes = if is_plentiful {
                wanted
            } else {
                MEDIUM_BUFFER_BYTES.clamp(least, wanted)
            };
            if let Some(reservation) = try_reserve(&self.express, bytes) {
                return reservation;
            }
        }
        try_reserve(&self.shared, shared).unwrap_or(Reservation {
            bytes: least,
            permit: None,
        })
    }

    fn buffer_max(&self) -> usize {
        match self.free_eighths() {
            4.. => usize::MAX,
            2..4 => MEDIUM_BUFFER_BYTES,
            _ => 2 * SMALLEST_BUFFER_BYTES,
        }
    }
}

fn try_reserve(pool: &Arc<Semaphore>, bytes: usize) -> Option<Reservation> {
    let permit = Arc::clone(pool).try_acquire_many_owned(bytes.try_into().ok()?);
    let permit = Some(permit.ok()?);
    Some(Reservation { bytes, permit })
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
