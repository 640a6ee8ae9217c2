//! Once after each start, a node tells the layout which disks it has (an extra disk, or a replacement for a lost one), and its
//! address if that may change. The rules are in `entries`.

use crate::entries::{self, FoundDisks};
use crate::layout_store::LayoutStore;
use crate::plane::ControlPlane;
use ringfort_jobs::report;
use ringfort_ring::id::NodeId;
use ringfort_wire::transport::BoxFuture;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The delay between retries.
const AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Waits until the layout names the node, and makes it name the node's disks. Ends when that is done, or when `shutdown`
/// turns true.
#[must_use]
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

/// Makes the layout name a node's address, if it names another one. Ends when that is done, or when `shutdown` turns true.
#[must_use]
pub fn announce_address(
    plane: ControlPlane,
    layouts: &LayoutStore,
    node: NodeId,
    address: &str,
    mut shutdown: watch::Receiver<bool>,
) -> BoxFuture<()> {
    let known = layouts.current();
    let is_known = known.is_some_and(|known| {
        let entry = known.node(node);
        entry.is_some_and(|(_, entry)| entry.address == address)
    });
    if is_known {
        return Box::pin(std::future::ready(()));
    }
    let address = address.to_owned();
    Box::pin(async move {
        let announcing = async {
            let mut was_told = false;
            while let Err(error) = plane
                .update(|layout| entries::readdress(layout, node, &address))
                .await
            {
                report::error(&error);
                if !was_told {
                    tracing::warn!(%error, %address, "the layout does not contain this node's address yet; trying again");
                    was_told = true;
                }
                sleep(AGAIN_AFTER).await;
            }
        };
        tokio::select! {
            () = announcing => {}
            _ = shutdown.wait_for(|ends| *ends) => {}
        }
    })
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
