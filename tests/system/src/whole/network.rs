//! The network between processes: each request and each answer takes its own time, or is lost.
//!
//! What a caller sees is what `TcpTransport` would show it: no answer within the deadline, or, when the heartbeats have
//! noticed, a broken connection; in both cases the request may have been carried out. Nothing arrives twice, for that
//! transport sends nothing again, and TCP delivers once.
//!
//! Faults, each of which clients must survive without a broken promise: late and overtaken messages, lost requests, lost
//! answers, links cut in one direction or both, a process that is not there.

mod delivery;
mod line;
mod process;

pub use line::Line;
pub use process::{GATEWAYS_FROM, Life, OPERATOR, STRANGER, short};

use super::link::NarrowLink;
use super::mutation::{Liar, Mutation};
use super::trace::Trace;
use crate::random::Random;
use parking_lot::Mutex;
use ringfort_ring::id::NodeId;
use ringfort_wire::transport::Service;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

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
    /// Entries that nodes have sent in listings.
    pub listed: usize,
    /// Reports of dead rows that disks have taken.
    pub dead_row_reports: usize,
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
    /// Requests to these nodes take this much longer.
    slow_nodes: BTreeMap<NodeId, Duration>,
    /// The requests of these processes are lost if their payload has more bytes.
    payload_limits: BTreeMap<NodeId, usize>,
    /// For keys whose writes straggle, how many more Accepts come before the one that is on time.
    straggling: BTreeMap<String, Option<usize>>,
    /// Whether listings take long, and see little.
    is_list_slow: bool,
    rows_per_page: Option<u32>,
    accept_jitter_ms: u64,
    narrow_link: Option<Arc<NarrowLink>>,
    /// Whether gateways can read the page cache of nodes at once.
    is_one_process: bool,
}

/// The network. Clones are the same network.
#[derive(Clone)]
pub struct Network {
    trace: Trace,
    state: Arc<Mutex<State>>,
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
            slow_nodes: BTreeMap::new(),
            payload_limits: BTreeMap::new(),
            straggling: BTreeMap::new(),
            is_list_slow: false,
            rows_per_page: None,
            accept_jitter_ms: 0,
            narrow_link: None,
            is_one_process: false,
        };
        Self {
            trace,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Lets gateways read the page cache of nodes without any delay, as within one process.
    pub fn share_one_process(&self) {
        self.state.lock().is_one_process = true;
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

    /// Nothing gets from one process to the other any more; the way back stays.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.state.lock().cuts.insert((from, to));
    }

    /// Mends all links of one process.
    pub(super) fn reconnect(&self, process: NodeId) {
        self.state
            .lock()
            .cuts
            .retain(|(from, to)| *from != process && *to != process);
    }

    /// Loses the requests of a process that have a larger payload, as a switch port with the wrong MTU does.
    pub fn limit_payloads(&self, from: NodeId, bytes: usize) {
        self.state.lock().payload_limits.insert(from, bytes);
    }

    /// The answers to requests of this name are lost from now on.
    pub fn lose_answers(&self, request: &'static str) {
        self.state.lock().unanswered.insert(request);
    }

    /// Requests of this name take longer from now on.
    pub fn delay(&self, request: &'static str, delay: Duration) {
        self.state.lock().delays.insert(request, delay);
    }

    /// Requests to this node take longer from now on, so majorities form without it.
    pub fn slow_down(&self, node: NodeId, delay: Duration) {
        self.state.lock().slow_nodes.insert(node, delay);
    }

    /// Runs a write to `key` whose Accepts are all late, except the one with this number. Until then, it lies on one replica.
    pub(super) async fn straggle<T>(
        &self,
        key: &str,
        on_time: usize,
        write: impl Future<Output = T>,
    ) -> T {
        self.state
            .lock()
            .straggling
            .insert(key.to_owned(), Some(on_time));
        let outcome = write.await;
        self.state.lock().straggling.remove(key);
        outcome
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
        state.slow_nodes.clear();
        state.payload_limits.clear();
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

    /// The payload bytes that each caller has got from each node since the last call.
    #[must_use]
    pub fn take_fetched(&self) -> BTreeMap<(NodeId, NodeId), usize> {
        std::mem::take(&mut self.state.lock().fetched)
    }
}
