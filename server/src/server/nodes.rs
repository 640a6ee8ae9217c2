//! Opens the nodes of the process, and forms the first layout of them.

use super::manifest::ServerManifest;
use super::store::Store;
use crate::failure::Failure;
use crate::settings::storage::{StorageSettings, open_node};
use crate::startup::Process;
use ringfort_control::layout_store::LayoutStore;
use ringfort_ring::assign::first_layout;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
use ringfort_storage_node::assembly::OpenNode;
use ringfort_storage_node::node::Node;
use ringfort_wire::task::spawn_boxed;
use std::sync::Arc;

/// Where a node is that no other process reaches.
pub(crate) const IN_PROCESS: &str = "in-process:1";

/// A node's name, by its place among them. The one of a store has the first of the names that nodes on other machines get.
fn name(made: &ServerManifest, at: usize) -> String {
    match made.is_store {
        true => "n1".to_owned(),
        false => format!("node-{}", at + 1),
    }
}

/// Opens them side by side: one whose disk takes long holds up no other.
pub(super) async fn open(
    process: &Process,
    made: &ServerManifest,
    (ids, cluster): (&[NodeId], ClusterId),
    store: Option<&Store>,
    settings: &StorageSettings,
    layouts: &Arc<LayoutStore>,
) -> Result<Vec<OpenNode>, Failure> {
    let data = &process.plan.data;
    let mut opening = Vec::new();
    for (at, id) in ids.iter().enumerate() {
        let name = name(made, at);
        let (folder, disks) = match store {
            Some(store) => (data.to_owned(), store.disks().to_vec()),
            None => (data.join(&name), vec![data.join(&name).join("disk1")]),
        };
        let mut config = settings.node(*id, name, cluster, disks)?;
        config.awaited = store.map(Store::awaited).unwrap_or_default().to_vec();
        let node = open_node(folder, config, &process.plan, layouts);
        opening.push(spawn_boxed(node));
    }
    let mut nodes = Vec::new();
    for node in opening {
        nodes.push(node.await.map_err(Failure::failed)??);
    }
    if layouts.current().is_none() {
        all_are_open(nodes.iter().map(OpenNode::node))?;
    }
    Ok(nodes)
}

/// Refuses a first layout without one of the disks: that disk would hold no data.
fn all_are_open<'a>(mut nodes: impl Iterator<Item = &'a Arc<Node>>) -> Result<(), Failure> {
    let Some(node) = nodes.find(|node| node.failed_folders() > 0) else {
        return Ok(());
    };
    let statuses = node.disk_statuses();
    // Open disks come first.
    let failed = statuses.iter().skip(node.disks().len());
    let why: Vec<&str> = failed
        .filter_map(|disk| disk.writes_closed.as_deref())
        .collect();
    Err(Failure::failed(format!(
        "{}. The first start needs every --data folder: make it usable, or leave it out",
        why.join("; ")
    )))
}

/// The first layout, if there is none yet. `address`: where other processes reach the node, if they do.
pub(super) fn form_layout(
    layouts: &LayoutStore,
    made: &ServerManifest,
    cluster: ClusterId,
    address: Option<&str>,
    nodes: &[OpenNode],
) -> Result<(), Failure> {
    if layouts.current().is_some() {
        return Ok(());
    }
    let spec = |(at, open): (usize, &OpenNode)| NodeSpec {
        id: open.node().id(),
        name: name(made, at),
        address: address.unwrap_or(IN_PROCESS).to_owned(),
        zone: String::new(),
        disks: open
            .node()
            .disks()
            .into_iter()
            .map(|(id, capacity_bytes)| DiskSpec { id, capacity_bytes })
            .collect(),
    };
    let nodes: Vec<NodeSpec> = nodes.iter().enumerate().map(spec).collect();
    let topology = Topology {
        cluster,
        replicas: made.replicas,
        control: Topology::suggest_control(&nodes, usize::from(made.replicas)),
        nodes,
    };
    let mut layout = first_layout(&topology, made.partitions).map_err(Failure::failed)?;
    if let Some(code) = made.code {
        layout = layout.with_first_code(code).map_err(Failure::usage)?;
    }
    layouts.adopt(layout).map_err(Failure::failed)?;
    Ok(())
}
