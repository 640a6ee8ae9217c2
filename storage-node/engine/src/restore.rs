//! Restores a disk from a backup of its files. The restore repairs the files so that the engine can open them normally. An atomic
//! backup, whose files were all copied at one instant, needs none of the repairs below.
//!
//! Any other backup copies the files of a running disk at different times. The index and the anchor file may therefore not match
//! the segments. The restore drops the index, and overwrites each damaged range (a *hole*) with records that have no effect.
//!
//! The backup also lacks the votes that the disk cast later, so the disk must not vote as the same replica again. The restore
//! therefore adds a segment that marks the disk's replica of every partition as lost.
//!
//! A damaged record is not a hole if a later record has replaced or removed it (`superseded.rs`). The restore leaves such a
//! record alone, and the next start skips it. Overwriting it would be risky: a crash could destroy its header, which names its
//! row or chunk. A repeated restore could then no longer tell that the record was replaced.
//!
//! Padding makes a segment look intact. So `CopyKind::Auto` first records the holes in a file, which a repeated restore reads, and
//! the next start removes. It also keeps the keys of the rows that the index or the catalog's second copy places in those holes
//! (`lost_rows.rs`). The next start takes the catalog's rows from that copy.

mod catalog;
pub(crate) mod lost_rows;
mod selection;
mod superseded;

pub use selection::{PinChoice, Refusal, Selection};

use crate::anchor::{ANCHOR_NAME, Anchor, AnchorFacts};
use crate::disk::Disk;
use crate::hole_list::HOLES_NAME;
use crate::index::place::forget_index;
use crate::index::redb_index::INDEX_NAME;
use crate::inventory::{Notes, read_file};
use crate::pin::{PinFile, remove_if_there, replace_file};
use crate::recovery::wiped_after;
use crate::salvage::LogItem;
use crate::segment::file::{HEADER_LEN, SegmentFile, segment_name};
use crate::segment::location::{Location, Position};
use crate::segment::record_format::{
    COMMIT_ALIGN, Entry, FactKey, HEAD_LEN, LogOrder, encode, number,
};
use crate::segment::scan::{Record, ScanItem, Scanner};
use crate::segment::writer::write_end_marker;
use crate::strays::{self, STRAY_PREFIX};
use lost_rows::LostRows;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_wire::crc::FrameSums;
use ringfort_wire::message::{PinState, Preparation};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use superseded::DamagedPayloads;

/// The size in bytes of a record that stores one fact, such as "this partition is lost".
const FACT_LEN: usize = 2 * HEAD_LEN;
/// The file with a line of text for each hole that a restore has found. The file itself is the evidence, so it needs no checksum.
pub(crate) const RECORDED_HOLES_NAME: &str = "restore-holes";
const SET_ASIDE_PREFIX: &str = "unpinned-";

/// How the backup copy of a disk was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    /// The disk returns to the moment of its backup pin, as with `Auto`. A copy without a pin or with damage is refused.
    Pinned,
    /// The operator vouches that these are the original files, so they are neither read nor repaired.
    Atomic,
    /// The copy itself tells: the disk returns to its pin if it has one, and otherwise keeps its whole log. Damage is listed, but never refused.
    Auto(PinChoice),
}

/// A backup copy of a disk that has been checked, but not yet modified. All methods block.
#[derive(Debug)]
pub struct DiskCopy {
    selection: Selection,
    /// A message for the operator about each missing segment and damaged range.
    holes: Vec<String>,
    /// Whether records are lost that nothing will name after the repair.
    hides_records: bool,
    /// The damaged byte ranges to overwrite with padding, each with the number of its segment.
    gaps: Vec<(u64, Range<u64>)>,
    /// The segments that need an end marker, each with the offset at which its intact records end.
    open_ends: Vec<(u64, u64)>,
    /// The damaged records that stay in the log. Padding a row would make the key's previous value current. Padding a chunk would
    /// hide its loss from the links that share its bytes.
    kept_damage: Vec<Location>,
    lost: LostRows,
    last_sequence: u64,
    newest_row: Timestamp,
}

/// A part of a segment that holds no intact record: damaged bytes, or the place where the end marker is missing.
#[derive(Debug)]
struct Flaw {
    segment: u64,
    /// The offset at which the preceding intact record ends.
    from: u64,
    /// The offset of the next intact record, or `None` if the segment has no more.
    to: Option<u64>,
    /// The records in this part that have an intact header but a damaged payload.
    records: Vec<Position>,
    /// Whether this part may have held other records too, which cannot be identified.
    may_hide_records: bool,
}

impl Flaw {
    fn starting_at(segment: u64, from: u64) -> Self {
        Self {
            segment,
            from,
            to: None,
            records: Vec::new(),
            may_hide_records: false,
        }
    }

    fn is_empty(&self) -> bool {
        self.records.is_empty() && !self.may_hide_records
    }
}

impl DiskCopy {
    /// Opens a backup of a disk, and verifies every record that a restore would keep. An atomic backup (all files copied at one
    /// instant) skips that verification.
    ///
    /// # Errors
    /// `InvalidData` if a pinned or atomic copy is incomplete or damaged; any system error.
    pub fn check(disk: Arc<dyn Disk>, kind: CopyKind) -> io::Result<Self> {
        Self::verify(Selection::read(disk, kind)?)
    }

    /// Does the same for segments that are already chosen.
    ///
    /// # Errors
    /// As for [`Self::check`].
    pub fn verify(selection: Selection) -> io::Result<Self> {
        let kind = selection.kind;
        let kept = selection.kept.clone();
        let is_missing = |it: &u64| format!("{} is missing", segment_name(*it));
        let mut holes = recorded_holes(&*selection.disk)?;
        holes.extend(selection.missing.iter().map(is_missing));
        let mut copy = Self {
            lost: selection.log.lost_rows()?,
            selection,
            hides_records: !holes.is_empty(),
            holes,
            gaps: Vec::new(),
            open_ends: Vec::new(),
            kept_damage: Vec::new(),
            last_sequence: 0,
            newest_row: Timestamp::ZERO,
        };
        if kind != CopyKind::Atomic {
            copy.find_holes(&kept)?;
        }
        copy.holes.sort_unstable();
        copy.holes.dedup();

        let must_be_whole = matches!(kind, CopyKind::Pinned | CopyKind::Atomic);
        match copy.holes.first() {
            Some(hole) if must_be_whole => {
                Err(io::Error::new(io::ErrorKind::InvalidData, hole.as_str()))
            }
            _ => Ok(copy),
        }
    }

    /// Returns the segments and the pin that the restore uses.
    pub fn selection(&self) -> &Selection {
        &self.selection
    }

    /// Returns a message for each missing or damaged part.
    pub fn holes(&self) -> &[String] {
        &self.holes
    }

    /// Whether the copy is known to be complete. An atomic copy is taken on trust.
    pub fn is_whole(&self) -> bool {
        let is_atomic = self.selection.kind == CopyKind::Atomic;
        let is_stopped = self.selection.is_stopped && self.is_gapless();
        self.holes.is_empty() && (is_atomic || is_stopped || self.selection.used_pin().is_some())
    }

    /// Whether the copy is known to have the disk's whole log up to some moment, as after a crash. Other disks may have been
    /// copied at other moments.
    pub fn is_gapless(&self) -> bool {
        self.holes.is_empty() && self.selection.has_every_segment()
    }

    /// Corrects what the inventory says about a clean stop. `is_stopped` gets the inventory's answer, or `None` if an earlier
    /// release has written it.
    pub fn review_stop(&mut self, is_stopped: impl FnOnce(Option<bool>) -> bool) {
        self.selection.is_stopped = is_stopped(self.selection.noted_stop());
    }

    /// Returns what the merge needs to know about this restore.
    pub fn preparation(&self) -> Preparation {
        match self.selection.kind {
            CopyKind::Auto(_) if self.hides_records => Preparation::AutoWithHoles,
            CopyKind::Auto(_) => Preparation::Auto,
            CopyKind::Pinned | CopyKind::Atomic => Preparation::Manual,
        }
    }

    /// Returns the ids of the disk and of its cluster.
    pub fn ids(&self) -> (DiskId, ClusterId) {
        self.selection.log.ids()
    }

    /// Returns the time at which the disk's segments were pinned (frozen) for this backup, or `None` if they were copied without
    /// a pin.
    pub fn pinned_at_ms(&self) -> Option<u64> {
        self.selection.valid_pin().map(|it| it.status.at_ms)
    }

    fn segment(&self, number: u64) -> io::Result<SegmentFile> {
        let (disk_id, cluster) = self.ids();
        let file = self.selection.disk.open(&segment_name(number))?;
        SegmentFile::open(file, disk_id, cluster, number)
    }

    /// Reads the segments in `kept`, and notes all damage except that in superseded records.
    fn find_holes(&mut self, kept: &[u64]) -> io::Result<()> {
        let mut damaged = DamagedPayloads::default();
        let mut flaws = Vec::new();
        for number in kept {
            flaws.extend(self.scan(*number, &mut damaged)?);
        }

        let superseded =
            damaged.find_superseded(kept, |number, visit| self.read_headers(number, visit))?;
        for record in &self.kept_damage {
            if !superseded.contains(&record.position) {
                let Position { segment, offset } = record.position;
                self.holes.push(describe_damage(
                    segment,
                    offset..offset + record.record_len(),
                ));
            }
        }
        for flaw in flaws {
            let has_live_record = flaw.records.iter().any(|it| !superseded.contains(it));
            if has_live_record || flaw.may_hide_records {
                self.plan_repair(&flaw);
            }
        }
        Ok(())
    }

    /// Verifies every record of one segment, passes it to `damaged`, and returns the segment's flaws.
    fn scan(&mut self, number: u64, damaged: &mut DamagedPayloads) -> io::Result<Vec<Flaw>> {
        let segment = self.segment(number)?;
        self.last_sequence = self.last_sequence.max(segment.first_sequence);

        let mut scanner = Scanner::new(&segment, 0, true)?;
        let mut flaws = Vec::new();
        // Collects the damage since the last intact record.
        let mut flaw = Flaw::starting_at(number, HEADER_LEN);
        while let Some(found) = scanner.next()? {
            let record = match found {
                ScanItem::Record(record) => record,
                ScanItem::End {
                    is_closed: true, ..
                } => break,
                ScanItem::Bad { .. } | ScanItem::End { .. } => {
                    flaw.may_hide_records = true;
                    continue;
                }
            };

            damaged.note(&record);
            self.last_sequence = self.last_sequence.max(record.head.sequence);
            if let Entry::Row { ballot, .. } = record.entry {
                self.newest_row = self.newest_row.max(ballot.time);
            }

            let at = record.location.position;
            let is_next_wiped = !record.is_payload_good
                && wiped_after(&*self.selection.disk, &segment, &record)?.is_some();
            if self.keeps_damaged(&record) {
                if !self.lost.is_stand_in(&record) {
                    self.kept_damage.push(record.location);
                }
            } else if !record.is_payload_good {
                flaw.records.push(at);
                flaw.may_hide_records |= is_next_wiped;
                continue;
            }
            if !flaw.is_empty() {
                flaw.to = Some(at.offset);
                flaws.push(flaw);
            }
            flaw = Flaw::starting_at(number, at.offset + record.location.record_len());
            flaw.may_hide_records = is_next_wiped;
        }

        if !flaw.is_empty() {
            flaws.push(flaw);
        }
        Ok(flaws)
    }

    /// Whether `record` is damaged, and stays in the log. A record that was not synced may just have been copied while it was written.
    fn keeps_damaged(&self, record: &Record) -> bool {
        let is_synced = self.selection.used_pin().is_some()
            || self
                .selection
                .log
                .synced()
                .is_none_or(|it| record.location.position < it);
        let is_auto = matches!(self.selection.kind, CopyKind::Auto(_));
        !record.is_payload_good
            && is_synced
            && (is_auto || matches!(record.entry, Entry::Row { .. }))
    }

    /// Passes every record of one segment to `visit`, without verifying its payload.
    fn read_headers(&self, number: u64, visit: &mut dyn FnMut(&Record)) -> io::Result<()> {
        let segment = self.segment(number)?;
        let mut scanner = Scanner::new(&segment, 0, false)?;
        while let Some(found) = scanner.next()? {
            if let ScanItem::Record(record) = found {
                visit(&record);
            }
        }
        Ok(())
    }

    /// Notes how to repair `flaw`. If acknowledged writes may have been lost there, also adds a message for the operator to
    /// `holes`.
    fn plan_repair(&mut self, flaw: &Flaw) {
        let Flaw { segment, from, .. } = *flaw;
        let name = segment_name(segment);
        if let Some(to) = flaw.to {
            self.holes.push(describe_damage(segment, from..to));
            self.hides_records = true;
            self.gaps.push((segment, from..to));
            return;
        }

        // The segment has no end marker. That is normal if the disk was still writing the segment when the backup copied it.
        // Report damage in two cases only: the backup was pinned, or synced records may be missing from the segment's end.
        let offset = from.next_multiple_of(COMMIT_ALIGN);
        let end = Position { segment, offset };
        if self.selection.used_pin().is_some()
            || self.selection.log.synced().is_none_or(|it| end < it)
        {
            self.holes.push(format!("{name} breaks off at byte {from}"));
            self.hides_records = true;
        }
        self.open_ends.push((segment, from));
    }

    /// Notes the rows that the copied index, or the catalog's second copy, places in holes.
    fn find_lost_rows(&mut self) {
        let selection = &self.selection;
        let open_ends = self
            .open_ends
            .iter()
            .map(|(number, end)| (*number, *end..u64::MAX));
        let missing = selection
            .missing
            .iter()
            .map(|number| (*number, 0..u64::MAX));
        let mut holes = BTreeMap::new();
        for (segment, range) in self.gaps.iter().cloned().chain(open_ends).chain(missing) {
            let at = |offset| Position { segment, offset };
            holes.insert(at(range.start), at(range.end));
        }

        let is_in_hole = |at: Position| {
            let before = holes.range(..=at).next_back();
            before.is_some_and(|(_, end)| at < *end)
        };

        let rows = &mut self.lost.rows;
        let copied = selection.log.copied_rows(&is_in_hole).into_iter();
        rows.extend(copied.map(|row| (row.location.position, row)));
        let listed = selection.log.indexed_rows(&mut |item| {
            if let LogItem::Record(row) = item
                && is_in_hole(row.location.position)
            {
                rows.insert(row.location.position, row);
            }
            true
        });
        if let Err(why) = listed {
            tracing::debug!(%why, "the copied index cannot name the keys in the holes");
        }
        rows.retain(|at, _| selection.covers(*at));
        let sequences = rows.values().map(|it| it.sequence);
        self.last_sequence = sequences.fold(self.last_sequence, u64::max);
    }

    /// Repairs the backup's files so that an engine can open it, and returns a message for each missing or damaged part.
    ///
    /// `layout` must be at least as new as any layout that the disk has seen. If the repair is interrupted, the disk does not
    /// open until the restore has been repeated.
    ///
    /// # Errors
    /// Any system error.
    pub fn restore(mut self, layout: &Layout) -> io::Result<Vec<String>> {
        if self.preparation() == Preparation::AutoWithHoles {
            self.find_lost_rows();
        }
        let disk = &*self.selection.disk;
        if self.selection.kind == CopyKind::Atomic {
            self.record_findings()?;
            // If the backup has no index file, force a rebuild. An index on another device was not copied at the same instant as
            // the log, so the two may not match.
            if !disk.list()?.iter().any(|name| name == INDEX_NAME) {
                self.drop_index()?;
            }
            return Ok(self.holes);
        }

        catalog::drop_later_rows(&self.selection)?;

        // A disk without its anchor file does not open. Remove that file first and create it last, so that a half-restored
        // disk cannot start.
        let anchor = match Anchor::open(disk) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => opened?,
        };
        let mut horizon = anchor.map_or(self.newest_row, |it| it.facts.horizon);
        remove_if_there(disk, ANCHOR_NAME)?;
        remove_if_there(disk, HOLES_NAME)?;
        disk.sync_directory()?;
        self.record_findings()?;
        self.drop_index()?;

        if let Some(pin) = self.selection.used_pin() {
            horizon = pin.horizon;
            self.set_aside_others(&pin.segments)?;
        }

        // Overwrite each damaged range with filler records. The filler says "raise partition 0's floor to zero", which is valid
        // but has no effect.
        for (number, gap) in &self.gaps {
            let nothing = std::iter::repeat((FactKey::Floor(PartitionId(0)), 0));
            write_facts(&self.segment(*number)?, gap.clone(), nothing)?;
        }
        for (number, end) in &self.open_ends {
            write_end_marker(&self.segment(*number)?, *end, 0, Position::default())?;
        }

        // Add a segment that marks this disk's replica of every partition as lost. The backup lacks the disk's later votes, so
        // the disk must not vote again until it has rejoined.
        // The segment must not get a missing segment's number, or it would pass for that one.
        let there = self.selection.log.segments();
        let mut previous = there
            .last()
            .max(self.selection.kept.last())
            .max(self.selection.missing.last())
            .copied()
            .unwrap_or(0);
        if !self.lost.rows.is_empty() {
            self.lost.write_segment(disk, previous)?;
            previous += 1;
        }
        let (disk_id, cluster) = self.ids();
        let first_sequence = self.last_sequence + 1;
        let last = SegmentFile::create(
            disk,
            disk_id,
            cluster,
            previous + 1,
            first_sequence,
            previous,
            0,
        )?;
        let lost = (0..layout.partition_count())
            .map(|it| (FactKey::Lost(PartitionId(it)), layout.version + 1));
        let offset = HEADER_LEN + (lost.len() * FACT_LEN) as u64;
        write_facts(&last, HEADER_LEN..offset, lost)?;

        let segment = last.number;
        let facts = AnchorFacts {
            counter: 0,
            disk_id,
            cluster,
            horizon,
            synced: Position { segment, offset },
        };
        Anchor::create(disk, facts).map(|()| self.holes)
    }

    /// Makes the next start rebuild the index. That empties the inventory's list, so its strays are set aside first. The inventory
    /// keeps what a repeated restore must know.
    fn drop_index(&self) -> io::Result<()> {
        let Selection {
            disk, log, kept, ..
        } = &self.selection;
        let strays = log.strays.iter().copied();
        let strays = strays.filter(|it| kept.binary_search(it).is_err());
        strays::set_aside(&**disk, STRAY_PREFIX, strays)?;

        let synced = log.synced().filter(|_| self.is_gapless());
        let notes = Notes {
            synced: synced.map_or((0, 0), |it| (it.segment, it.offset)),
            is_stopped: self.selection.is_stopped,
            idle: Vec::new(),
            start: self.selection.notes().and_then(|it| it.start),
        };
        forget_index(&**disk, Some(notes))
    }

    /// Stores what a repeated restore must know, because the repair makes a damaged segment look intact.
    fn record_findings(&self) -> io::Result<()> {
        let disk = &*self.selection.disk;
        if self.preparation() == Preparation::AutoWithHoles {
            replace_file(disk, RECORDED_HOLES_NAME, self.holes.join("\n").as_bytes())?;
            self.lost.save(disk)?;
        }
        if self.selection.has_stale_pin {
            PinFile::dismiss(disk)?;
        }
        let Some(mut pin) = self.selection.pin.clone() else {
            return Ok(());
        };

        if self.selection.valid_pin().is_some() {
            pin.status.state = PinState::Restored;
        }
        pin.write(disk)
    }

    /// Renames every segment that is not `pinned`, instead of deleting it: it may hold the only copy of writes made after the pin.
    fn set_aside_others(&self, pinned: &[u64]) -> io::Result<()> {
        let is_other = |it: &u64| pinned.binary_search(it).is_err();
        let others = self.selection.log.segments().into_iter().filter(is_other);
        strays::set_aside(&*self.selection.disk, SET_ASIDE_PREFIX, others)
    }
}

/// Returns the holes that an earlier run has recorded.
fn recorded_holes(disk: &dyn Disk) -> io::Result<Vec<String>> {
    if !disk.list()?.iter().any(|it| it == RECORDED_HOLES_NAME) {
        return Ok(Vec::new());
    }
    Ok(match read_file(disk, RECORDED_HOLES_NAME)? {
        Some(text) => Vec::from_iter(
            String::from_utf8_lossy(&text)
                .split('\n')
                .map(str::to_owned),
        ),
        None => vec![format!("{RECORDED_HOLES_NAME} is unreadable")],
    })
}

fn describe_damage(segment: u64, range: Range<u64>) -> String {
    let name = segment_name(segment);
    format!(
        "{name} is damaged from byte {} to {}",
        range.start, range.end
    )
}

/// Fills `range` with records of `facts`, and syncs the file. The last record is lengthened to reach the end of the range.
/// A range that is too short for any record can only be the padding after a commit, and is filled with zeros.
fn write_facts(
    segment: &SegmentFile,
    range: Range<u64>,
    facts: impl Iterator<Item = (FactKey, u64)>,
) -> io::Result<()> {
    let len = usize::try_from(range.end - range.start).map_err(io::Error::other)?;
    let mut bytes = Vec::with_capacity(len);
    for (key, value) in facts.take(len / FACT_LEN) {
        let value = number(value);
        let left = len - bytes.len();
        let entry = Entry::Fact { key, value };
        let record_len = if left < 2 * FACT_LEN { left } else { FACT_LEN };
        let mut fields = entry.encode_fields();
        fields.resize(record_len - HEAD_LEN, 0);
        let order = LogOrder {
            sequence: segment.first_sequence,
            is_copy: false,
            synced: Position::default(),
        };
        let record = encode(&segment.salt, &entry, &fields, order, &FrameSums::default());
        bytes.extend(record.ok_or(io::ErrorKind::InvalidInput)?.front);
    }
    bytes.resize(len, 0);
    segment
        .file
        .write_all_at(range.start, &[IoSlice::new(&bytes)])?;
    segment.file.sync()
}

#[cfg(test)]
mod tests;
