//! Keeps a stalled disk from using up the connections that it shares with the node's other disks.
//!
//! A connection carries a limited number of requests and bytes at a time. Requests for a hung disk would hold all of that until
//! their deadlines, and then the next ones would, until the watchdog takes the disk out of service.

use crate::node::Node;
use ringfort_engine::Engine;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::Request;
use ringfort_wire::transport::Peer;

/// Refuses another process's request for a stalled disk, if the node has a disk that is not stalled. Rare kinds of requests pass.
pub(super) fn admit(node: &Node, peer: &Peer, request: &Request) -> Result<(), NodeError> {
    if *peer == Peer::Node(node.id()) {
        return Ok(());
    }
    let (to, is_stalled): (_, fn(&Engine) -> bool) = match request {
        Request::Read(it) => (it.to, Engine::are_reads_stalled),
        Request::FetchChunk(it) => (it.to, Engine::are_reads_stalled),
        Request::FetchSealedChunk(it) => (it.range.to, Engine::are_reads_stalled),
        Request::Prepare(it) => (it.to, Engine::are_writes_stalled),
        Request::Accept(it) => (it.to, Engine::are_writes_stalled),
        Request::StoreChunk(it) => (it.to, Engine::are_writes_stalled),
        Request::StoreSealedChunk(it) => (it.0.to, Engine::are_writes_stalled),
        Request::LinkChunk(it) => (it.to, Engine::are_writes_stalled),
        _ => return Ok(()),
    };
    if node.disk(to.disk).is_ok_and(|it| is_stalled(it.engine()))
        && !node.engines().iter().all(is_stalled)
    {
        let why = format!("disk {} has not responded for several seconds", to.disk);
        return Err(NodeError::new(NodeErrorCode::Unavailable, why));
    }
    Ok(())
}
