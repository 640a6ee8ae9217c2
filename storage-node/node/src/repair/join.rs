//! Copies the partitions that are moving to a disk (docs/internals/design/moves.md). The disk takes four steps:
//!
//! 1. It learns from the partition's old members which outdated writes to refuse.
//! 2. It copies the rows.
//! 3. It copies the chunks.
//! 4. It records that it has everything ("synced"), so that the move can finish.
//!
//! Each step is durable. After a crash, the disk scans the old members from the start, but skips what it has already copied.
//!
//! Partitions are copied in batches, with one scan of the old members per batch. If no majority of a partition's old members
//! answers, that partition is tried again later.

mod adopt;
mod chunks;
mod judge;
mod memberships;
mod merge;
mod recovered;
mod rows;
#[cfg(test)]
pub(super) mod tests;
mod transfer;
pub(super) mod window;

use super::pools::{RebuildTotals, Rebuilder};
use crate::replica::{DiskReplica, Learning};
use ringfort_coordinator::Coordinator;
use ringfort_jobs::{RateLimiter, report};
use ringfort_ring::code::Code;
use ringfort_ring::id::{DiskId, NodeId, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout, NodeStanding};
use ringfort_ring::quorum::{Replica, majority};
use ringfort_types::id::Payload;
use ringfort_wire::error::CallError;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{Call, LeafSet, SyncFactsRequest};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::{Lane, Transport, call};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};
use window::Holder;

/// The timeout for each request to a source disk.
const DEADLINE: Duration = Duration::from_secs(20);
/// How long to wait before each further attempt at a request.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];
/// The number of consecutive passes that may scan the source disks without completing a partition. After that, the disk's scans
/// no longer count as progress, so that the cluster can see that its move is stuck.
const FRUITLESS_PASSES_MAX: u32 = 3;
/// The pause between attempts at a failing rebuild, while the disk rebalances.
const STUCK_REBUILD_PAUSE: Duration = Duration::from_secs(10);
/// The maximum number of partitions copied in one pass. Each pass reads across the source disks' whole logs, so it covers as
/// many partitions as fit in one request.
const BATCH: usize = SyncFactsRequest::MAX;
/// The maximum number of rows or chunks in one page of a scan.
const PIECE: u16 = 1_000;
/// Listing one page of a scan slows clients about as much as copying this many bytes. While clients are active, the rate limiter
/// charges that amount for each page.
const LISTING_COST_BYTES: u64 = 512 << 10;

/// The limits on bandwidth and memory for copying partitions to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinPace {
    /// Bytes per second that a node copies to rebuild lost replicas. The default depends on the number and kind of its disks.
    pub repair_bytes_per_s: Option<u64>,
    /// Bytes per second that a node copies for moves that only rebalance the cluster.
    pub balance_bytes_per_s: Option<u64>,
    /// The memory limit for one disk's list of rows or chunks to copy. One MiB holds about 4,000 rows.
    ///
    /// The list is sorted by position on the source disks, so a longer list means shorter seeks between reads.
    pub window_bytes: usize,
}

impl Default for JoinPace {
    fn default() -> Self {
        Self {
            repair_bytes_per_s: None,
            balance_bytes_per_s: None,
            window_bytes: 64 << 20,
        }
    }
}

/// How much a node's disks have copied for new partitions since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JoinTotals {
    /// Partitions that have been copied completely.
    pub partitions: u64,
    /// Rows copied.
    pub rows: u64,
    /// Chunks copied.
    pub chunks: u64,
    /// Bytes of the copied rows and chunks.
    pub bytes: u64,
    /// Rows on which the old members disagreed, so that they were repaired instead of copied.
    pub settled: u64,
    /// The totals of all repairs in erasure-coded partitions. They include routine repairs, not just the filling of new members.
    pub pools: RebuildTotals,
    /// Units of progress that copy no data, such as the pages of a long scan.
    pub steps: u64,
}

/// How one batch ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BatchOutcome {
    /// There is nothing more to copy now.
    Idle,
    /// More partitions are waiting to be copied, and the next batch can start at once.
    More,
    /// No partition could be completed; wait before the next attempt.
    Stuck,
}

/// Copies partitions to a node's disks. All disks share its connections and rate limits.
pub(crate) struct Joiner {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) repair: RateLimiter,
    pub(crate) balance: RateLimiter,
    pub(crate) window_bytes: usize,
    pub(crate) totals: Arc<Mutex<JoinTotals>>,
    /// For each disk, the number of passes since it last completed a partition. Only passes that scanned the source disks count.
    pub(crate) fruitless_passes: Mutex<BTreeMap<DiskId, u32>>,
    /// Delivers newer layouts while a batch is being copied.
    pub(crate) layouts: watch::Receiver<Option<Arc<Layout>>>,
}

/// A disk to copy from: its node, and which replica it is in each of the batch's partitions that it holds.
struct Source {
    node: NodeId,
    of: BTreeMap<PartitionId, Replica>,
}

/// The partitions that a disk copies together in one pass, and the disks that it copies them from.
struct Batch<'a> {
    disk: &'a DiskReplica,
    learning: BTreeMap<PartitionId, Learning>,
    sources: BTreeMap<DiskId, Source>,
    /// Source disks that are marked as out of service, so the batch does not wait for them. If such a disk returns, it sends the
    /// members any chunks that only it has.
    lost: BTreeSet<DiskId>,
    limiter: &'a RateLimiter,
    /// Partitions left for the next round, each with its first error.
    failed: BTreeMap<PartitionId, String>,
}

impl Joiner {
    /// Copies one batch of the partitions that are moving to `disk`.
    ///
    /// Also makes the disk a voting member of newly assigned partitions, both before and during the transfer. A disk must vote in
    /// a partition before it may copy that partition.
    pub(crate) async fn join(&self, disk: &DiskReplica, layout: &Layout) -> BatchOutcome {
        let outcome = Box::pin(self.join_except(disk, layout, &[])).await;
        if outcome != BatchOutcome::Stuck {
            return outcome;
        }

        // Rebuilds come first, but those that cannot finish must not hold up the rebalancing.
        let ready = disk
            .learning(layout)
            .into_iter()
            .filter(|one| !disk.must_adopt(one));
        let (stuck, others): (Vec<_>, Vec<_>) = ready.partition(|one| is_repair(layout, one));
        if stuck.is_empty() || others.is_empty() {
            return outcome;
        }
        match Box::pin(self.join_except(disk, layout, &stuck)).await {
            BatchOutcome::More => BatchOutcome::More,
            BatchOutcome::Idle | BatchOutcome::Stuck => BatchOutcome::Stuck,
        }
    }

    /// Copies one batch without the rebuilds that are `stuck`. Those are retried beside it.
    async fn join_except(
        &self,
        disk: &DiskReplica,
        layout: &Layout,
        stuck: &[Learning],
    ) -> BatchOutcome {
        let votes_everywhere = match self
            .activate_memberships(disk, layout, &BTreeSet::new())
            .await
        {
            Ok(is_done) => is_done,
            Err(error) => {
                tracing::error!(%error, disk = %disk.id(), "cannot start new partitions");
                report::error(error);
                return BatchOutcome::Stuck;
            }
        };

        let all = disk.learning(layout);
        report::progress(all.len() as u64, None, "partitions left to copy");
        if all.is_empty() {
            return match votes_everywhere {
                true => BatchOutcome::Idle,
                false => BatchOutcome::Stuck,
            };
        }
        disk.engine().want_room();

        let all = all.into_iter().filter(|one| !is_among(stuck, one));
        let (new, all): (Vec<_>, Vec<_>) = all.partition(|one| disk.must_adopt(one));
        let Some(is_repair) = all.iter().map(|one| is_repair(layout, one)).max() else {
            return BatchOutcome::Stuck;
        };
        // Rebuilding lost replicas comes before rebalancing.
        let of_kind = |one: &Learning| self::is_repair(layout, one) == is_repair;
        let (mut some, left): (Vec<_>, Vec<_>) = all.into_iter().partition(of_kind);
        let has_more = some.len() > BATCH || !left.is_empty() || !new.is_empty();

        // Start with the partitions that are closest to losing data. The fewer members a partition can spare, the more urgent it
        // is.
        let urgency = |one: &Learning| {
            let code = layout.code_of(one.partition);
            let left = one.old.iter().filter(|old| !is_lost(layout, one, old));
            // A partition with too few members left may never finish, so it comes last.
            let spare = left.count().checked_sub(code.map_or(1, Code::k));
            (spare.unwrap_or(usize::MAX), code.is_some())
        };
        some.sort_by_cached_key(urgency);
        some.truncate(BATCH);
        let groups: Vec<_> = some
            .chunk_by(|a, b| urgency(a) == urgency(b))
            .map(<[_]>::to_vec)
            .collect();

        let copying = some.iter().chain(stuck).map(|one| one.partition).collect();
        let (finish, finished) = oneshot::channel();
        let mut has_copied = false;
        let mut has_yielded = false;
        let steps = self.totals.lock().steps;
        let copy = async {
            for group in groups {
                tokio::select! {
                    biased;
                    done = self.copy_group(disk, layout, group, is_repair) => has_copied |= done,
                    () = self.until_rebuild_waits(disk, stuck), if !is_repair => has_yielded = true,
                    () = self.retry_rebuilds(disk, layout, stuck), if !stuck.is_empty() => has_yielded = true,
                }
                if has_yielded {
                    break;
                }
            }
            // Sending cannot fail, because the receiver runs in the same `join!`.
            let _ = finish.send(());
        };
        tokio::join!(
            copy,
            self.activate_memberships_meanwhile(disk, &copying, finished)
        );

        let has_scanned = self.totals.lock().steps > steps;
        let mut fruitless = self.fruitless_passes.lock();
        let passes = fruitless.entry(disk.id()).or_default();
        if has_copied {
            *passes = 0;
        } else if has_scanned {
            *passes += 1;
        }

        match (has_copied, has_more) {
            _ if has_yielded => BatchOutcome::More,
            (false, _) => BatchOutcome::Stuck,
            (true, true) => BatchOutcome::More,
            (true, false) => BatchOutcome::Idle,
        }
    }

    /// Resolves when the disk is ready to rebuild a lost replica. The caller then interrupts rebalancing, which could take
    /// days.
    async fn until_rebuild_waits(&self, disk: &DiskReplica, stuck: &[Learning]) {
        loop {
            sleep(Duration::from_secs(2)).await;
            let layout = self.layouts.borrow().clone();
            let Some(layout) = layout else { continue };
            let is_ready = |one: &Learning| {
                is_repair(&layout, one) && !disk.must_adopt(one) && !is_among(stuck, one)
            };
            if disk.learning(&layout).iter().any(is_ready) {
                return;
            }
        }
    }

    /// Retries rebuilds that have failed, until one of them finishes.
    async fn retry_rebuilds(&self, disk: &DiskReplica, layout: &Layout, stuck: &[Learning]) {
        let is_coded = |one: &Learning| layout.code_of(one.partition).is_some();
        loop {
            sleep(STUCK_REBUILD_PAUSE).await;
            let kinds: Vec<_> = stuck.chunk_by(|a, b| is_coded(a) == is_coded(b)).collect();
            for kind in kinds {
                for group in kind.chunks(BATCH) {
                    if Box::pin(self.copy_group(disk, layout, group.to_vec(), true)).await {
                        return;
                    }
                }
            }
        }
    }

    /// Records one step of progress for work that copies no data, such as scanning a page. Otherwise a long scan would make the
    /// partition's move look stuck.
    ///
    /// Does nothing if the disk's last `FRUITLESS_PASSES_MAX` passes completed no partition, because the move then really is
    /// stuck.
    pub(super) fn note_step(&self, disk: DiskId) {
        let fruitless = self.fruitless_passes.lock().get(&disk).copied();
        self.totals.lock().steps += u64::from(fruitless < Some(FRUITLESS_PASSES_MAX));
    }

    /// Whether a newer layout has cancelled or replaced this move.
    pub(super) fn is_outdated(&self, learning: &Learning) -> bool {
        let layout = self.layouts.borrow();
        let row = layout.as_ref().and_then(|it| it.row(learning.partition));
        row.is_some_and(|row| row.epoch > learning.epoch)
    }

    /// Copies a group of partitions, which must be all erasure-coded or all replicated. Returns whether it completed any.
    #[boxed]
    async fn copy_group(
        &self,
        disk: &DiskReplica,
        layout: &Layout,
        some: Vec<Learning>,
        is_repair: bool,
    ) -> bool {
        let limiter = if is_repair {
            &self.repair
        } else {
            &self.balance
        };
        let is_coded = some
            .iter()
            .any(|one| layout.code_of(one.partition).is_some());
        let count = some.len();
        let mut batch = Batch::new(layout, disk, some, limiter);

        if is_coded {
            let rebuilder = Rebuilder::new(self, disk, limiter);
            batch.failed = Box::pin(rebuilder.join(layout, &batch.learning)).await;
        } else {
            self.adopt_as_stayer(layout, &mut batch).await;
            self.copy_rows(&mut batch).await;
            self.copy_chunks(&mut batch).await;
        }

        let done: Vec<_> = batch.under_way().cloned().collect();
        if let Some((partition, why)) = batch.failed.first_key_value() {
            report::error(format_args!("partition {partition}: {why}"));
            tracing::info!(
                failed = batch.failed.len(), of = count, %partition, %why, disk = %disk.id(),
                "cannot copy some partitions yet; trying again"
            );
        }

        if let Err(error) = disk.note_synced(&done).await {
            tracing::error!(%error, disk = %disk.id(), "cannot mark partitions as copied");
            report::error(error);
            return false;
        }
        if !done.is_empty() {
            tracing::info!(partitions = done.len(), disk = %disk.id(), is_repair, "copied partitions");
        }
        self.totals.lock().partitions += u64::try_from(done.len()).unwrap_or(0);
        !done.is_empty()
    }

    /// Requests one page of a scan. The first page is not retried, so that a source that is down does not delay every pass.
    async fn scan<C: Call + Clone>(
        &self,
        batch: &Batch<'_>,
        node: NodeId,
        request: C,
        has_begun: bool,
    ) -> Result<C::Reply, CallError> {
        batch.limiter.give_way(LISTING_COST_BYTES).await;
        if !has_begun {
            return Ok(self.ask(node, request).await?.0);
        }
        let (reply, _) = self.ask_with_retries(node, request).await?;
        self.note_step(batch.disk.id());
        Ok(reply)
    }

    /// Sends a request, and retries if there is no reply. The retries last long enough to outlive a broken connection or one
    /// timeout, but end before the cluster would consider the partition's move stuck.
    async fn ask_with_retries<C: Call + Clone>(
        &self,
        node: NodeId,
        request: C,
    ) -> Result<(C::Reply, Payload), CallError> {
        let until = Instant::now() + DEADLINE * 3 / 2;
        for pause in RETRY_PAUSES {
            let attempt = request.clone();
            match self.ask(node, attempt).await {
                Err(error) if is_silence(&error) && Instant::now() < until => {}
                answer => return answer,
            }
            sleep(pause).await;
        }
        self.ask(node, request).await
    }

    async fn ask<C: Call>(
        &self,
        node: NodeId,
        request: C,
    ) -> Result<(C::Reply, Payload), CallError> {
        let transport = self.transport.as_ref();
        call(
            transport,
            node,
            Lane::Repair,
            request,
            Payload::new(),
            DEADLINE,
        )
        .await
    }
}

impl<'a> Batch<'a> {
    fn new(
        layout: &Layout,
        disk: &'a DiskReplica,
        some: Vec<Learning>,
        limiter: &'a RateLimiter,
    ) -> Self {
        let mut sources: BTreeMap<DiskId, Source> = BTreeMap::new();
        for learning in &some {
            for old in &learning.old {
                // If this disk lost the partition's data and is being refilled, the layout lists it as both an old and a new
                // member. It must not copy from itself.
                let is_self = old.disk == disk.id() && *old != learning.own;
                let Some(node) = layout.node_of(old.disk).filter(|_| !is_self) else {
                    continue;
                };
                let source = sources.entry(old.disk).or_insert_with(|| Source {
                    node: node.id,
                    of: BTreeMap::new(),
                });
                source.of.insert(learning.partition, *old);
            }
        }

        let lost = sources.keys().filter(|disk| is_out(layout, **disk));
        let lost = lost.copied().collect();
        let learning = some.into_iter().map(|one| (one.partition, one)).collect();
        Self {
            disk,
            learning,
            sources,
            lost,
            limiter,
            failed: BTreeMap::new(),
        }
    }

    fn fail(&mut self, partition: PartitionId, why: impl Into<String>) {
        self.failed.entry(partition).or_insert_with(|| why.into());
    }

    fn holders(&self, disks: &[DiskId]) -> Vec<Holder> {
        let holder = |disk: &DiskId| {
            Some(Holder {
                disk: *disk,
                node: self.sources.get(disk)?.node,
            })
        };
        disks.iter().filter_map(holder).collect()
    }

    fn under_way(&self) -> impl Iterator<Item = &Learning> {
        let learning = self.learning.values();
        learning.filter(|one| !self.failed.contains_key(&one.partition))
    }

    /// Marks a partition as failed unless a majority of its old members is in `answered`. `what` completes the error message.
    fn require_majority(&mut self, answered: &BTreeSet<(PartitionId, DiskId)>, what: &str) {
        let lacking: Vec<_> = self
            .under_way()
            .map(|one| one.partition)
            .filter(|partition| !self.has_majority(*partition, answered))
            .collect();
        for partition in lacking {
            self.fail(partition, format!("no majority of its holders {what}"));
        }
    }

    /// Whether a majority of a partition's old members has answered.
    fn has_majority(
        &self,
        partition: PartitionId,
        answered: &BTreeSet<(PartitionId, DiskId)>,
    ) -> bool {
        self.learning.get(&partition).is_some_and(|learning| {
            let heard = learning.old.iter();
            let heard = heard.filter(|old| answered.contains(&(partition, old.disk)));
            heard.count() >= majority(learning.old.len())
        })
    }

    /// Whether every old member of a partition has answered. Disks that are marked as out of service need not answer. Neither
    /// does this disk, if it is being refilled after losing the partition's data.
    fn all_heard(
        &self,
        partition: PartitionId,
        answered: &BTreeSet<(PartitionId, DiskId)>,
    ) -> bool {
        let Some(learning) = self.learning.get(&partition) else {
            return false;
        };
        let others = learning.old.iter().filter(|old| {
            let own = learning.own;
            let is_former_self = old.disk == own.disk && **old != own;
            !is_former_self && !self.lost.contains(&old.disk)
        });
        others
            .into_iter()
            .all(|old| answered.contains(&(partition, old.disk)))
    }

    /// Returns the partitions to scan on the disk `source`. Each is scanned in full. Partitions that have already failed in this
    /// batch are left out.
    fn leaf_sets(&self, source: &Source) -> Vec<LeafSet> {
        let under_way = self.under_way();
        under_way
            .filter_map(|one| {
                Some(LeafSet {
                    to: *source.of.get(&one.partition)?,
                    partition: one.partition,
                    epoch: one.epoch,
                    leaves: u32::MAX,
                })
            })
            .collect()
    }
}

const fn is_silence(error: &CallError) -> bool {
    matches!(error, CallError::TimedOut | CallError::Unreachable(_))
}

/// Whether a move rebuilds a lost replica, and so takes priority over rebalancing. That is the case if an old member is out of
/// service, or this disk is refilling a partition that it lost.
///
/// A partition with a single replica never qualifies: if that replica is lost, there is nothing to copy, and the move may never
/// finish.
fn is_repair(layout: &Layout, learning: &Learning) -> bool {
    learning.old.len() > 1
        && learning
            .old
            .iter()
            .any(|old| is_lost(layout, learning, old))
}

fn is_lost(layout: &Layout, learning: &Learning, old: &Replica) -> bool {
    is_out(layout, old.disk) || (old.disk == learning.own.disk && *old != learning.own)
}

/// Whether a disk or its node is marked as out of service, or is no longer in the layout.
fn is_out(layout: &Layout, disk: DiskId) -> bool {
    let entry = layout.disks.iter().find(|entry| entry.id == disk);
    entry.is_none_or(|entry| {
        let node = layout.nodes.get(usize::from(entry.node));
        entry.standing == DiskStanding::Out
            || node.is_none_or(|node| node.standing == NodeStanding::Out)
    })
}

/// Whether `moves` holds the same move: that of the same partition, in the same epoch.
fn is_among(moves: &[Learning], one: &Learning) -> bool {
    moves
        .iter()
        .any(|it| it.partition == one.partition && it.epoch == one.epoch)
}
