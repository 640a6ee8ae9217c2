//! Balance: members move from disks above their share to disks below it.
//!
//! Direct moves come first, because they move the least. If the failure domains prevent them (no row of the full disk may go to
//! the empty one), a chain is used: one row goes from the full disk to a third, another from there to the empty one. A chain
//! costs several moves instead of one, so it is used only beyond a tolerance.

use super::desired::Plan;
use super::room::Fit;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

/// How far a disk may be from its share, in percent, before a chain of moves is worth it.
const TOLERANCE_PERCENT: usize = 2;

/// One move of a chain: the member at a row's slot goes to a disk.
#[derive(Clone, Copy)]
struct Step {
    row: usize,
    slot: usize,
    to: usize,
}

impl Plan<'_> {
    /// Moves members until each disk has its share, as far as one move per row and the tolerance allow.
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
                // Move first the member that shares the fewest partitions with the row's other members.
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

        // Disks from which no chain exists, because a failed search already covered everything reachable from them. The first
        // list is for chains to a disk far below its share, the second for chains to any disk below it.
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

    /// The shortest chain of moves from a disk above its share to one below, each in a different row.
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

/// The steps that lead to a disk, in order.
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
