//! Where a process calls each node: at its address in the layout or, while it is silent there, at a `--peer` that shows its
//! certificate. Nothing is learnt from callers, and a peer's address never enters the layout this way.

use crate::follow::{AskLayout, take};
use crate::layout_store::LayoutStore;
use futures_util::future::join_all;
use ringfort_jobs::report;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const SEARCH_EVERY: Duration = Duration::from_secs(1);

/// Where a node answers, by its id and the address at which it is silent.
type Detours = BTreeMap<(NodeId, String), String>;

/// Keeps calling `update` with the newest layout, in which silent nodes have the addresses of the `peers` that answer for them.
pub async fn follow_addresses(
    layouts: Arc<LayoutStore>,
    peers: Vec<String>,
    ask: AskLayout,
    update: impl Fn(&Layout),
) {
    let (found, mut detours) = watch::channel(Detours::new());
    let searching = async {
        while !peers.is_empty() {
            let now = join_all(peers.iter().map(|it| detour(&layouts, it, &ask))).await;
            let now: Detours = now.into_iter().flatten().collect();
            if now != *found.borrow() {
                found.send_replace(now);
            }
            tokio::time::sleep(SEARCH_EVERY).await;
        }
    };
    let updating = async {
        let mut shown = layouts.subscribe();
        loop {
            if let Some(mut layout) = layouts.current() {
                for ((node, silent), peer) in detours.borrow().iter() {
                    if let Some((at, _)) = layout.node(*node).filter(|it| it.1.address == *silent) {
                        Arc::make_mut(&mut layout).nodes[at]
                            .address
                            .clone_from(peer);
                    }
                }
                update(&layout);
                report::pass_finished();
            }
            tokio::select! {
                biased;
                _ = shown.changed() => {}
                _ = detours.changed() => {}
            }
        }
    };
    tokio::join!(updating, searching);
}

/// Takes a peer's layout if it is newer, and returns the detour that leads there, if one is needed.
async fn detour(
    layouts: &Arc<LayoutStore>,
    peer: &str,
    ask: &AskLayout,
) -> Option<((NodeId, String), String)> {
    let version = layouts.current().map_or(0, |it| it.version);
    let (node, newer) = ask(peer.to_owned(), version).await.ok()?;
    take(layouts, peer, newer).await;
    let listed = layouts.current()?.node(node)?.1.address.clone();
    let is_there = listed == peer
        || ask(listed.clone(), u64::MAX)
            .await
            .is_ok_and(|it| it.0 == node);
    (!is_there).then(|| ((node, listed), peer.to_owned()))
}
