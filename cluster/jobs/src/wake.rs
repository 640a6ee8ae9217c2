//! Lets a job sleep while others in its task work. `join!` polls all of its futures whenever one of them is woken.

use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

#[derive(Default)]
struct JobWaker {
    is_asleep: AtomicBool,
    task: AtomicWaker,
}

impl Wake for JobWaker {
    fn wake(self: Arc<Self>) {
        self.is_asleep.swap(false, Ordering::AcqRel);
        self.task.wake();
    }
}

/// Polls a job only after its own waker was called.
pub(crate) fn only_when_woken(mut job: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
    let state = Arc::new(JobWaker::default());
    let waker = Waker::from(Arc::clone(&state));
    Box::pin(poll_fn(move |context| {
        state.task.register(context.waker());
        match state.is_asleep.swap(true, Ordering::AcqRel) {
            true => Poll::Pending,
            false => job.as_mut().poll(&mut Context::from_waker(&waker)),
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn a_busy_neighbour_does_not_wake_a_job() {
        let (mut polls, mut timer) = (0, Box::pin(sleep(Duration::from_secs(60))));
        let idle = poll_fn(|context| {
            polls += 1;
            timer.as_mut().poll(context)
        });
        let busy = async {
            for _ in 0..9 {
                sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::join!(only_when_woken(Box::pin(idle)), busy);
        assert_eq!(polls, 2);
    }
}
