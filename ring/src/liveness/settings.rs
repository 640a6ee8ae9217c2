//! The thresholds of failure detection.

/// The settings of [`super::Liveness`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LivenessSettings {
    /// Silence after which a node is suspect, in milliseconds.
    pub suspect_after_ms: u64,
    /// Silence after which a node is down, in milliseconds.
    pub down_after_ms: u64,
    /// How long a node must be down before it is marked out and its partitions are rebuilt elsewhere, in milliseconds.
    pub out_after_ms: u64,
    /// The age at which a report is ignored, in milliseconds.
    pub report_ttl_ms: u64,
    /// How long a node must be heard continuously before it counts as back, in milliseconds. Doubles each time it goes down
    /// again.
    pub steady_ms: u64,
    /// The limit up to which `steady_ms` doubles, in milliseconds.
    pub steady_max_ms: u64,
    /// How long it takes for one of a node's past outages to be forgotten, if it has no new one, in milliseconds.
    pub flap_forget_ms: u64,
    /// The percentage of nodes, and of disks, that must remain in service when one is marked out automatically.
    pub in_min_percent: u64,
    /// The duration above which a sync counts as slow, in milliseconds.
    pub slow_over_ms: u64,
    /// How long syncs must be slow before the disk counts as slow, and fast before it no longer does, in milliseconds.
    pub slow_for_ms: u64,
}

impl Default for LivenessSettings {
    fn default() -> Self {
        Self {
            suspect_after_ms: 2_000,
            down_after_ms: 20_000,
            out_after_ms: 600_000,
            report_ttl_ms: 10_000,
            steady_ms: 30_000,
            steady_max_ms: 3_600_000,
            flap_forget_ms: 3_600_000,
            in_min_percent: 75,
            slow_over_ms: 100,
            slow_for_ms: 30_000,
        }
    }
}

impl LivenessSettings {
    /// How long a node that went down `flaps` times has to be heard before it counts as back.
    pub(super) fn steady_for(&self, flaps: u32) -> u64 {
        let doublings = flaps.saturating_sub(1).min(32);
        let steady_ms = self.steady_ms.saturating_mul(1 << doublings);
        steady_ms.min(self.steady_max_ms.max(self.steady_ms))
    }
}
