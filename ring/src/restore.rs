//! The rules for restoring a cluster from backups of its disks, which may differ in age (docs/internals/design/restores.md).

use crate::ballot::Ballot;
use crate::id::{DiskId, Epoch, Era, NodeId, PartitionId};
use crate::layout::{Layout, LayoutError, Member, Members};
use crate::level;
use crate::quorum::{Replica, majority};
use crate::recover::{Loss, Recovery, begins_empty, recover};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A wildcard for the epoch and the join epoch of a read. The disk answers with whatever it holds, even if it is not a voting
/// member.
pub const ANY_EPOCH: Epoch = Epoch(u64::MAX);

const START_OF_2026_MS: u64 = 1_767_225_600_000;

/// Returns the lowest era that a restore may begin: the number of minutes since the start of 2026. A backup does not know which
/// eras were used after it was taken, so the clock supplies a higher one.
pub fn earliest_era(now_ms: u64) -> Era {
    let minutes = now_ms.saturating_sub(START_OF_2026_MS) / 60_000;
    Era(u32::try_from(minutes).unwrap_or(u32::MAX / 2))
}

/// Whether a member with this join epoch must merge the copies of all disks before it votes. A restore marks such members with an
/// epoch two below the first version of its era.
pub fn merges(joined: Epoch) -> bool {
    begins_empty(Epoch(joined.0.saturating_add(2)))
}

/// Whether a restore has placed any of a layout's members.
pub fn is_restored(layout: &Layout) -> bool {
    let mut members = layout.rows.iter().flat_map(|row| row.deciders());
    members.any(|member| merges(member.joined))
}

/// Like [`recover`], with the same errors, but also reverts all moves, and makes every remaining member merge the copies of all
/// disks.
pub fn restore(
    layout: &Layout,
    era: Era,
    loss: &Loss,
    control: Option<&[NodeId]>,
) -> Result<Recovery, LayoutError> {
    let mut recovery = recover(layout, era, loss, control)?;
    let next = &mut recovery.layout;
    next.level = next.level.max(level::CLUSTER_RESTORE);
    next.disks.iter_mut().for_each(|disk| disk.boot = None);

    let is_left = |member: &Member| !loss.takes_disk(layout, member.disk);
    for (partition, row) in (0..).map(PartitionId).zip(&mut next.rows) {
        let mut members = row.deciders().to_vec();
        if layout.pool_of(partition).is_none() {
            members.retain(is_left);
        }
        for member in members.iter_mut().filter(|it| is_left(it)) {
            member.joined = Epoch(next.version - 2);
        }
        row.epoch = Epoch(next.version);
        row.members = Members::Stable(members);
    }
    next.check()?;
    next.assert_epochs_follow(layout);
    Ok(recovery)
}

/// A partition's membership as one disk knew it at the time of its backup, when that disk was a voting member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PastRow {
    pub epoch: Epoch,
    pub joined: Epoch,
    /// The members by slot, and then those that were joining.
    pub holders: Vec<DiskId>,
}

/// What one disk knows of a partition.
#[derive(Clone, Debug, Default)]
pub struct PartitionCopy {
    pub disk: DiskId,
    /// The epoch at which the disk last joined the partition, or 0 if it never has.
    pub joined: Epoch,
    pub floor: Ballot,
    /// The partition's membership at the time of the backup, or `None` if the disk was not a voting member then.
    pub past: Option<PastRow>,
}

/// Keeps only the copies of a replicated partition that the merge should read. A former member's copy is dropped if a majority of
/// the members was backed up after it had left.
pub fn choose_copies(members: &[Replica], copies: &mut Vec<PartitionCopy>) {
    let member = |copy: &PartitionCopy| members.iter().find(|it| it.disk == copy.disk);
    let has_merged = |copy: &PartitionCopy| member(copy).is_some_and(|it| it.joined == copy.joined);
    if copies.iter().any(has_merged) {
        // A member that has merged holds every row, and has already checked for deleted ones. Ignore non-members, which may be
        // dropping their rows by now.
        copies.retain(|copy| member(copy).is_some());
        copies.iter_mut().for_each(|copy| copy.past = None);
    }

    let of_members = copies.iter().filter(|copy| member(copy).is_some());
    let pasts: Vec<PastRow> = of_members.filter_map(|copy| copy.past.clone()).collect();
    copies.retain(|copy| {
        let had_left = |it: &&PastRow| it.epoch > copy.joined && !it.holders.contains(&copy.disk);
        let later = pasts.iter().filter(had_left).map(|it| it.holders.len());
        let enough = later.clone().max().map_or(1, majority);
        member(copy).is_some() || later.count() < enough
    });
}

/// Whether a row may have been deleted between the backups of different disks. `held` lists the disks that have the row, with its
/// ballot on each.
///
/// Dropping a tombstone leaves only one trace: it raises the disk's floor, the ballot up to which writes are refused. So this
/// looks for a voting member whose floor is above both the row's ballots and the floors of the disks that still have it.
pub fn is_perhaps_deleted(copies: &[PartitionCopy], held: &[(Ballot, DiskId)]) -> bool {
    let holds = |copy: &&PartitionCopy| held.iter().any(|(_, disk)| *disk == copy.disk);
    let floors = copies.iter().filter(holds).map(|copy| copy.floor);
    let highest = floors.chain(held.iter().map(|(ballot, _)| *ballot)).max();
    (copies.iter()).any(|copy| copy.past.is_some() && Some(copy.floor) > highest)
}
