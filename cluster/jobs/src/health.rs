//! Whether this process gets anywhere with one item of a shared job. Pure.

use crate::holder::Activity;
use crate::{Backoff, Interrupted, Step};
use std::time::Duration;
use tokio::time::Instant;

/// An item is stalled once this many attempts in a row, over this long, have made no progress.
const STALLED_ATTEMPTS: u32 = 3;
const STALLED_AFTER: Duration = Duration::from_secs(300);

/// The attempts at one item since it last made progress.
#[derive(Clone, Debug)]
pub(crate) struct JobHealth {
    /// When the first of them ended.
    pub(crate) since: Instant,
    /// When the last of them ended.
    pub(crate) last_attempt: Instant,
    /// After this, another process may have got further, and the record says nothing.
    expires: Instant,
    pub(crate) failures: u32,
    pub(crate) lost_leases: u32,
    pub(crate) last_error: Option<String>,
}

impl JobHealth {
    /// The record after another attempt; `None` if the item is healthy. Waiting for another holder changes nothing.
    pub(crate) fn after(
        before: Option<Self>,
        (outcome, activity): (&Result<Step, Interrupted>, Activity),
        backoff: Backoff,
        now: Instant,
    ) -> Option<Self> {
        let before = before.filter(|it| it.is_current(now) && !activity.has_progressed);
        let error = match outcome {
            Ok(_) => return None,
            Err(Interrupted::Superseded) if !activity.has_lost_lease => return before,
            Err(Interrupted::Superseded) => None,
            Err(Interrupted::Failed(why)) => Some(why.clone()),
        };
        let before = before.as_ref();
        let count =
            |of: fn(&Self) -> u32, adds| before.map_or(0, of).saturating_add(u32::from(adds));
        Some(Self {
            since: before.map_or(now, |it| it.since),
            last_attempt: now,
            expires: now + STALLED_AFTER + backoff.max,
            failures: count(|it| it.failures, error.is_some()),
            lost_leases: count(|it| it.lost_leases, error.is_none()),
            last_error: error.or_else(|| before?.last_error.clone()),
        })
    }

    fn is_current(&self, now: Instant) -> bool {
        now < self.expires
    }

    pub(crate) fn is_stalled(&self, now: Instant) -> bool {
        self.is_current(now)
            && self.failures.saturating_add(self.lost_leases) >= STALLED_ATTEMPTS
            && self.last_attempt - self.since >= STALLED_AFTER
    }

    /// Why there is no progress.
    pub(crate) fn cause(&self) -> String {
        self.last_error.clone().unwrap_or_else(|| {
            format!(
                "it has lost its lease {} times. Before 0.4.0, a gateway with a wrong clock takes leases from the others",
                self.lost_leases
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Attempt = (Result<Step, Interrupted>, Activity);

    fn attempt(error: Option<&str>, has_progressed: bool, has_lost_lease: bool) -> Attempt {
        let interrupted = error.map_or(Interrupted::Superseded, |why| {
            Interrupted::Failed(why.to_owned())
        });
        let activity = Activity {
            has_progressed,
            has_lost_lease,
        };
        (Err(interrupted), activity)
    }

    /// Whether the item is stalled after each attempt, which are 100 s apart.
    fn stalls(attempts: &[&Attempt]) -> Vec<bool> {
        let (mut health, mut now) = (None, Instant::now());
        let after_each = attempts.iter().map(|(outcome, activity)| {
            now += Duration::from_secs(100);
            let backoff = Backoff::seconds(1, 5);
            health = JobHealth::after(health.take(), (outcome, *activity), backoff, now);
            health.as_ref().is_some_and(|it| it.is_stalled(now))
        });
        after_each.collect()
    }

    #[test]
    fn failures_and_lost_leases_stall_an_item_until_it_makes_progress() {
        let failed = attempt(Some("down"), false, false);
        let lost = attempt(None, false, true);
        let advanced = attempt(Some("down"), true, false);
        let succeeded = (Ok(Step::More), Activity::default());
        for end in [&advanced, &succeeded] {
            assert_eq!(
                stalls(&[&failed, &lost, &failed, &lost, end, &failed]),
                [false, false, false, true, false, false]
            );
        }
    }

    #[test]
    fn old_failures_do_not_count_while_another_process_works() {
        let failed = attempt(Some("down"), false, false);
        let waited = attempt(None, false, false);
        let attempts = [[&failed; 4], [&waited; 4], [&failed; 4]].concat();
        assert_eq!(stalls(&attempts)[6..9], [true, false, false]);
    }
}
