//! Raises a store from an older feature level to [`Level::OLDEST`], the lowest at which this release serves.
//!
//! Until then, a process runs only the control plane: its disks stay closed, and its coordinator sees no layout. So the old release
//! can still open the store. The raise is an ordinary change of the layout, so a crash only repeats it.
//!
//! A majority of the control set suffices, or a degraded store would never open. A silent node may still run an old release. That is
//! safe, because no process of this release talks to it: it stays on the far side of a partition until it is upgraded.

use crate::layout_store::LayoutStore;
use crate::plane::{ControlError, ControlPlane};
use futures_util::future::join_all;
use ringfort_ring::change::{LayoutChange, apply};
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
use ringfort_wire::message::ReleasesRequest;
use ringfort_wire::release::older_release;
use ringfort_wire::transport::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const AGAIN_AFTER: Duration = Duration::from_millis(500);
/// Separates the advice from the error behind it.
const LAST_ERROR: &str = " The last try failed: ";
/// How a full file system and a used-up quota end an error. Other nodes send theirs as text.
const NO_ROOM: [&str; 2] = ["(os error 28)", "(os error 122)"];

/// Raises the store if its layout is old, and then ends. Meanwhile, `obstacle` says what an operator must do.
pub fn raise_old_store(
    plane: ControlPlane,
    layouts: Arc<LayoutStore>,
    obstacle: watch::Sender<String>,
    mut stops: watch::Receiver<bool>,
) -> BoxFuture<()> {
    Box::pin(async move {
        tokio::select! {
            biased;
            _ = stops.wait_for(|ends| *ends) => {}
            () = keep_trying(&plane, &layouts, &obstacle) => {}
        }
    })
}

async fn keep_trying(
    plane: &ControlPlane,
    layouts: &LayoutStore,
    obstacle: &watch::Sender<String>,
) {
    drop(layouts.subscribe().wait_for(Option::is_some).await);
    while let Some(layout) = layouts.current().filter(|it| it.needs_raise()) {
        let Err(why) = try_to_raise(plane, &layout).await else {
            return;
        };
        // The error's own words change from try to try, which is no reason for another line.
        if obstacle.borrow().split(LAST_ERROR).next() != why.split(LAST_ERROR).next() {
            tracing::warn!(
                "cannot raise the store to feature level {} yet: {why}",
                Level::OLDEST
            );
        }
        obstacle.send_replace(why);
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// Fails with advice for the operator.
pub(crate) async fn try_to_raise(plane: &ControlPlane, layout: &Layout) -> Result<(), String> {
    // An old node that answers shows that somebody upgrades one process at a time. They can still go back.
    let asked = layout.nodes.iter().map(|node| async {
        let reply = plane.call(node.id, ReleasesRequest {}).await;
        let release = older_release(Level::OLDEST, &reply)?;
        Some(format!("{} is {release}", node.name))
    });
    let old_nodes = Vec::from_iter(join_all(asked).await.into_iter().flatten());
    if !old_nodes.is_empty() {
        return Err(format!(
            "{}. Stop all nodes and gateways, and upgrade the cluster as a whole",
            old_nodes.join(", ")
        ));
    }

    let raise = LayoutChange::SetLevel(Level::OLDEST);
    let raised = plane.update(|it| it.needs_raise().then(|| apply(it, &raise)).transpose());
    match raised.await {
        Ok(raised) => {
            tracing::info!(from = %layout.level, to = %raised.level, "raised the store's feature level");
            Ok(())
        }
        Err(error) if NO_ROOM.iter().any(|it| error.to_string().contains(it)) => Err(format!(
            "a data folder is full. Free 1 MiB on its file system, but delete none of the store's files.{LAST_ERROR}{error}"
        )),
        Err(error @ (ControlError::NoQuorum(_) | ControlError::OutcomeUnknown(_))) => {
            let control = layout.control_ids().0.into_iter();
            let names = Vec::from_iter(control.map(|it| crate::recover::name(layout, it)));
            Err(format!(
                "a majority of the control set ({}) must run this release. Start those nodes. If they are lost for good, run \
                 `ringfort unsafe-recover`; after `ringfort cluster restore`, add --restored.{LAST_ERROR}{error}",
                names.join(", ")
            ))
        }
        Err(error) => Err(error.to_string()),
    }
}
