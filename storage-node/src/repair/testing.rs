#![allow(clippy::unwrap_used, reason = "test code")]
//! Real nodes of one disk each in one process, for the tests of repair.

use super::{GarbagePace, JoinPace, ScrubPace, SweepPace};
use crate::engine::EngineOptions;
use crate::node::{Node, NodeConfig};
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::layout::{DiskEntry, Layout, NodeEntry, Row};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::environment::Environment;
use ringfort_wire::local::LocalTransport;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

const CLUSTER: ClusterId = ClusterId::from_u128(7);

pub(super) fn node_id(index: u16) -> NodeId {
    NodeId::from_u128(u128::from(index) + 1)
}

/// Opens `count` nodes, with the disks `d0`, `d1`, ... in `folder`, and a transport that reaches them.
pub(super) async fn open_nodes(
    count: u16,
    folder: &Path,
    environment: &Environment,
    layouts: &watch::Receiver<Option<Arc<Layout>>>,
    configure: impl Fn(u16, &mut NodeConfig),
) -> (Vec<Arc<Node>>, Arc<LocalTransport>) {
    let transport = LocalTransport::new();
    let mut nodes = Vec::new();
    for index in 0..count {
        let mut config = NodeConfig {
            id: node_id(index),
            name: format!("n{index}"),
            cluster: CLUSTER,
            disks: vec![folder.join(format!("d{index}"))],
            max_clock_skew_ms: 500,
            engine: EngineOptions {
                reserve_bytes: 0,
                ..EngineOptions::default()
            },
            sweep: SweepPace::default(),
            join: JoinPace::default(),
            scrub: ScrubPace::default(),
            garbage: GarbagePace::default(),
        };
        configure(index, &mut config);
        ringfort_control::file::create_folder(&config.disks[0]).unwrap();
        let (environment, layouts) = (environment.clone(), layouts.clone());
        let opened = spawn_blocking(|| Node::open(config, environment, layouts));
        let node = opened.await.unwrap().unwrap();
        node.take_disks_for_test();
        transport.insert(node.id(), Arc::clone(&node) as _);
        nodes.push(node);
    }
    (nodes, transport)
}

/// A valid layout of these nodes, with three replicas.
pub(super) fn layout_of(nodes: &[Arc<Node>], version: u64, rows: Vec<Row>) -> Arc<Layout> {
    let mut layout = Layout {
        version,
        rows,
        ..Layout::new(CLUSTER, 3)
    };
    for (index, node) in (0_u16..).zip(nodes) {
        let entry = NodeEntry::new(node.id(), format!("n{index}"), String::new(), String::new());
        layout.nodes.push(entry);
        let disk = node.disks_open()[0].id();
        layout.disks.push(DiskEntry::new(disk, index, 1));
    }
    layout.check().unwrap();
    Arc::new(layout)
}
