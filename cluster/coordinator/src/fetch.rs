//! Reads a range of a chunk from any one of its replicas, or from its fragments, and verifies it.

use super::coded::frames::open_parts;
use super::destination::code_of;
use super::retry_budget::RetryBudget;
use super::view::Place;
use super::{Coordinator, ReadError};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_ring::id::NodeId;
use ringfort_ring::placement::read_rank;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Reason;
use ringfort_ring::slots::{Held, Slots};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::data_key::DataKey;
use ringfort_types::fragment::Geometry;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::blocking::process_bytes;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{
    FetchChunkReply, FetchChunkRequest, FetchSealedChunkRequest, VerifyChunkRequest,
};
use ringfort_wire::seal::matches_digest;
use ringfort_wire::task::boxed;
use ringfort_wire::timeline::Timeline;
use ringfort_wire::transport::Lane;
use std::ops::Range;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

/// The limit on read attempts for a damaged chunk. An attempt counts if it finds a damaged copy and no intact one. Trying longer
/// rarely helps.
const DAMAGED_ATTEMPTS_MAX: usize = 3;

/// A request to read a range of one chunk.
#[derive(Clone)]
pub(super) struct ChunkRead {
    pub(super) chunk: ChunkRef,
    /// The wanted bytes: offsets in the decrypted content if there is a `key`, and in the stored bytes otherwise.
    pub(super) range: Range<u32>,
    pub(super) key: Option<DataKey>,
    /// The object or upload that the chunk belongs to.
    ///
    /// Setting this enables repairs. The read then schedules one for each replica that lacks the chunk. If no replica has the
    /// chunk intact, the read reports it as lost.
    pub(super) owner: Option<Arc<ChunkOwner>>,
    /// Whether the caller only wants to know that the chunk is there.
    pub(super) is_probe: bool,
}

impl ChunkRead {
    pub(super) fn stored_range(&self) -> Range<u32> {
        if self.key.is_some() {
            self.chunk.frames_of(&self.range)
        } else {
            self.range.clone()
        }
    }

    /// Verifies the fetched `parts`, and returns the wanted bytes, or `None` if they are wrong.
    ///
    /// With a key, decryption authenticates the bytes. Without one, a whole chunk must match its digest. A partial range passes
    /// unchecked, because the node has verified it against the disk's checksums, and the transport has protected it.
    pub(super) async fn verify(&self, parts: Vec<Bytes>) -> Option<Vec<Bytes>> {
        if let Some(key) = &self.key {
            // Decrypt on this thread: it takes under a millisecond, and the bytes are in this core's cache.
            return open_parts(key, &self.chunk, &self.range, parts);
        }
        let data = join(parts);
        let is_partial = self.range != (0..self.chunk.len);
        let digest = self.chunk.digest;
        let len = data.len();
        let check = move || (is_partial || matches_digest(&digest, &data)).then(|| vec![data]);
        process_bytes(len, check).await
    }
}

pub(super) fn join(parts: Vec<Bytes>) -> Bytes {
    match <[Bytes; 1]>::try_from(parts) {
        Ok([only]) => only,
        Err(parts) => parts.concat().into(),
    }
}

/// Why a replica did not return a chunk.
pub(super) struct FetchFailure {
    pub(super) cause: Cause,
    pub(super) why: String,
}

impl FetchFailure {
    /// Whether the replica is known to have no intact copy.
    fn is_final(&self) -> bool {
        matches!(self.cause, Cause::Missing | Cause::Damaged)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Missing,
    Damaged,
    /// The request used an outdated layout.
    Stale,
    TimedOut,
    Other,
}

/// What the earlier attempts of a read have found out.
#[derive(Default)]
pub(crate) struct KnownDamage {
    /// Whether an attempt's result has failed verification. Later attempts then fetch the bytes over TLS, and the nodes check
    /// them against the disk's checksums.
    pub(crate) has_seen_wrong_bytes: bool,
    pub(crate) pieces: Vec<(Replica, Held)>,
}

impl KnownDamage {
    /// Returns how many fragments or whole copies of the chunk are known to be damaged. The read gets one extra attempt for each.
    pub(crate) fn count(&self) -> usize {
        self.pieces.len()
    }
}

impl Place {
    pub(super) fn fetch_request(
        &self,
        to: Replica,
        id: ChunkId,
        range: &Range<u32>,
    ) -> FetchChunkRequest {
        FetchChunkRequest {
            to,
            partition: self.partition,
            epoch: self.epoch,
            id,
            from: range.start,
            len: range.end - range.start,
        }
    }
}

impl Coordinator {
    /// Starts to read bytes `range` of one chunk, as they are stored.
    ///
    /// # Errors
    /// If no replica that answers has those bytes intact.
    pub fn read_chunk(
        &self,
        chunk: ChunkRef,
        range: Range<u32>,
    ) -> impl Future<Output = Result<Bytes, ReadError>> + use<> {
        ringfort_jobs::Heartbeat::current().beat();
        let fetch = self.start_fetch(ChunkRead {
            chunk,
            range,
            key: None,
            owner: None,
            is_probe: false,
        });
        async move { fetch.await.map(join) }
    }

    /// Checks that a chunk is available, by reading one byte from a replica. For an erasure-coded chunk, reads one byte from each
    /// of enough fragments.
    ///
    /// # Errors
    /// As [`Self::read_chunk`].
    #[boxed]
    pub async fn probe_chunk(&self, chunk: ChunkRef) -> Result<(), ReadError> {
        let range = chunk.len.saturating_sub(1)..chunk.len;
        let read = ChunkRead {
            chunk,
            range,
            key: None,
            owner: None,
            is_probe: true,
        };
        self.start_fetch(read).await.map(drop)
    }

    /// Starts to read a range of a chunk. Dropping the returned future cancels the read. With a key, the range and the result are
    /// plaintext, even if the chunk is compressed.
    ///
    /// The read runs in its own task. Otherwise a slow client would delay polling, and make the replica look slow.
    pub(super) fn start_fetch(
        &self,
        read: ChunkRead,
    ) -> impl Future<Output = Result<Vec<Bytes>, ReadError>> + use<> {
        let coordinator = self.clone();
        let mut task = JoinSet::new();
        task.spawn(Timeline::inherit(async move {
            let fetched = match read.key.is_some() && read.chunk.is_compressed() {
                true => coordinator.fetch_compressed(&read).await,
                false => coordinator.fetch_chunk(&read).await,
            };
            if let (Err(ReadError::Corrupt(_)), Some(owner)) = (&fetched, &read.owner) {
                let suspicion = Suspicion::of_chunk(owner, read.chunk.id, FoundBy::Read);
                coordinator.suspect_damage(suspicion);
            }
            fetched
        }));
        async move {
            let ended = task.join_next().await.expect("a task was spawned");
            ended.map_err(|error| {
                ReadError::NotEnoughReplicas(format!("the task that reads a chunk failed: {error}"))
            })?
        }
    }

    /// Reads a range of a chunk, with retries. Returns the bytes as consecutive buffers.
    pub(super) async fn fetch_chunk(&self, read: &ChunkRead) -> Result<Vec<Bytes>, ReadError> {
        let chunk = read.chunk;
        let range = &read.range;
        let mut damage = KnownDamage::default();
        let mut was_missing = false;
        let mut budget = RetryBudget::until(Instant::now() + self.inner.options.operation_timeout);
        let flow = self.inner.flows.of(chunk);
        let mut damaged_attempts = 0;

        loop {
            let room = flow.fetching.enter(range.end - range.start);
            let turn = budget.excluding(room).await;
            let view = self.view().ok_or_else(ReadError::not_formed)?;
            let place = view.place_chunk(chunk.id).ok_or_else(|| {
                ReadError::Corrupt(format!("chunk {}: its pool is gone", chunk.id))
            })?;

            let slots = place.slots();
            let geometry =
                code_of(&view.layout, chunk.id).and_then(|code| Geometry::new(chunk.len, code.k()));
            let fetched = match slots.as_ref().zip(geometry) {
                Some((slots, geometry)) => {
                    self.fetch_pieces(&place, slots, geometry, read, &mut damage)
                        .await
                }
                None => self.fetch_copy(&place, slots.as_ref(), read).await,
            };
            match &fetched {
                Err(failures) if failures.iter().any(|it| it.cause == Cause::TimedOut) => {
                    turn.time_out()
                }
                fetched => turn.end(fetched.is_ok()),
            }
            let failures = match fetched {
                Ok(parts) => return Ok(parts),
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
            let mut errors: Vec<&str> = failures.iter().map(|it| it.why.as_str()).collect();
            errors.sort_unstable();
            errors.dedup();
            let why = format!("chunk {}: {}", chunk.id, errors.join("; "));

            // Decide whether the chunk is lost, or another attempt may find it.
            if place.view.layout.lacks_class_of(chunk.id.0) {
                // Another gateway wrote the chunk using a newer layout, so these replicas were the wrong ones to ask.
                self.await_newer_layout(&place.view).await;
            } else if failures.iter().all(|it| it.cause == Cause::Missing) {
                // Look twice before reporting an erasure-coded chunk as lost, because a concurrent repair can hide it. Suppose
                // that we ask disk A, the repair then moves data from B to A, and we ask B. Both report the data as missing.
                if slots.is_none() || was_missing {
                    return Err(ReadError::Corrupt(why));
                }
                was_missing = true;
                continue;
            }

            // Count a timeout as an answer, because the replica may only be slow. The retry budget gives up early if no replica
            // answers, so one timeout would otherwise end the read.
            if any(Cause::TimedOut) {
                budget.note_answers();
            }
            if any(Cause::Damaged) {
                damaged_attempts += 1;
            }
            let is_hopeless = damaged_attempts >= DAMAGED_ATTEMPTS_MAX + damage.count();
            // Report `Corrupt` only if no replica can have an intact copy, because background jobs skip corrupt chunks. If a disk
            // is merely offline, those jobs should wait for it instead.
            if is_hopeless && failures.iter().all(FetchFailure::is_final) {
                return Err(ReadError::Corrupt(why));
            }
            if is_hopeless || !self.may_try_again(&mut budget).await {
                return Err(ReadError::NotEnoughReplicas(why));
            }
        }
    }

    /// Reads from one replica's whole copy, and tries the next replica if that one fails or is slow. `slots` is given for a small
    /// chunk in an erasure-coded pool, which only some members hold.
    async fn fetch_copy(
        &self,
        place: &Place,
        slots: Option<&Slots>,
        read: &ChunkRead,
    ) -> Result<Vec<Bytes>, Vec<FetchFailure>> {
        let chunk = read.chunk;
        let without = Mutex::default();
        let should_have = |replica: &Replica| {
            slots.is_none_or(|slots| {
                let index = slots.index_of(replica.disk);
                index
                    .and_then(|it| place.own_piece(slots, chunk.id, it))
                    .is_some()
            })
        };
        let mut recipients = place.recipients();
        recipients.sort_by_cached_key(|&(replica, node)| {
            (
                !should_have(&replica),
                self.distance(place, replica, node),
                read_rank(chunk.id.0, replica.disk),
            )
        });

        let ask = |(replica, node)| self.fetch_from(place, replica, node, read, &without);
        let is_congested = |(_, node)| self.inner.transport.is_congested(node, Lane::Chunks);
        let hedge = &self.inner.flows.of(chunk).hedge;
        let parts = hedge.first_of(recipients, ask, is_congested).await?;
        self.hint_lacking(read, without.into_inner().into_iter().filter(should_have));
        Ok(parts)
    }

    /// Remembers to tell the `lacking` replicas to fetch the chunk from their peers. Call this only after a successful read,
    /// which shows that the chunk was not deleted.
    pub(super) fn hint_lacking(
        &self,
        read: &ChunkRead,
        lacking: impl IntoIterator<Item = Replica>,
    ) {
        let Some(owner) = &read.owner else { return };
        for replica in lacking {
            self.inner.hints.chunk_missed(replica, read.chunk, owner);
        }
    }

    /// Reads from one replica, and adds it to `without` if it lacks the chunk.
    async fn fetch_from(
        &self,
        place: &Place,
        to: Replica,
        node: NodeId,
        read: &ChunkRead,
        without: &Mutex<Vec<Replica>>,
    ) -> Result<Vec<Bytes>, FetchFailure> {
        let id = read.chunk.id;
        let fetched = self
            .fetch_range(place, to, id, read.stored_range(), read.key.is_some())
            .await;
        if fetched.as_ref().is_err_and(|it| it.cause == Cause::Missing) {
            without.lock().push(to);
        }
        let data = fetched?;
        if let Some(parts) = read.verify(vec![data]).await {
            return Ok(parts);
        }
        warn!(chunk = %id, %node, "a replica sent a chunk with the wrong digest");
        self.request_verification(to, node, id);
        Err(FetchFailure {
            cause: Cause::Damaged,
            why: format!("{node}: wrong digest"),
        })
    }

    /// Fetches a range of the stored bytes of a chunk or fragment from one replica. With `bypasses_tls`, only the length is
    /// checked, so the caller must verify the bytes.
    pub(super) async fn fetch_range(
        &self,
        place: &Place,
        to: Replica,
        id: ChunkId,
        range: Range<u32>,
        bypasses_tls: bool,
    ) -> Result<Bytes, FetchFailure> {
        let node = place
            .view
            .node(to)
            .expect("a checked layout has each member's node");
        let request = place.fetch_request(to, id, &range);
        let reply = if bypasses_tls {
            let request = FetchSealedChunkRequest::from(request);
            let reply = self.call(node, Lane::Chunks, request, Bytes::new()).await;
            reply.map(|(reply, data)| (reply.outcome, data))
        } else {
            self.call(node, Lane::Chunks, request, Bytes::new()).await
        };

        let (cause, what) = match reply {
            Ok((FetchChunkReply::Found, data)) if data.len() == range.len() => return Ok(data),
            Ok((FetchChunkReply::Found, _)) => {
                self.request_verification(to, node, id);
                (Cause::Damaged, "wrong length".to_owned())
            }
            Ok((FetchChunkReply::Missing, _)) => (Cause::Missing, "missing".to_owned()),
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

        // If a disk of an erasure-coded pool is gone for good, treat its data as missing instead of waiting for the disk. The
        // layout keeps listing such a disk until another disk replaces it, which may never happen.
        let is_lost = matches!(cause, Cause::TimedOut | Cause::Other)
            && place.view.layout.pool_of(place.partition).is_some()
            && self.inner.health.is_gone(&place.view, to);
        Err(FetchFailure {
            cause: if is_lost { Cause::Missing } else { cause },
            why: format!("{node}: {what}"),
        })
    }

    /// Tells a replica to check its stored chunk `id` for damage. If the request gets lost, the next read or scrub finds the
    /// damage again.
    fn request_verification(&self, to: Replica, node: NodeId, id: ChunkId) {
        let request = VerifyChunkRequest { to, id };
        self.start_call(
            node,
            Lane::Repair,
            request,
            Bytes::new(),
            move |reply| match reply {
                Ok((reply, _)) if reply.is_damaged => {}
                Ok(_) => {
                    warn!(chunk = %id, %node, "the replica finds no damage: check the network")
                }
                Err(error) => warn!(chunk = %id, %node, %error, "cannot have a chunk verified"),
            },
        );
    }
}
