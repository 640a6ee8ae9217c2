//! Before a segment is deleted, rewrites each link that points into it as a whole chunk.
//!
//! The chunk keeps the link's sequence number, like any copy. A link counts at full size towards the live bytes of its target's
//! segment, so both the choice of segment and the free space already allow for this work.

use super::{Compactor, InFlight, read_whole};
use crate::index::doubt;
use crate::index::links::LinkKey;
use crate::segment::file::SegmentFile;
use crate::segment::location::Position;
use crate::types::{CompactReport, EngineError};
use bytes::Bytes;

impl Compactor {
    /// Copies the links after `after`. Returns the last one that it has handled, or `None` if no more follow.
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

            // The links to one record follow each other, so it is read once.
            last_read.take_if(|(target, _)| *target != link.target);
            let (_, read) = last_read
                .get_or_insert_with(|| (link.target, read_whole(segment, &chunk.location)));
            match read {
                Ok(payload) => {
                    in_flight.add(whole, payload.clone(), chunk.sequence, chunk.location);
                    in_flight.bytes += chunk.location.record_len();
                    report.bytes_copied += chunk.location.record_len();
                }
                // Skip the link. It still points into this segment, so the check at the end of the copy reports it and keeps the
                // segment.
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
