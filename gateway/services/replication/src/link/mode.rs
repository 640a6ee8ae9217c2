//! Tells which caller is waiting for the work on a key. That decides whether the key's body may be sent now.

use crate::ReplicationError;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Who waits for the work on a key.
#[derive(Clone, Copy)]
pub(crate) enum Mode<'a> {
    /// The link's run, however long it takes.
    Blocking,
    /// The link's run, which defers a large body, and any other once the flag says that the key is slow.
    Brief(&'a AtomicBool),
    /// Nobody.
    Background(&'a Meter),
}

/// The progress of a key in the background.
#[derive(Default)]
pub(crate) struct Meter {
    /// The bytes of the versions that have arrived.
    finished: AtomicU64,
    /// What the destination has of the version that is under way.
    present: AtomicU64,
    /// The bytes that this process has got there.
    pub(crate) sent: AtomicU64,
}

impl Meter {
    pub(crate) fn arrived_bytes(&self) -> u64 {
        self.finished.load(Relaxed) + self.present.load(Relaxed)
    }
}

impl Mode<'_> {
    /// Fails with `Deferred` unless the next body may be sent now.
    pub(crate) fn admit(self, is_large: bool) -> Result<(), ReplicationError> {
        match self {
            Self::Brief(is_slow) if is_large || is_slow.load(Relaxed) => {
                Err(ReplicationError::Deferred)
            }
            Self::Brief(_) | Self::Blocking | Self::Background(_) => Ok(()),
        }
    }

    pub(crate) fn note_present(self, bytes: u64) {
        if let Self::Background(meter) = self {
            meter.present.store(bytes, Relaxed);
        }
    }

    pub(crate) fn note_sent(self, bytes: u64) {
        if let Self::Background(meter) = self {
            meter.present.fetch_add(bytes, Relaxed);
            meter.sent.fetch_add(bytes, Relaxed);
        }
    }

    pub(crate) fn note_finished(self) {
        if let Self::Background(meter) = self {
            meter
                .finished
                .fetch_add(meter.present.swap(0, Relaxed), Relaxed);
        }
    }
}
