//! The invariants of pools, within a layout and from one version to the next.

use super::{Pool, PoolState};
use crate::id::DiskId;
use crate::layout::{Layout, LayoutError, Member, Row};
use crate::piece::POOLS_MAX;
use alloc::format;
use alloc::vec::Vec;

/// Checks the invariants of the layout's erasure-coded pools:
///
/// - Pools are numbered in order.
/// - A pool's partitions directly follow those of the previous pool or storage class.
/// - A storage class has at most one pool in the state `Current`.
/// - No move changes a disk's position within a partition.
pub(crate) fn check(layout: &Layout) -> Result<(), LayoutError> {
    let mut end = layout.standard_partitions();
    if !layout.pools.is_empty() && end == 0 {
        return Err("pools need at least one standard partition".into());
    }

    let mut classes = layout.class_starts().peekable();
    for (at, pool) in layout.pools.iter().enumerate() {
        while let Some((_, class)) = classes.next_if(|(first, _)| *first == end) {
            end = end.saturating_add(class.partitions);
        }
        let is_current = |it: &Pool| it.class == pool.class && it.state == PoolState::Current;
        let rows = layout.rows.get(pool.first as usize..pool.end() as usize);
        let is_valid = usize::from(pool.id.0) == at
            && pool.id.0 < POOLS_MAX
            && pool.first == end
            && pool.partitions > 0
            && (1..=layout.version).contains(&pool.since.0)
            && !(is_current(pool) && layout.pools[..at].iter().any(is_current))
            && rows.is_some_and(|rows| rows.iter().all(has_fixed_slots));
        if !is_valid {
            return Err(format!("pool {at} is malformed").into());
        }
        end = pool.end();
    }
    Ok(())
}

/// Whether every disk that stays in a moving partition has the same position among the old and the new members. That position,
/// its slot, determines which fragment of each chunk the disk holds.
fn has_fixed_slots(row: &Row) -> bool {
    let is_member = |new: &Member| row.deciders().iter().any(|old| old.disk == new.disk);
    let mut pairs = row.deciders().iter().zip(row.wanted());
    pairs.all(|(old, new)| old.disk == new.disk || !is_member(new))
}

/// Checks that the erasure-coded pools change only in allowed ways from `base` to `next`. Every pool must stay listed, and may
/// become `Dropped` only from `Closed`. Disks must keep their positions within a partition. No new move may put too many
/// fragments on one node or in one zone.
pub(crate) fn check_successor(base: &Layout, next: &Layout) -> Result<(), LayoutError> {
    let fixed = |it: &Pool| (it.class, it.code, it.first, it.partitions, it.since);
    for was in &base.pools {
        let pool = next.pool(was.id).filter(|pool| fixed(pool) == fixed(was));
        let pool = pool.ok_or("a pool's number, code and partitions cannot change")?;
        if !may_follow(was.state, pool.state) {
            return Err("a pool must be retired, then closed, and then dropped".into());
        }

        let coding = next.coding(pool);
        for (before, row) in pool
            .partition_ids()
            .filter_map(|at| base.row(at).zip(next.row(at)))
        {
            let old = row.deciders();
            let new = row.wanted();
            let kept = disk_ids(next, old);
            if kept != disk_ids(base, before.deciders()) && kept != disk_ids(base, before.wanted())
            {
                return Err("the members of a coded partition must keep their slots".into());
            }

            let starts_move = new.iter().any(|member| member.joined.0 == next.version);
            if starts_move && !coding.allows_move(next, old, new) {
                return Err(format!(
                    "{pool} would have too many fragments on one node or in one zone"
                )
                .into());
            }
        }
    }
    Ok(())
}

fn may_follow(before: PoolState, after: PoolState) -> bool {
    use PoolState::{Closed, Current, Dropped, Retired};
    before == after
        || matches!(
            (before, after),
            (Current, Retired) | (Retired, Current | Closed) | (Closed, Dropped)
        )
}

fn disk_ids(layout: &Layout, members: &[Member]) -> Vec<DiskId> {
    let disks = members
        .iter()
        .filter_map(|member| layout.disks.get(usize::from(member.disk)));
    disks.map(|disk| disk.id).collect()
}
