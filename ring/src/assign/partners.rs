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

/// Whether the planner should reuse the same few combinations of disks for many partitions. `width` is the number of disks per
/// partition.
///
/// Reuse helps only in a large cluster, where most pairs of disks need not share any partition.
const fn is_limited(disks: usize, width: usize) -> bool {
    width > 1 && disks > SETS_PER_DISK * width
}

/// Returns how many partitions should share one set of disks. There are `rows` new partitions to place on `disks` disks, and each
/// partition has `width` members.
pub(super) const fn rows_per_set(rows: usize, width: usize, disks: usize) -> usize {
    if is_limited(disks, width) {
        (rows * width).div_ceil(disks * SETS_PER_DISK)
    } else {
        1
    }
}

/// Counts the partitions that each pair of disks has in common: `self.0[a][&b]` for disks `a` and `b`.
///
/// The planner uses the counts to reuse the same combinations of disks. The list is empty when the planner does not try to do
/// that.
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
    /// Returns the order in which to plan the partitions. In a small or balanced cluster, that is simply their numeric order.
    ///
    /// Otherwise this also fills in `self.partners`, and groups the partitions by the set of disks that holds them. The aim is to
    /// use fewer distinct sets. A set goes out of use once its whole group has moved, so the smallest groups come first.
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

    /// Picks a disk to join partition number `row`. The disk replaces the member at `slot`, or is added if `slot` is `None`.
    ///
    /// Two disks are partners if they already have a partition in common. This picks the disk with the most partners among the
    /// members. Only disks that hold fewer partitions than they should are considered.
    pub(super) fn partner_for(&self, row: usize, slot: Option<usize>) -> Option<usize> {
        let members = &self.rows[row].members;
        // Score each candidate disk by how many of the staying members it already shares a partition with.
        //
        // A score of `None` rules the candidate out, because it shares too many partitions with a single member. Two disks should
        // share less than `1 / SETS_PER_DISK` of a disk's partitions.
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
