//! Checks that no segment file is missing before the index is rebuilt.
//!
//! A rebuild without a segment would lose that segment's rows. It would also lose the segment's removal records, so deleted data
//! could come back. A gap in the segment numbers proves nothing, because compaction deletes segments too. So the check uses the
//! old index's list of segments.
//!
//! If a segment is missing, the disk takes two steps before it deletes the old index. It durably records that it must not vote in
//! any partition. It also logs any metadata, such as epochs, that now exists only in the index. Later the disk joins each
//! partition as a new replica, and copies the data that it lacks.
//!
//! If the old index is unreadable, the check uses the list in the inventory file instead. That list does not say what a missing
//! segment held, so a disk that lacks a segment refuses to open.
//!
//! With neither a readable index nor an inventory, a loss goes unnoticed and the rebuild proceeds.

use super::super::index::facts::{CheckpointFacts, SegmentEntry};
use super::super::index::place::IndexPlace;
use super::super::index::redb_index::RedbIndex;
use super::super::index::{Index, IndexError};
use super::super::segment::file::segment_number;
use super::super::types::{EngineError, EngineOptions};
use super::{Recovery, lost};
use crate::Engine;
use crate::disk::Disk;
use crate::disk::watchdog::Watchdog;
use crate::inventory::{Inventory, mismatch};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the segments that are missing. If there are any, first records that the disk has lost data and must stop voting in
/// every partition.
pub(super) fn give_up_what_is_gone(
    disk: &Arc<dyn Disk>,
    watchdog: &Arc<Watchdog>,
    options: &EngineOptions,
    names: &[String],
) -> Result<Vec<u64>, EngineError> {
    let missing = find(disk, options, names)?;
    let Some(first) = missing.first() else {
        return Ok(missing);
    };
    tracing::error!(segments = ?missing, "segment files are missing: this disk gives up its partitions and copies them again");
    let doubt = match Recovery::begin(disk, watchdog, options, names, None)? {
        Ok(mut opening) => {
            opening.gives_up_all = true;
            match opening.finish() {
                Ok(_) => return Ok(missing),
                Err((error, None)) => return Err(error),
                Err((_, Some(doubt))) => doubt,
            }
        }
        Err(doubt) => doubt,
    };
    Err(unknown_loss(*first, &doubt))
}

fn unknown_loss(segment: u64, doubt: &str) -> EngineError {
    lost(
        format!("a segment is missing, and the index cannot tell what it held ({doubt})"),
        format!("segment {segment:016x}"),
    )
}

/// Fails if the inventory (the disk's list of needed segments) names a segment that is not in `there`. An index that was rebuilt
/// without that segment would silently lack data.
pub(super) fn check_inventory(
    inventory: Option<&Inventory>,
    there: &BTreeSet<u64>,
) -> Result<(), EngineError> {
    match inventory.and_then(|it| it.missing(there).pop()) {
        Some(segment) => Err(unknown_loss(segment, "it is lost or outdated")),
        None => Ok(()),
    }
}

/// The missing segments, as far as the index can tell.
fn find(
    disk: &Arc<dyn Disk>,
    options: &EngineOptions,
    names: &[String],
) -> Result<Vec<u64>, EngineError> {
    let inventory = Inventory::read(&**disk)?;
    let ids = Engine::ids_of(&**disk)?;
    let (place, exists) = IndexPlace::find(disk, options, inventory.as_ref())?;
    let Some(Ok((listed, Some(checkpoint)))) = exists.then(|| read(place, options)) else {
        return Ok(Vec::new());
    };
    if ids.is_some_and(|(id, _)| mismatch(&checkpoint, id, inventory.as_ref()).is_some()) {
        return Ok(Vec::new());
    }
    let there: BTreeSet<u64> = names
        .iter()
        .filter_map(|name| segment_number(name))
        .collect();
    Ok(missing_segments(listed, &checkpoint, &there))
}

/// Returns the segments that a checkpoint needs but that are absent from `there`, the set of existing files.
pub(crate) fn missing_segments(
    listed: BTreeMap<u64, SegmentEntry>,
    checkpoint: &CheckpointFacts,
    there: &BTreeSet<u64>,
) -> Vec<u64> {
    // A segment without live records is not needed: compaction may have deleted it.
    let listed = listed.into_iter().filter(|(_, entry)| entry.live_bytes > 0);
    // Expect every segment number from the checkpoint's onwards, because compaction deletes only older segments.
    //
    // This does not hold for a checkpoint written during a rebuild of the index. Such a checkpoint lies in the middle of an
    // already compacted log, so gaps after it are normal.
    let newest = there.last().copied().unwrap_or(0);
    let above = (checkpoint.position.segment..=newest).filter(|_| !checkpoint.is_rebuilding);
    let expected: BTreeSet<u64> = listed.map(|(number, _)| number).chain(above).collect();
    expected.difference(there).copied().collect()
}

type ListedSegments = (BTreeMap<u64, SegmentEntry>, Option<CheckpointFacts>);

fn read(place: IndexPlace, options: &EngineOptions) -> Result<ListedSegments, IndexError> {
    let index = RedbIndex::open(place, options.index_cache_bytes)?;
    let snapshot = index.snapshot()?;
    Ok((snapshot.segments()?, snapshot.checkpoint()?))
}
