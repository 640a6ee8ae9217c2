//! Removes an erasure-coded pool that gets no new chunks and has become empty.
//!
//! A slow writer could store a chunk just after a disk has reported that the pool is empty. So removal takes two layout versions:
//!
//! 1. The pool becomes `Closed`, and its partitions get a new epoch. Disks now refuse slow writers, whose epoch is outdated.
//! 2. If the disks confirm that they still have no chunks, the pool becomes `Dropped`.

use super::{Pool, PoolState};
use crate::id::{Epoch, PartitionId};
use crate::layout::{DiskStanding, Layout, Members};
use crate::quorum::Replica;
use crate::slots::Slot;
use alloc::vec::Vec;

/// Returns the next layout, in which one empty pool takes a step towards removal. Returns `None` if no pool is ready for that.
///
/// A `Retired` pool becomes `Closed`, and then refuses writes. A `Closed` pool becomes `Dropped`, and gives up its disks.
///
/// `is_empty` says whether a member reported a partition empty in the current epoch. It returns `None` if the member has not
/// answered.
pub fn remove_empty(
    layout: &Layout,
    is_empty: impl Fn(PartitionId, Replica) -> Option<bool>,
) -> Option<Layout> {
    let is_removable = |pool: &&Pool| {
        pool.state != PoolState::Current
            && pool
                .partition_ids()
                .all(|at| holds_nothing(layout, at, |slot| is_empty(at, slot.replica)))
    };
    let pool = layout.live_pools().find(is_removable)?;

    let drops = pool.state == PoolState::Closed;
    let mut next = layout.clone();
    next.version = layout.version.saturating_add(1);
    next.pools[usize::from(pool.id.0)].state = if drops {
        PoolState::Dropped
    } else {
        PoolState::Closed
    };
    for row in &mut next.rows[pool.first as usize..pool.end() as usize] {
        row.epoch = Epoch(next.version);
        if drops {
            row.members = Members::Stable(Vec::new());
        }
    }
    next.assert_epochs_follow(layout);
    Some(next)
}

/// Whether an erasure-coded partition is certainly empty. `is_empty` returns a member's report, or `None` if the member is
/// silent.
///
/// Every report must say "empty", and every member in service must have reported.
///
/// A member whose node is marked out need not report, but it may return with its data. If such a member is silent, there is one
/// more condition: the silent members alone must be too few for a write to be acknowledged. Then any acknowledged chunk would
/// also be on a member that reported.
fn holds_nothing(
    layout: &Layout,
    partition: PartitionId,
    is_empty: impl Fn(&Slot) -> Option<bool>,
) -> bool {
    let Some(slots) = layout.slots(partition) else {
        return false;
    };
    let is_unheard = |slot: &Slot| is_empty(slot).is_none();
    let may_return = |slot: &Slot| {
        is_unheard(slot)
            && layout
                .disk(slot.replica.disk)
                .is_some_and(|(_, disk)| disk.standing == DiskStanding::In)
    };
    slots
        .all()
        .all(|slot| is_empty(slot).unwrap_or(!slot.takes_part))
        && !(slots.all().any(may_return) && slots.may_be_only_on(is_unheard))
}
