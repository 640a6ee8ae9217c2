//! One pass of garbage collection over one disk. It scans the rows, drops the tombstones among them, and then scans the chunks.

use super::orphans::OwnerVerdicts;
use super::rules::{Kind, has_turn, is_first, kind_of, needs_parts};
use super::tombstones::{DropOutcome, Tombstones, collect_partition, raise_floor};
use super::undated::RaisedFloors;
use super::{GarbagePace, GarbageReport};
use crate::peers::ask_peer;
use crate::repair::losses::repair_or_report_row;
use crate::replica::DiskReplica;
use ringfort_coordinator::{BucketRef, Coordinator, ReadError};
use ringfort_engine::walk::{ScanCursor, WalkedRow};
use ringfort_jobs::report;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::{Clock, Timestamp};
use ringfort_ring::id::{Generation, NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::register::bound;
use ringfort_types::catalog::first_generation;
use ringfort_types::id::{BucketId, ChunkId, Payload, RowKey, UploadId};
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::KeyState;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::CallError;
use ringfort_wire::message::Call;
use ringfort_wire::transport::Transport;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Rows examined in one step.
const ROWS_A_STEP: usize = 1_000;
/// Chunks examined in one step.
const CHUNKS_A_STEP: usize = 500;
/// How far other nodes' clocks may lag behind this node's, in milliseconds. Garbage must be this much older than its minimum age,
/// so that it is old enough by their clocks too.
const SKEW_MS: u64 = 1_000;
/// The maximum number of requested chunk deletions to remember, so that later passes can skip those chunks.
const CONDEMNED_MAX: usize = 500_000;

/// The connections and settings that all passes of garbage collection share.
pub(crate) struct Collector {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) environment: Environment,
    pub(crate) pace: GarbagePace,
}

impl Collector {
    pub(super) async fn ask<C: Call>(
        &self,
        node: NodeId,
        request: C,
    ) -> Result<C::Reply, CallError> {
        let transport = self.transport.as_ref();
        Ok(ask_peer(transport, node, request, Payload::new()).await?.0)
    }
}

/// State carried from one pass to the next. Safe to lose.
#[derive(Debug, Default)]
pub(crate) struct GarbageMemory {
    /// The number of passes so far. A partition's replicas take turns to check the partition's rows. This number decides whose
    /// turn it is.
    pub(crate) pass: u64,
    /// The number of the current chunk scan. A partition's replicas take turns to check the partition's chunks. This number
    /// decides whose turn it is.
    chunk_pass: u64,
    chunks_begun: Option<Instant>,
    /// Where the next pass resumes the chunk scan, if the last one did not finish it.
    chunks_after: Option<ChunkId>,
    /// Chunks that will be deleted when their grace period ends.
    condemned: HashMap<ChunkId, Instant>,
    floors: HashMap<PartitionId, RaisedFloors>,
}

impl GarbageMemory {
    pub(super) fn is_condemned(&self, chunk: ChunkId) -> bool {
        self.condemned.contains_key(&chunk)
    }

    pub(super) fn condemn(&mut self, chunk: ChunkId, until: Instant) {
        if self.condemned.len() < CONDEMNED_MAX {
            self.condemned.insert(chunk, until);
        }
    }

    fn begin_pass(&mut self, tombstone_age: Duration) {
        self.pass += 1;
        let now = Instant::now();
        self.condemned.retain(|_, until| *until > now);
        for floors in self.floors.values_mut() {
            floors.advance(now, tombstone_age);
        }
    }

    /// Resumes the chunk scan if one is unfinished. Otherwise starts a new scan, provided that the previous scan began at least
    /// `rest` ago.
    ///
    /// `first` is called only for the first scan after startup. It returns the initial `chunk_pass`, and the chunk id to start
    /// after.
    fn begin_chunks(
        &mut self,
        rest: Duration,
        first: impl FnOnce() -> (u64, Option<ChunkId>),
    ) -> Stage {
        if let Some(after) = self.chunks_after.take() {
            return Stage::Chunks(Some(after));
        }
        let after = match self.chunks_begun {
            Some(at) if at.elapsed() < rest => return Stage::Done,
            Some(_) => None,
            None => {
                let (turn, after) = first();
                self.chunk_pass = turn;
                after
            }
        };
        self.chunk_pass += 1;
        self.chunks_begun = Some(Instant::now());
        Stage::Chunks(after)
    }
}

enum Stage {
    /// Scan the rows after this position, or from the start.
    Rows(Option<ScanCursor>),
    /// Drop the gathered tombstones, and then resume the row scan at this position. `None` means that the row scan is over.
    Tombstones(Option<ScanCursor>),
    Chunks(Option<ChunkId>),
    Done,
}

/// A pass in progress.
pub(super) struct Pass<'a> {
    pub(super) collector: &'a Collector,
    pub(super) memory: &'a mut GarbageMemory,
    pub(super) disk: &'a DiskReplica,
    pub(super) layout: &'a Layout,
    pub(super) report: GarbageReport,
    stage: Stage,
    /// Buckets that may have been removed. The pass examines all of their rows, not just the likely garbage.
    suspicious: Arc<BTreeSet<BucketId>>,
    /// How many chunks have been read.
    chunks_read: usize,
    tombstones: BTreeMap<PartitionId, Tombstones>,
    gathered: usize,
    /// For each partition, the floor to set after the row scan. The partition then refuses writes with ballots up to the floor.
    ///
    /// This serves tombstones whose ballots (timestamps) come from a wrong clock, and so do not tell their age. Such a tombstone
    /// is treated as if it had been written when the floor was raised to its ballot (see `undated.rs`).
    floors_wanted: BTreeMap<PartitionId, Ballot>,
    /// Partitions whose tombstones cannot be dropped in this pass, for example because a replica is down. The pass stops
    /// gathering their tombstones, to leave room for those of other partitions.
    waiting: HashSet<PartitionId>,
    /// The buckets that existed when they were last listed.
    buckets: HashSet<BucketId>,
    /// The buckets that were found to be removed. Each pass finds that out anew, because a forced recovery may undo a removal.
    removed: HashSet<BucketId>,
    /// Listing the buckets failed, and is not retried in this pass.
    are_buckets_unknown: bool,
    pub(super) judged: OwnerVerdicts,
    /// Whether deletions are held, if the current step has asked.
    is_held: Option<bool>,
}

/// Runs one pass of garbage collection over a disk.
pub(crate) async fn collect_disk(
    collector: &Collector,
    memory: &mut GarbageMemory,
    disk: &DiskReplica,
    layout: &Layout,
) -> GarbageReport {
    memory.begin_pass(collector.pace.tombstone_age);

    let generations = disk.engine().generations(None, usize::MAX);
    let raised = generations
        .into_iter()
        .filter(|(_, generation)| *generation > first_generation(layout.era));
    let mut pass = Pass {
        collector,
        memory,
        disk,
        layout,
        report: GarbageReport::default(),
        stage: Stage::Rows(None),
        suspicious: Arc::new(raised.map(|(bucket, _)| bucket).collect()),
        chunks_read: 0,
        tombstones: BTreeMap::new(),
        gathered: 0,
        floors_wanted: BTreeMap::new(),
        waiting: HashSet::new(),
        buckets: HashSet::new(),
        removed: HashSet::new(),
        are_buckets_unknown: false,
        judged: OwnerVerdicts::default(),
        is_held: None,
    };

    while pass.step().await {
        ringfort_engine::budget::next_turn().await;
        tokio::time::sleep(collector.pace.pause).await;
    }
    pass.report
}

impl Pass<'_> {
    /// Does a bounded piece of work, and returns whether there is more.
    async fn step(&mut self) -> bool {
        self.is_held = None;
        match std::mem::replace(&mut self.stage, Stage::Done) {
            Stage::Rows(after) => self.step_rows(after).await,
            Stage::Tombstones(behind) => {
                self.step_tombstones().await;
                self.stage = if !self.tombstones.is_empty() {
                    Stage::Tombstones(behind)
                } else if behind.is_some() {
                    self.gathered = 0;
                    Stage::Rows(behind)
                } else {
                    self.raise_floors().await;
                    self.begin_chunks()
                };
            }
            Stage::Chunks(after) => self.step_chunks(after).await,
            Stage::Done => {}
        }
        !matches!(self.stage, Stage::Done)
    }

    /// Whether orphans must stay. A restore or a recovery may have lost their rows, so they may be all that is left of an object.
    pub(super) async fn keeps_orphans(&mut self) -> bool {
        let coordinator = &self.collector.coordinator;
        if self.is_held.is_none() {
            self.is_held = Some(coordinator.deletion_hold().await.is_some());
        }
        self.is_held == Some(true) || coordinator.awaits_release()
    }

    fn begin_chunks(&mut self) -> Stage {
        let environment = &self.collector.environment;
        let pace = &self.collector.pace;
        let count = self.disk.engine().stats().chunks;
        let is_for_many_passes = count > u64::try_from(pace.chunks_at_once).unwrap_or(u64::MAX);
        self.memory.begin_chunks(pace.chunks_rest(), || {
            if !is_for_many_passes {
                return (0, None);
            }
            // Start at a random chunk. Otherwise a node that restarts often would examine the same first chunks every time.
            let after = ChunkId(environment.random_id());
            (environment.random_below(u64::from(u32::MAX)), Some(after))
        })
    }

    async fn step_rows(&mut self, after: Option<ScanCursor>) {
        let gathered_max = self.collector.pace.tombstones_at_once;
        let examine = ROWS_A_STEP.min(gathered_max);
        let walked = match self.disk.walk_rows(after, examine, &self.suspicious).await {
            Ok(walked) => walked,
            Err(error) => {
                self.fail(&error);
                self.stage = Stage::Tombstones(None);
                return;
            }
        };
        self.report.rows_read += walked.found.len() as u64;
        report::advance(walked.found.len() as u64);
        let reached = walked.found.last().map(|row| row.key.bucket);
        for row in walked.found {
            self.look_at(row).await;
        }
        if let Some(bucket) = reached.filter(|_| walked.examined.is_some()) {
            self.skip_rest_if_bucket_exists(bucket).await;
        }
        self.stage = match walked.examined {
            Some(examined) if self.gathered < gathered_max => Stage::Rows(Some(examined)),
            examined => Stage::Tombstones(examined),
        };
    }

    /// Removes `bucket` from `self.suspicious` if the bucket still exists. The pass then no longer has to read all of the
    /// bucket's rows.
    ///
    /// Most suspicious buckets do exist. A bucket is suspected of being removed whenever its generation counter has risen. But
    /// most changes to a bucket's settings raise that counter too.
    async fn skip_rest_if_bucket_exists(&mut self, bucket: BucketId) {
        if self.suspicious.contains(&bucket) {
            self.look_for(bucket).await;
            if self.buckets.contains(&bucket) {
                Arc::make_mut(&mut self.suspicious).retain(|it| !self.buckets.contains(it));
            }
        }
    }

    async fn look_at(&mut self, row: WalkedRow) {
        let Some(rule) = self.layout.rule(row.partition) else {
            return;
        };

        // The index lists lost rows for this walk, which therefore meets them days before a scrub would.
        if is_lost(&row.state) && rule.members().iter().any(|it| it.disk == self.disk.id()) {
            let coordinator = &self.collector.coordinator;
            if let Err(error) =
                repair_or_report_row(coordinator, self.disk, row.partition, &row.key).await
            {
                self.fail(&error);
            }
        }

        let now_ms = self.collector.environment.now_ms();
        let age_ms = self.collector.pace.tombstone_age_ms();
        // A row is undated if its ballot is far in the future. Such a ballot comes from a wrong clock, and says nothing about the
        // row's age. A ballot that is only a little ahead is trusted, and merely delays the row's collection.
        let far = Timestamp::from_ms(now_ms).plus_ms(age_ms);
        let is_undated = row.ballot.time > far.plus_ms(Clock::REACH_MS + SKEW_MS);
        let cutoff = if is_undated {
            Timestamp::MAX
        } else {
            self.cutoff(age_ms)
        };
        let kind = kind_of(&row.key, row.ballot, &row.state, now_ms, cutoff);

        let has_turn = has_turn(&rule, self.disk.id(), self.memory.pass);
        match kind {
            Kind::Tombstone { is_old } => {
                if is_first(&rule, self.disk.id()) {
                    self.report.tombstones += 1;
                    let is_old = if is_undated {
                        self.date_by_floor(&row)
                    } else {
                        is_old
                    };
                    if is_old && !self.waiting.contains(&row.partition) {
                        self.gathered += 1;
                        let rows = self.tombstones.entry(row.partition).or_default();
                        rows.push((row.key, row.ballot));
                    }
                }
            }
            Kind::Part(upload) if has_turn => self.look_at_part(&row, upload).await,
            Kind::Key if has_turn && self.is_suspicious(row.key.bucket) => {
                self.empty_orphaned_key(&row).await;
            }
            Kind::Untidy { is_old } if has_turn => self.tidy_key(&row, is_old).await,
            Kind::Rewriting if has_turn => {
                if let Err(error) = self.finish_rewrites(&row).await {
                    self.fail(&error);
                }
                self.tidy_key(&row, false).await;
            }
            Kind::Part(_) | Kind::Key | Kind::Rewriting | Kind::Untidy { .. } | Kind::Unknown => {}
        }
    }

    /// Returns whether a tombstone is old enough to drop, if its ballot (timestamp) comes from a clock that ran far ahead.
    ///
    /// That ballot does not tell the age, so the partition's floor is used. The partition refuses writes with ballots up to its
    /// floor. A tombstone at or below the floor was therefore written before the floor was raised, and its age is counted from
    /// then. If necessary, this function schedules such a raise.
    fn date_by_floor(&mut self, row: &WalkedRow) -> bool {
        let floors = self.memory.floors.entry(row.partition).or_default();
        let is_old = floors.is_old(row.ballot);
        if !is_old && floors.may_raise() {
            let wanted = self.floors_wanted.entry(row.partition).or_default();
            *wanted = row.ballot.max(*wanted);
        }
        is_old
    }

    async fn raise_floors(&mut self) {
        while let Some((partition, floor)) = self.floors_wanted.pop_first() {
            if raise_floor(self.collector, self.layout, partition, floor).await {
                let floors = self.memory.floors.entry(partition).or_default();
                floors.note_raised(floor, Instant::now());
                self.report.floors_raised += 1;
            } else if self.waiting.insert(partition) {
                self.report.partitions_waiting += 1;
            }
            tokio::time::sleep(self.collector.pace.pause).await;
        }
    }

    /// Returns the latest time that lies at least `age_ms` in the past by every member's clock.
    pub(super) fn cutoff(&self, age_ms: u64) -> Timestamp {
        bound::to_ask_for(self.collector.environment.now_ms(), age_ms, SKEW_MS)
    }

    /// Whether the bucket may have been removed, judging by this disk alone. The sign is a raised generation counter, because
    /// every removal begins by raising that counter.
    pub(super) fn is_suspicious(&self, bucket: BucketId) -> bool {
        bucket != BucketId::SYSTEM && self.may_be_removed(self.disk.generation_of(bucket))
    }

    /// Whether the bucket may have been removed. If this disk suspects a removal, the suspicion is checked against the cluster's
    /// list of buckets.
    ///
    /// Fetching that list once is much cheaper than reading all of the bucket's keys from other replicas.
    pub(super) async fn may_be_gone(&mut self, bucket: BucketId) -> bool {
        if !self.is_suspicious(bucket) {
            return false;
        }
        self.look_for(bucket).await;
        !self.buckets.contains(&bucket)
    }

    /// Whether a bucket whose generation counter has this value may have been removed. Every removal raises that counter.
    ///
    /// Only raises since the last forced recovery count. The recovery may have lost a bucket's entry in the list of buckets. If
    /// an earlier raise counted, that bucket would look removed, and its data would be deleted although nobody asked for that.
    fn may_be_removed(&self, generation: Generation) -> bool {
        generation > first_generation(self.layout.era)
    }

    /// Whether this pass's layout has the same `era` as the newest layout. Each forced recovery starts a new era.
    fn is_of_this_era(&self) -> bool {
        let newest = self.collector.coordinator.layout();
        newest.is_some_and(|newest| newest.era == self.layout.era)
    }

    /// Whether `bucket` has been removed for good, so that its rows and chunks can be deleted. Returns `false` if in doubt.
    ///
    /// `generation` is the latest value of the bucket's generation counter that the caller knows. Every removal raises that
    /// counter. So the list of buckets is consulted only if `generation` is above the counter's starting value.
    pub(super) async fn is_removed(&mut self, bucket: BucketId, generation: Generation) -> bool {
        if bucket == BucketId::SYSTEM
            || self.buckets.contains(&bucket)
            || !self.may_be_removed(generation)
            || !self.is_of_this_era()
        {
            return false;
        }
        self.look_for(bucket).await;
        self.removed.contains(&bucket) && !self.keeps_orphans().await
    }

    /// Finds out whether a bucket exists, unless that is known already. Afterwards its id is in `self.buckets` or
    /// `self.removed`, or in neither if the buckets could not be listed reliably.
    async fn look_for(&mut self, bucket: BucketId) {
        let is_known = self.buckets.contains(&bucket) || self.removed.contains(&bucket);
        if is_known || self.are_buckets_unknown {
            return;
        }
        // Fetch a fresh list of buckets. `bucket` may have been created after the previous list was fetched, and would then
        // wrongly look removed.
        match self.collector.coordinator.bucket_ids().await {
            Ok(buckets) => self.buckets = buckets,
            Err(error) => {
                self.are_buckets_unknown = true;
                self.fail(&error);
                return;
            }
        }
        // An unlisted bucket has been removed, unless a forced recovery has happened meanwhile and may have lost it.
        if !self.buckets.contains(&bucket) && self.is_of_this_era() {
            self.removed.insert(bucket);
        }
    }

    /// Deletes the row of a multipart part if its upload has ended or its bucket is gone.
    async fn look_at_part(&mut self, row: &WalkedRow, upload: UploadId) {
        let key = RowKey::object(row.key.bucket, row.key.key.clone());
        let is_suspicious = self.is_suspicious(row.key.bucket);
        let is_open_here = || {
            let state = self.disk.own_state(&key);
            state.is_some_and(|state| needs_parts(&state, upload))
        };
        if !is_suspicious && is_open_here() {
            return;
        }
        if self.keeps_orphans().await {
            return;
        }
        let held = self.disk.generation_of(row.key.bucket);
        let is_removed = self.is_removed(row.key.bucket, held).await;
        let emptied = self.empty_part(row, &key, upload, is_removed).await;
        match emptied {
            Ok(true) if is_removed => self.report.rows_buried += 1,
            Ok(true) => self.report.parts_emptied += 1,
            Ok(false) => {}
            Err(error) => self.fail(&error),
        }
        tokio::time::sleep(self.collector.pace.pause).await;
    }

    /// Deletes the row of a multipart part if the part's upload has ended, or if the bucket `is_removed`. Returns whether
    /// anything was deleted.
    ///
    /// One linearizable read of the object's key is enough to decide. The part exists, so its upload must have been created. If
    /// the key does not list the upload as open, the upload has therefore ended for good.
    async fn empty_part(
        &self,
        row: &WalkedRow,
        key: &RowKey,
        upload: UploadId,
        is_removed: bool,
    ) -> Result<bool, ReadError> {
        let coordinator = &self.collector.coordinator;
        let bucket = self.bucket_of(row.key.bucket, row.partition, key).await?;
        if !is_removed {
            let read = coordinator.read::<KeyState>(bucket, key, false).await?;
            if read.state.is_some_and(|state| needs_parts(&state, upload)) {
                return Ok(false);
            }
        }
        Ok(coordinator.empty_part(bucket, &row.key).await?)
    }

    /// Deletes a key's state if its bucket has been removed. Such keys exist because a bucket can be removed while it has open
    /// uploads.
    async fn empty_orphaned_key(&mut self, row: &WalkedRow) {
        let held = self.disk.generation_of(row.key.bucket);
        if !self.is_removed(row.key.bucket, held).await {
            return;
        }
        let emptied = self.empty_key(row).await;
        match emptied {
            Ok(was_any) => self.report.rows_buried += u64::from(was_any),
            Err(error) => self.fail(&error),
        }
        tokio::time::sleep(self.collector.pace.pause).await;
    }

    /// Whether this disk may have an outdated row for one of the object's older versions.
    ///
    /// Each older version has its own row. When a version is removed or changed, that is first noted in the object's main row.
    /// The version's row is updated later.
    fn has_outdated_rows(&self, key: &RowKey) -> bool {
        let is_live = |id| {
            let row = RowKey::object(key.bucket, key.key.row_of(id));
            self.disk
                .own_state(&row)
                .is_some_and(|row| !row.versions().is_empty())
        };
        let state = self.disk.own_state(key).unwrap_or_default();
        state.removed_versions().into_iter().any(is_live) || state.overrides().amended().count() > 0
    }

    /// Brings the rows of an object's older versions up to date. The object's main row has notes on which versions were removed
    /// or changed. This applies the notes, and then clears them.
    ///
    /// Clearing the notes is costly, because it rewrites the main row including its body. So if there is nothing to apply, the
    /// notes stay until the main row is old (`is_old`).
    async fn tidy_key(&mut self, row: &WalkedRow, is_old: bool) {
        let held = self.disk.generation_of(row.key.bucket);
        if self.is_suspicious(row.key.bucket) && self.is_removed(row.key.bucket, held).await {
            return self.empty_orphaned_key(row).await;
        }
        if !is_old && !self.has_outdated_rows(&row.key) {
            return;
        }
        let tidied = match self
            .bucket_of(row.key.bucket, row.partition, &row.key)
            .await
        {
            Ok(bucket) => self.collector.coordinator.tidy_key(bucket, &row.key).await,
            Err(error) => return self.fail(&error),
        };
        if let Err(error) = tidied {
            self.fail(&error);
        }
    }

    async fn empty_key(&self, row: &WalkedRow) -> Result<bool, ReadError> {
        let bucket = self
            .bucket_of(row.key.bucket, row.partition, &row.key)
            .await?;
        let coordinator = &self.collector.coordinator;
        Ok(coordinator.empty_key(bucket, &row.key).await?)
    }

    pub(super) async fn bucket_of(
        &self,
        bucket: BucketId,
        partition: PartitionId,
        row: &RowKey,
    ) -> Result<BucketRef, ReadError> {
        let held = self.disk.generation_of(bucket);
        let coordinator = &self.collector.coordinator;
        coordinator
            .bucket_of_row(bucket, partition, held, row)
            .await
    }

    pub(super) fn fail(&mut self, error: &dyn std::error::Error) {
        tracing::debug!(%error, "cannot collect some garbage; the next collection tries again");
        report::error(error);
        self.report.failed += 1;
    }

    async fn step_tombstones(&mut self) {
        let Some((partition, rows)) = self.tombstones.pop_first() else {
            return;
        };
        match collect_partition(self.collector, self.layout, partition, &rows).await {
            DropOutcome::Rows(count) => {
                self.report.rows_dropped += count;
                self.report.floors_raised += 1;
            }
            DropOutcome::Waits => {
                self.waiting.insert(partition);
                self.report.partitions_waiting += 1;
            }
            DropOutcome::Nothing => {}
        }
    }

    async fn step_chunks(&mut self, after: Option<ChunkId>) {
        let layout = self.layout;
        let disk = self.disk;
        let memory = &*self.memory;
        let wanted = |chunk: ChunkId, partition: PartitionId| {
            let rule = layout.rule(partition);
            rule.is_some_and(|rule| has_turn(&rule, disk.id(), memory.chunk_pass))
                && !memory.is_condemned(chunk)
        };

        let examine = CHUNKS_A_STEP.min(self.collector.pace.chunks_at_once);
        match disk.walk_chunks(after, examine, wanted).await {
            Ok(walked) => {
                self.chunks_read += walked.found.len();
                report::advance(walked.found.len() as u64);
                self.judge_chunks(walked.found).await;
                let has_read_enough = self.chunks_read >= self.collector.pace.chunks_at_once;
                self.stage = match walked.examined {
                    Some(examined) if !has_read_enough => Stage::Chunks(Some(examined)),
                    examined => {
                        self.memory.chunks_after = examined;
                        Stage::Done
                    }
                };
            }
            Err(error) => {
                self.memory.chunks_after = after;
                self.fail(&error);
            }
        }
    }
}
