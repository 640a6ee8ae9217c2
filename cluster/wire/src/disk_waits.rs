//! Checks that no async worker waits for a disk. A process has one worker per core, so a hung disk would soon hold them all.
//!
//! Every disk call passes [`note_wait`]. It must run on a thread of its own, or inside
//! [`spawn_blocking`](crate::blocking::spawn_blocking) or [`wait_in_place`](crate::blocking::wait_in_place). The same rule holds in
//! a simulation, although it has only one thread. [`locks`](crate::locks) extends the check to locks.
//!
//! The checks are [invariants](mod@ringfort_ring::invariant), so only tests evaluate them. They fail even if the disk is fast.

use ringfort_ring::invariant;
use std::cell::Cell;

thread_local! {
    static MAY_WAIT: Cell<bool> = const { Cell::new(false) };
    static WAITS: Cell<u64> = const { Cell::new(0) };
}

/// Whether other tasks would stop if this thread waited. The future in `block_on`, such as a process's start-up, is not a task.
pub fn is_async_worker() -> bool {
    !MAY_WAIT.get() && tokio::task::try_id().is_some()
}

/// Declares that this thread is about to wait for a disk.
#[track_caller]
pub fn note_wait() {
    invariant!(!is_async_worker(), "an async worker waits for a disk");
    count_wait();
}

pub(crate) fn count_wait() {
    WAITS.set(WAITS.get() + 1);
}

/// How often this thread has waited for a disk.
pub(crate) fn waits() -> u64 {
    WAITS.get()
}

/// Lets `work` wait for a disk. The caller must have made sure that no other task needs this thread.
pub fn allowing_waits<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(bool);

    impl Drop for Restore {
        fn drop(&mut self) {
            MAY_WAIT.set(self.0);
        }
    }

    let _restore = Restore(MAY_WAIT.replace(true));
    work()
}
