//! Keeps deleted rows deleted when compaction drops a damaged segment, by writing their removal records again.
//!
//! A deleted row stays in its old segment, and only a later removal record keeps a rebuild of the index from bringing it back.
//! The damaged bytes may have held removal records, and there is no way to tell for which rows. So every row that is in an older
//! segment but not in the index is removed again. Chunks are skipped: if one comes back, garbage collection deletes it again.

use super::{Compactor, InFlight};
use crate::recovery::io_failure;
use crate::segment::location::Position;
use crate::segment::record_format::Entry;
use crate::segment::scan::{Record, ScanItem, Scanner};
use crate::store::State;
use crate::types::EngineError;
use bytes::Bytes;
use std::sync::Arc;

/// The number of rows that one call of `repeat_removals` looks up in the index before it returns.
const ROWS_A_PIECE: usize = 10_000;

impl State {
    /// Has compaction write the removals of missing segments again. It does that when it leaves a later segment, so this marks
    /// the first one that is also later than `after`.
    pub(crate) fn schedule_lost_removals(&mut self, after: u64) {
        if let Some(&missing) = self.lost_removals.last()
            && let Some((&next, _)) = self.segments.range(missing.max(after) + 1..).next()
        {
            self.segments.change(next, |it| it.is_to_be_left = true);
        }
    }
}

impl Compactor {
    /// Writes new removal records for deleted rows, because the originals may have been in the damaged segment `victim`.
    ///
    /// A deleted row needs a new removal if the row's record is in a segment older than `victim`. Newer segments need no scan: a
    /// row always precedes its removal in the log, so `victim` cannot have held the removals of their rows.
    ///
    /// Each call scans at most one segment, starting at `from`. Returns where to resume, or `None` at the end.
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
            let mut state = self.store.state.write();
            state.lost_removals.retain(|missing| *missing > victim);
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

    /// Queues a new removal record if the row in `record` has been deleted. Without a removal in the log, a rebuild of the index
    /// would bring the row back.
    fn remove_if_gone(&self, record: &Record, in_flight: &mut InFlight) -> Result<(), EngineError> {
        let Entry::Row { key, ballot, .. } = &record.entry else {
            return Ok(());
        };
        // A removal affects only rows with a lower sequence number. Choose the removal's number before the lookup. If the key is
        // written just after the lookup, the new row then gets a higher number and survives.
        let now = self.store.state.read().next_sequence.saturating_sub(1);
        let sequence = match self.store.row_of(key)? {
            None => now,
            // `record` outranks the current row, yet the index does not hold it. So `record` was removed, and the key was then
            // written again with a lower ballot. Give the removal the current row's sequence number. It then removes only the
            // rows written before the current one.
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
