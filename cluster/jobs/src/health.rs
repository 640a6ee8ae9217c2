//! Whether this process gets anywhere with one item of a shared job. Pure.

use crate::{Backoff, Interrupted, Step};
use std::time::Duration;
use tokio::time::Instant;

/// An item is stalled once this many attempts in a row, over this long, have made no progress.
const STALLED_ATTEMPTS: u32 = 3;
const STALLED_AFTER: Duration = Duration::from_secs(300);
/// How long an attempt may take to fail. Clients of other stores retry for this long.
const ATTEMPT_MAX: Duration = Duration::from_secs(150);

/// The attempts at one item since it last made progress.
#[derive(Clone, Debug)]
pub(crate) struct JobHealth {
    /// When the first of them ended.
    pub(crate) since: Instant,
    /// When the last of them ended.
    pub(crate) last_attempt: Instant,
    /// Without another attempt by this time, the record says nothing: the work may be going well, here or in another process.
    expires: Instant,
    pub(crate) failures: u32,
    pub(crate) lost_leases: u32,
    pub(crate) last_error: Option<String>,
}

impl JobHealth {
    /// The record after another attempt; `None` if the item is healthy. Waiting for another holder changes nothing.
    pub(crate) fn after(
        before: Option<Self>,
        (outcome, has_lost_lease): (&Result<Step, Interrupted>, bool),
        backoff: Backoff,
        now: Instant,
    ) -> Option<Self> {
        let before = before.filter(|it| now < it.expires);
        let error = match outcome {
            Ok(_) => return None,
            Err(Interrupted::Superseded) if !has_lost_lease => return before,
            Err(Interrupted::Superseded) => None,
            Err(Interrupted::Failed(why)) => Some(why.clone()),
        };
        let before = before.as_ref();
        let count =
            |of: fn(&Self) -> u32, adds| before.map_or(0, of).saturating_add(u32::from(adds));
        Some(Self {
            since: before.map_or(now, |it| it.since),
            last_attempt: now,
            expires: now + backoff.max + ATTEMPT_MAX,
            failures: count(|it| it.failures, error.is_some()),
            lost_leases: count(|it| it.lost_leases, error.is_none()),
            last_error: error.or_else(|| before?.last_error.clone()),
        })
    }

    pub(crate) fn is_stalled(&self, now: Instant) -> bool {
        now < self.expires
            && self.failures.saturating_add(self.lost_leases) >= STALLED_ATTEMPTS
            && self.last_attempt - self.since >= STALLED_AFTER
    }

    /// Why there is no progress.
    pub(crate) fn cause(&self) -> String {
        self.last_error
            .clone()
            .unwrap_or_else(|| format!("it has lost its lease {} times", self.lost_leases))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Attempt = (Result<Step, Interrupted>, bool);

    const FAILED: Attempt = (Err(Interrupted::Failed(String::new())), false);
    const LOST: Attempt = (Err(Interrupted::Superseded), true);
    const WAITED: Attempt = (Err(Interrupted::Superseded), false);
    const SUCCEEDED: Attempt = (Ok(Step::More), false);

    /// The attempts are 100 s apart. Returns the indexes of those after which the item is stalled.
    fn stalls(attempts: &[Attempt]) -> Vec<usize> {
        let (mut health, mut now) = (None, Instant::now());
        let is_stalled_after = |index: &usize| {
            let (outcome, has_lost_lease) = &attempts[*index];
            now += Duration::from_secs(100);
            let backoff = Backoff::seconds(1, 5);
            health = JobHealth::after(health.take(), (outcome, *has_lost_lease), backoff, now);
            health.as_ref().is_some_and(|it| it.is_stalled(now))
        };
        (0..attempts.len()).filter(is_stalled_after).collect()
    }

    #[test]
    fn failures_and_lost_leases_stall_an_item_until_it_succeeds() {
        assert_eq!(
            stalls(&[FAILED, LOST, FAILED, LOST, SUCCEEDED, FAILED]),
            [3]
        );
    }

    #[test]
    fn old_failures_do_not_count_while_another_process_works() {
        assert_eq!(
            stalls(&[FAILED, FAILED, FAILED, FAILED, WAITED, WAITED, FAILED]),
            [3, 4]
        );
    }
}
