//! Stores a chunk or fragment without copying bytes, as a link to identical data that is already on this disk.

use super::{DiskReplica, check_epoch, node_error};
use ringfort_engine::{ChunkFacts, EngineError, Mutation};
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_types::fragment::{FragmentSeal, Geometry, StripeKey};
use ringfort_types::id::{BucketId, ChunkId};
use ringfort_types::manifest::ChunkRef;
use ringfort_types::sealed::ChunkSeal;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{LinkChunkReply, LinkChunkRequest, LinkObstacle};

impl DiskReplica {
    /// Stores a new chunk as a link that shares the bytes of an existing one, and acknowledges it once the link is fsynced. If
    /// the new chunk is already stored, it is simply acknowledged.
    pub(crate) async fn link_chunk(
        &self,
        request: LinkChunkRequest,
    ) -> Result<LinkChunkReply, NodeError> {
        let to = request.to;
        let partition = request.partition;
        let id = request.id;
        self.wait_while_closed(partition).await?;
        let guard = self.guard(to, partition, BucketId::SYSTEM)?;
        if let Err(refusal) = check_epoch(&guard, request.epoch) {
            return Ok(LinkChunkReply::Refused(refusal));
        }
        self.check_slot(partition, id)?;

        let source = source_piece(request.source.id, id)
            .filter(|_| self.partition_of_chunk(id) == Some(partition))
            .ok_or_else(|| {
                let why = "a link needs a new id of its source's kind and partition";
                NodeError::malformed(why)
            })?;

        let engine = self.engine();
        let is_here = engine.look_up(|it| it.has_chunk(id)).await;
        let is_stored = is_here.map_err(node_error)? && !self.is_damaged(id);
        let held = engine.chunk_facts(source).await.map_err(node_error)?;

        let commit = {
            // Check again that the partition's epoch (membership version) is the requested one, and hold the lock so that it
            // cannot change until the link is queued in the log. See `store_chunk`.
            let memberships = self.inner.members.memberships();
            let guard = self.guard_in(&memberships, to, partition, BucketId::SYSTEM)?;
            if let Err(refusal) = check_epoch(&guard, request.epoch) {
                return Ok(LinkChunkReply::Refused(refusal));
            }

            if is_stored {
                return Ok(LinkChunkReply::Linked);
            }
            let Some(held) = held else {
                return Ok(LinkChunkReply::Declined(LinkObstacle::Missing));
            };
            if !is_piece_of(&request.source, source, &held) {
                return Ok(LinkChunkReply::Declined(LinkObstacle::Different));
            }

            engine.check_writes().map_err(node_error)?;
            engine.submit(Mutation::Link {
                id,
                partition,
                epoch: request.epoch,
                owner: request.owner,
                digest: held.digest,
                source,
            })
        };

        match commit.await {
            Ok(()) => {
                self.note_stored(id);
                Ok(LinkChunkReply::Linked)
            }
            Err(EngineError::NotLinked(obstacle)) => Ok(LinkChunkReply::Declined(obstacle)),
            Err(error) => Err(node_error(error)),
        }
    }
}

/// Returns the piece of the chunk `source` that corresponds to `id`, a piece of its duplicate. For example, fragment 2 of the
/// duplicate corresponds to fragment 2 of `source`.
///
/// Returns `None` if the two cannot share their bytes on disk.
fn source_piece(source: ChunkId, id: ChunkId) -> Option<ChunkId> {
    let piece = match (PieceId::parse(source.0), PieceId::parse(id.0)) {
        (None, None) => source,
        // Small chunks cannot share bytes. A small chunk is stored on only some members, which are chosen by its id. So the new
        // chunk and its source may belong on different disks.
        (Some(source), Some(id))
            if source.piece() == Piece::Whole && id.piece() != Piece::Small =>
        {
            ChunkId(source.with(id.piece()).to_bytes())
        }
        _ => return None,
    };
    (piece != id).then_some(piece)
}

/// Checks that stored data matches `chunk`. `piece` is the id of the stored data, and `held` is its metadata.
///
/// If `piece` is the id of a fragment, the data must be that fragment of `chunk`. Otherwise the data must be the whole chunk.
fn is_piece_of(chunk: &ChunkRef, piece: ChunkId, held: &ChunkFacts) -> bool {
    let Some(Piece::Fragment(index)) = PieceId::parse(piece.0).map(PieceId::piece) else {
        return (held.len_bytes, held.digest) == (chunk.len, chunk.digest);
    };
    // The digests cannot be compared directly: `chunk` has the digest of the whole chunk, and `held` that of a fragment. But a
    // fragment's digest also encodes the fragment's index, and identifies the chunk by salt and length. Compare those instead.
    let chunk_seal = ChunkSeal::parse(&chunk.digest, chunk.len);
    let fragment_seal = FragmentSeal::parse(&held.digest, held.len_bytes);
    chunk_seal
        .zip(fragment_seal)
        .is_some_and(|(seal, fragment)| {
            let geometry = Geometry::new(chunk.len, fragment.stripe.geometry.k().into());
            let stripe = geometry.map(|geometry| StripeKey::new(&seal.salt, geometry));
            fragment.index == index && stripe == Some(fragment.stripe)
        })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_engine::ChunkOwner;
    use ringfort_ring::id::{Epoch, PartitionId};
    use ringfort_types::id::{ObjectKey, UploadId};
    use ringfort_types::manifest::BodyOwner;

    fn id(number: u8, piece: Piece) -> ChunkId {
        ChunkId(PieceId::new([number; 16], 0, piece).to_bytes())
    }

    #[test]
    fn a_piece_links_to_the_same_piece_of_its_source() {
        let (replicated, coded) = (ChunkId([1; 16]), id(1, Piece::Whole));
        let second = Piece::Fragment(2);
        for (source, new, piece) in [
            (replicated, ChunkId([2; 16]), Some(replicated)),
            (coded, id(2, Piece::Whole), Some(coded)),
            (coded, id(2, second), Some(id(1, second))),
            (replicated, replicated, None),
            (coded, id(1, second), None),
            (replicated, id(2, second), None),
            (coded, replicated, None),
            (coded, id(2, Piece::Small), None),
            (id(1, Piece::Small), id(2, Piece::Small), None),
        ] {
            assert_eq!(source_piece(source, new), piece, "{source} as {new}");
        }
    }

    #[test]
    fn a_fragment_must_name_its_chunk_and_its_index() {
        let seal = ChunkSeal {
            salt: [1; 16],
            mac: [2; 12],
            plain_len: 1_008,
            mac_fragments: 2,
            is_compressed: false,
        };
        let chunk = ChunkRef {
            id: id(1, Piece::Whole),
            len: 1_024,
            digest: seal.to_digest(),
        };

        let is_second = |salt, chunk_len, index| {
            let geometry = Geometry::new(chunk_len, 2).unwrap();
            let fragment = FragmentSeal {
                stripe: StripeKey::new(&salt, geometry),
                index,
                mac: [3; 12],
                checksum: [4; 4],
            };
            let held = ChunkFacts {
                partition: PartitionId(0),
                epoch: Epoch(1),
                owner: ChunkOwner {
                    bucket: BucketId([5; 16]),
                    partition: PartitionId(0),
                    key: ObjectKey::parse("k").unwrap(),
                    owner: BodyOwner::Upload(UploadId([6; 16])),
                },
                digest: fragment.to_digest(),
                len_bytes: geometry.fragment_len(index),
            };
            is_piece_of(&chunk, id(1, Piece::Fragment(1)), &held)
        };

        assert!(is_second(seal.salt, 1_024, 1));
        assert!(!is_second([7; 16], 1_024, 1));
        assert!(!is_second(seal.salt, 2_048, 1));
        assert!(!is_second(seal.salt, 1_024, 0));
    }
}
