//! Repeats removals of rows whose records may have been lost to rot, before their segment is deleted.
//!
//! While an older segment holds a removed row, only the removal's record keeps an index rebuild from bringing it back. Unreadable
//! bytes may have been such records, and nothing identifies them. So every row that is in an older segment but not in the index
//! is removed again. Chunks are skipped: one that comes back is garbage that names its owner, which is how it is found.

use super::{Compactor, InFlight};
use crate::recovery::io_failure;
use crate::segment::location::Position;
use crate::segment::record_format::Entry;
use crate::segment::scan::{Record, ScanItem, Scanner};
use crate::types::EngineError;
use bytes::Bytes;
use std::sync::Arc;

/// Rows looked up in one step.
const ROWS_A_PIECE: usize = 10_000;

impl Compactor {
    /// Scans at most one of the segments before `victim`, starting at `from`. Later segments hold nothing that was removed before
    /// they began. Returns where to resume, or `None` at the end.
    pub(super) fn repeat_removals(
        &self,
        victim: u64,
        from: Position,
        drive: &dyn Fn(),
    ) -> Result<Option<Position>, EngineError> {
        let cannot = || io_failure("scan a segment");
        let next = {
            let state = self.store.state.read();
            let mut rest = state.segments.range(from.segment..victim);
            rest.next().map(|(_, segment)| Arc::clone(&segment.file))
        };
        let Some(segment) = next else {
            return Ok(None);
        };
        let is_begun = segment.number == from.segment;
        let offset = if is_begun { from.offset } else { 0 };
        let mut scanner = Scanner::new(&segment, offset, false).map_err(cannot())?;
        let mut in_flight = InFlight::default();
        let mut rows = 0;
        while let Some(found) = scanner.next().map_err(cannot())? {
            let ScanItem::Record(record) = found else {
                continue;
            };
            self.remove_if_gone(&record, &mut in_flight)?;
            rows += usize::from(matches!(record.entry, Entry::Row { .. }));
            if rows >= ROWS_A_PIECE {
                in_flight.wait(&self.queue, drive)?;
                return Ok(Some(Position {
                    segment: segment.number,
                    offset: scanner.offset(),
                }));
            }
        }
        in_flight.wait(&self.queue, drive)?;
        Ok(Some(Position {
            segment: segment.number + 1,
            offset: 0,
        }))
    }

    /// Removes a row again if a rebuild would treat it as its register's newest state but the index does not.
    fn remove_if_gone(&self, record: &Record, in_flight: &mut InFlight) -> Result<(), EngineError> {
        let Entry::Row { key, ballot, .. } = &record.entry else {
            return Ok(());
        };
        // Read before the lookup: a concurrent write gets a higher sequence number and survives.
        let now = self.store.state.read().next_sequence.saturating_sub(1);
        let sequence = match self.store.row_of(key)? {
            None => now,
            // Written after the removal, with a lower ballot.
            Some(row) if row.rank() < (*ballot, record.head.sequence) => row.sequence,
            Some(_) => return Ok(()),
        };
        let removal = Entry::DropRow {
            key: key.clone(),
            ballot: *ballot,
        };
        in_flight.add(removal, Bytes::new(), sequence, record.location);
        Ok(())
    }
}
