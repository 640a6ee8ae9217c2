//! Storing and fetching chunks on one disk.

use super::{DiskReplica, check_epoch, node_error};
use ringfort_engine::{CachePolicy, Ciphertext, EngineError, Mutation};
use ringfort_types::fragment::FragmentSeal;
use ringfort_types::id::{BucketId, ChunkId, Payload};
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::crc::FrameSums;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    FetchChunkReply, FetchChunkRequest, FetchSealedChunkReply, FetchSealedChunkRequest,
    StoreChunkReply, StoreSealedChunkRequest,
};
use ringfort_wire::seal::matches_digest;
use std::ops::Range;
use tokio::time::Instant;

impl DiskReplica {
    /// Stores a chunk, and acknowledges it once it is fsynced. A chunk that is already stored is acknowledged again.
    pub(crate) async fn store_chunk(
        &self,
        request: impl Into<StoreSealedChunkRequest>,
        data: Payload,
        mut caching: CachePolicy,
    ) -> Result<StoreChunkReply, NodeError> {
        let StoreSealedChunkRequest(request, sealed_sums) = request.into();
        self.wait_while_closed(request.partition).await?;
        let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
        if let Err(refusal) = check_epoch(&guard, request.epoch) {
            return Ok(StoreChunkReply::Refused(refusal));
        }
        self.check_slot(request.partition, request.chunk.id)?;
        // The checksums for the disk come first, so that the check also proves them.
        let sums = FrameSums::of(&[&data]);
        if sealed_sums.as_ref() != Some(&sums) {
            verify(&request.chunk, &data)?;
        }

        let is_here = self
            .engine()
            .look_up(|it| it.has_chunk(request.chunk.id))
            .await;
        if is_here.map_err(node_error)? && !self.is_damaged(request.chunk.id) {
            // Check the epoch again: the partition's members may have changed during the lookup.
            let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
            return Ok(match check_epoch(&guard, request.epoch) {
                Ok(()) => StoreChunkReply::Stored,
                Err(refusal) => StoreChunkReply::Refused(refusal),
            });
        }

        if self.inner.engine.is_full() {
            return Err(node_error(EngineError::Full));
        }
        let bytes = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let permit = self.inner.engine.reserve(bytes).await.map_err(node_error)?;
        let chunk_bytes = whole_len(&request.chunk);
        // A chunk of the maximum length suggests that more chunks of the same object will follow.
        if chunk_bytes >= ChunkRef::PLAIN_MAX_BYTES {
            self.inner.engine.expect_chunks();
        }
        if caching == CachePolicy::Keep {
            let mut budget = self.inner.cache_budget.lock();
            caching = budget.admit(request.chunk.id, bytes, chunk_bytes, Instant::now());
        }

        let commit = {
            // Check the partition's epoch again, and hold the lock until the chunk is queued in the log. Without the lock, the
            // members could change after the check. A new member could then copy the partition, and miss this chunk although it
            // gets acknowledged.
            let memberships = self.inner.members.memberships();
            let system = BucketId::SYSTEM;
            let guard = self.guard_in(&memberships, request.to, request.partition, system)?;
            if let Err(refusal) = check_epoch(&guard, request.epoch) {
                return Ok(StoreChunkReply::Refused(refusal));
            }
            let chunk = Mutation::Chunk {
                id: request.chunk.id,
                partition: request.partition,
                epoch: request.epoch,
                owner: request.owner,
                digest: request.chunk.digest,
                data,
            };
            self.inner.engine.submit_chunk(chunk, caching, sums)
        };

        // Wait in a separate task: the caller may be cancelled, but the memory must stay reserved until the bytes are written.
        let stored = tokio::spawn(async move {
            let done = commit.await;
            drop(permit);
            done
        });
        stored
            .await
            .map_err(|error| NodeError::new(NodeErrorCode::Unavailable, error.to_string()))?
            .map_err(node_error)?;
        self.note_stored(request.chunk.id);
        Ok(StoreChunkReply::Stored)
    }

    /// Reads a range of a chunk, and verifies it against the disk's checksums.
    pub(crate) async fn fetch_chunk(
        &self,
        request: FetchChunkRequest,
    ) -> Result<(FetchChunkReply, Payload), NodeError> {
        let read = |range| self.inner.engine.chunk(request.id, range);
        let (reply, data) = self.fetch_range(&request, read).await?;
        Ok((reply, data.unwrap_or_default()))
    }

    /// Reads a range of an encrypted chunk exactly as it is stored. The caller must verify its authentication tags.
    pub(crate) async fn fetch_sealed_chunk(
        &self,
        request: FetchSealedChunkRequest,
    ) -> Result<(FetchSealedChunkReply, Payload), NodeError> {
        let engine = &self.inner.engine;
        let read = |range| engine.sealed_chunk(request.range.id, range, request.delivery);
        let (outcome, data) = self.fetch_range(&request.range, read).await?;
        let (file, payload) = match data {
            Some(Ciphertext::Bytes(bytes)) => (None, bytes),
            Some(Ciphertext::File(file)) => (Some(file), Payload::new()),
            None => (None, Payload::new()),
        };
        Ok((FetchSealedChunkReply { outcome, file }, payload))
    }

    async fn fetch_range<T, F: Future<Output = Result<Option<T>, EngineError>>>(
        &self,
        request: &FetchChunkRequest,
        read: impl FnOnce(Range<u32>) -> F,
    ) -> Result<(FetchChunkReply, Option<T>), NodeError> {
        self.wait_while_closed(request.partition).await?;
        if request.to.joined != ringfort_ring::restore::ANY_EPOCH {
            let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
            if let Err(refusal) = check_epoch(&guard, request.epoch) {
                return Ok((FetchChunkReply::Refused(refusal), None));
            }
        }

        let end = request
            .from
            .checked_add(request.len)
            .filter(|end| *end <= ChunkRef::MAX_BYTES)
            .ok_or_else(|| NodeError::malformed("the range exceeds the maximum chunk size"))?;

        if request.from == 0 {
            self.inner.cache_budget.lock().note_read(request.id);
        }
        self.engine().note_use();
        match read(request.from..end).await {
            Ok(Some(data)) => Ok((FetchChunkReply::Found, Some(data))),
            Ok(None) => Ok((FetchChunkReply::Missing, None)),
            Err(error @ EngineError::Corrupt { .. }) => {
                self.replace_damaged(request.id, &error.to_string()).await;
                Err(node_error(error))
            }
            Err(error) => Err(node_error(error)),
        }
    }

    /// Checks this disk's copy of a chunk, and returns `true` if it is damaged. A damaged copy is replaced from other disks.
    pub(crate) async fn verify_chunk(&self, id: ChunkId) -> Result<bool, NodeError> {
        let why = match self.has_wrong_digest(id).await {
            Ok(false) => return Ok(false),
            Ok(true) => "wrong digest".to_owned(),
            Err(error @ EngineError::Corrupt { .. }) => error.to_string(),
            Err(error) => return Err(node_error(error)),
        };
        self.replace_damaged(id, &why).await;
        Ok(true)
    }

    /// Rereads the damaged pieces that repair cannot rebuild. If a piece is intact now, its damage mark is cleared.
    ///
    /// The damage may have been a temporary read error. Repair never replaces these pieces, so nothing else would clear the mark.
    pub(crate) async fn recheck_lost_pieces(&self) {
        let pieces = self.rebuilds().damaged_and_lost();
        for piece in pieces {
            let is_wrong = self.has_wrong_digest(ChunkId(piece.to_bytes())).await;
            if matches!(is_wrong, Ok(false)) {
                self.rebuilds().note_intact(piece);
            }
        }
    }

    async fn has_wrong_digest(&self, id: ChunkId) -> Result<bool, EngineError> {
        let engine = &self.inner.engine;
        if let Some(facts) = engine.chunk_facts(id).await?
            && let Some(data) = engine.chunk(id, 0..facts.len_bytes).await?
        {
            return Ok(!matches_digest(&facts.digest, &data));
        }
        Ok(false)
    }

    async fn replace_damaged(&self, chunk: ChunkId, error: &str) {
        tracing::error!(%error, %chunk, "a chunk is damaged; fetching it from another replica");
        self.note_rotten_chunk(chunk);
        match self.engine().note_damaged(chunk).await {
            Ok(sharing) => sharing
                .into_iter()
                .for_each(|id| self.note_rotten_chunk(id)),
            Err(error) => {
                tracing::warn!(%error, %chunk, "cannot find the chunks that share damaged bytes; a scrub will");
            }
        }
    }
}

/// The length of a chunk or, for a fragment, of the chunk that it was cut from.
fn whole_len(piece: &ChunkRef) -> u32 {
    let fragment = FragmentSeal::parse(&piece.digest, piece.len);
    let geometry = fragment.map(|it| it.stripe.geometry);
    geometry.map_or(piece.len, |it| it.full_len() * u32::from(it.k()))
}

/// Checks the bytes against the length and digest that the sender gave.
pub(super) fn verify(chunk: &ChunkRef, data: &Payload) -> Result<(), NodeError> {
    let mismatch = || {
        NodeError::new(
            NodeErrorCode::DigestMismatch,
            "the data does not match the chunk's length or digest",
        )
    };
    let is_len_right = usize::try_from(chunk.len).is_ok_and(|len| len == data.len());
    if !is_len_right || chunk.len == 0 || chunk.len > ChunkRef::MAX_BYTES {
        return Err(mismatch());
    }
    if matches_digest(&chunk.digest, data) {
        Ok(())
    } else {
        Err(mismatch())
    }
}
