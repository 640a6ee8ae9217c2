//! One disk as a replica. A replica stores chunks, and votes on the values of its keys with Paxos.
//!
//! The acceptor in `ring` decides how to vote, and the engine stores the result. This module calls both in the order that the
//! protocol needs:
//! - A ballot is promised only once the horizon has reached it. The horizon is a time that is stored on disk.
//! - An Accept is acknowledged only after the fsync.
//! - Replies report only durable state.

mod backlog;
mod cache_budget;
mod chunks;
mod compare;
pub(crate) mod compare_list;
mod deletions;
mod feeds;
mod fetch_queue;
mod garbage;
mod generations;
mod horizon;
mod learner;
mod lines;
mod links;
pub(crate) mod list;
pub(crate) mod live_copy;
mod members;
mod missing;
mod parts;
mod pieces;
mod pool_slot;
mod rebuild_queue;
mod register;
mod restored;
mod slots;
pub(crate) mod start;
#[cfg(test)]
pub(crate) mod tests;

use fetch_queue::MissingChunks;
use generations::Generations;
use horizon::{HorizonKeeper, cover_bad_slot};
use lines::PrepareQueues;
use members::Members;
use rebuild_queue::RebuildQueue;
use ringfort_engine::{
    ChunkFacts, CompactReport, CorruptContent, DeleteRoom, Engine, EngineError, Mutation,
    RecoveryReport,
};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::control::place;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, Epoch, Generation, PartitionId};
use ringfort_ring::invariant;
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Guard, Reason, Refusal};
use ringfort_types::id::{BucketId, ChunkId};
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{DiskClaim, DiskFault, DiskNote, DiskStatus, SyncStatusReply};
use slots::Slots;
use start::{Start, StartStanding};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) use deletions::Deletions;
pub(crate) use learner::{Adoption, Learning};
pub(crate) use members::Basis;
pub(crate) use pool_slot::PoolSlot;

/// One disk of a node, as its peers see it. Cheap to clone.
#[derive(Clone)]
pub(crate) struct DiskReplica {
    inner: Arc<Inner>,
}

struct Inner {
    engine: Engine,
    environment: Environment,
    max_skew_ms: u64,
    slots: Slots,
    lines: PrepareQueues,
    horizon: HorizonKeeper,
    members: Members,
    generations: Generations,
    cache_budget: ringfort_wire::locks::Mutex<cache_budget::CacheBudget>,
    missing: MissingChunks,
    rebuilds: ringfort_wire::locks::Mutex<RebuildQueue>,
    deletions: Deletions,
    log_changes: feeds::LogChanges,
    /// The ballots of the damaged bodies that reads have logged.
    logged_damage: ringfort_wire::locks::Mutex<BTreeSet<Ballot>>,
    recovery: RecoveryReport,
    /// The state of this start-up of the disk. The disk serves no data until the cluster confirms that it is not an outdated
    /// copy, such as a rolled-back snapshot.
    start: Start,
}

impl DiskReplica {
    /// Wraps an opened disk. Blocks.
    ///
    /// # Errors
    /// If the disk's `anchor` file is partly damaged, and cannot be rewritten.
    pub(crate) fn new(
        engine: Engine,
        recovery: RecoveryReport,
        environment: Environment,
        max_skew_ms: u64,
        start: Start,
    ) -> Result<Self, EngineError> {
        if recovery.is_anchor_slot_bad {
            tracing::error!(disk = %engine.disk_id(), "half of the disk's anchor was damaged; the other half replaces it");
            cover_bad_slot(&engine, environment.now_ms(), max_skew_ms)?;
        }

        // After a restore, `mark.rows` lists the partitions of which this disk was a full member. The list comes from the
        // backup's layout file, which may have been copied earlier or later than the data. So keep an entry only if the engine
        // has stored the same epochs for that partition.
        start.mark.lock().rows.retain(|partition, past| {
            let facts = engine.partition(*partition);
            !start.was_restored || (facts.epoch, facts.joined) == (past.epoch, past.joined)
        });

        let missing = MissingChunks::default();
        for id in &recovery.lost_chunks {
            missing.note_lost(*id);
        }

        Ok(Self {
            inner: Arc::new(Inner {
                horizon: HorizonKeeper::new(engine.clone()),
                generations: Generations::default(),
                members: Members::default(),
                slots: Slots::default(),
                lines: PrepareQueues::default(),
                deletions: Deletions::new(engine.clone()),
                log_changes: feeds::LogChanges::default(),
                cache_budget: ringfort_wire::locks::Mutex::default(),
                logged_damage: Default::default(),
                missing,
                rebuilds: ringfort_wire::locks::Mutex::default(),
                engine,
                environment,
                max_skew_ms,
                recovery,
                start,
            }),
        })
    }

    pub(crate) fn id(&self) -> DiskId {
        self.inner.engine.disk_id()
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.inner.engine
    }

    /// Notes that a chunk of this disk is unreadable, so that it is fetched again.
    pub(crate) fn note_rotten_chunk(&self, chunk: ChunkId) {
        if !self.queue_damaged_piece(chunk) {
            self.inner.missing.note_lost(chunk);
        }
    }

    pub(crate) fn deletions(&self) -> &Deletions {
        &self.inner.deletions
    }

    /// Applies a cluster layout to this disk. The disk stores the layout's epoch for each of its partitions, and then serves
    /// requests in that epoch.
    ///
    /// Does nothing until the cluster has confirmed the disk's current start-up.
    ///
    /// The layout may show that a clone of this disk has started since then. In that case, this disk stops answering.
    pub(crate) async fn adopt_layout(&self, layout: &Layout) -> Result<(), EngineError> {
        if !self.is_confirmed() {
            return Ok(());
        }
        let named = layout.disk(self.id()).and_then(|(_, entry)| entry.boot);
        if !self.inner.start.agrees_with(place(layout), named) {
            self.inner.members.leave_all();
            let why = "another copy of this disk has started, and replaces this one";
            tracing::error!(disk = %self.id(), "{why}");
            self.inner
                .start
                .refuse(DiskFault::Superseded, why.to_owned());
            return Ok(());
        }
        self.adopt_and_store(layout).await
    }

    /// Returns the id and the confirmation status of this start-up of the disk.
    pub(crate) fn start(&self) -> &Start {
        &self.inner.start
    }

    /// Whether the nodes that decide the layout have confirmed that this is the newest copy of the disk. Until then it may be
    /// an old copy, such as a rolled-back snapshot, so its data must not be trusted.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.inner.start.standing() == StartStanding::Confirmed
    }

    /// Returns why this disk is out of service, or `None` if it is serving. Also returns `None` if it is only waiting for its
    /// start to be confirmed, or for a restore to finish.
    pub(crate) fn why_out_of_service(&self) -> Option<String> {
        let (fault, why) = self.fault()?;
        use DiskFault::{Merging, Restored, Unconfirmed};
        (![Unconfirmed, Restored, Merging].contains(&fault)).then_some(why)
    }

    /// Returns why this disk accepts no writes now, with a message for the operator. Returns `None` if it accepts them.
    pub(crate) fn fault(&self) -> Option<(DiskFault, String)> {
        const RESTORED: &str = "this restored copy waits for `ringfort unsafe-recover --restored`";
        const MERGING: &str = "merging the copies of its partitions";
        const ASKING: &str =
            "waiting for the control set to confirm that this is the newest copy of the disk";
        let engine = &self.inner.engine;
        let standing = self.inner.start.standing();
        match (standing, engine.stats().writes_closed, engine.unavailable()) {
            (StartStanding::Refused(fault, why), ..) => Some((fault, why)),
            (_, Some(why), _) | (_, None, Some(why))
                if engine.is_moved_index_failing() && !self.is_lost() =>
            {
                Some((DiskFault::IndexAway, why))
            }
            (_, Some(why), _) => Some((DiskFault::Failed, why)),
            (.., Some(why)) => Some((DiskFault::Unresponsive, why)),
            _ if self.start().mark.lock().is_pending => {
                Some((DiskFault::Restored, RESTORED.into()))
            }
            _ if !self.unmerged().is_empty() => Some((DiskFault::Merging, MERGING.into())),
            (StartStanding::Asking, ..) => Some((DiskFault::Unconfirmed, ASKING.to_owned())),
            (StartStanding::Confirmed, ..) => None,
        }
    }

    /// Whether the disk may have lost acknowledged data. The cluster marks such a disk out at once.
    ///
    /// The other faults in [`DiskReplica::why_out_of_service`] may be fixed by a restart, or by refilling the disk from other
    /// disks.
    pub(crate) fn is_lost(&self) -> bool {
        self.inner.engine.stats().is_lost
    }

    /// Returns the horizon: a time recorded on this disk, beyond which the disk has promised no ballot.
    pub(crate) fn promised_up_to(&self) -> Timestamp {
        self.inner.horizon.granted_up_to()
    }

    /// Builds the claim that this disk sends at startup. The claim asks the cluster to confirm that the disk is not an outdated
    /// copy, such as a rolled-back snapshot.
    ///
    /// If the disk has been reset with [`DiskReplica::give_up`], pass that call's `version` as `given_up`.
    pub(crate) fn claim(&self, given_up: Option<Epoch>) -> DiskClaim {
        DiskClaim {
            disk: self.id(),
            boot: self.inner.start.id(),
            known: self.inner.start.known().to_vec(),
            horizon: self.inner.engine.horizon_found(),
            given_up,
        }
    }

    /// Durably removes this disk from all partitions that it joined in layout `version` or earlier. Call this if the disk is an
    /// outdated copy, such as a rolled-back snapshot.
    ///
    /// This also raises the disk's horizon, its stored time limit on promises. `horizon` is the value that the newer copy of the
    /// disk has reported. With a lower horizon, this disk would look outdated again at its next start.
    pub(crate) async fn give_up(
        &self,
        partitions: u32,
        version: Epoch,
        horizon: Timestamp,
    ) -> Result<(), EngineError> {
        self.inner.horizon.cover(horizon).await?;
        let lost = |number| Mutation::Lost {
            partition: PartitionId(number),
            joined: version,
        };
        let commits: Vec<_> = (0..partitions)
            .map(|number| self.inner.engine.submit(lost(number)))
            .collect();
        for commit in commits {
            commit.await?;
        }
        Ok(())
    }

    /// Returns the highest generation (version of a bucket's settings) that this disk has seen for `bucket`, or 0.
    pub(crate) fn generation_of(&self, bucket: BucketId) -> Generation {
        self.inner.generations.held(&self.inner.engine, bucket)
    }

    /// The partition of a chunk; `None` before a layout is known.
    pub(crate) fn partition_of_chunk(&self, chunk: ChunkId) -> Option<PartitionId> {
        self.inner.members.partition_of_chunk(chunk)
    }

    /// Adds to `reply` which partitions this disk has finished copying, is still copying, or has lost.
    pub(crate) fn sync_status(&self, layout: &Layout, reply: &mut SyncStatusReply) {
        let members = &self.inner.members;
        let engine = &self.inner.engine;
        members.sync_status(engine, layout, reply);
    }

    /// Returns a value that changes whenever this disk's role in any partition may have changed.
    pub(crate) fn basis(&self, layout: &Layout) -> Basis {
        self.inner.members.basis(&self.inner.engine, layout)
    }

    /// Subscribes to the number of layouts that this disk has applied. The disk applies each shortly after the process receives
    /// it.
    pub(crate) fn adoptions(&self) -> tokio::sync::watch::Receiver<u64> {
        self.inner.members.adoptions()
    }

    /// Returns how many more milliseconds this disk will refuse all ballots after its restart.
    ///
    /// The disk has forgotten its promises, so it refuses every ballot that it could have promised before. It also refuses
    /// ballots too far ahead of its clock. Until the clock has advanced, these two rules may leave no acceptable ballot.
    pub(crate) fn horizon_wait_ms(&self) -> u64 {
        let now_ms = self.inner.environment.now_ms();
        self.inner.horizon.wait_ms(now_ms, self.inner.max_skew_ms)
    }

    /// Whether this disk can serve any partition and accepts writes.
    pub(crate) fn is_serving(&self) -> bool {
        self.inner.members.has_any_to_serve(self.engine()) && self.inner.engine.takes_writes()
    }

    pub(crate) async fn checkpoint(&self) -> Result<(), EngineError> {
        self.inner.engine.checkpoint().await
    }

    /// Whether the disk has so little free space that it refuses object data from clients.
    pub(crate) fn is_full(&self) -> bool {
        self.inner.engine.is_full()
    }

    /// Runs one step of compaction, whose work is limited by `max_bytes`.
    pub(crate) async fn compact(&self, max_bytes: u64) -> Result<CompactReport, EngineError> {
        /// How long after a backup the disk expects another one (35 days). Compaction cannot free space while a backup runs. So
        /// during these days it frees space early, instead of waiting until space runs short.
        const NEXT_PIN_WITHIN_MS: u64 = 35 * 86_400_000;
        let now_ms = self.inner.environment.now_ms();
        let pin = self.engine().check_pin(now_ms).await?;
        if pin.is_some_and(|it| it.at_ms.abs_diff(now_ms) < NEXT_PIN_WITHIN_MS) {
            self.engine().want_room();
        }
        let report = self.inner.engine.compact_once(max_bytes).await?;
        for rot in &report.rot {
            // Queue damaged chunks for repair. Damaged rows are left to the next scrub, because they cannot simply be fetched
            // from another replica.
            if let CorruptContent::Chunk { id, .. } = rot.held {
                self.note_rotten_chunk(id);
            }
        }
        ringfort_jobs::report::advance(report.bytes_freed);
        Ok(report)
    }

    /// Whether this start of the disk has found a current row damaged.
    pub(crate) fn has_found_damaged_rows(&self) -> bool {
        let mut rot = self.inner.recovery.rot.iter();
        rot.any(|it| matches!(it.held, CorruptContent::Row { .. }))
    }

    /// Returns this disk's name in the list of background jobs.
    pub(crate) fn label(&self) -> String {
        format!("disk {:.8}", self.id().to_string())
    }

    pub(crate) fn status(&self) -> DiskStatus {
        let stats = self.inner.engine.stats();
        DiskStatus {
            id: self.id(),
            writes_closed: self.fault().map(|(_, why)| why),
            rows: stats.rows,
            chunks: stats.chunks,
            live_bytes: stats.live_bytes,
            garbage_bytes: stats.garbage_bytes,
            free_bytes: stats.free_bytes,
            total_bytes: stats.total_bytes,
            // Report no missing chunks for an unavailable disk. It cannot fetch them, so they would be reported even after its
            // data had been rebuilt on other disks.
            missing_chunks: match self.inner.engine.unavailable() {
                None => self.inner.missing.count() + self.rebuilds().len() as u64,
                Some(_) => 0,
            },
            recovery: self.recovery_in_words(),
        }
    }

    fn recovery_in_words(&self) -> Vec<String> {
        let report = &self.inner.recovery;
        let mut words = Vec::new();
        if self.engine().is_resting() {
            words.push(DiskNote::Resting.line().to_owned());
        }
        match self.engine().delete_room() {
            DeleteRoom::Enough => {}
            DeleteRoom::AfterCompaction => words.push(DiskNote::DeletesWait.line().to_owned()),
            DeleteRoom::Spent => words.push(DiskNote::NoRoomToDelete.line().to_owned()),
        }
        if self.inner.start.was_old_copy() {
            words.push(
                "this was an old copy of the disk: its partitions are being copied again"
                    .to_owned(),
            );
        }
        if self.start().has_doubts() {
            words.push(DiskNote::PerhapsDeleted.line().to_owned());
        }
        if self.start().is_live_copy() {
            words.push(DiskNote::CopyNotRestored.line().to_owned());
        }

        if let Some(why) = &report.index_rebuilt {
            words.push(format!("the index was rebuilt: {why}"));
        }
        if !report.holes.is_empty() {
            words.push("the log was damaged, and nothing tells what it held there".to_owned());
        }
        if !report.lost_partitions.is_empty() {
            words.push(format!(
                "{} partitions have lost data; this disk does not vote there until they are copied again",
                report.lost_partitions.len()
            ));
        }
        if !report.missing_segments.is_empty() {
            words.push(format!(
                "{} segment files were missing",
                report.missing_segments.len()
            ));
        }
        if !report.lost_chunks.is_empty() {
            words.push(format!(
                "{} chunks were damaged and are being fetched again",
                report.lost_chunks.len()
            ));
        }

        words
    }

    /// Collects the state of the partition and bucket that a request is checked against.
    ///
    /// Fails unless this disk currently votes in the partition, and the request is meant for it. For that, `to` must name this
    /// disk and the epoch in which it last joined the partition.
    fn guard(
        &self,
        to: Replica,
        partition: PartitionId,
        bucket: BucketId,
    ) -> Result<Guard, NodeError> {
        self.guard_in(&self.inner.members.memberships(), to, partition, bucket)
    }

    /// Waits while a new epoch of the partition is being written to this disk.
    fn wait_while_closed(
        &self,
        partition: PartitionId,
    ) -> impl Future<Output = Result<(), NodeError>> {
        self.inner
            .members
            .wait_while_closed(self.engine(), partition)
    }

    /// As [`DiskReplica::guard`], with memberships that the caller has locked.
    fn guard_in(
        &self,
        memberships: &members::LockedMemberships<'_>,
        to: Replica,
        partition: PartitionId,
        bucket: BucketId,
    ) -> Result<Guard, NodeError> {
        let epoch = memberships.epoch_of(to, partition)?;
        let facts = self.inner.engine.partition(partition);
        if facts.is_lost() {
            return Err(NodeError::new(
                NodeErrorCode::NotMember,
                "this disk has lost data of the partition and no longer votes there",
            ));
        }
        invariant!(
            facts.epoch >= epoch && facts.joined >= to.joined,
            "a disk must store its epoch and its join before it votes: {to:?} in {epoch:?} with {facts:?}"
        );

        Ok(Guard {
            epoch,
            generation: self.inner.generations.held(&self.inner.engine, bucket),
            floor: facts.floor,
            bound: facts.bound,
            horizon: self.inner.horizon.refused_up_to(),
            now_ms: self.inner.environment.now_ms(),
            max_skew_ms: self.inner.max_skew_ms,
        })
    }

    /// Stores `shown`, the bucket's generation (settings version) in a request, if it is newer than this disk's. Call this before
    /// answering the request.
    async fn adopt_generation(&self, bucket: BucketId, shown: Generation) -> Result<(), NodeError> {
        self.inner
            .generations
            .adopt(&self.inner.engine, bucket, shown)
            .await
            .map_err(node_error)
    }
}

/// Converts an engine error into the error that the caller sees.
pub(crate) fn node_error(error: EngineError) -> NodeError {
    let code = match &error {
        EngineError::Corrupt { .. } => NodeErrorCode::Corrupt,
        EngineError::Io { .. } | EngineError::NotLinked(_) => NodeErrorCode::Io,
        EngineError::Full => NodeErrorCode::Full,
        EngineError::WritesClosed { .. } => NodeErrorCode::WritesClosed,
    };
    NodeError::new(code, error.to_string())
}

/// Describes a stored chunk as a manifest does.
pub(crate) const fn chunk_ref(id: ChunkId, facts: &ChunkFacts) -> ChunkRef {
    ChunkRef {
        id,
        len: facts.len_bytes,
        digest: facts.digest,
    }
}

/// Builds the refusal for a request that has the wrong epoch for its partition.
///
/// `past` normally tells the writer which ballot to exceed for its key. Here it is zero, because the refusal concerns the whole
/// partition.
fn stale_epoch(guard: &Guard) -> Refusal {
    Refusal {
        reason: Reason::Epoch,
        past: ringfort_ring::ballot::Ballot::ZERO,
        floor: guard.floor,
        bound: guard.bound,
        epoch: guard.epoch,
        generation: guard.generation,
        clock_ms: guard.now_ms,
    }
}

/// Refuses a request unless its `epoch` is the partition's current epoch (membership version) on this disk.
fn check_epoch(guard: &Guard, epoch: Epoch) -> Result<(), Refusal> {
    if guard.epoch == epoch {
        Ok(())
    } else {
        Err(stale_epoch(guard))
    }
}
