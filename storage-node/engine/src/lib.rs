//! The storage engine of one disk: [`Engine`] is the whole public surface of storage.
//!
//! The engine stores three kinds of data, and acknowledges each write only when it is durable. A *row* is this replica's value
//! for one object key or upload part. It carries a Paxos ballot, and of two rows for one key, the one with the higher ballot
//! wins. A *chunk* is a piece of a large body. A *fact* is a small value that only rises, such as a partition's epoch.
//!
//! Voting and garbage collection belong to the node above. The engine looks into a row only to list it (`index/lists.rs`), to
//! count usage, and to recognise deletes on a full disk. See docs/internals/design/disks.md.

pub mod anchor;
mod availability;
pub mod budget;
mod catalog_copy;
mod checkpoint;
pub mod compare;
mod dead_runs;
pub mod disk;
mod hole_list;
mod index;
mod inventory;
mod leaves;
mod limits;
mod log_order;
mod lookup;
mod open;
mod outboxes;
pub mod partition_map;
mod pin;
mod queue;
mod read;
mod reclaim;
mod recovery;
mod reserve;
pub mod restore;
pub mod salvage;
pub mod scrub;
pub mod segment;
mod segments;
#[cfg(test)]
mod size;
mod store;
mod strays;
mod sums;
mod sync_times;
pub mod testing;
mod time_slice;
mod tombstone_runs;
mod types;
mod usage;
pub mod walk;
mod write_gate;

use checkpoint::Checkpointer;
use index::LISTED_AT_ONCE;
use queue::{QueuedRecord, RecordSource, WriteQueue};
use reclaim::Compactor;
use recovery::partition_facts;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, Epoch, Generation, PartitionId};
use ringfort_types::id::BucketId;
use ringfort_wire::blocking::wait_in_place;
use ringfort_wire::crc::FrameSums;
use ringfort_wire::locks::Mutex;
use segment::record_format::{FactKey, split};
use segment::writer::Writer;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use store::Store;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

pub use index::lists::is_bare;
pub use lookup::{FoundRow, RowLookup};
pub use read::ListedRow;
pub use reserve::DeleteRoom;
pub use segment::location::BodyLocation;
pub use sync_times::SyncTimes;
pub use time_slice::TimeSlice;
pub use types::CachePolicy;
pub use types::{
    ChunkFacts, ChunkOwner, Ciphertext, CompactReport, CorruptContent, CorruptRange, EngineError,
    EngineOptions, EngineStats, KnownLayout, Mutation, PartitionFacts, RecoveryReport, StoredRow,
};

/// The engine of one disk. Cheap to clone. Dropping the last clone writes what is queued and releases the folder, which blocks
/// for about one sync.
#[derive(Clone, Debug)]
pub struct Engine {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    store: Arc<Store>,
    queue: Arc<WriteQueue>,
    checkpointer: Arc<Checkpointer>,
    reclaimer: Compactor,
    /// The log's writer, if the caller runs it through [`Engine::step`]. Otherwise the writer thread owns it.
    writer: Mutex<Option<Writer>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    room: Arc<Semaphore>,
    rows_room: Arc<Semaphore>,
    limits: limits::Limits,
    horizon_found: Timestamp,
    /// Where the last long prefetch of a chunk ended.
    prefetched_to: Mutex<segment::location::Position>,
    used_at: Mutex<Instant>,
}

/// Resolves when a mutation is on stable storage and in the index. Dropping it does not cancel the mutation.
#[derive(Debug)]
#[must_use = "a mutation is durable only when its commit has resolved"]
pub struct Commit {
    done: oneshot::Receiver<Result<(), EngineError>>,
}

impl Future for Commit {
    type Output = Result<(), EngineError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.done)
            .poll(context)
            .map(|done| done.unwrap_or_else(|_| Err(stopped())))
    }
}

impl Commit {
    /// Returns the outcome, if it is already known.
    pub fn now(&mut self) -> Option<Result<(), EngineError>> {
        match self.done.try_recv() {
            Ok(result) => Some(result),
            Err(oneshot::error::TryRecvError::Empty) => None,
            Err(oneshot::error::TryRecvError::Closed) => Some(Err(stopped())),
        }
    }
}

/// Reserved space in an engine's queue. Hold it until the corresponding commit has resolved.
#[derive(Debug)]
pub struct Permit {
    _permit: tokio::sync::OwnedSemaphorePermit,
}

fn stopped() -> EngineError {
    EngineError::WritesClosed {
        why: "the engine stopped before the commit".to_owned(),
    }
}

impl Engine {
    /// The disk's id.
    pub fn disk_id(&self) -> DiskId {
        self.inner.store.disk_id
    }

    /// Waits until the write queue has room for `bytes`, and reserves that room. This applies backpressure to chunks and bodies.
    /// A request larger than the queue reserves the whole queue. Cancel safe: nothing is reserved until the future resolves.
    ///
    /// # Errors
    /// `WritesClosed`.
    pub async fn reserve(&self, bytes: u32) -> Result<Permit, EngineError> {
        self.room_in(&self.inner.room, bytes).await
    }

    /// Like [`Engine::reserve`], but for rows. They have their own budget of the same size, so they never wait behind chunks.
    ///
    /// # Errors
    /// `WritesClosed`.
    pub async fn reserve_row(&self, bytes: u32) -> Result<Permit, EngineError> {
        self.room_in(&self.inner.rows_room, bytes).await
    }

    async fn room_in(&self, room: &Arc<Semaphore>, bytes: u32) -> Result<Permit, EngineError> {
        self.check_writes()?;
        let bytes = bytes.min(self.inner.store.options.queue_bytes);
        let permit = Arc::clone(room).acquire_many_owned(bytes).await;
        permit
            .map(|permit| Permit { _permit: permit })
            .map_err(|_| stopped())
    }

    /// Queues a mutation without blocking. Mutations are written in the order of the calls, except that rows may overtake large
    /// chunks. The returned commit resolves once the mutation is synced and in the index.
    pub fn submit(&self, mutation: Mutation) -> Commit {
        let caching = match mutation {
            Mutation::Chunk { .. } => CachePolicy::Bypass,
            _ => CachePolicy::Keep,
        };
        self.enqueue(mutation, caching, None, |it| self.inner.queue.push(it))
    }

    /// Like [`Self::submit`], for a chunk whose checksums the caller has computed. The caller also chooses the caching, whereas
    /// `submit` caches everything but chunks.
    pub fn submit_chunk(&self, chunk: Mutation, caching: CachePolicy, sums: FrameSums) -> Commit {
        self.enqueue(chunk, caching, Some(sums), |it| self.inner.queue.push(it))
    }

    /// Announces that more chunks of an upload are about to be submitted. A spinning disk briefly waits for them, so that they
    /// share one sync.
    pub fn expect_chunks(&self) {
        self.inner.queue.expect_chunks();
    }

    /// Like [`Self::submit`], for a row. The writer wakes only when the calling task yields, so rows that arrive together share
    /// a commit. Must be called within a runtime.
    pub fn submit_in_group(&self, mutation: Mutation) -> Commit {
        if self.inner.store.options.is_driven_by_caller {
            return self.submit(mutation);
        }
        self.enqueue(mutation, CachePolicy::Keep, None, |record| {
            if let Some(wakeup) = self.inner.queue.push_deferred(record) {
                tokio::spawn(async move { drop(wakeup) });
            }
        })
    }

    fn enqueue(
        &self,
        mutation: Mutation,
        caching: CachePolicy,
        sums: Option<FrameSums>,
        push: impl FnOnce(QueuedRecord),
    ) -> Commit {
        let (sender, done) = oneshot::channel();
        let origin = match mutation {
            Mutation::Link { source, .. } => RecordSource::Linked { source },
            _ => RecordSource::Submitted,
        };

        match (self.inner.store.gate.check(), split(mutation)) {
            (Err(error), _) => drop(sender.send(Err(error))),
            (Ok(()), None) => drop(sender.send(Err(EngineError::io(
                "submit a mutation",
                "it is longer than 4 GiB",
            )))),
            (Ok(()), Some((entry, first, second))) => push(QueuedRecord {
                entry,
                sums: sums.unwrap_or_else(|| FrameSums::of(&[&first, &second])),
                first,
                second,
                origin,
                caching,
                done: Some(sender),
            }),
        }
        Commit { done }
    }

    /// Returns the metadata that this disk stores for a partition, such as the partition's epoch (membership version) and when
    /// the disk joined it.
    pub fn partition(&self, partition: PartitionId) -> PartitionFacts {
        partition_facts(&self.inner.store, partition)
    }

    /// Returns a counter that rises whenever the stored metadata of any partition or bucket changes, for example a partition's
    /// epoch.
    pub fn fact_changes(&self) -> u64 {
        self.inner.store.state.read().fact_changes
    }

    /// Returns the epoch (membership version) up to which this disk's membership of `partition` is void, for example because the
    /// disk lost data. Returns `None` if that never happened.
    ///
    /// For example, after `Some(7)` the disk may vote in the partition only once it has joined again, at epoch 8 or later.
    pub fn lost_up_to(&self, partition: PartitionId) -> Option<Epoch> {
        let lost = self.inner.store.fact(FactKey::Lost(partition));
        // Stored as the epoch plus one, so that zero means none.
        lost.time.0.checked_sub(1).map(Epoch)
    }

    /// Returns a bucket's generation, or 0 if none is stored. The generation is a counter that rises when the bucket is removed
    /// or a setting that governs requests changes.
    pub fn generation(&self, bucket: BucketId) -> Generation {
        Generation(self.inner.store.fact(FactKey::Generation(bucket)).time.0)
    }

    /// Returns the stored generations (counters of changes to a bucket's settings) of up to `limit` buckets, in id order,
    /// starting after `after`.
    pub fn generations(
        &self,
        after: Option<BucketId>,
        limit: usize,
    ) -> Vec<(BucketId, Generation)> {
        let mut found: Vec<_> = {
            let state = self.inner.store.state.read();
            let facts = state.facts.iter();
            let generations = facts.filter_map(|(key, fact)| match key {
                FactKey::Generation(bucket) => Some((*bucket, Generation(fact.value.time.0))),
                _ => None,
            });
            generations
                .filter(|(bucket, _)| after.is_none_or(|after| *bucket > after))
                .collect()
        };
        found.sort_unstable();
        found.truncate(limit);
        found
    }

    /// Returns the promise horizon as it was at startup: an upper bound on the timestamps of all Paxos ballots that this disk
    /// promised before the restart.
    pub fn horizon_found(&self) -> Timestamp {
        self.inner.horizon_found
    }

    /// Returns the promise horizon that is stored now: an upper bound on the timestamps of all Paxos ballots that this disk has
    /// promised. Blocks while the anchor file is written.
    pub fn horizon_recorded(&self) -> Timestamp {
        self.inner.store.anchor.lock().facts.horizon
    }

    /// Like [`Engine::record_horizon`], for a disk that is being opened. Blocks.
    ///
    /// # Errors
    /// `WritesClosed`, `Full`.
    pub fn record_horizon_at_start(&self, horizon: Timestamp) -> Result<(), EngineError> {
        self.inner.store.write_anchor(horizon)
    }

    /// Durably raises the promise horizon. The disk may then promise Paxos ballots with timestamps up to `horizon`, without
    /// storing each promise. A lower value than the stored one changes nothing.
    ///
    /// # Errors
    /// `WritesClosed`, `Full`.
    pub async fn record_horizon(&self, horizon: Timestamp) -> Result<(), EngineError> {
        // Do not queue behind reads, because writes are waiting for the new horizon.
        let permit = self.acquire(&self.inner.limits.horizon).await?;
        self.run_with(permit, move |inner| inner.store.write_anchor(horizon))
            .await
    }

    /// Whether space is so low that clients' bodies must be refused.
    pub fn is_full(&self) -> bool {
        self.free_bytes() < self.reserve_bytes()
    }

    /// Whether the disk would accept a chunk or body that repair copies from another replica. Unlike clients, repair may use half
    /// of the disk's reserved free space. Call this before fetching the bytes.
    pub fn has_room_for_copies(&self) -> bool {
        self.takes_writes() && self.free_bytes() >= self.inner.store.options.left_by_bodies()
    }

    /// Returns the disk's free bytes, as last measured by the writer, compaction or the probe.
    ///
    /// They include those of the reserve file. The file system may also report more free space. The engine counts a chunk that shares another chunk's bytes at full size,
    /// because compaction may later give it a copy of its own.
    pub fn free_bytes(&self) -> u64 {
        self.inner.store.unclaimed_bytes()
    }

    /// Like [`Engine::free_bytes`], but queries the file system. Blocks.
    pub fn free_bytes_now(&self) -> u64 {
        self.inner.store.ask_free_bytes();
        self.free_bytes()
    }

    /// Returns the size of the reserve. Clients' bodies are refused when fewer bytes than this are free.
    pub fn reserve_bytes(&self) -> u64 {
        self.inner.store.options.reserve_bytes
    }

    /// How long recent syncs took.
    pub fn sync_times(&self) -> SyncTimes {
        self.inner.store.syncs.times(Instant::now())
    }

    /// Like [`Engine::takes_writes`], but returns the reason.
    pub fn check_writes(&self) -> Result<(), EngineError> {
        self.inner.store.gate.check()?;
        self.unavailable()
            .map_or(Ok(()), |why| Err(EngineError::WritesClosed { why }))
    }

    /// Whether the disk accepts writes.
    pub fn takes_writes(&self) -> bool {
        self.check_writes().is_ok()
    }

    /// Returns the engine's current statistics.
    pub fn stats(&self) -> EngineStats {
        let store = &self.inner.store;
        let (queue_items, queue_bytes) = self.inner.queue.size();
        let counters = &store.counters;
        let index_doubt = store.index_doubt.lock().clone();
        let state = store.state.read();
        let totals = state.segments.totals();

        EngineStats {
            rows: state.counts.objects,
            parts: state.counts.parts,
            chunks: state.counts.chunks,
            live_bytes: totals.live_bytes,
            garbage_bytes: totals.claimed_bytes().saturating_sub(totals.live_bytes),
            segments: state.segments.len() as u64,
            free_bytes: totals.unclaimed(counters.free_bytes.load(Ordering::Relaxed)),
            total_bytes: counters.total_bytes.load(Ordering::Relaxed),
            queue_items,
            queue_bytes,
            commits: counters.commits.load(Ordering::Relaxed),
            records: counters.records.load(Ordering::Relaxed),
            bytes_appended: counters.bytes_appended.load(Ordering::Relaxed),
            checkpoints: counters.checkpoints.load(Ordering::Relaxed),
            table_rows: state.active.len() as u64,
            writes_closed: store.gate.why(),
            is_lost: store.gate.is_lost(),
            index_doubt,
        }
    }

    /// Writes everything applied so far to the index file.
    ///
    /// # Errors
    /// `Full`, `WritesClosed`, `Corrupt`.
    pub async fn checkpoint(&self) -> Result<(), EngineError> {
        let checkpointer = &self.inner.checkpointer;
        if self.inner.store.options.is_driven_by_caller {
            return wait_in_place(|| checkpointer.run_one());
        }
        let (waiter, done) = oneshot::channel();
        checkpointer.order(waiter);
        done.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Rebuilds one piece of the index's secondary lists, which save background jobs from scanning the whole index. Returns
    /// whether there is more to do.
    ///
    /// The lists need rebuilding after a release that has no lists has written the index, after the disk was full, and after the
    /// index was copied to a new file.
    ///
    /// # Errors
    /// `Full`, `WritesClosed`, `Corrupt`, `Io`.
    pub async fn list_once(&self) -> Result<bool, EngineError> {
        // Rebuild the index's secondary lists only if the free space is at least twice the reserve. The lists are dropped when
        // the free space falls below the reserve. Without a margin, a nearly full disk would keep dropping and rebuilding them.
        let wanted = self.reserve_bytes().saturating_mul(2);
        self.on_a_thread(move |inner| {
            let has_room = inner.store.has_room_for_lists(wanted);
            let listed = inner.store.index.list_on(LISTED_AT_ONCE, has_room);
            listed.map_err(|error| inner.store.doubt(error))
        })
        .await
    }

    /// Runs one step of compaction: copies about `max_bytes`, or frees a segment.
    ///
    /// # Errors
    /// `Full`, `WritesClosed`, `Io`.
    pub async fn compact_once(&self, max_bytes: u64) -> Result<CompactReport, EngineError> {
        // Do not queue behind reads, because writes to a full disk are waiting for compaction.
        self.on_a_thread(move |inner| {
            inner.reclaimer.free_unlinked();
            let is_pinned = || inner.store.pin.held().is_some();
            if is_pinned() {
                // Deletes must not wait for a compaction that does not run.
                inner
                    .store
                    .counters
                    .is_reclaiming
                    .store(false, Ordering::Relaxed);
                return Ok(CompactReport::default());
            }
            match inner
                .reclaimer
                .run_once(max_bytes, &|| while inner.step() {})
            {
                // A backup pinned the segments during this step. Compaction resumes when the pin ends.
                Err(EngineError::Io { .. }) if is_pinned() => Ok(CompactReport::default()),
                done => done,
            }
        })
        .await
    }

    /// Asks compaction to reclaim garbage now. Normally, while the amount of live data stays steady, compaction waits until space
    /// runs short.
    pub fn want_room(&self) {
        self.inner.reclaimer.want_room();
    }

    /// Runs one group commit on this thread, for a caller-driven engine. Returns whether there was any work.
    pub fn step(&self) -> bool {
        wait_in_place(|| self.inner.step())
    }

    /// Resolves when [`Engine::step`] has work to do. For a caller-driven engine.
    pub async fn has_work(&self) {
        self.inner.queue.waits().await;
    }

    /// Durably notes in the anchor file how far the log is synced. The writer thread does this whenever it is idle; an engine
    /// without threads needs this call instead.
    pub fn quiet(&self) {
        wait_in_place(|| self.inner.writer.lock().as_mut().map(Writer::on_quiet));
    }
}

impl Inner {
    fn step(&self) -> bool {
        let mut writer = self.writer.lock();
        let Some(writer) = writer.as_mut() else {
            return false;
        };
        let did = writer.step();
        if self.checkpointer.is_due() {
            // A caller-driven engine has nowhere to report the error; it surfaces in the next operation that fails.
            drop(self.checkpointer.run_one());
        }
        did
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.queue.stop();
        self.checkpointer.stop();
        let is_responsive = self.store.watchdog.condition().reason().is_none();
        if !is_responsive && !self.store.options.is_driven_by_caller {
            // The disk hangs, so joining the threads or closing the index would hang too. Leak the store instead. The next start
            // recovers as after a crash.
            std::mem::forget(Arc::clone(&self.store));
            return;
        }
        let me = std::thread::current().id();
        wait_in_place(|| {
            for thread in self.threads.lock().drain(..) {
                if thread.thread().id() != me {
                    // A panic in the thread has already been printed, and there is no caller to pass it to.
                    drop(thread.join());
                }
            }
            self.store.files.close_all();
        });
    }
}
