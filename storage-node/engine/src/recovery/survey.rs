//! The first pass over the log. It reads every record, and classifies bad bytes as a *tear* (a write that a crash interrupted) or
//! as *rot* (damage to data that was already durable).

use super::super::segment::file::{HEADER_LEN, SegmentFile};
use super::super::segment::location::Position;
use super::super::segment::record_format::COMMIT_ALIGN;
use super::super::segment::scan::{Record, ScanItem, Scanner};
use super::super::types::EngineError;
use super::{Recovery, io_failure, lost};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What recovery found in its first pass over the log, before applying any record.
#[derive(Debug, Default)]
pub(super) struct LogSummary {
    pub(super) known: Position,
    /// For each segment, the offset at which its records end, and whether it has an end marker.
    pub(super) ends: BTreeMap<u64, (u64, bool)>,
    /// Ranges that do not parse as records: segment, from, to.
    pub(super) bad: Vec<(u64, u64, u64)>,
    /// Records with valid fields but a corrupt payload.
    pub(super) bad_payloads: Vec<Record>,
}

impl Recovery {
    pub(super) fn survey(&self, segments: &[Arc<SegmentFile>]) -> Result<LogSummary, EngineError> {
        let mut survey = LogSummary {
            known: *self.store.synced.lock(),
            ..LogSummary::default()
        };
        for (done, segment) in segments.iter().enumerate() {
            self.log_progress("checking its segments", done, segments.len());
            let mut scanner = self.scanner(segment, true)?;
            while let Some(found) = scanner.next().map_err(io_failure("scan a segment"))? {
                match found {
                    ScanItem::Record(record) => {
                        survey.known = survey.known.max(record.head.synced);
                        if !record.is_payload_good {
                            survey.bad_payloads.push(*record);
                        }
                    }
                    ScanItem::Bad { from, to } => survey.bad.push((segment.number, from, to)),
                    ScanItem::End { at, is_closed } => {
                        survey.ends.insert(segment.number, (at, is_closed));
                    }
                }
            }
        }
        Ok(survey)
    }

    pub(super) fn scanner<'a>(
        &self,
        segment: &'a SegmentFile,
        verifies: bool,
    ) -> Result<Scanner<'a>, EngineError> {
        let offset = if segment.number == self.from.segment {
            self.from.offset
        } else {
            HEADER_LEN
        };
        Scanner::new(segment, offset, verifies).map_err(io_failure("scan a segment"))
    }

    /// Whether the log ends before the position of the index's checkpoint. This can happen if the index is on another device, and
    /// only the data disk was rolled back.
    ///
    /// `survey` describes only the log after the checkpoint. If the survey found nothing there, this scans `segment` from its
    /// start to find where the log really ends.
    fn ends_before_checkpoint(
        &self,
        segment: &SegmentFile,
        survey: &LogSummary,
    ) -> Result<bool, EngineError> {
        let is_unproven = self.store.anchor.lock().facts.synced < self.from
            && survey.ends.get(&self.from.segment) == Some(&(self.from.offset, false));
        if !is_unproven || !self.store.index.place().is_moved {
            return Ok(false);
        }
        let cannot = || io_failure("scan a segment");
        let mut scanner = Scanner::new(segment, 0, false).map_err(cannot())?;
        let mut end = 0;
        while let Some(found) = scanner.next().map_err(cannot())? {
            if let ScanItem::Bad { to: at, .. } | ScanItem::End { at, .. } = found {
                end = at.next_multiple_of(COMMIT_ALIGN).max(end);
            }
        }
        Ok(end < self.from.offset)
    }

    /// Returns where to truncate the log to remove a torn write, or `None` if nothing is torn. Fails with `Corrupt` if synced
    /// data is missing, or so damaged that its records cannot be identified.
    pub(super) fn judge(
        &mut self,
        segments: &[Arc<SegmentFile>],
        survey: &LogSummary,
    ) -> Result<Option<Position>, EngineError> {
        let known = survey.known;
        let place = |segment: u64, offset: u64| format!("segment {segment:016x} offset {offset}");

        // The log is known to have been synced up to `known`, so nothing before that position may be missing.
        let is_there = segments.iter().any(|it| it.number == known.segment);
        if !is_there {
            let what = "a segment with acknowledged records is missing".to_owned();
            return Err(lost(what, place(known.segment, 0)));
        }
        if !self.is_rebuild {
            if self.ends_before_checkpoint(&segments[0], survey)? {
                let what = "the log ends before its index does".to_owned();
                return Err(lost(what, place(self.from.segment, self.from.offset)));
            }
            for pair in segments.windows(2) {
                if pair[1].previous > pair[0].number {
                    let what = "a segment above the checkpoint is missing".to_owned();
                    return Err(lost(what, place(pair[1].previous, 0)));
                }
            }
        }
        for (segment, (end, is_closed)) in &survey.ends {
            let is_short =
                *segment == known.segment && end.next_multiple_of(COMMIT_ALIGN) < known.offset;
            if is_short || (*segment < known.segment && !is_closed) {
                let what = "the end of a segment with acknowledged records is missing".to_owned();
                return Err(lost(what, place(*segment, *end)));
            }
        }

        // Bad bytes after the last position known to be synced are a torn write. Cut the log at the first of them.
        let mut cut: Option<Position> = None;
        let mut tear = |at: Position| cut = Some(cut.map_or(at, |cut| cut.min(at)));
        for (segment, from, to) in &survey.bad {
            let at = Position {
                segment: *segment,
                offset: *from,
            };
            if at < known {
                let what = format!("{} bytes of the log that nothing refers to", to - from);
                return Err(lost(what, place(*segment, *from)));
            }
            tear(at);
        }
        for record in &survey.bad_payloads {
            if record.location.position >= known {
                tear(record.location.position);
            }
        }

        if let Some(cut) = cut {
            for (segment, _, to) in &survey.bad {
                let from = if *segment == cut.segment {
                    cut.offset
                } else {
                    HEADER_LEN
                };
                self.report.bytes_cut = self.report.bytes_cut.max(to.saturating_sub(from));
            }
        }
        Ok(cut)
    }
}
