//! Supervises the jobs of one process. A job that panics is restarted, while the others continue.
//!
//! A panic is still a bug, and is logged as one. But a node whose repairs had stopped silently would only look healthy.

use crate::Backoff;
use crate::report::{CURRENT, Tracker};
use crate::wake::only_when_woken;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_ring::id::NodeId;
use ringfort_wire::message::{JobState, JobStatus};
use ringfort_wire::task::spawn_boxed;
use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::sync::watch;

const RESTART_BACKOFF: Backoff = Backoff::seconds(1, 60);

/// Runs and lists jobs. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct JobRunner {
    jobs: Arc<Mutex<Vec<Arc<Mutex<Tracker>>>>>,
    node: Option<NodeId>,
    subject: Option<String>,
}

impl JobRunner {
    /// A clone whose jobs belong to one of the process's nodes.
    #[must_use]
    pub fn for_node(&self, node: NodeId) -> Self {
        Self {
            node: Some(node),
            ..self.clone()
        }
    }

    /// A clone whose jobs work on `subject`, such as a disk.
    #[must_use]
    pub fn for_subject(&self, subject: String) -> Self {
        Self {
            subject: Some(subject),
            ..self.clone()
        }
    }

    /// Lists a job, and returns a future that runs it to completion. `start` is called again after each panic. The job's state must
    /// tolerate it stopping at any `await`, as it already must for shutdown.
    pub fn supervise<'a, F: Future<Output = ()> + Send + 'a>(
        &self,
        name: &'static str,
        start: impl Fn() -> F + Send + 'a,
    ) -> BoxFuture<'a, ()> {
        let mut tracker = Tracker::default();
        tracker.status = JobStatus {
            name: name.to_owned(),
            node: self.node,
            subject: self.subject.clone(),
            ..JobStatus::default()
        };
        let tracker = Arc::new(Mutex::new(tracker));
        self.jobs.lock().push(Arc::clone(&tracker));
        let job = restart_on_panic(name, tracker, Box::new(move || start().boxed()));
        only_when_woken(job)
    }

    /// [Supervises](Self::supervise) a job in a task of its own, until `shutdown` turns true or its sender is dropped.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &'static str,
        shutdown: &watch::Receiver<bool>,
        start: impl Fn() -> F + Send + 'static,
    ) {
        let (job, mut shutdown) = (self.supervise(name, start), shutdown.clone());
        spawn_boxed(async move {
            tokio::select! {
                biased;
                _ = shutdown.wait_for(|is_over| *is_over) => {}
                () = job => {}
            }
        });
    }

    /// Takes over the jobs of a runner that was needed before this one existed.
    pub fn adopt(&self, earlier: &Self) {
        let jobs = std::mem::take(&mut *earlier.jobs.lock());
        self.jobs.lock().extend(jobs);
    }

    /// The jobs that keep failing: each one's name, whether it has panicked, and its last error. Shared jobs stall by item instead.
    pub fn failing(&self) -> Vec<(String, bool, String)> {
        let jobs = self.jobs.lock();
        jobs.iter().filter_map(|job| job.lock().failing()).collect()
    }

    /// The status of every job, in the order of their starts.
    pub fn statuses(&self) -> Vec<JobStatus> {
        self.jobs
            .lock()
            .iter()
            .flat_map(|job| job.lock().snapshot())
            .collect()
    }
}

fn restart_on_panic<'a>(
    job: &'static str,
    tracker: Arc<Mutex<Tracker>>,
    start: Box<dyn Fn() -> BoxFuture<'a, ()> + Send + 'a>,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        for panics in 0.. {
            let run = CURRENT.scope(Arc::clone(&tracker), start());
            let Err(panic) = AssertUnwindSafe(run).catch_unwind().await else {
                tracker.lock().status.state = JobState::Done;
                return;
            };
            let pause = RESTART_BACKOFF.pause(panics);
            tracing::error!(
                job,
                ?pause,
                "a background job panicked, which is a bug; it starts again after a pause"
            );
            record_panic(&mut tracker.lock(), panic.as_ref());
            tokio::time::sleep(pause).await;
            tracker.lock().status.state = JobState::Idle;
        }
    })
}

fn record_panic(tracker: &mut Tracker, panic: &(dyn Any + Send)) {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
    tracker.record_error(&format!("panicked: {}", message.unwrap_or("no message")));
    tracker.status.restarts += 1;
    tracker.status.state = JobState::Restarting;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_job_that_panics_restarts_beside_the_others() {
        let (runner, starts, began) = (JobRunner::default(), AtomicU32::new(0), Instant::now());
        let buggy = || async {
            assert!(starts.fetch_add(1, Ordering::Relaxed) == 2, "a bug");
        };
        let other = || async {
            tokio::time::sleep(RESTART_BACKOFF.first / 2).await;
            assert_eq!(runner.statuses()[0].state, JobState::Restarting);
        };
        tokio::join!(
            runner.supervise("buggy", buggy),
            runner.supervise("other", other)
        );
        assert_eq!(began.elapsed(), RESTART_BACKOFF.first * 3);
        let jobs = runner.statuses();
        assert_eq!((jobs[0].restarts, jobs[0].state), (2, JobState::Done));
        assert_eq!(jobs[0].last_error, Some(("panicked: a bug".to_owned(), 2)));
        assert_eq!(jobs[1].last_error, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_keeps_failing_only_while_its_errors_repeat() {
        let runner = JobRunner::default();
        let job = || async {
            for (pause_s, fails, count) in [
                (0, true, 0),
                (99, true, 0),
                (29, true, 0),
                (1, true, 1),
                (1, false, 0),
                (1, true, 0),
            ] {
                tokio::time::sleep(std::time::Duration::from_secs(pause_s)).await;
                if fails {
                    report::error("no space");
                }
                report::pass_finished();
                if runner.failing().len() != count {
                    return;
                }
            }
            report::subject("all as expected".to_owned());
        };
        runner.supervise("job", job).await;
        assert!(runner.statuses()[0].subject.is_some(), "{runner:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_is_failing_until_a_later_pass_succeeds() {
        use JobState::{Failing, Idle, Running};
        let (runner, states) = (JobRunner::default(), Mutex::new(Vec::new()));
        let reports: [fn(); 5] = [
            || report::progress(1, Some(9), "rows"),
            || report::error("no quorum"),
            || report::advance(2),
            report::pass_finished,
            report::pass_finished,
        ];
        let job = || async {
            for report in reports {
                report();
                states.lock().push(runner.statuses()[0].state);
            }
        };
        runner.supervise("job", job).await;
        report::error("outside any job");
        assert_eq!(*states.lock(), [Running, Failing, Failing, Failing, Idle]);
        let job = runner.statuses().remove(0);
        assert_eq!(job.progress.map(|it| it.done), Some(3));
        assert_eq!(job.last_error, Some(("no quorum".to_owned(), 0)));
    }
}
