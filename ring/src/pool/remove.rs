//! Removes an erasure-coded pool that gets no new chunks and has become empty, so that it no longer needs disks.
//!
//! This takes two layout versions, because a slow writer can store a chunk just after a disk has reported that it has none. The
//! first version marks the pool `Closed` and raises its partitions' epochs (membership versions), so that disks refuse such
//! writers as outdated. If the disks then confirm that they have no chunks, the second version marks the pool `Dropped`.

use super::{Pool, PoolState};
use crate::id::{Epoch, PartitionId};
use crate::layout::{DiskStanding, Layout, Members};
use crate::quorum::Replica;
use crate::slots::Slot;
use alloc::vec::Vec;

/// Returns the next layout, in which one empty pool takes a step towards removal: from `Retired` (gets no new chunks) to `Closed`
/// (refuses writes), or from `Closed` to `Dropped` (has no disks). Returns `None` if there is no such pool.
///
/// `is_empty` says whether a member reported a partition empty in the current epoch, and is `None` if it has not answered.
#[must_use]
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

/// Whether an erasure-coded partition is certainly empty. Every member in service must have reported it empty.
///
/// A node that is marked out may return with its data, so its report is needed too. The exception is when the silent members are
/// too few to have stored an acknowledged chunk on their own.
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
