//! Once after each start, a node tells the layout which disks it has (an extra disk, or a replacement for a lost one), and its
//! address if that has changed. The rules are in `entries` and `arrival`.

use crate::arrival::{Arrival, DiskProof};
use crate::entries::{self, FoundDisks};
use crate::layout_store::LayoutStore;
use crate::plane::ControlPlane;
use ringfort_jobs::report;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_wire::transport::BoxFuture;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// The delay between retries.
const AGAIN_AFTER: Duration = Duration::from_secs(2);

/// A move that takes longer than this is logged.
const WARN_AFTER: Duration = Duration::from_secs(5);

/// Waits until the layout names the node, and makes it name the node's disks. Ends when that is done, or when `shutdown`
/// turns true.
pub fn announce_disks(
    plane: ControlPlane,
    layouts: Arc<LayoutStore>,
    node: NodeId,
    found: FoundDisks,
    mut shutdown: watch::Receiver<bool>,
) -> BoxFuture<()> {
    Box::pin(async move {
        tokio::select! {
            () = announce(&plane, &layouts, node, &found) => {}
            _ = shutdown.wait_for(|ends| *ends) => {}
        }
    })
}

/// Returns once the layout has the node at its address, with its disks. `wanted` makes the process fetch the layout, which
/// nobody can send to it yet.
pub async fn announce_arrival(
    plane: &ControlPlane,
    layouts: &LayoutStore,
    wanted: &Notify,
    arrival: &Arrival,
    proof: &(dyn Fn(&Layout) -> DiskProof + Sync),
) {
    let next = |layout: &Layout| arrival.next(layout, proof(layout));
    let (mut shown, began, mut told) = (layouts.subscribe(), Instant::now(), String::new());
    loop {
        if let Some(layout) = layouts
            .current()
            .filter(|it| it.node(arrival.node).is_some())
        {
            let Some(advice) = arrival.advice(&layout, proof(&layout)) else {
                return;
            };
            if began.elapsed() > WARN_AFTER && advice != told {
                tracing::warn!("{advice}");
                told = advice;
            }
            wanted.notify_one();
            if next(&layout).is_some()
                && let Err(error) = plane.update(|it| Ok::<_, Infallible>(next(it))).await
            {
                report::error(error);
            }
        }
        // The proof can change without a new layout.
        let _ = timeout(AGAIN_AFTER / 4, shown.changed()).await;
    }
}

async fn announce(plane: &ControlPlane, layouts: &LayoutStore, node: NodeId, found: &FoundDisks) {
    let mut shown = layouts.subscribe();
    let named = shown.wait_for(|layout| {
        let nodes = layout.iter().flat_map(|layout| &layout.nodes);
        nodes.into_iter().any(|entry| entry.id == node)
    });
    let known = match named.await {
        Ok(layout) => layout.clone(),
        Err(_) => return,
    };
    let Some(known) = known else { return };
    let known = entries::announce(&known, node, found);
    if known.next.is_none() {
        for note in known.notes {
            tracing::error!("{note}");
            report::error(note);
        }
        return;
    }
    if found.failed > 0 {
        tracing::warn!(
            failed = found.failed,
            "cannot open some disk folders: until they can be opened or are emptied, no new disk replaces a lost one"
        );
    }
    let mut was_told = false;
    loop {
        let mut notes = Vec::new();
        let changed = plane.update(|layout| {
            let announced = entries::announce(layout, node, found);
            notes = announced.notes;
            Ok::<_, Infallible>(announced.next)
        });
        match changed.await {
            Ok(layout) => {
                for note in notes {
                    tracing::warn!(version = layout.version, "{note}");
                }
                return;
            }
            Err(error) if !was_told => {
                tracing::warn!(%error, "the layout does not contain this node's disks yet; trying again");
                report::error(error);
                was_told = true;
            }
            Err(error) => report::error(error),
        }
        sleep(AGAIN_AFTER).await;
    }
}
