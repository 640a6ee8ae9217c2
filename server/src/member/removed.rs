//! A node or gateway that was removed from the cluster says so: it keeps running, but gets no requests.

use crate::listen::ReadinessCheck;
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::service::REVOKED;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Why it is not ready.
pub(crate) const REASON: &str = "this node is not in the layout. If it was removed, stop it; to use the machine again, join \
                                 with an empty folder and a new token";
/// A node that has just joined is named within seconds.
const PATIENCE: Duration = Duration::from_secs(10);

/// Logs the removal of this process, each time that it happens. Ends when `shutdown` turns true.
pub(crate) async fn tell(
    layouts: Arc<LayoutStore>,
    node: NodeId,
    mut shutdown: watch::Receiver<bool>,
) {
    let mut shown = layouts.subscribe();
    let watching = async {
        while shown.wait_for(|layout| !names(layout, node)).await.is_ok() {
            let named = shown.wait_for(|layout| names(layout, node));
            if timeout(PATIENCE, named).await.is_ok() {
                continue;
            }
            tracing::warn!("{REASON}");
            if shown.wait_for(|layout| names(layout, node)).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = watching => {}
        _ = shutdown.wait_for(|ends| *ends) => {}
    }
}

/// `ready`, unless the certificate of this process is revoked.
pub(crate) fn unless_revoked(
    layouts: &Arc<LayoutStore>,
    id: NodeId,
    ready: ReadinessCheck,
) -> ReadinessCheck {
    let layouts = Arc::clone(layouts);
    Arc::new(move || {
        if layouts.current().is_some_and(|it| it.revoked.contains(&id)) {
            return Box::pin(std::future::ready((false, REVOKED.to_owned())));
        }
        ready()
    })
}

/// Whether a layout names a node; before there is one, none lacks it.
fn names(layout: &Option<Arc<Layout>>, node: NodeId) -> bool {
    layout
        .as_ref()
        .is_none_or(|layout| layout.node(node).is_some())
}
