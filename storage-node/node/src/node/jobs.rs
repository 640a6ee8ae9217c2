//! The background jobs that maintain a node's disks. `assembly.rs` starts them, together with the node's other jobs.
//!
//! Each disk has its own jobs and its own task, so a hung disk blocks only itself. Jobs that run in rounds over all disks (sweeps,
//! garbage collection) skip such a disk.

use super::Node;
use super::compaction::compact;
use super::index_upkeep::keep_index;
use super::late_writes::LateWrites;
use super::rounds::Rounds;
use super::tasks::{TaskPerCall, in_own_task};
use crate::budget::routine;
use crate::claim::{claim_disk, end_outdated_pin};
use crate::repair::{
    BatchOutcome, Collector, GarbageMemory, GarbageReport, Joiner, LEAVE_GRACE, Leaver, Rebuilder,
    Scrubber, SweepPlan, SweepReport, SweepScope, Sweeper, collect_disk, judge_unfetchable,
    sweep_disk,
};
use crate::replica::live_copy::outdate_copies;
use crate::replica::{Basis, DiskReplica};
use futures_util::future::BoxFuture;
use ringfort_control::announce::announce_disks;
use ringfort_control::entries::FoundDisks;
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::plane::ControlPlane;
use ringfort_coordinator::Coordinator;
use ringfort_jobs::{AdaptivePace, JobRunner, RateLimiter, report};
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::Layout;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::link::Pulse;
use ringfort_wire::transport::Transport;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, watch};

/// How long a stopping node may spend on its pending chunk deletions.
const LAST_DELETIONS: Duration = Duration::from_secs(2);
/// How long a stopping node waits for a disk to record its clean shutdown.
const LAST_NOTE: Duration = Duration::from_secs(5);

impl Node {
    /// Follows the layout and maintains the disks until `shutdown` turns true. Call this once. Repairs write through
    /// `coordinator`.
    ///
    /// The future is boxed so that it is compiled once, here, and not in each program that runs a node.
    pub fn run(
        &self,
        transport: Arc<dyn Transport>,
        coordinator: Arc<Coordinator>,
        shutdown: watch::Receiver<bool>,
    ) -> BoxFuture<'_, ()> {
        Box::pin(self.run_jobs(transport, coordinator, shutdown))
    }

    async fn run_jobs(
        &self,
        transport: Arc<dyn Transport>,
        coordinator: Arc<Coordinator>,
        mut shutdown: watch::Receiver<bool>,
    ) {
        // `set` fails only if the coordinator is already set, which does not happen because a node is run only once.
        let _ = self.inner.coordinator.set(Arc::clone(&coordinator));
        let id = self.id();
        coordinator.add_reporter(move |report| report.nodes.push(id));
        let jobs = coordinator.jobs().for_node(id);

        let pace = self.inner.config.join;
        let disks = &self.inner.disks;
        let ssds = disks.iter().filter(|it| !it.engine().does_seek());
        // The default rate limits grow with the number of disks, and an SSD counts as two. While clients are active, copying
        // may slow to a minimum rate (`floor`). That rate stays the same for any number of disks, because they all share one network
        // link with the clients.
        let speed = (disks.slots().len() + ssds.count()) as u64;
        let limiter = |given: Option<u64>, per_disk: u64, weight| {
            let floor = coordinator.floor_under(given.unwrap_or(per_disk), per_disk);
            let floor = floor.saturating_mul(weight);
            let limiter = RateLimiter::new(given.unwrap_or(per_disk * speed));
            let clients = coordinator.clients();
            if coordinator.is_pace_fixed() {
                return limiter.yielding_to(clients, floor);
            }
            let (environment, history) = (&self.inner.environment, &self.inner.traffic);
            limiter.adapting(AdaptivePace::new(environment, clients, history, floor))
        };
        let joiner = Arc::new(Joiner {
            transport: Arc::new(TaskPerCall(Arc::clone(&transport))),
            coordinator: Arc::clone(&coordinator),
            // The last argument multiplies the rate to which copying slows down while clients are active. It is 2 for rebuilding
            // lost replicas, because durability matters more than clients' latency.
            repair: limiter(pace.repair_bytes_per_s, 256 << 20, 2),
            balance: limiter(pace.balance_bytes_per_s, 64 << 20, 1),
            totals: Arc::clone(&self.inner.joins),
            fruitless_passes: Default::default(),
            window_bytes: pace.window_bytes,
            layouts: self.inner.layout.clone(),
        });

        let sweeper = Arc::new(Sweeper {
            transport: Arc::clone(&transport),
            coordinator: Arc::clone(&coordinator),
            environment: self.inner.environment.clone(),
            pace: self.inner.config.sweep,
        });
        let collector = Arc::new(Collector {
            transport: Arc::clone(&transport),
            coordinator,
            environment: self.inner.environment.clone(),
            pace: self.inner.config.garbage,
        });

        let scrub_turn = Arc::new(Mutex::new(()));
        let disks = (0..disks.slots().len()).map(|at| {
            let node = self.clone();
            let jobs = jobs.clone();
            let joiner = Arc::clone(&joiner);
            let scrub_turn = Arc::clone(&scrub_turn);
            in_own_task(Box::pin(async move {
                let disks = &node.inner.disks;
                let disk = disks.when_open(&disks.slots()[at]).await;
                let jobs = jobs.for_subject(disk.label());
                node.run_disk_jobs(&jobs, &disk, &joiner, &scrub_turn).await;
            }))
        });
        let all = async {
            tokio::join!(
                futures_util::future::join_all(disks),
                self.watch_moves(),
                self.learn_traffic(transport.as_ref(), joiner.coordinator.clients()),
                jobs.supervise("sweep", || self.sweep(&sweeper)),
                jobs.supervise("collect-garbage", || self.collect_garbage(&collector)),
            );
        };
        tokio::select! {
            () = all => {}
            // A dropped sender also means that the process is ending.
            _ = shutdown.wait_for(|stop| *stop) => {}
        }
    }

    /// The jobs of one disk.
    async fn run_disk_jobs(
        &self,
        jobs: &JobRunner,
        disk: &DiskReplica,
        joiner: &Joiner,
        scrub_turn: &Mutex<()>,
    ) {
        let taken = Notify::new();
        let has_index_dir = self.inner.config.index_dir.is_some();
        let coordinator = &joiner.coordinator;
        let transport = joiner.transport.as_ref();
        let scrubber = Scrubber {
            coordinator: Arc::clone(coordinator),
            environment: self.inner.environment.clone(),
            pace: self.inner.config.scrub,
            hurries: self.inner.config.engine.rests_after.is_some(),
            board: &self.inner.scrubs,
            ordered: &self.inner.scrub_ordered,
            turn: scrub_turn,
        };
        let upkeep = || keep_index(disk, has_index_dir);

        tokio::join!(
            jobs.supervise("claim-disk", || async {
                claim_disk(self, disk, transport, self.inner.layout.clone()).await;
                taken.notify_one();
                end_outdated_pin(self, disk, transport).await;
            }),
            jobs.supervise("apply-layout", || self.follow_layout(disk, &taken)),
            jobs.supervise("delete-chunks", || run_deletions(disk, self.inner.pulse)),
            jobs.supervise("fetch-chunks", || self.fetch_missing(disk, joiner)),
            jobs.supervise("scrub", || routine(coordinator, scrubber.run(disk))),
            jobs.supervise("rebuild-fragments", || self.rebuild(disk, joiner)),
            jobs.supervise("compact", || compact(disk, coordinator)),
            jobs.supervise("build-index", || routine(coordinator, upkeep())),
            jobs.supervise("move-partitions", || self.join_and_leave(disk, joiner)),
        );
    }

    /// Adds the node's new disks to the layout.
    ///
    /// A new disk may be the replacement for a missing disk. To learn which disks are missing, this first waits until every disk
    /// has opened or failed.
    pub async fn announce_disks(
        self: Arc<Self>,
        plane: ControlPlane,
        layouts: Arc<LayoutStore>,
        mut shutdown: watch::Receiver<bool>,
    ) {
        let settled = async {
            self.inner.disks.when_settled().await;
            // Wait until the layout lists this node at its current address. Until then, this node could be a clone of a running
            // node. A clone's empty disk must not replace a disk of the original.
            let has_arrived = |it: &Layout| it.node(self.id()).is_some() && !self.is_arriving(it);
            let mut shown = layouts.subscribe();
            drop(
                shown
                    .wait_for(|it| it.as_deref().is_some_and(has_arrived))
                    .await,
            );
        };
        tokio::select! {
            () = settled => {}
            _ = shutdown.wait_for(|ends| *ends) => return,
        }

        let found = FoundDisks {
            open: self.disks(),
            failed: self.failed_folders(),
        };
        announce_disks(plane, Arc::clone(&layouts), self.id(), found, shutdown).await;

        let Some(layout) = layouts.current() else {
            return;
        };
        let disks = Arc::clone(&self.inner.disks);
        if let Err(error) = spawn_blocking(move || disks.forget_new(&layout)).await {
            tracing::error!(%error, "cannot remove the files that say which disks are new");
        }
    }

    /// Finishes what is queued and writes a checkpoint, so that the next start is quick. Gives up on a disk that hangs.
    pub async fn shutdown(&self) {
        let disks = self.inner.disks.iter().map(|disk| async {
            let deleted = tokio::time::timeout(LAST_DELETIONS, disk.deletions().run_due(true));
            if deleted.await.is_err() {
                tracing::debug!(disk = %disk.id(), "leaving some deletions to garbage collection");
            }
            let written = disk.engine().while_available(disk.checkpoint()).await;
            if let Err(error) = written.and_then(|it| it.map_err(|error| error.to_string())) {
                tracing::warn!(%error, disk = %disk.id(), "cannot write a checkpoint at shutdown; the next start has to replay the log");
            }
            let own = DiskReplica::clone(disk);
            let noted = spawn_blocking(move || own.start().note_running(false));
            drop(tokio::time::timeout(LAST_NOTE, disk.engine().while_available(noted)).await);
            let noted = disk.engine().while_available(disk.engine().note_stop()).await;
            if let Err(error) = noted.and_then(|it| it.map_err(|error| error.to_string())) {
                tracing::warn!(%error, disk = %disk.id(), "cannot record the stop, so a copy of this disk looks like one after a crash");
            }
            let own = DiskReplica::clone(disk);
            let dated = spawn_blocking(move || own.start().folder().map(outdate_copies));
            drop(tokio::time::timeout(LAST_NOTE, disk.engine().while_available(dated)).await);
        });
        tokio::select! {
            biased;
            _ = futures_util::future::join_all(disks) => {}
            () = self.tick_watchdogs() => {}
        }
    }

    async fn follow_layout(&self, disk: &DiskReplica, taken: &Notify) {
        let mut layout = self.inner.layout.clone();
        loop {
            let current = layout.borrow_and_update().clone();
            if let Some(current) = current
                && !adopt(disk, &current).await
            {
                report::pass_finished();
                let again = tokio::time::sleep(Duration::from_secs(1));
                tokio::select! {
                    _ = layout.changed() => {}
                    () = again => layout.mark_changed(),
                }
                continue;
            }
            report::pass_finished();
            tokio::select! {
                changed = layout.changed() => if changed.is_err() {
                    // The layout sender is gone, so the process is ending.
                    std::future::pending::<()>().await;
                },
                () = taken.notified() => {}
            }
        }
    }

    async fn fetch_missing(&self, disk: &DiskReplica, joiner: &Joiner) {
        loop {
            let has_more = match self.layout() {
                Some(layout) => {
                    disk.fetch_missing(joiner.transport.as_ref(), &layout, &joiner.repair)
                        .await
                }
                None => false,
            };
            judge_unfetchable(&joiner.coordinator, disk).await;
            if !has_more {
                report::pass_finished();
                self.inner.pulse.wait(Duration::from_secs(1)).await;
            }
        }
    }

    async fn rebuild(&self, disk: &DiskReplica, joiner: &Joiner) {
        let rebuilder = Rebuilder::new(joiner, disk, &joiner.repair);
        loop {
            while let Some(layout) = self.layout()
                && Box::pin(rebuilder.run_queue(&layout)).await
            {
                tokio::task::yield_now().await;
            }
            report::pass_finished();
            self.inner.pulse.wait(Duration::from_secs(1)).await;
        }
    }

    /// Returns the disks that take part in the next round of a job. Skips those that are still busy with an earlier round, are
    /// unavailable, or are unconfirmed. An unconfirmed disk may be a rolled-back snapshot, so its data cannot be trusted.
    fn disks_of_round<T: Send + 'static>(&self, rounds: &Rounds<T>) -> Vec<DiskReplica> {
        let disks = self.inner.disks.iter();
        let free = disks.filter(|disk| disk.is_confirmed() && !rounds.is_busy(disk.id()));
        let free = free.filter(|disk| disk.engine().unavailable().is_none());
        free.cloned().collect()
    }

    async fn sweep(&self, sweeper: &Arc<Sweeper>) {
        /// Every Nth sweep examines all differences between replicas. The others examine a difference only if two comparisons
        /// find it unchanged, because one that changes may come from a write in progress.
        const TAKES_ALL_EVERY: u64 = 10;

        let mut plans: BTreeMap<DiskId, SweepPlan> = BTreeMap::new();
        let mut rounds = Rounds::new();
        for count in 1_u64.. {
            // Jitter, so that the nodes of a cluster do not all sweep at once.
            let every_ms = u64::try_from(sweeper.pace.every.as_millis()).unwrap_or(u64::MAX);
            let spread_ms = self.inner.environment.random_below(every_ms.max(4) / 4);
            let board = &self.inner.sweep_board;
            tokio::select! {
                () = tokio::time::sleep(sweeper.pace.every + Duration::from_millis(spread_ms)) => {}
                () = board.wait_for_order() => {}
            }
            let Some(layout) = self.layout() else {
                tokio::time::sleep(Duration::from_millis(500)).await;
                continue;
            };

            let at_ms = self.inner.environment.now_ms();
            let is_ordered = board.begin(at_ms);
            let scope = if is_ordered {
                SweepScope::Ordered { at_ms }
            } else if count % TAKES_ALL_EVERY == 0 {
                SweepScope::All
            } else {
                SweepScope::Lasting
            };

            let mut whole = SweepReport::default();
            // This loop only prepares the sweeps, which run in `rounds.end()`. So the total amount of work is known before any
            // progress is reported.
            for disk in self.disks_of_round(&rounds) {
                // A sweep that an operator has requested compares everything, so it discards the results of earlier sweeps.
                let earlier = plans.remove(&disk.id()).filter(|_| !is_ordered);
                let mut plan = SweepPlan::of(disk.id(), &layout, earlier);
                board.progress().expect(plan.partition_count());
                let layout = Arc::clone(&layout);
                let node = self.clone();
                let sweeper = Arc::clone(sweeper);
                rounds.begin(disk.id(), async move {
                    let progress = node.inner.sweep_board.progress();
                    let sweep = sweep_disk(&sweeper, &disk, &layout, &mut plan, scope, progress);
                    let report = disk.engine().while_available(Box::pin(sweep)).await;
                    report.ok().map(|report| (report, plan))
                });
            }

            let (ended, left) = rounds.end().await;
            for (disk, swept) in ended {
                let Some((report, plan)) = swept else {
                    whole.failed += 1;
                    continue;
                };
                whole.add(&report);
                plans.insert(disk, plan);
            }
            whole.failed += u64::try_from(left).unwrap_or(u64::MAX);

            board.end(self.inner.environment.now_ms(), &whole);
            self.inner
                .progress
                .lock()
                .note_sweep(layout.version, whole.failed > 0);
            if whole.rows_mended + whole.chunks_noted > 0 {
                tracing::info!(
                    rows = whole.rows_mended,
                    chunks = whole.chunks_noted,
                    differing = whole.differing,
                    "a sweep found replicas that differ"
                );
            }
            if whole.failed > 0 {
                report::error(format_args!(
                    "{} comparisons or repairs failed; `ringfort status` shows whether a node is down",
                    whole.failed
                ));
            }
            report::pass_finished();
            self.inner.sweeps.lock().add(whole);
        }
    }

    /// Runs forever: copies the partitions that the layout has assigned to the disk, and deletes those that have moved away.
    /// Copying and deleting alternate, so that a partition is never deleted while it is being copied.
    async fn join_and_leave(&self, disk: &DiskReplica, joiner: &Joiner) {
        const PAUSE_MIN: Duration = Duration::from_millis(500);
        const PAUSE_MAX: Duration = Duration::from_secs(30);

        let mut leaver = Leaver::new(LEAVE_GRACE);
        // `quiet` is `Some` if the last iteration found nothing to do. Later iterations then skip the work, until there is a
        // reason to look again. `Basis` detects changes to the disk's partitions. `LateWrites` says when to check the partitions
        // that the disk has left for delayed writes.
        let mut quiet: Option<(Basis, LateWrites)> = None;
        let written = || {
            let stats = disk.engine().stats();
            (stats.live_bytes, stats.garbage_bytes)
        };
        let mut adoptions = disk.adoptions();
        let mut pause = PAUSE_MIN;

        loop {
            adoptions.mark_unchanged();
            let layout = self.layout();
            let mut joined = BatchOutcome::Idle;
            let layout = layout.filter(|_| disk.is_confirmed());
            let basis = layout.as_ref().map(|layout| disk.basis(layout));
            let is_due = quiet
                .as_mut()
                .is_none_or(|(of, late)| basis != Some(*of) || late.is_check_due(written));

            if let Some((layout, basis)) = layout.zip(basis).filter(|_| is_due) {
                let late = LateWrites::after(written());
                match leaver.leave(disk, &layout, joiner).await {
                    Ok((0, 0)) => {}
                    Ok((rows, chunks)) => {
                        tracing::info!(rows, chunks, disk = %disk.id(), "deleted partitions that have moved to other disks");
                    }
                    Err(error) if error.is_writes_closed() => {}
                    Err(error) => {
                        tracing::warn!(%error, disk = %disk.id(), "cannot delete partitions that have moved to other disks \
                                                                   yet");
                        report::error(error);
                    }
                }

                let is_merged = joiner.merge(disk, &layout).await;
                joined = match joiner.join(disk, &layout).await {
                    BatchOutcome::Idle if !is_merged => BatchOutcome::Stuck,
                    outcome => outcome,
                };
                let is_quiet = joined == BatchOutcome::Idle && !leaver.is_waiting();
                quiet = is_quiet.then_some((basis, late));
            }

            pause = match joined {
                BatchOutcome::More => continue,
                BatchOutcome::Idle => PAUSE_MIN,
                // Back off, because each attempt makes the source disks list all of the partitions' data.
                BatchOutcome::Stuck => (pause * 2).min(PAUSE_MAX),
            };
            report::pass_finished();
            let paused = match joined {
                BatchOutcome::Stuck => tokio::time::sleep(pause),
                BatchOutcome::Idle | BatchOutcome::More => self.inner.pulse.wait(pause),
            };
            tokio::select! {
                Ok(()) = adoptions.changed() => pause = PAUSE_MIN,
                () = paused => {}
            }
        }
    }

    async fn collect_garbage(&self, collector: &Arc<Collector>) {
        const SOON: Duration = Duration::from_secs(5);

        let mut memories: BTreeMap<DiskId, GarbageMemory> = BTreeMap::new();
        let mut rounds = Rounds::new();
        let mut early_wait: Option<Duration> = None;
        let mut damaged_disks = 0;
        loop {
            // Jitter: two nodes collecting at once do no harm, but duplicate the work.
            let every_ms = u64::try_from(collector.pace.every.as_millis()).unwrap_or(u64::MAX);
            let spread_ms = self.inner.environment.random_below(every_ms.max(4) / 4);
            let mut wait = collector.pace.every + Duration::from_millis(spread_ms);
            // A pass repairs or reports lost rows, so begin soon if a disk has found some. Slow disks open after this job starts.
            loop {
                let is_opening = !self.disks_opening().is_empty();
                let damaged = self
                    .inner
                    .disks
                    .iter()
                    .filter(|disk| disk.has_found_damaged_rows())
                    .count();
                if damaged > std::mem::replace(&mut damaged_disks, damaged) {
                    early_wait = Some(SOON);
                }
                if early_wait.is_some() || !is_opening || wait <= SOON {
                    break;
                }
                tokio::time::sleep(SOON).await;
                wait = wait.saturating_sub(SOON);
            }
            tokio::time::sleep(early_wait.map_or(wait, |it| it.min(wait))).await;
            let Some(layout) = self.layout() else {
                continue;
            };

            report::progress(0, None, "rows and chunks examined");
            let mut whole = GarbageReport::default();
            let mut disks = self.disks_of_round(&rounds);
            disks.retain(|disk| !disk.engine().is_resting());
            for disk in disks {
                let collector = Arc::clone(collector);
                let mut memory = memories.remove(&disk.id()).unwrap_or_default();
                let layout = Arc::clone(&layout);
                rounds.begin(disk.id(), async move {
                    let pass = routine(
                        &collector.coordinator,
                        collect_disk(&collector, &mut memory, &disk, &layout),
                    );
                    let report = disk.engine().while_available(pass).await;
                    report.map(|report| (memory, report)).unwrap_or_default()
                });
            }

            let (ended, _) = rounds.end().await;
            for (disk, (memory, report)) in ended {
                memories.insert(disk, memory);
                whole.add(&report);
            }

            // The other replicas may still be starting, so repeat an early pass that has failed. Also repeat one that has
            // skipped a damaged disk, for example because the cluster had not confirmed that disk yet.
            let has_skipped = self
                .disks_open()
                .iter()
                .any(|disk| disk.has_found_damaged_rows() && !memories.contains_key(&disk.id()));
            early_wait = early_wait
                .filter(|it| (whole.failed > 0 || has_skipped) && *it < collector.pace.every)
                .map(|it| it * 2);

            if whole.did_anything() {
                tracing::info!(
                    rows = whole.rows_dropped,
                    orphans = whole.orphans,
                    chunks = whole.chunks_deleted,
                    bytes = whole.chunk_bytes_deleted,
                    "collected garbage"
                );
            }
            self.inner.garbage.lock().add(whole);
            report::pass_finished();
        }
    }
}

async fn run_deletions(disk: &DiskReplica, pulse: Pulse) {
    loop {
        if disk.engine().unavailable().is_none() {
            disk.deletions().run_due(false).await;
        }
        report::progress(disk.deletions().len() as u64, None, "chunks waiting");
        report::pass_finished();
        pulse.wait(Duration::from_millis(500)).await;
    }
}

/// Applies a layout to a disk, and returns whether that succeeded.
async fn adopt(disk: &DiskReplica, layout: &Layout) -> bool {
    match disk.adopt_layout(layout).await {
        Ok(()) => true,
        Err(error) if error.is_writes_closed() => false,
        Err(error) => {
            tracing::error!(%error, disk = %disk.id(), "cannot apply a layout; trying again. Until then, the disk does not \
                                                        serve what has changed");
            report::error(error);
            false
        }
    }
}
