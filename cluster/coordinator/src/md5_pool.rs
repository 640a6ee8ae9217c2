//! Computes the MD5 of a process's long uploads on other threads, several uploads at once.
//!
//! An upload hands over its bytes and continues. If it has to wait, it waits only for hashing, never for another client or a
//! timer.

mod schedule;
#[cfg(test)]
mod tests;

use crate::Reservation;
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_md5::{Md5, update_together};
use ringfort_wire::blocking::spawn_blocking;
use schedule::{Schedule, StreamId};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Waker;
use tokio::runtime::Handle;

/// The uploads of a process that share threads for their MD5.
pub(super) struct Md5Pool(Mutex<Schedule>);

/// One upload's MD5 in the pool. Dropping it abandons the hash.
pub struct PooledMd5 {
    pool: Arc<Md5Pool>,
    id: StreamId,
    _memory: Reservation,
}

impl Md5Pool {
    /// Creates a pool in which all uploads together may have about `shared_bytes` waiting to be hashed.
    pub(super) fn new(shared_bytes: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Schedule::new(shared_bytes))))
    }

    /// Adds an upload to the pool. `md5` is the hash state of its bytes so far.
    pub(super) fn join(self: &Arc<Self>, md5: Md5, memory: Reservation) -> PooledMd5 {
        // An upload is hashed fastest on a thread of its own. So give each upload its own thread until half of the cores are
        // hashing, and only then let uploads share threads.
        let spread = Handle::current().metrics().num_workers() / 2;
        PooledMd5 {
            id: self.change(|schedule| schedule.open(md5, spread)),
            pool: Arc::clone(self),
            _memory: memory,
        }
    }

    /// Changes the schedule, and starts a thread if there is new work for one.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Schedule) -> T) -> T {
        let mut schedule = self.0.lock();
        let changed = change(&mut schedule);
        let needs_thread = schedule.start_thread();
        drop(schedule);
        // If there is no Tokio runtime, the process is shutting down and dropping its uploads, so no thread is needed.
        if needs_thread && Handle::try_current().is_ok() {
            let pool = Arc::clone(self);
            drop(spawn_blocking(move || pool.work()));
        }
        changed
    }

    /// Hashes batches on this thread until too few bytes are waiting. Streams join and leave between batches.
    fn work(self: &Arc<Self>) {
        let mut batch = Vec::new();
        loop {
            let woken = self.change(|schedule| schedule.exchange(&mut batch));
            woken.into_iter().for_each(Waker::wake);
            if batch.is_empty() {
                return;
            }
            let lanes = batch
                .iter_mut()
                .map(|lane| (&mut lane.md5, &lane.bytes[..]));
            let hash = AssertUnwindSafe(|| update_together(&mut Vec::from_iter(lanes)));
            if catch_unwind(hash).is_err() {
                // Hashing has panicked. Keep the thread alive for the other uploads, and reset the hashes of this batch. Their
                // uploads will then fail, because the hashes cover too few bytes.
                batch.iter_mut().for_each(|lane| lane.md5 = Md5::default());
            }
        }
    }
}

impl PooledMd5 {
    /// Appends bytes to the hash, and waits while too many are still unhashed.
    pub async fn update(&self, pieces: &[Bytes]) {
        self.pool.change(|schedule| schedule.push(self.id, pieces));
        self.until_ready().await;
    }

    /// Waits until all bytes are hashed, and returns the hash state. Returns `None` only if the pool has a bug.
    pub async fn finish(self) -> Option<Md5> {
        self.pool.change(|schedule| schedule.end(self.id));
        self.until_ready().await;
        self.pool.change(|schedule| schedule.close(self.id))
    }

    async fn until_ready(&self) {
        poll_fn(|cx| self.pool.0.lock().poll_ready(self.id, cx.waker())).await;
    }
}

impl Drop for PooledMd5 {
    fn drop(&mut self) {
        self.pool.change(|schedule| schedule.close(self.id));
    }
}
