//! A disk's segments, of which there may be tens of thousands. Tracks which have changed, so a checkpoint writes only those.

use super::store::SegmentState;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// Can be read like a map. Every change to a segment goes through a method that records it.
#[derive(Debug, Default)]
pub(crate) struct Segments {
    all: BTreeMap<u64, SegmentState>,
    changed: BTreeSet<u64>,
}

impl Deref for Segments {
    type Target = BTreeMap<u64, SegmentState>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl Segments {
    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut SegmentState> {
        let segment = self.all.get_mut(&number)?;
        self.changed.insert(number);
        Some(segment)
    }

    pub(crate) fn insert(&mut self, number: u64, segment: SegmentState) {
        self.changed.insert(number);
        self.all.insert(number, segment);
    }

    pub(crate) fn remove(&mut self, number: u64) {
        self.changed.insert(number);
        self.all.remove(&number);
    }

    /// For changing flags that checkpoints do not store.
    pub(crate) fn for_each_mark(&mut self, mut change: impl FnMut(u64, &mut SegmentState)) {
        for (number, segment) in &mut self.all {
            change(*number, segment);
        }
    }

    /// The numbers of the segments that have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.changed)
    }
}
