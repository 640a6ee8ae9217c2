//! Checkpoints move the changes since the last one from memory to the index file, in the background.
//!
//! A checkpoint first *freezes* the in-memory table of changes: it sets that table aside and starts an empty one. That is quick.
//! While the frozen table is being written, reads consult both tables and the file. The log's writer waits only if enough changes
//! for four more checkpoints pile up.

use super::index::digest::Digest;
use super::index::facts::{CheckpointFacts, FactEntry, SegmentEntry};
use super::index::prefetch::SMALL_INDEX_BYTES;
use super::index::sums::StoredSums;
use super::index::table::Memtable;
use super::index::{IndexBatch, IndexError, TRIES};
use super::segment::location::Position;
use super::segment::record_format::FactKey;
use super::store::Store;
use super::types::EngineError;
use ringfort_ring::id::PartitionId;
use ringfort_ring::invariant;
use ringfort_wire::locks::{Condvar, Mutex};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long to wait before retrying a checkpoint that failed, for example on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The log's writer waits once memory holds enough changes for this many checkpoints.
const OVERRUN: usize = 4;
/// A disk that has been almost idle for this long writes a checkpoint, which shortens the replay after a power loss.
const IDLE_AFTER: Duration = Duration::from_secs(30);
/// Replaces [`IDLE_AFTER`] if the data has no other replica, and applies to any number of changes. After a crash, a bad sector in
/// the part of the log that no checkpoint covers would stop such a store until an operator accepts the hole.
const ALONE_IDLE_AFTER: Duration = Duration::from_secs(3);
/// A disk counts as idle if fewer than this many index entries change within `IDLE_AFTER`. A few entries change even without
/// clients, because background jobs keep renewing their leases.
const FEW_CHANGES: usize = 32;
/// The number of changes that triggers a checkpoint if the index is large and on a spinning disk. There, replaying the log after
/// a crash costs one seek per change.
const SEEKING_CHANGES_MAX: usize = 10_000;
/// The minimum number of bytes by which the log must grow before low disk space triggers a checkpoint.
///
/// A checkpoint needs space, so it must be written before the disk fills up. For example, with 200 MiB free, a checkpoint is due
/// once the log has grown by 200 MiB since the last one. Without a minimum, this interval would shrink towards zero as the disk
/// fills.
const LOG_BYTES_MIN: u64 = 64 << 20;

/// The room that a full disk wants for each change that awaits a checkpoint, which rewrites a few pages for it at worst.
const ROOM_PER_CHANGE_BYTES: u64 = 32 << 10;
/// So many changes may await a checkpoint however little room there is, because each checkpoint has a fixed cost too.
const CRAMPED_CHANGES_MIN: u64 = 256;

/// The snapshot of changes that a checkpoint writes.
pub(super) struct CheckpointSnapshot {
    table: Arc<Memtable>,
    facts: Vec<(FactKey, FactEntry)>,
    digests: Vec<(PartitionId, Digest)>,
    segments: Vec<(u64, Option<SegmentEntry>)>,
    sums: StoredSums,
    checkpoint: CheckpointFacts,
}

impl CheckpointSnapshot {
    pub(super) fn take_batch(&mut self, with_lists: bool) -> IndexBatch<'_> {
        IndexBatch {
            table: &self.table,
            facts: std::mem::take(&mut self.facts),
            digests: std::mem::take(&mut self.digests),
            segments: std::mem::take(&mut self.segments),
            sums: Some(std::mem::take(&mut self.sums)),
            checkpoint: self.checkpoint,
            with_lists,
        }
    }
}

type Waiter = oneshot::Sender<Result<(), EngineError>>;

#[derive(Debug, Default)]
struct CheckpointRequests {
    is_due: bool,
    is_stopping: bool,
    is_stuck: bool,
    waiters: Vec<Waiter>,
}

/// Accepts checkpoint requests and runs them one at a time.
#[derive(Debug)]
pub struct Checkpointer {
    store: Arc<Store>,
    orders: Mutex<CheckpointRequests>,
    wake: Condvar,
    finished: Condvar,
    running: Mutex<()>,
    bytes_since: AtomicU64,
    does_replay_seek: AtomicBool,
    /// Consecutive checkpoints that failed for a reason other than a full disk.
    pub(crate) failed: AtomicU32,
    /// The log position of the last checkpoint. The index file reflects every record before it.
    reached: Mutex<Position>,
}

/// Whether replaying the log after a crash would cost a seek for each change. That is the case if the index is on a spinning
/// disk, and is too large to be read into memory at once.
fn does_replay_seek(store: &Store) -> bool {
    let is_large = |(len, _)| len > SMALL_INDEX_BYTES;
    store.index.place().folder.is_rotational() && store.index.file_facts().is_ok_and(is_large)
}

impl Checkpointer {
    pub fn new(store: Arc<Store>) -> Self {
        let reached = store.state.read().applied;
        Self {
            reached: Mutex::new(reached),
            does_replay_seek: does_replay_seek(&store).into(),
            store,
            orders: Mutex::default(),
            wake: Condvar::new(),
            finished: Condvar::new(),
            running: Mutex::new(()),
            bytes_since: AtomicU64::new(0),
            failed: AtomicU32::new(0),
        }
    }

    /// Requests a checkpoint if enough changes have accumulated.
    pub(crate) fn note_appended(&self, bytes: u64) {
        let since = self.bytes_since.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let free = self.store.counters.free_bytes.load(Ordering::Relaxed);
        let most = self.store.options.checkpoint_bytes;
        let is_long = self.does_replay_seek.load(Ordering::Relaxed)
            && self.store.state.read().active.len() >= SEEKING_CHANGES_MAX;
        if since >= most.min(free.max(LOG_BYTES_MIN)) || is_long || self.holds_tables(1) {
            self.orders.lock().is_due = true;
            self.wake.notify_one();
        }
    }

    /// Whether a checkpoint was requested but has not started. An engine without a checkpoint thread polls this.
    pub fn is_due(&self) -> bool {
        self.orders.lock().is_due
    }

    pub fn order(&self, waiter: Waiter) {
        self.orders.lock().waiters.push(waiter);
        self.wake.notify_one();
    }

    pub fn stop(&self) {
        self.orders.lock().is_stopping = true;
        self.wake.notify_all();
        self.finished.notify_all();
    }

    /// Whether so many changes await a checkpoint that memory is at risk.
    pub(crate) fn is_overrun(&self) -> bool {
        self.holds_tables(OVERRUN)
    }

    /// Whether the writer should wait for a checkpoint. Besides memory, that protects a full disk: with more changes, the checkpoint
    /// might not fit, and no segment could be deleted any more.
    pub(crate) fn is_overdue(&self) -> bool {
        let free = self.store.counters.free_bytes.load(Ordering::Relaxed);
        let fitting = (free / ROOM_PER_CHANGE_BYTES).max(CRAMPED_CHANGES_MIN);
        let is_cramped = free < self.store.options.reserve_bytes
            && self.store.state.read().active.len() as u64 >= fitting;
        is_cramped || self.is_overrun()
    }

    /// Whether the index changes in memory have reached `count` times the threshold that triggers a checkpoint.
    pub(crate) fn holds_tables(&self, count: usize) -> bool {
        let options = &self.store.options;
        let state = self.store.state.read();
        state.active.len() >= options.checkpoint_rows.saturating_mul(count)
            || state.active.bytes() >= options.checkpoint_table_bytes.saturating_mul(count)
    }

    /// Blocks the writer until a checkpoint has freed memory. Returns early if checkpoints are failing.
    pub(crate) fn wait_or_give_up(&self) {
        if self.store.options.is_driven_by_caller {
            // The error can be ignored here: the engine's caller sees it in the next operation that fails.
            drop(self.run_one());
            return;
        }
        let mut orders = self.orders.lock();
        while self.is_overdue() && !orders.is_stuck && !orders.is_stopping {
            orders.is_due = true;
            self.wake.notify_one();
            self.finished.wait_for(&mut orders, RETRY_AFTER);
        }
    }

    /// Returns the log position of the last checkpoint. The index file covers every record before it.
    pub fn reached(&self) -> Position {
        *self.reached.lock()
    }

    /// Returns how long the disk must be idle before a checkpoint, and how many changes are worth one.
    fn idle_rule(&self) -> (Duration, usize) {
        match self.store.is_alone.load(Ordering::Relaxed) {
            true => (ALONE_IDLE_AFTER, 1),
            false => (IDLE_AFTER, FEW_CHANGES),
        }
    }

    /// Has the checkpoint thread look at [`Self::idle_rule`] again.
    pub(crate) fn wake_up(&self) {
        self.wake.notify_one();
    }

    /// The main loop of the checkpoint thread.
    pub fn run(&self) {
        loop {
            let waiters = {
                let mut orders = self.orders.lock();
                while !orders.is_due && orders.waiters.is_empty() && !orders.is_stopping {
                    let changes = || self.store.state.read().active.len();
                    let before = changes();
                    let (idle_after, least) = self.idle_rule();
                    if self.wake.wait_for(&mut orders, idle_after).timed_out() {
                        let after = changes();
                        let is_idle = after < before + FEW_CHANGES;
                        // Nothing waits for this checkpoint, so it must not spend the reserve.
                        let has_room =
                            self.store.unclaimed_bytes() >= self.store.options.left_by_bodies();
                        orders.is_due |= is_idle && after >= least && has_room;
                    }
                }
                if orders.is_stopping {
                    return;
                }
                if orders.is_stuck && orders.waiters.is_empty() {
                    self.wake.wait_for(&mut orders, RETRY_AFTER);
                }
                orders.is_due = false;
                std::mem::take(&mut orders.waiters)
            };

            let result = self.run_one();
            let mut orders = self.orders.lock();
            orders.is_stuck = result.is_err();
            // Schedule a retry if the cause may be temporary: a full disk may gain space, and an I/O error may not recur.
            // Retrying is pointless if the index is corrupt or the disk has stopped accepting writes, because those need a
            // restart.
            orders.is_due |= matches!(result, Err(EngineError::Full | EngineError::Io { .. }));
            drop(orders);
            self.finished.notify_all();
            for waiter in waiters {
                drop(waiter.send(result.clone()));
            }
        }
    }

    /// Runs one checkpoint on this thread.
    pub(crate) fn run_one(&self) -> Result<(), EngineError> {
        self.run_one_with(false)
    }

    pub(crate) fn run_one_with(&self, is_rebuilding: bool) -> Result<(), EngineError> {
        let _running = self.running.lock();
        let store = &self.store;
        store.gate.check()?;
        self.orders.lock().is_due = false;
        if store.counters.is_postponed.load(Ordering::Acquire) {
            // The inventory does not name this run yet, and the log's last segments are still open.
            return Err(EngineError::Full);
        }

        let mut frozen = self.freeze(is_rebuilding);
        // Abort the checkpoint only if the prefetch finds corruption. Other errors can be ignored here, because the write below
        // will hit them too and count the failure.
        if let Err(error @ EngineError::Corrupt { .. }) = store.prefetch_changes(&frozen.table) {
            return Err(error);
        }

        // On a full disk, stop maintaining the index's secondary lists, which only speed up scans. The remaining space is needed
        // for checkpoints, because compaction cannot delete a segment without one.
        let has_room = store.has_room_for_lists(store.options.reserve_bytes);
        let mut changes = frozen.take_batch(has_room);
        let mut written = store.index.write(&changes);
        if has_room && written == Err(IndexError::Full) {
            changes.with_lists = false;
            written = store.index.write(&changes);
        }
        if written == Err(IndexError::Full) && store.index.place().is_moved {
            // The index is on a separate device, where compaction cannot free any space. So replace `Full` with an error that
            // asks the operator to act.
            let why = "the file system of --index-dir is full: free some space there";
            written = Err(IndexError::Transient(why.to_owned()));
        }

        match written {
            Ok(()) => {
                let mut state = store.state.write();
                invariant!(
                    frozen.checkpoint.stamp.number > state.stored_stamp.number
                        && frozen.checkpoint.position >= self.reached(),
                    "a checkpoint has replaced a newer one"
                );
                state.frozen = None;
                state.checkpoints += 1;
                state.stored_stamp = frozen.checkpoint.stamp;
                drop(state);
                *self.reached.lock() = frozen.checkpoint.position;
            }
            Err(IndexError::Transient(why)) => {
                // The index file is intact and the changes are still in memory, so a retry is safe. But memory cannot grow
                // forever, so stop accepting writes after too many failures.
                if self.failed.fetch_add(1, Ordering::Relaxed) + 1 >= TRIES {
                    let why = format!("the index cannot be written: {why}");
                    return Err(store.gate.close_until_restart(&why));
                }
                return Err(store.doubt(IndexError::Transient(why)));
            }
            Err(error) => return Err(store.doubt(error)),
        }

        self.failed.store(0, Ordering::Relaxed);
        self.does_replay_seek
            .store(does_replay_seek(store), Ordering::Relaxed);
        store.counters.checkpoints.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns a snapshot of everything that the next checkpoint must write. Freezes the in-memory table of changes for that
    /// purpose, and starts an empty table for new writes.
    ///
    /// The snapshot also holds the metadata of the same moment, such as partitions' epochs and checksums, segment sizes and usage
    /// totals.
    pub(super) fn freeze(&self, is_rebuilding: bool) -> CheckpointSnapshot {
        let _applying = self.store.apply_gate.lock();
        let mut state = self.store.state.write();
        invariant!(
            state.applied <= *self.store.synced.lock(),
            "a checkpoint at {:?} covers records that are not synced",
            state.applied
        );

        if let Some(frozen) = state.frozen.take() {
            // The previous checkpoint failed, so its frozen table never reached the file. Merge the newer changes into that
            // table, so that this checkpoint writes both.
            let newer = std::mem::take(&mut state.active);
            let mut whole =
                Arc::try_unwrap(frozen).unwrap_or_else(|shared| Memtable::clone(&shared));
            whole.absorb(newer);
            state.active = whole;
        }

        self.bytes_since.store(0, Ordering::Relaxed);
        let changed = state.segments.take_changed();
        state.active.segments.extend(changed);
        let changed = std::mem::take(&mut state.sums.changed);
        state.active.sums.extend(changed);
        state.stamp.number += 1;
        let table = Arc::new(std::mem::take(&mut state.active));
        state.frozen = Some(Arc::clone(&table));

        let facts = table
            .facts
            .iter()
            .filter_map(|key| state.facts.get(key).map(|fact| (*key, *fact)))
            .collect();
        let digests = table
            .digests
            .iter()
            .map(|partition| (*partition, state.digests.of(*partition)))
            .collect();
        let entry = |number: u64| match state.segments.get(&number) {
            Some(segment) => Some(SegmentEntry {
                end: if segment.has_returned { 0 } else { segment.end },
                live_bytes: segment.live_bytes,
                removal_bytes: segment.removal_bytes,
                first_sequence: segment.file.first_sequence,
            }),
            // The segment has no file. If compaction deleted the file, remove the segment from the index. If the file was missing
            // at startup, keep an empty entry, because rows or chunks may still point into the segment.
            None => self
                .store
                .gone
                .contains(&number)
                .then(SegmentEntry::default),
        };
        let changed = table.segments.iter();
        let segments = changed.map(|number| (*number, entry(*number))).collect();

        CheckpointSnapshot {
            sums: state.sums.to_store(&table.sums),
            table,
            facts,
            digests,
            segments,
            checkpoint: CheckpointFacts {
                disk_id: self.store.disk_id,
                position: state.applied,
                next_sequence: state.next_sequence,
                counts: state.counts,
                is_rebuilding,
                stamp: state.stamp,
            },
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::{create, write_rows};
    use futures_util::FutureExt;

    /// A disk of 16 TB has 60,000 segments, too many to write in every checkpoint.
    #[test]
    fn a_checkpoint_writes_the_segments_that_have_changed() {
        let engine = create(&SimulatedDisk::new(1));
        write_rows(&engine, 0..2_000);
        engine.checkpoint().now_or_never().unwrap().unwrap();
        let segments = engine.stats().segments;
        assert!(segments > 20, "{segments}");
        write_rows(&engine, 2_000..2_001);
        let frozen = engine.inner.checkpointer.freeze(false);
        assert!((1..=2).contains(&frozen.segments.len()));
    }
}
