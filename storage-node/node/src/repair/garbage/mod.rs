//! Garbage collection (docs/internals/design/garbage.md and bodies.md): tombstones that all replicas hold, parts of finished
//! uploads, chunks that nothing refers to or ever will, and whatever a removed bucket left behind.
//!
//! A pass scans the disk's rows that may be garbage, then its chunks, a bounded piece at a time; chunks that do not fit into one
//! pass are left for the next. The first member handles what all members hold. What only one may hold (a chunk whose deletion it
//! missed) is checked by the members in turn, one per pass. Two may act at once: each step is safe on its own, whoever else takes
//! it.
//!
//! It skips moving partitions, and leaves freeing the space to compaction.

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
    /// The longest rest between the starts of two scans of the chunks. A scan costs one read per chunk.
    pub chunks_every: Duration,
    /// Roughly how many chunks one pass reads; the next pass continues after them.
    pub chunks_at_once: usize,
    /// How long a tombstone is kept: longer than any message can be in flight, and longer than retries are remembered.
    pub tombstone_age: Duration,
    /// An operation this old may no longer start a round, and what it left behind is deleted. Must exceed the longest upload of
    /// one body.
    pub orphan_age: Duration,
    /// How long unreferenced chunks are kept for reads in progress.
    pub delete_grace: Duration,
    /// The pause between two pieces, and between two owners that other replicas are asked about.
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
            // On a spinning disk, a minute and a half out of every ten.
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

    /// The time between two scans of the chunks; shorter if the orphan age is short.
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
    /// Tombstones found, including young ones, in partitions of which this disk is the first member.
    pub tombstones: u64,
    /// Tombstones that were dropped from all replicas.
    pub rows_dropped: u64,
    /// Partitions whose floor was raised to drop them.
    pub floors_raised: u64,
    /// Partitions skipped because a member was unreachable or lacked a tombstone.
    pub partitions_waiting: u64,
    /// Part registers that were emptied because their upload had ended.
    pub parts_emptied: u64,
    /// Registers in removed buckets that were emptied.
    pub rows_buried: u64,
    /// Unreferenced operations and uploads whose chunks were found; counted by each disk that had some.
    pub orphans: u64,
    /// Their chunks, whose deletion was requested on all replicas.
    pub chunks_deleted: u64,
    /// The size of those chunks in bytes, counting one replica of each.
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

/// The passes of a node since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GarbageTotals {
    /// How many have run.
    pub passes: u64,
    /// All of them together.
    pub all: GarbageReport,
    /// The last one.
    pub last: GarbageReport,
}

impl GarbageTotals {
    pub(crate) fn add(&mut self, report: GarbageReport) {
        self.passes += 1;
        self.all.add(&report);
        self.last = report;
    }
}
