//! Stores and deletes chunks. A replicated chunk counts as stored once a majority of its replicas has it. An erasure-coded pool
//! has its own rule for how many fragments are enough.

use super::congestion::{Links, round_deadline};
use super::destination::code_of;
use super::fanout::Answers;
use super::hedge::Hedge;
use super::propose::STRAGGLER;
use super::retry_budget::RetryBudget;
use super::view::Place;
use super::window::Window;
use super::{Coordinator, WriteError};
use bytes::Bytes;
use ringfort_erasure::{Fragment, encode};
use ringfort_ring::class::ClassName;
use ringfort_ring::id::NodeId;
use ringfort_ring::piece::POOLS_MAX;
use ringfort_ring::pool::{ChunkHome, PoolId};
use ringfort_ring::quorum::{Replica, Tally, Verdict};
use ringfort_ring::register::acceptor::Reason;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::blocking::process_bytes;
use ringfort_wire::crc::FrameSums;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{
    DeleteChunksRequest, StoreChunkReply, StoreChunkRequest, StoreSealedChunkRequest,
};
use ringfort_wire::transport::Lane;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

/// How many full chunks may still be in flight to slow replicas after a majority has stored them. This keeps a paused node from
/// filling the gateway's memory.
///
/// Transfers beyond the limit are cancelled. The slow replicas are told later to fetch those chunks from their peers.
pub(super) const STRAGGLING_CHUNKS: usize = 8;

const WINDOW_INITIAL_CHUNKS: usize = 8;

/// Flow control for chunk transfers, separately for each storage class and erasure-coded pool. A class on slow disks must not
/// hold up the others.
pub(super) struct Flows(Vec<Flow>);

pub(super) struct Flow {
    home: ChunkHome,
    storing: Arc<Window>,
    pub(super) fetching: Arc<Window>,
    pub(super) hedge: Hedge,
    pub(super) store_hedge: Hedge,
}

impl Flows {
    pub(super) fn new(links: &Links, chunk_bytes: usize) -> Self {
        let size = u32::try_from(WINDOW_INITIAL_CHUNKS * chunk_bytes).unwrap_or(u32::MAX);
        let classes = ClassName::all().map(ChunkHome::Class);
        let pools = (0..POOLS_MAX).map(|number| ChunkHome::Pool(PoolId(number)));
        let homes = std::iter::once(ChunkHome::Standard)
            .chain(classes)
            .chain(pools);
        let flows = homes.map(|home| Flow {
            home,
            store_hedge: Hedge::default(),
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

    pub(super) fn of(&self, chunk: ChunkRef) -> &Flow {
        let home = ChunkHome::of_chunk(chunk.id.0);
        let flow = self.0.iter().find(|flow| flow.home == home);
        flow.expect("every class and pool has a flow")
    }
}

/// A chunk that is ready to be stored.
pub(super) struct OutgoingChunk {
    pub(super) chunk: ChunkRef,
    pub(super) data: Bytes,
    pub(super) is_sealed: bool,
    /// The chunk's erasure-coded fragments. Empty until the chunk is encoded.
    pub(super) fragments: Vec<Fragment>,
    /// The checksums that the bytes had when this process sealed them.
    pub(super) sums: Option<FrameSums>,
}

impl OutgoingChunk {
    pub(super) fn new(chunk: ChunkRef, data: Bytes, is_sealed: bool) -> Self {
        Self {
            chunk,
            data,
            is_sealed,
            fragments: Vec::new(),
            sums: None,
        }
    }

    /// Computes the chunk's fragments, if it is erasure-coded and has none yet.
    async fn encode_for(&mut self, place: &Place) -> Result<(), WriteError> {
        let code = code_of(&place.view.layout, self.chunk.id);
        if let Some(code) = code.filter(|_| self.fragments.is_empty()) {
            let chunk = self.chunk;
            let data = self.data.clone();
            let encoded = process_bytes(data.len(), move || encode(code, &chunk, &data)).await;
            self.fragments = encoded.map_err(|error| WriteError::Corrupt(error.to_string()))?;
        }
        Ok(())
    }
}

/// Why an attempt did not store a chunk.
#[derive(Default)]
pub(super) struct StoreFailure {
    errors: Vec<String>,
    pub(super) full: Vec<Replica>,
    /// Whether so many disks are full that retrying is pointless.
    pub(super) is_full: bool,
    is_stale: bool,
    /// Whether at least one of the failed replicas was reachable. For example, it refused the chunk or timed out.
    has_reached_any: bool,
    has_timed_out: bool,
}

impl StoreFailure {
    /// Returns `true` if the reply says that the replica has stored its chunk or fragment. Otherwise records the failure.
    pub(super) fn record(
        &mut self,
        from: Replica,
        reply: Result<StoreChunkReply, CallError>,
    ) -> bool {
        match reply {
            Ok(StoreChunkReply::Stored) => return true,
            Ok(StoreChunkReply::Refused(refusal)) => {
                self.is_stale |= refusal.reason == Reason::Epoch;
                self.has_reached_any = true;
            }
            Err(error) => {
                if matches!(&error, CallError::Refused(node) if node.code == NodeErrorCode::Full) {
                    self.full.push(from);
                }
                self.has_reached_any |= !matches!(error, CallError::Unreachable(_));
                self.has_timed_out |= error == CallError::TimedOut;
                self.errors.push(error.to_string());
            }
        }
        false
    }
}

impl Coordinator {
    /// Stores a chunk on enough disks of its partition, with retries. Stops retrying once the future `abandoned` completes.
    ///
    /// While the partition is moving, the chunk must reach enough of the old disks and also enough of the new ones.
    ///
    /// # Errors
    /// If too few disks have stored the chunk when retrying stops. Some disks may hold the chunk, so the caller should delete it.
    pub(super) async fn store_chunk(
        &self,
        mut outgoing: OutgoingChunk,
        owner: &ChunkOwner,
        abandoned: impl Future<Output = ()>,
    ) -> Result<(), WriteError> {
        let chunk = outgoing.chunk;
        let flow = self.inner.flows.of(chunk);
        let mut abandoned = pin!(abandoned);
        let mut budget = RetryBudget::until(Instant::now() + self.inner.options.operation_timeout);
        let mut why = "no majority answered in time".to_owned();

        loop {
            let turn = tokio::select! {
                biased;
                () = &mut abandoned => return Err(WriteError::NotEnoughReplicas(why)),
                turn = budget.excluding(flow.storing.enter(chunk.len)) => turn,
            };

            let view = self.view().ok_or_else(WriteError::not_formed)?;
            let place = view.place_new_chunk(chunk.id).ok_or_else(|| {
                WriteError::NotEnoughReplicas("the chunk's pool takes no more writes".to_owned())
            })?;
            outgoing.encode_for(&place).await?;
            let attempt = match place.slots() {
                Some(slots) => self.store_pieces(&place, &slots, &outgoing, owner).await,
                None => self.store_copies(&place, &outgoing, owner).await,
            };
            let Err(failure) = attempt else {
                turn.end(true);
                return Ok(());
            };

            if failure.has_timed_out {
                turn.time_out();
            } else {
                turn.end(false);
            }
            if failure.is_full {
                return Err(WriteError::Full);
            }
            if !failure.errors.is_empty() {
                why = failure.errors.join("; ");
            }

            if failure.is_stale {
                self.await_newer_layout(&place.view).await;
            }
            if failure.has_reached_any {
                budget.note_answers();
            }
            if !self.may_try_again(&mut budget).await {
                return Err(WriteError::NotEnoughReplicas(why));
            }
        }
    }

    /// One attempt to store a chunk on a majority of its replicas.
    async fn store_copies(
        &self,
        place: &Place,
        outgoing: &OutgoingChunk,
        owner: &ChunkOwner,
    ) -> Result<(), StoreFailure> {
        let chunk = outgoing.chunk;
        let data = &outgoing.data;
        let recipients = place.recipients();
        let mut tally = Tally::new(place.rule.clone());
        let asked = self.worth_asking(place, &recipients, data.len());
        for (replica, _) in recipients
            .iter()
            .filter(|recipient| !asked.contains(recipient))
        {
            self.inner.hints.chunk_missed(*replica, chunk, owner);
            tally.record(*replica, false);
        }

        let mut answers = self.send_copies(place, &asked, outgoing, owner);
        let mut failure = StoreFailure::default();
        let mut until = round_deadline();
        while let Ok(Some((from, reply))) = timeout_at(until, answers.next()).await {
            let is_stored = failure.record(from, reply.map(|(reply, _)| reply));
            match tally.record(from, is_stored) {
                Verdict::Reached => {
                    let late: Vec<Replica> = asked
                        .iter()
                        .map(|(replica, _)| *replica)
                        .filter(|replica| !tally.has_heard(*replica))
                        .collect();
                    self.let_straggle(chunk, owner, &late, answers);
                    return Ok(());
                }
                // The attempt has failed, and some disks are full. Wait briefly to learn whether a majority of the disks is full,
                // because retrying would then be pointless.
                Verdict::Impossible if (1..=recipients.len() / 2).contains(&failure.full.len()) => {
                    until = until.min(Instant::now() + STRAGGLER);
                }
                Verdict::Impossible => break,
                Verdict::Pending => {}
            }
        }

        failure.is_full = failure.full.len() > recipients.len() / 2;
        Err(failure)
    }

    /// Sends a chunk to each recipient. Remembers the recipients that fail to store it, so that they can be told later to fetch
    /// it.
    fn send_copies(
        &self,
        place: &Place,
        recipients: &[(Replica, NodeId)],
        outgoing: &OutgoingChunk,
        owner: &ChunkOwner,
    ) -> Answers<StoreChunkReply> {
        let (chunk, data, sums) = (outgoing.chunk, &outgoing.data, &outgoing.sums);
        let request = |to| StoreChunkRequest {
            to,
            partition: place.partition,
            epoch: place.epoch,
            chunk,
            owner: owner.clone(),
        };
        let coordinator = self.clone();
        let missed = owner.clone();
        let watch = move |replica, reply: &Result<(StoreChunkReply, Bytes), CallError>| {
            if !matches!(reply, Ok((StoreChunkReply::Stored, _))) {
                coordinator
                    .inner
                    .hints
                    .chunk_missed(replica, chunk, &missed);
            }
        };

        if outgoing.is_sealed {
            let sealed = |to| {
                (
                    StoreSealedChunkRequest(request(to), sums.clone()),
                    data.clone(),
                )
            };
            self.fan_out_watched(Lane::Chunks, recipients, sealed, watch)
        } else {
            let plain = |to| (request(to), data.clone());
            self.fan_out_watched(Lane::Chunks, recipients, plain, watch)
        }
    }

    /// Returns the replicas to which a chunk of `len` bytes should be sent. Normally that is all of `recipients`.
    ///
    /// If too many bytes are already in flight to slow replicas, we skip the slow and unresponsive ones. We do so only if the
    /// remaining replicas form a majority.
    fn worth_asking(
        &self,
        place: &Place,
        recipients: &[(Replica, NodeId)],
        len: usize,
    ) -> Vec<(Replica, NodeId)> {
        if self.inner.straggling.available_permits() >= len {
            return recipients.to_vec();
        }
        let asked: Vec<_> = recipients
            .iter()
            .filter(|(replica, node)| !self.inner.health.is_asked_last(*replica, *node))
            .copied()
            .collect();
        let are_enough = place
            .rule
            .holds(|replica| asked.iter().any(|(asked, _)| *asked == replica));
        if are_enough {
            asked
        } else {
            recipients.to_vec()
        }
    }

    /// Lets the transfers to the `late` replicas finish in the background, after a majority has stored the chunk. If memory is
    /// short, cancels the transfers instead. Those replicas are then told later to fetch the chunk.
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

    /// Deletes chunks from all their replicas after `grace`. An offline replica is told when it returns.
    ///
    /// The deletion can get lost if this process exits, or if a node crashes during `grace`. Garbage collection then deletes the
    /// chunk, after checking the owner that is recorded with it.
    pub fn delete_chunks(&self, chunks: Vec<ChunkRef>, grace: Duration) {
        if chunks.is_empty() {
            return;
        }
        let Some(view) = self.view() else { return };
        self.inner.hints.forget_chunks(&chunks);
        // Delay the deletion, because a chunk may still be on its way to its slowest replica. If the deletion ran first, that
        // replica would keep the chunk.
        let grace = grace.max(self.inner.options.call_timeout);

        let mut by_node: HashMap<_, Vec<_>> = HashMap::new();
        for chunk in chunks {
            let Some(place) = view.place_chunk(chunk.id) else {
                continue;
            };
            for (replica, node) in place.recipients() {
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
