//! A rate limiter (token bucket). Callers request amounts, such as bytes, and wait in order until the rate allows them. A change
//! of the rate also applies to callers that are already waiting.
//!
//! The caller passes in the time, as elapsed since any fixed moment.

use core::time::Duration;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// An amount per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    per_second: u64,
    burst: Duration,
}

impl Rate {
    /// Creates a rate of `per_second` units per second, but at least 1. After an idle period, up to `burst` worth of units may be
    /// used at once.
    pub fn new(per_second: u64, burst: Duration) -> Self {
        Self {
            per_second: per_second.max(1),
            burst,
        }
    }

    /// Returns the amount that the rate allows in `time`, in billionths of a unit.
    fn passes_in(self, time: Duration) -> u128 {
        time.as_nanos().saturating_mul(u128::from(self.per_second))
    }
}

/// A place in the queue of a [`Meter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn(u128);

/// The state of a rate limiter. All amounts are in billionths of a unit, so that nothing is rounded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Meter {
    /// The sum of all amounts requested so far.
    taken: u128,
    /// The part of `taken` that the rate has allowed so far.
    paid: u128,
    /// When `paid` was last updated.
    at: Duration,
}

impl Meter {
    /// Queues an amount, even if it exceeds the rate. Pass the result to [`Meter::wait`] to learn how long to wait.
    pub fn take(&mut self, rate: Rate, now: Duration, amount: u64) -> Turn {
        self.pay_off(rate, now);
        let amount = u128::from(amount).saturating_mul(NANOS_PER_SECOND);
        self.taken = self.taken.saturating_add(amount);
        Turn(self.taken)
    }

    /// Returns how much longer the caller that got `turn` from `take` has to wait.
    pub fn wait(&mut self, turn: Turn, rate: Rate, now: Duration) -> Duration {
        self.pay_off(rate, now);
        let allowed = self.paid.saturating_add(rate.passes_in(rate.burst));
        let owed = turn.0.saturating_sub(allowed);
        let nanos = owed.div_ceil(u128::from(rate.per_second));
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Takes one unit if the rate allows that without waiting, and returns whether it did.
    pub fn try_take_one(&mut self, rate: Rate, now: Duration) -> bool {
        self.pay_off(rate, now);
        let owed = self.taken.saturating_sub(self.paid);
        let room = rate.passes_in(rate.burst).max(NANOS_PER_SECOND);
        let fits = owed.saturating_add(NANOS_PER_SECOND) <= room;
        if fits {
            self.taken = self.taken.saturating_add(NANOS_PER_SECOND);
        }
        fits
    }

    fn pay_off(&mut self, rate: Rate, now: Duration) {
        let passed = rate.passes_in(now.saturating_sub(self.at));
        self.paid = self.paid.saturating_add(passed).min(self.taken);
        self.at = self.at.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn rate(per_second: u64) -> Rate {
        Rate::new(per_second, SECOND)
    }

    #[test]
    fn after_a_pause_a_burst_passes_and_then_the_rate_counts() {
        let mut meter = Meter::default();
        let passed = |meter: &mut Meter, now| {
            let tries = 0..1_000;
            tries.filter(|_| meter.try_take_one(rate(10), now)).count()
        };
        assert_eq!(passed(&mut meter, SECOND), 10);
        assert_eq!(passed(&mut meter, SECOND), 0);
        assert_eq!(passed(&mut meter, SECOND + SECOND / 2), 5);
        // The burst is limited, however long the pause was.
        assert_eq!(passed(&mut meter, 1_000 * SECOND), 10);
        let steps = (1..=100).map(|step| 1_000 * SECOND + step * SECOND / 20);
        let sum: usize = steps.map(|now| passed(&mut meter, now)).sum();
        assert_eq!(sum, 50);
    }

    #[test]
    fn one_a_second_is_one_a_second() {
        let mut meter = Meter::default();
        let one = Rate::new(1, SECOND / 10);
        assert!(meter.try_take_one(one, SECOND));
        assert!(!meter.try_take_one(one, 2 * SECOND - Duration::from_nanos(1)));
        assert!(meter.try_take_one(one, 2 * SECOND));
    }

    #[test]
    fn large_amounts_wait_for_their_turn_one_after_the_other() {
        let (mut meter, rate) = (Meter::default(), rate(100));
        let first = meter.take(rate, SECOND, 100);
        let second = meter.take(rate, SECOND, 300);
        let third = meter.take(rate, SECOND, 100);
        let mut wait = |turn, now| meter.wait(turn, rate, now);
        assert_eq!(wait(first, SECOND), Duration::ZERO);
        assert_eq!(wait(second, SECOND), 3 * SECOND);
        assert_eq!(wait(third, SECOND), 4 * SECOND);
        assert_eq!(wait(third, 3 * SECOND), 2 * SECOND);
        assert_eq!(wait(third, 5 * SECOND), Duration::ZERO);
    }

    #[test]
    fn what_waits_goes_by_a_new_rate() {
        let mut meter = Meter::default();
        let turn = meter.take(rate(1), SECOND, 1_000_001);
        assert_eq!(meter.wait(turn, rate(1), SECOND), 1_000_000 * SECOND);
        assert_eq!(
            meter.wait(turn, rate(500_000), SECOND),
            SECOND * 500_001 / 500_000
        );
    }

    #[test]
    fn nothing_overflows_and_a_clock_that_steps_back_gives_nothing() {
        let mut meter = Meter::default();
        let fastest = Rate::new(u64::MAX, SECOND);
        let turn = meter.take(fastest, Duration::MAX, u64::MAX);
        assert_eq!(meter.wait(turn, fastest, Duration::ZERO), Duration::ZERO);
        let slowest = Rate::new(0, Duration::ZERO);
        assert!(meter.wait(turn, slowest, Duration::ZERO) > 1_000 * SECOND);
    }
}
