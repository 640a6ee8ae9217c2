//! Clears of outboxes without a Prepare: a gateway sends a value that it has had chosen again, at the next possible ballot.
//!
//! Values have no outbox here, because clients cannot see one. The clear may come seconds late, in a later epoch, after the key's
//! tombstone was dropped, and to any part of the replicas. Only [`run_with_clears`](super::run_with_clears) sends any.

use ringfort_ring::ballot::Ballot;

/// The ballot of a clear.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Clears {
    /// As the product chooses it.
    AtSuccessor,
    /// A breakage: other writes may lie in between.
    AtLaterBallot,
}

impl Clears {
    pub(super) fn ballot(self, chosen: Ballot) -> Option<Ballot> {
        let time = match self {
            Self::AtSuccessor => chosen.time,
            Self::AtLaterBallot => chosen.time.plus_ms(100),
        };
        Ballot { time, ..chosen }.successor()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulation::{LIVENESS, REST, run_with_clears};

    fn setting(name: &str, default: u64) -> u64 {
        let text = std::env::var(name).unwrap_or_default();
        text.parse().unwrap_or(default)
    }

    #[test]
    fn clears_at_the_successor_break_no_promise() {
        let first = setting("RINGFORT_FIRST_SEED", 0);
        for seed in first..first + setting("RINGFORT_SEEDS", 1_000) {
            let violations = run_with_clears(seed, Clears::AtSuccessor).violations;
            assert!(violations.is_empty(), "seed {seed}: {violations:#?}");
        }
    }

    #[test]
    fn a_clear_at_a_later_ballot_is_seen() {
        let reports = (0..1_000).map(|seed| run_with_clears(seed, Clears::AtLaterBallot));
        let mut violations = reports.flat_map(|report| report.violations);
        assert!(violations.any(|it| ![LIVENESS, REST].contains(&it.promise)));
    }
}
