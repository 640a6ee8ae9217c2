//! Sends a chosen layout to all nodes at once, and retries those that did not accept it until they do.
//!
//! Only the newest layout matters: a node that has it needs no earlier one. A node that has learnt it another way treats the
//! offer as old news. Bounded: offers in flight are limited, and so are retries to a node that has left the layout, because it
//! can always ask.

use futures_util::StreamExt as _;
use futures_util::stream;
use ringfort_ring::control::place;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::OfferLayoutRequest;
use ringfort_wire::transport::{Transport, ask_node};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;

/// Gives the transport the `host:port` of a node that may not be in any chosen layout yet.
pub type Introduce = Arc<dyn Fn(NodeId, &str) + Send + Sync>;

/// How many offers are in flight at once.
const AT_ONCE: usize = 16;
/// How many times a node that has left the layout is tried.
const TRIES_FOR_LEAVERS: u32 = 100;

/// Offers the newest layout to the nodes that have not accepted it yet.
pub(crate) struct Push {
    transport: Arc<dyn Transport>,
    introduce: Introduce,
    call_timeout: Duration,
    again_after: Duration,
    owed: Mutex<PendingOffers>,
    wake: Notify,
}

#[derive(Default)]
struct PendingOffers {
    layout: Option<Arc<Layout>>,
    nodes: BTreeMap<NodeId, PendingOffer>,
}

#[derive(Clone)]
struct PendingOffer {
    /// For a node that the layout does not name: its last address, and the tries left.
    left: Option<(String, u32)>,
}

impl Push {
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        introduce: Introduce,
        call_timeout: Duration,
        again_after: Duration,
    ) -> Self {
        Self {
            transport,
            introduce,
            call_timeout,
            again_after,
            owed: Mutex::default(),
            wake: Notify::new(),
        }
    }

    /// Queues a chosen layout for its nodes and those of the previous one.
    pub(crate) fn offer(&self, before: &Layout, layout: &Arc<Layout>) {
        let mut owed = self.owed.lock();
        if owed
            .layout
            .as_ref()
            .is_some_and(|known| place(known) >= place(layout))
        {
            return;
        }
        owed.layout = Some(Arc::clone(layout));
        for node in &before.nodes {
            let debt = PendingOffer {
                left: Some((node.address.clone(), TRIES_FOR_LEAVERS)),
            };
            owed.nodes.insert(node.id, debt);
        }
        for node in &layout.nodes {
            owed.nodes.insert(node.id, PendingOffer { left: None });
        }
        drop(owed);
        self.wake.notify_one();
    }

    /// Sends the queued offers, for ever. Dropping it loses offers; followers make up for that by asking.
    pub(crate) async fn run(&self) {
        loop {
            let (layout, nodes) = {
                let owed = self.owed.lock();
                (owed.layout.clone(), owed.nodes.clone())
            };
            let Some(layout) = layout.filter(|_| !nodes.is_empty()) else {
                self.wake.notified().await;
                continue;
            };
            let offers = stream::iter(nodes)
                .map(|(node, debt)| self.offer_to(node, debt, &layout))
                .buffer_unordered(AT_ONCE)
                .for_each(async |()| {});
            // A newer layout does not wait for a node that is slow to take this one.
            tokio::select! {
                () = offers => {}
                () = self.wake.notified() => continue,
            }
            if !self.owed.lock().nodes.is_empty() {
                tokio::select! {
                    () = sleep(self.again_after) => {}
                    () = self.wake.notified() => {}
                }
            }
        }
    }

    async fn offer_to(&self, node: NodeId, debt: PendingOffer, layout: &Arc<Layout>) {
        if let Some((address, _)) = &debt.left {
            (self.introduce)(node, address);
        }
        let request = OfferLayoutRequest {
            layout: Layout::clone(layout),
        };
        let outcome = ask_node(&*self.transport, node, request, self.call_timeout).await;
        let mut owed = self.owed.lock();
        if !owed
            .layout
            .as_ref()
            .is_some_and(|newest| Arc::ptr_eq(newest, layout))
        {
            return;
        }
        match outcome {
            Ok(_) => {
                owed.nodes.remove(&node);
            }
            Err(error) => {
                tracing::debug!(%node, %error, "a node does not accept the layout yet");
                match debt.left {
                    Some((_, 0 | 1)) => {
                        owed.nodes.remove(&node);
                    }
                    Some((address, tries)) => {
                        let left = Some((address, tries - 1));
                        owed.nodes.insert(node, PendingOffer { left });
                    }
                    None => {}
                }
            }
        }
    }

    /// The nodes that have not accepted the newest layout yet.
    #[cfg(test)]
    pub(crate) fn owed(&self) -> Vec<NodeId> {
        self.owed.lock().nodes.keys().copied().collect()
    }
}
