//! Keeps a failing segment from holding up the compaction of the others.

use super::{CompactionStage, Compactor, Cursor};
use crate::segment::file::segment_number;
use std::collections::{BTreeMap, VecDeque};

/// The segments that compaction could not finish.
#[derive(Debug, Default)]
pub(super) struct SetAside {
    /// The work that an IO error has interrupted, oldest first. It resumes when no other segment needs compaction.
    postponed: VecDeque<Cursor>,
    /// The segments that are kept for their unreadable live records, each with its live bytes at that time.
    kept: BTreeMap<u64, u64>,
}

impl SetAside {
    pub(super) fn postpone(&mut self, mut at: Cursor) {
        if matches!(at.work, CompactionStage::Copy(_)) {
            // New links may point into the segment by the time that its turn comes.
            at.links = Cursor::start_of(at.segment).links;
        }
        self.postponed.push_back(at);
    }

    pub(super) fn resume(&mut self, segment: u64) {
        self.postponed.retain(|it| it.segment != segment);
    }

    pub(super) fn is_postponed(&self, segment: u64) -> bool {
        self.postponed.iter().any(|it| it.segment == segment)
    }

    pub(super) fn first_postponed(&self) -> Option<Cursor> {
        self.postponed.front().copied()
    }
}

impl Compactor {
    /// Keeps a segment whose remaining live records are unreadable. They may be the only copies, and their sectors may heal.
    pub(super) fn keep_damaged(&self, number: u64) {
        let mut state = self.store.state.write();
        state.segments.change(number, |it| {
            it.is_damaged = true;
            it.has_rot = true;
            self.aside.lock().kept.insert(number, it.live_bytes);
        });
        // The removals of a missing segment must not wait for this one.
        state.schedule_lost_removals(number);
    }

    /// Schedules the segments in which any read has found a new bad sector, because such damage tends to spread. Also releases
    /// the kept segments whose unreadable records have all been repaired or deleted.
    pub(crate) fn review_damage(&self) {
        let memory = self.store.disk.sector_memory();
        let names = memory.into_iter().flat_map(|it| it.take_newly_damaged());
        for number in names.filter_map(|name| segment_number(&name)) {
            tracing::warn!(disk = %self.store.disk_id, segment = number, "a segment has bad sectors; moving its intact records");
            self.suspect(number);
        }

        let mut state = self.store.state.write();
        self.aside.lock().kept.retain(|number, kept_bytes| {
            let is_needed = state
                .segments
                .get(number)
                .is_some_and(|it| it.live_bytes == *kept_bytes || it.live_bytes > it.removal_bytes);
            if !is_needed {
                state.segments.change(*number, |it| it.is_damaged = false);
            }
            is_needed
        });
    }
}
