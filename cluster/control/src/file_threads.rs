//! Limits the threads that wait for a process's own files. Callers give up and try again, so on a hung disk they would otherwise
//! use up all threads.

use ringfort_wire::blocking::spawn_blocking;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinError;

const THREADS_MAX: usize = 16;

/// Clones share one limit.
#[derive(Clone, Debug)]
pub(crate) struct FileThreads(Arc<Semaphore>);

impl Default for FileThreads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(THREADS_MAX)))
    }
}

impl FileThreads {
    /// Runs work on another thread. Once it has started, it completes even if the caller leaves.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        // The semaphore is never closed.
        let permit = Arc::clone(&self.0).acquire_owned().await;
        let task = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        task.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn callers_that_give_up_leave_a_bounded_amount_of_work() {
        let (threads, started) = (FileThreads::default(), Arc::new(()));
        for _ in 0..2 * THREADS_MAX {
            let held = Arc::clone(&started);
            assert!(threads.run(move || drop(held)).now_or_never().is_none());
        }
        assert_eq!(Arc::strong_count(&started), 1 + THREADS_MAX);
    }
}
