//! Protects an erasure-coded chunk when this disk is too full to store its fragment.
//!
//! Suppose that a write skipped this full disk, and another member is later lost for good. The chunk may then have less
//! redundancy than a new write requires. If so, this disk sends whole copies of the chunk to other members.
//!
//! No whole copies are made just because a member is lost. Such a loss affects every chunk of the partition, so the copies would
//! fill the other disks.

use super::plan::Source;
use super::rebuilder::{Inventory, PoolPartition, Rebuilder};
use ringfort_erasure::{CodingError, Fragment, rebuild};
use ringfort_jobs::report;
use ringfort_ring::code::Code;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_types::id::{ChunkId, Payload};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::blocking::process_bytes;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;

impl Rebuilder<'_> {
    /// Sends whole copies of a chunk to other members if the chunk has too little redundancy.
    ///
    /// Returns whether the members were contacted at all. If they were, the caller waits longer before trying again.
    #[boxed]
    pub(super) async fn add_whole_copies(
        &self,
        partition: &PoolPartition<'_>,
        id: PieceId,
    ) -> bool {
        let slots = &partition.slots;
        // Whole copies are needed only if a member is lost and is not being replaced. A replacement would rebuild the lost
        // fragment, which takes less space than a whole copy.
        if slots.is_joint() || slots.old().iter().all(|slot| slot.takes_part) {
            return false;
        }

        let mut inventory = self.survey(partition, id).await;
        let Some(sources) = inventory.survey.sources_of_whole_copy() else {
            return true;
        };
        let Some(copy) = self.read_whole(partition, &mut inventory, &sources).await else {
            return true;
        };

        for to in inventory.survey.takers_of_whole_copy() {
            if inventory.survey.is_stored() {
                break;
            }
            self.send_piece(partition, &mut inventory, to, copy.clone())
                .await;
        }
        true
    }

    /// Reads a whole chunk from `sources`, decoding them if they are fragments. Returns `None` if the chunk cannot be read now.
    ///
    /// Fragments do not record the whole chunk's digest, so the digest is looked up in the chunk's object. If there is no such
    /// object, this also returns `None`.
    async fn read_whole(
        &self,
        partition: &PoolPartition<'_>,
        inventory: &mut Inventory<'_>,
        sources: &[Source],
    ) -> Option<(ChunkRef, ChunkOwner, Payload)> {
        let (_, first) = *sources.first()?;
        let (mut chunk, owner) = inventory.described.get(&first)?.clone();
        let is_coded = matches!(first, Piece::Fragment(_));
        if is_coded {
            // The chunk's digest cannot be derived from its fragments' digests, so take it from the object's manifest.
            let id = ChunkId(inventory.survey.chunk.to_bytes());
            let held = self.disk.generation_of(owner.bucket);
            let named = self.joiner.coordinator.chunk_in_manifest(&owner, held, id);
            chunk = named.await.map_err(report::error).ok()??;
        }

        let mut fetched = BTreeMap::new();
        let mut pieces = self
            .fetch_all(partition, inventory, sources, &mut fetched)
            .await?;
        if !is_coded {
            return Some((chunk, owner, pieces.pop()?.1));
        }

        let code = partition.slots.code();
        let data = process_bytes(chunk.len as usize, move || decode(code, &pieces)).await;
        Some((chunk, owner, data.map_err(report::error).ok()?))
    }
}

/// Reassembles a chunk's bytes from any `code.k()` of its fragments.
fn decode(code: Code, fragments: &[Fragment]) -> Result<Payload, CodingError> {
    let mut data = Vec::new();
    for index in code.indexes().take(code.k()) {
        let is_it = |(piece, _): &&Fragment| {
            PieceId::parse(piece.id.0).is_some_and(|id| id.piece() == Piece::Fragment(index))
        };
        match fragments.iter().find(is_it) {
            Some((_, bytes)) => data.extend_from_slice(bytes),
            None => data.extend_from_slice(&rebuild(code, index, fragments)?.1),
        }
    }
    Ok(data.into())
}
