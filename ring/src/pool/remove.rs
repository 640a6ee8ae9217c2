//! Removes a retired pool once it is empty, so that it no longer needs disks.
//!
//! This takes two versions, because a slow writer can store a chunk after a member has reported that it has none. The first
//! closes the pool and raises the epochs of its rows, which fences such writers. Reports in those epochs are final.

use super::{Pool, PoolState};
use crate::id::{Epoch, PartitionId};
use crate::layout::{DiskStanding, Layout, Members};
use crate::quorum::Replica;
use crate::slots::Slot;
use alloc::vec::Vec;

/// The successor of `layout` in which an empty retired pool is closed, or an empty closed one is dropped; `None` if there is no
/// such pool. `is_empty` tells whether a member holds nothing of a partition in its row's present epoch, if it has answered.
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
    Some(next)
}

/// Every member that takes part must have answered. A node that is out may return with its data, so it is passed over only if
/// every stored chunk would have a piece on another member.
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
