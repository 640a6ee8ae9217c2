//! Keeps recovery's later passes over the log consistent with its survey.
//!
//! Only the survey verifies payloads and finds holes. But a weak sector may read in one pass and fail in another.

use super::io_failure;
use super::survey::LogSummary;
use crate::segment::file::SegmentFile;
use crate::segment::location::Position;
use crate::segment::scan::{Record, ScanItem};
use crate::types::EngineError;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::sync::Arc;

/// The log, as the survey has found it.
pub(super) struct Log<'a> {
    pub(super) segments: &'a [Arc<SegmentFile>],
    /// The known-synced position.
    pub(super) known: Position,
    /// Where a torn write begins.
    cut: Option<Position>,
    /// The records with a corrupt payload.
    bad: HashSet<Position>,
    unparsed: &'a BTreeMap<Position, Position>,
}

impl<'a> Log<'a> {
    pub(super) fn new(
        segments: &'a [Arc<SegmentFile>],
        survey: &'a LogSummary,
        cut: Option<Position>,
    ) -> Self {
        let bad = survey.bad_payloads.iter().map(|it| it.location.position);
        Self {
            segments,
            known: survey.known,
            cut,
            bad: bad.collect(),
            unparsed: &survey.unparsed,
        }
    }

    /// Returns the record that a later pass has found, if the survey has verified it. Fails on damage that the survey has not seen.
    pub(super) fn admit(
        &self,
        segment: &SegmentFile,
        found: ScanItem,
    ) -> Result<Option<Box<Record>>, EngineError> {
        let at = match &found {
            ScanItem::Record(record) => record.location.position,
            ScanItem::Bad { from, .. } => segment.at(*from),
            ScanItem::End { .. } => return Ok(None),
        };
        let nearest = self.unparsed.range(..=at).next_back();
        let was_unparsed = nearest.is_some_and(|(_, end)| at < *end);
        if was_unparsed || self.cut.is_some_and(|cut| at >= cut) {
            return Ok(None);
        }

        match found {
            ScanItem::Record(_) if self.bad.contains(&at) => Ok(None),
            ScanItem::Record(record) if record.is_payload_good => Ok(Some(record)),
            ScanItem::Bad { .. } if at >= self.known => Ok(None),
            _ => {
                let why = "a part of it has just become unreadable: start again";
                Err(io_failure("replay the log")(io::Error::other(why)))
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::Mutation;
    use crate::disk::simulated::SimulatedDisk;
    use crate::segment::file::segment_name;
    use crate::segment::scan::Scanner;
    use crate::testing::{create, key, row, write};

    #[test]
    fn a_sector_that_fails_in_only_one_pass_puts_nothing_in_the_index() {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk);
        let mut large = row(0, 1, true);
        if let Mutation::Row { state, .. } = &mut large {
            *state = [&state[..], &[0; 12_000][..]].concat().into();
        }
        write(&engine, [large]);
        let store = &engine.inner.store;
        let at = store.row_of(&key(0)).unwrap().unwrap().location.position;
        let segment = store.segment(at.segment).unwrap();
        let admit = |survey: &LogSummary| {
            let mut scanner = Scanner::new(&segment, at.offset, false).unwrap();
            let found = scanner.next().unwrap().unwrap();
            Log::new(&[], survey, None).admit(&segment, found)
        };
        let intact = LogSummary::default();
        assert!(admit(&intact).unwrap().is_some());

        let middle = at.offset + 6_000;
        let with_hole = LogSummary {
            unparsed: BTreeMap::from([(at, segment.at(middle))]),
            ..LogSummary::default()
        };
        assert!(admit(&with_hole).unwrap().is_none());

        disk.spoil(&segment_name(at.segment), middle..middle + 1);
        assert!(admit(&intact).is_err());
    }
}
