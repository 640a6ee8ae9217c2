//! The cluster's state: the layout, what each node reports now, and what that means for the partitions.

use super::backlog::Backlogs;
use super::deadline::{STATUS_TIMEOUT, in_time};
use super::{hardware, nodes};
use crate::{AdminState, scrub};
use futures_util::future::try_join;
use ringfort_admin_api::message::{
    ClusterStatus, DiskState, GarbageState, GatewayState, NodeState,
};
use ringfort_coordinator::Coordinator;
use ringfort_doctor::assessment::assess_redundancy;
use ringfort_doctor::margin::count_partitions;
use ringfort_import::Imports;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{Layout, Member, Members};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    DiskStatus, GarbageStatusReply, NodeStatusReply, ReleasesRequest, Role,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A third of the time that a client waits for its answer.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a store counts as new.
const NEW_FOR_MS: u64 = 24 * 60 * 60 * 1_000;

type Replies = Vec<(NodeId, Result<NodeStatusReply, CallError>)>;

/// Returns the status, with its steps back to health.
pub(crate) async fn gather(state: &AdminState) -> ClusterStatus {
    gather_planning_for(state, PLAN_TIMEOUT).await
}

/// The same, with another limit on the wait for the plan.
pub(crate) async fn gather_planning_for(state: &AdminState, limit: Duration) -> ClusterStatus {
    let mut status = observe(state).await;
    status.steps = state.planner.steps(&status, limit).await;
    status
}

/// Asks all nodes, and builds the status from those that answer. It plans no steps.
pub(crate) async fn observe(state: &AdminState) -> ClusterStatus {
    let replicator = &state.replicator;
    let (status, damage, vanished_buckets, links, tiers, site, protections) = tokio::join!(
        Box::pin(gather_nodes(state)),
        crate::damage::for_status(state),
        Box::pin(super::vanished::buckets(&state.coordinator)),
        in_time(Box::pin(try_join(replicator.links(), replicator.roles()))),
        in_time(Box::pin(crate::tiers::describe_all(state))),
        in_time(Box::pin(state.sites.status())),
        in_time(Box::pin(state.catalog.stored_protections()))
    );
    let bucket_replication_error = links.as_ref().err().cloned();
    let (bucket_replication, bucket_roles) = links.unwrap_or_default();
    let is_recent = |at_ms: &u64| state.now_ms().saturating_sub(*at_ms) < NEW_FOR_MS;
    let mut status = ClusterStatus {
        new_since_ms: state.store_created_ms.filter(is_recent),
        damage: Some(damage),
        vanished_buckets,
        bucket_replication_error,
        bucket_replication,
        bucket_roles,
        site_error: site.as_ref().err().cloned(),
        site: site.ok().and_then(|it| it.site),
        protections: (protections.iter().flat_map(|it| it.in_force()))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        protections_error: protections.err(),
        tiers_error: tiers.as_ref().err().cloned(),
        tiers: tiers.unwrap_or_default(),
        ..status
    };
    if let Some(layout) = state.coordinator.layout() {
        assess_redundancy(&mut status, &layout);
    }
    status
}

async fn gather_nodes(state: &AdminState) -> ClusterStatus {
    let coordinator = &state.coordinator;
    let readiness = coordinator.readiness();
    let mut status = match coordinator.layout() {
        Some(layout) => {
            let imports = Imports(&state.catalog);
            let (
                replies,
                scrubs,
                garbage,
                gathered,
                paused_moves,
                features,
                gateways,
                feeds,
                imports,
                clones,
                backlogs,
                mut hardware,
            ) = tokio::join!(
                coordinator.node_statuses(),
                scrub::of_disks(coordinator),
                coordinator.garbage_statuses(),
                nodes::gather(coordinator, &layout),
                nodes::paused_moves(&layout),
                nodes::features(coordinator, &layout),
                gateways(coordinator, &layout),
                state.feeds.search(STATUS_TIMEOUT),
                in_time(Box::pin(imports.unfinished())),
                in_time(Box::pin(crate::clones::unfinished(state))),
                Backlogs::gather(coordinator),
                hardware::gather(coordinator),
            );
            let mut status = of_layout(&layout, replies);
            for disk in status.nodes.iter_mut().flat_map(|node| &mut node.disks) {
                disk.scrub = scrubs.get(&disk.id).cloned();
                disk.hardware = DiskId::parse(&disk.id).and_then(|id| hardware.remove(&id));
            }
            add_garbage(&mut status, garbage);
            backlogs.add_to(&mut status);
            status.replication.paused_moves = paused_moves;
            status.features = features;
            status.gateways = gateways;
            crate::feed::add_to(&mut status, feeds);
            status.imports_error = imports.as_ref().err().cloned();
            status.imports = imports.unwrap_or_default();
            status.clones_error = clones.as_ref().err().cloned();
            status.clones = clones.unwrap_or_default();
            status.revoked = layout.revoked.iter().map(NodeId::to_string).collect();
            nodes::hints_waiting(coordinator, &mut status.replication);
            gathered.add_to(&mut status, &layout);
            status.layout = Some(layout.clone());
            status
        }
        None => empty(),
    };
    // The readiness check uses pings, which are older than the status. So it may clear `is_ready`, but never sets it.
    if !readiness.is_ready {
        status.is_ready = false;
        status.reason = readiness.reason;
    }
    status.at_ms = coordinator.environment().now_ms();
    status
}

/// The gateways that the nodes have seen lately.
async fn gateways(coordinator: &Coordinator, layout: &Layout) -> Vec<GatewayState> {
    let replies = coordinator.ask_all_nodes(&ReleasesRequest {}).await;
    let replies = replies.into_iter().filter_map(|(_, reply)| reply.ok());
    let mut callers: Vec<_> = replies.flat_map(|reply| reply.callers).collect();
    callers.retain(|it| it.role == Role::Gateway && !layout.revoked.contains(&it.id));
    callers.sort_by_key(|it| (it.id, it.left_s_ago, it.met_ms_ago));
    callers.dedup_by_key(|it| it.id);
    let gateways = callers.into_iter().map(|it| GatewayState {
        id: it.id.to_string(),
        address: it.address,
        is_connected: it.left_s_ago.is_none(),
    });
    gateways.collect()
}

fn add_garbage(status: &mut ClusterStatus, garbage: Vec<(NodeId, GarbageStatusReply)>) {
    for (id, reply) in garbage {
        let id = id.to_string();
        if let Some(node) = status.nodes.iter_mut().find(|node| node.id == id) {
            node.garbage = Some(GarbageState {
                passes: reply.passes,
                tombstones: reply.tombstones,
                partitions_waiting: reply.partitions_waiting,
                rows_dropped: reply.rows_dropped,
                rows_emptied: reply.rows_emptied,
                orphans: reply.orphans,
                chunks_deleted: reply.chunks_deleted,
                chunk_bytes_deleted: reply.chunk_bytes_deleted,
                failed: reply.failed,
            });
        }
    }
}

fn empty() -> ClusterStatus {
    let mut status = ClusterStatus {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        ..ClusterStatus::default()
    };
    "The cluster has not formed yet.".clone_into(&mut status.replication.sentence);
    status
}

fn of_layout(layout: &Layout, replies: Replies) -> ClusterStatus {
    let mut replies: BTreeMap<NodeId, _> = replies.into_iter().collect();
    let held = partitions_by_disk(layout);
    let mut nodes = Vec::new();
    for (index, node) in layout.nodes.iter().enumerate() {
        let own = layout
            .disks
            .iter()
            .filter(|disk| usize::from(disk.node) == index)
            .map(|disk| disk.id);
        let own: BTreeSet<DiskId> = own.collect();
        let mut state = NodeState {
            id: node.id.to_string(),
            name: node.name.clone(),
            address: node.address.clone(),
            zone: node.zone.clone(),
            ..NodeState::default()
        };
        match replies.remove(&node.id) {
            Some(Ok(reply)) => answered(&mut state, reply, &own, &held),
            Some(Err(error)) => silent(&mut state, error.to_string(), &own, &held),
            None => silent(&mut state, "not asked".to_owned(), &own, &held),
        }
        nodes.push(state);
    }
    let mut status = ClusterStatus {
        cluster_id: Some(layout.cluster.to_string()),
        era: layout.era.0,
        layout_version: layout.version,
        replicas: layout.replicas,
        nodes,
        ..empty()
    };
    count_partitions(&mut status, layout);
    status
}

fn answered(
    state: &mut NodeState,
    reply: NodeStatusReply,
    own: &BTreeSet<DiskId>,
    held: &BTreeMap<DiskId, u64>,
) {
    state.is_reachable = true;
    state.release = Some(reply.release);
    state.uptime_s = Some(reply.uptime_s);
    state.layout_version = Some(reply.layout_version);
    let shown: BTreeSet<DiskId> = reply.disks.iter().map(|disk| disk.id).collect();
    state.disks = reply
        .disks
        .into_iter()
        .map(|disk| to_state(disk, own, held))
        .collect();
    for lost in own.difference(&shown) {
        let mut disk = unknown(*lost, held);
        // A folder that cannot be opened has no id, so it may belong to this disk.
        disk.is_absent = !shown.contains(&DiskId::from_u128(0));
        disk.writes_closed = Some("the node does not have this disk".to_owned());
        state.disks.push(disk);
    }
}

fn silent(
    state: &mut NodeState,
    why: String,
    own: &BTreeSet<DiskId>,
    held: &BTreeMap<DiskId, u64>,
) {
    state.error = Some(why);
    state.disks = own.iter().map(|disk| unknown(*disk, held)).collect();
}

fn unknown(disk: DiskId, held: &BTreeMap<DiskId, u64>) -> DiskState {
    DiskState {
        id: disk.to_string(),
        is_in_layout: true,
        partitions: held.get(&disk).copied().unwrap_or(0),
        ..DiskState::default()
    }
}

fn to_state(disk: DiskStatus, own: &BTreeSet<DiskId>, held: &BTreeMap<DiskId, u64>) -> DiskState {
    DiskState {
        id: disk.id.to_string(),
        is_in_layout: own.contains(&disk.id),
        partitions: held.get(&disk.id).copied().unwrap_or(0),
        writes_closed: disk.writes_closed,
        rows: disk.rows,
        chunks: disk.chunks,
        live_bytes: disk.live_bytes,
        garbage_bytes: disk.garbage_bytes,
        free_bytes: disk.free_bytes,
        total_bytes: disk.total_bytes,
        missing_chunks: disk.missing_chunks,
        recovery: disk.recovery,
        ..DiskState::default()
    }
}

fn sets(members: &Members) -> Vec<&[Member]> {
    match members {
        Members::Stable(members) => vec![members],
        Members::Joint { old, new } => vec![old, new],
    }
}

fn partitions_by_disk(layout: &Layout) -> BTreeMap<DiskId, u64> {
    let mut held = BTreeMap::new();
    for row in &layout.rows {
        let members = sets(&row.members).concat();
        let disks: BTreeSet<u16> = members.iter().map(|member| member.disk).collect();
        for disk in disks {
            if let Some(entry) = layout.disks.get(usize::from(disk)) {
                *held.entry(entry.id).or_insert(0) += 1;
            }
        }
    }
    held
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::id::{ClusterId, Epoch};
    use ringfort_ring::layout::{DiskEntry, NodeEntry, Row};

    fn layout() -> Layout {
        let member = |disk| Member {
            disk,
            joined: Epoch(1),
        };
        let row = |disks: &[u16]| Row {
            epoch: Epoch(1),
            members: Members::Stable(disks.iter().map(|disk| member(*disk)).collect()),
        };
        let node = |number: u16| {
            NodeEntry::new(
                NodeId::from_u128(u128::from(number)),
                format!("n{number}"),
                format!("127.0.0.1:{number}"),
                String::new(),
            )
        };
        let disk =
            |number: u16| DiskEntry::new(DiskId::from_u128(u128::from(number) + 10), number, 1);
        Layout {
            nodes: (0..4).map(node).collect(),
            disks: (0..4).map(disk).collect(),
            rows: vec![
                row(&[0, 1, 2]),
                row(&[1, 2, 3]),
                row(&[2, 3, 0]),
                row(&[0, 1, 3]),
            ],
            ..Layout::new(ClusterId::from_u128(1), 3)
        }
    }

    fn reply(number: u128, closed: Option<&str>) -> (NodeId, Result<NodeStatusReply, CallError>) {
        let disk = DiskStatus {
            id: DiskId::from_u128(number + 10),
            writes_closed: closed.map(str::to_owned),
            rows: 5,
            chunks: 0,
            live_bytes: 0,
            garbage_bytes: 0,
            free_bytes: 0,
            total_bytes: 0,
            missing_chunks: 0,
            recovery: Vec::new(),
        };
        let node = NodeId::from_u128(number);
        let reply = NodeStatusReply {
            node,
            release: "x".to_owned(),
            uptime_s: 1,
            layout_version: 1,
            disks: vec![disk],
        };
        (node, Ok(reply))
    }

    #[test]
    fn partitions_are_judged_by_the_disks_that_serve() {
        let down = (NodeId::from_u128(1), Err(CallError::TimedOut));
        let replies = vec![
            reply(0, None),
            down,
            reply(2, Some("a sync failed")),
            reply(3, None),
        ];
        let status = of_layout(&layout(), replies);
        let partitions = status.partitions;
        assert_eq!(
            (
                partitions.total,
                partitions.whole,
                partitions.degraded,
                partitions.without_quorum
            ),
            (4, 0, 2, 2)
        );
        assert_eq!(status.nodes[1].error.as_deref(), Some("timed out"));
        assert_eq!(status.nodes[1].disks[0].partitions, 3);
        assert!(status.nodes[0].is_reachable);
        assert_eq!(status.nodes[0].disks[0].rows, 5);
    }

    #[test]
    fn a_partition_lacks_room_once_most_of_its_disks_are_full() {
        let replies = (0..4).map(|number| reply(number, None)).collect();
        let mut status = of_layout(&layout(), replies);
        for (at, wanted) in [(0, 0), (1, 2), (2, 4)] {
            status.nodes[at].disks[0]
                .health
                .get_or_insert_default()
                .is_full = true;
            assess_redundancy(&mut status, &layout());
            assert_eq!(status.partitions.without_room, wanted);
        }
    }

    #[test]
    fn a_disk_that_its_node_lost_is_shown_and_does_not_count() {
        let (node, mut lost) = reply(0, None);
        lost.as_mut().unwrap().disks.clear();
        let replies = vec![(node, lost), reply(1, None), reply(2, None), reply(3, None)];
        let status = of_layout(&layout(), replies);
        assert_eq!(
            (status.partitions.whole, status.partitions.degraded),
            (1, 3)
        );
        let disk = &status.nodes[0].disks[0];
        assert!(disk.is_in_layout && disk.is_absent && disk.writes_closed.is_some());
    }
}
