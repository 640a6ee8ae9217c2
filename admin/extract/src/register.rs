//! Merges the records that all disks hold of one register. Pure.
//!
//! The highest ballot wins, wherever it is. A removal applies only on its own disk, because a disk also removes the rows that have
//! moved away. A client's deletion is a value like any other.

use ringfort_engine::segment::location::Location;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_types::id::RowKey;
use std::collections::{BTreeMap, BTreeSet};

/// A busy key may have millions. Only the newest are worth a try.
const RECORDS_MAX: usize = 256;

/// A record on one of the disks, which are numbered from 0.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Place {
    pub(crate) disk: usize,
    pub(crate) location: Location,
}

/// One copy of one value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowRecord {
    pub(crate) ballot: Ballot,
    pub(crate) partition: PartitionId,
    pub(crate) place: Place,
}

/// A register that at least one disk holds.
#[derive(Debug)]
pub(crate) struct Register {
    pub(crate) row: RowKey,
    /// By ballot, highest first.
    pub(crate) records: Vec<RowRecord>,
    /// The disks that hold any of its values.
    pub(crate) holders: BTreeSet<usize>,
}

/// Takes all removals first, and then the values from the highest ballot down.
#[derive(Default)]
pub(crate) struct RegisterMerge {
    removed_at: BTreeMap<usize, u64>,
    records: Vec<RowRecord>,
    holders: BTreeSet<usize>,
}

impl RegisterMerge {
    pub(crate) fn add_removal(&mut self, sequence: u64, disk: usize) {
        let removed_at = self.removed_at.entry(disk).or_default();
        *removed_at = sequence.max(*removed_at);
    }

    pub(crate) fn add_value(&mut self, sequence: u64, record: RowRecord) {
        let removed_at = self.removed_at.get(&record.place.disk);
        if removed_at.is_some_and(|at| sequence < *at) {
            return;
        }
        self.holders.insert(record.place.disk);
        if self.records.len() < RECORDS_MAX {
            self.records.push(record);
        }
    }

    pub(crate) fn finish(self, row: RowKey) -> Option<Register> {
        let Self {
            records, holders, ..
        } = self;
        (!records.is_empty()).then_some(Register {
            row,
            records,
            holders,
        })
    }
}
