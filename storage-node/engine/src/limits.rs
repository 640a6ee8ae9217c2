//! Limits how many operations of each kind (reads, scans, lookups, upkeep) may wait for one disk, so that a hung disk blocks only
//! a bounded number of threads.
//!
//! Callers beyond a limit queue without a thread, and are refused once the disk is known to hang. A permit is held until the work
//! has ended, even if its caller has left.

use super::types::EngineError;
use super::{Engine, Inner, stopped};
use crate::budget::inherit;
use crate::disk::watchdog::{DiskCondition, IoKind, in_task};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::disk_waits::allowing_waits;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinError;

/// How many upkeep calls may run at once: compaction, rebuilding the index's lists, counting usage, and the probe.
const UPKEEP_AT_ONCE: usize = 8;

#[derive(Debug)]
pub(super) struct Limits {
    reads: Arc<Semaphore>,
    scans: Arc<Semaphore>,
    lookups: Arc<Semaphore>,
    /// The maximum number of index reads that may be waiting for the disk on other threads.
    ///
    /// The value is twice the number of `lookups` permits. That leaves room for all callers that hold a permit, and for as many
    /// synchronous callers, which read without one because they cannot await it.
    offloaded_max: usize,
    upkeep: Arc<Semaphore>,
    pub(super) horizon: Arc<Semaphore>,
    /// Admits one search for dead runs at a time.
    pub(super) dead_runs: Arc<Semaphore>,
}

impl Limits {
    pub(super) fn new(reads_at_once: usize) -> Self {
        let at_once = reads_at_once.max(1);
        let limit = |permits| Arc::new(Semaphore::new(permits));
        Self {
            reads: limit(at_once),
            scans: limit(at_once),
            lookups: limit(at_once),
            offloaded_max: 2 * at_once,
            upkeep: limit(UPKEEP_AT_ONCE),
            horizon: limit(1),
            dead_runs: limit(1),
        }
    }
}

impl Engine {
    /// Waits for a lookup permit, and then runs `look_up` on this thread.
    pub async fn look_up<T>(
        &self,
        look_up: impl FnOnce(&Self) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        let _permit = self.acquire(&self.inner.limits.lookups).await?;
        look_up(self)
    }

    /// Runs a short read of the index on this thread, which may belong to an async task. Fails rather than wait for a hung disk.
    pub(super) fn in_place<T>(
        &self,
        read: impl FnOnce() -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        self.check_reads()?;
        if self.inner.store.watchdog.offloaded() >= self.inner.limits.offloaded_max {
            return Err(refused("too many reads are waiting for it".to_owned()));
        }
        in_task(read)
    }

    /// Runs a scan of the index on another thread.
    pub async fn scanning<T: Send + 'static>(
        &self,
        scan: impl FnOnce() -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        self.check_reads()?;
        let permit = self.acquire(&self.inner.limits.scans).await?;
        let before = self.inner.store.disk.simulated_time();
        let task = spawn_blocking(inherit(move || {
            let _permit = permit;
            scan()
        }));
        let scanned = task.await;
        self.pay_simulated_time(before).await;
        scanned.map_err(interrupted)?
    }

    async fn pay_simulated_time(&self, before: Duration) {
        let took = self.inner.store.disk.simulated_time() - before;
        if !took.is_zero() {
            tokio::time::sleep(took).await;
        }
    }

    /// Like [`Engine::scanning`], for a scan that also reads other disks. The scan fails if one of them hangs, so that it does
    /// not hold this disk's permit forever.
    pub async fn scanning_several<T: Send + 'static>(
        &self,
        scan: impl FnOnce() -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        self.scanning(|| in_task(scan)).await
    }

    /// Runs a read of segments on another thread. Reads start in FIFO order.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Inner) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        self.check_reads()?;
        let permit = self.acquire(&self.inner.limits.reads).await?;
        let options = &self.inner.store.options;
        if options.is_driven_by_caller && !options.driven_read_takes.is_zero() {
            tokio::time::sleep(options.driven_read_takes).await;
        }
        let before = self.inner.store.disk.simulated_time();
        let read = self.run_with(permit, read).await;
        self.pay_simulated_time(before).await;
        read
    }

    /// Runs upkeep, such as compaction, on another thread. Upkeep does not queue behind reads, because writes may be waiting for
    /// the space that compaction frees.
    pub(super) async fn on_a_thread<T: Send + 'static>(
        &self,
        run: impl FnOnce(&Inner) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let permit = self.acquire(&self.inner.limits.upkeep).await?;
        self.run_with(permit, run).await
    }

    pub(super) async fn acquire(
        &self,
        limit: &Arc<Semaphore>,
    ) -> Result<OwnedSemaphorePermit, EngineError> {
        if let Ok(permit) = Arc::clone(limit).try_acquire_owned() {
            return Ok(permit);
        }
        // Box the wait: it is rare, and would otherwise make the future of every request larger.
        let queued = Box::pin(self.while_available(Arc::clone(limit).acquire_owned()));
        queued.await.map_err(refused)?.map_err(|_| stopped())
    }

    /// Runs work on a blocking thread, which holds `permit` until it is done. Cancel safe: work that has started runs to
    /// completion, and its result is discarded.
    #[allow(
        clippy::disallowed_methods,
        reason = "compaction waits for the engine's own threads, which no async thread may; a driven engine never comes here"
    )]
    pub(super) async fn run_with<T: Send + 'static>(
        &self,
        permit: OwnedSemaphorePermit,
        run: impl FnOnce(&Inner) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let inner = Arc::clone(&self.inner);
        if inner.store.options.is_driven_by_caller {
            return allowing_waits(|| run(&inner));
        }
        let task = tokio::task::spawn_blocking(inherit(move || {
            let _permit = permit;
            allowing_waits(|| run(&inner))
        }));
        task.await.map_err(interrupted)?
    }

    /// Makes a caller-driven engine behave as if calls of this kind hung, until the future is dropped. Never resolves.
    ///
    /// A simulation's only thread cannot block, so this takes the permits that the hung calls would hold. The caller stops
    /// calling [`Engine::step`] meanwhile.
    pub async fn hang(&self, kind: IoKind) {
        async fn exhaust(limit: &Semaphore, is_hung: bool) {
            let mut held = Vec::new();
            while is_hung && let Ok(permit) = limit.acquire().await {
                held.push(permit);
            }
        }

        let _call = self.inner.store.watchdog.begin(kind);
        let limits = &self.inner.limits;
        tokio::join!(
            exhaust(&limits.horizon, true),
            exhaust(&limits.upkeep, true),
            exhaust(&limits.lookups, kind == IoKind::Read),
            exhaust(&limits.scans, kind == IoKind::Read),
            exhaust(&limits.reads, kind == IoKind::Read),
        );
    }

    fn check_reads(&self) -> Result<(), EngineError> {
        let condition = self.inner.store.watchdog.condition();
        let reason = condition
            .reason()
            .filter(|_| condition == DiskCondition::ReadsHang);
        reason.map_or(Ok(()), |why| Err(refused(why)))
    }
}

fn refused(message: String) -> EngineError {
    EngineError::io("use the disk", message)
}

fn interrupted(error: JoinError) -> EngineError {
    EngineError::io("run on an IO thread", error.to_string())
}
