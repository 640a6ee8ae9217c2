//! The cluster's health: what the conductor sees, what nodes measure, and the conclusions drawn from both.

use super::bad_disks::bad_disks;
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::health::{ControlState, DiskHealthState, FeatureState, ReplicationState};
use ringfort_admin_api::layout::standing_name;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_admin_api::redundancy::Stranded;
use ringfort_coordinator::Coordinator;
use ringfort_doctor::stranded;
use ringfort_ring::assign::Obstacles;
use ringfort_ring::change::{LayoutChange, apply_around};
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeEntry, NodeStanding};
use ringfort_ring::level::Level;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    ClusterHealth, ClusterHealthRequest, ControlStandingReply, ControlStandingRequest, DiskFault,
    NodeCondition, NodeHealthReply, NodeHealthRequest, PingRequest, ProcessState, ReleasesRequest,
    SyncStatusRequest,
};
use ringfort_wire::release::obstacles;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A conductor's view is stale if it is this many milliseconds older than the newest.
const STALE_MS: u64 = 30_000;

/// What the nodes report.
pub(crate) struct Gathered {
    measured: BTreeMap<NodeId, Measured>,
    seen: Option<(NodeId, ClusterHealth)>,
    cut_off: Vec<NodeId>,
    processes: Vec<ProcessState>,
    faults: BTreeMap<(NodeId, DiskId), DiskFault>,
    answering: Vec<NodeId>,
    standings: BTreeMap<NodeId, ControlStandingReply>,
    stranded: Option<Stranded>,
}

struct Measured {
    reply: NodeHealthReply,
    ahead_ms: i64,
    error_ms: u64,
    horizon_ahead_ms: u64,
}

/// Asks all nodes for their measurements, and the control set for its view of the cluster.
pub(crate) async fn gather(coordinator: &Coordinator, layout: &Layout) -> Gathered {
    let measured = layout.nodes.iter().map(|node| async {
        let environment = coordinator.environment();
        let before_ms = environment.now_ms();
        let reply = coordinator.ask_node(node.id, NodeHealthRequest {}).await;
        let after_ms = environment.now_ms();
        let reply = reply.ok()?;
        let ping = coordinator.ask_node(node.id, PingRequest {}).await;
        let error_ms = after_ms.saturating_sub(before_ms).div_ceil(2);
        let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
        let ahead_ms =
            signed(reply.clock_ms).saturating_sub(signed(before_ms.saturating_add(error_ms)));
        Some((
            node.id,
            Measured {
                reply,
                ahead_ms,
                error_ms,
                horizon_ahead_ms: ping.map_or(0, |ping| ping.horizon_wait_ms),
            },
        ))
    });
    let (control, _) = layout.control_ids();
    let seen = control.iter().map(|node| async {
        let reply = coordinator.ask_node(*node, ClusterHealthRequest {}).await;
        (*node, reply)
    });
    let standings = layout.nodes.iter().map(|node| async {
        let reply = coordinator
            .ask_node(node.id, ControlStandingRequest {})
            .await;
        Some((node.id, reply.ok()?))
    });
    let (measured, seen, standings, stranded, (processes, faults)) = tokio::join!(
        futures_util::future::join_all(measured),
        futures_util::future::join_all(seen),
        futures_util::future::join_all(standings),
        find_stranded(coordinator, layout),
        coordinator.process_reports()
    );
    let standings: BTreeMap<_, _> = standings.into_iter().flatten().collect();
    let decides = |node: &NodeId| {
        let standing = standings.get(node);
        standing.is_none_or(|standing| !standing.is_lost && standing.taken.is_none())
    };
    let answering = seen.iter().filter(|(node, reply)| {
        matches!(reply, Ok(_) | Err(CallError::Refused(_))) && decides(node)
    });
    let answering = answering.map(|(node, _)| *node).collect();
    let seen = seen
        .into_iter()
        .filter_map(|(node, reply)| Some((node, reply.ok()?.seen?)));
    let measured: BTreeMap<_, _> = measured.into_iter().flatten().collect();
    let reaches_most = is_majority(layout, |node| measured.contains_key(&node));
    let hears_most = |it: &ProcessState| is_majority(layout, |id| !it.report.unheard.contains(&id));
    let deaf = processes
        .iter()
        .filter(|it| reaches_most && !hears_most(it));
    let cut_off: Vec<_> = deaf.flat_map(|it| it.report.nodes.clone()).collect();
    let (mut doubted, others): (Vec<_>, Vec<_>) = seen.partition(|it| cut_off.contains(&it.0));
    for (_, view) in &mut doubted {
        view.replication.without_quorum = 0;
    }
    Gathered {
        measured,
        seen: freshest(others).or_else(|| freshest(doubted)),
        cut_off,
        processes,
        faults,
        answering,
        standings,
        stranded,
    }
}

/// Asks all nodes whether damaged disks have left partitions without a majority.
pub async fn find_stranded(coordinator: &Coordinator, layout: &Layout) -> Option<Stranded> {
    let nodes = layout.nodes.iter();
    let asked = Vec::from_iter(nodes.map(|it| coordinator.ask_node(it.id, SyncStatusRequest {})));
    let answers = futures_util::future::join_all(asked).await;
    stranded::find(layout, &Vec::from_iter(answers.into_iter().flatten()))
}

/// Whether that holds for most of the nodes that are not out.
fn is_majority(layout: &Layout, holds: impl Fn(NodeId) -> bool) -> bool {
    let nodes = layout.nodes.iter();
    let nodes = nodes.filter(|it| it.standing != NodeStanding::Out);
    2 * nodes.clone().filter(|it| holds(it.id)).count() > nodes.count()
}

/// The view of the first conductor that is not stale. That is the acting one, if it is up.
fn freshest(seen: Vec<(NodeId, ClusterHealth)>) -> Option<(NodeId, ClusterHealth)> {
    let newest_ms = seen.iter().map(|(_, health)| health.at_ms).max()?;
    seen.into_iter()
        .find(|(_, health)| health.at_ms.saturating_add(STALE_MS) >= newest_ms)
}

impl Gathered {
    /// Adds the nodes' reports to a status.
    pub(crate) fn add_to(&self, status: &mut ClusterStatus, layout: &Layout) {
        // Members that only this process cannot reach must not make a partition count as lost.
        let is_seen = self
            .seen
            .as_ref()
            .is_some_and(|(_, it)| it.replication.without_quorum > 0);
        if let Some(stranded) = &self.stranded
            && (is_seen || stranded.missing.is_empty())
        {
            stranded::correct(stranded, &mut status.partitions);
        }
        let disks: BTreeMap<String, &DiskEntry> = layout
            .disks
            .iter()
            .map(|disk| (disk.id.to_string(), disk))
            .collect();
        let nodes: BTreeMap<String, &NodeEntry> = layout
            .nodes
            .iter()
            .map(|node| (node.id.to_string(), node))
            .collect();
        for node in &mut status.nodes {
            if let Some(entry) = nodes.get(&node.id) {
                self.add_to_node(node, entry, &disks);
                for disk in node
                    .disks
                    .iter_mut()
                    .filter(|it| it.writes_closed.is_some())
                {
                    use DiskFault::{Failed, NotMounted, Unresponsive};
                    let id = DiskId::parse(&disk.id).unwrap_or_default();
                    disk.fault = self.faults.get(&(entry.id, id)).copied();
                    disk.must_be_kept = status.partitions.without_quorum > 0
                        || !matches!(disk.fault, None | Some(Failed | NotMounted | Unresponsive));
                }
            }
            let is_lost = |disk: &DiskState| disk.standing == "out" && !disk.can_return(node);
            let lost: Vec<bool> = node.disks.iter().map(is_lost).collect();
            for (disk, _) in node
                .disks
                .iter_mut()
                .zip(lost)
                .filter(|(_, is_lost)| *is_lost)
            {
                let class = disks
                    .get(&disk.id)
                    .and_then(|it| layout.single_copies_on(it.id));
                disk.lost_class = class.map(|class| class.to_string());
            }
        }
        let name = |id: &NodeId| name_of(layout, *id);
        let (members, _) = layout.control_ids();
        status.control = ControlState {
            members: members.iter().map(name).collect(),
            answering: self.answering.iter().map(name).collect(),
            lost: self.standing_so(layout, |standing| standing.is_lost),
            recovering: self.standing_so(layout, |standing| standing.taken.is_some()),
        };
        status.processes.clone_from(&self.processes);
        status.stranded.clone_from(&self.stranded);
        status.cut_off = self.cut_off.iter().map(name).collect();
        status.bad_disks = bad_disks(&status.nodes);
        let is_new = status.is_new();
        let reason = self.waits_for(layout).or_else(|| waits_for_return(status));
        let replication = &mut status.replication;
        replication.moving = status.partitions.moving;
        replication.is_balancing_paused = layout.is_balancing_paused;
        replication.can_abort = layout.is_balancing_paused && self.can_abort(layout);
        let disks = status.nodes.iter().flat_map(|node| &node.disks);
        replication.missing_chunks = disks.map(|disk| disk.missing_chunks).sum();
        if let Some((by, seen)) = &self.seen {
            let it = &seen.replication;
            replication.seen_by = Some(name(by));
            replication.seen_ms = seen.at_ms;
            replication.partitions_short = it.partitions_short.into();
            replication.without_quorum = it.without_quorum.into();
            replication.replicas_short = it.replicas_short;
            replication.bytes_short = it.bytes_short;
            replication.since_ms = it.since_ms;
            replication.is_since_start = it.is_since_start;
            replication.bytes_per_s = it.bytes_per_s;
            replication.left_s = it.left_s;
            if !is_new {
                replication.uncompared = it.uncompared.iter().map(name).collect();
            }
            replication.differing = it.differing.iter().map(name).collect();
            replication.compared_ms = it.compared_ms;
        }
        let lacking = status
            .partitions
            .total
            .saturating_sub(status.partitions.whole);
        let (replicas, total) = (status.replicas, status.partitions.total);
        replication.has_classes = layout.classes.iter().any(|it| it.rule.replicas.is_some());
        replication.has_codes = layout.live_pools().next().is_some();
        replication.judge(replicas, total, lacking, reason.as_deref());
    }

    /// Whether an abort is sure to change something. It may keep the moves that replace absent disks.
    fn can_abort(&self, layout: &Layout) -> bool {
        let mut absent: BTreeSet<DiskId> = layout.disks.iter().map(|disk| disk.id).collect();
        for present in self.measured.values().flat_map(|it| &it.reply.disks) {
            absent.remove(&present.disk);
        }
        apply_around(layout, &LayoutChange::Abort, &Obstacles::of_overdue(absent)).is_ok()
    }

    /// The names of the nodes whose standing in the control register matches `is_so`.
    fn standing_so(
        &self,
        layout: &Layout,
        is_so: impl Fn(&ControlStandingReply) -> bool,
    ) -> Vec<String> {
        let nodes = self
            .standings
            .iter()
            .filter(|(_, standing)| is_so(standing));
        nodes.map(|(node, _)| name_of(layout, *node)).collect()
    }

    fn add_to_node(
        &self,
        node: &mut NodeState,
        entry: &NodeEntry,
        disks: &BTreeMap<String, &DiskEntry>,
    ) {
        let watch = &mut node.watch;
        standing_name(entry.standing).clone_into(&mut watch.standing);
        let seen = self.seen.as_ref().map(|(_, seen)| seen);
        let seen_node = seen.and_then(|seen| seen.nodes.iter().find(|one| one.node == entry.id));
        if let Some(seen) = seen_node {
            watch.condition = Some(seen.condition.to_string());
            watch.since_ms = seen.since_ms;
            watch.due_ms = seen.due_ms;
            watch.flaps = seen.flaps.into();
            watch.held.clone_from(&seen.held);
        }
        let measured = self.measured.get(&entry.id);
        if let Some(measured) = measured {
            watch.clock_ahead_ms = Some(measured.ahead_ms);
            watch.clock_error_ms = measured.error_ms;
            watch.horizon_ahead_ms = measured.horizon_ahead_ms;
            watch.max_clock_skew_ms = Some(measured.reply.max_clock_skew_ms);
        }
        let slow = seen.map_or(&[][..], |seen| &seen.slow);
        for disk in &mut node.disks {
            let Some(entry) = disks.get(&disk.id) else {
                continue;
            };
            disk.standing = match entry.standing {
                DiskStanding::In => "in",
                DiskStanding::Out => "out",
            }
            .to_owned();
            disk.is_given_up = entry.is_given_up();
            disk.weight_bytes = entry.capacity_bytes;
            let measures = measured.map(|measured| &measured.reply.disks);
            let measures = measures.and_then(|disks| disks.iter().find(|one| one.disk == entry.id));
            let Some(one) = measures else { continue };
            let since = slow.iter().find(|(id, _)| *id == entry.id);
            disk.free_bytes = one.free_bytes;
            disk.health = Some(DiskHealthState {
                syncs: one.syncs.into(),
                sync_median_us: one.sync_median_us,
                sync_max_us: one.sync_max_us,
                reserve_bytes: one.reserve_bytes,
                is_full: one.is_full,
                slow_since_ms: since.map(|(_, since_ms)| *since_ms),
            });
        }
    }

    /// What the repair is waiting for, per node: for it to return or be marked out, or for room for its data.
    fn waits_for(&self, layout: &Layout) -> Option<String> {
        let (_, seen) = self.seen.as_ref()?;
        let is_mending = seen.replication.left_s.is_some();
        let is_room = layout.weighted_disks() >= usize::from(layout.replicas)
            && layout.live_pools().all(|pool| layout.has_room_for(pool));
        let holders = layout.nodes.iter().filter(|node| layout.is_holder(node.id));
        let waits = holders.filter_map(|node| {
            let name = &node.name;
            let watch = seen.nodes.iter().find(|watch| watch.node == node.id)?;
            let is_away = matches!(watch.condition, NodeCondition::Down | NodeCondition::Suspect);
            match (node.standing, &watch.held, watch.due_ms) {
                (NodeStanding::Out, ..) if !is_mending && !is_room => Some(format!(
                    "{name} is out, and no disk in use is left to take its data: bring it back, or use another node \
                     (`ringfort doctor` says how)."
                )),
                (NodeStanding::Out, ..) => None,
                _ if !is_away => None,
                (NodeStanding::Maintenance, ..) => Some(format!(
                    "{name} is down for maintenance: its data is not rebuilt elsewhere."
                )),
                (NodeStanding::In, Some(held), _) => {
                    Some(format!("{name} is down, but its data is not rebuilt elsewhere: {held}."))
                }
                (NodeStanding::In, None, Some(due_ms)) => Some(format!(
                    "{name} is down: unless it comes back, it goes out at {}.",
                    moment(due_ms)
                )),
                (NodeStanding::In, None, None) => Some(format!("{name} does not answer.")),
            }
        });
        let waits: Vec<String> = waits.collect();
        (!waits.is_empty()).then(|| waits.join(" "))
    }
}

/// Explains why partitions count as short although their disk serves.
fn waits_for_return(status: &ClusterStatus) -> Option<String> {
    let mut disks = status.disks();
    let (_, disk) = disks.find(|(node, disk)| disk.can_return(node) && disk.partitions > 0)?;
    Some(format!(
        "Disk {} serves, but does not count while it is out.",
        disk.short_id()
    ))
}

pub(crate) fn name_of(layout: &Layout, id: NodeId) -> String {
    let node = layout.nodes.iter().find(|node| node.id == id);
    node.map_or_else(|| id.to_string(), |node| node.name.clone())
}

/// The feature level, and what prevents raising it to the newest that this release supports.
pub(crate) async fn features(coordinator: &Coordinator, layout: &Layout) -> FeatureState {
    let (level, newest) = (layout.level, Level::NEWEST);
    let obstacles = if level < newest {
        let replies = coordinator.ask_all_nodes(&ReleasesRequest {}).await;
        obstacles(newest, layout, &replies)
    } else {
        Vec::new()
    };
    FeatureState {
        level: level.0,
        newest: newest.0,
        obstacles,
    }
}

/// How many replicas would be created if balancing were not paused. This takes a second for a large layout.
pub(crate) async fn paused_moves(layout: &Arc<Layout>) -> Option<u64> {
    if !layout.is_balancing_paused {
        return None;
    }
    let layout = Arc::clone(layout);
    let counted = spawn_blocking(move || ringfort_ring::plan::paused_moves(&layout));
    counted.await.ok()
}

/// Rows and chunks that replicas missed while this process wrote.
pub(crate) fn hints_waiting(coordinator: &Coordinator, replication: &mut ReplicationState) {
    let (rows, chunks) = coordinator.hints_waiting();
    let wide = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    replication.hints_waiting = wide(rows).saturating_add(wide(chunks));
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::assign::first_layout;
    use ringfort_ring::id::ClusterId;
    use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
    use ringfort_wire::message::NodeWatch;

    fn seen(at_ms: u64) -> ClusterHealth {
        ClusterHealth {
            at_ms,
            ..ClusterHealth::default()
        }
    }

    #[test]
    fn the_first_that_has_looked_lately_is_believed() {
        let node = |number: u128| NodeId::from_u128(number);
        let by = |seen: Vec<(NodeId, ClusterHealth)>| freshest(seen).map(|(node, _)| node);
        let late = 100_000 + STALE_MS;
        assert_eq!(by(Vec::new()), None);
        assert_eq!(
            by(vec![(node(1), seen(100_000)), (node(2), seen(late))]),
            Some(node(1))
        );
        // A conductor that hangs reports a stale view.
        assert_eq!(
            by(vec![(node(1), seen(99_999)), (node(2), seen(late))]),
            Some(node(2))
        );
    }

    /// Three nodes with one disk each. The third has this standing and condition.
    fn said(standing: NodeStanding, condition: NodeCondition, due_ms: Option<u64>) -> String {
        let node = NodeId::from_u128;
        let spec = |number: u128| NodeSpec {
            id: node(number),
            name: format!("n{number}"),
            address: "127.0.0.1:1".to_owned(),
            zone: String::new(),
            disks: vec![DiskSpec {
                id: DiskId::from_u128(number),
                capacity_bytes: 1,
            }],
        };
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas: 3,
            nodes: (1..=3).map(spec).collect(),
            control: vec![node(1)],
        };
        let mut layout = first_layout(&topology, 4).unwrap();
        layout.nodes[2].standing = standing;
        let mut health = seen(1);
        health.nodes.push(NodeWatch {
            node: node(3),
            condition,
            since_ms: 0,
            due_ms,
            flaps: 1,
            held: None,
        });
        let gathered = Gathered {
            measured: BTreeMap::new(),
            seen: Some((node(1), health)),
            cut_off: Vec::new(),
            processes: Vec::new(),
            faults: BTreeMap::new(),
            answering: Vec::new(),
            standings: BTreeMap::new(),
            stranded: None,
        };
        gathered.waits_for(&layout).unwrap_or_default()
    }

    #[test]
    fn mending_waits_for_who_is_away_or_for_a_place() {
        let (down, due_ms) = (NodeCondition::Down, Some(60_000));
        assert_eq!(
            said(NodeStanding::In, down, due_ms),
            "n3 is down: unless it comes back, it goes out at 1970-01-01T00:01:00Z."
        );
        assert_eq!(
            said(NodeStanding::Maintenance, down, due_ms),
            "n3 is down for maintenance: its data is not rebuilt elsewhere."
        );
        assert_eq!(
            said(NodeStanding::Out, down, due_ms),
            "n3 is out, and no disk in use is left to take its data: bring it back, or use another node (`ringfort doctor` \
             says how)."
        );
        assert_eq!(said(NodeStanding::In, NodeCondition::Returning, due_ms), "");
    }
}
