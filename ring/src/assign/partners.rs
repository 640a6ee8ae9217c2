//! Limits the number of distinct replica sets, the combinations of disks that hold a partition
//! (docs/internals/design/placement.md).
//!
//! Two disks are *partners* if they have a partition in common. If each disk has few partners, two failed disks rarely affect the
//! same partition. But with too few partners, a rebuild has few disks to read from. This module only chooses among moves that
//! balancing or repair needs anyway, and never causes a move.

use super::desired::{Draft, Plan};
use super::room::Fit;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// How many distinct replica sets (combinations of disks that hold a partition) each disk should belong to.
const SETS_PER_DISK: usize = 4;

/// Whether to limit the number of distinct disk combinations that partitions use, given `width` members per partition. A limit
/// helps only in a cluster so large that most pairs of disks need no partition in common.
const fn is_limited(disks: usize, width: usize) -> bool {
    width > 1 && disks > SETS_PER_DISK * width
}

/// Returns how many partitions should use the same set of disks, when `rows` new partitions with `width` members each are placed
/// on `disks` disks.
pub(super) const fn rows_per_set(rows: usize, width: usize, disks: usize) -> usize {
    if is_limited(disks, width) {
        (rows * width).div_ceil(disks * SETS_PER_DISK)
    } else {
        1
    }
}

/// The number of partitions that each pair of disks has in common, indexed by both disks. Empty if the plan does not limit the
/// number of distinct replica sets.
#[derive(Default)]
pub(super) struct Partners(Vec<BTreeMap<usize, usize>>);

impl Partners {
    /// Records that `disk` has joined a partition with these members.
    pub(super) fn join(&mut self, disk: usize, members: &[usize]) {
        self.update(disk, members, |shared| shared + 1);
    }

    /// Records that `disk` has left a partition with these members.
    pub(super) fn leave(&mut self, disk: usize, members: &[usize]) {
        self.update(disk, members, |shared| shared.saturating_sub(1));
    }

    /// Returns the number of partitions that `disk` has in common with each of `members`, added up.
    pub(super) fn shared(&self, disk: usize, members: &[usize]) -> usize {
        let partners = self.0.get(disk);
        members.iter().filter_map(|it| partners?.get(it)).sum()
    }

    fn update(&mut self, disk: usize, members: &[usize], change: impl Fn(usize) -> usize) {
        let others = members.iter().filter(|member| **member != disk);
        for (one, other) in others.flat_map(|member| [(disk, *member), (*member, disk)]) {
            let Some(partners) = self.0.get_mut(one) else {
                return;
            };
            let shared = partners.entry(other).or_default();
            *shared = change(*shared);
            if *shared == 0 {
                partners.remove(&other);
            }
        }
    }
}

impl Plan<'_> {
    /// Fills in `self.partners`, and returns the order in which to plan the partitions. Partitions on the same set of disks are
    /// adjacent in that order. The least used sets come first, because they take the fewest moves to eliminate.
    pub(super) fn group_rows(&mut self) -> Vec<usize> {
        let width = self.rows.first().map_or(0, |row| row.wanted);
        let is_balanced = self.takers.below_share().next().is_none();
        if is_balanced || !is_limited(self.candidates.len(), width) {
            return (0..self.rows.len()).collect();
        }

        let mut sets: BTreeMap<Vec<usize>, Vec<usize>> = BTreeMap::new();
        for (row, Draft { members, .. }) in self.rows.iter().enumerate() {
            let mut set = members.clone();
            set.sort_unstable();
            sets.entry(set).or_default().push(row);
        }

        self.partners = Partners(vec![BTreeMap::new(); self.candidates.len()]);
        for (set, rows) in &sets {
            for (at, disk) in set.iter().enumerate() {
                self.partners
                    .update(*disk, &set[..at], |shared| shared + rows.len());
            }
        }

        let mut groups: Vec<Vec<usize>> = sets.into_values().collect();
        groups.sort_by_key(Vec::len);
        groups.concat()
    }

    /// Picks a disk for partition number `row`, to replace the member at `slot` or to be added. Only disks that hold fewer
    /// partitions than they should are considered. The winner is the disk that already has partitions in common with the most
    /// members.
    pub(super) fn partner_for(&self, row: usize, slot: Option<usize>) -> Option<usize> {
        let members = &self.rows[row].members;
        // For each disk, count the staying members with which it has a partition in common. `None` excludes a disk that already
        // has too many in common with one member: `1 / SETS_PER_DISK` of a disk's partitions, or more.
        let mut counts: BTreeMap<usize, Option<usize>> = BTreeMap::new();
        let staying = members
            .iter()
            .enumerate()
            .filter(|(at, _)| Some(*at) != slot);
        for (_, &member) in staying {
            let held = self.loads[member].max(self.shares[member]);
            for (&disk, &shared) in self.partners.0.get(member)? {
                if self.loads[disk] < self.shares[disk] && self.takers.takes(disk) {
                    let has_room = shared * SETS_PER_DISK < held.max(self.shares[disk]);
                    let count = counts.entry(disk).or_insert(Some(0));
                    *count = count.filter(|_| has_room).map(|count| count + 1);
                }
            }
        }

        counts
            .into_iter()
            .filter(|(disk, count)| count.is_some() && self.suits(row, slot, *disk, Fit::Good))
            .min_by_key(|(disk, count)| Reverse((*count, self.shares[*disk] - self.loads[*disk])))
            .map(|(disk, _)| disk)
    }
}
