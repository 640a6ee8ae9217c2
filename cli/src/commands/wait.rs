//! The one driver for commands that wait. It owns the pace of polling, the patience with outages and blocked work, and the display.
//!
//! A command supplies a request for its status, and a pure function from that status to a [`Verdict`]. The driver writes only to
//! standard error: the command prints its own report afterwards.

pub(super) mod display;
#[cfg(test)]
mod tests;

use crate::failure::Failure;
use display::ProgressDisplay;
use ringfort_admin_api::client::AdminError;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Short, because clients wait while `import finish` does.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(100);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(2);
/// For how long a command that has begun outlasts an outage of the admin API.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const OUTAGE_PAUSE: Duration = Duration::from_millis(500);

/// What a status means for the wait.
pub(super) enum Verdict<T> {
    /// The work goes on, for however long it takes.
    Waiting(Progress),
    /// Something holds the work up, and may pass.
    Blocked {
        progress: Progress,
        /// For how long the work may stay blocked. A change of [`Progress::left`] starts this time again.
        patience: Duration,
        /// How the wait ends after that. `Ok` is for a command that prints its report before it fails.
        outcome: Result<T, Failure>,
    },
    Done(T),
    Failed(Failure),
}

/// How far the work is.
#[derive(Default)]
pub(super) struct Progress {
    /// One line for people.
    pub(super) summary: String,
    /// The work that is left, in any unit, if it can be counted.
    pub(super) left: Option<u64>,
    /// Errors that the work has met. Each is printed once.
    pub(super) errors: Vec<String>,
}

impl Progress {
    pub(super) fn new(summary: impl Into<String>) -> Self {
        Self {
            summary: summary.into(),
            ..Self::default()
        }
    }

    pub(super) fn with_left(mut self, left: u64) -> Self {
        self.left = Some(left);
        self
    }

    pub(super) fn with_errors(mut self, errors: impl IntoIterator<Item = String>) -> Self {
        self.errors.extend(errors);
        self
    }
}

/// Polls until `assess` ends the wait. `first` is a status that the command already has.
pub(super) async fn until<S, T, F: Future<Output = Result<S, AdminError>>>(
    is_json: bool,
    mut first: Option<S>,
    request: impl Fn() -> F,
    mut assess: impl FnMut(S) -> Verdict<T>,
) -> Result<T, Failure> {
    let mut display = ProgressDisplay::new(is_json)?;
    let began = Instant::now();
    let mut unblocked_at = began;
    let mut left = None;
    loop {
        let status = match first.take() {
            Some(status) => status,
            None => outlast(OUTAGE_MAX, &request, |_| display.show_outage()).await?,
        };
        let (progress, limit) = match assess(status) {
            Verdict::Waiting(progress) => (progress, None),
            Verdict::Blocked {
                progress,
                patience,
                outcome,
            } => (progress, Some((patience, outcome))),
            Verdict::Done(report) => return Ok(report),
            Verdict::Failed(failure) => return Err(failure),
        };
        let has_advanced = progress.left.is_some() && progress.left != left;
        left = progress.left.or(left);
        match limit.filter(|_| !has_advanced) {
            Some((patience, outcome)) if unblocked_at.elapsed() >= patience => return outcome,
            Some(_) => {}
            None => unblocked_at = Instant::now(),
        }
        display.show(&progress, has_advanced);
        sleep(poll_pause(began.elapsed())).await;
    }
}

/// A short wait ends promptly, and a long one costs the cluster little.
fn poll_pause(waited: Duration) -> Duration {
    (waited / 20).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX)
}

/// Repeats a request while the admin API is briefly away. The request must be safe to repeat.
pub(super) async fn retry_outages<T, F: Future<Output = Result<T, AdminError>>>(
    request: impl Fn() -> F,
) -> Result<T, Failure> {
    let answer = outlast(OUTAGE_MAX, request, |_| ()).await;
    answer.map_err(Failure::from)
}

/// Repeats a request during an outage of up to `limit`. `announce` gets the outage's first error.
pub(super) async fn outlast<T, F: Future<Output = Result<T, AdminError>>>(
    limit: Duration,
    request: impl Fn() -> F,
    announce: impl FnOnce(&AdminError),
) -> Result<T, AdminError> {
    let began = Instant::now();
    let mut announce = Some(announce);
    loop {
        match request().await {
            Err(error) if is_outage(&error) && began.elapsed() < limit => {
                if let Some(announce) = announce.take() {
                    announce(&error);
                }
            }
            answer => return answer,
        }
        sleep(OUTAGE_PAUSE).await;
    }
}

fn is_outage(error: &AdminError) -> bool {
    matches!(
        error,
        AdminError::Unreachable { .. } | AdminError::Refused { status: 503, .. }
    )
}
