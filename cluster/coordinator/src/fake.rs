//! An in-memory cluster for the coordinator's tests: one partition with three replicas. They follow the rules of `ring`'s
//! acceptor, unless a test scripts other answers. There are no disks or restarts, and a listing always returns the whole bucket.

use super::{Coordinator, CoordinatorOptions};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId, Epoch, Generation, NodeId, Shard};
use ringfort_ring::layout::{DiskEntry, Layout, Member, Members, NodeEntry, Row};
use ringfort_ring::level::Level;
use ringfort_ring::register::acceptor::{self, Accepting, Guard, Slot};
use ringfort_types::id::{ChunkId, Payload, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{CallError, NodeError, NodeErrorCode};
use ringfort_wire::glance::object_summary;
use ringfort_wire::message::*;
use ringfort_wire::transport::{BoxFuture, Lane, Transport, typed};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// What a node answers.
pub(super) type Reply = Result<(Response, Bytes), CallError>;
/// Intercepts a request to the node with this index. Returns the reply, or `None` to let the node answer.
type Script = dyn Fn(usize, &Request) -> Option<Reply> + Send + Sync;

#[derive(Default)]
pub(super) struct FakeNode {
    pub(super) rows: BTreeMap<RowKey, FakeRow>,
    pub(super) chunks: HashMap<ChunkId, Bytes>,
    pub(super) noted: Vec<ChunkId>,
    pub(super) verified: Vec<ChunkId>,
    /// The node refuses all ballots up to this time. A real node does so after a restart, because it has forgotten which ballots
    /// it promised.
    pub(super) horizon: Timestamp,
    pub(super) generation: Generation,
    pub(super) floor: Ballot,
    pub(super) bound: Timestamp,
    pub(super) is_full: bool,
    /// How far this node's clock is behind the cluster's clock.
    pub(super) behind_ms: u64,
}

#[derive(Clone, Default)]
pub(super) struct FakeRow {
    pub(super) slot: Slot,
    pub(super) state: Bytes,
    pub(super) body: Bytes,
}

/// A bottleneck that all calls pass in order. Even a call that is cancelled uses up its share of time.
pub(super) struct Link {
    pub(super) per_call: Duration,
    pub(super) free_at: Instant,
    pub(super) calls: usize,
}

impl Link {
    /// Returns how long the call takes.
    fn carry(&mut self) -> Duration {
        let now = Instant::now();
        self.calls += 1;
        self.free_at = self.free_at.max(now) + self.per_call;
        self.free_at - now
    }
}

#[derive(Clone)]
pub(super) struct FakeCluster {
    pub(super) nodes: Arc<Mutex<[FakeNode; 3]>>,
    script: Arc<Mutex<Arc<Script>>>,
    pub(super) link: Arc<Mutex<Option<Link>>>,
    environment: Environment,
}

impl FakeCluster {
    /// Returns a cluster, a coordinator for it, and the sender of their layout, which the test must keep alive.
    pub(super) fn new(
        options: CoordinatorOptions,
    ) -> (Self, Coordinator, watch::Sender<Option<Arc<Layout>>>) {
        Self::in_time(Environment::os(), options)
    }

    /// Like `new`, but the coordinator and all nodes use the clock of `environment`.
    pub(super) fn in_time(
        environment: Environment,
        options: CoordinatorOptions,
    ) -> (Self, Coordinator, watch::Sender<Option<Arc<Layout>>>) {
        ringfort_ring::invariant::enable();
        let cluster = Self {
            nodes: Arc::default(),
            link: Arc::default(),
            script: Arc::new(Mutex::new(Arc::new(|_, _| None))),
            environment,
        };
        let (sender, known) = watch::channel(Some(Arc::new(layout())));
        let environment = cluster.environment.clone();
        let coordinator = Coordinator::new(Arc::new(cluster.clone()), known, environment, options);
        (cluster, coordinator, sender)
    }

    /// Installs a script that sees every request first, and may answer instead of the node.
    pub(super) fn script(
        &self,
        script: impl Fn(usize, &Request) -> Option<Reply> + Send + Sync + 'static,
    ) {
        *self.script.lock() = Arc::new(script);
    }
}

pub(super) fn node_id(index: usize) -> NodeId {
    NodeId::from_u128(index as u128 + 1)
}

pub(super) fn full() -> CallError {
    NodeError::new(NodeErrorCode::Full, "full").into()
}

pub(super) fn layout() -> Layout {
    let member = |disk| Member {
        disk,
        joined: Epoch(1),
    };
    Layout {
        level: Level::NEWEST,
        nodes: (0..3)
            .map(|index| {
                NodeEntry::new(node_id(index), String::new(), String::new(), String::new())
            })
            .collect(),
        disks: (0..3_u8)
            .map(|node| DiskEntry::new(DiskId([node + 1; 16]), u16::from(node), 1))
            .collect(),
        rows: vec![Row {
            epoch: Epoch(1),
            members: Members::Stable(vec![member(0), member(1), member(2)]),
        }],
        ..Layout::new(ClusterId::from_u128(7), 3)
    }
}

impl Transport for FakeCluster {
    fn send(
        &self,
        node: NodeId,
        _: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let cluster = self.clone();
        Box::pin(async move {
            // Yield, because over a real network no answer arrives immediately.
            tokio::task::yield_now().await;
            let takes = cluster.link.lock().as_mut().map(Link::carry);
            if let Some(takes) = takes
                && timeout(deadline, sleep(takes)).await.is_err()
            {
                return Err(CallError::TimedOut);
            }
            let index = (0..3).find(|index| node_id(*index) == node).unwrap_or(0);
            let script = cluster.script.lock().clone();
            if let Some(reply) = script(index, &request) {
                return reply;
            }
            let now_ms = cluster.environment.now_ms();
            let node = &mut cluster.nodes.lock()[index];
            node.answer(request, payload, now_ms)
        })
    }
}

impl FakeNode {
    fn answer(&mut self, request: Request, payload: Bytes, now_ms: u64) -> Reply {
        let guard = Guard {
            epoch: Epoch(1),
            generation: self.generation,
            floor: self.floor,
            bound: self.bound,
            horizon: self.horizon,
            now_ms: now_ms - self.behind_ms,
            max_skew_ms: 500,
        };
        let plain = |response| Ok((response, Bytes::new()));
        match request {
            Request::Prepare(request) => {
                let row = self.rows.entry(request.key).or_default();
                if let Err(refusal) = acceptor::prepare(&row.slot, &guard, &request.claim) {
                    return plain(Response::Prepare(PrepareReply::Refused(refusal)));
                }
                row.slot.promised = request.claim.ballot;
                plain(Response::Prepare(PrepareReply::Promised {
                    accepted: row.slot.durable,
                    state: row.state(),
                    floor: self.floor,
                    is_full: self.is_full,
                }))
            }
            Request::Accept(request) => {
                let row = self.rows.entry(request.key).or_default();
                match acceptor::accept(&row.slot, &guard, &request.claim) {
                    Err(refusal) => {
                        return plain(Response::Accept(AcceptReply::Refused(refusal)));
                    }
                    Ok(Accepting::Append) => {
                        let [not_before_ms, reached_ms] = [&request.state, &row.state]
                            .map(|it| KeyState::decode(it).map_or(0, |it| it.not_before_ms()));
                        let time =
                            acceptor::await_time(&row.slot, &guard, not_before_ms, reached_ms);
                        if let Err(refusal) = time {
                            return plain(Response::Accept(AcceptReply::Refused(refusal)));
                        }
                        row.slot = Slot {
                            promised: request.claim.ballot,
                            accepted: request.claim.ballot,
                            durable: request.claim.ballot,
                        };
                        (row.state, row.body) = (request.state, payload);
                    }
                    Ok(_) => {}
                }
                plain(Response::Accept(AcceptReply::Accepted))
            }
            Request::Read(request) => {
                let row = self.rows.entry(request.key).or_default();
                let reply = ReadReply::Row {
                    accepted: row.slot.durable,
                    state: row.state(),
                };
                let body = request.wants_body.then(|| row.body.clone());
                Ok((Response::Read(reply), body.unwrap_or_default()))
            }
            Request::Ping(_) => plain(Response::Ping(PingReply {
                clock_ms: guard.now_ms,
                layout_version: 1,
                horizon_wait_ms: 0,
                serving: Vec::new(),
            })),
            Request::Withdraw(_) => plain(Response::Withdraw(WithdrawReply {})),
            Request::StoreChunk(_) if self.is_full => Err(full()),
            Request::StoreChunk(request) => {
                self.chunks.insert(request.chunk.id, payload);
                plain(Response::StoreChunk(StoreChunkReply::Stored))
            }
            Request::FetchChunk(request) => match self.chunks.get(&request.id) {
                None => plain(Response::FetchChunk(FetchChunkReply::Missing)),
                Some(data) => {
                    let clamp = |at: u32| data.len().min(at as usize);
                    let range = clamp(request.from)..clamp(request.from + request.len);
                    let reply = Response::FetchChunk(FetchChunkReply::Found);
                    Ok((reply, data.slice(range)))
                }
            },
            Request::StoreSealedChunk(StoreSealedChunkRequest(request, _)) => {
                self.chunks
                    .insert(request.chunk.id, Bytes::copy_from_slice(&payload));
                plain(Response::StoreSealedChunk(StoreChunkReply::Stored))
            }
            Request::FetchSealedChunk(request) => {
                let fetched = self.answer(Request::FetchChunk(request.range), payload, now_ms);
                let (reply, data) = typed::<FetchChunkRequest>(fetched)?;
                Ok((Response::FetchSealedChunk(reply.into()), data))
            }
            Request::VerifyChunk(request) => {
                self.verified.push(request.id);
                plain(Response::VerifyChunk(VerifyChunkReply { is_damaged: true }))
            }
            Request::DeleteChunks(request) => {
                for (_, _, chunk) in &request.chunks {
                    self.chunks.remove(chunk);
                }
                let accepted = 0;
                plain(Response::DeleteChunks(DeleteChunksReply { accepted }))
            }
            Request::NoteChunks(request) => {
                self.noted
                    .extend(request.chunks.iter().map(|(_, chunk, _)| chunk.id));
                plain(Response::NoteChunks(NoteChunksReply { noted: 0 }))
            }
            Request::List(_) => plain(Response::List(ListReply::Page {
                entries: self.list(),
                examined_to: None,
            })),
            Request::CompareList(request) => {
                let entries = self.list();
                let mut shown = Shown::default();
                for entry in &entries {
                    if let ListEntry::Row { key, accepted, .. } = entry {
                        shown.add(key, *accepted, false);
                    }
                }
                let is_same = request.shown == [shown.digest()];
                plain(Response::CompareList(CompareListReply::Compared {
                    differing: (!is_same).then_some(Shard(0)).into_iter().collect(),
                    entries: if is_same { Vec::new() } else { entries },
                    examined_to: None,
                }))
            }
            other => Err(NodeError::new(NodeErrorCode::UnknownRequest, other.name()).into()),
        }
    }

    /// All rows of the one bucket, which has one shard.
    fn list(&self) -> Vec<ListEntry> {
        let rows = self.rows.iter();
        rows.filter(|(_, row)| !row.slot.durable.is_zero())
            .map(|(key, row)| ListEntry::Row {
                key: key.key.clone(),
                accepted: row.slot.durable,
                object: object_summary(&row.state).expect("a state"),
                uploads: Vec::new(),
            })
            .collect()
    }
}

impl FakeRow {
    fn state(&self) -> Option<Bytes> {
        (!self.slot.durable.is_zero()).then(|| self.state.clone())
    }
}
