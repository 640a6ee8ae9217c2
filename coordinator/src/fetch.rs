//! Reads a range of a chunk from any one of its replicas, and verifies it.

use super::retry_budget::RetryBudget;
use super::view::Place;
use super::{Coordinator, ReadError};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_ring::id::NodeId;
use ringfort_ring::placement::read_rank;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Reason;
use ringfort_types::data_key::DataKey;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::blocking::process_bytes;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{
    FetchChunkReply, FetchChunkRequest, FetchSealedChunkRequest, VerifyChunkRequest,
};
use ringfort_wire::seal::{matches_digest, open_chunk};
use ringfort_wire::transport::Lane;
use std::ops::Range;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

/// How many attempts to read a chunk may find a damaged copy and no intact one. Waiting longer rarely helps.
const DAMAGED_ATTEMPTS_MAX: u32 = 3;

/// What to read.
#[derive(Clone)]
pub(super) struct ChunkRead {
    pub(super) chunk: ChunkRef,
    /// Of the plaintext if there is a key, and of the stored bytes otherwise.
    pub(super) range: Range<u32>,
    pub(super) key: Option<DataKey>,
    /// If it is known, a replica that lacks the chunk gets a hint.
    pub(super) owner: Option<Arc<ChunkOwner>>,
}

impl ChunkRead {
    fn stored_range(&self) -> Range<u32> {
        if self.key.is_some() {
            self.chunk.frames_of(&self.range)
        } else {
            self.range.clone()
        }
    }

    /// The wanted bytes, if a replica's answer is right. With a key, the tags decide. Without one, a whole chunk must match its
    /// digest; a part of it was verified by the node against the disk's checksums, and by the transport.
    fn verify(&self, data: Bytes) -> Option<Bytes> {
        if let Some(key) = &self.key {
            return open_chunk(key, &self.chunk, &self.range, data).ok();
        }
        if data.len() != self.range.len() {
            return None;
        }
        let is_partial = self.range != (0..self.chunk.len);
        (is_partial || matches_digest(&self.chunk.digest, &data)).then_some(data)
    }
}

/// Why a replica did not return a chunk.
struct FetchFailure {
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
    /// Starts to read bytes `range` of one chunk, as they are stored.
    ///
    /// # Errors
    /// If no replica that answers has them intact.
    pub fn read_chunk(
        &self,
        chunk: ChunkRef,
        range: Range<u32>,
    ) -> impl Future<Output = Result<Bytes, ReadError>> + use<> {
        self.start_fetch(ChunkRead {
            chunk,
            range,
            key: None,
            owner: None,
        })
    }

    /// Starts to read a range of a chunk in a task, so that a slow client does not make the replica look slow. Dropping the
    /// result cancels the read.
    pub(super) fn start_fetch(
        &self,
        read: ChunkRead,
    ) -> impl Future<Output = Result<Bytes, ReadError>> + use<> {
        let (coordinator, mut task) = (self.clone(), JoinSet::new());
        task.spawn(async move { coordinator.fetch_chunk(&read).await });
        async move {
            let ended = task.join_next().await.expect("a task was spawned");
            ended.map_err(|error| {
                ReadError::NotEnoughReplicas(format!("the task that reads a chunk failed: {error}"))
            })?
        }
    }

    /// Reads a range of a chunk: from one replica, or from the next if that one fails or is slow.
    async fn fetch_chunk(&self, read: &ChunkRead) -> Result<Bytes, ReadError> {
        let (chunk, range, owner) = (read.chunk, &read.range, read.owner.as_deref());
        let without: Mutex<Vec<Replica>> = Mutex::default();
        let mut budget = RetryBudget::until(Instant::now() + self.inner.options.operation_timeout);
        let flow = self.inner.flows.of(chunk);
        let mut damaged_attempts = 0;
        loop {
            let room = flow.fetching.enter(range.end - range.start);
            let turn = budget.excluding(room).await;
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
            let ask = |target| self.fetch_from(&place, target, read, &without);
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
            self.end_attempt(&mut budget);
            // The partition is moving: a newer layout says who holds the chunk now.
            if any(Cause::Stale) && Instant::now() < budget.deadline() {
                self.await_newer_layout(&place.view).await;
                budget.note_answers();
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
            // As in `store_chunk`, a slow replica is not gone. One timeout would otherwise use up all the budget.
            if any(Cause::TimedOut) {
                budget.note_answers();
            }
            damaged_attempts += u32::from(any(Cause::Damaged));
            if damaged_attempts == DAMAGED_ATTEMPTS_MAX || !self.may_try_again(&mut budget).await {
                return Err(ReadError::NotEnoughReplicas(why));
            }
        }
    }

    /// Reads from one replica, and adds it to `without` if it lacks the chunk.
    async fn fetch_from(
        &self,
        place: &Place,
        (to, node): (Replica, NodeId),
        read: &ChunkRead,
        without: &Mutex<Vec<Replica>>,
    ) -> Result<Bytes, FetchFailure> {
        let (chunk, range) = (read.chunk, read.stored_range());
        let request = FetchChunkRequest {
            to,
            partition: place.partition,
            epoch: place.epoch,
            id: chunk.id,
            from: range.start,
            len: range.end - range.start,
        };
        let reply = if read.key.is_some() {
            let request = FetchSealedChunkRequest::from(request);
            let reply = self.call(node, Lane::Chunks, request, Bytes::new()).await;
            reply.map(|(reply, data)| (reply.outcome, data))
        } else {
            self.call(node, Lane::Chunks, request, Bytes::new()).await
        };
        let (cause, what) = match reply {
            Ok((FetchChunkReply::Found, data)) => {
                let read = read.clone();
                if let Some(data) = process_bytes(data.len(), move || read.verify(data)).await {
                    return Ok(data);
                }
                warn!(chunk = %chunk.id, %node, "a replica sent a chunk with the wrong digest");
                self.request_verification((to, node), chunk.id);
                (Cause::Damaged, "wrong digest".to_owned())
            }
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
        Err(FetchFailure { cause, why })
    }

    /// Tells a replica to check its copy. If the request gets lost, the next read or scrub finds the damage again.
    fn request_verification(&self, (to, node): (Replica, NodeId), id: ChunkId) {
        if !self.may_seal() {
            return;
        }
        let request = (VerifyChunkRequest { to, id }, Bytes::new());
        self.start_call(node, Lane::Repair, request, move |reply| match reply {
            Ok((reply, _)) if reply.is_damaged => {}
            Ok(_) => warn!(chunk = %id, %node, "the replica finds no damage: check the network"),
            Err(error) => warn!(chunk = %id, %node, %error, "cannot have a chunk verified"),
        });
    }
}
