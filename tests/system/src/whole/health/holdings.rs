//! The truth about chunks: which running machine holds which piece, and how many of them can fail.

use crate::whole::cluster::{Bay, Cluster};
use ringfort_engine::Engine;
use ringfort_ring::code::Code;
use ringfort_ring::piece::{Piece, PieceId, chunk_of};
use ringfort_types::id::ChunkId;
use std::collections::{BTreeMap, BTreeSet};

/// More than any run stores.
const CHUNKS_MAX: usize = 100_000;

/// A replica, fragment or whole copy on a disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) bay: Bay,
    pub(super) id: ChunkId,
}

impl Held {
    /// `None` for a copy of the whole chunk.
    pub(super) fn fragment(self) -> Option<u8> {
        match PieceId::parse(self.id.0)?.piece() {
            Piece::Fragment(index) => Some(index),
            Piece::Whole | Piece::Small => None,
        }
    }
}

/// The engines of a machine, if it runs.
pub(super) fn engines(cluster: &Cluster, machine: usize) -> Vec<Engine> {
    let machine = cluster.machines[machine].lock();
    machine
        .running
        .iter()
        .flat_map(|it| it.node.engines())
        .collect()
}

/// The pieces of every chunk, under the id that manifests name.
pub(super) fn by_chunk(cluster: &Cluster) -> BTreeMap<ChunkId, Vec<Held>> {
    let mut chunks = BTreeMap::<_, Vec<_>>::new();
    for bay in cluster.bays() {
        let ids = cluster
            .engine_in(bay)
            .and_then(|it| it.scan_chunks(None, CHUNKS_MAX).ok());
        for (id, _) in ids.unwrap_or_default() {
            let pieces = chunks.entry(ChunkId(chunk_of(id.0))).or_default();
            pieces.push(Held { bay, id });
        }
    }
    chunks
}

/// The chunks that have the same bytes as another. A disk may hold those only once, so rot would hit them all.
pub(super) async fn copied(cluster: &Cluster) -> BTreeSet<ChunkId> {
    let mut by_digest = BTreeMap::<_, BTreeSet<_>>::new();
    for (chunk, pieces) in by_chunk(cluster) {
        for Held { bay, id } in pieces {
            if let Some(engine) = cluster.engine_in(bay)
                && let Ok(Some(facts)) = engine.chunk_facts(id).await
            {
                by_digest.entry(facts.digest).or_default().insert(chunk);
            }
        }
    }
    let shared = by_digest.into_values().filter(|it| it.len() > 1);
    shared.flatten().collect()
}

/// The fewest machines without which the chunk cannot be read. Empty: it is lost already.
pub(super) fn fatal_set(pieces: &[Held], code: Option<Code>) -> BTreeSet<usize> {
    let copies = pieces.iter().filter(|it| it.fragment().is_none());
    let mut fatal: BTreeSet<_> = copies.map(|it| it.bay.machine).collect();
    loop {
        let mut left = BTreeMap::<_, Vec<_>>::new();
        for piece in pieces.iter().filter(|it| !fatal.contains(&it.bay.machine)) {
            let holders = left.entry(piece.fragment()).or_default();
            holders.push(piece.bay.machine);
        }
        if left.len() < code.map_or(1, Code::k) {
            return fatal;
        }
        let rarest = left.into_values().min_by_key(Vec::len);
        fatal.extend(rarest.unwrap_or_default());
    }
}
