//! The rules for a cluster whose disks are all copies, perhaps of different ages (docs/internals/design/restores.md).

use crate::ballot::Ballot;
use crate::id::{DiskId, Epoch, Era, NodeId, PartitionId};
use crate::layout::{Layout, LayoutError, Member, Members};
use crate::level;
use crate::quorum::{Replica, majority};
use crate::recover::{Loss, Recovery, begins_empty, recover};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// As the join epoch and the epoch of a read: whatever the disk holds, whether or not it votes.
pub const ANY_EPOCH: Epoch = Epoch(u64::MAX);

/// The lowest era of a restore: the minutes since 2026. A backup does not know the eras that followed it.
pub fn earliest_era(now_ms: u64) -> Era {
    let minutes = now_ms.saturating_sub(1_767_225_600_000) / 60_000;
    Era(u32::try_from(minutes).unwrap_or(u32::MAX / 2))
}

/// Whether a member with this join epoch merges all copies before it votes.
pub fn merges(joined: Epoch) -> bool {
    begins_empty(Epoch(joined.0.saturating_add(2)))
}

/// Whether a restore has placed any of a layout's members.
pub fn is_restored(layout: &Layout) -> bool {
    let mut members = layout.rows.iter().flat_map(|row| row.deciders());
    members.any(|member| merges(member.joined))
}

/// Like [`recover`], with the same errors, but all moves end and every remaining member merges.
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
        (row.epoch, row.members) = (Epoch(next.version), Members::Stable(members));
    }
    next.check()?;
    Ok(recovery)
}

/// A partition in which a disk was a full member when it was copied.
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
    /// When it last joined; 0 if it never has.
    pub joined: Epoch,
    pub floor: Ballot,
    /// `None` unless it was a full member.
    pub past: Option<PastRow>,
}

/// Reduces the copies of a replicated partition to those that the merge reads.
pub fn choose_copies(members: &[Replica], copies: &mut Vec<PartitionCopy>) {
    let member = |copy: &PartitionCopy| members.iter().find(|it| it.disk == copy.disk);
    let has_merged = |copy: &PartitionCopy| member(copy).is_some_and(|it| it.joined == copy.joined);
    if copies.iter().any(has_merged) {
        // That member has everything, and has judged it. Other disks may be dropping their rows by now.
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

/// Whether a row, which these disks hold at these ballots, may have been deleted and its tombstone dropped. That raises the floor
/// above the row, and above the floor of every earlier copy.
pub fn is_perhaps_deleted(copies: &[PartitionCopy], held: &[(Ballot, DiskId)]) -> bool {
    let holds = |copy: &&PartitionCopy| held.iter().any(|(_, disk)| *disk == copy.disk);
    let floors = copies.iter().filter(holds).map(|copy| copy.floor);
    let highest = floors.chain(held.iter().map(|(ballot, _)| *ballot)).max();
    (copies.iter()).any(|copy| copy.past.is_some() && Some(copy.floor) > highest)
}
