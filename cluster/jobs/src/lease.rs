//! Who may work on a shared job. Pure.
//!
//! A lease only avoids duplicate work. Processes pause, so a job must be safe when two of them run it at once.
//!
//! No process trusts a lease's date: two gateways whose clocks differ would take the job from each other, and no long step would
//! end. Each renewal changes the stored lease. Another process takes over once it has seen the same value for the lease's length,
//! on its own monotonic clock.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;

/// A lease as it is stored. The default is free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// Who took it last.
    pub holder: [u8; 16],
    /// When it expires by its holder's clock, in milliseconds since 1970; 0 once it is released.
    pub until_ms: u64,
}

/// How long a job's leases last.
#[derive(Clone, Copy, Debug)]
pub struct LeaseTerms {
    /// How long others wait for a holder that has stopped renewing.
    pub length: Duration,
    /// How often the holder renews.
    pub renew_every: Duration,
}

impl LeaseTerms {
    /// A lease of this length, which is renewed four times in it.
    pub fn lasting(length: Duration) -> Self {
        Self {
            length,
            renew_every: length / 4,
        }
    }
}

/// One process's view of one lease.
#[derive(Debug)]
pub(crate) struct Claimant {
    pub(crate) id: [u8; 16],
    length: Duration,
    /// The lease of another holder, and when it runs out unless it changes.
    observed: Option<(Lease, Instant)>,
    issued_until_ms: u64,
}

impl Claimant {
    pub(crate) const fn new(id: [u8; 16], length: Duration) -> Self {
        Self {
            id,
            length,
            observed: None,
            issued_until_ms: 0,
        }
    }

    /// Notes the stored lease. If its value is new, it runs out at `expires`.
    pub(crate) fn observe(&mut self, stored: Lease, expires: Instant) {
        if stored.until_ms == 0 || stored.holder == self.id {
            self.observed = None;
        } else if self.observed.is_none_or(|(seen, _)| seen != stored) {
            self.observed = Some((stored, expires));
        }
    }

    /// How long the observed lease must still stay unchanged. `None`: nobody else holds it.
    pub(crate) fn remaining(&self, now: Instant) -> Option<Duration> {
        let (_, expires) = self.observed?;
        Some(expires.saturating_duration_since(now))
    }

    /// A lease that begins now. It differs from the last one, even if the wall clock stands still.
    pub(crate) fn issue(&mut self, now_ms: u64) -> Lease {
        let length_ms = u64::try_from(self.length.as_millis()).unwrap_or(u64::MAX);
        let until_ms = now_ms.saturating_add(length_ms);
        self.issued_until_ms = until_ms.saturating_add(u64::from(until_ms == self.issued_until_ms));
        Lease {
            holder: self.id,
            until_ms: self.issued_until_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(10);

    #[test]
    fn only_a_lease_that_stays_unchanged_runs_out_whatever_its_date() {
        for holders_clock_ms in [1, 1_000_000, u64::MAX / 2] {
            let mut holder = Claimant::new([1; 16], LENGTH);
            let mut other = Claimant::new([2; 16], LENGTH);
            let (mut now, mut lease) = (Instant::now(), Lease::default());
            for _ in 0..5 {
                now += LENGTH * 2;
                lease = holder.issue(holders_clock_ms);
                other.observe(lease, now + LENGTH);
                assert_eq!(other.remaining(now), Some(LENGTH));
            }
            other.observe(lease, now + LENGTH / 2 + LENGTH);
            assert_eq!(other.remaining(now + LENGTH / 2), Some(LENGTH / 2));
            assert_eq!(other.remaining(now + LENGTH), Some(Duration::ZERO));
        }
    }

    #[test]
    fn its_own_lease_and_a_released_one_are_free_at_once() {
        let (mut claimant, now) = (Claimant::new([1; 16], LENGTH), Instant::now());
        let released = Lease {
            holder: [2; 16],
            until_ms: 0,
        };
        for lease in [claimant.issue(5_000), released, Lease::default()] {
            claimant.observe(lease, now + LENGTH);
            assert_eq!(claimant.remaining(now), None);
        }
    }

    #[test]
    fn a_lease_has_the_date_that_earlier_releases_go_by() {
        assert_eq!(Claimant::new([1; 16], LENGTH).issue(5_000).until_ms, 15_000);
    }
}
