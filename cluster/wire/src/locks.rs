//! Locks for crates that use disks, and for state that every request reads. They add one check to those of
//! [`disk_waits`](crate::disk_waits).
//!
//! A lock may be taken by async workers, or held while a thread waits for a disk, but never both. In tests, each lock remembers
//! which of the two has happened to it. So a test fails even if the two happen minutes apart, and nothing ever has to wait.

use crate::disk_waits::{count_wait, is_async_worker, waits};
use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};
use parking_lot::WaitTimeoutResult;
use ringfort_ring::invariant;
use std::ops::{Deref, DerefMut};
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

const AWAITED_BY_WORKER: u8 = 1;
const HELD_ACROSS_IO: u8 = 2;

/// What has happened to one lock.
#[derive(Debug, Default)]
struct History(AtomicU8);

impl History {
    /// Takes the lock with `take`, which may wait.
    #[inline]
    fn wait_for<G>(&self, take: impl FnOnce() -> G) -> Guard<'_, G> {
        if invariant::are_enabled() {
            self.note_wait();
        }
        self.guard(take())
    }

    fn note_wait(&self) {
        if is_async_worker() {
            self.add(AWAITED_BY_WORKER);
        }
        // Waiting for such a lock is waiting for the disk, so it counts against the other locks that this thread holds.
        if self.0.load(Ordering::Relaxed) & HELD_ACROSS_IO != 0 {
            count_wait();
        }
    }

    #[inline]
    fn guard<G>(&self, inner: G) -> Guard<'_, G> {
        Guard {
            inner,
            history: self,
            waits_before: invariant::are_enabled().then(waits),
        }
    }

    fn add(&self, event: u8) {
        let before = self.0.fetch_or(event, Ordering::Relaxed);
        // Fail only once, because the unwinding may take this lock again.
        let completes_both = before ^ event == AWAITED_BY_WORKER | HELD_ACROSS_IO;
        invariant!(
            !completes_both || std::thread::panicking(),
            "an async worker takes a lock that is held across a disk call"
        );
    }
}

/// Holds a lock until it is dropped.
#[must_use = "dropping it releases the lock"]
pub struct Guard<'a, G> {
    inner: G,
    history: &'a History,
    /// The thread's count of waits when it got the lock. Is `None` outside tests.
    waits_before: Option<u64>,
}

/// Holds a [`Mutex`].
pub type MutexGuard<'a, T> = Guard<'a, parking_lot::MutexGuard<'a, T>>;
/// Holds a [`RwLock`] for reading.
pub type RwLockReadGuard<'a, T> = Guard<'a, ShardedLockReadGuard<'a, T>>;

impl<G: Deref> Deref for Guard<'_, G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.inner
    }
}

impl<G: DerefMut> DerefMut for Guard<'_, G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.inner
    }
}

impl<G> Drop for Guard<'_, G> {
    #[inline]
    fn drop(&mut self) {
        if self.waits_before.is_some_and(|before| before != waits()) {
            self.history.add(HELD_ACROSS_IO);
        }
    }
}

/// A checked [`parking_lot::Mutex`].
#[derive(Debug, Default)]
pub struct Mutex<T>(parking_lot::Mutex<T>, History);

#[allow(missing_docs, reason = "as in parking_lot")]
impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value), History(AtomicU8::new(0)))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.1.wait_for(|| self.0.lock())
    }

    /// Never waits, so an async worker may call it on any lock.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        Some(self.1.guard(self.0.try_lock()?))
    }

    pub fn is_locked(&self) -> bool {
        self.0.is_locked()
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner()
    }
}

/// A lock for state that is read far more often than written. Threads read through different shards, so that they do not fight
/// over one cache line. A writer takes all eight shards, and the lock needs 1 KiB. As in `parking_lot`, a panic poisons nothing.
///
/// For the check, reading counts like writing, because a queued writer makes one reader wait for another.
#[derive(Debug, Default)]
pub struct RwLock<T>(ShardedLock<T>, History);

#[allow(missing_docs, reason = "as in parking_lot")]
impl<T> RwLock<T> {
    pub fn new(value: T) -> Self {
        Self(ShardedLock::new(value), History::default())
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.1
            .wait_for(|| self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn write(&self) -> Guard<'_, ShardedLockWriteGuard<'_, T>> {
        self.1
            .wait_for(|| self.0.write().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A [`parking_lot::Condvar`] for a checked [`Mutex`].
#[derive(Debug, Default)]
pub struct Condvar(parking_lot::Condvar);

#[allow(missing_docs, reason = "as in parking_lot")]
impl Condvar {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn notify_one(&self) {
        self.0.notify_one();
    }

    pub fn notify_all(&self) {
        self.0.notify_all();
    }

    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.0.wait(&mut guard.inner);
    }

    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, limit: Duration) -> WaitTimeoutResult {
        self.0.wait_for(&mut guard.inner, limit)
    }

    pub fn wait_while<T>(&self, guard: &mut MutexGuard<'_, T>, holds: impl FnMut(&mut T) -> bool) {
        self.0.wait_while(&mut guard.inner, holds);
    }

    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        holds: impl FnMut(&mut T) -> bool,
        limit: Duration,
    ) {
        self.0.wait_while_for(&mut guard.inner, holds, limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blocking::wait_in_place;
    use crate::disk_waits::note_wait;

    type Step = fn(&Mutex<()>, &RwLock<()>);

    const TAKE: Step = |mutex, _| drop(mutex.lock());
    const TRY: Step = |mutex, _| drop(mutex.try_lock());
    const READ: Step = |_, shared| drop(shared.read());
    const HOLD_ACROSS_IO: Step = |mutex, _| {
        wait_in_place(|| {
            let _held = mutex.lock();
            note_wait();
        });
    };
    const NEST: Step = |mutex, shared| wait_in_place(|| drop((shared.read(), mutex.lock())));

    /// Whether a task can take these steps with two new locks.
    async fn passes(steps: &[Step]) -> bool {
        invariant::enable();
        let steps = steps.to_vec();
        let task = tokio::spawn(async move {
            let (mutex, shared) = (Mutex::default(), RwLock::default());
            for step in steps {
                step(&mutex, &shared);
            }
        });
        task.await.is_ok()
    }

    #[test]
    fn a_writer_that_panics_leaves_the_lock_usable() {
        let lock = RwLock::new(1);
        let write = || {
            let mut value = lock.write();
            *value = 2;
            panic!("in a writer");
        };
        std::thread::scope(|scope| assert!(scope.spawn(write).join().is_err()));
        *lock.write() += 1;
        assert_eq!(*lock.read(), 3);
    }

    #[tokio::test]
    async fn a_task_calls_a_disk_only_where_it_may_wait() {
        assert!(passes(&[HOLD_ACROSS_IO]).await);
        assert!(!passes(&[HOLD_ACROSS_IO, |_, _| note_wait()]).await);
    }

    #[tokio::test]
    async fn a_task_takes_no_lock_that_is_ever_held_across_io() {
        assert!(passes(&[TAKE, NEST, READ]).await);
        assert!(passes(&[HOLD_ACROSS_IO, TRY, READ]).await);
        assert!(!passes(&[HOLD_ACROSS_IO, TAKE]).await);
        assert!(!passes(&[TAKE, HOLD_ACROSS_IO]).await);
        assert!(!passes(&[HOLD_ACROSS_IO, NEST, READ]).await);
    }
}
