//! Watches the copies that moves depend on, and finds those that cannot advance (docs/internals/design/moves.md).
//!
//! This state is kept in memory only. When another node takes over as the conductor, which drives the moves, all timeouts
//! restart.

use super::partition;
use super::room::{Obstacles, added_disks};
use crate::id::{DiskId, Epoch, NodeId, PartitionId};
use crate::layout::{Layout, Row};
use alloc::collections::{BTreeMap, BTreeSet};

/// How long a copy's destination may lack space before the move counts as stuck. An empty partition finishes its move within this
/// time.
const EXHAUSTED_FOR_MS: u64 = 5_000;
/// How long a copy may make no progress before the move counts as stuck. This duration and the next two double with each failure
/// on the same disk, so a copy that is only slow finishes in the end.
const IDLE_FOR_MS: u64 = 60_000;
/// How long a partition stays away from a disk on which its copy failed.
const BARRED_FOR_MS: u64 = 15_000;
/// How long a disk remains a partition's last choice after a copy to it stalled for no known reason.
const STALLED_FOR_MS: u64 = 300_000;
const DOUBLINGS_MAX: u32 = 6;
const FORGOTTEN_AFTER_MS: u64 = 24 * 3_600_000;

/// A partition, and a disk that copies it.
type Placement = (PartitionId, DiskId);

/// The moves that do not advance, and the disks to keep their partitions away from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailedMoves {
    /// The partitions whose moves are stuck, each with the epoch of that move.
    stuck: BTreeSet<(PartitionId, Epoch)>,
    pub(super) barred: BTreeSet<Placement>,
    pub(super) stalled: BTreeSet<Placement>,
}

impl FailedMoves {
    pub(super) fn is_stuck(&self, partition: PartitionId, row: &Row) -> bool {
        self.stuck.contains(&(partition, row.epoch))
    }

    /// Whether a recent copy of this partition stalled, on any disk.
    pub(super) fn has_stalled(&self, partition: PartitionId) -> bool {
        let mut from = self.stalled.range((partition, DiskId::from_u128(0))..);
        from.next().is_some_and(|(other, _)| *other == partition)
    }
}

/// What the nodes report about their copies.
#[derive(Clone, Copy, Debug)]
pub struct CopyReports<'a> {
    /// The finished copies: the disk, the partition that it copied, and the epoch of the move.
    pub synced: &'a BTreeSet<(DiskId, PartitionId, Epoch)>,
    /// For each node that answers, a number that changes whenever it copies something.
    pub counters: &'a BTreeMap<NodeId, u64>,
}

/// Tracks the copies under way and their earlier failures, to detect stuck moves.
#[derive(Clone, Debug, Default)]
pub struct MoveProgress {
    transfers: BTreeMap<Placement, Transfer>,
    failures: BTreeMap<Placement, Failure>,
    counters: BTreeMap<NodeId, u64>,
}

/// A copy that has not finished.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    epoch: Epoch,
    /// When the destination disk or its node last copied anything.
    active_ms: u64,
    /// When the destination disk last had enough space.
    roomy_ms: u64,
    /// How often the same copy had failed before.
    failures: u32,
}

#[derive(Clone, Copy, Debug)]
struct Failure {
    at_ms: u64,
    /// How often the same copy had failed before.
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
                    // A full disk or a silent node explains the failure. Planning already avoids those for as long as the problem
                    // lasts.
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

    /// Forgets the failures of copies that have succeeded, and returns their disks.
    fn note_finished(
        &mut self,
        layout: &Layout,
        before: &BTreeMap<Placement, Transfer>,
        reports: CopyReports<'_>,
    ) -> BTreeSet<DiskId> {
        let mut finished = BTreeSet::new();
        for (&(id, disk), transfer) in before {
            // Another conductor may have ended the move before this one saw the report.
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

/// Every moving row, once for each disk that has yet to copy it.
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

/// Whether a disk that is new to a row has no room for it.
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
