//! Spreads a number of operations over a span of time, by shortening the pauses of all clients alike.

use std::time::Duration;
use tokio::time::Instant;

/// Clients that are behind divide their pauses by this.
const HURRY: u32 = 16;

/// The operations that all clients together are to perform.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    began: Instant,
    span: Duration,
    goal: u32,
    done: u32,
}

impl Pace {
    /// `goal` operations within `span` from now.
    #[must_use]
    pub fn new(goal: u32, span: Duration) -> Self {
        let began = Instant::now();
        Self {
            began,
            span,
            goal,
            done: 0,
        }
    }

    /// Counts an operation, and returns the pause after it.
    pub(super) fn pause(&mut self, usual: Duration) -> Duration {
        self.done = self.done.saturating_add(1);
        let is_behind = self.span * self.done < self.began.elapsed().min(self.span) * self.goal;
        if is_behind { usual / HURRY } else { usual }
    }

    pub(super) const fn is_done(&self) -> bool {
        self.done >= self.goal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn clients_hurry_only_until_they_have_caught_up() {
        let second = Duration::from_secs(1);
        let mut pace = Pace::new(30, second * 10);
        tokio::time::advance(second).await;
        let pauses = [(); 3].map(|()| pace.pause(second));
        assert_eq!(pauses, [second / HURRY, second / HURRY, second]);
        tokio::time::advance(second * 60).await;
        while pace.pause(second) < second {}
        assert_eq!((pace.done, pace.is_done()), (30, true));
    }
}
