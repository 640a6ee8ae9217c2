//! What can be read, what can be written and what may still fail, according to the nodes' reports. Pure.
//!
//! This file only decides how each member is doing. [`ringfort_ring::capacity`] does the counting.

use crate::processes;
use ringfort_admin_api::capacity::{CapacityState, FaultTolerance};
use ringfort_admin_api::damage::DamageCause;
use ringfort_admin_api::hardware::SharedHardware;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState, PartitionsStatus};
use ringfort_ring::capacity::{self, Capacity, MemberState};
use ringfort_ring::id::{DiskId, NodeId, PartitionId};
use ringfort_ring::layout::{Layout, Member};
use std::collections::{BTreeMap, BTreeSet};

/// Counts the partitions by the disks that serve, and says whether the cluster is ready.
pub fn count_partitions(status: &mut ClusterStatus, layout: &Layout) {
    let serving = serving_disks(status);
    let counts = capacity::count(layout, |_, member| {
        MemberState::up_if(serving.contains_key(&layout.disks[usize::from(member.disk)].id))
    });
    let total = counts.whole + counts.degraded + counts.without_quorum;
    status.partitions = PartitionsStatus {
        total: total.into(),
        whole: counts.whole.into(),
        degraded: counts.degraded.into(),
        without_quorum: counts.without_quorum.into(),
        without_room: 0,
        moving: counts.moving.into(),
    };
    status.is_ready = counts.without_quorum == counts.of_classes_without_quorum;
    status.reason = match counts.without_quorum {
        0 => "every partition has a quorum".to_owned(),
        lacking if status.is_ready => {
            format!("only {lacking} partitions of storage classes lack a quorum")
        }
        lacking => format!(
            "{lacking} of {total} partitions lack a quorum; `ringfort doctor` says what to do"
        ),
    };
}

/// Returns the state of each member, as this process sees it. Disks are matched by id, so `layout` may be a planned one. A disk
/// that the status does not know is down.
pub fn member_states<'a>(
    status: &'a ClusterStatus,
    layout: &Layout,
) -> impl Fn(PartitionId, &Member) -> MemberState + use<'a> {
    let serving = serving_disks(status);
    let by_index = Vec::from_iter(layout.disks.iter().map(|entry| {
        let &(node, disk) = serving.get(&entry.id)?;
        Some((contribution(status, node, disk), disk))
    }));
    move |partition: PartitionId, member: &Member| {
        let Some(&Some((mut state, disk))) = by_index.get(usize::from(member.disk)) else {
            return MemberState::Down;
        };
        if let Some(backlog) = &disk.backlog {
            let identity = (partition, member.joined);
            if backlog.ended_in.binary_search(&identity).is_ok() {
                return MemberState::Down;
            }
            if backlog.owed_in.binary_search(&partition).is_ok() {
                state = MemberState::Lacking;
            }
        }
        match state {
            MemberState::Lacking if disk.is_full() => MemberState::ReadOnly,
            _ if disk.is_full() => MemberState::Full,
            _ => state,
        }
    }
}

/// Sets the status's capacity, and counts the partitions that only lack room.
pub(crate) fn assess(status: &mut ClusterStatus, layout: &Layout) {
    status.partitions.without_room = without_room(status, layout);
    let serving = serving_disks(status);
    let free_bytes = capacity::free_bytes(layout, |it| serving.get(&it.id)?.1.room_bytes());
    let mut sections = for_all_gateways(status, layout);
    let can_stop = capacity_of(status, layout, &sections, &free_bytes).can_fail;

    let reports = status
        .disks()
        .filter_map(|(_, it)| DiskId::parse(&it.id).zip(it.hardware.clone()));
    let reports = reports.collect();
    let shared = SharedHardware::new(layout, &reports);
    shared.lower(&mut sections);
    status.capacity = CapacityState {
        can_stop,
        shared_hardware: shared.sentence(),
        ..capacity_of(status, layout, &sections, &free_bytes)
    };
}

/// Returns the capacity of the `sections`, less what the control set and lost bodies take from their margins.
fn capacity_of(
    status: &ClusterStatus,
    layout: &Layout,
    sections: &[Capacity],
    free_bytes: &[u64],
) -> CapacityState {
    let mut capacity = CapacityState::measured(layout, sections, free_bytes);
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

/// Returns each section with the lowest margins that any gateway has, because a gateway cannot use a node that it does not hear.
///
/// A broken link proves no loss. So only this process's view says which partitions are unavailable.
fn for_all_gateways(status: &ClusterStatus, layout: &Layout) -> Vec<Capacity> {
    let state_of = member_states(status, layout);
    let mut sections = capacity::with_members(layout, &state_of);

    let gateways = processes::running(status).filter(|it| it.report.s3.is_some());
    let mut views: BTreeSet<_> = gateways.map(|it| it.report.unheard.clone()).collect();
    let silent = status.nodes.iter().filter(|it| !it.is_reachable);
    views.extend(silent.filter_map(|it| unheard_by(status, NodeId::parse(&it.id)?)));
    for unheard in views.into_iter().filter(|it| !it.is_empty()) {
        let seen = capacity::with_members(layout, |partition, member| {
            let node = layout.disks[usize::from(member.disk)].node;
            match unheard.contains(&layout.nodes[usize::from(node)].id) {
                true => MemberState::Down,
                false => state_of(partition, member),
            }
        });
        for (section, seen) in sections.iter_mut().zip(seen) {
            section.tolerance = section.tolerance.min(seen.tolerance);
            section.write_tolerance = section.write_tolerance.min(seen.write_tolerance);
        }
    }
    sections
}

/// Infers the view of a node that this process cannot ask: it probably misses the nodes that miss it. Returns `None` if no node
/// hears it.
fn unheard_by(status: &ClusterStatus, node: NodeId) -> Option<Vec<NodeId>> {
    let reports = processes::running(status).map(|it| &it.report);
    let of_nodes = reports.filter(|it| !it.nodes.is_empty());
    let (missing, hearing): (Vec<_>, Vec<_>) = of_nodes.partition(|it| it.unheard.contains(&node));
    let missed = missing.into_iter().flat_map(|it| &it.nodes);
    (!hearing.is_empty()).then(|| missed.copied().collect())
}

/// Counts the partitions that would take writes if their disks had room.
fn without_room(status: &ClusterStatus, layout: &Layout) -> u64 {
    let state_of = member_states(status, layout);
    let now = capacity::count(layout, &state_of);
    let with_room = capacity::count(layout, |partition, member| {
        MemberState::up_if(state_of(partition, member) != MemberState::Down)
    });
    now.without_quorum
        .saturating_sub(with_room.without_quorum)
        .into()
}

/// The disks that answer this process and have no fault. They may be full, or out.
fn serving_disks(status: &ClusterStatus) -> BTreeMap<DiskId, (&NodeState, &DiskState)> {
    let serving = status.disks().filter(|(node, disk)| {
        node.is_reachable && disk.is_in_layout && disk.writes_closed.is_none()
    });
    serving
        .filter_map(|(node, disk)| Some((DiskId::parse(&disk.id)?, (node, disk))))
        .collect()
}

/// What a disk that serves contributes to each of its partitions, at best. The caller accounts for a lack of room.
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
    } else if was_away || !has_caught_up || is_missing && is_degraded {
        MemberState::Unverified
    } else {
        MemberState::Complete
    }
}

pub(crate) fn is_damaged(status: &ClusterStatus, disk: &DiskState) -> bool {
    disk.has_rot() && !status.is_rot_accepted(disk)
}
