//! Builds the status that a node would gather in a modelled store. The product draws all conclusions from it.

use crate::conductor::NOW_MS;
use crate::truth::Truth;
use crate::world::{Condition, DISK_BYTES, MEMBER_BYTES, RESERVE_BYTES, World};
use ringfort_admin_api::health::{ControlState, DiskHealthState, NodeWatchState};
use ringfort_admin_api::layout::standing_name;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_admin_api::redundancy::{DiskBacklogState, RepairProgress};
use ringfort_doctor::{assessment, margin, stranded};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{DiskEntry, DiskStanding, NodeEntry, Row};
use ringfort_ring::liveness::Liveness;
use ringfort_wire::message::{DiskFault, ProcessReport, ProcessState, S3Report, SyncStatusReply};
use std::sync::Arc;

impl World {
    pub(crate) fn status(&self, observer: NodeId, truth: &Truth) -> ClusterStatus {
        let layout = &self.layout;
        let is_heard = |node: &NodeId| self.reaches(observer, *node);
        let control = layout.control_ids().0;
        let answering = Vec::from_iter(control.iter().copied().filter(is_heard));
        let cut_off = self
            .nodes()
            .filter(is_heard)
            .filter(|it| self.hears_most(observer) && !self.hears_most(*it));
        let cut_off = Vec::from_iter(cut_off);
        let conductor = answering
            .iter()
            .copied()
            .min_by_key(|it| cut_off.contains(it));
        let liveness = conductor.map(|it| self.detect(it).0);
        let names = |nodes: &[NodeId]| Vec::from_iter(nodes.iter().map(|it| self.name(*it)));

        let mut status = ClusterStatus {
            cluster_id: Some(layout.cluster.to_string()),
            era: layout.era.0,
            layout_version: layout.version,
            layout: Some(Arc::new(layout.clone())),
            replicas: layout.replicas,
            nodes: layout
                .nodes
                .iter()
                .map(|it| self.node_state(it, is_heard(&it.id), liveness.as_ref()))
                .collect(),
            at_ms: NOW_MS,
            control: ControlState {
                members: names(&control),
                answering: names(&answering),
                ..ControlState::default()
            },
            cut_off: names(&cut_off),
            processes: self
                .nodes()
                .filter(is_heard)
                .map(|it| self.process(it))
                .collect(),
            ..ClusterStatus::default()
        };
        self.add_disks(&mut status);
        margin::count_partitions(&mut status, layout);
        if let Some(conductor) = conductor {
            self.add_shortage(&mut status, conductor, truth);
        }
        if !self.ended.is_empty() {
            status.stranded = stranded::find(layout, &[self.sync_status(observer)]);
        }
        if let Some(found) = &status.stranded
            && (status.replication.without_quorum > 0 || found.missing.is_empty())
        {
            stranded::correct(found, &mut status.partitions);
        }

        let counts = &status.partitions;
        for disk in status.nodes.iter_mut().flat_map(|it| &mut it.disks) {
            disk.must_be_kept = disk.writes_closed.is_some() && counts.without_quorum > 0;
        }
        status.replication.moving = counts.moving;
        status.replication.has_codes = !layout.pools.is_empty();
        status.replication.judge(
            layout.replicas,
            counts.total,
            counts.total - counts.whole,
            None,
        );
        assessment::assess_redundancy(&mut status, layout);
        // The model's pools have few partitions on purpose.
        for storage in &mut status.capacity.bodies {
            storage.is_outgrown = false;
        }
        status
    }

    fn hears_most(&self, node: NodeId) -> bool {
        let nodes = self
            .layout
            .nodes
            .iter()
            .filter(|it| standing_name(it.standing) != "out");
        2 * nodes.clone().filter(|it| self.reaches(node, it.id)).count() > nodes.count()
    }

    fn node_state(
        &self,
        node: &NodeEntry,
        is_heard: bool,
        liveness: Option<&Liveness>,
    ) -> NodeState {
        let seen = liveness.and_then(|it| it.node(node.id));
        let is_stalled = self.is_slow && self.layout.rows.iter().any(Row::is_joint);
        NodeState {
            id: node.id.to_string(),
            name: node.name.clone(),
            address: node.address.clone(),
            zone: node.zone.clone(),
            is_reachable: is_heard,
            error: (!is_heard).then(|| "timed out".to_owned()),
            uptime_s: is_heard.then_some(86_400),
            layout_version: is_heard.then_some(self.layout.version),
            watch: NodeWatchState {
                standing: standing_name(node.standing).to_owned(),
                condition: seen.map(|it| format!("{:?}", it.health).to_lowercase()),
                since_ms: seen.map_or(0, |it| it.since_ms),
                due_ms: seen.and_then(|it| it.due_ms),
                held: seen.and_then(|it| it.held).map(|it| it.to_string()),
                ..NodeWatchState::default()
            },
            repair: is_heard.then(|| RepairProgress {
                has_caught_up: true,
                sweep_every_s: 60,
                moves_idle_s: is_stalled.then_some(1_000),
                ..RepairProgress::default()
            }),
            ..NodeState::default()
        }
    }

    fn add_disks(&self, status: &mut ClusterStatus) {
        let mut partitions = vec![0; self.layout.disks.len()];
        for member in self.layout.rows.iter().flat_map(Row::holders) {
            partitions[usize::from(member.disk)] += 1;
        }
        let live_bytes = self.live_bytes();
        for (at, entry) in self.layout.disks.iter().enumerate() {
            let node = &mut status.nodes[usize::from(entry.node)];
            let reported = node
                .is_reachable
                .then(|| self.disk_report(entry, live_bytes[at]));
            node.disks.push(DiskState {
                id: entry.id.to_string(),
                is_in_layout: true,
                partitions: partitions[at],
                standing: format!("{:?}", entry.standing).to_lowercase(),
                is_given_up: entry.is_given_up(),
                weight_bytes: entry.capacity_bytes,
                ..reported.unwrap_or_default()
            });
        }
    }

    fn disk_report(&self, entry: &DiskEntry, live_bytes: u64) -> DiskState {
        let free_bytes = self.free_bytes(entry.id, live_bytes);
        let ended = self.ended.iter().filter(|(_, it)| it.disk == entry.id);
        let open = DiskState {
            live_bytes,
            free_bytes,
            total_bytes: DISK_BYTES,
            health: Some(DiskHealthState {
                reserve_bytes: RESERVE_BYTES,
                is_full: free_bytes < RESERVE_BYTES,
                ..DiskHealthState::default()
            }),
            backlog: Some(DiskBacklogState {
                ended_in: ended
                    .map(|(partition, it)| (*partition, it.joined))
                    .collect(),
                ..DiskBacklogState::default()
            }),
            ..DiskState::default()
        };
        match self.disks[&entry.id].condition {
            Condition::Works => open,
            Condition::Hangs => DiskState {
                writes_closed: Some("it does not respond".to_owned()),
                fault: Some(DiskFault::Unresponsive),
                health: None,
                ..open
            },
            Condition::Failed => DiskState {
                writes_closed: Some("a sync failed".to_owned()),
                fault: Some(DiskFault::Failed),
                ..open
            },
            Condition::Missing => DiskState {
                writes_closed: Some("the node does not have this disk".to_owned()),
                is_absent: true,
                ..DiskState::default()
            },
        }
    }

    fn process(&self, node: NodeId) -> ProcessState {
        ProcessState {
            id: node,
            name: self.name(node),
            age_s: 0,
            report: ProcessReport {
                nodes: vec![node],
                s3: Some(S3Report {
                    has_passed: true,
                    ..S3Report::default()
                }),
                unheard: self.nodes().filter(|it| !self.reaches(node, *it)).collect(),
                ..ProcessReport::default()
            },
        }
    }

    /// Adds the conductor's count of missing copies. It counts a node that it cannot reach, as long as the others hear it.
    fn add_shortage(&self, status: &mut ClusterStatus, conductor: NodeId, truth: &Truth) {
        let mut up = truth.seen_from(conductor);
        let mut out = 0;
        for (at, disk) in self.layout.disks.iter().enumerate() {
            let is_up = status.nodes[usize::from(disk.node)]
                .watch
                .condition
                .as_deref()
                == Some("up");
            up |= u64::from(is_up && self.serves(self.node_of(disk.id), disk.id)) << at;
            out |= u64::from(disk.standing == DiskStanding::Out) << at;
        }
        let all_but = |partitions: u64| u64::from((truth.all() & !partitions).count_ones());
        let name = self.name(conductor);
        let replication = &mut status.replication;
        if !status.cut_off.contains(&name) {
            replication.without_quorum = all_but(truth.readable(up));
        }
        replication.seen_by = Some(name);
        replication.seen_ms = NOW_MS;
        replication.partitions_short = all_but(truth.whole(up & !out));
        replication.replicas_short = replication.partitions_short;
        replication.bytes_short = replication.partitions_short * MEMBER_BYTES;
    }

    /// The sum of what the nodes tell `observer` about their memberships.
    fn sync_status(&self, observer: NodeId) -> SyncStatusReply {
        let serving = self
            .layout
            .disks
            .iter()
            .filter(|it| self.serves(observer, it.id));
        let ended = self
            .ended
            .iter()
            .filter(|(_, it)| self.serves(observer, it.disk));
        SyncStatusReply {
            layout_version: self.layout.version,
            synced: Vec::new(),
            learning: Vec::new(),
            lost: ended
                .map(|(partition, it)| (it.disk, *partition, it.joined))
                .collect(),
            silent: Vec::new(),
            used: serving.map(|it| (it.id, 0)).collect(),
            closed: Vec::new(),
            horizons: Vec::new(),
            copied: 0,
            copied_bytes: 0,
        }
    }
}
