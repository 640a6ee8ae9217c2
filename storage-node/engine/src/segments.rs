//! The set of a disk's segments.
//!
//! A disk may have tens of thousands of segments, so visiting them all is slow. This module tracks which segments have changed,
//! so that a checkpoint writes only those. It also keeps running totals of their sizes, which are read several times a second.

use super::segment::file::HEADER_LEN;
use super::store::SegmentState;
use ringfort_ring::invariant;
use std::collections::{BTreeMap, BTreeSet};

/// A disk's segments by number. Dereferences to a map for reading. Changes go through methods, which keep the totals and the set
/// of changed segments up to date.
#[derive(Debug, Default, derive_more::Deref)]
pub struct Segments {
    #[deref]
    all: BTreeMap<u64, SegmentState>,
    changed: BTreeSet<u64>,
    totals: Totals,
}

/// Sums over segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub live_bytes: u64,
    /// The size of all records, live or not.
    pub(crate) written_bytes: u64,
    /// The number of bytes that links save. A link is a chunk that shares another chunk's bytes.
    ///
    /// Each link adds its full size to the `live_bytes` of the segment that it points into. A segment's `live_bytes` can thus
    /// exceed the bytes written to it. This field is the sum of that excess over all segments.
    pub(crate) shared_bytes: u64,
}

impl Totals {
    /// Returns the space that the log is charged for: the bytes written, plus `shared_bytes` for chunks that share another
    /// chunk's bytes (links).
    pub(crate) const fn claimed_bytes(self) -> u64 {
        self.written_bytes + self.shared_bytes
    }

    /// Returns `free_bytes` minus the space set aside for links. A link is a chunk that shares another chunk's bytes, until
    /// compaction gives it a copy of its own.
    pub(crate) const fn unclaimed(self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.shared_bytes)
    }

    fn add(&mut self, segment: &SegmentState) {
        self.live_bytes += segment.live_bytes;
        let written = segment.end.saturating_sub(HEADER_LEN);
        self.written_bytes += written;
        self.shared_bytes += segment.live_bytes.saturating_sub(written);
    }

    fn subtract(&mut self, segment: &SegmentState) {
        self.live_bytes -= segment.live_bytes;
        let written = segment.end.saturating_sub(HEADER_LEN);
        self.written_bytes -= written;
        self.shared_bytes -= segment.live_bytes.saturating_sub(written);
    }
}

impl Segments {
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// Changes a segment, if it exists.
    pub fn change(&mut self, number: u64, change: impl FnOnce(&mut SegmentState)) {
        if let Some(segment) = self.all.get_mut(&number) {
            self.changed.insert(number);
            self.totals.subtract(segment);
            change(segment);
            self.totals.add(segment);
        }
    }

    pub fn insert(&mut self, number: u64, segment: SegmentState) {
        self.changed.insert(number);
        self.totals.add(&segment);
        if let Some(replaced) = self.all.insert(number, segment) {
            self.totals.subtract(&replaced);
        }
    }

    pub fn remove(&mut self, number: u64) {
        self.changed.insert(number);
        if let Some(removed) = self.all.remove(&number) {
            self.totals.subtract(&removed);
        }
    }

    /// Calls `change` on every segment, without marking the segments for the next checkpoint. `change` must therefore alter only
    /// flags that are kept in memory alone.
    pub(crate) fn for_each_mark(&mut self, mut change: impl FnMut(u64, &mut SegmentState)) {
        for (number, segment) in &mut self.all {
            change(*number, segment);
        }
    }

    /// The numbers of the segments that have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<u64> {
        invariant!(
            self.totals == self.summed(),
            "the totals differ from the sum over all segments"
        );
        std::mem::take(&mut self.changed)
    }

    /// Computes the totals from scratch.
    fn summed(&self) -> Totals {
        let mut totals = Totals::default();
        self.values().for_each(|segment| totals.add(segment));
        totals
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::{create, row, write, write_rows};

    #[test]
    fn the_totals_follow_every_change() {
        let engine = create(&SimulatedDisk::new(1));
        write_rows(&engine, 0..500);
        write(&engine, (0..200).map(|number| row(number, 2, true)));
        let mut state = engine.inner.store.state.write();
        let segments = &mut state.segments;
        let totals = segments.totals();
        assert_eq!(totals, segments.summed());
        assert!((1..totals.written_bytes).contains(&totals.live_bytes));
        let last = segments.values().next_back().unwrap().clone();
        let first = *segments.keys().next().unwrap();
        segments.insert(first, last);
        assert_eq!(segments.totals(), segments.summed());
        segments.remove(first);
        assert_eq!(segments.totals(), segments.summed());
    }

    #[test]
    fn statistics_visit_no_segment() {
        let engine = create(&SimulatedDisk::new(1));
        write_rows(&engine, 0..500);
        write(&engine, (0..200).map(|number| row(number, 2, true)));
        let before = engine.stats();
        engine.inner.store.state.write().segments.all.clear();
        let after = engine.stats();
        assert_eq!(after.live_bytes, before.live_bytes);
        assert_eq!(after.garbage_bytes, before.garbage_bytes);
    }
}
