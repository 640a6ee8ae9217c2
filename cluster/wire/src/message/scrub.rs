//! Scrubs, which read back everything on a node's disks: starting one, and checking its progress.

use ringfort_ring::id::{BootId, DiskId};
use serde::{Deserialize, Serialize};

/// Start scrubbing all of a node's disks, one after the other. This cancels any pass in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartScrubRequest {
    /// The rate limit in bytes per second. 0: the node's own limit.
    pub bytes_per_s: u64,
    /// Whether damage is repaired, or only counted.
    pub is_mending: bool,
}

/// The answer to a StartScrub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartScrubReply {
    /// The number of the pass that will be made, for each disk.
    pub passes: Vec<(DiskId, u64)>,
}

/// Report the progress and findings of scrubs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubStatusRequest {}

/// The answer to a ScrubStatus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubStatusReply {
    /// A node's open disks.
    pub disks: Vec<DiskScrub>,
}

/// Check a disk that is out, before it comes back in. The first request starts a scrub, and later ones report on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckDiskRequest {
    /// The disk.
    pub disk: DiskId,
}

/// The answer to a CheckDisk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckDiskReply {
    /// Ask again. The text tells an operator what the check waits for.
    Pending(String),
    /// The disk must stay out. The text tells an operator why.
    Failed(String),
    /// This start of the disk may come back in.
    Passed(BootId),
}

/// The scrubs of one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskScrub {
    /// The disk.
    pub disk: DiskId,
    /// The pass in progress, or interrupted for another disk's.
    pub current: Option<ScrubPass>,
    /// The last pass that ended.
    pub last: Option<ScrubPass>,
    /// The sum of all passes since the node started, including the one in progress.
    pub total: ScrubCounts,
    /// When the next pass starts automatically, milliseconds since 1970.
    pub next_ms: u64,
}

/// One pass over everything on one disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubPass {
    /// Rises with each pass of the disk.
    pub number: u64,
    /// Whether somebody asked for it.
    pub is_ordered: bool,
    /// Whether damage is repaired.
    pub is_mending: bool,
    /// When it began, milliseconds since 1970.
    pub started_ms: u64,
    /// When it ended; 0: it has not.
    pub ended_ms: u64,
    /// About how many bytes there were to read.
    pub bytes_expected: u64,
    /// What it read, found and mended.
    pub counts: ScrubCounts,
    /// Why it ended early, or left something undone. `None` if it did neither.
    pub trouble: Option<String>,
}

/// What was read, found and mended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubCounts {
    /// Records read.
    pub records: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Registers whose record was damaged.
    pub rotten_rows: u64,
    /// Damaged chunks.
    pub rotten_chunks: u64,
    /// Floors, bounds, epochs and generations whose record was damaged.
    pub rotten_facts: u64,
    /// Other damaged places: unused bytes in segments, anchor slots and index blocks.
    pub bad_places: u64,
    /// Of all these, those that were repaired.
    pub mended: u64,
}

impl ScrubCounts {
    /// All the damage found.
    pub const fn found(&self) -> u64 {
        self.rotten_rows
            .saturating_add(self.rotten_chunks)
            .saturating_add(self.rotten_facts)
            .saturating_add(self.bad_places)
    }

    /// The damage that has not been repaired yet.
    pub const fn unmended(&self) -> u64 {
        self.found().saturating_sub(self.mended)
    }

    /// Adds another pass' counts.
    pub fn add(&mut self, other: &Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.rotten_rows += other.rotten_rows;
        self.rotten_chunks += other.rotten_chunks;
        self.rotten_facts += other.rotten_facts;
        self.bad_places += other.bad_places;
        self.mended += other.mended;
    }
}
