//! Reads the last checkpoint from the index, and judges whether the disk can trust it.

use crate::index::IndexError;
use crate::index::digest::Digest;
use crate::index::facts::{CheckpointFacts, FactEntry, SegmentEntry};
use crate::index::redb_index::RedbIndex;
use crate::inventory::{Inventory, mismatch};
use crate::segment::record_format::FactKey;
use crate::store::State;
use crate::sums::Sums;
use ringfort_ring::id::{DiskId, PartitionId};
use std::collections::BTreeMap;

/// The parts of the last checkpoint that an open engine keeps in memory.
pub(super) struct StoredState {
    pub(super) checkpoint: CheckpointFacts,
    facts: Vec<(FactKey, FactEntry)>,
    pub(super) segments: BTreeMap<u64, SegmentEntry>,
    digests: Vec<(PartitionId, Digest)>,
    sums: Sums,
}

impl StoredState {
    /// Reads the last checkpoint. Returns `None` if the index has none.
    pub(super) fn read(index: &RedbIndex) -> Result<Option<Self>, IndexError> {
        let snapshot = index.snapshot()?;
        let Some(checkpoint) = snapshot.checkpoint()? else {
            return Ok(None);
        };
        let (sums, are_current) = snapshot.sums()?;
        Ok(Some(Self {
            checkpoint,
            facts: snapshot.facts()?,
            segments: snapshot.segments()?,
            digests: snapshot.digests()?,
            sums: Sums::load(sums, are_current),
        }))
    }

    /// Returns why the index must be rebuilt, or `None` if the disk can use it.
    pub(super) fn reason_to_distrust(
        &self,
        disk_id: DiskId,
        inventory: Option<&Inventory>,
    ) -> Option<&'static str> {
        if let Some(why) = mismatch(&self.checkpoint, disk_id, inventory) {
            return Some(why);
        }
        if self.checkpoint.is_rebuilding {
            return Some("an earlier rebuild was not finished");
        }
        let counts = self.checkpoint.counts;
        if self.digests.is_empty() && counts.objects + counts.parts + counts.chunks > 0 {
            return Some("it has no checksums of its contents");
        }
        None
    }

    /// Moves everything but the segments into `state`.
    pub(super) fn load_into(self, state: &mut State) {
        for (partition, digest) in self.digests {
            state.digests.set(partition, digest);
        }
        state.applied = self.checkpoint.position;
        state.next_sequence = self.checkpoint.next_sequence;
        state.counts = self.checkpoint.counts;
        state.sums = self.sums;
        state.stored_stamp = self.checkpoint.stamp;
        state.stamp.number = self.checkpoint.stamp.number;
        state.facts = self.facts.into_iter().collect();
    }
}
