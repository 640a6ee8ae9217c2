//! Jobs that run as long as their node. One that panics is restarted, while the others continue.
//!
//! A panic is still a bug, and is logged as one. But a node whose repairs had stopped silently would only look healthy.

use futures_util::FutureExt as _;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

/// The pause before a job's first restart.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause doubles with each panic, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Runs a job to completion, restarting it after each panic. The job's external state must tolerate it stopping at any `await`,
/// as it already must for shutdown.
pub(crate) async fn keep<F: Future<Output = ()>>(job: &'static str, begin: impl Fn() -> F) {
    let mut pause = PAUSE_MIN;
    while AssertUnwindSafe(begin()).catch_unwind().await.is_err() {
        tracing::error!(
            job,
            ?pause,
            "a background job panicked, which is a bug; it starts again after a pause"
        );
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_job_that_panics_begins_anew_beside_the_others() {
        let (begun, began) = (AtomicU32::new(0), Instant::now());
        let begin = || async {
            assert!(begun.fetch_add(1, Ordering::Relaxed) == 2, "a bug");
        };
        tokio::join!(keep("one with a bug", begin), keep("another", || async {}));
        assert_eq!(begun.load(Ordering::Relaxed), 3);
        assert_eq!(began.elapsed(), PAUSE_MIN * 3);
    }
}
