//! At startup, a disk asks the control set (the nodes that decide the layout) whether it is the newest copy of itself. It votes
//! only once that is confirmed.
//!
//! An old copy, such as a rolled-back snapshot, gives up all its votes and copies its partitions from the other disks again,
//! keeping only its chunks. If too few other disks hold its data, it changes nothing and reports the problem.

use crate::node::Node;
use crate::replica::DiskReplica;
use ringfort_ring::control::place;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Era, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_types::id::Payload;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::message::{ClaimAnswer, ClaimDisksRequest, DiskFault};
use ringfort_wire::transport::{Lane, Transport, call};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a member of the control set has to decide.
const DECIDE_WITHIN: Duration = Duration::from_secs(15);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// How many attempts may fail before a warning is logged.
const QUIET_TRIES: usize = 6;
/// The pause after a refusal that needs an operator's action.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Asks the cluster to confirm that `disk` is the newest copy of itself. Retries until the disk may vote.
pub(crate) async fn claim_disk(
    node: &Node,
    disk: &DiskReplica,
    transport: &dyn Transport,
    mut layouts: watch::Receiver<Option<Arc<Layout>>>,
) {
    let mut given_up = None;
    let mut turn = 0_usize;
    let mut was_told = false;

    loop {
        let named = layouts.wait_for(|layout| {
            let layout = layout.as_ref();
            layout.is_some_and(|layout| layout.disk(disk.id()).is_some())
        });
        let Ok(layout) = named.await.map(|layout| layout.clone()) else {
            // The layout sender is gone, so the process is ending.
            return std::future::pending().await;
        };
        let Some(layout) = layout else { continue };

        let (control, _) = layout.control_ids();
        // All disks try the nodes in the same order, so that one node can decide their claims together.
        let asked = control[turn % control.len()];
        match ask(node.id(), disk, transport, asked, given_up).await {
            Ok((confirmed_at, ClaimAnswer::Taken)) => {
                // Wait until this node has the layout that confirms the start. If a forced recovery later builds on this node's
                // layout, it then knows about the start.
                layout_from(&mut layouts, confirmed_at).await;
                if finish(disk, confirmed_at).await {
                    return;
                }
                return std::future::pending().await;
            }
            Ok((_, ClaimAnswer::Unknown)) => {
                // Try another node. One that runs an older release does not let a reinstalled node claim its predecessor's
                // disks.
                turn = turn.wrapping_add(1);
                tokio::time::sleep(PAUSE).await;
            }
            Ok((_, ClaimAnswer::OldCopy { may_begin_anew, .. })) if !may_begin_anew => {
                refuse_old_copy(disk);
                tokio::time::sleep(LONG_PAUSE).await;
            }
            Ok((
                judged_at,
                ClaimAnswer::OldCopy {
                    version, horizon, ..
                },
            )) => {
                // The disk has already given up its votes and was refused again, because another claim came first or the layout
                // has changed. Pause before repeating.
                if given_up.is_some() {
                    tokio::time::sleep(PAUSE).await;
                }
                // An old copy's own layout may lack the partitions of newer storage classes.
                let layout = layout_from(&mut layouts, judged_at).await;
                if node.is_arriving(&layout) {
                    let why = "this is an old copy of a disk, which cannot start over at a new address or in another node";
                    disk.start().refuse(DiskFault::OldCopy, why.to_owned());
                    tokio::time::sleep(LONG_PAUSE).await;
                    continue;
                }
                given_up = reset_old_copy(disk, &layout, Epoch(version), horizon).await;
                if given_up.is_none() {
                    tokio::time::sleep(LONG_PAUSE).await;
                }
            }
            Err(why) => {
                // While the nodes are starting, none may be reachable yet.
                if !was_told && turn >= QUIET_TRIES {
                    tracing::warn!(disk = %disk.id(), %why, "the control set has not confirmed a disk yet; asking again");
                    was_told = true;
                }
                turn = turn.wrapping_add(1);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Waits for the layout of this era and version, or a newer one.
async fn layout_from(
    layouts: &mut watch::Receiver<Option<Arc<Layout>>>,
    oldest: (Era, u64),
) -> Arc<Layout> {
    let newer = layouts.wait_for(|layout| layout.as_ref().is_some_and(|it| place(it) >= oldest));
    let newer = newer.await.ok().and_then(|layout| layout.clone());
    match newer {
        Some(layout) => layout,
        // The layout sender is gone, so the process is ending.
        None => std::future::pending().await,
    }
}

async fn ask(
    node: NodeId,
    disk: &DiskReplica,
    transport: &dyn Transport,
    control: NodeId,
    given_up: Option<Epoch>,
) -> Result<((Era, u64), ClaimAnswer), String> {
    let request = ClaimDisksRequest {
        node,
        claims: vec![disk.claim(given_up)],
    };
    let lane = Lane::Metadata;
    let reply = call(
        transport,
        control,
        lane,
        request,
        Payload::new(),
        DECIDE_WITHIN,
    )
    .await;
    let (reply, _) = reply.map_err(|error| error.to_string())?;
    let answer = reply.answers.into_iter().next();
    let answer = answer.ok_or_else(|| "its reply contains no answer".to_owned())?;
    Ok((reply.place, answer))
}

/// Records on the disk that its start was confirmed.
async fn finish(disk: &DiskReplica, place: (Era, u64)) -> bool {
    let own = disk.clone();
    let error = match spawn_blocking(move || own.start().finish(place)).await {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::error!(%error, disk = %disk.id(), "a disk cannot vote");
    disk.start().refuse(DiskFault::Failed, error);
    false
}

/// Makes an old copy of a disk give up every vote that it had up to layout `version`. Returns that version, or `None` on
/// failure.
async fn reset_old_copy(
    disk: &DiskReplica,
    layout: &Layout,
    version: Epoch,
    horizon: Timestamp,
) -> Option<Epoch> {
    tracing::error!(
        disk = %disk.id(),
        "this is an old copy of a disk that has run since the copy was made; ignoring its data and copying its partitions \
         from the other disks"
    );
    let partitions = layout.partition_count();
    disk.start().note_old_copy();
    match disk.give_up(partitions, version, horizon).await {
        Ok(()) => Some(version),
        Err(error) => {
            tracing::error!(%error, disk = %disk.id(), "cannot discard the data of an old copy of a disk");
            disk.start().refuse(DiskFault::Failed, error.to_string());
            None
        }
    }
}

/// Refuses to use an old copy whose partitions the other disks cannot rebuild.
fn refuse_old_copy(disk: &DiskReplica) {
    const WHY: &str = "this is an old copy of a disk that has run since the copy was made, and too few others hold \
                       its partitions to restore them: bring back its newer copy, or the other disks. If you \
                       restored a backup, stop every node and run `ringfort cluster restore` on each";
    if disk.why_out_of_service().is_none() {
        tracing::error!(disk = %disk.id(), "{WHY}");
        disk.start().refuse(DiskFault::OldCopy, WHY.to_owned());
    }
}
