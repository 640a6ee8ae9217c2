//! What the disks really hold, and what follows for the `replicated` line and for what can fail. Pure.

use crate::capacity::{CapacityState, FaultTolerance};
use crate::damage::{DamageCause, DamageState};
use crate::message::{ClusterStatus, DiskState, NodeState};
use ringfort_ring::capacity::{MemberState, with_members};
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::layout::{DiskEntry, Layout, Member};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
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

impl RepairProgress {
    /// After so many seconds without progress, a move or a rebuild has stalled. That is five sweeps, but more than any backoff.
    #[must_use]
    pub fn stalled_after_s(&self) -> u64 {
        self.sweep_every_s.saturating_mul(5).clamp(90, 300)
    }
}

impl DiskState {
    fn is_full(&self) -> bool {
        self.health.as_ref().is_some_and(|it| it.is_full)
    }

    /// Whether the last scrub has left rows or chunks damaged.
    pub(crate) fn has_rot(&self) -> bool {
        let last = self.scrub.as_ref().and_then(|scrub| scrub.last.as_ref());
        last.is_some_and(|it| it.found > it.mended && it.rotten_rows + it.rotten_chunks > 0)
    }
}

impl ClusterStatus {
    /// All disks of all nodes.
    pub(crate) fn disks(&self) -> impl Iterator<Item = (&NodeState, &DiskState)> {
        let nodes = self.nodes.iter();
        nodes.flat_map(|node| node.disks.iter().map(move |disk| (node, disk)))
    }

    /// How long the cluster has been running, if any node says so.
    pub(crate) fn longest_uptime_s(&self) -> Option<u64> {
        self.nodes.iter().filter_map(|node| node.uptime_s).max()
    }

    /// Whether the store is so new that no node can have missed a write: none has been away, and none is due for a sweep.
    #[must_use]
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
    pub(crate) fn may_need_old_disks(&self) -> bool {
        self.replication.lost_chunks > 0 || self.has_open(&[DamageCause::BodyLost])
    }

    /// Whether an operator has accepted every loss of a body. Repair reports whatever it cannot mend, so the rest of that is no news.
    pub(crate) fn are_losses_accepted(&self) -> bool {
        self.damage.as_ref().is_some_and(|it| it.has_accepted)
            && !self.has_open(&[DamageCause::BodyLost])
    }

    /// Whether all damage that a disk's last scrub has left belongs to accepted losses.
    pub(crate) fn is_rot_accepted(&self, disk: &DiskState) -> bool {
        let last = disk.scrub.as_ref().and_then(|scrub| scrub.last.as_ref());
        self.are_losses_accepted() && disk.has_rot() && last.is_some_and(|it| it.is_mending)
    }

    fn has_open(&self, causes: &[DamageCause]) -> bool {
        let mut groups = self.damage.iter().flat_map(|damage| &damage.groups);
        groups.any(|group| causes.contains(&group.cause))
    }

    /// Completes `replication` and `capacity`, once the nodes' reports and the damage log are in the status.
    pub fn assess_redundancy(&mut self, layout: &Layout) {
        self.count_damage();
        self.capacity = self.real_capacity(layout);
    }

    pub(crate) fn count_damage(&mut self) {
        let backlogs = self.disks().filter_map(|(_, disk)| disk.backlog.as_ref());
        let reported: u64 = backlogs.map(|it| it.lost_chunks).sum();
        let lost_chunks = match self.are_losses_accepted() {
            true => 0,
            false => reported,
        };
        let damaged = self
            .disks()
            .filter(|(_, disk)| disk.partitions > 0 && self.is_damaged(disk));
        let damaged_disks = damaged.count() as u64;
        let losses = self.damage.iter().flat_map(DamageState::losses);
        let lost_versions = losses.map(|group| group.versions).sum();
        let state = &mut self.replication;
        state.lost_versions = lost_versions;
        (state.lost_chunks, state.damaged_disks) = (lost_chunks, damaged_disks);
        if let Some(damage) = state.damage() {
            state.is_whole = false;
            state.sentence = match state.partitions_short {
                0 => damage,
                _ => format!("{} {damage}", state.sentence),
            };
        } else if state.is_whole && self.damage.as_ref().is_some_and(|it| it.has_accepted) {
            state.sentence += " Accepted losses are left out.";
        }
    }

    fn is_damaged(&self, disk: &DiskState) -> bool {
        disk.has_rot() && !self.is_rot_accepted(disk)
    }

    fn real_capacity(&self, layout: &Layout) -> CapacityState {
        let serving = self.disks().filter(|(node, disk)| {
            node.is_reachable && disk.is_in_layout && disk.writes_closed.is_none()
        });
        let serving: BTreeMap<&str, _> = serving.map(|it| (it.1.id.as_str(), it)).collect();
        let find = |entry: &DiskEntry| serving.get(entry.id.to_string().as_str()).copied();
        let by_index: Vec<_> = layout
            .disks
            .iter()
            .map(|entry| find(entry).map(|(node, disk)| (self.state_of(node, disk), disk)))
            .collect();
        let state_of = |partition: PartitionId, member: &Member| {
            let Some(&Some((state, disk))) = by_index.get(usize::from(member.disk)) else {
                return MemberState::Down;
            };
            match &disk.backlog {
                Some(it)
                    if it
                        .ended_in
                        .binary_search(&(partition, member.joined))
                        .is_ok() =>
                {
                    MemberState::Down
                }
                Some(it) if it.owed_in.binary_search(&partition).is_ok() => MemberState::Lacking,
                _ => state,
            }
        };
        let room_of = |entry: &DiskEntry| {
            let (_, disk) = find(entry)?;
            disk.room_bytes()
        };
        let mut capacity = CapacityState::measured(layout, state_of, room_of);
        // A full disk refuses writes, and at last also the repairs that reads make. So no quorum can rely on it.
        let with_room = with_members(layout, |partition, member| {
            match by_index.get(usize::from(member.disk)) {
                Some(Some((_, disk))) if disk.is_full() => MemberState::Down,
                _ => state_of(partition, member),
            }
        });
        capacity.rows = FaultTolerance {
            partitions_unavailable: capacity.rows.partitions_unavailable,
            ..with_room
                .first()
                .map_or(capacity.rows, FaultTolerance::from)
        };
        capacity.count_control(layout, |name| {
            self.control.answering.iter().any(|it| it == name)
        });
        let is_lost = self.replication.lost_chunks > 0
            || self.has_open(&[DamageCause::BodyLost, DamageCause::WrongParity]);
        let unless_lost = |can_fail: FaultTolerance| match is_lost {
            true => FaultTolerance {
                partitions_unavailable: can_fail.partitions_unavailable,
                ..FaultTolerance::default()
            },
            false => can_fail,
        };
        // A loss does not say how its body was stored.
        if let [only] = &mut capacity.bodies[..] {
            only.can_fail = unless_lost(only.can_fail);
        }
        capacity.can_fail = Some(unless_lost(capacity.weakest()));
        capacity
    }

    /// What a disk that serves contributes to each of its partitions, at best.
    fn state_of(&self, node: &NodeState, disk: &DiskState) -> MemberState {
        let replication = &self.replication;
        let is_full = disk.is_full();
        // Writes in progress make chunks missing for a moment. That matters only if the write rule has no margin left for them.
        let is_missing = disk.missing_chunks > 0;
        // Without a backlog, it is unknown in which partitions, and for how long.
        let is_lacking = is_missing
            && disk.backlog.is_none()
            && (is_full || replication.differing.contains(&node.name));
        let has_caught_up = match &node.repair {
            Some(it) => it.is_first_start || it.has_caught_up,
            None => !replication.uncompared.contains(&node.name),
        };
        let was_away = !matches!(node.watch.condition.as_deref(), None | Some("up"));
        let is_degraded = self.partitions.whole < self.partitions.total;
        if is_lacking || self.is_damaged(disk) {
            MemberState::Lacking
        } else if is_full || was_away || !has_caught_up || is_missing && is_degraded {
            MemberState::Unverified
        } else {
            MemberState::Complete
        }
    }
}
