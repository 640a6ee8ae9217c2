//! A process's transport, with its address book.

use super::delivery::Route;
use super::process::peer;
use super::{Life, Network};
use parking_lot::Mutex;
use ringfort_control::follow::AskLayout;
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::peers::follow_addresses;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::Payload;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{Delivery, GetLayoutRequest, Request, Response};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The way from one process to all others: its [`Transport`].
pub struct Line {
    network: Network,
    from: NodeId,
    life: Life,
    book: Mutex<Option<BTreeMap<NodeId, String>>>,
}

impl Network {
    /// The way from a process to all others.
    #[must_use]
    pub fn line(&self, from: NodeId, life: Life) -> Arc<Line> {
        Arc::new(Line {
            network: self.clone(),
            from,
            life,
            book: Mutex::default(),
        })
    }
}

impl Transport for Line {
    fn is_congested(&self, node: NodeId, lane: Lane) -> bool {
        let link = self.network.state.lock().narrow_link.clone();
        link.is_some_and(|link| {
            link.is_congested((self.from, node), lane) || link.is_congested((node, self.from), lane)
        })
    }

    fn is_local(&self, _node: NodeId) -> bool {
        self.network.state.lock().is_one_process
    }

    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let route = match &*self.book.lock() {
            None => Route::Machine,
            Some(book) => Route::Node(book.get(&node).cloned()),
        };
        if matches!(&request, Request::FetchSealedChunk(it) if it.delivery == Delivery::OnlyCached)
            && !self.life.is_over()
            && let Some((service, _)) = self.network.end(node, &route)
        {
            let handled = lane.enter(|| service.handle(peer(self.from), request, payload));
            return Box::pin(async move { Ok(handled.await?) });
        }
        self.send_by((node, route), lane, request, payload, deadline)
    }
}

impl Line {
    /// Keeps its address book as a process does.
    pub(in crate::whole) fn follow_addresses(
        self: &Arc<Self>,
        layouts: &Arc<LayoutStore>,
        peers: &[String],
    ) -> BoxFuture<()> {
        let line = Arc::clone(self);
        *line.book.lock() = Some(BTreeMap::new());
        let update = move |layout: &Layout| {
            let nodes = layout.nodes.iter().map(|it| (it.id, it.address.clone()));
            *line.book.lock() = Some(nodes.collect());
        };
        Box::pin(follow_addresses(
            Arc::clone(layouts),
            peers.to_vec(),
            self.ask_layout(),
            update,
        ))
    }

    /// Asks whoever listens at an address for a newer layout.
    pub(in crate::whole) fn ask_layout(self: &Arc<Self>) -> AskLayout {
        let line = Arc::clone(self);
        Arc::new(move |address, have_version| {
            let line = Arc::clone(&line);
            Box::pin(async move {
                let node = line
                    .network
                    .state
                    .lock()
                    .ends
                    .iter()
                    .find(|it| it.address == address)
                    .map(|it| it.node);
                let node = node.ok_or("connection refused")?;
                let request = Request::GetLayout(GetLayoutRequest { have_version });
                let (to, within) = ((node, Route::Node(Some(address))), Duration::from_secs(2));
                match line
                    .send_by(to, Lane::Metadata, request, Payload::new(), within)
                    .await
                {
                    Ok((Response::GetLayout(reply), _)) => Ok((node, reply.layout)),
                    Ok(_) => Err("an answer of another kind".to_owned()),
                    Err(error) => Err(error.to_string()),
                }
            })
        })
    }

    fn send_by(
        &self,
        (node, route): (NodeId, Route),
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let (network, from, life) = (self.network.clone(), self.from, self.life.clone());
        Box::pin(async move {
            if life.is_over() {
                return std::future::pending().await;
            }
            // As over TCP, a call does not time out while its bytes move.
            network.transmit((from, node), lane, &payload).await;
            let carried = network.carry((from, node), (&route, lane), request, payload, deadline);
            let answer = timeout(deadline, carried).await;
            if let Ok(Ok((_, payload))) = &answer {
                network.transmit((node, from), lane, payload).await;
                if !payload.is_empty() {
                    *network
                        .state
                        .lock()
                        .fetched
                        .entry((from, node))
                        .or_default() += payload.len();
                }
            }
            if life.is_over() {
                return std::future::pending().await;
            }
            answer.unwrap_or(Err(CallError::TimedOut))
        })
    }
}
