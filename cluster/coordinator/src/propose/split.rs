//! Decides how long a Prepare or Accept waits after a split vote (docs/internals/design/register.md). No IO.
//!
//! A vote is split if some replicas voted for us and some for a competing writer. The last replica would decide, but it may hang.
//! A long wait does harm in two ways:
//!
//! - The promises that we hold delay other writers.
//! - A value records only its last few operations. After many other writes, we can no longer tell whether ours was applied.

use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Clock;
use ringfort_ring::register::acceptor::{Reason, Refusal};
use std::time::Duration;
use tokio::time::Instant;

/// The shortest wait for the last replica. It is well below the time for which a replica delays a competing Prepare.
const WAIT_MIN: Duration = Duration::from_millis(3);

/// The votes on one Prepare or Accept.
pub(super) struct VoteSplit {
    ballot: Ballot,
    began: Instant,
    /// The number of failed attempts so far. Each retry waits longer, so that even a distant replica is heard in the end.
    retries: u32,
    short_of_majority: usize,
    has_rival: bool,
}

impl VoteSplit {
    pub(super) fn new(ballot: Ballot, majority: usize, retries: u32, now: Instant) -> Self {
        Self {
            ballot,
            began: now,
            retries,
            short_of_majority: majority,
            has_rival: false,
        }
    }

    /// Records a vote, and returns the deadline for the remaining votes. `refusal` is `None` for a yes.
    pub(super) fn note(
        &mut self,
        refusal: Option<&Refusal>,
        now: Instant,
        deadline: Instant,
    ) -> Instant {
        // Decide whether the refusal was caused by a competing writer. If the replica has promised a ballot beyond `reach`, the
        // cause is a wrong clock instead. A quick retry would not help then, because our next ballot would be too low as well.
        let reach = self.ballot.time.plus_ms(Clock::REACH_MS);
        self.has_rival |=
            refusal.is_some_and(|it| it.reason == Reason::Promised && it.past.time <= reach);
        self.short_of_majority = self.short_of_majority.saturating_sub(1);
        if !self.has_rival || self.short_of_majority > 0 {
            return deadline;
        }
        deadline.min(now + (now - self.began).max(WAIT_MIN) * (self.retries + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::id::{Epoch, Generation};

    /// Feeds `votes` to a `VoteSplit` after 10 ms, and returns the resulting deadline in milliseconds.
    ///
    /// A vote of `None` is a yes. `Some((reason, ms))` is a refusal that demands a ballot later than the time `ms`.
    fn deadline_ms(retries: u32, votes: &[Option<(Reason, u64)>]) -> u128 {
        let began = Instant::now();
        let [now, mut deadline] = [10, 5_000].map(|ms| began + Duration::from_millis(ms));
        let mut split = VoteSplit::new(Ballot::ZERO, 2, retries, began);
        for vote in votes {
            let refusal = vote.map(|(reason, ms)| Refusal {
                reason,
                past: Ballot::last_at(Timestamp::from_ms(ms)),
                floor: Ballot::ZERO,
                bound: Timestamp::ZERO,
                epoch: Epoch(1),
                generation: Generation(0),
                clock_ms: 0,
            });
            deadline = split.note(refusal.as_ref(), now, deadline);
        }
        (deadline - began).as_millis()
    }

    #[test]
    fn only_a_rival_and_a_majority_of_votes_shorten_the_wait() {
        let rival = Some((Reason::Promised, 1));
        assert_eq!(deadline_ms(0, &[rival, None]), 20);
        assert_eq!(deadline_ms(2, &[None, rival]), 40);
        assert_eq!(deadline_ms(0, &[rival]), 5_000);
        for other in [
            None,
            Some((Reason::Promised, 60_000)),
            Some((Reason::Locked, 1)),
        ] {
            assert_eq!(deadline_ms(0, &[None, other]), 5_000);
        }
    }
}
