//! Helps a peer to copy data from this disk with few seeks. The peer first asks where the records lie, and then requests them in
//! log order. Neighbouring records are prefetched together.

use crate::segment::location::{BodyExtent, Position};
use crate::{Engine, EngineError, StoredRow};
use ringfort_wire::message::RecordName;

impl Engine {
    /// Returns the log position of each of `records`, as a number to sort by. If time runs out, the result covers only the first
    /// records.
    ///
    /// The number is zero if there is nothing to read. That applies to an absent record, a row without a body, and a chunk in a
    /// damaged or missing segment.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub async fn locate(&self, records: Vec<RecordName>) -> Result<Vec<u64>, EngineError> {
        let slice = self.time_slice();
        self.blocking(move |inner| {
            let mut positions = Vec::new();
            let is_sound = |at: &Position| {
                let state = inner.store.state.read();
                let segment = state.segments.get(&at.segment);
                segment.is_some_and(|it| !it.has_rot && !it.is_to_be_left && at.offset < it.end)
            };

            for record in &records {
                let at = match record {
                    RecordName::Chunk(id) => (inner.store.chunk(*id)?)
                        .map(|it| it.location.position)
                        .filter(is_sound),
                    RecordName::Row(key) => (inner.store.row_of(key)?)
                        .filter(|row| row.location.payload_len as usize > row.state.len())
                        .map(|row| row.location.position),
                };
                positions.push(at.map_or(0, |at| (at.segment << 32) | at.offset));
                if slice.is_over() {
                    break;
                }
            }
            Ok(positions)
        })
        .await
    }

    /// Queues the reads of these rows' bodies all at once. Bodies that lie close together become one read.
    ///
    /// # Errors
    /// `Io` if the disk hangs.
    pub async fn prefetch_bodies(&self, rows: &[Option<StoredRow>]) -> Result<(), EngineError> {
        let bodies = rows.iter().flatten().filter_map(|row| row.body.at.clone());
        let mut bodies: Vec<BodyExtent> = bodies.collect();
        bodies.sort_by_key(|body| body.record.position);
        self.blocking(move |inner| {
            // Reading through a gap of up to this size costs less than a separate request.
            let gap_kib: u64 = if inner.store.disk.is_rotational() {
                256
            } else {
                16
            };
            let end = |body: &BodyExtent| body.record.position.offset + body.record.record_len();
            let is_near = |one: &BodyExtent, next: &BodyExtent| {
                let at = next.record.position;
                one.record.position.segment == at.segment && at.offset <= end(one) + (gap_kib << 10)
            };
            for run in bodies.chunk_by(is_near) {
                if let Some(segment) = &run[0].segment {
                    let from = run[0].record.position.offset;
                    segment.file.prefetch(from, end(&run[run.len() - 1]) - from);
                }
            }
            Ok(())
        })
        .await
    }
}
