//! Finds and fetches missing chunks: those that an object refers to and that belong on this disk, but are not here. They are
//! fetched from the other replicas before any other repair (docs/internals/design/bodies.md).

use super::chunks::verify;
use super::fetch_queue::{AGAIN, WantedChunk, WantedList};
use super::{DiskReplica, chunk_ref};
use crate::peers::ask_peer;
use ringfort_engine::{EngineError, Mutation};
use ringfort_jobs::{RateLimiter, report};
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_ring::merkle::chunk_term;
use ringfort_ring::piece::PieceId;
use ringfort_types::id::{ChunkId, Payload, RowKey};
use ringfort_types::manifest::{BodyList, BodyOwner, ChunkOwner, ChunkRef, KeyState, PartState};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::{FetchChunkReply, FetchChunkRequest, LeafSet, ScanChunksRequest};
use ringfort_wire::transport::Transport;
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait before fetching a chunk that an object refers to. The chunk may still be on its way, because its writer
/// waited only for a majority of the replicas.
const PATIENCE: Duration = Duration::from_secs(3);
/// The minimum encoded size of a reference to a chunk: its id, length and digest. A row whose state is shorter refers to no
/// chunk.
const CHUNK_BYTES_MIN: usize = 16 + 1 + 32;

enum NotFetched {
    /// Every other member has answered, and none has an intact copy.
    NobodyHas,
    NotYet,
}

enum FetchOutcome {
    Here,
    /// No other member has the chunk. The value is the chunk's owner, meaning the write or upload that stored it. The value is
    /// `None` if the owner is unknown, or the chunk does not belong on this disk.
    NobodyHas(Option<ChunkOwner>),
    NotYet,
}

impl DiskReplica {
    /// Queues a fetch for each chunk that a row's `state` refers to, if it belongs on this disk and is missing.
    pub(super) fn note_chunks(&self, partition: PartitionId, key: &RowKey, state: &[u8]) {
        if state.len() < CHUNK_BYTES_MIN {
            return;
        }
        let Some(named) = named_chunks(partition, key, state) else {
            return;
        };
        for chunk in &named.chunks {
            self.note_chunk(*chunk, named.owner.clone());
        }
        if named.are_a_list {
            self.inner
                .missing
                .note_list(named.chunks, named.owner, PATIENCE);
        }
    }

    /// Reads a large object's chunk list, and queues the chunks that this disk lacks. The list is itself stored as chunks,
    /// which may be on other disks.
    async fn read_chunk_list(&self, transport: &dyn Transport, layout: &Layout, list: WantedList) {
        let mut encoded = Vec::new();
        for chunk in &list.chunks {
            let here = self.inner.engine.chunk(chunk.id, 0..chunk.len).await;
            let data = match here {
                Ok(Some(data)) if verify(chunk, &data).is_ok() => Ok(data),
                _ => self.fetch_from_peers(transport, layout, chunk).await,
            };
            match data {
                Ok(data) => encoded.extend_from_slice(&data),
                Err(NotFetched::NobodyHas) => return,
                Err(NotFetched::NotYet) => {
                    self.inner.missing.note_list(list.chunks, list.owner, AGAIN);
                    return;
                }
            }
        }

        let Ok(named) = BodyList::decode(&encoded) else {
            tracing::error!(key = %list.owner.key, "a list of chunks is malformed; the chunks that it names cannot be fetched");
            return;
        };

        for (index, chunk) in named.chunks.into_iter().enumerate() {
            self.note_chunk(chunk, list.owner.clone());
            // A list may name a million chunks, so let other tasks run in between.
            if index % 256 == 255 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Queues a chunk for repair if it belongs on this disk and is missing. An erasure-coded chunk is also queued if the disk
    /// holds an extra piece that should be deleted.
    ///
    /// Returns `true` if the chunk needs repair, unless it is already known to be beyond repair.
    pub(crate) fn note_chunk(&self, chunk: ChunkRef, owner: ChunkOwner) -> bool {
        if let Some(id) = PieceId::parse(chunk.id.0)
            && let Some(slot) = self.slot_for(id)
        {
            let has_work = !self.is_in_order(slot, id);
            let due = Instant::now() + PATIENCE;
            if has_work && self.lacks_piece(slot, id) {
                self.rebuilds().add(id, due);
            } else if has_work {
                self.rebuilds().add_surplus(id, due);
            }
            let queue = self.rebuilds();
            return has_work && !queue.is_abandoned(id) && !queue.is_lost(id);
        }
        let Some(partition) = self.partition_of_chunk(chunk.id) else {
            return false;
        };
        let is_lacking = self.inner.members.keeps_chunks(partition)
            && !self.inner.engine.has_chunk(chunk.id).unwrap_or(true);
        if is_lacking {
            self.inner
                .missing
                .note(chunk.id, Some((chunk, owner)), PATIENCE);
        }
        is_lacking && !self.inner.missing.is_lost(chunk.id)
    }

    /// Reads all queued chunk lists of large objects at once, even those that are not due yet. Returns how many there were.
    #[cfg(test)]
    pub(super) async fn expand_all(&self, transport: &dyn Transport, layout: &Layout) -> usize {
        let lists = self.inner.missing.take_lists();
        let count = lists.len();
        for list in lists {
            self.read_chunk_list(transport, layout, list).await;
        }
        count
    }

    /// Fetches some of the missing chunks that are due, and returns whether there were any. Does nothing while the disk has no
    /// room for them. Storing them would fail, so the other replicas would have to send the same chunks again and again.
    pub(crate) async fn fetch_missing(
        &self,
        transport: &dyn Transport,
        layout: &Layout,
        limiter: &RateLimiter,
    ) -> bool {
        report::progress(self.inner.missing.count(), None, "chunks missing");
        if !self.has_room_for_copies() {
            return false;
        }

        let due = self.inner.missing.due(16);
        for (chunk, wanted) in &due {
            if layout.pool_of_chunk(chunk.0).is_some() {
                self.pass_to_rebuilds(*chunk, wanted);
                continue;
            }

            let is_here =
                wanted.named.is_some() && self.inner.engine.has_chunk(*chunk).unwrap_or(false);
            let fetched = if is_here {
                FetchOutcome::Here
            } else {
                self.fetch_one(transport, layout, *chunk, wanted, limiter)
                    .await
            };
            match fetched {
                FetchOutcome::Here => self.inner.missing.found(*chunk),
                FetchOutcome::NobodyHas(None) => self.write_off(*chunk),
                FetchOutcome::NobodyHas(Some(owner)) => {
                    self.inner.missing.note_unfetchable(*chunk, owner);
                }
                FetchOutcome::NotYet => {
                    report::error(format_args!("cannot fetch chunk {chunk} yet"));
                    self.inner.missing.later(*chunk);
                }
            }
        }

        let list = self.inner.missing.take_due_list();
        let was_any = !due.is_empty() || list.is_some();
        if let Some(list) = list {
            self.read_chunk_list(transport, layout, list).await;
        }
        was_any
    }

    /// Returns the chunks that no member could deliver since the last call. They stay queued until [`Self::write_off`].
    pub(crate) fn take_unfetchable(&self) -> Vec<(ChunkId, ChunkOwner)> {
        self.inner.missing.take_unfetchable()
    }

    /// Records that an object needs a chunk that no member can deliver. Returns `true` the first time.
    pub(crate) fn mark_lost(&self, chunk: ChunkId) -> bool {
        self.inner.missing.mark_lost(chunk)
    }

    /// Stops trying to fetch a chunk, because no other replica has it. If this disk has a damaged copy, that copy is recorded as
    /// the only one.
    pub(crate) fn write_off(&self, chunk: ChunkId) {
        if self.has_chunk(chunk) {
            self.inner.missing.note_nowhere(chunk);
        } else {
            self.inner.missing.found(chunk);
        }
    }

    /// Moves an erasure-coded chunk from the fetch queue to the rebuild queue, where it belongs. Such a chunk ends up in the
    /// fetch queue if it is queued before this disk has joined its partition.
    fn pass_to_rebuilds(&self, id: ChunkId, wanted: &WantedChunk) {
        self.inner.missing.found(id);
        if let Some((chunk, owner)) = wanted.named.clone() {
            self.note_chunk(chunk, owner);
        } else if !self.queue_damaged_piece(id) && self.has_chunk(id) {
            self.inner.missing.note(id, None, AGAIN);
        }
    }

    async fn fetch_one(
        &self,
        transport: &dyn Transport,
        layout: &Layout,
        id: ChunkId,
        wanted: &WantedChunk,
        limiter: &RateLimiter,
    ) -> FetchOutcome {
        let described = self.description(transport, layout, id, wanted).await;
        let (chunk, owner) = match described {
            Ok(described) => described,
            Err(NotFetched::NotYet) => return FetchOutcome::NotYet,
            Err(NotFetched::NobodyHas) => return FetchOutcome::NobodyHas(None),
        };

        let partition = layout.chunk_placement().partition_of(id.0);
        let Some(row) = layout.row(partition) else {
            return FetchOutcome::NotYet;
        };
        // This node's layout does not have the chunk's storage class yet, so it cannot tell where the chunk belongs.
        if layout.lacks_class_of(id.0) {
            return FetchOutcome::NotYet;
        }
        let is_holder = || self.inner.members.keeps_chunks(partition);
        if layout.class_of(partition).is_some() && wanted.named.is_some() && !is_holder() {
            return FetchOutcome::NobodyHas(None);
        }

        match self.fetch_from_peers(transport, layout, &chunk).await {
            Ok(data) => {
                let is_kept = self.keep(partition, row.epoch, &chunk, &owner, data).await;
                // Charge the rate limiter only after a successful fetch, so that failed attempts do not use up the allowance.
                limiter.give_way(chunk.len.into()).await;
                if is_kept {
                    FetchOutcome::Here
                } else {
                    FetchOutcome::NotYet
                }
            }
            Err(NotFetched::NotYet) => FetchOutcome::NotYet,
            Err(NotFetched::NobodyHas) => FetchOutcome::NobodyHas(is_holder().then_some(owner)),
        }
    }

    /// Fetches a chunk from the first other replica that has an intact copy.
    async fn fetch_from_peers(
        &self,
        transport: &dyn Transport,
        layout: &Layout,
        chunk: &ChunkRef,
    ) -> Result<Payload, NotFetched> {
        let partition = layout.chunk_placement().partition_of(chunk.id.0);
        let (Some(row), Some(rule)) = (layout.row(partition), layout.rule(partition)) else {
            return Err(NotFetched::NotYet);
        };

        let mut are_all_without = true;
        for to in rule.members() {
            if to.disk == self.id() {
                continue;
            }
            let Some(node) = layout.node_of(to.disk) else {
                continue;
            };

            let request = FetchChunkRequest {
                to,
                partition,
                epoch: row.epoch,
                id: chunk.id,
                from: 0,
                len: chunk.len,
            };
            match ask_peer(transport, node.id, request, Payload::new()).await {
                Ok((FetchChunkReply::Found, data)) if verify(chunk, &data).is_ok() => {
                    return Ok(data);
                }
                Ok((FetchChunkReply::Missing, _)) => {}
                Err(CallError::Refused(why)) if why.code == NodeErrorCode::Corrupt => {}
                Ok((FetchChunkReply::Found | FetchChunkReply::Refused(_), _)) | Err(_) => {
                    are_all_without = false;
                }
            }
        }

        Err(if are_all_without {
            NotFetched::NobodyHas
        } else {
            NotFetched::NotYet
        })
    }

    /// Returns a chunk's length, digest and owner. Tries the queue entry first, then the metadata of this disk's damaged copy,
    /// and finally the other replicas.
    async fn description(
        &self,
        transport: &dyn Transport,
        layout: &Layout,
        id: ChunkId,
        wanted: &WantedChunk,
    ) -> Result<(ChunkRef, ChunkOwner), NotFetched> {
        if let Some(named) = &wanted.named {
            return Ok(named.clone());
        }
        if let Ok(Some(facts)) = self.inner.engine.chunk_facts(id).await {
            return Ok((chunk_ref(id, &facts), facts.owner));
        }
        self.described_by_peers(transport, layout, id).await
    }

    /// Asks the other replicas for a chunk's length, digest and owner, and returns the first reply that has them.
    async fn described_by_peers(
        &self,
        transport: &dyn Transport,
        layout: &Layout,
        id: ChunkId,
    ) -> Result<(ChunkRef, ChunkOwner), NotFetched> {
        let partition = layout.chunk_placement().partition_of(id.0);
        let (Some(row), Some(rule)) = (layout.row(partition), layout.rule(partition)) else {
            return Err(NotFetched::NotYet);
        };

        // Chunks are scanned in id order, so a scan that starts after the preceding id returns this one first.
        let before = u128::from_be_bytes(id.0).checked_sub(1);
        let mut are_all_without = true;
        for to in rule.members() {
            if to.disk == self.id() {
                continue;
            }
            let Some(node) = layout.node_of(to.disk) else {
                continue;
            };

            let request = ScanChunksRequest {
                wanted: vec![LeafSet {
                    to,
                    partition,
                    epoch: row.epoch,
                    leaves: 1 << chunk_term(id.0).leaf,
                }],
                after: before.map(|before| ChunkId(before.to_be_bytes())),
                limit: 1,
            };
            match ask_peer(transport, node.id, request, Payload::new()).await {
                Ok((reply, _)) if reply.refused.is_empty() => {
                    if let Some(described) = reply.chunks.into_iter().find(|(it, _)| it.id == id) {
                        return Ok(described);
                    }
                    // This replica lacks the chunk, or cannot read its metadata. Either way, it has no copy to offer.
                }
                _ => are_all_without = false,
            }
        }

        Err(if are_all_without {
            NotFetched::NobodyHas
        } else {
            NotFetched::NotYet
        })
    }

    /// Whether a chunk is damaged or missing here, and repair has found no intact copy on any other replica.
    pub(crate) fn is_nowhere_else(&self, chunk: ChunkId) -> bool {
        self.inner.missing.is_nowhere_else(chunk)
    }

    /// Whether a chunk is here. A failed lookup counts as no.
    pub(crate) fn has_chunk(&self, chunk: ChunkId) -> bool {
        self.inner.engine.has_chunk(chunk).unwrap_or(false)
    }

    /// Whether this disk has room for chunks that repair fetches from other disks. Repair may use half of the reserved space.
    pub(crate) fn has_room_for_copies(&self) -> bool {
        self.inner.engine.has_room_for_copies()
    }

    /// Stores a copy of a chunk from another replica, if it matches the expected length and digest.
    pub(crate) async fn keep_copy(
        &self,
        partition: PartitionId,
        epoch: ringfort_ring::id::Epoch,
        chunk: &ChunkRef,
        owner: &ChunkOwner,
        data: Payload,
    ) -> Result<(), String> {
        verify(chunk, &data).map_err(|error| error.to_string())?;
        if self.keep(partition, epoch, chunk, owner, data).await {
            self.note_stored(chunk.id);
            Ok(())
        } else {
            Err("it could not be stored".to_owned())
        }
    }

    /// Deletes this disk's damaged copy of a chunk, if `elsewhere`, a former member's copy, is intact. The chunk then counts as
    /// missing, so that the former member keeps its copy until it has handed it over.
    pub(crate) async fn drop_damaged(
        &self,
        chunk: &ChunkRef,
        elsewhere: &Payload,
    ) -> Result<(), EngineError> {
        if verify(chunk, elsewhere).is_ok() {
            let deleted = self
                .inner
                .engine
                .submit(Mutation::DeleteChunk { id: chunk.id });
            deleted.await?;
        }
        Ok(())
    }

    async fn keep(
        &self,
        partition: PartitionId,
        epoch: ringfort_ring::id::Epoch,
        chunk: &ChunkRef,
        owner: &ChunkOwner,
        data: Payload,
    ) -> bool {
        let Ok(_permit) = self.inner.engine.reserve(chunk.len).await else {
            return false;
        };
        let stored = self.inner.engine.submit(Mutation::Chunk {
            id: chunk.id,
            partition,
            epoch,
            owner: owner.clone(),
            digest: chunk.digest,
            data,
        });
        stored.await.is_ok()
    }
}

/// The chunks that a row refers to.
struct NamedChunks {
    chunks: Vec<ChunkRef>,
    owner: ChunkOwner,
    /// Whether `chunks` contain the list of the object's chunks, instead of the object's data.
    are_a_list: bool,
}

fn named_chunks(partition: PartitionId, key: &RowKey, state: &[u8]) -> Option<NamedChunks> {
    let (chunks, owner, are_a_list) = match &key.part {
        Some(part) => {
            let head = PartState::decode(state).ok()?.part?;
            (head.chunks, BodyOwner::Upload(part.upload), false)
        }
        None => {
            let head = KeyState::decode(state).ok()?.head?;
            if head.body.is_inline() {
                return None;
            }
            let chunks = head.body.named_chunks().copied().collect();
            (chunks, head.owner, head.body.has_external_list())
        }
    };
    Some(NamedChunks {
        chunks,
        owner: ChunkOwner {
            bucket: key.bucket,
            partition,
            key: key.key.without_version(),
            owner,
        },
        are_a_list,
    })
}
