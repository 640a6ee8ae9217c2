//! Whether a storage node is ready.

use crate::listen::ReadinessCheck;
use crate::member::removed;
use ringfort_gateway::Gateway;
use ringfort_storage_node::node::Node;
use ringfort_types::id::Payload;
use ringfort_wire::message::{PingRequest, Request, Response};
use ringfort_wire::transport::{Peer, Service as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A node is ready when it has the layout and is in it, a disk serves (where it holds partitions), and none waits for its horizon;
/// the bootstrap node also waits until the first access key is in the catalog.
pub(super) fn node_ready(
    node: &Arc<Node>,
    gateway: &Arc<Gateway>,
    owes_key: &Arc<AtomicBool>,
) -> ReadinessCheck {
    let shared = (Arc::clone(node), Arc::clone(gateway), Arc::clone(owes_key));
    Arc::new(move || {
        let (node, gateway, owes_key) = shared.clone();
        Box::pin(async move {
            if gateway.is_draining() {
                return (false, "shutting down".to_owned());
            }
            let asked = node.handle(
                Peer::Node(node.id()),
                Request::Ping(PingRequest {}),
                Payload::new(),
            );
            let ping = match asked.await {
                Ok((Response::Ping(ping), _)) => ping,
                Ok(_) => return (false, "the node's answer is malformed".to_owned()),
                Err(error) => return (false, error.to_string()),
            };
            if ping.layout_version == 0 {
                return (
                    false,
                    "the cluster has not formed yet: not all nodes have joined".to_owned(),
                );
            }
            let layout = gateway.coordinator().layout();
            if layout
                .as_ref()
                .is_some_and(|layout| layout.node(node.id()).is_none())
            {
                return (false, removed::REASON.to_owned());
            }
            if let Some(advice) = node.arrival_advice() {
                return (false, advice);
            }
            let holds_some = layout.is_none_or(|layout| layout.is_holder(node.id()));
            if ping.serving.is_empty() && holds_some {
                return (false, "no disk takes writes".to_owned());
            }
            if ping.is_behind_horizon() {
                return (
                    false,
                    format!("writes are accepted again in {} ms", ping.horizon_wait_ms),
                );
            }
            if owes_key.load(Ordering::Relaxed) {
                return (
                    false,
                    "waiting for a quorum to create the first access key".to_owned(),
                );
            }
            (true, "ready".to_owned())
        })
    })
}

/// Ready if both are.
pub(super) fn both(first: ReadinessCheck, second: ReadinessCheck) -> ReadinessCheck {
    Arc::new(move || {
        let first = first();
        let second = Arc::clone(&second);
        Box::pin(async move {
            let (is_ready, reason) = first.await;
            if is_ready {
                second().await
            } else {
                (false, reason)
            }
        })
    })
}
