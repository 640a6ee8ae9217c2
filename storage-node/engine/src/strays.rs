//! Decides which segment files belong to a disk's log. Starts, rebuilds, restores and `extract` all ask here.
//!
//! A backup tool that never deletes, such as rsync without `--delete`, leaves *strays* in its copy:
//!
//! - Segments that compaction has deleted since an earlier copy. The records that removed their rows may be gone by now, so they
//!   would bring deleted objects and revoked keys back.
//! - Segments that the disk has lost, once it has gone on without them. The same holds for their rows.
//! - Segments beyond the end of the log, if the store has returned to an older backup since an earlier copy.
//!
//! The inventory names the segments that the log had when it was written. Newer ones count too, because a crash or a snapshot
//! leaves the latest writes in them. Without an inventory, every file counts.

use crate::disk::{Disk, is_full};
use crate::hole_list;
use crate::inventory::Inventory;
use crate::salvage::LogReader;
use crate::segment::file::{SegmentFile, segment_name};
use crate::segment::location::Position;
use crate::segment::record_format::COMMIT_ALIGN;
use crate::segment::scan::{ScanItem, Scanner};
use ringfort_ring::id::{ClusterId, DiskId};
use std::collections::BTreeSet;
use std::io;

pub(crate) const STRAY_PREFIX: &str = "stale-";

/// Returns the segments in `there`, the set of existing files, that are not part of the log. `anchored` is the anchor's synced
/// position, if that file is intact.
pub(crate) fn find(
    disk: &dyn Disk,
    ids: (DiskId, ClusterId),
    anchored: Option<Position>,
    inventory: Option<&Inventory>,
    there: &BTreeSet<u64>,
) -> io::Result<BTreeSet<u64>> {
    let Some((inventory, &newest)) = inventory.and_then(|it| Some((it, it.segments.last()?)))
    else {
        return Ok(BTreeSet::new());
    };
    let notes = inventory.notes.clone().unwrap_or_default();
    let (last, synced_offset) = notes.synced;
    let known = BTreeSet::from_iter(inventory.segments.iter().chain(&notes.idle));
    let is_omitted = |it: &&u64| !known.contains(it);
    // Compaction deletes nothing that the anchor has not passed, and a rebuild takes a gap behind the anchor for a hole.
    let passed = anchored.map_or(newest, |it| it.segment.min(newest));
    let mut older = BTreeSet::from_iter(there.range(..passed).filter(is_omitted).copied());
    let is_beyond = |it: &&u64| notes.is_stopped && **it > newest.max(last);
    let mut beyond = BTreeSet::from_iter(there.iter().filter(is_beyond).copied());
    if older.is_empty() && beyond.is_empty() {
        return Ok(older);
    }

    // Earlier releases do not note whether the disk still waits for a missing segment, which may hold the only copy of a write.
    if inventory.notes.is_none() {
        older = &older - &hole_list::missing_segments(disk)?;
    }

    let end = there.contains(&last).then(|| end_of(disk, ids, last));
    let end = end.transpose()?;
    let reaches = |offset: u64| offset.next_multiple_of(COMMIT_ALIGN) >= synced_offset;
    // A log closes a segment before it writes to the next. So if the segment of the stop is closed, the disk has run again, and
    // this inventory is older than the other files.
    if !end.is_some_and(|(offset, is_closed)| reaches(offset) && !is_closed) {
        beyond.clear();
    }
    // In a file copy of a running disk, the inventory may be newer than the segments. An omitted segment may then be the only
    // one with the records that compaction has moved.
    let is_reached = last == 0 || end.is_some_and(|(offset, _)| reaches(offset));
    if !notes.is_stopped && !(is_reached && inventory.missing(there).is_empty()) {
        older.clear();
    }
    Ok(&older | &beyond)
}

/// Returns the segment that was still in use when it was copied, if later ones follow that neither the anchor nor the inventory
/// knows. Those may come from a history that a restore has dropped, or hold the very changes that the next one must undo.
///
/// A log closes a segment before it writes to the next. So neither a snapshot looks like this, nor the copy of a tool that lists the
/// files first. A copy that took the later segments in a further pass does, so [`find`] cannot count them as strays.
pub(crate) fn end_before_leftovers(disk: &dyn Disk, log: &LogReader) -> io::Result<Option<u64>> {
    let Some((anchored, synced)) = log.anchored.zip(log.synced()) else {
        return Ok(None);
    };
    let all = log.segments();
    let listed = log.inventory.as_ref().and_then(|it| it.segments.last());
    // A log creates the next segment before it closes one, so a single later file counts only if its records prove a sync.
    let reached = synced.segment.max(*all.iter().nth_back(1).unwrap_or(&0));
    let is_suspect = |it: &u64| (anchored.segment..reached).contains(it) && Some(it) >= listed;
    for segment in all.into_iter().filter(is_suspect) {
        let (end, is_closed) = end_of(disk, log.ids(), segment)?;
        let offset = end.next_multiple_of(COMMIT_ALIGN);
        // A segment in use has room left. One that has lost its end marker has none.
        let is_in_use = !is_closed && log.file_len(segment) > Some(offset + COMMIT_ALIGN);
        if is_in_use && (segment, offset) >= (anchored.segment, anchored.offset) {
            return Ok(Some(segment));
        }
    }
    Ok(None)
}

/// Returns the offset at which a segment's contents end, and whether it has an end marker.
fn end_of(disk: &dyn Disk, ids: (DiskId, ClusterId), number: u64) -> io::Result<(u64, bool)> {
    let segment = SegmentFile::open(disk.open(&segment_name(number))?, ids.0, ids.1, number)?;
    let mut scanner = Scanner::new(&segment, 0, false)?;
    while let Some(found) = scanner.next()? {
        if let ScanItem::End { at, is_closed } = found {
            return Ok((at, is_closed));
        }
    }
    Ok((0, false))
}

/// Durably puts `prefix` before the names of these segments, so that nothing reads them. Overwrites no file.
pub(crate) fn set_aside(
    disk: &dyn Disk,
    prefix: &str,
    segments: impl IntoIterator<Item = u64>,
) -> io::Result<()> {
    let segments = Vec::from_iter(segments);
    if segments.is_empty() {
        return Ok(());
    }
    let names = BTreeSet::from_iter(disk.list()?);
    for name in segments.into_iter().map(segment_name) {
        let mut aside = format!("{prefix}{name}");
        while names.contains(&aside) {
            aside.push('+');
        }
        disk.rename(&name, &aside)?;
    }
    disk.sync_directory()
}

/// Sets aside the `strays` of a disk that is starting. `newest` is the log's last segment.
pub(crate) fn set_aside_at_start(
    disk: &dyn Disk,
    strays: &BTreeSet<u64>,
    newest: Option<&u64>,
) -> io::Result<()> {
    if !strays.is_empty() {
        tracing::warn!(
            count = strays.len(),
            "renaming segment files that are not part of the log to {STRAY_PREFIX}*: delete them to free their space"
        );
    }
    match set_aside(disk, STRAY_PREFIX, strays.iter().copied()) {
        // A full disk must start. The inventory goes on omitting older segments, but the log would grow into newer ones.
        Err(error) if is_full(&error) && strays.last() < newest => Ok(()),
        renamed => renamed,
    }
}
