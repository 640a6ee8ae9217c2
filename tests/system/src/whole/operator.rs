//! What people do for a cluster, where its documents say that nobody else does it: they give weights to disks, say how many
//! replicas there are, start a node again whose disk asks for that, and bring a disk that is out back in or exchange it.

use super::cluster::Cluster;
use super::fault::Fault;
use super::network::{Life, Line, Network, OPERATOR};
use super::node::Machine;
use super::tally;
use super::trace::Trace;
use ringfort_admin_api::change::{ChangeRequest, PostLayoutChange, WantedChange};
use ringfort_admin_api::client::AdminClient;
use ringfort_ring::change::LayoutChange;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_ring::level;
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
        let change = postcard::to_allocvec(&change).map_err(|error| error.to_string())?;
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

/// Sends one request of `layout apply --use`, for a disk that is out.
pub(super) async fn bring_in(
    admin: &AdminClient,
    disk: DiskId,
    trace: &Trace,
) -> Result<(), String> {
    let body = ChangeRequest {
        changes: vec![WantedChange::Use {
            what: disk.to_string(),
        }],
        ..ChangeRequest::default()
    };
    let changed = admin.call(PostLayoutChange { body }).await.map(drop);
    trace.note("operator", &[], || format!("--use {disk}: {changed:?}"));
    changed.map_err(|why| format!("disk {disk} does not return: {why}"))?;
    tally::note_hit(Fault::ReturningDisk);
    Ok(())
}

/// Asks once for the return of each disk that should return, and fails while one is refused.
pub(super) async fn bring_all_in(cluster: &Cluster) -> Result<(), String> {
    let mut outcome = Ok(());
    for disk in returning(cluster) {
        outcome = outcome.and(bring_in(&cluster.admin(0), disk, &cluster.world.trace).await);
    }
    outcome
}

/// The trusted disks that are out, are still in their bays, and are allowed to return.
fn returning(cluster: &Cluster) -> Vec<DiskId> {
    let Some(layout) = cluster
        .layout()
        .filter(|it| it.level >= level::DISK_RETURNS)
    else {
        return Vec::new();
    };
    let may_return = |id: &DiskId| {
        layout
            .disk(*id)
            .is_some_and(|(_, it)| it.standing == DiskStanding::Out && !it.is_given_up())
    };
    let engines = cluster
        .bays()
        .into_iter()
        .filter_map(|it| cluster.engine_in(it));
    let present = engines.map(|it| it.disk_id());
    present
        .filter(|it| cluster.trusted.lock().contains(it))
        .filter(may_return)
        .collect()
}

/// Sees to all disks, once: what is refused now is asked for again the next time.
///
/// # Errors
/// A node does not start, with an empty disk neither.
pub async fn look_after(cluster: &Cluster) -> Result<(), String> {
    let Some(layout) = cluster.layout() else {
        return Ok(());
    };
    let mut changes = Vec::new();
    if layout.replicas != cluster.replicas {
        changes.push(LayoutChange::SetReplicas(cluster.replicas));
    }
    let returning = returning(cluster);
    for machine in &cluster.machines {
        let mut machine = machine.lock();
        for slot in 0..machine.slots() {
            changes.extend(see_to(&mut machine, slot, &layout, &returning)?);
        }
    }
    for change in changes {
        let trace = &cluster.world.trace;
        trace.note("operator", &[], || format!("{change:?}"));
        let changed = cluster.operator.change(change).await;
        trace.note("operator", &[], || format!("{changed:?}"));
    }
    Ok(())
}

/// Returns what a disk needs of the layout, and does what it needs of its machine.
fn see_to(
    machine: &mut Machine,
    slot: usize,
    layout: &Layout,
    returning: &[DiskId],
) -> Result<Vec<LayoutChange>, String> {
    let Some(running) = &machine.running else {
        return Ok(Vec::new());
    };
    let present = running.node.disks();
    let Some((own, engine)) = machine.engine_at(slot).map(|it| (it.disk_id(), it.stats())) else {
        return Ok(Vec::new());
    };
    let Some((_, entry)) = layout.disk(own) else {
        return Ok(Vec::new());
    };
    let returns = returning.contains(&own);
    if entry.standing == DiskStanding::Out && !returns {
        machine.crash(false);
        machine.exchange_disk_at(slot);
        return machine.start().map(|()| Vec::new());
    }
    if engine.writes_closed.is_some() && (returns || !engine.is_lost) {
        machine.crash(false);
        return machine.start().map(|()| Vec::new());
    }
    // A new disk may have come while the others could not do without the one before it.
    let before = layout.disks.iter().filter(|disk| {
        let is_gone = present.iter().all(|(id, _)| *id != disk.id);
        disk.node == entry.node && is_gone && disk.standing == DiskStanding::In
    });
    let mut changes: Vec<_> = before
        .map(|disk| LayoutChange::DiskOut { disk: disk.id })
        .collect();
    if entry.capacity_bytes != entry.size_bytes && !returns {
        changes.push(LayoutChange::SetWeight {
            disk: own,
            bytes: entry.size_bytes,
        });
    }
    Ok(changes)
}
