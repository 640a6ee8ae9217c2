//! Anti-entropy: a disk compares what it holds with the replicas next to it, and differences are mended (DESIGN 4.6).
//!
//! In each partition, a disk compares with the next member in the layout's row, so the comparisons form a ring: some member finds
//! every difference, and two disks that have lost the others still compare.
//! Rows are mended by the coordinator's own rules (a replay of the original Accept, else an identity round). A chunk
//! that one side lacks is fetched only if its owner still names it: what was deleted does not come back.
//!
//! Data that neither side can read is left to the scrub, and unreferenced chunks to the orphan rule.

mod chunks;
mod rows;

use super::sweep_board::SweepProgress;
use crate::replica::DiskReplica;
use ringfort_coordinator::Coordinator;
use ringfort_ring::id::{DiskId, Epoch, NodeId, PartitionId};
use ringfort_ring::layout::{Layout, Member, Row};
use ringfort_ring::merkle::Leaves;
use ringfort_ring::quorum::Replica;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::CallError;
use ringfort_wire::id::Payload;
use ringfort_wire::message::{Call, DigestsRequest, LeafSet, PartitionDigest};
use ringfort_wire::transport::{Lane, Transport, call};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// How long one request of a sweep may take.
const DEADLINE: Duration = Duration::from_secs(10);
/// Rows or chunks requested at once.
const PIECE: u16 = 1_000;
/// The maximum number of partitions in one scan.
const LEAF_SETS_MAX: usize = 4_096;

/// The pace of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SweepPace {
    /// The time between the end of a disk's sweep and the start of its next.
    pub every: Duration,
    /// Rows mended at the same time.
    pub rows_at_once: usize,
    /// A row written within this time is left alone: the write may still be in flight.
    pub settled_after: Duration,
    /// The time between the two comparisons that tell a lasting difference from writes in progress.
    pub second_look: Duration,
    /// The pause between two pieces of a scan, so that clients get their turn.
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

/// What a sweep found and did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepReport {
    /// Replicas compared, one per partition and neighbour.
    pub compared: u64,
    /// Of those, the ones that differed.
    pub differing: u64,
    /// Differing rows that were repaired.
    pub rows_mended: u64,
    /// Chunks that a side lacked, and that it was told to fetch.
    pub chunks_noted: u64,
    /// Chunks that a side lacked, but that are unreferenced and so were not fetched.
    pub chunks_unnamed: u64,
    /// Comparisons and repairs that failed; the next sweep tries again.
    pub failed: u64,
}

impl SweepReport {
    /// Adds what another disk's sweep found.
    pub(crate) fn add(&mut self, other: &Self) {
        self.compared += other.compared;
        self.differing += other.differing;
        self.rows_mended += other.rows_mended;
        self.chunks_noted += other.chunks_noted;
        self.chunks_unnamed += other.chunks_unnamed;
        self.failed += other.failed;
    }
}

/// The sweeps of a node since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepTotals {
    /// How many have run.
    pub sweeps: u64,
    /// All of them together.
    pub all: SweepReport,
    /// The last one.
    pub last: SweepReport,
}

impl SweepTotals {
    pub(crate) fn add(&mut self, report: SweepReport) {
        self.sweeps += 1;
        self.all.add(&report);
        self.last = report;
    }
}

/// Everything that a sweep needs.
pub(crate) struct Sweeper {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) environment: Environment,
    pub(crate) pace: SweepPace,
}

/// A partition of which two disks hold a replica.
#[derive(Clone, Copy, Debug)]
struct Pair {
    partition: PartitionId,
    epoch: Epoch,
    mine: Replica,
    theirs: Replica,
}

/// A pair that differs, and in which leaves.
struct Differing {
    pair: Pair,
    rows: u32,
    chunks: u32,
}

/// The difference between two replicas' sums.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Excess {
    rows: Leaves,
    chunks: Leaves,
}

impl Excess {
    /// `None` if either side's answer is malformed.
    fn of(mine: &PartitionDigest, theirs: &PartitionDigest) -> Option<Self> {
        let less = |mine: &[u64], theirs: &[u64]| {
            Some(Leaves::from_sums(mine)?.less(&Leaves::from_sums(theirs)?))
        };
        Some(Self {
            rows: less(&mine.rows, &theirs.rows)?,
            chunks: less(&mine.chunks, &theirs.chunks)?,
        })
    }

    fn leaves(&self) -> (u32, u32) {
        (self.rows.occupied(), self.chunks.occupied())
    }

    /// The leaves that differ by the same amount as in an earlier comparison. Writes in progress reach the two sides at different
    /// times, so the differences that they cause keep changing; a lasting difference stays the same.
    fn leaves_as_before(&self, before: &Self) -> (u32, u32) {
        (
            self.rows.occupied() & !self.rows.differing(&before.rows),
            self.chunks.occupied() & !self.chunks.differing(&before.chunks),
        )
    }
}

/// What a disk compares in one sweep, by neighbour.
pub(crate) struct Comparisons(BTreeMap<DiskId, Vec<Pair>>);

/// Plans a disk's comparisons for a sweep, and adds them to the total in `progress`.
pub(crate) fn expect_of(
    disk: &DiskReplica,
    layout: &Layout,
    progress: &SweepProgress,
) -> Comparisons {
    let pairs = neighbours(disk.id(), layout);
    progress.expect(pairs.values().map(Vec::len).sum());
    Comparisons(pairs)
}

/// One sweep of a disk: compares each partition with the neighbour. Normally it scans only leaves that show the same difference
/// twice; with `takes_all`, also those that writes in progress may explain.
pub(crate) async fn sweep_disk(
    sweeper: &Sweeper,
    disk: &DiskReplica,
    layout: &Layout,
    comparisons: Comparisons,
    takes_all: bool,
    progress: &SweepProgress,
) -> SweepReport {
    let mut report = SweepReport::default();
    for (neighbour, pairs) in comparisons.0 {
        let Some(node) = layout.node_of(neighbour).map(|node| node.id) else {
            progress.advance(pairs.len());
            continue;
        };
        let differing = sweeper
            .differing(disk, node, &pairs, takes_all, &mut report)
            .await;
        for some in differing.chunks(LEAF_SETS_MAX) {
            if let Err(error) = sweeper.mend_rows(disk, node, some, &mut report).await {
                tracing::debug!(%error, %neighbour, "comparing rows was interrupted");
                report.failed += 1;
            }
            if let Err(error) = sweeper.mend_chunks(disk, node, some, &mut report).await {
                tracing::debug!(%error, %neighbour, "comparing chunks was interrupted");
                report.failed += 1;
            }
        }
        progress.advance(pairs.len());
    }
    report
}

/// A disk's partitions, grouped by the member that follows it in each. Every disk reads all rows in every sweep, so they are read
/// in place.
fn neighbours(disk: DiskId, layout: &Layout) -> BTreeMap<DiskId, Vec<Pair>> {
    let mut found: BTreeMap<DiskId, Vec<Pair>> = BTreeMap::new();
    let index = layout.disk(disk).and_then(|(at, _)| u16::try_from(at).ok());
    let Some(index) = index else {
        return found;
    };
    for (number, row) in (0_u32..).zip(&layout.rows) {
        if let Some((mine, theirs)) = compared_in(row, index)
            && let Some(neighbour) = layout.disks.get(usize::from(theirs.disk))
        {
            found.entry(neighbour.id).or_default().push(Pair {
                partition: PartitionId(number),
                epoch: row.epoch,
                mine: Replica {
                    disk,
                    joined: mine.joined,
                },
                theirs: Replica {
                    disk: neighbour.id,
                    joined: theirs.joined,
                },
            });
        }
    }
    found
}

/// The member of a row on the disk with that index, and the member that follows it. New members come last in the ring. They are
/// still copying, so comparing with them is meaningless.
fn compared_in(row: &Row, disk: u16) -> Option<(&Member, &Member)> {
    let settled = row.deciders();
    let at = settled.iter().position(|member| member.disk == disk)?;
    let theirs = match settled.get(at + 1) {
        Some(next) => next,
        None if row.wanted().iter().any(|one| !settled.contains(one)) => return None,
        None => settled.first()?,
    };
    (theirs.disk != disk).then_some((settled.get(at)?, theirs))
}

impl Sweeper {
    async fn ask<C: Call>(&self, node: NodeId, request: C) -> Result<C::Reply, CallError> {
        let transport = self.transport.as_ref();
        let payload = Payload::new();
        let reply = call(transport, node, Lane::Repair, request, payload, DEADLINE).await?;
        Ok(reply.0)
    }

    /// The pairs that differ in two successive comparisons.
    async fn differing(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        pairs: &[Pair],
        takes_all: bool,
        report: &mut SweepReport,
    ) -> Vec<Differing> {
        let first = self.compare(disk, node, pairs, report).await;
        if first.is_empty() {
            return Vec::new();
        }
        tokio::time::sleep(self.pace.second_look).await;
        let again: Vec<Pair> = first.iter().map(|(pair, _)| *pair).collect();
        // A separate report, so that each pair is counted once.
        let mut second_look = SweepReport::default();
        let second = self.compare(disk, node, &again, &mut second_look).await;
        report.failed += second_look.failed;
        let before: HashMap<PartitionId, Excess> = first
            .into_iter()
            .map(|(pair, excess)| (pair.partition, excess))
            .collect();
        let mut differing = Vec::new();
        for (pair, excess) in second {
            let (rows, chunks) = match before.get(&pair.partition) {
                Some(before) if !takes_all => excess.leaves_as_before(before),
                _ => excess.leaves(),
            };
            if rows | chunks != 0 {
                report.differing += 1;
                differing.push(Differing { pair, rows, chunks });
            }
        }
        differing
    }

    /// The pairs whose sums differ now, with the differences.
    async fn compare(
        &self,
        disk: &DiskReplica,
        node: NodeId,
        pairs: &[Pair],
        report: &mut SweepReport,
    ) -> Vec<(Pair, Excess)> {
        let mut differing = Vec::new();
        for pairs in pairs.chunks(DigestsRequest::MAX) {
            let request = |which: fn(&Pair) -> Replica| DigestsRequest {
                replicas: pairs
                    .iter()
                    .map(|pair| (which(pair), pair.partition, pair.epoch))
                    .collect(),
            };
            let theirs = self.ask(node, request(|pair| pair.theirs)).await;
            let (Ok(mine), Ok(theirs)) = (disk.digests(&request(|pair| pair.mine)), theirs) else {
                // The neighbour is gone or not up yet. Its own sweep, or the next one, makes the comparison.
                report.failed += 1;
                continue;
            };
            let digests = mine.digests.into_iter().zip(theirs.digests);
            for (pair, (mine, theirs)) in pairs.iter().zip(digests) {
                let (Some(mine), Some(theirs)) = (mine, theirs) else {
                    continue;
                };
                report.compared += 1;
                if mine != theirs
                    && let Some(excess) = Excess::of(&mine, &theirs)
                    && excess.leaves() != (0, 0)
                {
                    differing.push((*pair, excess));
                }
            }
        }
        differing
    }
}

fn leaf_sets(
    differing: &[Differing],
    leaves: impl Fn(&Differing) -> u32,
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
mod tests {
    use super::*;
    use crate::repair::SweepBoard;
    use crate::repair::testing::Cluster;
    use ringfort_coordinator::CoordinatorOptions;
    use ringfort_ring::layout::Members;
    use ringfort_ring::merkle::chunk_term;

    fn members(disks: &[u16], joined: u64) -> Vec<Member> {
        let member = |disk: &u16| Member {
            disk: *disk,
            joined: Epoch(joined),
        };
        disks.iter().map(member).collect()
    }

    #[test]
    fn settled_members_compare_in_a_ring() {
        let followers = |members: Members| {
            let epoch = Epoch(2);
            let row = Row { epoch, members };
            [0, 1, 2, 3].map(|disk| compared_in(&row, disk).map(|(_, theirs)| theirs.disk))
        };
        let stable = |disks: &[u16]| followers(Members::Stable(members(disks, 1)));
        assert_eq!(stable(&[2, 0, 1]), [Some(1), Some(2), Some(0), None]);
        assert_eq!(stable(&[1]), [None; 4]);
        let moving = |staying: &[u16], coming: &[u16]| {
            followers(Members::Joint {
                old: members(&[0, 1, 2], 1),
                new: [members(staying, 1), members(coming, 2)].concat(),
            })
        };
        assert_eq!(moving(&[1, 2], &[3]), [Some(1), Some(2), None, None]);
        // A disk that joins again is a new member.
        assert_eq!(moving(&[1, 2], &[0]), [Some(1), Some(2), None, None]);
        assert_eq!(moving(&[1], &[]), [Some(1), Some(2), Some(0), None]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn progress_ends_complete_even_if_a_neighbour_has_no_node() {
        let environment = Environment::os();
        let cluster =
            Cluster::open(3, &environment, CoordinatorOptions::default(), |_, _| {}).await;
        let row = Row {
            epoch: Epoch(1),
            members: Members::Stable(members(&[0, 1, 2], 1)),
        };
        let layout = cluster.layout_of(1, vec![row; 4]);
        cluster.take_in_all(&layout).await;
        let sweeper = Sweeper {
            transport: cluster.transport.clone(),
            coordinator: Arc::clone(&cluster.coordinator),
            environment,
            pace: SweepPace::default(),
        };
        let mut without_nodes = Layout::clone(&layout);
        without_nodes.nodes.clear();
        for (layout, compared) in [(&*layout, 4), (&without_nodes, 0)] {
            let (board, disk) = (SweepBoard::default(), cluster.disk(0));
            let planned = expect_of(disk, layout, board.progress());
            let sweep = sweep_disk(&sweeper, disk, layout, planned, false, board.progress());
            assert_eq!(Box::pin(sweep).await.compared, compared);
            let status = board.status(0, 0);
            assert_eq!((status.replicas_done, status.replicas_total), (4, 4));
        }
    }

    fn digest(rows: &[[u8; 16]]) -> PartitionDigest {
        let mut leaves = Leaves::default();
        for row in rows {
            leaves.add(chunk_term(*row));
        }
        PartitionDigest {
            rows: leaves.sums().to_vec(),
            chunks: Vec::new(),
        }
    }

    #[test]
    fn a_write_under_way_is_no_difference_and_a_missed_one_is() {
        let [missed, old, new, newer] = [[1; 16], [2; 16], [3; 16], [4; 16]];
        let leaf = |row: [u8; 16]| 1_u32 << chunk_term(row).leaf;
        let look = |mine: &[[u8; 16]], theirs: &[[u8; 16]]| {
            Excess::of(&digest(mine), &digest(theirs)).expect("sums of 32 leaves")
        };
        // The other side lacks `missed`; `new` has reached this side first, later `newer` the other.
        let first = look(&[missed, old, new], &[old]);
        let second = look(&[missed, old, new], &[old, new, newer]);
        let lasting = second.leaves_as_before(&first);
        assert_eq!(lasting, (leaf(missed), 0));
        assert_eq!(second.leaves(), (leaf(missed) | leaf(newer), 0));
        assert_eq!(look(&[old], &[old]).leaves(), (0, 0));
        assert_eq!(
            Excess::of(
                &digest(&[]),
                &PartitionDigest {
                    rows: vec![1],
                    chunks: Vec::new()
                }
            ),
            None
        );
    }
}
