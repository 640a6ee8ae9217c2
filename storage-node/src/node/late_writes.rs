//! When a disk looks for what was written to a partition after it had left it. A look goes through all partitions, so a
//! disk to which nothing is written takes none.

use std::time::Duration;
use tokio::time::Instant;

/// Between two looks, at least.
const LOOK_EVERY: Duration = Duration::from_secs(30);

/// A disk's live bytes and its garbage: each write changes one of them.
type Written = (u64, u64);

/// What is known since the last look.
pub(super) struct LateWrites {
    written: Written,
    asked_at: Instant,
}

impl LateWrites {
    /// For a look that begins now.
    pub(super) fn after(written: Written) -> Self {
        Self {
            written,
            asked_at: Instant::now(),
        }
    }

    /// Whether the next look is due.
    pub(super) fn are_to_be_sought(&mut self, written: impl FnOnce() -> Written) -> bool {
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
        assert!(!late.are_to_be_sought(|| (5, 0)));
        assert!(!late.are_to_be_sought(|| (6, 0)));
        tokio::time::advance(LOOK_EVERY).await;
        assert!(late.are_to_be_sought(|| (6, 0)));
    }
}
