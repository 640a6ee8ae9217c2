//! The pieces that one disk holds of an erasure-coded chunk. A piece is a fragment or a whole copy, and the engine stores each
//! as a chunk with its own id.

use super::{DiskReplica, PoolSlot, RebuildQueue, check_epoch, node_error};
use ringfort_engine::{EngineError, Mutation};
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::quorum::Replica;
use ringfort_types::id::{BucketId, ChunkId};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::error::NodeError;
use ringfort_wire::locks::MutexGuard;
use ringfort_wire::message::{FindPiecesReply, FindPiecesRequest};
use tokio::time::Instant;

impl DiskReplica {
    /// Reports which fragments and whole copies of a chunk this disk has durably stored. Omits those that are known to be
    /// damaged.
    pub(crate) async fn find_pieces(
        &self,
        request: FindPiecesRequest,
    ) -> Result<FindPiecesReply, NodeError> {
        let engine = self.engine();
        let joined = request.to.joined;
        let is_replaced = engine.partition(request.partition).joined > joined;
        if is_replaced || engine.lost_up_to(request.partition) >= Some(joined) {
            return Ok(FindPiecesReply::Ended);
        }

        self.wait_while_closed(request.partition).await?;
        let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
        if let Err(refusal) = check_epoch(&guard, request.epoch) {
            return Ok(FindPiecesReply::Refused(refusal));
        }

        let ids = engine.look_up(|it| it.pieces_of(request.chunk)).await;
        let mut held = Vec::new();
        for id in ids.map_err(node_error)? {
            match engine.chunk_facts(id).await {
                Ok(Some(facts)) if !self.is_damaged(id) => {
                    let len = facts.len_bytes;
                    let digest = facts.digest;
                    held.push((ChunkRef { id, len, digest }, facts.owner));
                }
                Ok(_) | Err(EngineError::Corrupt { .. }) => {}
                Err(error) => return Err(node_error(error)),
            }
        }
        Ok(FindPiecesReply::Held(held))
    }

    pub(crate) fn rebuilds(&self) -> MutexGuard<'_, RebuildQueue> {
        self.inner.rebuilds.lock()
    }

    /// Returns this disk's slot in a chunk's partition, which determines the piece that it stores. Returns `None` if the
    /// partition is not erasure-coded, or the disk has not joined it.
    pub(crate) fn slot_for(&self, chunk: PieceId) -> Option<PoolSlot> {
        let partition = self.partition_of_chunk(ChunkId(chunk.to_bytes()))?;
        self.inner.members.slot_in(partition)
    }

    /// Whether this disk should hold a fragment or copy of `chunk`, but it is missing or damaged.
    pub(crate) fn lacks_piece(&self, slot: PoolSlot, chunk: PieceId) -> bool {
        own_piece(slot, chunk).is_some_and(|id| !self.has_chunk(id) || self.is_damaged(id))
    }

    /// Whether an erasure-coded chunk needs no repair on this disk. The disk's assigned piece, if any, must be present and
    /// undamaged. The disk must hold no other piece of the chunk.
    ///
    /// Returns `false` if the lookup fails.
    pub(crate) fn is_in_order(&self, slot: PoolSlot, chunk: PieceId) -> bool {
        let own = own_piece(slot, chunk);
        let held = self.engine().pieces_of(ChunkId(chunk.to_bytes()));
        held.is_ok_and(|held| held == own.as_slice()) && !own.is_some_and(|id| self.is_damaged(id))
    }

    /// Deletes the pieces of a chunk that do not belong on this disk, and returns their number. A piece is a fragment or a whole
    /// copy.
    ///
    /// The caller must have checked that every member holds its own piece. `epoch` is the partition's epoch at the time of that
    /// check.
    pub(crate) async fn trim(
        &self,
        own: Replica,
        epoch: Epoch,
        slot: PoolSlot,
        chunk: PieceId,
    ) -> Result<u64, EngineError> {
        let mut surplus = self.engine().pieces_of(ChunkId(chunk.to_bytes()))?;
        surplus.retain(|id| PieceId::parse(id.0).is_some_and(|id| !slot.is_home_of(id)));
        let commits: Vec<_> = {
            // Delete only if the partition's members have not changed since the caller's check. Otherwise one of these pieces may
            // now belong on this disk.
            let memberships = self.inner.members.memberships();
            if memberships.epoch_of(own, slot.partition) != Ok(epoch) {
                return Ok(0);
            }
            let delete = |id: &ChunkId| self.engine().submit(Mutation::DeleteChunk { id: *id });
            surplus.iter().map(delete).collect()
        };
        for commit in commits {
            commit.await?;
        }
        Ok(surplus.len() as u64)
    }

    /// Marks this disk's damaged fragments and copies of a chunk as irreplaceable, so that a scrub does not wait for their
    /// repair.
    pub(crate) fn give_up_on(&self, chunk: PieceId) {
        let held = self.engine().pieces_of(ChunkId(chunk.to_bytes()));
        for id in held.into_iter().flatten().filter(|id| self.is_damaged(*id)) {
            self.inner.missing.note_nowhere(id);
        }
    }

    /// Returns the write or upload that stored a chunk. It is read from the metadata of any fragment or copy on this disk, which
    /// works even if the data itself is damaged.
    pub(crate) async fn owner_of_damaged(&self, chunk: PieceId) -> Option<ChunkOwner> {
        for id in self.engine().pieces_of(ChunkId(chunk.to_bytes())).ok()? {
            if let Ok(Some(facts)) = self.engine().chunk_facts(id).await {
                return Some(facts.owner);
            }
        }
        None
    }

    /// Queues a damaged piece to be rebuilt. Returns `false` if `id` does not belong to an erasure-coded partition of this
    /// disk.
    pub(super) fn queue_damaged_piece(&self, id: ChunkId) -> bool {
        let Some(piece) = PieceId::parse(id.0).filter(|it| self.slot_for(*it).is_some()) else {
            return false;
        };
        self.inner.missing.found(id);
        self.rebuilds().add_damaged(piece, Instant::now());
        true
    }

    pub(super) fn is_damaged(&self, id: ChunkId) -> bool {
        PieceId::parse(id.0).is_some_and(|id| self.rebuilds().is_damaged(id))
    }

    /// Tells the repair queues that an intact chunk or fragment has been stored, so that they stop treating it as missing or
    /// damaged.
    pub(super) fn note_stored(&self, id: ChunkId) {
        self.inner.missing.found(id);
        if let Some(id) = PieceId::parse(id.0) {
            self.rebuilds().note_stored(id);
        }
    }

    /// Refuses a fragment that belongs on another member of the partition, so that its writer does not count it as stored.
    pub(super) fn check_slot(&self, partition: PartitionId, id: ChunkId) -> Result<(), NodeError> {
        if let Some(Piece::Fragment(index)) = PieceId::parse(id.0).map(PieceId::piece)
            && let Some(slot) = self.inner.members.slot_in(partition)
            && index != slot.index
        {
            let why = format!("fragment {index} does not belong in slot {}", slot.index);
            return Err(NodeError::malformed(why));
        }
        Ok(())
    }
}

fn own_piece(slot: PoolSlot, chunk: PieceId) -> Option<ChunkId> {
    Some(ChunkId(chunk.with(slot.piece_of(chunk)?).to_bytes()))
}
