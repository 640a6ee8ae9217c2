//! The sweep (anti-entropy): a disk compares each of its partitions with the next replica, and repairs the differences
//! (docs/internals/design/repair.md).
//!
//! The coordinator repairs a row by sending the original write again, or else by writing its value at a new ballot. A chunk
//! that one side lacks is fetched only if it is still needed, so that deleted chunks do not come back.
//!
//! Data that neither side can read is left to the scrub, and unreferenced chunks to garbage collection.

mod chunks;
mod plan;
mod rows;

pub(crate) use plan::Plan;

use super::sweep_board::{SweepProgress, SweepReport};
use crate::peers::ask_peer;
use crate::replica::{DiskReplica, PoolSlot};
use plan::{Counts, Neighbour, Pair};
use ringfort_coordinator::Coordinator;
use ringfort_ring::id::{DiskId, NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::merkle::Leaves;
use ringfort_ring::quorum::Replica;
use ringfort_types::id::Payload;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::CallError;
use ringfort_wire::message::{Call, ChangeCountsRequest, DigestsRequest, LeafSet, PartitionDigest};
use ringfort_wire::transport::Transport;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of rows or chunks in one page of a scan.
const PIECE: u16 = 1_000;
/// The maximum number of partitions in one scan.
const LEAF_SETS_MAX: usize = 4_096;

/// The timing and concurrency of sweeps, which compare replicas and repair their differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SweepPace {
    /// The time between the end of a disk's sweep and the start of its next.
    pub every: Duration,
    /// How many rows are repaired at the same time.
    pub rows_at_once: usize,
    /// A row written within this time is left alone: the write may still be in flight.
    pub settled_after: Duration,
    /// Replicas that differ are compared again after this time, to distinguish a lasting difference from writes in progress.
    pub second_look: Duration,
    /// The pause between two pages of a scan, so that clients get their turn.
    pub pause: Duration,
}

impl Default for SweepPace {
    fn default() -> Self {
        Self {
            every: Duration::from_secs(60),
            rows_at_once: 8,
            settled_after: Duration::from_secs(5),
            second_look: Duration::from_secs(1),
            pause: Duration::from_millis(5),
        }
    }
}

/// Which differences a sweep mends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Only differences that stay the same in two comparisons, and so are not caused by writes in progress.
    Lasting,
    /// Repair all differences between two replicas, without requiring that a second comparison finds them unchanged. Only
    /// recently written rows are skipped.
    All,
    /// Like `All`, but also repairs recent rows, provided that they were written before the sweep began at `at_ms`. Used when an
    /// operator requests a sweep.
    Ordered { at_ms: u64 },
}

impl Scope {
    /// Whether to repair a differing row that was last written at `written_ms`. A recent row is normally left alone, because its
    /// write may still be on its way to the other replica.
    fn covers(self, written_ms: u64, now_ms: u64, pace: &SweepPace) -> bool {
        // Also include rows dated slightly after the sweep began, in case their writer's clock is ahead.
        if let Self::Ordered { at_ms } = self
            && Duration::from_millis(written_ms.saturating_sub(at_ms)) <= pace.second_look
        {
            return true;
        }
        // Use the absolute difference: a row dated well in the future comes from a wrong clock, not from a write in progress.
        Duration::from_millis(written_ms.abs_diff(now_ms)) >= pace.settled_after
    }
}

/// The sweeps of a node since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepTotals {
    /// How many sweeps have run.
    pub sweeps: u64,
    /// The sum of all sweeps.
    pub all: SweepReport,
    /// The result of the last sweep.
    pub last: SweepReport,
}

impl SweepTotals {
    pub(crate) fn add(&mut self, report: SweepReport) {
        self.sweeps += 1;
        self.all.add(&report);
        self.last = report;
    }
}

/// The connections and settings that all sweeps of a node share.
pub(crate) struct Sweeper {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) environment: Environment,
    pub(crate) pace: SweepPace,
}

/// The result of comparing the checksums of pairs of replicas. Pairs that are in neither list are equal.
#[derive(Default)]
struct Comparison {
    unequal: Vec<(Pair, Excess)>,
    /// The partitions that could not be compared, because one of the two disks did not answer or does not vote there.
    unknown: Vec<PartitionId>,
}

/// Two replicas that differ. `rows` and `chunks` are bit masks of the leaves (subdivisions of the partition) that have differing
/// rows and differing chunks.
struct DifferingPair {
    pair: Pair,
    rows: u32,
    chunks: u32,
}

/// The difference between two replicas' checksums, for each leaf (subdivision) of their partition.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Excess {
    rows: Leaves,
    chunks: Leaves,
}

impl Excess {
    /// Subtracts the other replica's checksums from this one's. Returns `None` if either digest is malformed.
    fn of(mine: &PartitionDigest, theirs: &PartitionDigest) -> Option<Self> {
        let less = |mine: &[u64], theirs: &[u64]| {
            Some(Leaves::from_sums(mine)?.less(&Leaves::from_sums(theirs)?))
        };
        Some(Self {
            rows: less(&mine.rows, &theirs.rows)?,
            chunks: less(&mine.chunks, &theirs.chunks)?,
        })
    }

    /// Like [`Excess::of`] for two members of an erasure-coded partition, which hold different pieces of the same chunks.
    fn in_pool(
        my_slot: PoolSlot,
        their_slot: PoolSlot,
        mine: &PartitionDigest,
        theirs: &PartitionDigest,
    ) -> Option<Self> {
        let mine = Leaves::from_sums(&mine.chunks)?;
        let theirs = Leaves::from_sums(&theirs.chunks)?;
        Some(Self {
            rows: Leaves::default(),
            chunks: my_slot.difference(&mine, their_slot, &theirs),
        })
    }

    fn leaves(&self) -> (u32, u32) {
        (self.rows.occupied(), self.chunks.occupied())
    }

    /// Returns the leaves in which two replicas differ in exactly the same way as `before`. A leaf is a subdivision of the
    /// partition. The result has one bit mask for rows and one for chunks.
    ///
    /// This filters out writes in progress, which reach the two replicas at different times. The differences that such writes
    /// cause keep changing.
    fn leaves_as_before(&self, before: &Self) -> (u32, u32) {
        (
            self.rows.occupied() & !self.rows.differing(&before.rows),
            self.chunks.occupied() & !self.chunks.differing(&before.chunks),
        )
    }
}

/// Sweeps a disk once: compares each of its partitions with the next member of that partition, and repairs the differences.
pub(crate) async fn sweep_disk(
    sweeper: &Sweeper,
    disk: &DiskReplica,
    layout: &Layout,
    plan: &mut Plan,
    scope: Scope,
    progress: &SweepProgress,
) -> SweepReport {
    let mut report = SweepReport::default();
    let mut is_up = HashMap::new();
    for (&neighbour, shared) in &mut plan.neighbours {
        let Some(node) = layout.node_of(neighbour).map(|node| node.id) else {
            progress.advance(shared.partition_count());
            continue;
        };

        let unequal = sweeper
            .first_look(disk, node, neighbour, layout, shared, &mut report)
            .await;
        let mut differing = sweeper
            .second_look(disk, node, unequal, scope, &mut report)
            .await;
        sweeper
            .postpone_trims(layout, &mut differing, &mut is_up)
            .await;

        for some in differing.chunks(LEAF_SETS_MAX) {
            if let Err(error) = sweeper
                .mend_rows(disk, node, some, scope, &mut report)
                .await
            {
                tracing::debug!(%error, %neighbour, "comparing rows was interrupted");
                report.failed += 1;
            }
            if let Err(error) = sweeper.mend_chunks(disk, node, some, &mut report).await {
                tracing::debug!(%error, %neighbour, "comparing chunks was interrupted");
                report.failed += 1;
            }
        }
        progress.advance(shared.partition_count());
    }
    report
}

impl Sweeper {
    async fn ask<C: Call>(&self, node: NodeId, request: C) -> Result<C::Reply, CallError> {
        let transport = self.transport.as_ref();
        Ok(ask_peer(transport, node, request, Payload::new()).await?.0)
    }

    /// Compares what may have changed since the last sweep, and returns the pairs that differ.
    async fn first_look(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        neighbour: DiskId,
        layout: &Layout,
        shared: &mut Neighbour,
        report: &mut SweepReport,
    ) -> Vec<(Pair, Excess)> {
        let request = ChangeCountsRequest { disk: neighbour };
        let theirs = match self.ask(node, request).await {
            Ok(counts) => counts,
            Err(error) => {
                tracing::debug!(%error, %neighbour, "cannot compare with a neighbour; the next sweep tries again");
                report.failed += 1;
                return Vec::new();
            }
        };

        let mine = disk.change_counts();
        let counts = Counts { mine, theirs };
        let due = shared.due(layout, &counts);
        let Comparison { unequal, unknown } = self.compare(disk, node, &due, report).await;
        report.compared += (shared.partition_count() - unknown.len()) as u64;

        let differing = unequal.iter().map(|(pair, _)| pair.partition);
        shared.note_equal(&counts, differing.chain(unknown));
        unequal
    }

    /// Waits a moment, compares the differing pairs again, and returns those that still differ.
    async fn second_look(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        first: Vec<(Pair, Excess)>,
        scope: Scope,
        report: &mut SweepReport,
    ) -> Vec<DifferingPair> {
        if first.is_empty() {
            return Vec::new();
        }

        tokio::time::sleep(self.pace.second_look).await;
        let again: Vec<Pair> = first.iter().map(|(pair, _)| *pair).collect();
        let second = self.compare(disk, node, &again, report).await.unequal;

        let before: HashMap<PartitionId, Excess> = first
            .into_iter()
            .map(|(pair, excess)| (pair.partition, excess))
            .collect();
        let mut differing = Vec::new();
        for (pair, excess) in second {
            let (rows, chunks) = match before.get(&pair.partition) {
                Some(before) if scope == Scope::Lasting => excess.leaves_as_before(before),
                _ => excess.leaves(),
            };
            if rows | chunks != 0 {
                report.differing += 1;
                differing.push(DifferingPair { pair, rows, chunks });
            }
        }
        differing
    }

    /// Fetches and compares the current checksums of each pair of replicas.
    async fn compare(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        pairs: &[Pair],
        report: &mut SweepReport,
    ) -> Comparison {
        let mut found = Comparison::default();
        for pairs in pairs.chunks(DigestsRequest::MAX) {
            let request = |which: fn(&Pair) -> Replica| DigestsRequest {
                replicas: pairs
                    .iter()
                    .map(|pair| (which(pair), pair.partition, pair.epoch))
                    .collect(),
            };
            let theirs = self.ask(node, request(|pair| pair.theirs)).await;
            let (Ok(mine), Ok(theirs)) = (disk.digests(&request(|pair| pair.mine)), theirs) else {
                // The other disk is down or has not started yet. Leave these partitions to its own sweep, or to this disk's next
                // one.
                report.failed += 1;
                found
                    .unknown
                    .extend(pairs.iter().map(|pair| pair.partition));
                continue;
            };

            let mut digests = mine.digests.into_iter().zip(theirs.digests);
            for pair in pairs {
                let excess = match digests.next() {
                    Some((Some(mine), Some(theirs))) => match pair.slots {
                        Some((my_slot, their_slot)) => {
                            Excess::in_pool(my_slot, their_slot, &mine, &theirs)
                        }
                        None if mine == theirs => continue,
                        None => Excess::of(&mine, &theirs),
                    },
                    _ => None,
                };
                match excess {
                    Some(excess) if excess.leaves() == (0, 0) => {}
                    Some(excess) => found.unequal.push((*pair, excess)),
                    None => found.unknown.push(pair.partition),
                }
            }
        }
        found
    }
}

fn leaf_sets(
    differing: &[DifferingPair],
    leaves: impl Fn(&DifferingPair) -> u32,
    side: impl Fn(&Pair) -> Replica,
) -> Vec<LeafSet> {
    differing
        .iter()
        .filter(|one| leaves(one) != 0)
        .map(|one| LeafSet {
            to: side(&one.pair),
            partition: one.pair.partition,
            epoch: one.pair.epoch,
            leaves: leaves(one),
        })
        .collect()
}

#[cfg(test)]
mod tests;
