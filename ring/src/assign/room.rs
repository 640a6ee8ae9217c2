//! Decides which disks a partition can move to, given their free space and earlier failed moves (docs/internals/design/moves.md).

use super::partition;
use super::progress::FailedMoves;
use crate::id::{DiskId, PartitionId};
use crate::layout::{Layout, Member};
use crate::space::Space;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// Conditions that restrict moves, but that the layout does not record. The default restricts nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Obstacles {
    /// The disks' room and the partitions' sizes.
    pub space: Space,
    /// Disks that have been absent for too long, but are not marked out. Their replicas are rebuilt elsewhere, but their
    /// erasure-coded fragments are not.
    pub overdue: BTreeSet<DiskId>,
    /// The moves that are stuck, or failed recently.
    pub failed_moves: FailedMoves,
}

impl Obstacles {
    /// Returns obstacles that consist only of overdue disks.
    pub fn of_overdue(overdue: BTreeSet<DiskId>) -> Self {
        Self {
            overdue,
            ..Self::default()
        }
    }

    /// Whether `member` must be rebuilt elsewhere because its disk has been absent for too long. Always false in an erasure-coded
    /// partition.
    pub(super) fn is_overdue(&self, layout: &Layout, id: PartitionId, member: &Member) -> bool {
        let disk = layout.disks.get(usize::from(member.disk));
        disk.is_some_and(|disk| self.overdue.contains(&disk.id)) && layout.code_of(id).is_none()
    }

    /// Whether a partition's move may use half of the destination's reserved space. This is allowed if the partition has lost a
    /// disk, or must leave a drained disk.
    ///
    /// The same rule must apply when starting a move and when deciding to revert it. Otherwise a disk could have enough space for
    /// the move to start, but too little for it to continue. The move would start and be reverted in an endless loop.
    pub(super) fn may_use_reserve(&self, layout: &Layout, id: PartitionId) -> bool {
        let mut members = layout.row(id).into_iter().flat_map(|row| row.deciders());
        let has_weight = |member: &Member| {
            let disk = layout.disks.get(usize::from(member.disk));
            disk.is_some_and(|disk| layout.weight_bytes(disk) > 0)
        };
        members.any(|it| !has_weight(it) || self.is_overdue(layout, id, it))
    }
}

/// How well a disk suits a partition, the best first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fit {
    /// The partition fits without using the disk's reserved space.
    Good,
    /// The partition may need reserved space, which only repairs and drains may use. The disk may then be full for clients.
    Tight,
    /// The partition fits, but an earlier transfer of it to this disk stalled.
    Doubtful,
}

/// The room that is left on each disk, after the moves that are under way.
#[derive(Clone)]
pub(super) struct Room<'a> {
    layout: &'a Layout,
    obstacles: &'a Obstacles,
    /// For each disk, the free bytes beyond its reserve.
    spare_bytes: Vec<u64>,
    /// For each disk, the bytes that repairs and drains may move onto it.
    ///
    /// Space that is set aside for less urgent moves is not subtracted. If the disk fills up, those moves are reverted first,
    /// which leaves their space to the repairs and drains.
    repair_bytes: Vec<u64>,
}

impl<'a> Room<'a> {
    pub(super) fn new(layout: &'a Layout, obstacles: &'a Obstacles) -> Self {
        let room = |is_repair| {
            let spaces = layout.disks.iter().map(|it| obstacles.space.of(it.id));
            spaces
                .map(|space| space.map_or(u64::MAX, |it| it.room_bytes(is_repair)))
                .collect()
        };
        let mut room = Self {
            layout,
            obstacles,
            spare_bytes: room(false),
            repair_bytes: room(true),
        };

        for (number, row) in layout.rows.iter().enumerate() {
            if row.is_joint() && !obstacles.failed_moves.is_stuck(partition(number), row) {
                for disk in added_disks(row.deciders(), row.wanted()) {
                    room.commit(number, disk);
                }
            }
        }
        room
    }

    /// Whether a disk has any room at all.
    pub(super) fn is_open(&self, disk: u16) -> bool {
        self.repair_bytes[usize::from(disk)] > 0
    }

    /// Rates `disk` as a destination for partition number `row`. Returns `None` if the disk cannot take the partition now.
    pub(super) fn fit(&self, row: usize, disk: u16) -> Option<Fit> {
        let id = partition(row);
        let at = usize::from(disk);
        let Obstacles {
            space,
            failed_moves,
            ..
        } = self.obstacles;
        let pair = (id, self.layout.disks[at].id);

        let fit = if failed_moves.barred.contains(&pair) {
            return None;
        } else if space.needed_bytes(id) < self.spare_bytes[at] {
            Fit::Good
        } else if space.likely_bytes(id) < self.repair_bytes[at]
            && self.obstacles.may_use_reserve(self.layout, id)
        {
            Fit::Tight
        } else {
            return None;
        };

        Some(if failed_moves.stalled.contains(&pair) {
            Fit::Doubtful
        } else {
            fit
        })
    }

    /// Sets space aside on `disk` for partition number `row`.
    pub(super) fn commit(&mut self, row: usize, disk: u16) {
        let id = partition(row);
        let at = usize::from(disk);
        let bytes = self.obstacles.space.committed_bytes(id);
        self.spare_bytes[at] = self.spare_bytes[at].saturating_sub(bytes);
        if self.obstacles.may_use_reserve(self.layout, id) {
            self.repair_bytes[at] = self.repair_bytes[at].saturating_sub(bytes);
        }
    }
}

/// Returns the disks of `after` that are not in `before`. This leaves out a disk that rejoins as a new replica, because it still
/// has most of the data.
pub(super) fn added_disks<'a>(
    before: &'a [Member],
    after: &'a [Member],
) -> impl Iterator<Item = u16> + 'a {
    let disks = after.iter().map(|member| member.disk);
    disks.filter(|disk| before.iter().all(|member| member.disk != *disk))
}
