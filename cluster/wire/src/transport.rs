//! How a request reaches a node: over a socket, or, within one process, by a function call.

use crate::error::{CallError, NodeError};
use crate::identity::Name;
use crate::message::{Call, Request, Response};
use crate::release::Release;
use ringfort_ring::id::NodeId;
use ringfort_types::id::Payload;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// No call takes longer than this, however slow its link is.
pub const TRANSFER_MAX: Duration = Duration::from_secs(600);

/// A boxed future.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;

/// How a call ended.
pub type Outcome = Result<(Response, Payload), CallError>;

/// Takes the outcome of a call. It may run in a connection's task, so it must be quick.
pub type Done = Box<dyn FnOnce(Outcome) + Send>;

/// The connection pool that a call uses. Repair must never starve clients, and chunks must never starve registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Lane {
    /// Small requests: registers, lists, control.
    Metadata,
    /// Chunks of clients' bodies.
    Chunks,
    /// Repair.
    Repair,
}

tokio::task_local! {
    static LANE: Lane;
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 3] = [Self::Metadata, Self::Chunks, Self::Repair];

    /// The lane of the request that is being handed to a [`Service`], or the one that this job's listings use.
    pub fn current() -> Self {
        LANE.try_with(|it| *it).unwrap_or(Self::Metadata)
    }

    /// Makes it the current lane during a call.
    pub fn enter<T>(self, call: impl FnOnce() -> T) -> T {
        LANE.sync_scope(self, call)
    }

    /// Makes it the current lane during some work.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        LANE.scope(self, work)
    }

    /// Its number on the wire, never reused.
    pub const fn number(self) -> u8 {
        match self {
            Self::Metadata => 1,
            Self::Chunks => 2,
            Self::Repair => 3,
        }
    }

    /// The lane with this number.
    pub fn of_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| lane.number() == number)
    }

    /// Its name, for logs and metrics.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}

/// Carries requests to nodes.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request and awaits its answer. The node may work on it for `deadline`, and the link may stand still for as long.
    /// Time in which the link moves data does not count, up to [`TRANSFER_MAX`].
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Outcome>;

    /// Like [`Self::send`], for a call that runs to its end whatever the caller does next.
    fn start(
        self: Arc<Self>,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
        done: Done,
    ) {
        // Even a local read needs a task: it may block on its disk, while the caller has to ask other replicas.
        tokio::spawn(async move { done(self.send(node, lane, request, payload, deadline).await) });
    }

    /// Whether calls to the node take long although data moves. Sending more, or the same again, would only slow them down.
    fn is_congested(&self, _node: NodeId, _lane: Lane) -> bool {
        false
    }

    /// Whether the node is in this process, so that a body from it crosses no network.
    fn is_local(&self, _node: NodeId) -> bool {
        false
    }
}

/// Handles requests.
pub trait Service: Send + Sync + 'static {
    /// Answers one request. Dropping the future (the caller has gone) must be safe at any point.
    fn handle(
        &self,
        peer: Peer,
        request: Request,
        payload: Payload,
    ) -> BoxFuture<Result<(Response, Payload), NodeError>>;

    /// Called when a member's network connection opens or closes, for services that track which releases take part.
    fn note_connection(&self, _caller: &ConnectedMember, _is_open: bool) {}
}

/// A member at the other end of a connection, and what it reported about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectedMember {
    /// Its identity, from its certificate.
    pub name: Name,
    /// Where it calls from.
    pub address: String,
    /// Its release.
    pub release: Release,
}

/// The caller, as authenticated by the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// A storage node: its id, from its certificate; or this process itself.
    Node(NodeId),
    /// A gateway: its id, from its certificate. It may send only some requests ([`Request::may_come_from_gateways`]).
    Gateway(NodeId),
    /// An unauthenticated caller, which may only join.
    Stranger,
}

/// Sends a typed request.
///
/// # Errors
/// As [`Transport::send`]; an answer of another kind is `Malformed`.
pub async fn call<C: Call>(
    transport: &dyn Transport,
    node: NodeId,
    lane: Lane,
    request: C,
    payload: Payload,
    deadline: Duration,
) -> Result<(C::Reply, Payload), CallError> {
    let request = request.into_request();
    typed::<C>(transport.send(node, lane, request, payload, deadline).await)
}

/// Like [`call`], on the metadata lane, for a request and an answer that carry no payload.
///
/// # Errors
/// As [`call`].
pub async fn ask_node<C: Call>(
    transport: &dyn Transport,
    node: NodeId,
    request: C,
    deadline: Duration,
) -> Result<C::Reply, CallError> {
    let request = request.into_request();
    let sent = transport.send(node, Lane::Metadata, request, Payload::new(), deadline);
    Ok(typed::<C>(sent.await)?.0)
}

/// The outcome of a typed request.
///
/// # Errors
/// The call's own; an answer of another kind is `Malformed`.
pub fn typed<C: Call>(outcome: Outcome) -> Result<(C::Reply, Payload), CallError> {
    let (response, payload) = outcome?;
    let reply = C::reply(response).ok_or_else(|| NodeError::malformed("an unexpected answer"))?;
    Ok((reply, payload))
}
