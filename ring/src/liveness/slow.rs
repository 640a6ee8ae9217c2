//! Slow disks: those whose syncs stay slow for a while. They are only reported and routed around.

use super::LivenessSettings;

/// What is known of one disk's syncs.
#[derive(Clone, Debug, Default)]
pub(super) struct SlowDisk {
    is_slow: bool,
    was_slow: bool,
    /// When the reported sync times began to contradict `is_slow`, or `None` if they agree with it.
    differs_since_ms: Option<u64>,
    last_ms: u64,
}

impl SlowDisk {
    pub(super) const fn is_slow(&self) -> bool {
        self.is_slow
    }

    pub(super) fn take(&mut self, now_ms: u64, median_ms: u64, settings: &LivenessSettings) {
        let has_gap = now_ms.saturating_sub(self.last_ms) > settings.slow_for_ms;
        self.last_ms = now_ms;
        if (median_ms > settings.slow_over_ms) == self.is_slow {
            self.differs_since_ms = None;
            return;
        }
        // Restart the timer after a long gap between reports.
        let since_ms = self.differs_since_ms.filter(|_| !has_gap).unwrap_or(now_ms);
        self.differs_since_ms = Some(since_ms);
        if now_ms.saturating_sub(since_ms) >= settings.slow_for_ms {
            self.is_slow = !self.is_slow;
            self.differs_since_ms = None;
        }
    }

    /// Returns the new value of `is_slow` if it has changed since the last call, and otherwise `None`. A disk that has reported
    /// no syncs for a long time stops counting as slow.
    pub(super) fn change(&mut self, now_ms: u64, settings: &LivenessSettings) -> Option<bool> {
        let quiet_ms = now_ms.saturating_sub(self.last_ms);
        if quiet_ms > settings.slow_for_ms.saturating_mul(10) {
            self.is_slow = false;
            self.differs_since_ms = None;
        }
        let is_changed = self.is_slow != self.was_slow;
        self.was_slow = self.is_slow;
        is_changed.then_some(self.is_slow)
    }
}
