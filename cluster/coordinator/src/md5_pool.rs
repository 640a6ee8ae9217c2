//! Computes the MD5 of a process's long uploads beside their tasks, several uploads at once.
//!
//! An upload hands over its bytes and continues. If it has to wait, it waits only for hashing, never for another client or a
//! timer.
//!
//! Hashing costs the same for one upload as for many, so it should wait for company exactly when the cores are short. That is why
//! it runs in ordinary tasks, which let all others go first.

mod schedule;
#[cfg(test)]
mod tests;

use crate::Coordinator;
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_md5::{LANES, Md5, update_together};
use schedule::{Lane, Schedule, StreamId};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::Waker;
use tokio::runtime::Handle;

/// The most uploads in one group. That is enough to fill the lanes, and keeps the group's lock short.
const GROUP_STREAMS_MAX: usize = 3 * LANES;
/// How many batches a hasher does before it lets other tasks run. They take about a millisecond.
const BATCHES_PER_TURN: usize = 4;

/// The uploads of a process that share the work for their MD5.
pub(super) struct Md5Pool {
    shared_bytes: usize,
    streams: Arc<AtomicUsize>,
    groups: Mutex<Vec<Arc<Group>>>,
}

/// Uploads that can be hashed together.
struct Group(Mutex<Schedule>);

/// One upload's MD5 in the pool. Dropping it abandons the hash.
pub struct PooledMd5 {
    group: Arc<Group>,
    id: StreamId,
}

impl Coordinator {
    /// Hands a body's MD5 computation over to the process's pool. `md5` is the hash state so far.
    pub fn pool_md5(&self, md5: Md5) -> PooledMd5 {
        self.inner.md5_pool.join(md5)
    }
}

impl Md5Pool {
    /// Creates a pool in which all uploads together may have about `shared_bytes` waiting to be hashed.
    pub(super) fn new(shared_bytes: usize) -> Self {
        Self {
            shared_bytes,
            streams: Arc::default(),
            groups: Mutex::default(),
        }
    }

    /// Adds an upload to the pool. `md5` is the hash state of its bytes so far.
    pub(super) fn join(&self, md5: Md5) -> PooledMd5 {
        let mut groups = self.groups.lock();
        let has_room = |it: &&Arc<Group>| it.0.lock().stream_count() < GROUP_STREAMS_MAX;
        let group = groups.iter().find(has_room).cloned().unwrap_or_else(|| {
            // An upload is hashed fastest alone. So give each upload its own hasher until half of the cores are hashing, and only
            // then let uploads share hashers.
            let spread = Handle::current().metrics().num_workers() / 2;
            let schedule = Schedule::new(self.shared_bytes, spread, Arc::clone(&self.streams));
            Arc::clone(groups.push_mut(Arc::new(Group(Mutex::new(schedule)))))
        });
        let id = group.change(|schedule| schedule.open(md5));
        PooledMd5 { group, id }
    }
}

impl Group {
    /// Changes the schedule, and starts a hasher if there is new work for one.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Schedule) -> T) -> T {
        let mut schedule = self.0.lock();
        let changed = change(&mut schedule);
        let needs_hasher = schedule.start_hasher();
        drop(schedule);
        // If there is no Tokio runtime, the process is shutting down and dropping its uploads, so no hasher is needed.
        if needs_hasher && let Ok(runtime) = Handle::try_current() {
            runtime.spawn(Arc::clone(self).work());
        }
        changed
    }

    /// Hashes batches until too few bytes are waiting. Streams join and leave between batches.
    async fn work(self: Arc<Self>) {
        let mut batch = Vec::new();
        for place in (0..BATCHES_PER_TURN).cycle() {
            if place == 0 {
                tokio::task::yield_now().await;
            }
            let woken = self.change(|schedule| schedule.exchange(&mut batch));
            woken.into_iter().for_each(Waker::wake);
            if batch.is_empty() {
                return;
            }
            let lanes = batch.iter_mut().map(|Lane { md5, pieces, .. }| {
                (md5, Vec::from_iter(pieces.iter().map(|it| &it[..])))
            });
            let hash = AssertUnwindSafe(|| update_together(&mut Vec::from_iter(lanes)));
            if catch_unwind(hash).is_err() {
                // Hashing has panicked. Keep the hasher alive for the other uploads, and reset the hashes of this batch. Their
                // uploads will then fail, because the hashes cover too few bytes.
                batch.iter_mut().for_each(|lane| lane.md5 = Md5::default());
            }
        }
    }
}

impl PooledMd5 {
    /// Appends bytes to the hash, and waits while too many are still unhashed.
    pub async fn update(&self, pieces: &[Bytes]) {
        self.group.change(|schedule| schedule.push(self.id, pieces));
        self.until_ready().await;
    }

    /// Waits until all bytes are hashed, and returns the hash state. Returns `None` only if the pool has a bug.
    pub async fn finish(self) -> Option<Md5> {
        self.group.change(|schedule| schedule.end(self.id));
        self.until_ready().await;
        self.group.change(|schedule| schedule.close(self.id))
    }

    async fn until_ready(&self) {
        poll_fn(|cx| self.group.0.lock().poll_ready(self.id, cx.waker())).await;
    }
}

impl Drop for PooledMd5 {
    fn drop(&mut self) {
        self.group.change(|schedule| schedule.close(self.id));
    }
}
