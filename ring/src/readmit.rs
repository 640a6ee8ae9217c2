//! Brings a disk that is out back in (docs/internals/design/moves.md).
//!
//! Only the disk's standing and weight change. Where the disk is still a member, it has missed writes like any member that was
//! away, and no tombstone was dropped without it. Where its membership has ended, it can only join anew, by an ordinary move.
//!
//! The layout cannot tell whether the disk works. The node that decides the change must have the disk checked first.

use crate::id::DiskId;
use crate::layout::{DiskEntry, DiskStanding, Layout, LayoutError};
use alloc::format;
use alloc::vec::Vec;

/// How a refusal begins if the change only has to wait for a disk's check. Never change this text: other releases recognise the
/// refusal by it.
pub const PENDING: &str = "waiting for the check of disk";

/// Whether the change that got this refusal should be requested again, because a disk is still being checked.
pub fn is_pending(refusal: &str) -> bool {
    refusal.starts_with(PENDING)
}

/// Returns the disks that are out in `before`, and in service in `after`.
pub fn returning(before: &Layout, after: &Layout) -> Vec<DiskId> {
    let out = before
        .disks
        .iter()
        .filter(|disk| disk.standing == DiskStanding::Out);
    let is_in = |id: &DiskId| {
        after
            .disk(*id)
            .is_some_and(|(_, disk)| disk.standing == DiskStanding::In)
    };
    out.map(|disk| disk.id).filter(is_in).collect()
}

/// Puts a disk back into service. It keeps its weight, so that no more partitions move than necessary. If it has no weight, for
/// example because a replacement has inherited it, the disk's size becomes its weight.
pub(crate) fn bring_in(disk: &mut DiskEntry) -> Result<(), LayoutError> {
    if disk.standing == DiskStanding::In {
        return Ok(());
    }
    if disk.is_given_up() {
        return Err(why_unusable(disk));
    }

    disk.standing = DiskStanding::In;
    if disk.capacity_bytes == 0 {
        disk.capacity_bytes = disk.size_bytes;
    }
    Ok(())
}

/// Tells an operator how to get data onto a disk that is out.
pub fn why_unusable(disk: &DiskEntry) -> LayoutError {
    let id = disk.id;
    let why = match disk.is_given_up() {
        true => format!(
            "a recovery gave disk {id} up for good, and it may hold the last copy of some data. Once you have checked your data, \
             empty its folder and create a file named `new-disk` there: it then joins as a new disk"
        ),
        false => format!(
            "disk {id} is out: bring it back in first, with `ringfort layout apply --use {id}`"
        ),
    };
    why.into()
}
