//! The rules for restoring a cluster from backups of its disks, which may differ in age (docs/internals/design/restores.md).

use crate::ballot::Ballot;
use crate::id::{DiskId, Epoch, Era, NodeId, PartitionId};
use crate::layout::{Layout, LayoutError, Member, Members};
use crate::quorum::{Replica, majority};
use crate::recover::{Loss, Recovery, begins_empty, recover};
use crate::salvage::CopyState;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A wildcard epoch that lets a read skip the membership checks. The disk then returns whatever it holds, even if it is not a
/// voting member.
///
/// The read sends this value both as the partition's epoch and as the replica's `joined`.
pub const ANY_EPOCH: Epoch = Epoch(u64::MAX);

const START_OF_2026_MS: u64 = 1_767_225_600_000;

/// Returns the lowest era that a restore from backups may use: the number of minutes since the start of 2026.
///
/// The era is a counter that every recovery or restore must raise. The cluster may have used further eras after the backup was
/// taken, and the backup does not record them. An era that is taken from the clock avoids reusing one of those.
pub fn earliest_era(now_ms: u64) -> Era {
    let minutes = now_ms.saturating_sub(START_OF_2026_MS) / 60_000;
    Era(u32::try_from(minutes).unwrap_or(u32::MAX / 2))
}

/// Whether `joined` marks a member that must merge the partition's copies before it votes, after a restore or a
/// [salvage](crate::salvage).
///
/// A restore that creates layout version `v` marks its members by setting `joined` to `v - 2`.
pub fn merges(joined: Epoch) -> bool {
    begins_empty(Epoch(joined.0.saturating_add(2))) || CopyState::of(joined).is_some()
}

/// Whether any partition has a member that was put there by a restore from backups, or by a salvage.
pub fn is_restored(layout: &Layout) -> bool {
    let mut members = layout.rows.iter().flat_map(|row| row.deciders());
    members.any(|member| merges(member.joined))
}

/// Computes the layout for a cluster that is restored from backups. Works like [`recover`], with the same errors.
///
/// In addition, all moves are reverted. Every remaining member is told to merge its partition's data from all restored disks.
pub fn restore(
    layout: &Layout,
    era: Era,
    loss: &Loss,
    control: Option<&[NodeId]>,
) -> Result<Recovery, LayoutError> {
    let mut recovery = recover(layout, era, loss, control)?;
    let next = &mut recovery.layout;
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

/// A partition's membership, as recorded in the backup of a disk that was one of its voting members.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PastRow {
    pub epoch: Epoch,
    pub joined: Epoch,
    /// The partition's disks in the layout's order, followed by any that a move was adding.
    pub holders: Vec<DiskId>,
}

/// The state of one partition on one disk that was restored from a backup.
#[derive(Clone, Debug, Default)]
pub struct PartitionCopy {
    pub disk: DiskId,
    /// The layout version at which the disk last joined the partition, or 0 if it never has.
    pub joined: Epoch,
    pub floor: Ballot,
    /// The partition's membership at the time of the backup, or `None` if the disk was not a voting member then.
    pub past: Option<PastRow>,
    /// Whether the backup has lost records that nothing names. One of them may have deleted a row that the disk now shows again.
    pub has_holes: bool,
}

/// Chooses the restored disks whose data is merged to rebuild a replicated partition. Removes all other disks from `copies`.
///
/// A former member of the partition is left out if a majority of the members were backed up after it left. That majority has
/// every write from before then. The former member could only add stale data, such as keys that were deleted since.
/// A member with holes does not count, because a hole may have held one of those writes.
pub fn choose_copies(members: &[Replica], copies: &mut Vec<PartitionCopy>) {
    let member = |copy: &PartitionCopy| members.iter().find(|it| it.disk == copy.disk);
    let has_merged = |copy: &PartitionCopy| member(copy).is_some_and(|it| it.joined == copy.joined);
    if copies.iter().any(has_merged) {
        // One member has already merged the restored data, so it holds every key. Ignore disks that are not members, because they
        // may be discarding the partition by now.
        //
        // That member has also checked which keys may have been deleted. Clearing `past` turns that check off (see
        // `is_perhaps_deleted`).
        copies.retain(|copy| member(copy).is_some());
        copies.iter_mut().for_each(|copy| copy.past = None);
    }

    let is_whole_member = |copy: &&PartitionCopy| member(copy).is_some() && !copy.has_holes;
    let whole = copies.iter().filter(is_whole_member);
    let pasts: Vec<PastRow> = whole.filter_map(|copy| copy.past.clone()).collect();
    copies.retain(|copy| {
        let had_left = |it: &&PastRow| it.epoch > copy.joined && !it.holders.contains(&copy.disk);
        let later = pasts.iter().filter(had_left).map(|it| it.holders.len());
        let enough = later.clone().max().map_or(1, majority);
        member(copy).is_some() || later.count() < enough
    });
}

/// Whether a key that was found in some disks' backups may have been deleted before another disk was backed up. `held` lists the
/// disks that have the key, with the key's ballot on each.
///
/// A delete leaves a tombstone, but tombstones are dropped in time. Dropping one raises the disk's `floor` to at least the
/// tombstone's ballot, and leaves no other trace. So the key is suspect if some voting member's floor exceeds both of these:
///
/// - every ballot in `held`, because the delete would have come after those writes;
/// - the floor of every disk in `held`, because those disks would have been backed up before the delete. A disk with holes does not
///   count here, because it may have seen the delete and lost it.
pub fn is_perhaps_deleted(copies: &[PartitionCopy], held: &[(Ballot, DiskId)]) -> bool {
    let holds = |copy: &PartitionCopy| held.iter().any(|(_, disk)| *disk == copy.disk);
    let vouching = copies.iter().filter(|copy| holds(copy) && !copy.has_holes);
    let floors = vouching.map(|copy| copy.floor);
    let highest = floors.chain(held.iter().map(|(ballot, _)| *ballot)).max();
    let mut lacking = copies.iter().filter(|copy| !holds(copy));
    lacking.any(|copy| copy.past.is_some() && Some(copy.floor) > highest)
}
