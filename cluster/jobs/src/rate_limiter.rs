//! Limits the combined bytes per second of all tasks that copy for the same purpose.

use parking_lot::Mutex;
use ringfort_ring::rate::{Meter, Rate};
use std::time::Duration;
use tokio::time::Instant;

/// How far ahead of the rate a burst after a pause may be.
const BURST: Duration = Duration::from_millis(250);

/// Limits bytes per second.
#[derive(Debug)]
pub struct RateLimiter {
    rate: Rate,
    began: Instant,
    meter: Mutex<Meter>,
}

impl RateLimiter {
    /// A limit in bytes per second, at least one.
    pub fn new(bytes_per_s: u64) -> Self {
        Self {
            rate: Rate::new(bytes_per_s, BURST),
            began: Instant::now(),
            meter: Mutex::default(),
        }
    }

    /// Takes bytes, and waits until they are within the rate.
    pub async fn take(&self, bytes: usize) {
        let wait = self.charge(self.began.elapsed(), bytes);
        tokio::time::sleep(wait).await;
    }

    /// Charges the bytes, and returns how long the caller has to wait.
    fn charge(&self, now: Duration, bytes: usize) -> Duration {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let mut meter = self.meter.lock();
        let turn = meter.take(self.rate, now, bytes);
        meter.wait(turn, self.rate, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_taken_beyond_the_burst_is_waited_for() {
        let now = Duration::from_secs(5);
        let limiter = RateLimiter::new(1_000_000);
        assert_eq!(limiter.charge(now, 250_000), Duration::ZERO);
        assert_eq!(limiter.charge(now, 500_000), Duration::from_millis(500));
        let later = now + Duration::from_secs(60);
        assert_eq!(limiter.charge(later, 100_000), Duration::ZERO);
    }
}
