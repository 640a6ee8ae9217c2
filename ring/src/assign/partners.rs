//! Limits the number of distinct replica sets (docs/internals/design/placement.md).
//!
//! Two disks are *partners* if they share a partition. With few partners, two dead disks rarely share one; with too few, a rebuild
//! has few disks to read from. This only chooses among moves that balance or repair needs anyway, and never causes one.

use super::desired::{Draft, Plan};
use super::room::Fit;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// How many replica sets a disk should be in.
const SETS_PER_DISK: usize = 4;

/// Whether to limit the number of distinct replica sets. That helps only with enough disks for each to avoid most of the others.
const fn is_limited(disks: usize, width: usize) -> bool {
    width > 1 && disks > SETS_PER_DISK * width
}

/// How many of `rows` new partitions, with `width` members each, get the same replica set.
pub(super) const fn rows_per_set(rows: usize, width: usize, disks: usize) -> usize {
    if is_limited(disks, width) {
        (rows * width).div_ceil(disks * SETS_PER_DISK)
    } else {
        1
    }
}

/// For each candidate, how many rows it shares with each of its partners. Empty if replica sets are not limited.
#[derive(Default)]
pub(super) struct Partners(Vec<BTreeMap<usize, usize>>);

impl Partners {
    /// Records that `disk` has joined a row with these members.
    pub(super) fn join(&mut self, disk: usize, members: &[usize]) {
        self.update(disk, members, |shared| shared + 1);
    }

    /// Records that `disk` has left a row with these members.
    pub(super) fn leave(&mut self, disk: usize, members: &[usize]) {
        self.update(disk, members, |shared| shared.saturating_sub(1));
    }

    /// How many rows `disk` shares with each of `members`, summed.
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
    /// Counts the rows that each pair of disks shares, and returns the order in which to change rows. Rows with the same replica
    /// set stay together. The rarest sets come first, because they take the fewest moves to eliminate.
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

    /// Picks a disk to replace the row's member at `slot`, or to be added. Among the disks below their share, returns the one
    /// that already shares partitions with the most members of the row.
    pub(super) fn partner_for(&self, row: usize, slot: Option<usize>) -> Option<usize> {
        let members = &self.rows[row].members;
        // For each disk, the number of members that it shares partitions with. `None` rules out a disk that already shares as
        // many rows with one member as a replica set should have.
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
