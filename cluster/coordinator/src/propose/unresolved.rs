//! Tracks which of an operation's Accepts may have been applied (docs/internals/design/register.md).
//!
//! A retry learns whether an earlier attempt was applied from the value's history, which lists only the last few operations. A
//! proposal that reads older versions is slower than a PUT. It can lose to another gateway so often that the history no longer
//! reaches back to its first Accept, and its outcome would then be unknown.
//!
//! This module avoids that by forgetting the Accepts that are known to have failed. The history then only has to reach back to
//! the oldest remaining Accept.

use ringfort_ring::ballot::Ballot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// For each Accept of a new value, how many members have not refused it.
#[derive(Default)]
pub(super) struct UnresolvedAccepts(BTreeMap<Ballot, Arc<AtomicUsize>>);

impl UnresolvedAccepts {
    pub(super) fn add(&mut self, ballot: Ballot, members: usize) {
        self.0.insert(ballot, Arc::new(AtomicUsize::new(members)));
    }

    /// Returns the counter of members that have not refused the Accept at `ballot`. It is shared, so that a refusal can lower it
    /// even after its attempt has ended.
    pub(super) fn unrefused(&self, ballot: Ballot) -> Option<Arc<AtomicUsize>> {
        self.0.get(&ballot).cloned()
    }

    /// Returns `true` if this operation was certainly not applied. Call this only if the current value's history does not list
    /// the operation. The history is complete only above the ballot `since`. So the proof holds if every Accept that may have
    /// succeeded has a higher ballot.
    ///
    /// `chosen` is the ballot at which a majority is known to hold the value, if any. After a successful proof, Accepts below
    /// that ballot can never be applied, so they are forgotten.
    pub(super) fn prove_absent(&mut self, since: Ballot, chosen: Option<Ballot>) -> bool {
        self.0.retain(|_, count| count.load(Ordering::Relaxed) > 0);
        let is_absent = self.0.keys().all(|ballot| since < *ballot);
        if is_absent && let Some(chosen) = chosen {
            self.0.retain(|ballot, _| *ballot >= chosen);
        }
        is_absent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;

    fn at(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    #[test]
    fn only_a_higher_chosen_value_with_enough_history_resolves_an_accept() {
        for (since, chosen, is_resolved) in [
            (1, Some(6), true),
            (1, Some(4), false),
            (1, None, false),
            (5, Some(6), false),
        ] {
            let mut accepts = UnresolvedAccepts::default();
            accepts.add(at(5), 3);
            assert_eq!(accepts.prove_absent(at(since), chosen.map(at)), since < 5);
            assert_eq!(accepts.prove_absent(at(9), None), is_resolved);
        }
    }
}
