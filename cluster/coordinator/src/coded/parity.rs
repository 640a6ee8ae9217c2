//! Checks a chunk's parity fragments by decoding a sample from them.
//!
//! Nothing else would notice wrongly computed parity. Healthy reads do not use parity, and a scrub only proves that the stored
//! bytes have not changed.

use super::read::piece_id;
use crate::Coordinator;
use crate::destination::code_of;
use bytes::Bytes;
use futures_util::future::join_all;
use ringfort_erasure::parity_decodes;
use ringfort_ring::slots::Held;
use ringfort_types::fragment::Geometry;
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;

/// How many bytes are read from the end of each fragment. The end is where SIMD code must handle a partial vector.
const SAMPLE_BYTES: u32 = 4 << 10;

impl Coordinator {
    /// Returns whether a sample of a chunk's parity decodes to its data. Returns `None` if the chunk is not erasure-coded, or if
    /// too few fragments can be read. The check needs one fragment more than decoding does.
    #[boxed]
    pub async fn check_parity(&self, chunk: ChunkRef) -> Option<bool> {
        let view = self.view()?;
        let code = code_of(&view.layout, chunk.id)?;
        let geometry = Geometry::new(chunk.len, code.k())?;
        let place = &view.place_chunk(chunk.id)?;
        let slots = place.slots()?;
        let sample = geometry.full_len().saturating_sub(SAMPLE_BYTES)..geometry.full_len();
        let reads: Vec<_> = slots
            .all()
            .filter(|slot| self.inner.health.is_serving(&place.view, slot.replica))
            .map(|slot| (slot.replica, slot.index, geometry.clip(slot.index, &sample)))
            .collect();

        let reads = reads.into_iter().map(|(replica, index, range)| async move {
            let id = piece_id(chunk.id, Held::Fragment(index));
            // Ignore a fragment that is missing or damaged. Other background checks report such fragments.
            let fetched = self.fetch_range(place, replica, id, range, false).await;
            Some((index, fetched.ok()?))
        });
        let answers = join_all(Vec::from_iter(reads)).await;
        let fragments: BTreeMap<u8, Bytes> = answers.into_iter().flatten().collect();
        parity_decodes(code, &Vec::from_iter(fragments))
    }
}
