//! Handles the requests that store, read and delete chunks.

use super::Answer;
use crate::node::Node;
use ringfort_engine::CachePolicy;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::placement::read_rank;
use ringfort_types::id::Payload;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{
    DeleteChunksReply, DeleteChunksRequest, FetchChunkRequest, FetchSealedChunkRequest,
    LinkChunkReply, LinkChunkRequest, Response, StoreChunkReply, StoreChunkRequest,
    StoreSealedChunkRequest, VerifyChunkReply, VerifyChunkRequest,
};
use ringfort_wire::transport::Peer;
use std::time::Duration;

pub(super) async fn store_chunk(
    node: &Node,
    writer: &Peer,
    request: StoreSealedChunkRequest,
    data: Payload,
) -> Result<StoreChunkReply, NodeError> {
    let disk = node.disk(request.0.to.disk)?;
    let caching = if is_read_here(node, writer, &request.0) {
        CachePolicy::Keep
    } else {
        CachePolicy::Bypass
    };
    disk.store_chunk(request, data, caching).await
}

/// Whether the gateway that writes a chunk would later read it from this replica. Only then is the chunk worth caching here.
///
/// Of an erasure-coded chunk, a gateway normally reads only the data fragments. Otherwise it reads from the replica with the
/// lowest `read_rank`. A gateway in this process prefers this node's disks.
fn is_read_here(node: &Node, writer: &Peer, request: &StoreChunkRequest) -> bool {
    if let Some(id) = PieceId::parse(request.chunk.id.0)
        && let Piece::Fragment(index) = id.piece()
    {
        let code = node
            .layout()
            .and_then(|layout| layout.code_of(request.partition));
        return code.is_some_and(|code| usize::from(index) < code.k());
    }
    let is_in_process = *writer == Peer::Node(node.id());
    let rule = node
        .layout()
        .and_then(|layout| layout.rule(request.partition));
    let members = rule.into_iter().flat_map(|rule| rule.members());
    let nearest = members.filter(|member| !is_in_process || node.disk(member.disk).is_ok());
    nearest.min_by_key(|member| read_rank(request.chunk.id.0, member.disk)) == Some(request.to)
}

pub(super) async fn link_chunk(
    node: &Node,
    request: LinkChunkRequest,
) -> Result<LinkChunkReply, NodeError> {
    node.disk(request.to.disk)?.link_chunk(request).await
}

pub(super) async fn fetch_chunk(node: &Node, request: FetchChunkRequest) -> Answer {
    let disk = node.disk(request.to.disk)?;
    let (reply, data) = disk.fetch_chunk(request).await?;
    Ok((Response::FetchChunk(reply), data))
}

pub(super) async fn fetch_sealed_chunk(node: &Node, request: FetchSealedChunkRequest) -> Answer {
    let disk = node.disk(request.range.to.disk)?;
    let (reply, data) = disk.fetch_sealed_chunk(request).await?;
    Ok((Response::FetchSealedChunk(reply), data))
}

pub(super) async fn verify_chunk(
    node: &Node,
    request: VerifyChunkRequest,
) -> Result<VerifyChunkReply, NodeError> {
    let is_damaged = node.disk(request.to.disk)?.verify_chunk(request.id).await?;
    Ok(VerifyChunkReply { is_damaged })
}

pub(super) fn delete_chunks(node: &Node, request: &DeleteChunksRequest) -> DeleteChunksReply {
    let grace = Duration::from_millis(u64::from(request.grace_ms));
    let mut accepted = 0;
    for (replica, _, chunk) in &request.chunks {
        if let Ok(disk) = node.disk(replica.disk) {
            disk.deletions().add(*chunk, grace);
            accepted += 1;
        }
    }
    DeleteChunksReply { accepted }
}
