//! Limits how long an operation retries.
//!
//! While replicas answer, the operation retries until its deadline.
//!
//! If no majority can be reached, the operation retries only for [`NO_QUORUM_TIMEOUT`]. That is enough for a node that has just
//! restarted to reconnect. After that, an error helps the client more than waiting.

use super::Coordinator;
use ringfort_wire::timeline::Wait;
use ringfort_wire::transport::Lane;
use std::time::Duration;
use tokio::time::Instant;

/// How long an operation retries while no majority answers. This is longer than it takes to reconnect to a node.
const NO_QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// The most that one attempt over a slow network link is charged against the operation's timeout. Any further time extends the
/// deadline.
const SLOW_ATTEMPT_COST: Duration = Duration::from_secs(2);

/// What is left of an operation's time.
#[derive(Debug)]
pub(super) struct RetryBudget {
    deadline: Instant,
    /// When enough replicas last answered. Initially, when the operation began.
    answered: Instant,
    attempt_began: Instant,
    waits: u32,
}

impl RetryBudget {
    /// Creates the budget of an operation that begins now and must end by `deadline`.
    pub(super) fn until(deadline: Instant) -> Self {
        Self {
            deadline,
            answered: Instant::now(),
            attempt_began: Instant::now(),
            waits: 0,
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Awaits `wait`, without counting that time against the operation's timeout.
    pub(super) async fn excluding<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let result = wait.await;
        let waited = began.elapsed();
        self.deadline += waited;
        self.answered += waited;
        self.attempt_began += waited;
        result
    }

    /// Records that the replicas are reachable: they answered, even though the attempt failed.
    pub(super) fn note_answers(&mut self) {
        self.answered = Instant::now();
    }

    /// Whether there may be another attempt after `wait`.
    pub(super) fn allows(&self, wait: Duration) -> bool {
        self.answered.elapsed() < NO_QUORUM_TIMEOUT && Instant::now() + wait < self.deadline
    }
}

impl Coordinator {
    /// Ends an attempt, and extends the operation's deadline by the time that the attempt lost on a slow link.
    pub(super) fn end_attempt(&self, budget: &mut RetryBudget) {
        let now = Instant::now();
        let took = now - std::mem::replace(&mut budget.attempt_began, now);
        let lost = took.saturating_sub(SLOW_ATTEMPT_COST);
        // A call to a silent node ends after one call timeout. So an attempt that took more than three must have been a slow
        // transfer. Extend the deadline then, even if no link looks congested now. The congested connection may have broken
        // meanwhile.
        let was_transfer = took > 3 * self.inner.options.call_timeout;
        if !lost.is_zero() && (was_transfer || self.inner.links.is_any_congested(&Lane::ALL)) {
            budget.deadline += lost;
            budget.answered = now.min(budget.answered + lost);
        }
    }

    /// Waits before the next attempt, longer each time; returns `false` at once if no attempt is left.
    pub(super) async fn may_try_again(&self, budget: &mut RetryBudget) -> bool {
        self.end_attempt(budget);
        budget.waits = (budget.waits + 1).min(10);
        let wait_ms = 20 * u64::from(budget.waits) + self.environment().random_below(50);
        let wait = Duration::from_millis(wait_ms);
        let is_allowed = budget.allows(wait);
        if is_allowed {
            Wait::Retry.on(tokio::time::sleep(wait)).await;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    const WAIT: Duration = Duration::from_millis(100);

    fn budget() -> RetryBudget {
        RetryBudget::until(Instant::now() + Duration::from_secs(20))
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_that_is_silent_is_given_up_long_before_the_deadline() {
        let budget = budget();
        advance(Duration::from_millis(2_999)).await;
        assert!(budget.allows(WAIT));
        advance(Duration::from_millis(1)).await;
        assert!(!budget.allows(WAIT));
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_for_a_turn_costs_no_time() {
        let mut budget = budget();
        budget.excluding(advance(Duration::from_mins(1))).await;
        assert!(budget.allows(WAIT));
    }

    /// An operation gives up after 3 s without answers from the replicas. Here they answer every 2.2 s, which restarts that
    /// timer. So the operation may keep retrying until its overall deadline of 20 s.
    #[tokio::test(start_paused = true)]
    async fn replicas_that_answer_are_asked_until_the_deadline() {
        let mut budget = budget();
        for _ in 0..9 {
            advance(Duration::from_millis(2_200)).await;
            assert!(budget.allows(WAIT));
            budget.note_answers();
        }
        advance(Duration::from_millis(100)).await;
        assert!(!budget.allows(WAIT));
    }
}
