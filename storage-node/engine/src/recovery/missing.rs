//! Segment files that go missing, and that return.
//!
//! A gap in the segment numbers proves nothing, because compaction deletes segments too. The index and the inventory list the
//! segments that must exist. With neither of them, the loss of an old segment goes unnoticed.
//!
//! If the index covers a missing segment, it names the lost records (`rot.rs`). Any other missing segment is a hole (`holes.rs`).

use super::holes::placeholder;
use super::{Recovery, io_failure, lost};
use crate::index::facts::{CheckpointFacts, SegmentEntry};
use crate::inventory::Inventory;
use crate::scrub::live_records;
use crate::segment::record_format::Entry;
use crate::segment::scan::ScanItem;
use crate::types::EngineError;
use std::collections::{BTreeMap, BTreeSet};

impl Recovery {
    /// Returns the segments that replay needs, but that have no file. The log is known to reach the segment `synced`.
    pub(super) fn missing_from_replay(&self, synced: u64) -> Result<BTreeSet<u64>, EngineError> {
        let there: BTreeSet<u64> = self.store.state.read().segments.keys().copied().collect();
        // Compaction deletes a segment only after both the checkpoint and the anchor have passed it.
        let first = match self.is_rebuild {
            true => self.store.anchor.lock().facts.synced.segment,
            false => self.from.segment,
        };
        let last = there.last().map_or(synced, |it| synced.max(*it));
        let mut missing = BTreeSet::from_iter((first..=last).filter(|it| !there.contains(it)));
        if self.is_rebuild {
            let inventory = self.store.inventory.lock();
            missing.extend(inventory.iter().flat_map(|it| it.missing(&there)));
        }

        // Without a layout, the disk cannot tell which identities the segment may have held. So wait for the operator.
        let witnessed = &self.old_index.missing;
        if self.store.options.layout.version == 0
            && let Some(segment) = missing.iter().find(|it| !witnessed.contains(it))
        {
            let what = "a segment is missing, and no index can tell what it held";
            return Err(lost(what.to_owned(), format!("segment {segment:016x}")));
        }
        missing.extend(witnessed);
        Ok(missing)
    }

    /// Notes the missing segments whose removals compaction must write again, so that a rebuild brings no deleted row back.
    ///
    /// Until then, the inventory lists those segments. So the next start resumes the work, and a rebuild finds a hole.
    pub(super) fn note_lost_removals(&self) {
        let inventory = self.store.inventory.lock();
        let mut state = self.store.state.write();
        let there: BTreeSet<u64> = state.segments.keys().copied().collect();
        let listed = inventory.as_ref().map(|it| it.missing(&there));
        let listed = BTreeSet::from_iter(listed.unwrap_or_default());
        for number in &self.store.gone {
            let had_removals = match self.missing.iter().find(|it| it.0 == *number) {
                Some((_, entry)) => entry.removal_bytes > 0,
                None => listed.contains(number),
            };
            if had_removals {
                state.lost_removals.insert(*number);
            }
        }
    }

    /// Takes back the segments that were missing at an earlier start. If a checkpoint has followed, the index lists them as empty,
    /// and has forgotten their chunks, but may still point at their rows.
    pub(super) fn recount_returned(&mut self) -> Result<(), EngineError> {
        let returned = {
            let state = self.store.state.read();
            let below = state.segments.range(..self.from.segment);
            let is_listed = |number| self.listed_holes.contains(&placeholder(number));
            let returned = below.filter(|(number, it)| it.end == 0 || is_listed(**number));
            Vec::from_iter(returned.map(|(_, it)| it.file.clone()))
        };
        for file in returned {
            let live = live_records(&self.store, &|at| at.position.segment == file.number)?;
            let len = file.file.len().map_err(io_failure("measure a segment"))?;
            self.store.state.write().segments.change(file.number, |it| {
                it.end = len;
                it.live_bytes = live.iter().map(|it| it.as_rot().len_bytes).sum();
            });

            let mut scanner = self.scanner(&file, true)?;
            while let Some(found) = scanner.next().map_err(io_failure("scan a segment"))? {
                // Chunks never change, so one that comes back is either wanted or garbage.
                if let ScanItem::Record(record) = found
                    && let Entry::Chunk { id, .. } = record.entry
                    && record.is_payload_good
                    && self.store.chunk(id)?.is_none()
                {
                    self.apply(&record)?;
                }
            }

            // The removals of the segment's dead rows may be gone by now, so a rebuild must not see those rows.
            let mut state = self.store.state.write();
            state.segments.change(file.number, |it| {
                it.is_to_be_left = true;
                it.has_returned = true;
            });
        }
        Ok(())
    }
}

/// Returns the segments that a checkpoint needs but that are absent from `there`, the set of existing files.
pub(crate) fn missing_segments(
    listed: BTreeMap<u64, SegmentEntry>,
    checkpoint: &CheckpointFacts,
    inventory: Option<&Inventory>,
    there: &BTreeSet<u64>,
) -> Vec<u64> {
    // A segment without live records is not needed: compaction may have deleted it. But one that went missing earlier is needed
    // until its removals have been written again.
    let is_awaited = |number| inventory.is_some_and(|it| it.segments.contains(&number));
    let listed = listed
        .into_iter()
        .filter(|(number, entry)| entry.live_bytes > 0 || (entry.end == 0 && is_awaited(*number)));
    // Expect every segment number from the checkpoint's onwards, because compaction deletes only older segments.
    //
    // This does not hold for a checkpoint written during a rebuild of the index. Such a checkpoint lies in the middle of an
    // already compacted log, so gaps after it are normal.
    let newest = there.last().copied().unwrap_or(0);
    let above = (checkpoint.position.segment..=newest).filter(|_| !checkpoint.is_rebuilding);
    let expected: BTreeSet<u64> = listed.map(|(number, _)| number).chain(above).collect();
    expected.difference(there).copied().collect()
}
