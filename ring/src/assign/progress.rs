//! Detects partition moves that are stuck, by watching the transfer of data to each destination disk
//! (docs/internals/design/moves.md).
//!
//! This state is kept in memory only. When another node takes over as the conductor, which drives the moves, all timeouts
//! restart.

use super::partition;
use super::room::{Obstacles, added_disks};
use crate::id::{DiskId, Epoch, NodeId, PartitionId};
use crate::layout::{Layout, Row};
use alloc::collections::{BTreeMap, BTreeSet};

/// How long a destination disk may lack space before the partition's move counts as stuck. An empty partition can move even to a
/// full disk, and this delay gives it time to finish.
const EXHAUSTED_FOR_MS: u64 = 5_000;
/// How long a transfer may make no progress before the partition's move counts as stuck.
///
/// This timeout doubles with each failure on the same disk, so that a merely slow transfer finishes in the end. `BARRED_FOR_MS`
/// and `STALLED_FOR_MS` double in the same way.
const IDLE_FOR_MS: u64 = 60_000;
/// How long to wait after a failed transfer before the same partition may be sent to the same disk.
const BARRED_FOR_MS: u64 = 15_000;
/// How long to avoid a disk as a partition's destination, after a transfer of that partition to the disk stalled for no known
/// reason. Meanwhile the disk is chosen only as a last resort.
const STALLED_FOR_MS: u64 = 300_000;
const DOUBLINGS_MAX: u32 = 6;
const FORGOTTEN_AFTER_MS: u64 = 24 * 3_600_000;

/// A partition, and the disk that it is being transferred to.
type Placement = (PartitionId, DiskId);

/// The partition moves that are stuck, and the destination disks to avoid because a transfer to them failed recently.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailedMoves {
    /// The partitions whose moves are stuck, each with its epoch (the layout version that last changed its members).
    stuck: BTreeSet<(PartitionId, Epoch)>,
    pub(super) barred: BTreeSet<Placement>,
    pub(super) stalled: BTreeSet<Placement>,
}

impl FailedMoves {
    pub(super) fn is_stuck(&self, partition: PartitionId, row: &Row) -> bool {
        self.stuck.contains(&(partition, row.epoch))
    }

    /// Whether a recent transfer of this partition stalled, on any disk.
    pub(super) fn has_stalled(&self, partition: PartitionId) -> bool {
        let mut from = self.stalled.range((partition, DiskId::from_u128(0))..);
        from.next().is_some_and(|(other, _)| *other == partition)
    }
}

/// The nodes' progress reports on the partitions that are being transferred to them.
#[derive(Clone, Copy, Debug)]
pub struct CopyReports<'a> {
    /// The finished transfers: the destination disk, the partition, and the partition's epoch (membership version) during the
    /// move.
    pub synced: &'a BTreeSet<(DiskId, PartitionId, Epoch)>,
    /// For each node that answers, a number that changes whenever it copies something.
    pub counters: &'a BTreeMap<NodeId, u64>,
}

/// Tracks the partition transfers under way and their earlier failures, to detect stuck moves.
#[derive(Clone, Debug, Default)]
pub struct MoveProgress {
    transfers: BTreeMap<Placement, Transfer>,
    failures: BTreeMap<Placement, Failure>,
    counters: BTreeMap<NodeId, u64>,
}

/// An unfinished transfer of one partition to one disk.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    epoch: Epoch,
    /// When the destination disk or its node last copied anything.
    active_ms: u64,
    /// When the destination disk last had enough space.
    roomy_ms: u64,
    /// The number of earlier failed transfers of this partition to this disk.
    failures: u32,
}

#[derive(Clone, Copy, Debug)]
struct Failure {
    at_ms: u64,
    /// The number of earlier failed transfers of this partition to this disk.
    earlier: u32,
    is_unexplained: bool,
}

impl MoveProgress {
    /// Records the latest reports, and returns the moves that are stuck or failed recently. Does not read
    /// `obstacles.failed_moves`.
    pub fn observe(
        &mut self,
        now_ms: u64,
        layout: &Layout,
        reports: CopyReports<'_>,
        obstacles: &Obstacles,
    ) -> FailedMoves {
        let before = core::mem::take(&mut self.transfers);
        let finished = self.note_finished(layout, &before, reports);

        let mut failed_moves = FailedMoves::default();
        for (id, row, disk) in unfinished(layout, reports) {
            let placement = (id, disk);
            let node = layout.node_of(disk).map(|node| node.id);
            let counter = node.and_then(|node| reports.counters.get(&node));
            let is_active = finished.contains(&disk)
                || (counter.is_some() && counter != node.and_then(|it| self.counters.get(&it)));

            let known = before.get(&placement).filter(|it| it.epoch == row.epoch);
            let mut transfer = known.copied().unwrap_or_else(|| Transfer {
                epoch: row.epoch,
                active_ms: now_ms,
                roomy_ms: now_ms,
                failures: self.failures.get(&placement).map_or(0, |it| it.earlier + 1),
            });
            if is_active {
                transfer.active_ms = now_ms;
            }
            if !lacks_room(layout, obstacles, id, disk, row) {
                transfer.roomy_ms = now_ms;
            }

            let is_exhausted = now_ms.saturating_sub(transfer.roomy_ms) >= EXHAUSTED_FOR_MS;
            let idle_ms = now_ms.saturating_sub(transfer.active_ms);
            if is_exhausted || idle_ms >= doubled(IDLE_FOR_MS, transfer.failures) {
                failed_moves.stuck.insert((id, row.epoch));
                let failure = Failure {
                    at_ms: now_ms,
                    earlier: transfer.failures,
                    // The failure has a known cause if the disk is full or its node is silent. The planner avoids such a disk
                    // anyway, for as long as the problem lasts.
                    is_unexplained: !is_exhausted && counter.is_some(),
                };
                self.failures.insert(placement, failure);
            }
            self.transfers.insert(placement, transfer);
        }

        self.counters.extend(reports.counters);
        self.counters.retain(|id, _| layout.node(*id).is_some());
        self.add_failures(now_ms, &mut failed_moves);
        failed_moves
    }

    /// Finds the transfers in `before` that have now finished, forgets their earlier failures, and returns their destination
    /// disks.
    fn note_finished(
        &mut self,
        layout: &Layout,
        before: &BTreeMap<Placement, Transfer>,
        reports: CopyReports<'_>,
    ) -> BTreeSet<DiskId> {
        let mut finished = BTreeSet::new();
        for (&(id, disk), transfer) in before {
            // Check the layout as well as the reports: another node may have completed the move before we saw the disk's report.
            let has_joined = layout.row(id).is_some_and(|row| {
                let mut members = row.deciders().iter();
                members
                    .any(|it| it.joined == transfer.epoch && disk_id(layout, it.disk) == Some(disk))
            });
            if has_joined || reports.synced.contains(&(disk, id, transfer.epoch)) {
                self.failures.remove(&(id, disk));
                finished.insert(disk);
            }
        }
        finished
    }

    fn add_failures(&mut self, now_ms: u64, failed_moves: &mut FailedMoves) {
        self.failures.retain(|placement, failure| {
            let age_ms = now_ms.saturating_sub(failure.at_ms);
            if age_ms < doubled(BARRED_FOR_MS, failure.earlier) {
                failed_moves.barred.insert(*placement);
            }
            if failure.is_unexplained && age_ms < doubled(STALLED_FOR_MS, failure.earlier) {
                failed_moves.stalled.insert(*placement);
            }
            age_ms < FORGOTTEN_AFTER_MS
        });
    }
}

fn doubled(ms: u64, times: u32) -> u64 {
    ms << times.min(DOUBLINGS_MAX)
}

fn disk_id(layout: &Layout, disk: u16) -> Option<DiskId> {
    Some(layout.disks.get(usize::from(disk))?.id)
}

/// Returns one item for each disk that has yet to finish copying a moving partition. The item includes the partition's layout
/// entry.
fn unfinished<'a>(
    layout: &'a Layout,
    reports: CopyReports<'a>,
) -> impl Iterator<Item = (PartitionId, &'a Row, DiskId)> {
    let rows = layout.rows.iter().enumerate();
    let moving = rows.filter(|(_, row)| row.is_joint());
    let copies = moving.flat_map(|(number, row)| {
        let members = layout.syncing_members(partition(number)).into_iter();
        members.map(move |member| (partition(number), row, member.disk))
    });
    copies.filter(move |(id, row, disk)| !reports.synced.contains(&(*disk, *id, row.epoch)))
}

/// Whether the move of partition `id` adds `disk`, and that disk is too full for the move to continue.
fn lacks_room(
    layout: &Layout,
    obstacles: &Obstacles,
    id: PartitionId,
    disk: DiskId,
    row: &Row,
) -> bool {
    let mut added = added_disks(row.deciders(), row.wanted());
    let space = obstacles.space.of(disk);
    added.any(|it| disk_id(layout, it) == Some(disk))
        && space.is_some_and(|it| it.is_exhausted(obstacles.may_use_reserve(layout, id)))
}
