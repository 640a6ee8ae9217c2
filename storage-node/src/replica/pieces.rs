//! The pieces that one disk holds of a pool's chunk. Each is stored as a chunk under an id of its own.

use super::{DiskReplica, check_epoch, node_error};
use ringfort_engine::EngineError;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{FindPiecesReply, FindPiecesRequest};

impl DiskReplica {
    /// Describes the durable pieces of a chunk.
    pub(crate) async fn find_pieces(
        &self,
        request: FindPiecesRequest,
    ) -> Result<FindPiecesReply, NodeError> {
        self.inner.members.settled(request.partition).await?;
        let guard = self.guard(request.to, request.partition, BucketId::SYSTEM)?;
        if let Err(refusal) = check_epoch(&guard, request.epoch) {
            return Ok(FindPiecesReply::Refused(refusal));
        }
        let engine = self.engine();
        let ids = engine.look_up(|it| it.pieces_of(request.chunk)).await;
        let mut held = Vec::new();
        for id in ids.map_err(node_error)? {
            match engine.chunk_facts(id).await {
                Ok(Some(facts)) => {
                    let (len, digest) = (facts.len_bytes, facts.digest);
                    held.push((ChunkRef { id, len, digest }, facts.owner));
                }
                Ok(None) | Err(EngineError::Corrupt { .. }) => {}
                Err(error) => return Err(node_error(error)),
            }
        }
        Ok(FindPiecesReply::Held(held))
    }
}
