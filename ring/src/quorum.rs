//! Quorums: a majority, or a majority of each of two sets while a partition moves (docs/internals/design/placement.md and
//! register.md).
//!
//! Each replica's reply counts once. During a move, the old and the new members (the two *halves*) are counted separately.
//! Everything that the design calls a "majority" goes through [`Tally`].

use crate::id::{DiskId, Epoch};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The identity of a replica: a disk as a member of a partition. A disk that rejoins is a different replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Replica {
    /// The disk.
    pub disk: DiskId,
    /// The layout version at which the disk joined the partition.
    pub joined: Epoch,
}

/// Says which replicas of a partition form a quorum: a majority of its members or, during a move, of both the old and the new
/// members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumRule {
    old: Vec<Replica>,
    new: Option<Vec<Replica>>,
}

/// Whether enough replies are in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Undecided: it can still go either way.
    Pending,
    /// A majority said yes. During a move, that means a majority of both the old and the new members.
    Reached,
    /// Too many said no for a majority to be reached.
    Impossible,
}

impl QuorumRule {
    /// Creates the rule for a partition that is not moving: a majority of `members`. Duplicates count once.
    pub fn stable(members: Vec<Replica>) -> Self {
        Self {
            old: distinct(members),
            new: None,
        }
    }

    /// A majority of `old` and a majority of `new`.
    pub fn joint(old: Vec<Replica>, new: Vec<Replica>) -> Self {
        Self {
            old: distinct(old),
            new: Some(distinct(new)),
        }
    }

    /// Returns every replica to ask, once each. During a move, the old members come first.
    pub fn members(&self) -> Vec<Replica> {
        let mut members = self.old.clone();
        for replica in self.new.iter().flatten() {
            if !members.contains(replica) {
                members.push(*replica);
            }
        }
        members
    }

    /// Whether `replica` is one of the old or new members, so that its vote counts.
    pub fn contains(&self, replica: Replica) -> bool {
        self.old.contains(&replica) || self.new.iter().flatten().any(|other| *other == replica)
    }

    /// Whether the partition is moving.
    pub fn is_joint(&self) -> bool {
        self.new.is_some()
    }

    /// Returns the members that a move adds, or nothing if the partition is not moving.
    pub fn newcomers(&self) -> Vec<Replica> {
        let new = self.new.iter().flatten();
        new.filter(|one| !self.old.contains(one)).copied().collect()
    }

    /// Whether `yes` is true for a majority of the members. During a move, it must be for both the old and the new members.
    pub fn holds(&self, mut yes: impl FnMut(Replica) -> bool) -> bool {
        self.halves().all(|half| {
            let count = half.iter().filter(|replica| yes(**replica)).count();
            count >= majority(half.len())
        })
    }

    /// Whether a majority may have accepted some value. The callback `may` answers that question for a single member.
    ///
    /// During a move, only the old members are counted. The value may date from before the move, when their majority was enough.
    ///
    /// `full` is the number of replicas that the partition should have. With fewer members than that, the result is always true.
    /// `unsafe-recover` may have removed the missing members, and they may have been the majority that accepted the value.
    pub fn may_have_chosen(&self, full: usize, mut may: impl FnMut(Replica) -> bool) -> bool {
        let count = self.old.iter().filter(|replica| may(**replica)).count();
        self.old.len() < full || count >= majority(self.old.len())
    }

    /// Returns the size of a majority. During a move, this refers to the larger of the old and the new set.
    pub fn size(&self) -> usize {
        self.halves()
            .map(|half| majority(half.len()))
            .max()
            .unwrap_or(1)
    }

    fn halves(&self) -> impl Iterator<Item = &Vec<Replica>> {
        core::iter::once(&self.old).chain(self.new.as_ref())
    }
}

fn distinct(members: Vec<Replica>) -> Vec<Replica> {
    let mut kept = Vec::with_capacity(members.len());
    for replica in members {
        if !kept.contains(&replica) {
            kept.push(replica);
        }
    }
    kept
}

/// Returns the size of a majority of `count` members. Any two sets of that size overlap.
pub const fn majority(count: usize) -> usize {
    count / 2 + 1
}

/// Counts the yes and no votes of a partition's replicas. Repeated votes, and votes from non-members, are ignored.
#[derive(Clone, Debug)]
pub struct Tally {
    rule: QuorumRule,
    yes: Vec<Replica>,
    no: Vec<Replica>,
}

impl Tally {
    /// An empty count.
    pub fn new(rule: QuorumRule) -> Self {
        Self {
            rule,
            yes: Vec::new(),
            no: Vec::new(),
        }
    }

    /// Counts one reply; only a replica's first reply counts.
    pub fn record(&mut self, replica: Replica, is_yes: bool) -> Verdict {
        if self.rule.contains(replica) && !self.has_heard(replica) {
            if is_yes {
                self.yes.push(replica);
            } else {
                self.no.push(replica);
            }
        }
        self.verdict()
    }

    /// Whether a replica was counted.
    pub fn has_heard(&self, replica: Replica) -> bool {
        self.yes.contains(&replica) || self.no.contains(&replica)
    }

    /// The replicas that said yes.
    pub fn yes(&self) -> &[Replica] {
        &self.yes
    }

    /// Returns whether a majority has said yes, or still can.
    pub fn verdict(&self) -> Verdict {
        if self.rule.holds(|replica| self.yes.contains(&replica)) {
            Verdict::Reached
        } else if self.rule.holds(|replica| !self.no.contains(&replica)) {
            Verdict::Pending
        } else {
            Verdict::Impossible
        }
    }
}

#[cfg(test)]
mod tests;
