//! Decides when a disk checks for late writes. A late write reaches a disk after the disk has left the write's partition, and so
//! leaves data behind that must be deleted.
//!
//! The check has to visit every partition, so it is skipped while the disk receives no writes.

use std::time::Duration;
use tokio::time::Instant;

/// The minimum time between two checks.
const LOOK_EVERY: Duration = Duration::from_secs(30);

/// A disk's counts of live bytes and garbage bytes. Every write changes at least one, so they show whether anything was written.
type WriteCounters = (u64, u64);

/// Decides when to look for writes to partitions that a disk has left. It holds the disk's counters from the last such check.
pub(super) struct LateWrites {
    written: WriteCounters,
    asked_at: Instant,
}

impl LateWrites {
    /// Remembers the disk's counters at the start of a check.
    pub(super) fn after(written: WriteCounters) -> Self {
        Self {
            written,
            asked_at: Instant::now(),
        }
    }

    /// Whether it is time to check for late writes again. That requires two things since the last check: enough time has passed,
    /// and the disk has been written to.
    pub(super) fn is_check_due(&mut self, written: impl FnOnce() -> WriteCounters) -> bool {
        if self.asked_at.elapsed() < LOOK_EVERY {
            return false;
        }
        self.asked_at = Instant::now();
        written() != self.written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn they_are_sought_now_and_then_and_only_after_a_write() {
        let mut late = LateWrites::after((5, 0));
        tokio::time::advance(LOOK_EVERY).await;
        assert!(!late.is_check_due(|| (5, 0)));
        assert!(!late.is_check_due(|| (6, 0)));
        tokio::time::advance(LOOK_EVERY).await;
        assert!(late.is_check_due(|| (6, 0)));
    }
}
