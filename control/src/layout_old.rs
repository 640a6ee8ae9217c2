//! The layout as earlier formats of its file had it: read, never written.
//!
//! In the first, nobody was out, nothing was paused, and a disk's weight was its size. Up to the second, nobody kept
//! which start of a disk was its last.

use ringfort_ring::id::{ClusterId, DiskId, Epoch, Era, NodeId};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeEntry, Row};
use ringfort_ring::level::Level;
use serde::{Deserialize, Serialize};

/// The second format, in its order of fields.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LayoutV2 {
    cluster: ClusterId,
    era: Era,
    version: u64,
    replicas: u8,
    control_epoch: Epoch,
    control: Vec<u16>,
    control_before: Vec<u16>,
    is_balancing_paused: bool,
    nodes: Vec<NodeEntry>,
    disks: Vec<DiskV2>,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize, Deserialize)]
struct DiskV2 {
    id: DiskId,
    node: u16,
    capacity_bytes: u64,
    capacity_before_bytes: u64,
    size_bytes: u64,
    standing: DiskStanding,
}

impl From<LayoutV2> for Layout {
    fn from(old: LayoutV2) -> Self {
        let disk = |disk: DiskV2| DiskEntry {
            id: disk.id,
            node: disk.node,
            capacity_bytes: disk.capacity_bytes,
            capacity_before_bytes: disk.capacity_before_bytes,
            size_bytes: disk.size_bytes,
            standing: disk.standing,
            boot: None,
            given_up: Epoch(0),
        };
        Self {
            cluster: old.cluster,
            era: old.era,
            version: old.version,
            replicas: old.replicas,
            level: Level::FIRST,
            control_epoch: old.control_epoch,
            control: old.control,
            control_before: old.control_before,
            classes: Vec::new(),
            is_balancing_paused: old.is_balancing_paused,
            nodes: old.nodes,
            disks: old.disks.into_iter().map(disk).collect(),
            rows: old.rows,
        }
    }
}

/// The first format, in its order of fields.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LayoutV1 {
    cluster: ClusterId,
    era: Era,
    version: u64,
    replicas: u8,
    control_epoch: Epoch,
    control: Vec<u16>,
    nodes: Vec<NodeV1>,
    disks: Vec<DiskV1>,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize, Deserialize)]
struct NodeV1 {
    id: NodeId,
    name: String,
    address: String,
    zone: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct DiskV1 {
    id: DiskId,
    node: u16,
    capacity_bytes: u64,
}

impl From<LayoutV1> for Layout {
    fn from(old: LayoutV1) -> Self {
        Self {
            cluster: old.cluster,
            era: old.era,
            version: old.version,
            replicas: old.replicas,
            level: Level::FIRST,
            control_epoch: old.control_epoch,
            control: old.control,
            control_before: Vec::new(),
            classes: Vec::new(),
            is_balancing_paused: false,
            nodes: old
                .nodes
                .into_iter()
                .map(|node| NodeEntry::new(node.id, node.name, node.address, node.zone))
                .collect(),
            disks: old
                .disks
                .into_iter()
                .map(|disk| DiskEntry::new(disk.id, disk.node, disk.capacity_bytes))
                .collect(),
            rows: old.rows,
        }
    }
}

#[cfg(test)]
impl From<Layout> for LayoutV1 {
    fn from(layout: Layout) -> Self {
        Self {
            cluster: layout.cluster,
            era: layout.era,
            version: layout.version,
            replicas: layout.replicas,
            control_epoch: layout.control_epoch,
            control: layout.control,
            nodes: layout
                .nodes
                .into_iter()
                .map(|node| NodeV1 {
                    id: node.id,
                    name: node.name,
                    address: node.address,
                    zone: node.zone,
                })
                .collect(),
            disks: layout
                .disks
                .into_iter()
                .map(|disk| DiskV1 {
                    id: disk.id,
                    node: disk.node,
                    capacity_bytes: disk.capacity_bytes,
                })
                .collect(),
            rows: layout.rows,
        }
    }
}

#[cfg(test)]
impl From<Layout> for LayoutV2 {
    fn from(layout: Layout) -> Self {
        let disk = |disk: DiskEntry| DiskV2 {
            id: disk.id,
            node: disk.node,
            capacity_bytes: disk.capacity_bytes,
            capacity_before_bytes: disk.capacity_before_bytes,
            size_bytes: disk.size_bytes,
            standing: disk.standing,
        };
        Self {
            cluster: layout.cluster,
            era: layout.era,
            version: layout.version,
            replicas: layout.replicas,
            control_epoch: layout.control_epoch,
            control: layout.control,
            control_before: layout.control_before,
            is_balancing_paused: layout.is_balancing_paused,
            nodes: layout.nodes,
            disks: layout.disks.into_iter().map(disk).collect(),
            rows: layout.rows,
        }
    }
}
