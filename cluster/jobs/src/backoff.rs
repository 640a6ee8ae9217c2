//! Exponential backoff. Pure.

use std::time::Duration;

/// Pauses that double with each failure in a row.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The pause after the first failure.
    pub first: Duration,
    /// The longest pause.
    pub max: Duration,
}

impl Backoff {
    /// Pauses from `first_s` to `max_s` seconds.
    pub const fn seconds(first_s: u64, max_s: u64) -> Self {
        Self {
            first: Duration::from_secs(first_s),
            max: Duration::from_secs(max_s),
        }
    }

    /// The pause after a failure that follows `earlier_failures` others.
    pub fn pause(self, earlier_failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(earlier_failures);
        self.first.saturating_mul(factor).min(self.max)
    }

    /// The same pause in milliseconds, for a stored record.
    pub fn pause_ms(self, earlier_failures: u32) -> u64 {
        u64::try_from(self.pause(earlier_failures).as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let pauses = [0, 1, 3, 4, u32::MAX].map(|it| Backoff::seconds(5, 60).pause_ms(it));
        assert_eq!(pauses, [5_000, 10_000, 40_000, 60_000, 60_000]);
    }
}
