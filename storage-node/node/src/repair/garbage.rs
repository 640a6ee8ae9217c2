//! Garbage collection (docs/internals/design/garbage.md and bodies.md). It removes tombstones that all replicas hold, parts of
//! finished uploads, chunks that nothing refers to or ever will, and whatever a removed bucket left behind.
//!
//! A pass over a disk first scans the rows that may be garbage, and then the chunks, in small steps. If there are too many
//! chunks, the next pass continues the scan.
//!
//! A tombstone can be dropped only when every replica (member) of its partition holds it, so it is enough that the first member
//! looks for tombstones. Other garbage may be on only one member, such as a chunk whose deletion it missed. So the members take
//! turns to look for such garbage, one per pass. Every step is safe even if two members take it at once.
//!
//! Collection skips partitions that are moving. Compaction frees the space later.

mod orphans;
mod pass;
mod rewrites;
mod rules;
#[cfg(test)]
mod tests;
mod tombstones;
mod undated;

pub(crate) use pass::{Collector, GarbageMemory, collect_disk};
pub(super) use rules::is_spared;

use std::time::Duration;

/// How garbage is collected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GarbagePace {
    /// The time between the end of a pass and the start of the next.
    pub every: Duration,
    /// The minimum interval between the starts of two scans of all chunks. If a twelfth of `orphan_age` is shorter, that is used
    /// instead. A scan costs one read per chunk.
    pub chunks_every: Duration,
    /// Roughly how many chunks one pass reads; the next pass continues after them.
    pub chunks_at_once: usize,
    /// How long a tombstone is kept. This must be longer than any message can be in flight, and longer than the time for which a
    /// retried request is recognised as a duplicate.
    pub tombstone_age: Duration,
    /// The age at which an unfinished write is given up: it can no longer commit, and its chunks are deleted. Must exceed the
    /// time of the longest upload of one body.
    pub orphan_age: Duration,
    /// How long unreferenced chunks are kept for reads in progress.
    pub delete_grace: Duration,
    /// The pause between two steps of a pass, and after each key for which other replicas had to be asked.
    pub pause: Duration,
    /// Roughly how many tombstones are gathered before they are dropped; their keys are held in memory.
    pub tombstones_at_once: usize,
}

impl Default for GarbagePace {
    fn default() -> Self {
        const DAY: Duration = Duration::from_secs(24 * 60 * 60);
        Self {
            every: Duration::from_secs(600),
            chunks_every: Duration::from_secs(2 * 60 * 60),
            // A spinning disk reads 10,000 chunks in about 90 seconds. A pass runs once every ten minutes.
            chunks_at_once: 10_000,
            tombstone_age: DAY,
            orphan_age: DAY,
            delete_grace: Duration::from_secs(60),
            pause: Duration::from_millis(5),
            tombstones_at_once: 20_000,
        }
    }
}

impl GarbagePace {
    pub(crate) fn tombstone_age_ms(&self) -> u64 {
        millis(self.tombstone_age)
    }

    /// Returns the interval between two scans of all chunks: `chunks_every`, but at most a twelfth of `orphan_age`.
    pub(crate) fn chunks_rest(&self) -> Duration {
        self.chunks_every.min(self.orphan_age / 12)
    }

    pub(crate) fn orphan_age_ms(&self) -> u64 {
        millis(self.orphan_age)
    }
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// What a pass found and did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GarbageReport {
    /// Rows that were read.
    pub rows_read: u64,
    /// The number of tombstones found, including those too recent to drop. Only a partition's first replica counts its
    /// tombstones.
    pub tombstones: u64,
    /// Tombstones that were dropped from all replicas.
    pub rows_dropped: u64,
    /// How often a partition's floor (the ballot up to which it refuses writes) was raised so that tombstones can be dropped.
    pub floors_raised: u64,
    /// Partitions skipped because a member was unreachable or lacked a tombstone.
    pub partitions_waiting: u64,
    /// Rows of multipart parts that were deleted because their upload had ended.
    pub parts_emptied: u64,
    /// Rows that were deleted because their bucket had been removed.
    pub rows_buried: u64,
    /// The number of writes and uploads that have left chunks behind, none of which is in use. One write is counted by each disk
    /// that finds its chunks.
    pub orphans: u64,
    /// Unreferenced chunks whose deletion was requested on all replicas.
    pub chunks_deleted: u64,
    /// The size of the deleted chunks in bytes, counting one replica of each.
    pub chunk_bytes_deleted: u64,
    /// Steps that failed; the next pass tries again.
    pub failed: u64,
}

impl GarbageReport {
    /// Adds what another disk's pass found.
    pub(crate) fn add(&mut self, other: &Self) {
        self.rows_read += other.rows_read;
        self.tombstones += other.tombstones;
        self.rows_dropped += other.rows_dropped;
        self.floors_raised += other.floors_raised;
        self.partitions_waiting += other.partitions_waiting;
        self.parts_emptied += other.parts_emptied;
        self.rows_buried += other.rows_buried;
        self.orphans += other.orphans;
        self.chunks_deleted += other.chunks_deleted;
        self.chunk_bytes_deleted += other.chunk_bytes_deleted;
        self.failed += other.failed;
    }

    /// Whether anything was removed.
    pub(crate) fn did_anything(&self) -> bool {
        self.rows_dropped + self.parts_emptied + self.rows_buried + self.chunks_deleted > 0
    }
}

/// The results of a node's garbage collection since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GarbageTotals {
    /// How many passes have run.
    pub passes: u64,
    /// The sum of all passes.
    pub all: GarbageReport,
    /// The result of the last pass.
    pub last: GarbageReport,
}

impl GarbageTotals {
    pub(crate) fn add(&mut self, report: GarbageReport) {
        self.passes += 1;
        self.all.add(&report);
        self.last = report;
    }
}
