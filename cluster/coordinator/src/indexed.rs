//! Checks that chunks exist by looking them up in their disks' indexes, which avoids a seek per chunk. Verifying the bytes is
//! left to scrubs.

use crate::Coordinator;
use crate::coded::read::piece_id;
use crate::destination::code_of;
use futures_util::future::join_all;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::slots::Held;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::message::{LocateRequest, RecordName};
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};

impl Coordinator {
    /// Returns those `chunks` that exist according to the disks' indexes, as a whole copy or as enough fragments.
    ///
    /// Only the minimum number of disks is asked. So a chunk may exist even if it is missing from the result.
    #[boxed]
    pub async fn indexed_chunks(&self, chunks: &[ChunkRef]) -> BTreeSet<ChunkId> {
        let mut found = BTreeSet::new();
        let mut by_disk = BTreeMap::<_, BTreeMap<_, _>>::new();
        for chunk in chunks {
            for (disk, piece) in self.pieces_to_find(chunk.id).unwrap_or_default() {
                by_disk.entry(disk).or_default().insert(piece, chunk.id);
                found.insert(chunk.id);
            }
        }

        let mut calls = Vec::new();
        for (&(node, disk), pieces) in &by_disk {
            let records = pieces.keys().copied().map(RecordName::Chunk).collect();
            calls.push(self.ask_node(node, LocateRequest { disk, records }));
        }

        let replies = join_all(calls).await;
        for (pieces, reply) in by_disk.values().zip(replies) {
            let positions = reply.map(|it| it.positions).unwrap_or_default();
            for (at, chunk) in pieces.values().enumerate() {
                if positions.get(at).is_none_or(|it| *it == 0) {
                    found.remove(chunk);
                }
            }
        }
        found
    }

    fn pieces_to_find(&self, id: ChunkId) -> Option<Vec<((NodeId, DiskId), ChunkId)>> {
        let view = self.view()?;
        let place = view.place_chunk(id)?;
        let slots = place.slots();
        let code = code_of(&view.layout, id);
        let mut holders = place.recipients();
        let needed = code.map_or(1, |it| it.k());
        holders.retain(|(to, _)| self.inner.health.is_serving(&view, *to));
        // Skip a partition that is moving to other disks. An old and a new disk may hold the same fragment, which would then
        // count twice.
        let holders = holders.get(..needed).filter(|_| !place.rule.is_joint())?;
        let pieces = holders.iter().map(|(to, node)| {
            let piece = match code {
                Some(_) => piece_id(id, Held::Fragment(slots.as_ref()?.index_of(to.disk)?)),
                None => id,
            };
            Some(((*node, to.disk), piece))
        });
        pieces.collect()
    }
}
