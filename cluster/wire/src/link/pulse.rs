//! Shared wake-up times for periodic work.
//!
//! For an idle process, waking up costs more than the work itself. So heartbeats, pings and other periodic jobs wait for
//! multiples of their periods on the wall clock, and share wake-ups, even across processes. Nothing depends on this: if clocks
//! differ or are reset, the periods stay the same and only the sharing is lost.

use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// Finds the instants at which the wall clock shows a multiple of a period.
#[derive(Clone, Copy, Debug)]
pub struct Pulse {
    began: Instant,
    began_ms: u64,
}

impl Pulse {
    /// Starts from a wall clock that reads `now_ms`, and follows the monotonic clock from then on.
    pub fn new(now_ms: u64) -> Self {
        Self {
            began: Instant::now(),
            began_ms: now_ms,
        }
    }

    /// The first such instant after `moment`: at most `period` later.
    pub fn after(&self, moment: Instant, period: Duration) -> Instant {
        let shown = Duration::from_millis(self.began_ms) + moment.duration_since(self.began);
        let passed_ns = shown.as_nanos() % period.as_nanos().max(1);
        moment + (period - Duration::from_nanos(u64::try_from(passed_ns).unwrap_or(0)))
    }

    /// Waits for the next such instant.
    pub fn wait(&self, period: Duration) -> Sleep {
        sleep_until(self.after(Instant::now(), period))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(500);

    #[tokio::test(start_paused = true)]
    async fn jobs_that_began_at_different_moments_wake_together() {
        let began = Instant::now();
        let early = Pulse::new(7_120);
        tokio::time::advance(Duration::from_millis(200)).await;
        let (late, now) = (Pulse::new(7_320), Instant::now());
        let common = began + Duration::from_millis(380);
        assert_eq!(early.after(now, PERIOD), common);
        assert_eq!(late.after(now, PERIOD), common);
        assert_eq!(early.after(common, PERIOD), common + PERIOD);
        assert_eq!(late.after(now, PERIOD * 2), common + PERIOD);
    }
}
