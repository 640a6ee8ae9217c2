#![allow(clippy::unwrap_used, reason = "test code")]
//! The cluster that the conductor's tests look at.

use ringfort_ring::assign::first_layout;
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

pub(super) fn node_id(number: u128) -> NodeId {
    NodeId::from_u128(number)
}

pub(super) fn disk_id(number: u128) -> DiskId {
    DiskId::from_u128(number + 100)
}

/// Nodes 1 to 5 with one disk each, and three replicas. The first three nodes are the control set.
pub(super) fn five_nodes(capacity_bytes: u64, partitions: u32) -> Layout {
    let node = |number: u128| NodeSpec {
        id: node_id(number),
        name: format!("n{number}"),
        address: format!("127.0.0.1:{number}"),
        zone: String::new(),
        disks: vec![DiskSpec {
            id: disk_id(number),
            capacity_bytes,
        }],
    };
    let topology = Topology {
        cluster: ClusterId::from_u128(7),
        replicas: 3,
        control: vec![node_id(1), node_id(2), node_id(3)],
        nodes: (1..=5).map(node).collect(),
    };
    first_layout(&topology, partitions).unwrap()
}
