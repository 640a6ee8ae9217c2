//! Which of an operation's Accepts may still have been applied (docs/internals/design/register.md).
//!
//! A retry learns whether it was applied from the value's history, which lists only the last few operations. A proposal that
//! reads version rows is slower than a PUT, and can lose to another gateway so often that the history no longer reaches back to
//! its first Accept. But the history only has to reach back to the first Accept that is not known to have failed.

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

    /// Returns whether the operation is certainly not part of a value that has no record of it. That is so if the value's
    /// history, which reaches back to `since`, covers every Accept that may have been applied.
    ///
    /// `chosen` is the ballot at which the value is known to be chosen, if any. After a successful proof, Accepts below that
    /// ballot can never be applied, so they are forgotten.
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
