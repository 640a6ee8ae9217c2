//! A *link* is a chunk that shares the bytes of another chunk. Before compaction deletes a segment, this module gives each link
//! that points into it a full copy of those bytes.
//!
//! The new record keeps the link's sequence number, like every record that compaction copies. The space for it is already
//! accounted for, both when a segment is chosen and in the disk's free space: each link adds its full size to the live bytes of
//! the segment that it points into.

use super::{Compactor, InFlight, read_whole};
use crate::index::doubt;
use crate::index::links::LinkKey;
use crate::segment::file::SegmentFile;
use crate::segment::location::Position;
use crate::types::{CompactReport, EngineError};
use bytes::Bytes;

impl Compactor {
    /// Rewrites the links (chunks that share bytes stored in `segment`) as chunks with their own bytes, starting after `after`.
    /// Returns the last link handled, or `None` if no more follow.
    pub(super) fn copy_links(
        &self,
        segment: &SegmentFile,
        mut after: LinkKey,
        max_bytes: u64,
        drive: &dyn Fn(),
        report: &mut CompactReport,
    ) -> Result<Option<LinkKey>, EngineError> {
        let mut in_flight = InFlight::default();
        let mut last_read: Option<(Position, Result<Bytes, EngineError>)> = None;
        while let Some((link, chunk)) = self.store.next_link(after)? {
            if report.bytes_copied >= max_bytes {
                in_flight.wait(&self.queue, drive)?;
                return Ok(Some(after));
            }

            after = link;
            let Some(whole) = chunk.to_whole(link.id) else {
                return Err(self.store.doubt(doubt("a link has no owner")));
            };

            // Links that share the same record are listed consecutively, so caching the last read is enough to read each record
            // only once.
            last_read.take_if(|(target, _)| *target != link.target);
            let (_, read) = last_read
                .get_or_insert_with(|| (link.target, read_whole(segment, &chunk.location)));
            match read {
                Ok(payload) => {
                    in_flight.add(whole, payload.clone(), chunk.sequence, chunk.location);
                    in_flight.bytes += chunk.location.record_len();
                    report.bytes_copied += chunk.location.record_len();
                }
                // The shared bytes are damaged, so skip this link. Compaction's final check will see that it still points into
                // this segment, report the damage, and keep the segment.
                Err(EngineError::Corrupt { .. }) => {}
                Err(error) => return Err(error.clone()),
            }
            if in_flight.is_full() {
                in_flight.wait(&self.queue, drive)?;
            }
        }

        in_flight.wait(&self.queue, drive)?;
        Ok(None)
    }
}
