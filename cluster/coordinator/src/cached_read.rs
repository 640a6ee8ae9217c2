//! Reads a range of a sealed chunk at once, if disks of this process have it in the page cache.
//!
//! A download then reads, decrypts and sends each piece on one thread, while the piece is in that core's cache. Anything unusual,
//! damage included, is left to the ordinary [fetch](super::fetch), which reports and repairs it.

use super::Coordinator;
use super::coded::frames::open_parts;
use super::coded::read::piece_id;
use super::coded::read_plan::ReadPlan;
use super::destination::code_of;
use super::fetch::KnownDamage;
use super::view::Place;
use bytes::Bytes;
use futures_util::FutureExt as _;
use ringfort_ring::placement::read_rank;
use ringfort_ring::quorum::Replica;
use ringfort_types::data_key::DataKey;
use ringfort_types::fragment::Geometry;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::message::{Delivery, FetchSealedChunkRequest};
use ringfort_wire::transport::Lane;
use std::ops::Range;

impl Coordinator {
    /// Returns bytes `range` of a chunk's decrypted content, verified, or `None` if that would take any wait.
    pub(super) fn read_cached(
        &self,
        chunk: ChunkRef,
        range: &Range<u32>,
        key: &DataKey,
    ) -> Option<Vec<Bytes>> {
        let view = self.view()?;
        let place = view.place_chunk(chunk.id)?;
        let stored = chunk.frames_of(range);
        let code = code_of(&view.layout, chunk.id);
        let geometry = code.and_then(|code| Geometry::new(chunk.len, code.k()));
        let parts = if let Some((slots, geometry)) = place.slots().zip(geometry) {
            let sources = self.sources(&place, &slots, &KnownDamage::default());
            let mut plan = ReadPlan::new(chunk.id, slots.code(), geometry, stored, sources);
            for (source, range) in plan.poll() {
                let id = piece_id(chunk.id, source.held);
                let data = self.fetch_cached(&place, source.replica, id, &range)?;
                plan.handle_answer(&(source, range), Some(data));
            }
            (!plan.is_degraded()).then(|| plan.into_parts().ok())??
        } else {
            let recipients = place.recipients().into_iter();
            let (nearest, _) = recipients.min_by_key(|&(replica, node)| {
                (
                    self.distance(&place, replica, node),
                    read_rank(chunk.id.0, replica.disk),
                )
            })?;
            vec![self.fetch_cached(&place, nearest, chunk.id, &stored)?]
        };
        open_parts(key, &chunk, range, parts)
    }

    fn fetch_cached(
        &self,
        place: &Place,
        from: Replica,
        id: ChunkId,
        range: &Range<u32>,
    ) -> Option<Bytes> {
        let node = place
            .view
            .node(from)
            .filter(|it| self.inner.transport.is_local(*it))?;
        let request = FetchSealedChunkRequest {
            range: place.fetch_request(from, id, range),
            delivery: Delivery::OnlyCached,
        };
        let call = self.call(node, Lane::Chunks, request, Bytes::new());
        let (_, data) = call.now_or_never()?.ok()?;
        (data.len() == range.len()).then_some(data)
    }
}
