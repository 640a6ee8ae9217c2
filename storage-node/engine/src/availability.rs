//! Tracks whether a disk responds. A disk is *unavailable* while it hangs or its files cannot be reached. It has lost nothing,
//! and resumes by itself. This differs from a disk that a failure has closed for writes, which stays closed until the process
//! ends.

use super::Engine;
use super::anchor::ANCHOR_NAME;
use super::index::redb_index::INDEX_NAME;
use super::store::Store;
use super::types::EngineError;
use crate::disk::os::PROBE_FILE;
use crate::disk::watchdog::DiskCondition::{ReadsHang, WritesHang};
use crate::disk::{is_transient, open_or_create, sync_failed};
use ringfort_os::time_in_run_queue;
use std::io::{self, IoSlice};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// After this many ticks without progress, the first requests that wait for the disk have timed out.
const STALLED_TICKS: u64 = 5;

impl Engine {
    /// Whether a new read would probably wait until its deadline. The disk counts as hung only much later.
    pub fn are_reads_stalled(&self) -> bool {
        self.inner.store.watchdog.read_ticks() >= STALLED_TICKS
    }

    /// Like [`Engine::are_reads_stalled`], for a write. A write reads the index first.
    pub fn are_writes_stalled(&self) -> bool {
        self.inner.store.watchdog.stalled_ticks() >= STALLED_TICKS || self.are_reads_stalled()
    }

    /// Returns why the disk is unavailable (it hangs, or its files cannot be reached), or `None` if it responds.
    pub fn unavailable(&self) -> Option<String> {
        let store = &self.inner.store;
        let condition = store.watchdog.condition();
        // One watchdog covers the disk and the index's device, and cannot tell which of the two hangs.
        if matches!(condition, ReadsHang | WritesHang) && store.options.index_folder.is_some() {
            return Some("the disk or the device of its --index-dir hangs: check both".to_owned());
        }
        condition.reason()
    }

    /// Whether the index is on another device, and is missing, damaged or unwritable there.
    pub fn is_moved_index_failing(&self) -> bool {
        let store = &self.inner.store;
        let is_failing = store.counters.is_index_away.load(Relaxed)
            || self.inner.checkpointer.failed.load(Relaxed) > 0
            || store.index_doubt.lock().is_some();
        is_failing && store.index.place().is_moved
    }

    /// Awaits `work`. If the disk is or becomes unavailable first, cancels `work` and returns why the disk is unavailable.
    pub async fn while_available<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            why = self.inner.store.watchdog.when_unavailable() => Err(why),
        }
    }

    /// Awaits `work` while holding `shared`, which other disks need too. Releases that early if this disk becomes unavailable.
    pub async fn holding_while_available<T>(
        &self,
        shared: impl Sized,
        mut work: impl Future<Output = T> + Unpin,
    ) -> T {
        if let Ok(done) = self.while_available(&mut work).await {
            return done;
        }
        drop(shared);
        work.await
    }

    /// Whether the disk spins.
    pub fn does_seek(&self) -> bool {
        self.inner.store.does_seek()
    }

    /// Whether the disk has been unused for the time set in `rests_after`. Routine jobs must then leave it alone, so that it can
    /// spin down.
    pub fn is_resting(&self) -> bool {
        let after = self.inner.store.options.rests_after;
        after.is_some_and(|after| self.inner.used_at.lock().elapsed() >= after)
    }

    /// Records that the disk is in use, which postpones the moment at which it may spin down.
    pub fn note_use(&self) {
        if self.inner.store.options.rests_after.is_some() {
            *self.inner.used_at.lock() = tokio::time::Instant::now();
        }
    }

    /// Advances the disk's watchdog by one tick.
    pub fn tick(&self) {
        let store = &self.inner.store;
        let disk = self.disk_id();
        store.watchdog.budget.lift(!store.does_seek());
        let changed = store.watchdog.tick(self.inner.queue.is_stalled());
        match changed.map(|_| self.unavailable()) {
            Some(Some(why)) => tracing::error!(%disk, why, "a disk is out of service"),
            Some(None) => tracing::info!(%disk, "a disk responds again"),
            None => {}
        }
    }

    /// Refills the reserve, refreshes the free space, and checks that the disk's files are there. If `writes` is set, also writes a block, which shows
    /// whether an idle disk hangs, and whether a disk that claims to spin really does.
    pub async fn probe(&self, writes: bool) -> Result<(), EngineError> {
        self.on_a_thread(move |inner| {
            let store = &inner.store;
            store.refill_reserve();
            // Do not probe in a simulation: an extra call could use up a fault that the test has injected for another call.
            if store.options.is_driven_by_caller {
                return Ok(());
            }

            let is_of_process =
                |error: &io::Error| is_transient(error) && error.raw_os_error().is_some();
            let mut error = store.disk.open(ANCHOR_NAME).err();
            let index = store.index.place();
            let probes_index = index.is_moved && error.is_none();
            if probes_index {
                error = index.folder.open(INDEX_NAME).err();
            }
            let is_there = error.is_none();
            let error = error.filter(|error| !is_of_process(error));
            let is_away = probes_index && error.is_some();
            store.counters.is_index_away.store(is_away, Relaxed);
            let what = if is_away { "its index" } else { "the disk" };
            let why = error.map(|it| format!("{what} is missing or unreadable: {it}"));
            store.watchdog.set_missing(why);

            match writes && is_there {
                true if store.does_seek() => store.syncs.test(|pause| store.time_probe(pause)),
                true => store.write_probe(),
                false => Ok(()),
            }
        })
        .await
    }
}

impl Store {
    /// Returns how long the device takes for a probe after `pause`. On a busy machine, a thread then waits milliseconds for a
    /// processor, which would pass for a seek.
    fn time_probe(&self, pause: Duration) -> Result<Duration, EngineError> {
        std::thread::sleep(pause);
        let began = tokio::time::Instant::now();
        let queued_before = time_in_run_queue();
        self.write_probe()?;
        let queued = time_in_run_queue().saturating_sub(queued_before);
        Ok(began.elapsed().saturating_sub(queued))
    }

    /// Writes and syncs one block of the probe file. A failure is handled like that of any other write, so it may make the disk
    /// refuse all further writes.
    fn write_probe(&self) -> Result<(), EngineError> {
        self.gate.check()?;
        let file = open_or_create(&*self.disk, PROBE_FILE);
        let file = file.map_err(super::recovery::io_failure("open the probe"))?;
        file.write_all_at(0, &[IoSlice::new(&[1; 512])])
            .and_then(|()| file.sync().map_err(sync_failed))
            .map_err(|error| self.refuse("write the probe", &error))
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::simulated::SimulatedDisk;
    use crate::disk::watchdog::IoKind;
    use crate::testing::create;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn a_hung_disk_gives_its_turn_to_the_others() {
        let engine = create(&SimulatedDisk::new(1));
        let turn = tokio::sync::Mutex::new(());
        let hung = Box::pin(engine.hang(IoKind::Other));
        let mut work = Box::pin(engine.holding_while_available(turn.lock().await, hung));
        for is_free in [false, true] {
            assert!(work.as_mut().now_or_never().is_none());
            assert_eq!(turn.try_lock().is_ok(), is_free);
            (0..=30).for_each(|_| engine.tick());
        }
    }
}
