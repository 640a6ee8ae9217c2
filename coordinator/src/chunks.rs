//! Stores and reads chunks. A chunk counts as stored once a majority of its replicas has it, and can be read from any of them.

use super::congestion::{Links, round_deadline};
use super::fanout::Answers;
use super::hedge::Hedge;
use super::patience::Patience;
use super::propose::STRAGGLER;
use super::view::Place;
use super::window::Window;
use super::{Coordinator, ReadError, WriteError};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_ring::class::ClassName;
use ringfort_ring::id::NodeId;
use ringfort_ring::placement::read_rank;
use ringfort_ring::quorum::{Replica, Tally, Verdict};
use ringfort_ring::register::acceptor::Reason;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::blocking::digest;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{
    DeleteChunksRequest, FetchChunkReply, FetchChunkRequest, StoreChunkReply, StoreChunkRequest,
};
use ringfort_wire::transport::Lane;
use std::collections::HashMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

/// How many full chunks may be in flight to replicas that are slower than their majority. Above this, the slow ones get a hint
/// instead and fetch the chunk from their peers: a paused node must not fill the gateway's memory.
pub(super) const STRAGGLING_CHUNKS: usize = 8;

/// How many attempts to read a chunk may find a damaged copy and no intact one. Waiting longer rarely helps.
const DAMAGED_ATTEMPTS_MAX: u32 = 3;

const WINDOW_INITIAL_CHUNKS: usize = 8;

/// The pace of each storage class's chunks. A class on slow disks must not hold up the others.
pub(super) struct Flows(Vec<Flow>);

struct Flow {
    class: Option<ClassName>,
    storing: Arc<Window>,
    fetching: Arc<Window>,
    hedge: Hedge,
}

impl Flows {
    pub(super) fn new(links: &Links, chunk_bytes: usize) -> Self {
        let size = u32::try_from(WINDOW_INITIAL_CHUNKS * chunk_bytes).unwrap_or(u32::MAX);
        let classes = std::iter::once(None).chain(ClassName::all().map(Some));
        let flows = classes.map(|class| Flow {
            class,
            storing: Window::new(size, links.probe(Lane::Chunks)),
            fetching: Window::new(size, links.probe(Lane::Chunks)),
            hedge: Hedge::default(),
        });
        Self(flows.collect())
    }

    /// Whether a fetch of this chunk would have to wait for others.
    pub(super) fn is_crowded(&self, chunk: ChunkRef) -> bool {
        self.of(chunk).fetching.is_full()
    }

    fn of(&self, chunk: ChunkRef) -> &Flow {
        let class = ClassName::of_chunk(chunk.id.0);
        let flow = self.0.iter().find(|flow| flow.class == class);
        flow.expect("every class has a flow")
    }
}

/// Why a replica did not return a chunk.
struct NotFetched {
    cause: Cause,
    why: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Missing,
    Damaged,
    /// The request used an outdated layout.
    Stale,
    TimedOut,
    Other,
}

impl Coordinator {
    /// Stores a chunk on a majority of its replicas (of each half, while its partition moves). Once `abandoned` is ready, it
    /// starts no further attempt.
    ///
    /// # Errors
    /// If no majority stored it in time, or before it was abandoned. Some replicas may still hold it, so the caller should
    /// delete it.
    pub(super) async fn store_chunk(
        &self,
        chunk: ChunkRef,
        data: Bytes,
        owner: &ChunkOwner,
        abandoned: impl Future<Output = ()>,
    ) -> Result<(), WriteError> {
        let (flow, mut abandoned) = (self.inner.flows.of(chunk), pin!(abandoned));
        let mut patience = Patience::until(Instant::now() + self.inner.options.operation_timeout);
        let mut why = "no majority answered in time".to_owned();
        loop {
            let turn = tokio::select! {
                biased;
                () = &mut abandoned => return Err(WriteError::NotEnoughReplicas(why)),
                turn = patience.excluding(flow.storing.enter(chunk.len)) => turn,
            };
            let place = self
                .view()
                .and_then(|view| view.place_chunk(chunk.id))
                .ok_or_else(|| {
                    WriteError::NotEnoughReplicas("the cluster has not formed yet".to_owned())
                })?;
            let targets = place.targets();
            let mut tally = Tally::new(place.rule.clone());
            let asked = self.worth_asking(&place, &targets, data.len());
            for (replica, _) in targets.iter().filter(|target| !asked.contains(target)) {
                self.inner.hints.chunk_missed(*replica, chunk, owner);
                tally.record(*replica, false);
            }
            let (coordinator, missed) = (self.clone(), owner.clone());
            let mut answers = self.fan_out_watched(
                Lane::Chunks,
                &asked,
                |to| {
                    let request = StoreChunkRequest {
                        to,
                        partition: place.partition,
                        epoch: place.epoch,
                        chunk,
                        owner: owner.clone(),
                    };
                    (request, data.clone())
                },
                move |replica, reply| {
                    if !matches!(reply, Ok((StoreChunkReply::Stored, _))) {
                        coordinator
                            .inner
                            .hints
                            .chunk_missed(replica, chunk, &missed);
                    }
                },
            );
            let mut errors = Vec::new();
            let mut full = 0;
            let mut is_stale = false;
            // Whether every failure was an unreachable replica.
            let mut are_gone = true;
            let mut has_timed_out = false;
            let mut until = round_deadline();
            while let Ok(Some((from, reply))) = timeout_at(until, answers.next()).await {
                let is_stored = match reply {
                    Ok((StoreChunkReply::Stored, _)) => true,
                    Ok((StoreChunkReply::Refused(refusal), _)) => {
                        is_stale |= refusal.reason == Reason::Epoch;
                        are_gone = false;
                        false
                    }
                    Err(error) => {
                        if matches!(&error, CallError::Refused(node) if node.code == NodeErrorCode::Full)
                        {
                            full += 1;
                        }
                        are_gone &= matches!(error, CallError::Unreachable(_));
                        has_timed_out |= error == CallError::TimedOut;
                        errors.push(error.to_string());
                        false
                    }
                };
                match tally.record(from, is_stored) {
                    Verdict::Reached => {
                        turn.end(true);
                        let late: Vec<Replica> = asked
                            .iter()
                            .map(|(replica, _)| *replica)
                            .filter(|replica| !tally.has_heard(*replica))
                            .collect();
                        self.let_straggle(chunk, owner, &late, answers);
                        return Ok(());
                    }
                    // The remaining answers tell whether a majority is full. If so, retrying is pointless.
                    Verdict::Impossible if (1..=targets.len() / 2).contains(&full) => {
                        until = until.min(Instant::now() + STRAGGLER);
                    }
                    Verdict::Impossible => break,
                    Verdict::Pending => {}
                }
            }
            if has_timed_out {
                turn.time_out();
            } else {
                turn.end(false);
            }
            if full > targets.len() / 2 {
                return Err(WriteError::Full);
            }
            if !errors.is_empty() {
                why = errors.join("; ");
            }
            if is_stale {
                self.await_newer_layout(&place.view).await;
            }
            if !are_gone {
                patience.note_answers();
            }
            if !self.may_try_again(&mut patience).await {
                return Err(WriteError::NotEnoughReplicas(why));
            }
        }
    }

    /// The replicas to send a chunk to: normally all. If too many bytes are already in flight to slow replicas, those that
    /// recently failed to answer are skipped, provided that the others are enough.
    fn worth_asking(
        &self,
        place: &Place,
        targets: &[(Replica, NodeId)],
        len: usize,
    ) -> Vec<(Replica, NodeId)> {
        if self.inner.straggling.available_permits() >= len {
            return targets.to_vec();
        }
        let asked: Vec<_> = targets
            .iter()
            .filter(|(replica, node)| !self.inner.health.is_asked_last(*replica, *node))
            .copied()
            .collect();
        let are_enough = place
            .rule
            .holds(|replica| asked.iter().any(|(asked, _)| *asked == replica));
        if are_enough { asked } else { targets.to_vec() }
    }

    /// Lets the transfers of a stored chunk to slow replicas finish if memory allows. Otherwise those replicas get a hint.
    fn let_straggle(
        &self,
        chunk: ChunkRef,
        owner: &ChunkOwner,
        late: &[Replica],
        mut answers: Answers<StoreChunkReply>,
    ) {
        if late.is_empty() {
            return;
        }
        if let Ok(permit) = self
            .inner
            .straggling
            .clone()
            .try_acquire_many_owned(chunk.len)
        {
            tokio::spawn(async move {
                while answers.next().await.is_some() {}
                drop(permit);
            });
            return;
        }
        answers.abort();
        for replica in late {
            self.inner.hints.chunk_missed(*replica, chunk, owner);
        }
    }

    /// Starts to read a range of a chunk in a task, so that a slow client does not make the replica look slow. Dropping the
    /// result cancels the read.
    pub(super) fn start_fetch(
        &self,
        chunk: ChunkRef,
        range: Range<u32>,
        owner: Option<Arc<ChunkOwner>>,
    ) -> impl Future<Output = Result<Bytes, ReadError>> + use<> {
        let (coordinator, mut task) = (self.clone(), JoinSet::new());
        task.spawn(async move {
            coordinator
                .fetch_chunk(chunk, range, owner.as_deref())
                .await
        });
        async move {
            let ended = task.join_next().await.expect("a task was spawned");
            ended.map_err(|error| {
                ReadError::NotEnoughReplicas(format!("the task that reads a chunk failed: {error}"))
            })?
        }
    }

    /// Reads a range of a chunk: from one replica, or from the next if that one fails or is slow. A whole chunk is verified
    /// against its digest here; a range was verified by the node against the disk's checksums, and by the transport. With a known
    /// owner, a replica that lacks the chunk gets a hint.
    async fn fetch_chunk(
        &self,
        chunk: ChunkRef,
        range: Range<u32>,
        owner: Option<&ChunkOwner>,
    ) -> Result<Bytes, ReadError> {
        let without: Mutex<Vec<Replica>> = Mutex::default();
        let mut patience = Patience::until(Instant::now() + self.inner.options.operation_timeout);
        let flow = self.inner.flows.of(chunk);
        let mut damaged_attempts = 0;
        loop {
            let room = flow.fetching.enter(range.end - range.start);
            let turn = patience.excluding(room).await;
            let place = self
                .view()
                .and_then(|view| view.place_chunk(chunk.id))
                .ok_or_else(|| {
                    ReadError::NotEnoughReplicas("the cluster has not formed yet".to_owned())
                })?;
            let mut targets = place.targets();
            targets.sort_by_cached_key(|target| {
                (self.distance(*target), read_rank(chunk.id.0, target.0.disk))
            });
            let ask = |target| self.fetch_from(&place, target, chunk, &range, &without);
            let is_congested = |(_, node)| self.inner.transport.is_congested(node, Lane::Chunks);
            let fetched = flow.hedge.first_of(targets, ask, is_congested).await;
            match &fetched {
                Err(failures) if failures.iter().any(|it| it.cause == Cause::TimedOut) => {
                    turn.time_out()
                }
                fetched => turn.end(fetched.is_ok()),
            }
            let failures = match fetched {
                Ok(data) => {
                    // Another replica has the chunk, so it was not deleted. Queue a hint for those that lack it.
                    for replica in without.into_inner() {
                        if let Some(owner) = owner {
                            self.inner.hints.chunk_missed(replica, chunk, owner);
                        }
                    }
                    return Ok(data);
                }
                Err(failures) => failures,
            };
            let any = |cause: Cause| failures.iter().any(|failure| failure.cause == cause);
            self.end_attempt(&mut patience);
            // The partition is moving: a newer layout says who holds the chunk now.
            if any(Cause::Stale) && Instant::now() < patience.deadline() {
                self.await_newer_layout(&place.view).await;
                patience.note_answers();
                continue;
            }
            let errors: Vec<&str> = failures.iter().map(|it| it.why.as_str()).collect();
            let why = format!("chunk {}: {}", chunk.id, errors.join("; "));
            if place.view.layout.lacks_class_of(chunk.id.0) {
                // Another gateway wrote it using a newer layout, so these replicas were the wrong ones to ask.
                without.lock().clear();
                self.await_newer_layout(&place.view).await;
            } else if failures.iter().all(|it| it.cause == Cause::Missing) {
                return Err(ReadError::Corrupt(why));
            }
            // As in `store_chunk`, a slow replica is not gone. One timeout would otherwise use up all the patience.
            if any(Cause::TimedOut) {
                patience.note_answers();
            }
            damaged_attempts += u32::from(any(Cause::Damaged));
            if damaged_attempts == DAMAGED_ATTEMPTS_MAX || !self.may_try_again(&mut patience).await
            {
                return Err(ReadError::NotEnoughReplicas(why));
            }
        }
    }

    /// Reads from one replica, and adds it to `without` if it lacks the chunk.
    async fn fetch_from(
        &self,
        place: &Place,
        (to, node): (Replica, NodeId),
        chunk: ChunkRef,
        range: &Range<u32>,
        without: &Mutex<Vec<Replica>>,
    ) -> Result<Bytes, NotFetched> {
        let request = FetchChunkRequest {
            to,
            partition: place.partition,
            epoch: place.epoch,
            id: chunk.id,
            from: range.start,
            len: range.end - range.start,
        };
        let (cause, what) = match self.call(node, Lane::Chunks, request, Bytes::new()).await {
            Ok((FetchChunkReply::Found, data)) => match self.verified(chunk, range, data).await {
                Some(data) => return Ok(data),
                None => {
                    warn!(chunk = %chunk.id, %node, "a replica sent a chunk with the wrong digest");
                    (Cause::Damaged, "wrong digest".to_owned())
                }
            },
            Ok((FetchChunkReply::Missing, _)) => {
                without.lock().push(to);
                (Cause::Missing, "missing".to_owned())
            }
            Ok((FetchChunkReply::Refused(refusal), _)) => {
                let cause = match refusal.reason {
                    Reason::Epoch => Cause::Stale,
                    _ => Cause::Other,
                };
                (cause, format!("refused, {:?}", refusal.reason))
            }
            Err(error) => {
                let cause = match &error {
                    CallError::Refused(it) if it.code == NodeErrorCode::Corrupt => Cause::Damaged,
                    CallError::TimedOut => Cause::TimedOut,
                    _ => Cause::Other,
                };
                (cause, error.to_string())
            }
        };
        let why = format!("{node}: {what}");
        Err(NotFetched { cause, why })
    }

    async fn verified(&self, chunk: ChunkRef, range: &Range<u32>, data: Bytes) -> Option<Bytes> {
        let wanted = usize::try_from(range.end - range.start).ok()?;
        if data.len() != wanted {
            return None;
        }
        if range.start != 0 || range.end != chunk.len {
            return Some(data);
        }
        (digest(data.clone()).await == chunk.blake3).then_some(data)
    }

    /// Deletes chunks from all their replicas after `grace`. An offline replica is retried when it returns. Chunks that are still
    /// missed (this process exits, or a node crashes during the grace period) name their owner, so garbage collection finds them.
    pub fn delete_chunks(&self, chunks: Vec<ChunkRef>, grace: Duration) {
        if chunks.is_empty() {
            return;
        }
        let Some(view) = self.view() else { return };
        self.inner.hints.forget_chunks(&chunks);
        // A chunk may still be on its way to its slowest replica: a deletion that overtakes it would leave it behind.
        let grace = grace.max(self.inner.options.call_timeout);
        let mut by_node: HashMap<_, Vec<_>> = HashMap::new();
        for chunk in chunks {
            let Some(place) = view.place_chunk(chunk.id) else {
                continue;
            };
            for (replica, node) in place.targets() {
                let entry = (replica, place.partition, chunk.id);
                by_node.entry(node).or_default().push(entry);
            }
        }
        let grace_ms = u32::try_from(grace.as_millis()).unwrap_or(u32::MAX);
        for (node, chunks) in by_node {
            let coordinator = self.clone();
            tokio::spawn(async move {
                for batch in chunks.chunks(10_000) {
                    let request = DeleteChunksRequest {
                        grace_ms,
                        chunks: batch.to_vec(),
                    };
                    let reply = coordinator
                        .call(node, Lane::Repair, request, Bytes::new())
                        .await;
                    if let Err(error) = reply {
                        warn!(%node, %error, count = batch.len(), "cannot delete chunks on a node; retrying when it returns");
                        coordinator.inner.hints.deletions_missed(batch);
                    }
                }
            });
        }
    }
}
