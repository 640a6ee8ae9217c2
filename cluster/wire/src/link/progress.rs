//! Whether a connection moves data, in either direction. This tells a slow link from a peer that does not answer.
//!
//! A sender cannot see its own progress, because the kernel takes megabytes at once. So heartbeats say how much has arrived.

use parking_lot::Mutex;
use tokio::time::Instant;

/// Counts the bodies and payloads of one connection. Heartbeats have neither, so they are no progress by themselves.
#[derive(Default)]
pub(crate) struct Progress(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    received: u64,
    acknowledged: u64,
    moved_at: Option<Instant>,
}

impl Progress {
    pub(super) fn note_received(&self, bytes: usize) {
        let mut counts = self.0.lock();
        counts.received += bytes as u64;
        counts.moved_at = Some(Instant::now());
    }

    /// The other end has received this many bytes in all.
    pub(super) fn note_acknowledged(&self, total: u64) {
        let mut counts = self.0.lock();
        if total > counts.acknowledged {
            counts.acknowledged = total;
            counts.moved_at = Some(Instant::now());
        }
    }

    /// How many bytes this end has received in all.
    pub(super) fn received(&self) -> u64 {
        self.0.lock().received
    }

    /// When data last arrived at either end.
    pub(crate) fn moved_at(&self) -> Option<Instant> {
        self.0.lock().moved_at
    }
}
