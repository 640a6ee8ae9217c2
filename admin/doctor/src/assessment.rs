//! What the disks really hold, and what follows for the `replicated` line and for what can fail. Pure.

use ringfort_admin_api::capacity::{CapacityState, FaultTolerance};
use ringfort_admin_api::damage::{DamageCause, DamageState};
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_ring::capacity::{MemberState, with_members};
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::{DiskEntry, Layout, Member};
use std::collections::BTreeMap;

/// Completes `replication` and `capacity`, once the nodes' reports and the damage log are in the status.
pub fn assess_redundancy(status: &mut ClusterStatus, layout: &Layout) {
    count_damage(status);
    status.capacity = real_capacity(status, layout);
}

pub(crate) fn count_damage(status: &mut ClusterStatus) {
    let backlogs = status.disks().filter_map(|(_, disk)| disk.backlog.as_ref());
    let reported: u64 = backlogs.map(|it| it.lost_chunks).sum();
    let lost_chunks = match status.are_losses_accepted() {
        true => 0,
        false => reported,
    };
    let damaged = status
        .disks()
        .filter(|(_, disk)| disk.partitions > 0 && is_damaged(status, disk));
    let damaged_disks = damaged.count() as u64;
    let losses = status.damage.iter().flat_map(DamageState::losses);
    let lost_versions = losses.map(|group| group.versions).sum();
    let state = &mut status.replication;
    state.lost_versions = lost_versions;
    (state.lost_chunks, state.damaged_disks) = (lost_chunks, damaged_disks);
    if let Some(damage) = state.damage() {
        state.is_whole = false;
        state.sentence = match state.partitions_short {
            0 => damage,
            _ => format!("{} {damage}", state.sentence),
        };
    } else if state.is_whole && status.damage.as_ref().is_some_and(|it| it.has_accepted) {
        state.sentence += " Accepted losses are left out.";
    }
}

fn is_damaged(status: &ClusterStatus, disk: &DiskState) -> bool {
    disk.has_rot() && !status.is_rot_accepted(disk)
}

fn real_capacity(status: &ClusterStatus, layout: &Layout) -> CapacityState {
    let serving = status.disks().filter(|(node, disk)| {
        node.is_reachable && disk.is_in_layout && disk.writes_closed.is_none()
    });
    let serving: BTreeMap<&str, _> = serving.map(|it| (it.1.id.as_str(), it)).collect();
    let find = |entry: &DiskEntry| serving.get(entry.id.to_string().as_str()).copied();
    let by_index: Vec<_> = layout
        .disks
        .iter()
        .map(|entry| find(entry).map(|(node, disk)| (contribution(status, node, disk), disk)))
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
        status.control.answering.iter().any(|it| it == name)
    });
    let is_lost = status.replication.lost_chunks > 0
        || status.has_open(&[DamageCause::BodyLost, DamageCause::WrongParity]);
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
fn contribution(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> MemberState {
    let replication = &status.replication;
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
    let is_degraded = status.partitions.whole < status.partitions.total;
    if is_lacking || is_damaged(status, disk) {
        MemberState::Lacking
    } else if is_full || was_away || !has_caught_up || is_missing && is_degraded {
        MemberState::Unverified
    } else {
        MemberState::Complete
    }
}
