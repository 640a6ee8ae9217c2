#![allow(clippy::unwrap_used, reason = "test code")]
//! Real nodes of one disk each in one process, for the tests of repair.

use super::{GarbagePace, JoinPace, ScrubPace, SweepPace};
use crate::node::{Node, NodeConfig};
use crate::replica::DiskReplica;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_engine::EngineOptions;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::layout::{DiskEntry, Layout, NodeEntry, Row};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::environment::Environment;
use ringfort_wire::local::LocalTransport;
use std::sync::Arc;
use tokio::sync::watch;

const CLUSTER: ClusterId = ClusterId::from_u128(7);

pub(super) fn node_id(index: u16) -> NodeId {
    NodeId::from_u128(u128::from(index) + 1)
}

pub(super) struct Cluster {
    pub(super) nodes: Vec<Arc<Node>>,
    pub(super) transport: Arc<LocalTransport>,
    pub(super) layouts: watch::Sender<Option<Arc<Layout>>>,
    pub(super) coordinator: Arc<Coordinator>,
    /// Holds the disks `d0`, `d1`, ...
    pub(super) folder: tempfile::TempDir,
}

impl Cluster {
    /// Opens `count` nodes and a coordinator that reaches them. They have no layout yet.
    pub(super) async fn open(
        count: u16,
        environment: &Environment,
        options: CoordinatorOptions,
        configure: impl Fn(u16, &mut NodeConfig),
    ) -> Self {
        ringfort_ring::invariant::enable();
        let folder = tempfile::tempdir().unwrap();
        let (layouts, shown) = watch::channel(None);
        let transport = LocalTransport::new();
        let mut nodes = Vec::new();
        for index in 0..count {
            let mut config = NodeConfig {
                id: node_id(index),
                name: format!("n{index}"),
                cluster: CLUSTER,
                disks: vec![folder.path().join(format!("d{index}"))],
                awaited: Vec::new(),
                index_dir: None,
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
            let (environment, shown) = (environment.clone(), shown.clone());
            let opened = spawn_blocking(|| Node::open(config, environment, shown));
            let node = opened.await.unwrap().unwrap();
            node.confirm_disks_for_test();
            transport.insert(node.id(), Arc::clone(&node) as _);
            nodes.push(node);
        }
        let coordinator = Coordinator::new(transport.clone(), shown, environment.clone(), options);
        Self {
            nodes,
            transport,
            layouts,
            coordinator: Arc::new(coordinator),
            folder,
        }
    }

    pub(super) fn disk(&self, index: u16) -> &DiskReplica {
        self.nodes[usize::from(index)].disks_open()[0]
    }

    pub(super) fn disks(&self) -> Vec<DiskReplica> {
        let disks = self.nodes.iter().map(|node| node.disks_open()[0].clone());
        disks.collect()
    }

    /// Makes a node reachable again.
    pub(super) fn wake(&self, index: u16) {
        let node = Arc::clone(&self.nodes[usize::from(index)]);
        self.transport.insert(node_id(index), node as _);
    }

    /// A valid layout of these nodes, with three replicas.
    pub(super) fn layout_of(&self, version: u64, rows: Vec<Row>) -> Arc<Layout> {
        let mut layout = Layout {
            version,
            rows,
            ..Layout::new(CLUSTER, 3)
        };
        for (index, node) in (0_u16..).zip(&self.nodes) {
            let entry =
                NodeEntry::new(node.id(), format!("n{index}"), String::new(), String::new());
            layout.nodes.push(entry);
            let disk = node.disks_open()[0].id();
            layout.disks.push(DiskEntry::new(disk, index, 1));
        }
        layout.check().unwrap();
        Arc::new(layout)
    }

    /// Applies the layout on all disks, and then in the coordinator.
    pub(super) async fn take_in_all(&self, layout: &Arc<Layout>) {
        for disk in self.disks() {
            disk.adopt_layout(layout).await.unwrap();
        }
        self.layouts.send_replace(Some(Arc::clone(layout)));
    }
}

/// Corrupts the record header of the chunk whose bytes are all 7. Exactly one file in the disk's folder must hold that chunk.
#[allow(clippy::disallowed_methods, reason = "the test damages a segment")]
pub(crate) fn rot_head_of_sevens(folder: &std::path::Path) {
    use std::os::unix::fs::FileExt as _;
    let mut damaged = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            continue;
        }
        let bytes = std::fs::read(&path).unwrap();
        if let Some(data) = bytes.windows(64).position(|it| it == [7; 64]) {
            let head = bytes[..data].windows(4).rposition(|it| it == b"RFr1");
            let file = std::fs::File::options().write(true).open(&path).unwrap();
            file.write_all_at(b"x", head.unwrap() as u64).unwrap();
            damaged += 1;
        }
    }
    assert_eq!(damaged, 1);
}
