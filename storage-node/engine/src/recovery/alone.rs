//! What a start can mend on a disk whose data has no other replica. There, a hole stops the whole store until an operator accepts it,
//! and a lost row of the catalog costs a whole bucket.

use super::survey::LogSummary;
use super::{Recovery, io_failure};
use crate::catalog_copy::CopiedRow;
use crate::disk::Disk;
use crate::disk::sectors::read_unless_damaged;
use crate::queue::{QueuedRecord, RecordSource};
use crate::segment::file::SegmentFile;
use crate::segment::location::{Location, Position};
use crate::segment::record_format::{
    COMMIT_ALIGN, Entry, FRAME_LEN, HEAD_LEN, RecordHeader, flipped_byte, frame_sum, head_crc,
    named_crc,
};
use crate::segment::window::to_usize;
use crate::types::EngineError;
use ringfort_types::id::RowKey;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};

/// Enough for the longest header and the first frame of its payload.
const FRONT_BYTES_MAX: u64 = 2 * FRAME_LEN as u64;

impl Recovery {
    /// Corrects each single flipped bit that would make a hole or pass for a torn write, in place. Returns whether there was one.
    pub(super) fn mend_flipped_bits(&self, survey: &LogSummary) -> Result<bool, EngineError> {
        let headers = survey
            .bad
            .iter()
            .map(|&(segment, offset, _)| (Position { segment, offset }, None));
        let payloads = survey
            .bad_payloads
            .iter()
            .map(|it| (it.location.position, Some(it.location)));
        let mut has_mended = false;
        for (at, record) in headers.chain(payloads.filter(|it| it.0 >= survey.known)) {
            // An operator has accepted a listed hole, so its records must not come back.
            if self.store.options.layout.is_alone
                && let Some(segment) = self.store.segment(at.segment)
                && !self.listed_holes.iter().any(|it| it.holds(at))
            {
                let disk = &*self.store.disk;
                let flipped = match record {
                    None => find_flipped(disk, &segment, at.offset),
                    Some(record) => find_flipped_in_payload(disk, &segment, &record),
                };
                let Some((offset, byte)) = flipped.map_err(io_failure("read a segment"))? else {
                    continue;
                };
                let written = segment.to_write(disk).and_then(|it| {
                    it.file.write_all_at(offset, &[IoSlice::new(&[byte])])?;
                    it.file.sync()
                });
                if let Err(error) = written {
                    tracing::warn!(%error, "cannot correct a flipped bit in a record");
                    continue;
                }
                tracing::warn!(disk = %self.store.disk_id, segment = at.segment, offset, "corrected a flipped bit in a record");
                has_mended = true;
            }
        }
        Ok(has_mended)
    }

    /// Returns how far the log is known to be synced, if second copies count as proof. The writer copies a row only after its sync.
    /// So bad bytes at or before such a row are damage, and must not be cut off as a torn write.
    pub(super) fn synced_by_copies(&self, survey: &LogSummary) -> Position {
        let payloads = survey.bad_payloads.iter().map(|it| it.location.position);
        let bad = survey.unparsed.keys().copied().chain(payloads);
        let Some(tear) = bad.filter(|at| *at >= survey.known).min() else {
            return survey.known;
        };
        let behind = self.store.find_copied(&|_, _, record| {
            let at = record.location.position;
            at.segment == tear.segment && at >= tear
        });
        let ends = behind.values().map(|it| {
            let at = it.record.location;
            let offset = (at.position.offset + at.record_len()).next_multiple_of(COMMIT_ALIGN);
            Position { offset, ..tear }
        });
        ends.max().unwrap_or(survey.known)
    }

    /// Returns the second copies of the catalog's rows that are damaged, or that lie in a new hole.
    pub(super) fn copies_of_damage(&self, survey: &LogSummary) -> BTreeMap<RowKey, CopiedRow> {
        let damaged = survey.bad_payloads.iter().filter_map(|it| match &it.entry {
            Entry::Row { key, ballot, .. } => Some((key, *ballot)),
            _ => None,
        });
        let damaged = BTreeSet::from_iter(damaged);
        if damaged.is_empty() && self.report.holes.is_empty() {
            return BTreeMap::new();
        }
        self.store.find_copied(&|key, ballot, record| {
            let at = record.location.position;
            let is_hidden = self.report.holes.iter().any(|hole| hole.holds(at));
            is_hidden || damaged.contains(&(key, ballot))
        })
    }

    /// Returns the records that put those copies back into the log. Call it after the replay. A copy counts only if its intact
    /// original would: not if its key has since been written again, or removed.
    pub(super) fn rescue_catalog(
        &self,
        survey: &LogSummary,
    ) -> Result<Vec<QueuedRecord>, EngineError> {
        let mut items = Vec::new();
        for (key, copied) in &survey.copied {
            let mut sequence = copied.record.head.sequence;
            let is_needed = match self.store.row_of(key)? {
                Some(row) if row.ballot == copied.ballot => {
                    sequence = row.sequence;
                    let mut damaged = survey.bad_payloads.iter();
                    damaged.any(|it| it.location == row.location)
                }
                row => row.is_none_or(|row| row.ballot < copied.ballot),
            };
            if is_needed && !self.removals.have_removed(&copied.record) {
                tracing::warn!(key = %key.key, "a catalog record is damaged; its second copy replaces it");
                items.push(copied.to_item(RecordSource::Recovered { sequence }));
            }
        }
        Ok(items)
    }
}

/// Returns the offset and the right value of a byte, if one flipped bit in it is all that keeps a record from starting at `from`.
fn find_flipped(
    disk: &dyn Disk,
    segment: &SegmentFile,
    from: u64,
) -> io::Result<Option<(u64, u8)>> {
    let len = segment.file.len()?.saturating_sub(from);
    let mut bytes = vec![0; to_usize(len.min(FRONT_BYTES_MAX))];
    if !read_unless_damaged(disk, &*segment.file, from, &mut bytes)? {
        return Ok(None);
    }

    // A flip in the head may have changed a length, so try all of its bytes. Behind it, the checksum points at the byte.
    let in_meta = split(&bytes).and_then(|(head, meta, _)| {
        let covered = [&segment.salt[..], &head[..HEAD_LEN - 4], meta].concat();
        let at = flipped_byte(&covered, named_crc(head))?;
        (at + 4).checked_sub(segment.salt.len())
    });
    for at in (0..HEAD_LEN.min(bytes.len())).chain(in_meta) {
        for bit in 0..8 {
            bytes[at] ^= 1 << bit;
            if starts_with_record(&segment.salt, &bytes) {
                return Ok(Some((from + at as u64, bytes[at])));
            }
            bytes[at] ^= 1 << bit;
        }
    }
    Ok(None)
}

/// The same for a record whose header is intact, and whose payload is not.
///
/// The checksum of a torn frame can point at a bit by chance. But a torn write leaves a sector of zeros, so a frame with one is left
/// as it is.
fn find_flipped_in_payload(
    disk: &dyn Disk,
    segment: &SegmentFile,
    record: &Location,
) -> io::Result<Option<(u64, u8)>> {
    let payload_at = record.position.offset + HEAD_LEN as u64 + u64::from(record.meta_len);
    let payload_len = record.payload_len as usize;
    let sums_len = 4 * payload_len.div_ceil(FRAME_LEN);
    let mut bytes = vec![0; sums_len + payload_len];
    if !read_unless_damaged(
        disk,
        &*segment.file,
        payload_at - sums_len as u64,
        &mut bytes,
    )? {
        return Ok(None);
    }
    let (sums, payload) = bytes.split_at_mut(sums_len);
    let sums = sums.as_chunks().0.iter().map(|it| u32::from_le_bytes(*it));
    let starts = (payload_at..).step_by(FRAME_LEN);
    let mut frames = payload.chunks_mut(FRAME_LEN).zip(sums).zip(starts);
    let Some(((frame, sum), start)) = frames.find(|((frame, sum), _)| frame_sum(frame) != *sum)
    else {
        return Ok(None);
    };
    let in_first = to_usize(start.next_multiple_of(COMMIT_ALIGN) - start).min(frame.len());
    let (first, rest) = frame.split_at(in_first);
    let is_blank = |it: &[u8]| !it.is_empty() && it.iter().all(|byte| *byte == 0);
    let may_be_torn = is_blank(first) || rest.chunks(to_usize(COMMIT_ALIGN)).any(is_blank);
    let Some(at) = flipped_byte(frame, sum).filter(|_| !may_be_torn) else {
        return Ok(None);
    };
    let damaged = frame[at];
    let mut candidates = (0..8).map(|bit| damaged ^ (1 << bit));
    let right = candidates.find(|byte| {
        frame[at] = *byte;
        frame_sum(frame) == sum
    });
    Ok(right.map(|byte| (start + at as u64, byte)))
}

/// Splits the start of a record into its head, its metadata and what follows.
fn split(bytes: &[u8]) -> Option<(&[u8; HEAD_LEN], &[u8], &[u8])> {
    let (raw, rest) = bytes.split_first_chunk()?;
    let head = RecordHeader::decode(raw)?;
    let (meta, rest) = rest.split_at_checked(to_usize(head.meta_len().into()))?;
    Some((raw, meta, rest))
}

/// Whether a header is intact, and the first frame of its payload too. The checksum tells one flipped bit from two, and the frame
/// rules out wider damage that happens to look like one.
fn starts_with_record(salt: &[u8; 16], bytes: &[u8]) -> bool {
    let head = bytes.first_chunk().and_then(RecordHeader::decode);
    split(bytes)
        .zip(head)
        .is_some_and(|((raw, meta, rest), head)| {
            let (fields, sums) = meta.split_at(to_usize(head.fields_len.into()));
            let frame = rest.get(..to_usize(head.payload_len.into()).min(FRAME_LEN));
            let is_frame_good = |it| sums.starts_with(&frame_sum(it).to_le_bytes());
            head_crc(salt, raw, meta) == named_crc(raw)
                && Entry::decode(head.kind, fields).is_some()
                && (head.payload_len == 0 || frame.is_some_and(is_frame_good))
        })
}
