//! Work that would hold up other tasks: long hashes, and whatever reads or syncs a disk.

use crate::disk_waits::{allowing_waits, count_wait, is_async_worker};
use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle};

/// Runs work to completion on a thread that may block, whether or not anyone awaits it.
///
/// On a single-threaded runtime it runs as an ordinary task instead. Only tests use such a runtime, and a simulation is
/// reproducible from its seed only if no second thread affects the order of events.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    BlockingTask {
        task: spawn_untyped(Box::new(move || Box::new(work()))),
        result: PhantomData,
    }
}

type AnyResult = Box<dyn Any + Send>;

/// Not generic, because each type of work would compile tokio's task three more times.
#[allow(
    clippy::disallowed_methods,
    reason = "the one place that hands work to other threads"
)]
fn spawn_untyped(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    let work = || allowing_waits(work);
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return tokio::spawn(async move { work() });
    }
    tokio::task::spawn_blocking(work)
}

/// The result of [`spawn_blocking`]. Dropping it does not stop the work.
pub struct BlockingTask<T> {
    task: JoinHandle<AnyResult>,
    result: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(Pin::new(&mut self.task).poll(context))?;
        Poll::Ready(Ok(*result.downcast().expect("the work returns this type")))
    }
}

/// Runs a hash or a cipher over `len` bytes: on another thread, if that takes about a millisecond or more.
pub async fn process_bytes<T: Send + 'static>(
    len: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if len < 2 << 20 {
        return work();
    }
    match spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down.
        Err(_) => std::future::pending().await,
    }
}

tokio::task_local! {
    static BEFORE_WAIT: Box<dyn Fn() + Send>;
}

/// Calls `notice` whenever `work` is about to block its thread in [`wait_in_place`].
pub(crate) fn with_notice_of_waits<F: Future>(
    notice: impl Fn() + Send + 'static,
    work: F,
) -> impl Future<Output = F::Output> {
    BEFORE_WAIT.scope(Box::new(notice), work)
}

/// Runs work that may wait for a disk on the current thread. If that is a runtime worker, its other tasks move to another thread.
pub fn wait_in_place<T>(work: impl FnOnce() -> T) -> T {
    count_wait();
    let work = || allowing_waits(work);
    match Handle::try_current().map(|handle| handle.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => {
            // An error means that this task has not asked for notice.
            let _ = BEFORE_WAIT.try_with(|notice| notice());
            tokio::task::block_in_place(work)
        }
        _ => work(),
    }
}

/// Drops the last handle of a file, which may wait for its disk. An async worker leaves that to another thread.
pub fn close_file(file: impl Send + 'static) {
    if !is_async_worker() {
        count_wait();
    } else if Handle::try_current()
        .is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
    {
        // This is rare, and may happen while the runtime shuts down its pool. If no thread starts, the file is closed here.
        let thread = std::thread::Builder::new().name("close-file".to_owned());
        if let Err(error) = thread.spawn(move || drop(file)) {
            tracing::debug!(%error, "cannot start a thread to close a file");
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::thread::{ThreadId, current};

    async fn thread_of_work() -> ThreadId {
        spawn_blocking(|| current().id()).await.unwrap()
    }

    #[tokio::test]
    async fn a_runtime_of_one_thread_stays_one() {
        assert_eq!(thread_of_work().await, current().id());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_process_gives_its_async_threads_no_such_work() {
        let task = tokio::spawn(async { (current().id(), thread_of_work().await) });
        let (own, of_work) = task.await.unwrap();
        assert_ne!(own, of_work);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn others_go_on_while_one_waits_in_place() {
        let (sender, receiver) = mpsc::channel();
        let waits = tokio::spawn(async move {
            tokio::spawn(async move { sender.send(()).unwrap() });
            wait_in_place(|| receiver.recv())
        });
        waits.await.unwrap().unwrap();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_worker_leaves_closing_a_file_to_another_thread() {
        struct File(mpsc::Sender<bool>);

        impl Drop for File {
            fn drop(&mut self) {
                self.0.send(is_async_worker()).unwrap();
            }
        }

        let (sender, is_closed_by_worker) = mpsc::channel();
        tokio::spawn(async { close_file(File(sender)) });
        assert!(!is_closed_by_worker.recv().unwrap());
    }

    #[tokio::test]
    async fn where_there_is_one_thread_it_waits() {
        assert_eq!(wait_in_place(|| current().id()), current().id());
    }
}
