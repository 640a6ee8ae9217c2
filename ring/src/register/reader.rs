//! Decides when a read of a register may be answered (docs/internals/design/register.md).
//!
//! A read is done when any majority of replicas reports the same accepted ballot. An empty register simply counts as ballot zero.
//!
//! It does not matter if another replica reports a higher ballot. Any two majorities overlap. So if a majority had accepted that
//! ballot before the read began, one of the agreeing replicas would have reported it, or a still higher one.

use crate::ballot::Ballot;
use crate::quorum::{QuorumRule, Replica, Tally, Verdict};
use alloc::vec::Vec;

/// The state of a read, given the answers so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reading {
    /// Wait for more replies.
    Wait,
    /// A majority durably holds this ballot: return its value.
    Agreed(Ballot),
    /// All members have answered or failed. A majority answered, but no majority agrees on a ballot. The caller must settle the
    /// value with a Prepare and an Accept.
    Split,
    /// A majority cannot be reached.
    Impossible,
}

/// Counts the answers to one read.
#[derive(Clone, Debug)]
pub struct Reader {
    rule: QuorumRule,
    tally: Tally,
    answers: Vec<(Replica, Ballot)>,
}

impl Reader {
    /// Starts a read of one register from the members of `rule`.
    pub fn new(rule: QuorumRule) -> Self {
        Self {
            tally: Tally::new(rule.clone()),
            rule,
            answers: Vec::new(),
        }
    }

    /// Records that a member durably holds the ballot `accepted`.
    pub fn on_answer(&mut self, from: Replica, accepted: Ballot) -> Reading {
        if self.rule.contains(from) && !self.tally.has_heard(from) {
            self.tally.record(from, true);
            self.answers.push((from, accepted));
        }
        self.reading()
    }

    /// Records that a member refused or cannot be reached.
    pub fn on_unreachable(&mut self, from: Replica) -> Reading {
        self.tally.record(from, false);
        self.reading()
    }

    /// Returns the state of the read, given the answers so far.
    pub fn reading(&self) -> Reading {
        for (_, ballot) in &self.answers {
            let agrees = |replica: Replica| {
                self.answers
                    .iter()
                    .any(|(from, other)| *from == replica && other == ballot)
            };
            if self.rule.holds(agrees) {
                return Reading::Agreed(*ballot);
            }
        }

        let all_heard = self
            .rule
            .members()
            .into_iter()
            .all(|replica| self.tally.has_heard(replica));
        match self.tally.verdict() {
            Verdict::Impossible => Reading::Impossible,
            Verdict::Reached if all_heard => Reading::Split,
            Verdict::Reached | Verdict::Pending => Reading::Wait,
        }
    }

    /// The members whose durable ballot is below the agreed one, and which need repair.
    pub fn behind(&self, agreed: Ballot) -> Vec<Replica> {
        self.answers
            .iter()
            .filter(|(_, ballot)| *ballot < agreed)
            .map(|(from, _)| *from)
            .collect()
    }

    /// A member that holds this ballot.
    pub fn holder(&self, ballot: Ballot) -> Option<Replica> {
        self.answers
            .iter()
            .find(|(_, other)| *other == ballot)
            .map(|(from, _)| *from)
    }

    /// Whether a majority has answered, even if it disagrees. The caller then need not wait long for the other members.
    pub fn has_majority_answered(&self) -> bool {
        self.tally.verdict() == Verdict::Reached
    }
}

#[cfg(test)]
mod tests;
