//! Sets or removes a storage class's erasure code, and creates the pool of partitions for that code.

use super::{Pool, PoolId, PoolState, fit};
use crate::assign;
use crate::class::{self, ClassName};
use crate::code::Code;
use crate::id::Epoch;
use crate::layout::{Layout, LayoutError};
use crate::piece::POOLS_MAX;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The minimum number of partitions in a new erasure-coded pool, so that the pool can spread over disks added later.
///
/// This minimum is capped at the cluster's number of standard partitions.
const PARTITIONS_FOR_GROWTH: u32 = 1_024;
/// A new pool should get enough partitions that the average disk holds at least this number of them.
const PARTITIONS_PER_DISK: usize = 64;
/// A pool counts as too small for the cluster once a new pool would get `OUTGROWN_FACTOR` times as many partitions.
const OUTGROWN_FACTOR: u32 = 6;
/// The maximum number of members, summed over the partitions of all pools. This bounds the size of the layout.
const MEMBERS_MAX: usize = 1 << 19;

impl Layout {
    /// Makes the `STANDARD` storage class use the erasure code `code`, in a new cluster's first layout.
    ///
    /// # Errors
    /// If the code does not fit the disks. The message lists codes that do.
    pub fn with_first_code(mut self, code: Code) -> Result<Self, LayoutError> {
        let since = Epoch(self.version);
        create(&mut self, None, code, Vec::new(), since)?;
        self.check()?;
        Ok(self)
    }

    /// Whether a pool has too few partitions to fill today's disks evenly.
    pub fn has_outgrown(&self, pool: &Pool) -> bool {
        pool.partitions <= partitions(self, pool.code) / OUTGROWN_FACTOR
    }
}

/// Sets or removes a storage class's erasure code, as part of building the next version of `layout`.
///
/// Each code needs a pool of partitions. If the class has used this code before, the earlier pool is reused. A new pool is
/// created if the earlier one is being removed, or has too few partitions for the current disks.
pub(crate) fn set_code(
    layout: &mut Layout,
    class: Option<ClassName>,
    code: Option<Code>,
    zones: &[String],
) -> Result<(), LayoutError> {
    retire(layout, class);
    let Some(code) = code else {
        if zones.is_empty() {
            return Ok(());
        }
        return Err("zones apply only together with a code".into());
    };

    let zones = class::known_zones(layout, zones)?;
    let is_same =
        |pool: &Pool| (pool.class, pool.code, pool.state) == (class, code, PoolState::Retired);
    if let Some(at) = layout
        .pools
        .iter()
        .rposition(|pool| is_same(pool) && !layout.has_outgrown(pool))
    {
        let pool = &mut layout.pools[at];
        pool.zones = zones;
        pool.state = PoolState::Current;
        return Ok(());
    }

    let since = Epoch(layout.version.saturating_add(1));
    create(layout, class, code, zones, since)
}

/// Stops sending a class's new chunks to its pool.
pub(crate) fn retire(layout: &mut Layout, class: Option<ClassName>) {
    for pool in &mut layout.pools {
        if pool.class == class && pool.state == PoolState::Current {
            pool.state = PoolState::Retired;
        }
    }
}

fn create(
    layout: &mut Layout,
    class: Option<ClassName>,
    code: Code,
    zones: Vec<String>,
    since: Epoch,
) -> Result<(), LayoutError> {
    let number = u8::try_from(layout.pools.len()).unwrap_or(POOLS_MAX);
    if number >= POOLS_MAX {
        return Err(format!("a cluster can create {POOLS_MAX} pools in its life, and this one has: keep the present code, or use replicas").into());
    }

    let pool = Pool {
        id: PoolId(number),
        class,
        code,
        zones,
        first: layout.partition_count(),
        partitions: partitions(layout, code),
        since,
        state: PoolState::Current,
    };

    let members = layout
        .live_pools()
        .chain([&pool])
        .map(|it| it.partitions as usize * it.code.width());
    if members.sum::<usize>() > MEMBERS_MAX {
        return Err("the layout has no room for another pool: first convert the objects that have an earlier code".into());
    }

    let rows = || assign::first_rows(&layout.coded_section(&pool), pool.partitions, since);
    let rows = layout.has_room_for(&pool).then(rows).flatten();
    let rows = rows.ok_or_else(|| fit::no_room(layout, &pool))?;
    layout.rows.extend(rows);
    layout.pools.push(pool);
    Ok(())
}

fn partitions(layout: &Layout, code: Code) -> u32 {
    let members = (layout.weighted_disks() * PARTITIONS_PER_DISK).min(MEMBERS_MAX / 4);
    let for_balance = u32::try_from(members / code.width()).unwrap_or(u32::MAX);
    for_balance.max(layout.standard_partitions().min(PARTITIONS_FOR_GROWTH))
}
