//! Changes of the layout that people make of their own accord. [`obedient`](super::obedient) follows the printed advice.

use super::cluster::Cluster;
use super::network::{Life, Line, Network, OPERATOR};
use ringfort_ring::change::LayoutChange;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::DiskStanding;
use ringfort_types::id::Payload;
use ringfort_wire::message::{ChangeLayoutReply, ChangeLayoutRequest};
use ringfort_wire::transport::{Lane, call};
use std::sync::Arc;
use std::time::Duration;

/// How long a node has to change the layout.
const WITHIN: Duration = Duration::from_secs(10);

/// Whoever asks for changes of the layout. Clones are the same person.
#[derive(Clone)]
pub struct Operator {
    line: Arc<Line>,
    nodes: Vec<NodeId>,
}

impl Operator {
    /// One who knows these nodes.
    #[must_use]
    pub fn new(network: &Network, nodes: Vec<NodeId>) -> Self {
        let line = network.line(NodeId::from_u128(u128::from(OPERATOR)), Life::default());
        Self { line, nodes }
    }

    /// Asks one node after the other until one has changed the layout.
    ///
    /// # Errors
    /// What the last one said.
    pub async fn change(&self, change: LayoutChange) -> Result<(), String> {
        let change = postcard::to_vec(&change).map_err(|error| error.to_string())?;
        let mut last = "there is no node".to_owned();
        for node in &self.nodes {
            let request = ChangeLayoutRequest {
                change: change.clone().into(),
            };
            let (line, payload) = (self.line.as_ref(), Payload::new());
            let asked = call(line, *node, Lane::Metadata, request, payload, WITHIN);
            match asked.await {
                Ok((ChangeLayoutReply::Changed { .. }, _)) => return Ok(()),
                Ok((ChangeLayoutReply::Refused(why), _)) => last = why,
                Err(error) => last = error.to_string(),
            }
        }
        Err(last)
    }
}

pub(super) fn is_out(cluster: &Cluster, disk: DiskId) -> bool {
    let standing = cluster
        .layout()
        .and_then(|it| Some(it.disk(disk)?.1.standing));
    standing == Some(DiskStanding::Out)
}

/// Removes the disks that are gone but still have a weight, as `doctor` advises. They count as out, so the conductor would not
/// take out a further disk of a small cluster.
pub(super) async fn remove_gone_disks(cluster: &Cluster) -> Result<(), String> {
    let layout = cluster.layout().ok_or("there is no layout")?;
    let present = Vec::from_iter(
        cluster
            .bays()
            .into_iter()
            .filter_map(|it| cluster.id_in(it)),
    );
    for entry in &layout.disks {
        if entry.standing == DiskStanding::Out
            && entry.capacity_bytes > 0
            && !present.contains(&entry.id)
        {
            let removal = cluster
                .operator
                .change(LayoutChange::RemoveDisk { disk: entry.id });
            removal
                .await
                .map_err(|why| format!("disk {} cannot be removed: {why}", entry.id))?;
        }
    }
    Ok(())
}

/// Asks once for the replicas and weights that the cluster had before faults changed them.
pub(super) async fn undo_changes(cluster: &Cluster) {
    let Some(layout) = cluster.layout() else {
        return;
    };
    let mut changes = Vec::new();
    if layout.replicas != cluster.replicas {
        changes.push(LayoutChange::SetReplicas(cluster.replicas));
    }
    for engine in cluster.engines() {
        if let Some((_, entry)) = layout.disk(engine.disk_id())
            && entry.standing == DiskStanding::In
            && entry.capacity_bytes != entry.size_bytes
        {
            changes.push(LayoutChange::SetWeight {
                disk: entry.id,
                bytes: entry.size_bytes,
            });
        }
    }
    for change in changes {
        let trace = &cluster.world.trace;
        trace.note("operator", &[], || format!("{change:?}"));
        let changed = cluster.operator.change(change).await;
        trace.note("operator", &[], || format!("{changed:?}"));
    }
}
