//! Handles requests for the health of the node and the cluster, and an operator's requests to start or inspect a comparison of
//! replicas.

use crate::node::Node;
use crate::replica::DiskReplica;
use ringfort_ring::id::DiskId;
use ringfort_wire::message::{
    ClusterHealthReply, DiskHealth, NodeHealthReply, RepairStatusReply, StartRepairReply,
};
use std::time::Duration;

pub(super) fn node_health(node: &Node) -> NodeHealthReply {
    NodeHealthReply {
        clock_ms: node.environment().now_ms(),
        max_clock_skew_ms: node.max_clock_skew_ms(),
        disks: responsive_disks(node),
        compared: node.sweep_board().compared(),
    }
}

/// Returns the health of each disk that responds. Disks that are still opening, for example to rebuild their index, are included
/// too, because the cluster would otherwise treat them as absent.
fn responsive_disks(node: &Node) -> Vec<DiskHealth> {
    let opening = node.disks_opening().into_iter().map(|disk| DiskHealth {
        disk,
        ..DiskHealth::default()
    });
    let open = node.disks_open().into_iter();
    let open = open.filter(|disk| disk.engine().unavailable().is_none());
    open.map(disk_health).chain(opening).collect()
}

pub(super) fn cluster_health(node: &Node) -> ClusterHealthReply {
    ClusterHealthReply {
        seen: node.conductor_view().seen(),
    }
}

pub(super) fn start_repair(node: &Node) -> StartRepairReply {
    StartRepairReply {
        number: node.sweep_board().order(),
    }
}

pub(super) fn repair_status(node: &Node) -> RepairStatusReply {
    let statuses = node.disks_open().into_iter().map(DiskReplica::status);
    let (rows, missing) = statuses.fold((0, 0), |(rows, missing), disk| {
        (rows + disk.rows, missing + disk.missing_chunks)
    });
    node.sweep_board().status(rows, missing)
}

impl Node {
    /// Returns the health measurements of the node's open disks.
    pub fn disk_healths(&self) -> Vec<DiskHealth> {
        self.disks_open().into_iter().map(disk_health).collect()
    }

    /// Returns how many group commits (batches of writes) each open disk has made since the node started.
    pub fn commits(&self) -> Vec<(DiskId, u64)> {
        let disks = self.disks_open().into_iter();
        disks
            .map(|disk| (disk.id(), disk.engine().stats().commits))
            .collect()
    }
}

fn disk_health(disk: &DiskReplica) -> DiskHealth {
    let engine = disk.engine();
    let times = engine.sync_times();
    let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let free_bytes = engine.free_bytes();
    let reserve_bytes = engine.reserve_bytes();
    DiskHealth {
        disk: disk.id(),
        syncs: u32::try_from(times.syncs).unwrap_or(u32::MAX),
        sync_median_us: us(times.median),
        sync_max_us: us(times.longest),
        free_bytes,
        reserve_bytes,
        is_full: free_bytes < reserve_bytes,
    }
}
