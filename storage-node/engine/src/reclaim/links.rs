//! Handles *links* during compaction. A link is a chunk that shares the bytes of another chunk.
//!
//! Before a segment is deleted, each link that points into it is replaced with a full copy of the bytes. The copy keeps the
//! link's sequence number, like every record that compaction copies.
//!
//! Each link already counts at full size in the live bytes of the segment that it points into. So compaction sees the cost of
//! these copies when it chooses a segment, and the disk has set space aside for them.

use super::{Compactor, InFlight, read_whole};
use crate::index::doubt;
use crate::index::links::LinkKey;
use crate::segment::file::SegmentFile;
use crate::segment::location::Position;
use crate::types::{CompactReport, EngineError};
use bytes::Bytes;

impl Compactor {
    /// Replaces the links that point into `segment` with full copies. A link is a chunk that shares another chunk's bytes.
    ///
    /// Starts with the first link after `after`. Returns the last link handled, or `None` if no more follow.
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
                // The link points at damaged bytes, so skip it. Compaction's final check will find that the link still points
                // into this segment. That check then reports the damage and keeps the segment.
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
