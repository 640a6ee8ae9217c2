//! How far the repairs of nodes and disks have got.

use crate::damage::DamageCause;
use crate::health::Finding;
use crate::message::{ClusterStatus, DiskState, NodeState};
use ringfort_ring::id::{DiskId, Epoch, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// Whether a node's sweeps and moves advance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RepairProgress {
    /// Whether none of its disks has been started before.
    pub is_first_start: bool,
    /// Whether sweeps have found what its disks missed before this start.
    pub has_caught_up: bool,
    /// The pause between its sweeps, in seconds.
    pub sweep_every_s: u64,
    /// Seconds since a sweep last ended, or since its start.
    pub unswept_s: u64,
    /// For how many seconds every sweep has failed in part.
    pub sweeps_failing_s: u64,
    /// For how many seconds it has copied nothing and seen no move end; `None`: its layout needs no move.
    pub moves_idle_s: Option<u64>,
}

/// What a disk has left to repair.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskBacklogState {
    /// Chunks that are damaged on it, or missing for longer than a write in progress explains.
    pub owed_chunks: u64,
    /// For how many seconds it has owed chunks and repaired none.
    pub idle_s: u64,
    /// Replicas and fragments that it lacks, and that no disk can supply.
    pub lost_chunks: u64,
    /// The partitions of the owed chunks, in order.
    #[serde(skip)]
    pub owed_in: Vec<PartitionId>,
    /// The partitions that it has lost although the layout names it, in order, each with the epoch at which it joined.
    #[serde(skip)]
    pub ended_in: Vec<(PartitionId, Epoch)>,
}

/// Partitions that have a damaged member, and too few intact members to refill it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stranded {
    /// How many there are.
    pub count: u64,
    /// What has happened, and the command that helps.
    pub finding: Finding,
    /// Their members that do not serve. Bringing those back may make the command needless.
    pub missing: BTreeSet<DiskId>,
}

impl RepairProgress {
    /// After so many seconds without progress, a move or a rebuild has stalled. That is five sweeps, but more than any backoff.
    pub fn stalled_after_s(&self) -> u64 {
        self.sweep_every_s.saturating_mul(5).clamp(90, 300)
    }
}

impl DiskState {
    /// Whether it has only its reserve left.
    pub fn is_full(&self) -> bool {
        self.health.as_ref().is_some_and(|it| it.is_full)
    }

    /// Whether the last scrub has left rows or chunks damaged.
    pub fn has_rot(&self) -> bool {
        let last = self.scrub.as_ref().and_then(|scrub| scrub.last.as_ref());
        last.is_some_and(|it| it.found > it.mended && it.rotten_rows + it.rotten_chunks > 0)
    }
}

impl ClusterStatus {
    /// All disks of all nodes.
    pub fn disks(&self) -> impl Iterator<Item = (&NodeState, &DiskState)> {
        let nodes = self.nodes.iter();
        nodes.flat_map(|node| node.disks.iter().map(move |disk| (node, disk)))
    }

    /// How long the cluster has been running, if any node says so.
    pub fn longest_uptime_s(&self) -> Option<u64> {
        self.nodes.iter().filter_map(|node| node.uptime_s).max()
    }

    /// Whether the store is so new that no node can have missed a write: none has been away, and none is due for a sweep.
    pub fn is_new(&self) -> bool {
        self.nodes.iter().all(|node| {
            let is_new = |it: &RepairProgress| {
                it.is_first_start
                    && node
                        .uptime_s
                        .is_some_and(|up_s| up_s / 3 <= it.sweep_every_s)
            };
            node.watch.flaps == 0 && node.repair.as_ref().is_some_and(is_new)
        })
    }

    /// Whether a disk that was given up may hold the only good copy of something.
    pub fn may_need_old_disks(&self) -> bool {
        self.replication.lost_chunks > 0 || self.has_open(&[DamageCause::BodyLost])
    }

    /// Whether an operator has accepted every loss of a body. Repair reports whatever it cannot mend, so the rest of that is no news.
    pub fn are_losses_accepted(&self) -> bool {
        self.damage.as_ref().is_some_and(|it| it.has_accepted)
            && !self.has_open(&[DamageCause::BodyLost])
    }

    /// Whether all damage that a disk's last scrub has left belongs to accepted losses.
    pub fn is_rot_accepted(&self, disk: &DiskState) -> bool {
        let last = disk.scrub.as_ref().and_then(|scrub| scrub.last.as_ref());
        self.are_losses_accepted() && disk.has_rot() && last.is_some_and(|it| it.is_mending)
    }

    /// Whether the damage log has an open record with one of these causes.
    pub fn has_open(&self, causes: &[DamageCause]) -> bool {
        let mut groups = self.damage.iter().flat_map(|damage| &damage.groups);
        groups.any(|group| causes.contains(&group.cause))
    }
}
