//! Work that goes on when nobody waits for it any more, and costs no task as long as somebody does.

use futures_util::future::BoxFuture;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::runtime::Handle;

/// Runs in the task that awaits it. Dropped before its end, it goes on in a task of its own.
pub(super) struct ToTheEnd<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> ToTheEnd<T> {
    pub(super) fn new(work: BoxFuture<'static, T>) -> Self {
        Self(Some(work))
    }
}

impl<T: Send + 'static> Future for ToTheEnd<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        // Taken out meanwhile: work that has panicked must not go on.
        let Some(mut work) = self.0.take() else {
            return Poll::Pending;
        };
        let polled = work.as_mut().poll(cx);
        if polled.is_pending() {
            self.0 = Some(work);
        }
        polled
    }
}

impl<T: Send + 'static> Drop for ToTheEnd<T> {
    fn drop(&mut self) {
        // Without a runtime the process is ending, and every task with it.
        if let Some(work) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            drop(runtime.spawn(work));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    #[test]
    fn work_that_is_waited_for_needs_no_runtime() {
        let work = ToTheEnd::new(std::future::ready(7).boxed());
        assert_eq!(work.now_or_never(), Some(7));
    }

    #[tokio::test]
    async fn work_that_is_dropped_halfway_goes_on() {
        let (resume, resumed) = oneshot::channel::<u8>();
        let (end, ended) = oneshot::channel::<u8>();
        let work = async move { end.send(resumed.await.unwrap()).unwrap() };
        assert_eq!(ToTheEnd::new(work.boxed()).now_or_never(), None);
        resume.send(7).unwrap();
        assert_eq!(ended.await.unwrap(), 7);
    }
}
