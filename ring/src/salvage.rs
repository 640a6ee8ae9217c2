//! The rules for *salvaging* a partition: a recovery merges the copies of all its members, because too few of them are intact
//! (docs/internals/design/restores.md).
//!
//! A *damaged* member has ended its identity, but still holds whatever the damage has not touched. It may have the only copy of an
//! acknowledged write. It may also have forgotten a deletion.

use crate::ballot::Ballot;
use crate::id::{DiskId, Epoch, PartitionId};
use crate::layout::{Layout, Member, Row};
use crate::quorum::Replica;
use crate::recover::{Loss, begins_empty};
use crate::restore::PartitionCopy;
use alloc::vec::Vec;

/// The state of a member's copy when the recovery began. The layout stores it in the member's join epoch, which lies this far
/// below the era's first version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyState {
    /// It has everything that it has acknowledged.
    Intact = 3,
    /// It lacks some records, and nobody knows which.
    Damaged = 4,
    /// A move was still filling it.
    Partial = 5,
}

impl CopyState {
    /// Decodes a join epoch. Returns `None` for a member that no salvage has placed.
    pub fn of(joined: Epoch) -> Option<Self> {
        let mut states = [Self::Intact, Self::Damaged, Self::Partial].into_iter();
        states.find(|state| begins_empty(Epoch(joined.0.saturating_add(*state as u64))))
    }
}

/// Returns the *stranded* partitions: those that have a damaged member, and too few intact members to refill it.
pub fn stranded(layout: &Layout, loss: &Loss) -> Vec<PartitionId> {
    let all = (0..layout.partition_count()).map(PartitionId);
    all.filter(|it| is_stranded(layout, loss, *it)).collect()
}

pub(crate) fn is_stranded(layout: &Layout, loss: &Loss, partition: PartitionId) -> bool {
    let members = layout.row(partition).map_or(&[][..], Row::deciders);
    let readable = members.iter().filter(|it| is_readable(layout, loss, it));
    let (damaged, intact): (Vec<&Member>, Vec<_>) =
        readable.partition(|it| loss.has_ended(layout, partition, it));
    !damaged.is_empty() && intact.len() < layout.sources_min(partition, members)
}

/// Whether a salvage may read this member. It never reads an old copy of a disk, which would bring back every key that was deleted
/// since the copy was made.
pub(crate) fn is_readable(layout: &Layout, loss: &Loss, member: &Member) -> bool {
    let disk = layout.disks.get(usize::from(member.disk));
    !loss.takes_disk(layout, member.disk) && disk.is_some_and(|it| member.joined > it.given_up)
}

/// Returns the members that merge a stranded, replicated partition. `version` is the first layout version of the new era.
pub(crate) fn members(
    layout: &Layout,
    loss: &Loss,
    partition: PartitionId,
    version: u64,
) -> Vec<Member> {
    let Some(row) = layout.row(partition) else {
        return Vec::new();
    };
    let (old, new) = row.members.sets();
    let has_joined = |member: &Member| {
        let disk = layout.disks.get(usize::from(member.disk));
        let joined = disk.and_then(|it| loss.joined.get(&it.id)?.get(partition.0 as usize));
        joined == Some(&member.joined)
    };
    // Until a new member has joined, its disk holds only the rows of an earlier membership.
    let is_filling = |member: &Member| {
        !old.contains(member) && is_readable(layout, loss, member) && has_joined(member)
    };

    let merging = row.holders().filter_map(|member| {
        let state = if new
            .iter()
            .any(|it| it.disk == member.disk && is_filling(it))
        {
            CopyState::Partial
        } else if !old.contains(member) || !is_readable(layout, loss, member) {
            return None;
        } else if loss.has_ended(layout, partition, member) {
            CopyState::Damaged
        } else if has_joined(member) {
            CopyState::Intact
        } else {
            // A copy keeps its state from an earlier salvage until it has finished that merge. Any other member that is not known
            // to have voted may still hold rows of an earlier membership, which have been deleted since.
            CopyState::of(member.joined).unwrap_or(CopyState::Damaged)
        };
        let joined = Epoch(version - state as u64);
        Some(Member { joined, ..*member })
    });
    merging.take(Layout::MAX_REPLICAS).collect()
}

/// Whether damage may have hidden the deletion of a key. `held` lists the disks that have the key, with its ballot on each.
///
/// A tombstone is dropped only once every member has it, and leaves a floor above the key's ballot. So the key is suspect if no
/// intact member holds it, and a member with such a floor lacks it. A partial copy proves nothing by lacking a key.
///
/// A member that has finished its merge has checked every key, so nothing is suspect from then on.
pub fn may_hide_deletion(
    members: &[Replica],
    copies: &[PartitionCopy],
    held: &[(Ballot, DiskId)],
) -> bool {
    let highest = held.iter().map(|(ballot, _)| *ballot).max();
    let mut has_witness = false;
    for member in members {
        let Some(copy) = copies.iter().find(|it| it.disk == member.disk) else {
            continue;
        };
        let state = CopyState::of(member.joined);
        let holds = held.iter().any(|(_, disk)| *disk == member.disk);
        if copy.joined == member.joined || (holds && state == Some(CopyState::Intact)) {
            return false;
        }
        let is_full = matches!(state, Some(CopyState::Intact | CopyState::Damaged));
        has_witness |= is_full && !holds && Some(copy.floor) > highest;
    }
    has_witness
}
