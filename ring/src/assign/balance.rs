//! Plans moves from disks that hold more than their share of the partitions to disks that hold less.
//!
//! Direct moves come first, because they transfer the least data. But the limits per node and zone may forbid every move from an
//! overfull disk A to an underfull disk B. Then a *chain* is used: one partition moves from A to a third disk C, and another from
//! C to B. A chain costs several moves, so it is used only if a disk is off its share by more than `TOLERANCE_PERCENT`.

use super::desired::Plan;
use super::room::Fit;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

/// How far a disk may be from its share of the partitions, in percent, before it is balanced by indirect moves through other
/// disks.
const TOLERANCE_PERCENT: usize = 2;

/// One move in a chain of moves: in partition number `row`, the disk `to` replaces the member at position `slot`.
#[derive(Clone, Copy)]
struct Step {
    row: usize,
    slot: usize,
    to: usize,
}

impl Plan<'_> {
    /// Plans moves that bring each disk close to its share of the partitions, visiting the partitions in `order`. At most one
    /// existing member of each partition moves.
    pub(super) fn balance(&mut self, order: &[usize]) {
        let mut slots = Vec::new();
        // Move the newly planned members first. They hold no data yet, so placing them elsewhere costs nothing.
        for is_fresh in [true, false] {
            for &row in order {
                let draft = &self.rows[row];
                let members = &draft.members;
                slots.extend((0..members.len()).filter(|slot| {
                    let disk = members[*slot];
                    draft.is_fresh[*slot] == is_fresh && self.loads[disk] > self.shares[disk]
                }));
                // Prefer to move the disk that has the fewest partitions in common with the other members.
                slots.sort_by_cached_key(|slot| self.partners.shared(members[*slot], members));
                for slot in slots.drain(..) {
                    if self.rows[row].may_move(slot) {
                        self.move_directly(row, slot);
                    }
                }
            }
        }
        self.chain();
    }

    fn move_directly(&mut self, row: usize, slot: usize) {
        let fitting = |disk: &usize| self.suits(row, Some(slot), *disk, Fit::Good);
        let emptiest = self.takers.below_share().find(fitting);
        if let Some(emptiest) = emptiest {
            let to = self.partner_for(row, Some(slot)).unwrap_or(emptiest);
            self.replace(row, slot, to);
        }
    }

    fn is_far_above(&self, disk: usize) -> bool {
        let slack = self.shares[disk] * TOLERANCE_PERCENT / 100;
        self.loads[disk] > self.shares[disk] + slack.max(1)
    }

    fn is_far_below(&self, disk: usize) -> bool {
        let slack = self.shares[disk] * TOLERANCE_PERCENT / 100;
        self.loads[disk] + slack.max(1) < self.shares[disk]
    }

    /// Balances the disks that direct moves could not, by chains of moves through other disks.
    fn chain(&mut self) {
        let all = 0..self.candidates.len();
        let takes = |plan: &Self, disk: usize| plan.takers.takes(disk);
        let is_due = |plan: &Self| {
            all.clone().any(|disk| {
                plan.is_far_above(disk) || (plan.is_far_below(disk) && takes(plan, disk))
            })
        };
        if !is_due(self) {
            return;
        }

        let mut rows_of: Vec<Vec<usize>> = vec![Vec::new(); self.candidates.len()];
        for (row, draft) in self.rows.iter().enumerate() {
            for disk in &draft.members {
                rows_of[*disk].push(row);
            }
        }

        // `is_dead` marks the disks that a failed search has visited. No chain leads from them to a suitable destination, so
        // later searches skip them.
        //
        // What is suitable depends on the source, so there are two lists. List 1 is for very overfull sources, which may give to
        // any underfull disk. List 0 is for the other sources, which may give only to a very underfull disk.
        let nothing = vec![false; self.candidates.len()];
        let mut is_dead = [nothing.clone(), nothing];
        for source in all.clone() {
            while self.loads[source] > self.shares[source] {
                let dead = &mut is_dead[usize::from(self.is_far_above(source))];
                if dead[source] {
                    break;
                }
                let Some(steps) = self.find_chain(source, &rows_of, dead) else {
                    break;
                };
                for step in steps {
                    self.replace(step.row, step.slot, step.to);
                    rows_of[step.to].push(step.row);
                }
            }
        }
    }

    /// Finds the shortest chain of moves from the overfull disk `source` to a disk below its share. Each move is of a different
    /// partition. If there is no chain, marks the visited disks in `is_dead`.
    fn find_chain(
        &self,
        source: usize,
        rows_of: &[Vec<usize>],
        is_dead: &mut [bool],
    ) -> Option<Vec<Step>> {
        let is_sink = |disk: usize| {
            let is_below = self.loads[disk] < self.shares[disk];
            is_below && (self.is_far_above(source) || self.is_far_below(disk))
        };
        let mut unseen: BTreeSet<usize> = (0..self.candidates.len())
            .filter(|disk| *disk != source && !is_dead[*disk] && self.takers.takes(*disk))
            .collect();
        let mut came_by: Vec<Option<(usize, Step)>> = vec![None; self.candidates.len()];
        let mut queue = VecDeque::from([source]);
        let mut seen = vec![source];

        while let Some(from) = queue.pop_front() {
            let before = path(&came_by, from);
            for row in &rows_of[from] {
                let draft = &self.rows[*row];
                let slot = draft.members.iter().position(|member| *member == from);
                let Some(slot) = slot.filter(|slot| draft.may_move(*slot)) else {
                    continue;
                };
                if before.iter().any(|step| step.row == *row) {
                    continue;
                }
                let fitting = |disk: &usize| self.suits(*row, Some(slot), *disk, Fit::Good);
                let reached: Vec<usize> = unseen.iter().copied().filter(fitting).collect();
                for to in reached {
                    unseen.remove(&to);
                    seen.push(to);
                    let step = Step {
                        row: *row,
                        slot,
                        to,
                    };
                    came_by[to] = Some((from, step));
                    if is_sink(to) {
                        return Some(path(&came_by, to));
                    }
                    queue.push_back(to);
                }
            }
        }

        for disk in seen {
            is_dead[disk] = true;
        }
        None
    }
}

/// Returns the moves that lead from the start of the search to the disk `to`, by following `came_by` backwards.
fn path(came_by: &[Option<(usize, Step)>], to: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = to;
    while let Some((from, step)) = came_by[at] {
        steps.push(step);
        at = from;
    }
    steps.reverse();
    steps
}
