//! The runtime on which servers and commands run.

use std::io;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// A hung disk holds up to 200 threads, and a hung controller takes all its disks with it. Threads start on demand.
const BLOCKING_THREADS_MAX: usize = 8_192;
/// Idle threads get work in turn, so with tokio's 10 s even a light load keeps all the threads of the largest burst. The allocator
/// holds several MiB for each.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(100);
/// How long work may wait for a thread while the system refuses new ones.
const RESERVE_TURN: Duration = Duration::from_secs(1);

pub(crate) fn build() -> io::Result<Runtime> {
    // For tests of real processes. A violated invariant panics.
    if std::env::var_os("RINGFORT_CHECK_INVARIANTS").is_some_and(|it| it == "1") {
        ringfort_ring::invariant::enable();
    }
    let runtime = Builder::new_multi_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .build()?;
    runtime.block_on(async { reserve_thread() });
    Ok(runtime)
}

/// Keeps one blocking thread alive. With none, tokio panics if the system refuses a new one, as it does at a limit of processes.
/// With one, it queues the work, and this thread takes it between its turns.
fn reserve_thread() {
    drop(ringfort_wire::blocking::spawn_blocking(|| {
        std::thread::sleep(RESERVE_TURN);
        reserve_thread();
    }));
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::sync::{Arc, Barrier};

    const BURST: usize = 64;

    thread_local! {
        /// Dropped when its thread ends.
        static MEMBERSHIP: Cell<Option<Arc<Barrier>>> = const { Cell::new(None) };
    }

    #[test]
    fn a_light_load_does_not_keep_the_threads_of_a_burst() {
        let (runtime, burst) = (build().unwrap(), Arc::new(Barrier::new(BURST + 1)));
        for _ in 0..BURST {
            let burst = Arc::clone(&burst);
            runtime.spawn_blocking(move || {
                burst.wait();
                MEMBERSHIP.set(Some(burst));
            });
        }
        burst.wait();
        // The pause sets the load: 50 tasks a second. A slower machine only lets more threads end.
        let has_shrunk = (0..1_000).any(|_| {
            runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
            std::thread::sleep(Duration::from_millis(20));
            Arc::strong_count(&burst) < BURST / 4
        });
        assert!(
            has_shrunk,
            "{} threads are left",
            Arc::strong_count(&burst) - 1
        );
    }
}
