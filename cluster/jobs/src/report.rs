//! Records the progress and errors of the job whose future is being polled, much as `tracing` records events in the current span.
//!
//! Outside a job, these functions do nothing. A task that a job spawns is part of it only through [`in_current_job`].

use crate::item::{Heartbeat, ItemTracker};
use parking_lot::Mutex;
use ringfort_wire::message::{JobProgress, JobState, JobStatus};
use std::fmt::Display;
use std::sync::{Arc, Weak};
use tokio::time::Instant;

/// Keeps the report of a process with many disks within one message.
const ERROR_MAX_CHARS: usize = 400;
const STALLED_LISTED_MAX: usize = 8;
/// A job keeps failing once its errors span this time, until they pause for longer than any retry waits.
const FAILING_AFTER_S: u64 = 30;
const RETRIES_WITHIN_S: u64 = 70;

/// The unit of progress that marks the status of a stalled item. [`JobStatus`] cannot gain a field or a state.
pub const STALLED_UNIT: &str = "seconds without progress";

/// The job whose error says how a process's settings conflict with the store's protections.
pub const PROTECTIONS_JOB: &str = "keep-protections";
/// The job whose error says that a start has not applied a secret. Its subject is the variable or the file.
pub const STALE_SECRET_JOB: &str = "report-stale-secret";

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
    /// The first error since a pass has succeeded, or since a long pause.
    failing_since: Option<Instant>,
    /// The items that it is working on under their leases, oldest first.
    held: Vec<Arc<ItemTracker>>,
    /// The items of its schedulers.
    items: Vec<Weak<ItemTracker>>,
}

impl Tracker {
    /// The job's status, and one more for each item that has stalled.
    pub(crate) fn snapshot(&self) -> Vec<JobStatus> {
        let age_s = |at: Instant| at.elapsed().as_secs();
        let mut job = JobStatus {
            last_pass_s_ago: self.last_pass.map(age_s),
            last_error: self.last_error.clone().map(|(why, at)| (why, age_s(at))),
            ..self.status.clone()
        };
        if let Some(item) = self.held.first() {
            job.subject = Some(item.subject.clone());
            if job.state == JobState::Idle {
                job.state = JobState::Running;
            }
        }
        let (mut stalled, now) = (Vec::new(), Instant::now());
        for item in self.items.iter().filter_map(Weak::upgrade) {
            if item.is_failing() && job.state == JobState::Idle {
                job.state = JobState::Failing;
            }
            if let Some(stall) = item.stall(now)
                && stalled.len() < STALLED_LISTED_MAX
            {
                stalled.push(JobStatus {
                    name: job.name.clone(),
                    subject: Some(item.subject.clone()),
                    state: JobState::Failing,
                    progress: Some(JobProgress {
                        done: age_s(stall.since),
                        total: None,
                        unit: STALLED_UNIT.to_owned(),
                    }),
                    last_error: Some((shorten(&stall.cause), age_s(stall.seen))),
                    ..JobStatus::default()
                });
            }
        }
        std::iter::once(job).chain(stalled).collect()
    }

    fn recent_error(&self) -> Option<&(String, Instant)> {
        let error = self.last_error.as_ref();
        error.filter(|it| it.1.elapsed().as_secs() < RETRIES_WITHIN_S)
    }

    /// See [`JobRunner::failing`](crate::JobRunner::failing).
    pub(crate) fn failing(&self) -> Option<(String, bool, String)> {
        let ((error, at), job) = (self.recent_error()?, &self.status);
        let lasts = (*at - self.failing_since?).as_secs() >= FAILING_AFTER_S;
        (lasts && job.state != JobState::Done && (self.items.is_empty() || job.restarts > 0))
            .then(|| (job.name.clone(), job.restarts > 0, error.clone()))
    }

    pub(crate) fn record_error(&mut self, error: &str) {
        let since = self.recent_error().and(self.failing_since);
        self.failing_since = since.or(Some(Instant::now()));
        self.last_error = Some((shorten(error), Instant::now()));
    }

    fn enter(&mut self, state: JobState) {
        self.status.state = if self.has_pass_failed {
            JobState::Failing
        } else {
            state
        };
    }
}

fn shorten(error: &str) -> String {
    error.chars().take(ERROR_MAX_CHARS).collect()
}

pub(crate) fn job_name() -> Option<String> {
    CURRENT.try_with(|job| job.lock().status.name.clone()).ok()
}

/// A new item, which the current job's status covers until it is dropped.
pub(crate) fn add_item(subject: String) -> Arc<ItemTracker> {
    let item = Arc::new(ItemTracker::new(subject));
    update(|job| {
        if job.items.len() == job.items.capacity() {
            job.items.retain(|it| it.strong_count() > 0);
            job.items.reserve(job.items.len());
        }
        job.items.push(Arc::downgrade(&item));
    });
    item
}

/// Shows a job as running until it is dropped.
pub(crate) struct Working(Arc<Mutex<Tracker>>, Arc<ItemTracker>);

impl Drop for Working {
    fn drop(&mut self) {
        let held = &mut self.0.lock().held;
        if let Some(at) = held.iter().position(|it| Arc::ptr_eq(it, &self.1)) {
            held.remove(at);
        }
    }
}

pub(crate) fn working() -> Option<Working> {
    let item = ItemTracker::current()?;
    let job = CURRENT.try_with(Arc::clone).ok()?;
    let mut tracker = job.lock();
    tracker.status.subject = Some(item.subject.clone());
    tracker.held.push(Arc::clone(&item));
    drop(tracker);
    Some(Working(job, item))
}

/// Lets a future report to the current job from another task.
pub fn in_current_job<F: Future>(future: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(CURRENT.try_with(Arc::clone).unwrap_or_default(), future)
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

/// Says that the current item of a shared job has advanced, which makes it healthy and resets its backoff.
pub fn note_progress() {
    if let Some(item) = ItemTracker::current() {
        *item.health.lock() = None;
    }
    Heartbeat::current().beat();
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
        job.failing_since = job.failing_since.filter(|_| job.has_pass_failed);
        job.has_pass_failed = false;
    });
}
