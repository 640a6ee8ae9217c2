//! Records the progress and errors of the job whose future is being polled, much as `tracing` records events in the current span.
//!
//! Outside a job, which includes tasks that a job spawns, these functions do nothing. They log nothing either.

use parking_lot::Mutex;
use ringfort_wire::message::{JobProgress, JobState, JobStatus};
use std::fmt::Display;
use std::sync::Arc;
use tokio::time::Instant;

/// Keeps the report of a process with many disks within one message.
const ERROR_MAX_CHARS: usize = 400;

tokio::task_local! {
    pub(crate) static CURRENT: Arc<Mutex<Tracker>>;
}

/// What a job has reported.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    pub(crate) status: JobStatus,
    last_pass: Option<Instant>,
    last_error: Option<(String, Instant)>,
    has_pass_failed: bool,
}

impl Tracker {
    pub(crate) fn snapshot(&self) -> JobStatus {
        let age_s = |at: Instant| at.elapsed().as_secs();
        JobStatus {
            last_pass_s_ago: self.last_pass.map(age_s),
            last_error: self.last_error.clone().map(|(why, at)| (why, age_s(at))),
            ..self.status.clone()
        }
    }

    pub(crate) fn record_error(&mut self, error: &str) {
        self.last_error = Some((
            error.chars().take(ERROR_MAX_CHARS).collect(),
            Instant::now(),
        ));
    }

    fn enter(&mut self, state: JobState) {
        self.status.state = if self.has_pass_failed {
            JobState::Failing
        } else {
            state
        };
    }
}

fn update(change: impl FnOnce(&mut Tracker)) {
    // The only error is that no job is being polled.
    let _ = CURRENT.try_with(|tracker| change(&mut tracker.lock()));
}

/// Names the disk or bucket that the job works on from now on.
pub fn subject(subject: String) {
    update(|job| job.status.subject = Some(subject));
}

/// Says how far the current pass has got. A `unit` that begins with `bytes` is shown as a size.
pub fn progress(done: u64, total: Option<u64>, unit: &str) {
    update(|job| {
        job.status.progress = Some(JobProgress {
            done,
            total,
            unit: unit.to_owned(),
        });
        job.enter(JobState::Running);
    });
}

/// Adds to the count that [`progress`] has set.
pub fn advance(count: u64) {
    update(|job| {
        if let Some(progress) = &mut job.status.progress {
            progress.done = progress.done.saturating_add(count);
        }
        job.enter(JobState::Running);
    });
}

/// Records an error. The job counts as failing until a later pass makes progress or ends without one.
pub fn error(error: impl Display) {
    update(|job| {
        job.record_error(&error.to_string());
        job.has_pass_failed = true;
        job.enter(JobState::Failing);
    });
}

/// Ends a pass, whether or not it succeeded.
pub fn pass_finished() {
    update(|job| {
        job.status.passes += 1;
        job.last_pass = Some(Instant::now());
        job.enter(JobState::Idle);
        job.has_pass_failed = false;
    });
}
