//! The hybrid logical clock (Kulkarni et al., 2014): wall time that never goes back and never repeats.
//!
//! A [`Timestamp`] is 48 bits of milliseconds since 1970 and 16 bits of a counter, so it compares as one integer. The clock never
//! reads the time itself: callers pass in the wall clock.

use core::fmt;
use serde::{Deserialize, Serialize};

const COUNTER_BITS: u32 = 16;
/// How far a client's clock may be from ours, either way. S3 refuses a signature whose date is further off.
pub const CLIENT_SKEW_MAX_MS: u64 = 15 * 60 * 1_000;

/// A point of hybrid time. Orders first by milliseconds, then by counter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Lower than every timestamp that a clock issues.
    pub const ZERO: Self = Self(0);
    /// Higher than every timestamp that a clock issues.
    pub const MAX: Self = Self(u64::MAX);

    /// The first timestamp of a millisecond (since 1970). Saturates in the year 10889.
    pub const fn from_ms(ms: u64) -> Self {
        if ms >> (64 - COUNTER_BITS) != 0 {
            return Self::MAX;
        }
        Self(ms << COUNTER_BITS)
    }

    /// Milliseconds since 1970.
    pub const fn ms(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// The next greater timestamp.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// This timestamp advanced by `ms` milliseconds.
    #[must_use]
    pub const fn plus_ms(self, ms: u64) -> Self {
        match Self::from_ms(ms) {
            Self(delta) => Self(self.0.saturating_add(delta)),
        }
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.ms(), self.0 & 0xffff)
    }
}

/// Issues strictly increasing timestamps.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    last: Timestamp,
}

impl Clock {
    /// How many milliseconds this clock may run ahead of the wall clock in order to follow its peers.
    ///
    /// After a restart, a disk refuses all ballots up to a time slightly in the future. If clocks are correct, this margin is
    /// enough to issue a ballot beyond that time.
    pub const REACH_MS: u64 = 1_500;

    /// Returns a new timestamp that is greater than all earlier ones from this clock, and not before `now_ms`.
    pub fn tick(&mut self, now_ms: u64) -> Timestamp {
        self.last = self.last.next().max(Timestamp::from_ms(now_ms));
        self.last
    }

    /// Moves the clock past a timestamp received from a peer.
    pub fn observe(&mut self, seen: Timestamp) {
        self.last = self.last.max(seen);
    }

    /// Resets this clock to the wall clock if it is more than [`Clock::REACH_MS`] ahead. Returns whether the clock was reset.
    /// Such a gap appears when a fast wall clock is corrected.
    ///
    /// After a reset, timestamps may repeat. A caller that needs unique timestamps must pair them with a new identifier.
    pub fn fall_back(&mut self, now_ms: u64) -> bool {
        let now = Timestamp::from_ms(now_ms);
        let is_ahead = self.last > now.plus_ms(Self::REACH_MS);
        if is_ahead {
            self.last = now;
        }
        is_ahead
    }

    /// The newest timestamp given out or observed.
    pub fn last(&self) -> Timestamp {
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_rise_when_the_wall_clock_stands_or_goes_back() {
        let mut clock = Clock::default();
        let a = clock.tick(1_000);
        let b = clock.tick(1_000);
        let c = clock.tick(10);
        assert!(a < b && b < c);
        assert_eq!(c.ms(), 1_000);
    }

    #[test]
    fn a_stamp_after_an_observation_is_greater_than_it() {
        let mut clock = Clock::default();
        clock.observe(Timestamp::from_ms(5_000));
        assert!(clock.tick(1) > Timestamp::from_ms(5_000));
    }

    #[test]
    fn stamps_go_back_only_from_out_of_reach() {
        let mut clock = Clock::default();
        let ahead = clock.tick(10_000);
        assert!(!clock.fall_back(10_000 - Clock::REACH_MS));
        assert_eq!(clock.last(), ahead);
        assert!(clock.fall_back(10_000 - Clock::REACH_MS - 1));
        assert_eq!(clock.tick(8_600).ms(), 8_600);
    }

    #[test]
    fn far_times_saturate() {
        assert_eq!(Timestamp::from_ms(u64::MAX), Timestamp::MAX);
        assert_eq!(Timestamp::MAX.next(), Timestamp::MAX);
    }
}
