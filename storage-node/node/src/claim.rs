//! Checks at startup that a disk is not an *old copy* of itself, such as a rolled-back snapshot. An old copy may have forgotten
//! writes that it acknowledged.
//!
//! The disk sends a *claim* to the nodes that decide the layout, called the control set. It serves reads and writes only once
//! those nodes have confirmed the claim.
//!
//! An old copy leaves all its partitions, keeps only its chunks, and is refilled from the other disks. But if too few other disks
//! hold its data, it changes nothing and reports the problem.

use crate::node::Node;
use crate::replica::DiskReplica;
use futures_util::future::join_all;
use ringfort_ring::control::place;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Era, NodeId};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::message::{
    ClaimAnswer, ClaimDisksRequest, DiskFault, PinRequest, PinState, PinStatus,
};
use ringfort_wire::transport::{Transport, ask_node};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long to wait for the reply when a disk asks the cluster to confirm its start.
const DECIDE_WITHIN: Duration = Duration::from_secs(15);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// How many attempts may fail before a warning is logged.
const QUIET_TRIES: usize = 6;
/// The pause between attempts that may have to wait for an operator's action.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Asks the cluster to confirm that `disk` is not an outdated copy, such as a rolled-back snapshot. Retries until that is
/// confirmed, because the disk may not serve reads or writes before then.
pub(crate) async fn claim_disk(
    node: &Node,
    disk: &DiskReplica,
    transport: &dyn Transport,
    mut layouts: watch::Receiver<Option<Arc<Layout>>>,
) {
    let mut given_up = None;
    let mut turn = 0_usize;
    let mut was_told = false;

    // A resumed start is confirmed from the beginning.
    while !disk.start().is_resumed() {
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
        // All disks ask the nodes in the same order. Their requests then reach the same node, which can confirm them together.
        let asked = control[turn % control.len()];
        match ask(node.id(), disk, transport, asked, given_up).await {
            Ok((confirmed_at, ClaimAnswer::Taken)) => {
                // Before the disk votes, wait until this node has the layout that records the confirmation. A forced recovery
                // (`unsafe-recover`) may later continue from this node's layout, so that layout must include the disk's start.
                layout_from(&mut layouts, confirmed_at).await;
                if finish(disk, confirmed_at).await {
                    return;
                }
                return std::future::pending().await;
            }
            Ok((_, ClaimAnswer::Unknown)) => {
                // Ask the next node, because this one does not know the disk.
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
                // Pause if this is not the disk's first reset. The cluster can refuse a disk again after a reset, if another
                // claim came first or the layout has changed.
                if given_up.is_some() {
                    tokio::time::sleep(PAUSE).await;
                }
                // The reset must cover every partition, so wait for the layout in which the claim was decided. If this node was
                // rolled back too, its own layout may lack the partitions of storage classes that were added since.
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
                // Do not warn about the first few failures. They are normal while the other nodes are still starting.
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

/// Ends the backup pin that `disk` has started with, once the rest of its cluster is known to have gone on without it. Returns when
/// the disk has no such pin.
///
/// Such a pin says that the whole cluster may be a backup that has booted, so it holds all deletions. That is wrong if only this
/// disk comes from a snapshot, or has missed the pin's end. In a booted backup, the other disks have started with the pin too.
pub(crate) async fn end_outdated_pin(node: &Node, disk: &DiskReplica, transport: &dyn Transport) {
    // An old copy is refilled, so its pin is of no use even if the others still hold theirs.
    let request = match disk.start().was_old_copy() {
        true => PinRequest::ShowBooted,
        false => PinRequest::Show,
    };
    let ask = |node| ask_node(transport, node, request, DECIDE_WITHIN);
    while let Some((own, layout)) = disk.engine().booted_pin().zip(node.layout()) {
        let replies = join_all(layout.nodes.iter().map(|it| ask(it.id))).await;
        let disks = replies.into_iter().flatten().flat_map(|it| it.disks);
        let answers = BTreeMap::from_iter(disks.filter_map(|(id, pin)| Some((id, pin.ok()?))));
        let used = (layout.disks.iter()).filter(|it| it.standing != DiskStanding::Out);
        let pins = Vec::from_iter(used.map(|it| answers.get(&it.id)));

        if is_outdated(own.at_ms, request, &pins)
            && let Err(error) = disk.engine().dismiss_pin(own.at_ms).await
        {
            tracing::warn!(%error, disk = %disk.id(), "cannot end a pin that the other disks no longer have");
        }
        tokio::time::sleep(LONG_PAUSE).await;
    }
}

/// Whether most disks have gone on without the pin of `at_ms`. `pins` has each disk's answer to `request`, or `None` if it is silent.
///
/// Fewer prove nothing: a booted backup may include a disk that was copied after the pin's end.
fn is_outdated(at_ms: u64, request: PinRequest, pins: &[Option<&Option<PinStatus>>]) -> bool {
    let is_past = |pin: Option<PinStatus>| match pin {
        Some(pin) if pin.at_ms == at_ms => {
            matches!(pin.state, PinState::Released | PinState::Dismissed)
        }
        Some(pin) => pin.at_ms > at_ms,
        None => request == PinRequest::ShowBooted,
    };
    let answers = pins.iter().flatten().map(|it| **it);
    answers.filter(|it| is_past(*it)).count() * 2 > pins.len()
}

/// Waits for a layout that is at least as new as `oldest`, and returns it. Layouts are ordered first by era, which each forced
/// recovery raises, and then by version.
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
    let reply = ask_node(transport, control, request, DECIDE_WITHIN).await;
    let reply = reply.map_err(|error| error.to_string())?;
    let answer = reply.answers.into_iter().next();
    let answer = answer.ok_or_else(|| "its reply contains no answer".to_owned())?;
    Ok((reply.place, answer))
}

/// Records on the disk that the cluster has confirmed its start, in the layout whose era and version are `place`. Returns whether
/// that succeeded. If not, the disk is marked as failed.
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

/// Resets a disk that turned out to be an outdated copy, such as a rolled-back snapshot. Returns `version`, or `None` on failure.
///
/// The disk leaves all partitions that it joined in layout `version` or earlier. It is then refilled from other disks.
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

/// Takes a disk out of service because it is an outdated copy, such as a rolled-back snapshot, and too few other disks are left
/// to refill it.
fn refuse_old_copy(disk: &DiskReplica) {
    const WHY: &str = "this is an old copy of a disk that has run since the copy was made, and too few others hold \
                       its partitions to restore them: bring back its newer copy, or the other disks. If you \
                       restored a backup, stop every node and run `ringfort cluster restore` on each";
    if disk.why_out_of_service().is_none() {
        tracing::error!(disk = %disk.id(), "{WHY}");
        disk.start().refuse(DiskFault::OldCopy, WHY.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_disks_ends_a_pin() {
        let pin = |at_ms, state| {
            Some(PinStatus {
                at_ms,
                until_ms: 0,
                disks: 3,
                state,
            })
        };
        let held = Some(&pin(5, PinState::Held));
        let released = Some(&pin(5, PinState::Released));
        let newer = Some(&pin(6, PinState::Held));
        let (unpinned, silent) = (Some(&None), None);
        for (request, pins, expected) in [
            (PinRequest::Show, &[held, released, newer][..], true),
            (PinRequest::Show, &[held, released, held], false),
            (PinRequest::Show, &[held, released, silent], false),
            (PinRequest::Show, &[held, released], false),
            (PinRequest::Show, &[held, unpinned, unpinned], false),
            (PinRequest::ShowBooted, &[held, unpinned, unpinned], true),
            (PinRequest::ShowBooted, &[held, unpinned, held], false),
        ] {
            assert_eq!(is_outdated(5, request, pins), expected, "{pins:?}");
        }
    }
}
