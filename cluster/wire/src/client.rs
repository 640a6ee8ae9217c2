//! The client's end: [`TcpTransport`] knows where nodes are and keeps pools of connections to them.
//!
//! Each node has separate connections for each lane, so that repair never blocks clients, and each connection carries many calls.
//! A call waits for as long as its connection moves data. Calls to an unreachable node fail at once.

mod calls;
mod connection;
mod slot;

pub use slot::Reconnect;

pub(crate) use connection::{broken, read_welcome, say_hello, too_long, unreachable};

use crate::environment::Environment;
use crate::error::CallError;
use crate::hello::CurrentEra;
use crate::identity::{Identity, Name};
use crate::link::Liveness;
use crate::locks::RwLock;
use crate::message::{Request, Response, Role};
use crate::metrics;
use crate::tls::{self, TlsError, TlsStream};
use crate::transport::{BoxFuture, Done, Lane, Outcome, Transport};
use connection::{Answer, Connection, ConnectionOptions, node_of};
use ringfort_dns::{LOOKUP_TIMEOUT, Resolver};
use ringfort_ring::id::{Era, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_types::id::{BucketId, Payload};
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use slot::{Dial, Slot};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

/// The largest payload that may overtake others.
const EXPRESS_MAX_BYTES: usize = 1024;

/// How the client behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// Calls wait at most this long for a connection, with its handshake and hello.
    pub connect_max: Duration,
    /// Heartbeats.
    pub liveness: Liveness,
    /// Attempts to reach a lost node.
    pub reconnect: Reconnect,
    /// Metadata: connections to each node, and calls in progress on each; more wait.
    pub metadata: PoolOptions,
    /// The connections and calls for chunks.
    pub chunks: PoolOptions,
    /// The connections and calls for repair.
    pub repair: PoolOptions,
}

/// How large a pool is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolOptions {
    /// Connections to one node.
    pub connections: usize,
    /// Calls in progress on one connection. One disk gets at most half of them.
    pub in_flight_max: usize,
}

impl Default for ClientOptions {
    fn default() -> Self {
        let pool = |connections, in_flight_max| PoolOptions {
            connections,
            in_flight_max,
        };
        Self {
            connect_max: Duration::from_secs(1),
            liveness: Liveness::default(),
            reconnect: Reconnect::default(),
            metadata: pool(2, 256),
            chunks: pool(2, 32),
            repair: pool(1, 16),
        }
    }
}

impl ClientOptions {
    fn pool(&self, lane: Lane) -> PoolOptions {
        match lane {
            Lane::Metadata => self.metadata,
            Lane::Chunks => self.chunks,
            Lane::Repair => self.repair,
        }
    }
}

/// Carries requests to other processes over TLS.
pub struct TcpTransport {
    identity: Name,
    tls: Arc<ClientConfig>,
    options: ClientOptions,
    environment: Environment,
    era: Arc<CurrentEra>,
    book: RwLock<AddressBook>,
    calls: Arc<metrics::Requests>,
}

#[derive(Default)]
struct AddressBook {
    /// Era and version of the newest layout seen.
    newest: Option<(Era, u64)>,
    nodes: HashMap<NodeId, Node>,
}

struct Node {
    address: Arc<str>,
    is_from_layout: bool,
    pools: Arc<[Pool; 3]>,
}

struct Pool {
    slots: Vec<Slot>,
    /// For small calls while the others are congested. It connects when it is first needed.
    express: Slot,
    next: AtomicUsize,
}

impl TcpTransport {
    /// A transport for a member. Its address book is empty.
    ///
    /// # Errors
    /// If the identity is unusable for TLS.
    pub fn new(
        identity: &Identity,
        era: Arc<CurrentEra>,
        options: ClientOptions,
        environment: Environment,
    ) -> Result<Arc<Self>, TlsError> {
        Ok(Arc::new(Self {
            identity: *identity.name(),
            tls: tls::client_config(identity)?,
            options,
            environment,
            era,
            book: RwLock::default(),
            calls: Arc::new(metrics::Requests::called()),
        }))
    }

    /// Updates the nodes' addresses, the era and the feature level from a chosen layout. A layout older than one already seen is
    /// ignored. Nodes that only an older layout named are forgotten.
    pub fn update(&self, layout: &Layout) {
        self.era.learn(layout);
        let mut book = self.book.write();
        let version = (layout.era, layout.version);
        if layout.cluster != self.identity.cluster
            || book.newest.is_some_and(|newest| newest > version)
        {
            return;
        }
        book.newest = Some(version);
        book.nodes.retain(|id, node| {
            !node.is_from_layout || layout.nodes.iter().any(|entry| entry.id == *id)
        });
        for entry in &layout.nodes {
            self.enter(&mut book, entry.id, &entry.address, true);
        }
    }

    /// Sets a node's address (`host:port`) until a layout says otherwise.
    pub fn set_address(&self, node: NodeId, address: &str) {
        self.enter(&mut self.book.write(), node, address, false);
    }

    /// Asks whichever node of the cluster answers at an address. A handshake costs far more than a call, so it uses an open
    /// connection to that address if one has room, and otherwise a dedicated one.
    pub fn ask(
        &self,
        address: &str,
        request: Request,
        deadline: Duration,
    ) -> BoxFuture<Result<(NodeId, Response), CallError>> {
        let deadline = Instant::now() + deadline;
        let open = self.open_at(address);
        let dialler = self.dialler(address, None, Lane::Metadata);
        let connect_max = self.options.connect_max;
        Box::pin(async move {
            let exchange = async {
                let (connection, node) = match open {
                    Some(open) => open,
                    None => timeout(connect_max, dialler.dial())
                        .await
                        .unwrap_or_else(|_| Err(broken("connecting took too long")))?,
                };
                let (response, _) = connection.call(request, Payload::new(), deadline).await?;
                Ok((node, response))
            };
            timeout_at(deadline, exchange)
                .await
                .unwrap_or(Err(CallError::TimedOut))
        })
    }

    /// An open metadata connection to an address that is not busy, and the node at its other end.
    fn open_at(&self, address: &str) -> Option<(Connection, NodeId)> {
        let book = self.book.read();
        let mut there = book.nodes.iter().filter(|(_, it)| *it.address == *address);
        there.find_map(|(id, node)| {
            let pool = &node.pools[Lane::Metadata as usize];
            let mut open = pool.slots.iter().filter_map(Slot::open);
            Some((pool.for_small_call(open.find(|it| !it.is_busy())?), *id))
        })
    }

    fn enter(&self, book: &mut AddressBook, id: NodeId, address: &str, is_from_layout: bool) {
        if let Some(node) = book.nodes.get_mut(&id)
            && *node.address == *address
        {
            node.is_from_layout |= is_from_layout;
            return;
        }
        let address: Arc<str> = address.into();
        let pools = Lane::ALL.map(|lane| self.pool(id, &address, lane));
        let node = Node {
            address,
            is_from_layout,
            pools: Arc::new(pools),
        };
        book.nodes.insert(id, node);
    }

    fn pool(&self, node: NodeId, address: &str, lane: Lane) -> Pool {
        let name = Name {
            id: node,
            role: Role::Node,
            cluster: self.identity.cluster,
        };
        let slot = || {
            let dialler = Arc::new(self.dialler(address, Some(name), lane));
            let connect_max = self.options.connect_max;
            let dial: Dial = Arc::new(move || {
                let dialler = Arc::clone(&dialler);
                Box::pin(async move { Ok(dialler.dial().await?.0) })
            });
            Slot::new(
                lane,
                dial,
                connect_max,
                self.options.reconnect,
                self.environment.clone(),
            )
        };
        Pool {
            slots: (0..self.options.pool(lane).connections.max(1))
                .map(|_| slot())
                .collect(),
            express: slot(),
            next: AtomicUsize::new(0),
        }
    }

    fn dialler(&self, address: &str, meant: Option<Name>, lane: Lane) -> Dialler {
        Dialler {
            address: address.to_owned(),
            meant,
            sender: self.identity,
            tls: Arc::clone(&self.tls),
            lookup_max: self.options.connect_max * 3 / 4,
            accept_max: self.options.connect_max * 2,
            options: ConnectionOptions {
                lane,
                in_flight_max: self.options.pool(lane).in_flight_max.max(1),
                liveness: self.options.liveness,
                era: Arc::clone(&self.era),
            },
        }
    }

    fn pools_of(&self, node: NodeId) -> Option<Arc<[Pool; 3]>> {
        let book = self.book.read();
        book.nodes.get(&node).map(|node| Arc::clone(&node.pools))
    }
}

impl Transport for TcpTransport {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Outcome> {
        let started = Instant::now();
        let deadline = started + deadline;
        let (pools, calls) = (self.pools_of(node), Arc::clone(&self.calls));
        Box::pin(async move {
            let asked = (request.kind(), request.name());
            let outcome = match pools {
                None => Err(CallError::Unreachable(format!(
                    "no address is known for node {node}"
                ))),
                Some(pools) => {
                    let is_small = is_small(lane, &request, &payload);
                    match pools[lane as usize]
                        .connection(lane, is_small, deadline)
                        .await
                    {
                        Ok(connection) => connection.call(request, payload, deadline).await,
                        Err(error) => Err(error),
                    }
                }
            };
            calls.note(
                asked,
                lane,
                started.elapsed(),
                metrics::outcome_of(&outcome),
            );
            outcome
        })
    }

    /// Needs no task if a connection is open.
    fn start(
        self: Arc<Self>,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
        done: Done,
    ) {
        let (pools, is_small) = (self.pools_of(node), is_small(lane, &request, &payload));
        let Some(connection) =
            pools.and_then(|pools| pools[lane as usize].open(lane, is_small).ok())
        else {
            let sent = self.send(node, lane, request, payload, deadline);
            tokio::spawn(async move { done(sent.await) });
            return;
        };
        let (asked, started) = ((request.kind(), request.name()), Instant::now());
        connection.start(&request, payload, started + deadline, move |answer| {
            let outcome = answer.and_then(Answer::decode);
            let label = metrics::outcome_of(&outcome);
            self.calls.note(asked, lane, started.elapsed(), label);
            done(outcome);
        });
    }

    fn is_congested(&self, node: NodeId, lane: Lane) -> bool {
        self.pools_of(node)
            .is_some_and(|pools| pools[lane as usize].is_congested())
    }
}

/// Whether a call carries no bulk data either way. Such calls must not queue behind inline bodies and listings on a slow link.
fn is_small(lane: Lane, request: &Request, payload: &Payload) -> bool {
    lane == Lane::Metadata
        && match request {
            Request::Read(read) => !read.wants_body || read.key.bucket == BucketId::SYSTEM,
            Request::List(_) | Request::CompareList(_) | Request::ReadParts(_) => false,
            Request::SurveyTombstones(_) | Request::NoteDeadRows(_) => false,
            _ => payload.len() <= EXPRESS_MAX_BYTES,
        }
}

impl Pool {
    fn is_congested(&self) -> bool {
        let mut open = self.slots.iter().filter_map(Slot::open);
        open.any(|connection| connection.is_congested())
    }

    /// The next connection in turn or, if that one is not open, any open one. If there is none, the slot to wait for.
    fn open(&self, lane: Lane, is_small: bool) -> Result<Connection, &Slot> {
        let slot = &self.slots[self.turn(lane)];
        let other = || self.slots.iter().find_map(Slot::open);
        let connection = slot.ready().or_else(other).ok_or(slot)?;
        Ok(if is_small {
            self.for_small_call(connection)
        } else {
            connection
        })
    }

    /// The express connection, if the usual one is congested.
    fn for_small_call(&self, usual: Connection) -> Connection {
        if usual.is_congested() {
            self.express.ready().unwrap_or(usual)
        } else {
            usual
        }
    }

    async fn connection(
        &self,
        lane: Lane,
        is_small: bool,
        deadline: Instant,
    ) -> Result<Connection, CallError> {
        match self.open(lane, is_small) {
            Ok(connection) => Ok(connection),
            Err(slot) => Box::pin(slot.connection(deadline)).await,
        }
    }

    /// Small calls on one connection share TLS records and system calls, and a connection that is never opened needs no
    /// heartbeats. So they use the first one until it is busy.
    fn turn(&self, lane: Lane) -> usize {
        let calls_per_turn = match lane {
            Lane::Metadata if self.slots[0].open().is_some_and(|it| it.is_busy()) => 128,
            Lane::Metadata => return 0,
            Lane::Chunks | Lane::Repair => 1,
        };
        self.next.fetch_add(1, Ordering::Relaxed) / calls_per_turn % self.slots.len()
    }
}

/// Makes connections to one address.
struct Dialler {
    address: String,
    /// `None`: any node of the cluster will do.
    meant: Option<Name>,
    sender: Name,
    tls: Arc<ClientConfig>,
    options: ConnectionOptions,
    /// How long to wait for DNS. Calls wait longer, so they learn the cause. A later answer serves the next attempt.
    lookup_max: Duration,
    /// How long the other machine may take to accept the TCP connection.
    accept_max: Duration,
}

impl Dialler {
    /// Cancelling drops the socket.
    async fn dial(&self) -> Result<(Connection, NodeId), CallError> {
        let server_name = self
            .meant
            .as_ref()
            .map_or_else(tls::any_node, Name::server_name);
        let addresses = resolve(&self.address, self.lookup_max).await?;
        // TCP retries ever more slowly, so a new attempt finds a returning node sooner.
        let socket = timeout(self.accept_max, TcpStream::connect(&addresses[..])).await;
        let socket = socket.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let (stream, name) =
            shake_hands(socket, &self.address, server_name, Arc::clone(&self.tls)).await?;
        let node = node_of(name)?;
        let connection =
            Connection::open(stream, name.as_ref(), &self.sender, self.options.clone()).await?;
        Ok((connection, node))
    }
}

/// A TLS connection to an address, and the name that the other end has proved.
pub(crate) async fn connect(
    address: &str,
    server_name: ServerName<'static>,
    tls: Arc<ClientConfig>,
) -> Result<(TlsStream, Option<Name>), CallError> {
    let addresses = resolve(address, LOOKUP_TIMEOUT).await?;
    let socket = TcpStream::connect(&addresses[..]).await;
    shake_hands(socket, address, server_name, tls).await
}

async fn resolve(address: &str, timeout: Duration) -> Result<Vec<SocketAddr>, CallError> {
    let parts = address.rsplit_once(':');
    let (host, port) = parts
        .and_then(|(host, port)| Some((host, port.parse().ok()?)))
        .ok_or_else(|| broken(&format!("{address}: the address has no port")))?;
    let found = Resolver::system().resolve_peer(host, port, timeout).await;
    found.map_err(|error| broken(&format!("{address}: {error}")))
}

async fn shake_hands(
    socket: std::io::Result<TcpStream>,
    address: &str,
    server_name: ServerName<'static>,
    tls: Arc<ClientConfig>,
) -> Result<(TlsStream, Option<Name>), CallError> {
    let failed = |error: std::io::Error| broken(&format!("{address}: {error}"));
    let socket = socket.map_err(failed)?;
    socket.set_nodelay(true).map_err(failed)?;
    let secured = tls::connect(socket, tls, server_name).await;
    secured.map_err(crate::foreign::explain).map_err(failed)
}

#[cfg(test)]
mod tests;
