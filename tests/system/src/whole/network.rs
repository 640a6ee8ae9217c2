//! The network between processes: each request and each answer takes its own time, or is lost.
//!
//! What a caller sees is what `TcpTransport` would show it: no answer within the deadline, or, when the heartbeats have
//! noticed, a broken connection; in both cases the request may have been carried out. Nothing arrives twice, for that
//! transport sends nothing again, and TCP delivers once.
//!
//! Faults, each of which clients must survive without a broken promise: late and overtaken messages, lost requests, lost
//! answers, links cut in one direction or both, a process that is not there.

use super::link::NarrowLink;
use super::mutation::{Liar, Mutation};
use super::trace::Trace;
use crate::random::Random;
use parking_lot::Mutex;
use ringfort_control::follow::AskLayout;
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::peers::follow_addresses;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::Layout;
use ringfort_types::id::Payload;
use ringfort_wire::error::{CallError, NodeError};
use ringfort_wire::message::{GetLayoutRequest, LinkChunkReply, Request, Response, SPARSE_LISTING};
use ringfort_wire::transport::{BoxFuture, Lane, Peer, Service, Transport};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Whether a process still runs. Tasks that it began go on after a crash, for nobody can find them all; but nothing that
/// they say reaches anyone.
#[derive(Clone, Debug, Default)]
pub struct Life {
    is_over: Arc<AtomicBool>,
    /// The disk of its machine, which dies when the power goes in the middle of an operation.
    disk: Option<SimulatedDisk>,
}

impl Life {
    /// Of a process whose machine has a disk.
    #[must_use]
    pub fn on(disk: SimulatedDisk) -> Self {
        Self {
            disk: Some(disk),
            ..Self::default()
        }
    }

    /// The process is gone.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Whether it is.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
            || self.disk.as_ref().is_some_and(SimulatedDisk::is_down)
    }
}

/// How well messages get through.
#[derive(Clone, Copy, Debug, Default)]
pub struct Weather {
    /// Of a thousand messages, so many take long.
    pub late_permille: u64,
    /// And take so long at most, in milliseconds.
    pub late_max_ms: u64,
    /// Of a thousand messages, so many are lost.
    pub lost_permille: u64,
}

/// What happened to messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Carried {
    /// Requests sent.
    pub sent: u64,
    /// Requests and answers that did not arrive.
    pub lost: u64,
    /// Links that a member has acknowledged.
    pub linked: u64,
}

/// Whom a call is for.
#[derive(Clone)]
enum Route {
    /// Whichever node runs on that machine: people and tests need no address book.
    Machine,
    /// The node with that certificate, at this address if one is known.
    Node(Option<String>),
}

struct End {
    node: NodeId,
    address: String,
    service: Arc<dyn Service>,
    life: Life,
}

struct State {
    random: Random,
    ends: Vec<End>,
    cuts: BTreeSet<(NodeId, NodeId)>,
    weather: Weather,
    carried: Carried,
    /// The bytes of answers' payloads, by caller and node.
    fetched: BTreeMap<(NodeId, NodeId), usize>,
    liar: Liar,
    /// Requests of these names are carried out, and nobody hears of it.
    unanswered: BTreeSet<&'static str>,
    /// Requests of these names take this much longer.
    delays: BTreeMap<&'static str, Duration>,
    /// Whether listings take long, and see little.
    is_list_slow: bool,
    rows_per_page: Option<u32>,
    accept_jitter_ms: u64,
    narrow_link: Option<Arc<NarrowLink>>,
}

/// The network. Clones are the same network.
#[derive(Clone)]
pub struct Network {
    trace: Trace,
    state: Arc<Mutex<State>>,
}

/// What becomes of one request, drawn when it is sent.
#[derive(Clone, Copy, Debug)]
struct Fate {
    there: Duration,
    back: Duration,
    is_request_lost: bool,
    is_answer_lost: bool,
    /// When the caller notices that the connection is gone.
    notice: Duration,
    /// Whether the node hears that the caller has gone away.
    is_cancel_heard: bool,
    number: u64,
}

impl Network {
    /// A network in good weather, without processes.
    #[must_use]
    pub fn new(seed: u64, trace: Trace) -> Self {
        let state = State {
            random: Random::new(seed),
            ends: Vec::new(),
            cuts: BTreeSet::new(),
            weather: Weather::default(),
            carried: Carried::default(),
            fetched: BTreeMap::new(),
            liar: Liar::default(),
            unanswered: BTreeSet::new(),
            delays: BTreeMap::new(),
            is_list_slow: false,
            rows_per_page: None,
            accept_jitter_ms: 0,
            narrow_link: None,
        };
        Self {
            trace,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// A process listens from now on, until its life is over.
    pub fn listen(&self, node: NodeId, service: Arc<dyn Service>, life: Life) {
        self.listen_at(super::node::address(node), node, service, life);
    }

    /// The same at any address.
    pub(super) fn listen_at(
        &self,
        address: String,
        node: NodeId,
        service: Arc<dyn Service>,
        life: Life,
    ) {
        let ends = &mut self.state.lock().ends;
        ends.retain(|end| end.address != address);
        ends.push(End {
            node,
            address,
            service,
            life,
        });
    }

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

    /// Nothing gets from one process to the other any more; the way back stays.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.state.lock().cuts.insert((from, to));
    }

    /// The answers to requests of this name are lost from now on.
    pub fn lose_answers(&self, request: &'static str) {
        self.state.lock().unanswered.insert(request);
    }

    /// Requests of this name take longer from now on.
    pub fn delay(&self, request: &'static str, delay: Duration) {
        self.state.lock().delays.insert(request, delay);
    }

    /// A listing looks at one row a second from now on, as if there were millions of them.
    pub fn list_slowly(&self) {
        self.state.lock().is_list_slow = true;
    }

    /// Nodes end each page of a listing after this many rows.
    pub(super) fn limit_pages(&self, rows: Option<u32>) {
        self.state.lock().rows_per_page = rows;
    }

    /// Half of all Accepts take up to this much longer, so that other proposals find values on a minority.
    pub(super) fn set_accept_jitter(&self, most_ms: u64) {
        self.state.lock().accept_jitter_ms = most_ms;
    }

    /// Limits the rate of bodies between gateways and nodes, or lifts the limit.
    pub(super) fn narrow(&self, mbit_per_s: Option<u64>) {
        self.state.lock().narrow_link = mbit_per_s.map(|rate| Arc::new(NarrowLink::new(rate)));
    }

    /// All links are whole again.
    pub fn mend(&self) {
        let mut state = self.state.lock();
        state.cuts.clear();
        state.unanswered.clear();
        state.delays.clear();
        state.is_list_slow = false;
    }

    /// From now on messages get through like this.
    pub fn set_weather(&self, weather: Weather) {
        self.state.lock().weather = weather;
    }

    /// A lie that the checkers must see.
    pub fn lie(&self, lie: Mutation) {
        self.state.lock().liar = Liar::new(Some(lie));
    }

    /// What happened to messages so far.
    #[must_use]
    pub fn carried(&self) -> Carried {
        self.state.lock().carried
    }

    fn draw(&self, request: &Request) -> Fate {
        let mut state = self.state.lock();
        let (weather, jitter_ms) = (state.weather, state.accept_jitter_ms);
        let extra = state.delays.get(request.name()).copied();
        let random = &mut state.random;
        let mut delay = || {
            let is_late = random.chance(weather.late_permille);
            let most_ms = if is_late { weather.late_max_ms } else { 2 };
            Duration::from_millis(random.between(0, most_ms))
        };
        let (mut there, back) = (delay(), delay());
        there += extra.unwrap_or_default();
        if jitter_ms > 0 && matches!(request, Request::Accept(_)) && random.chance(500) {
            there += Duration::from_millis(random.between(0, jitter_ms));
        }
        let fate = Fate {
            there,
            back,
            is_request_lost: random.chance(weather.lost_permille),
            is_answer_lost: random.chance(weather.lost_permille),
            notice: Duration::from_millis(random.between(2_000, 2_500)),
            is_cancel_heard: random.chance(800),
            number: state.carried.sent,
        };
        state.carried.sent += 1;
        fate
    }

    /// The payload bytes that each caller has got from each node since the last call.
    #[must_use]
    pub fn take_fetched(&self) -> BTreeMap<(NodeId, NodeId), usize> {
        std::mem::take(&mut self.state.lock().fetched)
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state.lock().cuts.contains(&(from, to))
    }

    fn end(&self, node: NodeId, route: &Route) -> Option<(Arc<dyn Service>, Life)> {
        let state = self.state.lock();
        let is_meant = |end: &&End| match route {
            Route::Machine => end.node.0[15] == node.0[15],
            Route::Node(at) => end.node == node && at.as_ref().is_none_or(|at| *at == end.address),
        };
        let end = state
            .ends
            .iter()
            .filter(is_meant)
            .find(|end| !end.life.is_over())?;
        Some((Arc::clone(&end.service), end.life.clone()))
    }

    /// The caller hears nothing, until heartbeats have noticed.
    async fn silence<T>(&self, fate: Fate) -> Result<T, CallError> {
        self.state.lock().carried.lost += 1;
        sleep(fate.notice).await;
        Err(CallError::Unreachable("the connection broke".to_owned()))
    }

    async fn carry(
        &self,
        (from, to): (NodeId, NodeId),
        (route, lane): (&Route, Lane),
        mut request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> Result<(Response, Payload), CallError> {
        let fate = self.draw(&request);
        let number = fate.number.to_be_bytes();
        let name = request.name();
        let contents = self.trace.contents(|| request.encode());
        self.trace.note(
            "ask",
            &[&number, &from.0, &to.0, &contents, &payload],
            || format!("#{} {}>{} {request:?}", fate.number, short(from), short(to)),
        );
        // A real link knows that its peer is down, so its failure comes before every other replica's answer.
        if self.end(to, route).is_none() && !self.is_cut(from, to) {
            return Err(CallError::Unreachable("not connected".to_owned()));
        }
        sleep(fate.there).await;
        if fate.is_request_lost || self.is_cut(from, to) {
            return self.silence(fate).await;
        }
        self.shorten_page(&mut request).await;
        if let Some(answer) = self.state.lock().liar.instead(&request) {
            return Ok(answer);
        }
        let asked = match &request {
            Request::Read(_) if self.state.lock().liar.repeats_reads() => {
                (request.encode(), Ballot::ZERO)
            }
            Request::Prepare(asked) => (Vec::new(), asked.claim.ballot),
            _ => (Vec::new(), Ballot::ZERO),
        };
        let Some((service, life)) = self.end(to, route) else {
            return Err(CallError::Unreachable("connection refused".to_owned()));
        };
        // A task of its own, as at the server: it ends when it hears that nobody waits, or at the deadline.
        let handled = async move {
            let handled = lane.enter(|| service.handle(peer(from), request, payload));
            timeout(deadline, handled).await
        };
        let mut handling = Handling {
            task: tokio::spawn(handled),
            ends_with_caller: fate.is_cancel_heard,
        };
        let answer = (&mut handling.task).await;
        let answer = match answer {
            Ok(Ok(answer)) if !life.is_over() => {
                answer.map(|answer| self.state.lock().liar.bend(to, asked, answer))
            }
            _ => return self.silence(fate).await,
        };
        if fate.is_answer_lost || self.state.lock().unanswered.contains(name) {
            return self.silence(fate).await;
        }
        sleep(fate.back).await;
        if self.is_cut(to, from) {
            return self.silence(fate).await;
        }
        self.note_answer(fate, name, &answer);
        Ok(answer?)
    }

    async fn transmit(&self, ends: (NodeId, NodeId), lane: Lane, payload: &[u8]) {
        let link = self.state.lock().narrow_link.clone();
        let has_gateway = ends.0.0[15].max(ends.1.0[15]) >= GATEWAYS_FROM;
        if let Some(link) = link
            && has_gateway
            && !payload.is_empty()
        {
            link.transmit(ends, lane, payload).await;
        }
    }

    async fn shorten_page(&self, request: &mut Request) {
        let limit = match request {
            Request::List(asked) => &mut asked.examine_limit,
            Request::CompareList(asked) => &mut asked.list.examine_limit,
            _ => return,
        };
        if let Some(rows) = self.state.lock().rows_per_page {
            *limit = rows | (*limit & SPARSE_LISTING);
        }
        if self.state.lock().is_list_slow {
            *limit = 1;
            sleep(Duration::from_secs(1)).await;
        }
    }

    fn note_answer(
        &self,
        fate: Fate,
        name: &'static str,
        answer: &Result<(Response, Payload), NodeError>,
    ) {
        let number = fate.number.to_be_bytes();
        match answer {
            Ok((response, payload)) => {
                if matches!(response, Response::LinkChunk(LinkChunkReply::Linked)) {
                    self.state.lock().carried.linked += 1;
                }
                let contents = self.trace.contents(|| response.encode());
                let of: [&[u8]; 3] = [&number, &contents, payload];
                let tell = || format!("#{} {response:?}", fate.number);
                self.trace.note("answer", &of, tell);
            }
            // Not its words: they may name a folder of this machine.
            Err(error) => {
                let of: [&[u8]; 2] = [&number, &[error.code as u8]];
                let tell = || format!("#{} {name}: {error}", fate.number);
                self.trace.note("refusal", &of, tell);
            }
        }
    }
}

/// A request that is being carried out.
struct Handling<T> {
    task: JoinHandle<T>,
    ends_with_caller: bool,
}

impl<T> Drop for Handling<T> {
    fn drop(&mut self) {
        if self.ends_with_caller {
            self.task.abort();
        }
    }
}

/// A process, as people read it.
#[must_use]
pub fn short(node: NodeId) -> String {
    match node.0[15] {
        OPERATOR => "operator".to_owned(),
        STRANGER => "stranger".to_owned(),
        number => match number.checked_sub(GATEWAYS_FROM) {
            Some(gateway) => format!("g{gateway}"),
            None => format!("n{number}"),
        },
    }
}

/// What a process' certificate would say.
fn peer(process: NodeId) -> Peer {
    match process.0[15] {
        STRANGER => Peer::Stranger,
        GATEWAYS_FROM..STRANGER => Peer::Gateway(process),
        _ => Peer::Node(process),
    }
}

/// Gateways are numbered from here on, nodes below.
pub const GATEWAYS_FROM: u8 = 100;
/// Who has no certificate yet.
pub const STRANGER: u8 = 254;
/// Who is no process of the cluster, and may ask all the same.
pub const OPERATOR: u8 = 255;

/// The way from one process to all others: its [`Transport`].
pub struct Line {
    network: Network,
    from: NodeId,
    life: Life,
    book: Mutex<Option<BTreeMap<NodeId, String>>>,
}

impl Transport for Line {
    fn is_congested(&self, node: NodeId, lane: Lane) -> bool {
        let link = self.network.state.lock().narrow_link.clone();
        link.is_some_and(|link| {
            link.is_congested((self.from, node), lane) || link.is_congested((node, self.from), lane)
        })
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
        self.send_by((node, route), lane, request, payload, deadline)
    }
}

impl Line {
    /// Keeps its address book as a process does.
    pub(super) fn follow_addresses(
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
    pub(super) fn ask_layout(self: &Arc<Self>) -> AskLayout {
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
