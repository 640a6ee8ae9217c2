//! What a node has left to repair, and for how long that has not advanced. Durations come from a monotonic clock.

use ringfort_ring::id::{DiskId, Epoch, PartitionId};
use serde::{Deserialize, Serialize};

/// What has this node left to repair?
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BacklogRequest {}

/// The answer to a Backlog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BacklogReply {
    /// Its disks that respond.
    pub disks: Vec<DiskBacklog>,
    /// Whether none of its disks has been started before, so that they have missed no write.
    pub is_first_start: bool,
    /// Whether sweeps have found what its disks missed before this start.
    pub has_caught_up: bool,
    /// The pause between its sweeps.
    pub sweep_every_s: u64,
    /// The time since a sweep last ended, or since the start.
    pub unswept_s: u64,
    /// For how long every sweep has failed in part, while the layout stayed the same.
    pub sweeps_failing_s: u64,
    /// For how long it has copied nothing and seen no move end; `None`: its layout needs no move.
    pub moves_idle_s: Option<u64>,
}

/// What one disk has left to repair.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskBacklog {
    /// The disk.
    pub disk: DiskId,
    /// Chunks that are damaged here, or missing for longer than a write in progress explains. Lost ones are not among them.
    pub owed_chunks: u64,
    /// Their partitions, in order.
    pub owed_in: Vec<PartitionId>,
    /// For how long it has owed chunks and repaired none.
    pub idle_s: u64,
    /// Chunks of objects that the members of their partitions cannot repair. They count as missing in its status.
    pub lost_chunks: u64,
    /// Partitions in which its identity has ended although the layout names it, in order. Each has the epoch at which it joined.
    pub ended_in: Vec<(PartitionId, Epoch)>,
}
