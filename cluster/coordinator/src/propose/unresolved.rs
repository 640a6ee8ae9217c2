//! Tracks which of an operation's Accepts may have been applied (docs/internals/design/register.md).
//!
//! Each value lists the last few operations that changed it. A retry uses this list to learn whether an earlier Accept was
//! applied.
//!
//! Suppose that a slow proposal keeps losing to PUTs from another gateway. (A proposal is slow if it reads older versions.) Soon
//! the list no longer reaches back to the proposal's first Accept, and its outcome would be unknown.
//!
//! So we forget the Accepts that are known to have failed. The list then only has to reach back to the oldest remaining Accept.

use ringfort_ring::ballot::Ballot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Maps the ballot of each Accept that carried a new value to the number of replicas that may have accepted it. A replica counts
/// until it refuses.
#[derive(Default)]
pub(super) struct UnresolvedAccepts(BTreeMap<Ballot, Arc<AtomicUsize>>);

impl UnresolvedAccepts {
    pub(super) fn add(&mut self, ballot: Ballot, members: usize) {
        self.0.insert(ballot, Arc::new(AtomicUsize::new(members)));
    }

    /// Returns a counter of the replicas that may have accepted the Accept at `ballot`. Each refusal decrements the counter. It
    /// is shared, because a refusal can arrive after the attempt has ended.
    pub(super) fn unrefused(&self, ballot: Ballot) -> Option<Arc<AtomicUsize>> {
        self.0.get(&ballot).cloned()
    }

    /// Tries to prove that this operation was not applied, and returns `true` on success. Call this only if the operation is
    /// missing from the value's list of recent operations.
    ///
    /// That list is complete only for ballots above `since`. If all our unresolved Accepts have ballots above `since`, the list
    /// would show any of them that was applied. So the proof succeeds in exactly that case.
    ///
    /// If `chosen` is set, a majority holds the value at that ballot. Accepts below `chosen` can then no longer be applied, so a
    /// successful proof also forgets them.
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
