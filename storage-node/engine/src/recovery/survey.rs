//! The first pass over the log. It reads every record, and classifies bad bytes as a *tear* (a write that a crash interrupted) or
//! as *rot* (damage to data that was already durable).

use super::super::segment::file::{HEADER_LEN, SegmentFile};
use super::super::segment::location::{Location, Position};
use super::super::segment::record_format::{
    COMMIT_ALIGN, Entry, FRAME_LEN, HEAD_LEN, MAGIC, RecordHeader, flipped_byte, frame_count,
    frame_sum,
};
use super::super::segment::scan::{Record, ScanItem, Scanner};
use super::super::types::EngineError;
use super::holes::rest_of;
use super::{Recovery, io_failure};
use crate::catalog_copy::CopiedRow;
use crate::disk::Disk;
use crate::disk::sectors::read_unless_damaged;
use crate::scrub::CorruptLocation;
use ringfort_types::id::RowKey;
use std::collections::BTreeMap;
use std::io;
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
    /// The start and end of each range that did not parse, even if it is harmless.
    pub(super) unparsed: BTreeMap<Position, Position>,
    /// The parts of the synced log whose records cannot be identified.
    pub(super) holes: Vec<CorruptLocation>,
    /// The holes of earlier starts that have become readable again.
    pub(super) healed: Vec<CorruptLocation>,
    /// The second copies of the catalog's rows that this damage has hit.
    pub(super) copied: BTreeMap<RowKey, CopiedRow>,
}

impl Recovery {
    pub(super) fn survey(&self, segments: &[Arc<SegmentFile>]) -> Result<LogSummary, EngineError> {
        let mut survey = LogSummary {
            known: *self.store.synced.lock(),
            ..LogSummary::default()
        };
        for (done, segment) in segments.iter().enumerate() {
            self.log_progress("checking its segments", done, segments.len());
            let mut listed = self.listed_holes.clone();
            listed.retain(|hole| hole.segment == segment.number);
            let files = listed.extract_if(.., |hole| hole.from == 0);
            survey.healed.extend(files);

            let mut scanner = self.scanner(segment, true)?;
            while let Some(found) = scanner.next().map_err(io_failure("scan a segment"))? {
                match found {
                    ScanItem::Record(record) => {
                        survey.known = survey.known.max(record.head.synced);
                        let at = record.location.position;
                        let healed = listed.extract_if(.., |hole| hole.holds(at));
                        survey.healed.extend(healed);
                        if !record.is_payload_good {
                            survey.bad_payloads.push(*record);
                        }
                    }
                    ScanItem::Bad { from, to } => {
                        survey.bad.push((segment.number, from, to));
                        survey.unparsed.insert(segment.at(from), segment.at(to));
                    }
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

    /// Notes the holes that reach to the end of a segment: missing files, and segments that break off too early.
    fn find_lost_ends(
        &self,
        segments: &[Arc<SegmentFile>],
        survey: &mut LogSummary,
    ) -> Result<(), EngineError> {
        for segment in self.missing_from_replay(survey.known.segment)? {
            survey.holes.push(rest_of(segment, 0));
            let offset = HEADER_LEN;
            survey.known = survey.known.max(Position { segment, offset });
        }

        let known = survey.known;
        for segment in segments {
            let number = segment.number;
            let Some(&(end, is_closed)) = survey.ends.get(&number) else {
                continue;
            };
            let next = end.next_multiple_of(COMMIT_ALIGN);
            let lacks_marker = number < known.segment && !is_closed;
            if lacks_marker
                && is_end_marker_after(&*self.store.disk, segment, end)
                    .map_err(io_failure("read a segment"))?
            {
                survey.ends.insert(number, (next + HEAD_LEN as u64, true));
                survey.bad.retain(|it| it.0 != number || it.1 < end);
                continue;
            }
            // The synced position is rounded up to a sector, so the last synced sector may have lost a record too.
            let is_short = number == known.segment
                && end < known.offset
                && (next < known.offset
                    || !is_padding_at(&*self.store.disk, segment, end)
                        .map_err(io_failure("read a segment"))?);
            let has_checkpoint = !self.is_rebuild && number == self.from.segment;
            if lacks_marker
                || is_short
                || (has_checkpoint && self.ends_before_checkpoint(segment, survey)?)
            {
                survey.holes.push(rest_of(number, end));
                survey.bad.retain(|it| it.0 != number || it.1 < end);
            }
        }
        Ok(())
    }

    /// Tells holes from torn writes. Notes the holes in `survey`, and returns where to truncate the log, or `None` if nothing is
    /// torn.
    pub(super) fn judge(
        &mut self,
        segments: &[Arc<SegmentFile>],
        survey: &mut LogSummary,
    ) -> Result<Option<Position>, EngineError> {
        survey.known = self.synced_by_copies(survey);
        self.find_lost_ends(segments, survey)?;
        let known = survey.known;

        // Bad bytes after the last position known to be synced are a torn write. Cut the log at the first of them.
        let mut cut: Option<Position> = None;
        let mut tear = |at: Position| cut = Some(cut.map_or(at, |cut| cut.min(at)));
        for &(segment, mut from, to) in &survey.bad {
            let at = |offset| Position { segment, offset };
            if at(from) < known
                && let Some(file) = self.store.segment(segment)
                && is_padding_at(&*self.store.disk, &file, from)
                    .map_err(io_failure("read a segment"))?
            {
                from = from.next_multiple_of(COMMIT_ALIGN);
            }
            if from < to && at(from) < known {
                survey.holes.push(CorruptLocation { segment, from, to });
            } else if from < to {
                tear(at(from));
            }
        }
        for record in &survey.bad_payloads {
            if record.location.position >= known {
                tear(record.location.position);
            } else if let Some(file) = self.store.segment(record.location.position.segment) {
                let wiped = wiped_after(&*self.store.disk, &file, record)
                    .map_err(io_failure("read a segment"))?;
                survey.holes.extend(wiped);
            }
        }

        if let Some(cut) = cut {
            // A hole that touches the tear will reach up to the segment's new end marker.
            for hole in &mut survey.holes {
                if hole.segment == cut.segment && hole.to == cut.offset {
                    hole.to = hole.to.next_multiple_of(COMMIT_ALIGN);
                }
            }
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

/// Whether the bytes from `offset` to the next commit are padding, although a few are not zero. A record has more non-zero bytes
/// in its magic alone.
fn is_padding_at(disk: &dyn Disk, segment: &SegmentFile, offset: u64) -> io::Result<bool> {
    let len = offset.next_multiple_of(COMMIT_ALIGN) - offset;
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
    Ok(
        read_unless_damaged(disk, &*segment.file, offset, &mut bytes)?
            && bytes.iter().filter(|byte| **byte != 0).count() < MAGIC.len(),
    )
}

/// Returns the rest of a damaged record's last sector, if that whole sector may have been wiped. The rest then looks like a
/// commit's padding, but it may have held further records.
pub(crate) fn wiped_after(
    disk: &dyn Disk,
    segment: &SegmentFile,
    damaged: &Record,
) -> io::Result<Option<CorruptLocation>> {
    let from = damaged.location.position.offset + damaged.location.record_len();
    let to = from.next_multiple_of(COMMIT_ALIGN);
    let mut sector = vec![0; usize::try_from(COMMIT_ALIGN).unwrap_or(0)];
    let is_wiped = to - from > HEAD_LEN as u64
        && read_unless_damaged(disk, &*segment.file, to - COMMIT_ALIGN, &mut sector)?
        && sector.iter().all(|byte| *byte == 0)
        && !is_intact_from(disk, segment, &damaged.location, to - COMMIT_ALIGN)?;
    let segment = segment.number;
    Ok(is_wiped.then_some(CorruptLocation { segment, from, to }))
}

/// Whether the checksums show that a record's damage lies before `offset`: in an earlier frame, or in one earlier bit. Many
/// payloads end in zeros, as every tar file does.
fn is_intact_from(
    disk: &dyn Disk,
    segment: &SegmentFile,
    record: &Location,
    offset: u64,
) -> io::Result<bool> {
    let payload_at = record.position.offset + HEAD_LEN as u64 + u64::from(record.meta_len);
    let mut end = payload_at + u64::from(record.payload_len);
    let mut sum_at = payload_at;
    for number in (0..frame_count(record.payload_len)).rev() {
        let start = payload_at + u64::from(number) * FRAME_LEN as u64;
        let mut frame = vec![0; usize::try_from(end - start).unwrap_or(0)];
        let mut sum = [0; 4];
        sum_at -= sum.len() as u64;
        if !read_unless_damaged(disk, &*segment.file, sum_at, &mut sum)?
            || !read_unless_damaged(disk, &*segment.file, start, &mut frame)?
        {
            return Ok(false);
        }
        let sum = u32::from_le_bytes(sum);
        if frame_sum(&frame) != sum
            && flipped_byte(&frame, sum).is_none_or(|at| start + at as u64 >= offset)
        {
            return Ok(false);
        }
        // Zeros that reach further back may be a larger wiped block.
        if frame.iter().any(|byte| *byte != 0) {
            break;
        }
        end = start;
    }
    Ok(true)
}

/// Whether only padding and a damaged end marker follow `end`. No other record is as short, but a file may have been truncated
/// inside another record.
fn is_end_marker_after(disk: &dyn Disk, segment: &SegmentFile, end: u64) -> io::Result<bool> {
    let offset = end.next_multiple_of(COMMIT_ALIGN);
    let mut head = [0; HEAD_LEN];
    Ok(segment.file.len()? == offset + HEAD_LEN as u64
        && (end == offset || is_padding_at(disk, segment, end)?)
        && read_unless_damaged(disk, &*segment.file, offset, &mut head)?
        && RecordHeader::decode(&head).is_none_or(|head| {
            head.fields_len == 0 || Entry::decode(head.kind, &[]) == Some(Entry::EndMarker)
        }))
}
