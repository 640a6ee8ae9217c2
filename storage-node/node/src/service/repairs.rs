//! Handles the requests with which replicas compare and copy their data, and collect garbage.

use super::Answer;
use crate::node::Node;
use crate::replica::DiskReplica;
use ringfort_ring::id::DiskId;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{
    DigestsReply, DigestsRequest, FetchRowsRequest, LeafSet, NoteChunksReply, NoteChunksRequest,
    PrepareBoundRequest, PrepareReply, RaiseFloorReply, RaiseFloorRequest, Response,
    ScanChunksReply, ScanChunksRequest, ScanRowsReply, ScanRowsRequest, SurveyCopyReply,
    SurveyCopyRequest, SyncFactsReply, SyncFactsRequest,
};

pub(super) fn note_chunks(node: &Node, request: NoteChunksRequest) -> NoteChunksReply {
    let mut noted = 0;
    for (replica, chunk, owner) in request.chunks {
        if let Ok(disk) = node.disk(replica.disk) {
            noted += u32::from(disk.note_chunk(chunk, owner));
        }
    }
    NoteChunksReply { noted }
}

pub(super) fn digests(node: &Node, request: &DigestsRequest) -> Result<DigestsReply, NodeError> {
    let Some((first, ..)) = request.replicas.first() else {
        return Ok(DigestsReply {
            digests: Vec::new(),
        });
    };
    node.disk(first.disk)?.digests(request)
}

pub(super) async fn scan_rows(
    node: &Node,
    request: ScanRowsRequest,
) -> Result<ScanRowsReply, NodeError> {
    disk_of(node, &request.wanted)?.scan_rows(request).await
}

pub(super) async fn scan_chunks(
    node: &Node,
    request: ScanChunksRequest,
) -> Result<ScanChunksReply, NodeError> {
    disk_of(node, &request.wanted)?.scan_chunks(request).await
}

pub(super) fn sync_facts(
    node: &Node,
    request: &SyncFactsRequest,
) -> Result<SyncFactsReply, NodeError> {
    let disk = disk_named(node, request.replicas.first().map(|(to, ..)| to.disk))?;
    disk.sync_facts(request)
}

pub(super) async fn fetch_rows(node: &Node, request: FetchRowsRequest) -> Answer {
    let disk = disk_named(node, request.rows.first().map(|(to, ..)| to.disk))?;
    let (reply, bodies) = disk.fetch_rows(request).await?;
    Ok((Response::FetchRows(reply), bodies))
}

pub(super) fn survey_copy(
    node: &Node,
    request: &SurveyCopyRequest,
) -> Result<SurveyCopyReply, NodeError> {
    Ok(node.disk(request.disk)?.survey_copy(&request.partitions))
}

pub(super) async fn raise_floor(
    node: &Node,
    request: RaiseFloorRequest,
) -> Result<RaiseFloorReply, NodeError> {
    let disk = node.disk(request.to.disk)?;
    let age_ms = node.garbage_pace().tombstone_age_ms();
    disk.raise_floor(request, age_ms).await
}

pub(super) async fn prepare_bound(
    node: &Node,
    request: PrepareBoundRequest,
) -> Result<PrepareReply, NodeError> {
    let disk = node.disk(request.prepare.to.disk)?;
    let age_ms = node.garbage_pace().orphan_age_ms();
    disk.prepare_bound(request, age_ms).await
}

fn disk_named(node: &Node, disk: Option<DiskId>) -> Result<&DiskReplica, NodeError> {
    let disk = disk.ok_or_else(|| NodeError::malformed("the request is empty"))?;
    node.disk(disk)
}

/// Returns the disk that a scan addresses. Fails unless all entries of `wanted` name the same disk.
fn disk_of<'a>(node: &'a Node, wanted: &[LeafSet]) -> Result<&'a DiskReplica, NodeError> {
    let disk = wanted.first().map(|set| set.to.disk);
    disk.filter(|disk| wanted.iter().all(|set| set.to.disk == *disk))
        .ok_or_else(|| NodeError::malformed("a scan must name replicas of exactly one disk"))
        .and_then(|disk| node.disk(disk))
}
