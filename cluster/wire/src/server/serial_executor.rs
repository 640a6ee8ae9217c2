//! Runs many short tasks in one task of the runtime, one after the other.
//!
//! The runtime spreads tasks over its threads. For a request that takes microseconds, waking a thread costs more than the work,
//! and requests that arrived together are then answered in separate writes.

use crate::blocking::with_notice_of_waits;
use async_task::{Runnable, Task};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Handle;

pub(super) struct SerialExecutor {
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    ready: VecDeque<Runnable>,
    /// Always true while a task is ready.
    has_driver: bool,
}

impl SerialExecutor {
    /// Must be called within a runtime.
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            runtime: Handle::current(),
            state: Mutex::default(),
        })
    }

    /// Starts a task, which is cancelled when its handle is dropped. If it waits for a disk, the others go on without it.
    pub(super) fn spawn(
        self: &Arc<Self>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Task<()> {
        let executor = Arc::clone(self);
        // A panic must end only its own task, not the driver.
        let builder = async_task::Builder::new().propagate_panic(true);
        let (runnable, task) = builder.spawn(|()| work, move |ready| executor.schedule(ready));
        self.schedule(runnable);
        task
    }

    fn schedule(self: &Arc<Self>, runnable: Runnable) {
        let mut state = self.state.lock();
        state.ready.push_back(runnable);
        let has_driver = std::mem::replace(&mut state.has_driver, true);
        drop(state);
        if !has_driver {
            self.start_driver();
        }
    }

    fn start_driver(self: &Arc<Self>) {
        let driver = Arc::new(Driver {
            executor: Arc::clone(self),
            is_in_charge: AtomicBool::new(true),
        });
        let waiting = Arc::clone(&driver);
        let drive = async move {
            while let Some(runnable) = driver.next() {
                runnable.run();
                tokio::task::consume_budget().await;
            }
        };
        self.runtime
            .spawn(with_notice_of_waits(move || waiting.hand_over(), drive));
    }
}

/// Runs ready tasks until none is left or one blocks the thread.
struct Driver {
    executor: Arc<SerialExecutor>,
    is_in_charge: AtomicBool,
}

impl Driver {
    fn next(&self) -> Option<Runnable> {
        if !self.is_in_charge.load(Ordering::Relaxed) {
            return None;
        }
        let mut state = self.executor.state.lock();
        let next = state.ready.pop_front();
        state.has_driver = next.is_some();
        self.is_in_charge.store(state.has_driver, Ordering::Relaxed);
        next
    }

    fn hand_over(&self) {
        if self.is_in_charge.swap(false, Ordering::Relaxed) {
            self.executor.start_driver();
        }
    }
}

impl Drop for Driver {
    /// If it is still in charge, the runtime is shutting down. Queued tasks refer to the executor, and would never be freed.
    fn drop(&mut self) {
        std::iter::from_fn(|| self.next()).for_each(drop);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::blocking::wait_in_place;
    use futures_util::future::join_all;

    #[tokio::test]
    async fn tasks_run_in_order_in_one_task_unless_cancelled_even_after_a_panic() {
        let (executor, ran) = (SerialExecutor::new(), Arc::new(Mutex::new(Vec::new())));
        let _panics = executor.spawn(async { panic!("on purpose") });
        let [first, second, third] = [1, 2, 3].map(|number| {
            let ran = Arc::clone(&ran);
            executor.spawn(async move { ran.lock().push((number, tokio::task::id())) })
        });
        drop(second);
        join_all([first, third]).await;
        let ran = ran.lock();
        assert_eq!(*ran, [(1, ran[0].1), (3, ran[0].1)]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn tasks_wait_for_the_disk_side_by_side() {
        let (executor, all) = (SerialExecutor::new(), Arc::new(std::sync::Barrier::new(5)));
        let waiting = std::iter::repeat_n(all, 5).map(|all| {
            executor.spawn(async move {
                for _ in 0..2 {
                    wait_in_place(|| all.wait());
                }
            })
        });
        join_all(waiting).await;
        assert!(executor.state.lock().ready.is_empty());
    }

    #[test]
    fn queued_tasks_are_freed_with_the_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let (executor, held) = (
            runtime.block_on(async { SerialExecutor::new() }),
            Arc::new(()),
        );
        let start = |held| executor.spawn(async move { drop(held) }).detach();
        start(Arc::clone(&held));
        drop(runtime);
        start(Arc::clone(&held));
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
