//! Work that runs to its end even if its caller goes away, and needs a task of its own only then.

use crate::transport::BoxFuture;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::runtime::Handle;

/// Runs in the task that awaits it. If dropped before it finishes, it continues in a new task.
#[must_use = "await it, or drop it: while it is only held, it does not run"]
pub struct Unstoppable<T: Send + 'static> {
    /// Absent once it has ended.
    work: Option<BoxFuture<T>>,
    runtime: Handle,
}

impl<T: Send + 'static> Unstoppable<T> {
    /// Must be called within a runtime.
    pub fn new(work: BoxFuture<T>) -> Self {
        Self {
            work: Some(work),
            runtime: Handle::current(),
        }
    }
}

impl<T: Send + 'static> Future for Unstoppable<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        // Taken out, so that work that panics is not resumed.
        let Some(mut work) = self.work.take() else {
            return Poll::Pending;
        };
        let polled = work.as_mut().poll(context);
        if polled.is_pending() {
            self.work = Some(work);
        }
        polled
    }
}

impl<T: Send + 'static> Drop for Unstoppable<T> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            self.runtime.spawn(work);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn work_that_is_awaited_runs_in_place() {
        let work = Unstoppable::new(std::future::ready(7).boxed());
        assert_eq!(work.now_or_never(), Some(7));
    }

    #[tokio::test]
    async fn work_that_is_dropped_halfway_goes_on() {
        let (resume, resumed) = oneshot::channel::<u8>();
        let (end, ended) = oneshot::channel::<u8>();
        let work = async move { end.send(resumed.await.unwrap()).unwrap() };
        assert_eq!(Unstoppable::new(work.boxed()).now_or_never(), None);
        resume.send(7).unwrap();
        assert_eq!(ended.await.unwrap(), 7);
    }
}
