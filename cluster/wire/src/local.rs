//! Within one process a hop is a function call: [`LocalTransport`], and [`SwitchTransport`] where some nodes are here
//! and others are not.

use crate::error::CallError;
use crate::locks::RwLock;
use crate::message::{Request, Response};
use crate::transport::{BoxFuture, Done, Lane, Peer, Service, Transport};
use ringfort_ring::id::NodeId;
use ringfort_types::id::Payload;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Carries requests to nodes of this process.
#[derive(Default)]
pub struct LocalTransport {
    nodes: RwLock<BTreeMap<NodeId, Arc<dyn Service>>>,
}

impl LocalTransport {
    /// A transport with no nodes.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Adds a node, or replaces it.
    pub fn insert(&self, node: NodeId, service: Arc<dyn Service>) {
        self.nodes.write().insert(node, service);
    }

    /// Removes a node: calls to it are then `Unreachable`.
    pub fn remove(&self, node: NodeId) {
        self.nodes.write().remove(&node);
    }

    fn get(&self, node: NodeId) -> Option<Arc<dyn Service>> {
        self.nodes.read().get(&node).cloned()
    }
}

impl Transport for LocalTransport {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let service = self.get(node);
        Box::pin(async move {
            let Some(service) = service else {
                let why = format!("node {node} is not in this process");
                return Err(CallError::Unreachable(why));
            };
            // The process itself is a member. Dropping the handler at the deadline is safe by its contract.
            let handled = lane.enter(|| service.handle(Peer::Node(node), request, payload));
            match timeout(deadline, handled).await {
                Ok(answer) => Ok(answer?),
                Err(_) => Err(CallError::TimedOut),
            }
        })
    }
}

/// Carries requests to nodes of this process by a call, and to others over the network.
pub struct SwitchTransport {
    local: Arc<LocalTransport>,
    remote: Arc<dyn Transport>,
}

impl SwitchTransport {
    /// Prefers `local`.
    pub fn new(local: Arc<LocalTransport>, remote: Arc<dyn Transport>) -> Arc<Self> {
        Arc::new(Self { local, remote })
    }

    fn route(&self, node: NodeId) -> Arc<dyn Transport> {
        match self.is_local(node) {
            true => self.local.clone(),
            false => self.remote.clone(),
        }
    }
}

impl Transport for SwitchTransport {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        self.route(node)
            .send(node, lane, request, payload, deadline)
    }

    fn start(
        self: Arc<Self>,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
        done: Done,
    ) {
        self.route(node)
            .start(node, lane, request, payload, deadline, done);
    }

    fn is_congested(&self, node: NodeId, lane: Lane) -> bool {
        self.route(node).is_congested(node, lane)
    }

    fn is_local(&self, node: NodeId) -> bool {
        self.local.nodes.read().contains_key(&node)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::testing::{Echo, ping, pong};

    const HERE: NodeId = NodeId([1; 16]);
    const THERE: NodeId = NodeId([2; 16]);
    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_node_of_this_process_is_preferred_and_others_go_over_the_network() {
        let local = LocalTransport::new();
        local.insert(HERE, Echo::shared());
        let remote = LocalTransport::new();
        remote.insert(THERE, Echo::shared());
        let switch = SwitchTransport::new(Arc::clone(&local), remote);
        for node in [HERE, THERE] {
            let payload = Payload::from_static(b"x");
            let answer = switch
                .send(node, Lane::Metadata, ping(), payload.clone(), LONG)
                .await;
            assert_eq!(answer, Ok((pong(), payload)));
        }
        local.remove(HERE);
        let answer = switch
            .send(HERE, Lane::Metadata, ping(), Payload::new(), LONG)
            .await;
        assert!(matches!(answer, Err(CallError::Unreachable(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_local_call_ends_at_its_deadline_too() {
        let local = LocalTransport::new();
        let (service, _started) = Echo::that_never_answers();
        local.insert(HERE, service);
        let answer = local
            .send(HERE, Lane::Metadata, ping(), Payload::new(), LONG)
            .await;
        assert_eq!(answer, Err(CallError::TimedOut));
    }
}
