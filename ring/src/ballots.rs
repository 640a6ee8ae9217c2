//! Issues one process's ballots, either from its hybrid clock or just above what the replicas ask for.
//!
//! Clocks are sometimes wrong, by seconds or by days, and replicas keep the ballots that they promised or accepted under a fast
//! clock. Two rules keep those ballots from blocking writes once the clock is corrected:
//! 1. if replicas refuse a ballot as too far in the future, the hybrid clock is reset to the wall clock. Timestamps may then
//!    repeat, so the process takes a new random id (its incarnation);
//! 2. if a majority requires a ballot far ahead of the clock, the next attempt goes just above that ballot. This affects only
//!    that register; the clock does not move.
//!
//! Safety depends on neither rule. Ballots may arrive in any order, because acceptors check each against their own state.

use crate::ballot::Ballot;
use crate::hlc::{Clock, Timestamp};
use crate::id::Incarnation;
use crate::invariant;
use crate::register::acceptor::Reason;

/// Issues the ballots of one process, and never the same one twice.
#[derive(Clone, Debug)]
pub struct Ballots {
    clock: Clock,
    incarnation: Incarnation,
}

/// What is known about a failed attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failed {
    /// The ballot that the next attempt must exceed, according to the replicas that answered.
    pub past: Ballot,
    /// The lowest ballot that the next attempt must exceed to satisfy a majority of the replicas, or `None` if too few answered.
    pub asked: Option<Ballot>,
    /// The reason for the most informative refusal.
    pub why: Option<Reason>,
}

impl Ballots {
    /// Creates a source of ballots. No other process or run may use the same `incarnation`.
    pub fn new(incarnation: Incarnation) -> Self {
        Self {
            clock: Clock::default(),
            incarnation,
        }
    }

    /// A fresh timestamp from the clock.
    pub fn tick(&mut self, now_ms: u64) -> Timestamp {
        self.clock.tick(now_ms)
    }

    /// Returns an unused ballot above `past`. It comes from the clock if the clock is beyond `past`, and otherwise from
    /// [`Ballot::asked_past`].
    pub fn fresh(
        &mut self,
        now_ms: u64,
        past: Ballot,
        random: impl FnOnce() -> [u8; 10],
    ) -> Ballot {
        let last = self.clock.last();
        let own = Ballot {
            time: self.clock.tick(now_ms),
            incarnation: self.incarnation,
        };
        invariant!(
            own.time > last || last == Timestamp::MAX,
            "the clock issued {own:?} after {last:?}"
        );
        if own > past {
            return own;
        }

        let asked = Ballot::asked_past(past, random());
        invariant!(
            asked > past || past.time == Timestamp::MAX,
            "the fresh ballot {asked:?} does not exceed {past:?}"
        );
        asked
    }

    /// Adjusts the clock after a failed attempt. Returns the ballot that the next attempt must exceed, to be passed to
    /// [`Ballots::fresh`]. Returns zero if an ordinary ballot from the clock is enough.
    ///
    /// If the clock has to be set back, timestamps may repeat. To keep ballots unique, the process then takes a new id from
    /// `incarnation`.
    pub fn learn(
        &mut self,
        now_ms: u64,
        failed: &Failed,
        incarnation: impl FnOnce() -> Incarnation,
    ) -> Ballot {
        if failed.why == Some(Reason::ClockAhead) && self.clock.fall_back(now_ms) {
            self.incarnation = incarnation();
        }

        let reach = Timestamp::from_ms(now_ms).plus_ms(Clock::REACH_MS);
        if failed.past.time <= reach {
            self.clock.observe(failed.past.time);
            return Ballot::ZERO;
        }

        // At least one replica requires a ballot far in the future. Go only as high as is needed to satisfy a majority. The write
        // may then miss that replica, and a later repair brings it up to date with a higher ballot.
        let asked = failed.asked.unwrap_or(Ballot::ZERO);
        if asked.time <= reach {
            self.clock.observe(asked.time);
            return Ballot::ZERO;
        }
        asked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_000_000;
    const DAY_MS: u64 = 86_400_000;

    fn at(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    fn ballots() -> Ballots {
        Ballots::new(Incarnation([1; 16]))
    }

    fn learn(ballots: &mut Ballots, past: u64, asked: Option<u64>, why: Reason) -> Ballot {
        let failed = Failed {
            past: at(past),
            asked: asked.map(at),
            why: Some(why),
        };
        ballots.learn(NOW_MS, &failed, || Incarnation([2; 16]))
    }

    fn fresh(ballots: &mut Ballots, past: Ballot) -> Ballot {
        ballots.fresh(NOW_MS, past, || [7; 10])
    }

    #[test]
    fn a_near_ballot_is_passed_by_the_clock_for_all_registers() {
        let mut ballots = ballots();
        let past = NOW_MS + 900;
        assert!(learn(&mut ballots, past, None, Reason::Horizon).is_zero());
        let next = fresh(&mut ballots, Ballot::ZERO);
        assert!(next > at(past) && !next.is_asked());
    }

    #[test]
    fn a_far_one_is_passed_for_its_register_alone_and_only_if_a_majority_asks() {
        let mut ballots = ballots();
        let far = NOW_MS + DAY_MS;
        let past = learn(&mut ballots, far, Some(far), Reason::Promised);
        assert_eq!(past, at(far));
        let next = fresh(&mut ballots, past);
        assert!(next > at(far) && next.is_asked());
        for asked in [None, Some(NOW_MS)] {
            assert!(learn(&mut ballots, far, asked, Reason::Horizon).is_zero());
        }
        // Other registers still use the clock, which has not been dragged forward.
        let other = fresh(&mut ballots, Ballot::ZERO);
        assert_eq!(other.time.ms(), NOW_MS);
    }

    #[test]
    fn a_clock_that_ran_ahead_and_is_right_again_gives_out_new_ballots() {
        let mut ballots = ballots();
        let before = fresh(&mut ballots, Ballot::ZERO);
        let ahead = ballots.fresh(NOW_MS + DAY_MS, Ballot::ZERO, || [7; 10]);
        // The attempt failed because our own ballot was a day ahead. The replicas only require a ballot above the present time.
        let past = learn(
            &mut ballots,
            NOW_MS + DAY_MS,
            Some(NOW_MS),
            Reason::ClockAhead,
        );
        assert!(past.is_zero());
        let after = fresh(&mut ballots, past);
        assert!(after.time.ms() <= NOW_MS + 1 && after < ahead);
        assert_ne!(after.incarnation, before.incarnation);
    }
}
