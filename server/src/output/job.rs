//! Shows the log's state as a background job. Every process can list the jobs of all others, so the health report finds it there.

use super::queue::Queue;
use super::{STALL, STDERR};
use ringfort_doctor::LOG_JOB;
use ringfort_jobs::{JobRunner, report};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Limits the work while every line is dropped.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) fn start_reporting(jobs: &JobRunner, stops: &watch::Receiver<bool>) {
    if let Some(queue) = STDERR.get() {
        let jobs = jobs.for_subject("the log".to_owned());
        jobs.spawn(LOG_JOB, stops, move || run(queue));
    }
}

async fn run(queue: &Queue) {
    let mut reported = 0;
    loop {
        let status = queue.status();
        match status.failing_since {
            Some(since) => report::progress(since.elapsed().as_secs(), None, report::STALLED_UNIT),
            None => report::progress(status.dropped, None, "lines dropped"),
        }
        if status.failing_since.is_some() || status.dropped > reported {
            reported = status.dropped;
            report::error(format!("{}; log lines dropped: {reported}", status.cause));
        }
        report::pass_finished();
        // Nothing signals a stall.
        if timeout(STALL, queue.changed.notified()).await.is_ok() {
            sleep(PAUSE).await;
        }
    }
}
