//! What the disks of a cluster hold in its pools.

use super::cluster::Cluster;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::Layout;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_types::id::ChunkId;
use std::collections::{BTreeMap, BTreeSet};

/// More than any run stores.
const CHUNKS_MAX: usize = 100_000;

/// The pieces of one chunk, with their disks.
pub type Pieces = BTreeSet<(DiskId, Piece)>;

/// The pieces of all pools' chunks on the nodes that run.
#[must_use]
pub fn stored(cluster: &Cluster) -> BTreeMap<PieceId, Pieces> {
    let mut chunks = BTreeMap::<_, Pieces>::new();
    for machine in &cluster.machines {
        for engine in machine
            .lock()
            .running
            .iter()
            .flat_map(|it| it.node.engines())
        {
            let ids = engine.scan_chunks(None, CHUNKS_MAX).unwrap_or_default();
            for id in ids.into_iter().filter_map(|(id, _)| PieceId::parse(id.0)) {
                chunks
                    .entry(id.chunk())
                    .or_default()
                    .insert((engine.disk_id(), id.piece()));
            }
        }
    }
    chunks
}

/// Whether the members hold exactly their own piece of every chunk that can be rebuilt. The rest is what failed uploads have left,
/// or else the clients notice.
pub(super) fn check(cluster: &Cluster, layout: &Layout) -> Result<(), String> {
    let placement = layout.chunk_placement();
    for (chunk, mut pieces) in stored(cluster) {
        let partition = placement.partition_of(chunk.to_bytes());
        let Some(slots) = layout.slots(partition) else {
            continue;
        };
        pieces.retain(|(disk, _)| slots.index_of(*disk).is_some());
        let (k, m) = <(u8, u8)>::from(slots.code());
        let disk = |index: u8| slots.wanted()[usize::from(index)].replica.disk;
        let wanted: Pieces = if chunk.piece() == Piece::Small {
            chunk
                .small_slots(partition, k + m, m)
                .map(|index| (disk(index), Piece::Small))
                .collect()
        } else {
            (0..k + m)
                .map(|index| (disk(index), Piece::Fragment(index)))
                .collect()
        };
        let distinct: BTreeSet<_> = pieces.iter().map(|(_, piece)| *piece).collect();
        if pieces != wanted && (distinct.contains(&chunk.piece()) || distinct.len() >= k.into()) {
            let held: Vec<_> = pieces
                .iter()
                .map(|(disk, piece)| (slots.index_of(*disk), piece))
                .collect();
            return Err(format!(
                "partition {partition} holds {held:?} of chunk {}",
                ChunkId(chunk.to_bytes())
            ));
        }
    }
    Ok(())
}
