//! The two ways to end a partition's move: hand it to the new members, or return it to the old ones.
//!
//! Neither way loses data, because every write that succeeded during the move is on a majority of the old members and a majority
//! of the new ones. Before a hand-over, the new members must also report that they have copied the partition. Reverting is
//! possible at any time, because the old members never stopped voting.

use super::desired::is_out;
use super::{Move, Obstacles};
use crate::id::{DiskId, Epoch, PartitionId};
use crate::layout::{Layout, Member, Members};
use alloc::vec::Vec;

/// Returns the next layout, in which each partition that has finished moving belongs to its new members alone. Returns `None` if
/// no move has finished.
///
/// `synced` says whether a partition's new members have copied it in its current epoch.
pub fn settle(layout: &Layout, synced: impl Fn(PartitionId) -> bool) -> Option<Layout> {
    let mut next = layout.clone();
    next.version = layout.version.saturating_add(1);
    let mut is_changed = false;
    for (number, row) in next.rows.iter_mut().enumerate() {
        let Members::Joint { new, .. } = &row.members else {
            continue;
        };
        let partition = u32::try_from(number).map(PartitionId);
        if partition.is_ok_and(&synced) {
            row.members = Members::Stable(new.clone());
            row.epoch = Epoch(next.version);
            is_changed = true;
        }
    }
    next.assert_epochs_follow(layout);
    is_changed.then_some(next)
}

/// Returns the next version of `layout`, in which all moves except repairs are cancelled. The affected partitions return to their
/// old members. The last change of weights is undone, and balancing is paused.
///
/// A change of the replica count is not undone. Partitions that still have the old count keep it until balancing resumes.
pub fn abort(layout: &Layout, obstacles: &Obstacles) -> Layout {
    let mut next = layout.clone();
    next.version = layout.version.saturating_add(1);
    next.is_balancing_paused = true;
    for disk in &mut next.disks {
        disk.capacity_bytes = disk.capacity_before_bytes;
    }
    for (id, row) in (0..).map(PartitionId).zip(&mut next.rows) {
        let Members::Joint { old, new } = &row.members else {
            continue;
        };
        let is_gone = |it: &Member| is_out(layout, it.disk) || obstacles.is_overdue(layout, id, it);
        if !replaces_gone(old, new, is_gone) {
            row.members = Members::Stable(old.clone());
            row.epoch = Epoch(next.version);
        }
    }
    next.assert_epochs_follow(layout);
    next
}

/// Whether a move is a repair: it replaces a member that is gone, or refills a disk that lost its state.
fn replaces_gone(old: &[Member], new: &[Member], is_gone: impl Fn(&Member) -> bool) -> bool {
    let mut leaving = old.iter().filter(|member| !new.contains(member));
    leaving.any(|member| {
        let is_rejoined = new.iter().any(|other| other.disk == member.disk);
        is_rejoined || is_gone(member)
    })
}

/// Appends to `moves` the replicas that partition number `row` gains: those in `after` but not in `before`.
pub(super) fn joined_moves(
    layout: &Layout,
    row: usize,
    before: &[Member],
    after: &[Member],
    moves: &mut Vec<Move>,
) {
    let Ok(partition) = u32::try_from(row).map(PartitionId) else {
        return;
    };
    let id = |member: &Member| -> Option<DiskId> {
        Some(layout.disks.get(usize::from(member.disk))?.id)
    };

    let mut leaving: Vec<&Member> = before.iter().filter(|m| !after.contains(m)).collect();
    for member in after.iter().filter(|member| !before.contains(member)) {
        let Some(to) = id(member) else { continue };
        let same = leaving.iter().position(|other| other.disk == member.disk);
        let from = match same {
            Some(at) => Some(leaving.remove(at)),
            None if leaving.is_empty() => None,
            None => Some(leaving.remove(0)),
        };
        moves.push(Move {
            partition,
            from: from.and_then(id),
            to,
        });
    }
}
