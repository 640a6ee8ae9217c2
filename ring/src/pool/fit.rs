//! Checks whether there are enough disks, nodes and zones for an erasure code, and suggests other codes if not.

use super::{Pool, PoolState};
use crate::assign::fragment_room;
use crate::code::Code;
use crate::layout::{Layout, LayoutError};
use crate::tolerance::Tolerance;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The maximum number of parity fragments in a suggested erasure code. Codes are suggested when the operator's code is refused.
///
/// If the operator asked for more parity fragments than this, the suggestions may have that many too.
const SUGGESTED_PARITY_MAX: usize = 4;

impl Layout {
    /// Whether there are enough disks, nodes and zones for a pool's chunks to survive as many failures as replicas would.
    pub fn has_room_for(&self, pool: &Pool) -> bool {
        room(self, pool, self.coding(pool).required) >= pool.code.width()
    }
}

/// Returns how many fragments of one chunk fit on the pool's disks, if the chunk must survive the failures in `required`.
fn room(layout: &Layout, pool: &Pool, required: Tolerance) -> usize {
    if layout.replicas == 1 {
        return 0;
    }
    fragment_room(&layout.restricted(0, 0, &pool.zones), pool.code, required)
}

/// Refuses a change that leaves too few disks, nodes or zones for an erasure-coded pool. An existing shortage is allowed if it
/// gets no worse.
///
/// A pool that receives new chunks must survive as many failures as replicated data would. So even adding a node or zone can be
/// refused. For example, a third zone lets three replicas survive the loss of a zone, and the pool must then survive that too.
///
/// A pool that receives no new chunks only has to keep its present fault tolerance.
pub(crate) fn check_room(before: &Layout, after: &Layout) -> Result<(), LayoutError> {
    for pool in after.live_pools() {
        let is_current = pool.state == PoolState::Current;
        let was = before
            .pool(pool.id)
            .filter(|was| !is_current || was.state == pool.state);
        let mut required = after.coding(pool).required;
        let mut required_before = was.map_or(required, |was| before.coding(was).required);
        if !is_current {
            let rows = pool
                .partition_ids()
                .filter_map(|partition| after.row(partition));
            let present = rows.map(|row| Tolerance::of(after, row.wanted(), pool.code.k()));
            required = present.fold(required, Tolerance::min);
            required_before = required;
        }

        let needed = was.map_or(usize::MAX, |was| room(before, was, required_before));
        if room(after, pool, required) < needed.min(pool.code.width()) {
            return Err(no_room(after, pool));
        }
    }
    Ok(())
}

/// Returns an error that says why a pool does not fit the disks, and which codes would.
pub(super) fn no_room(layout: &Layout, pool: &Pool) -> LayoutError {
    let tables = layout.restricted(0, 0, &pool.zones);
    let required = Tolerance::of_replicas(&tables);
    let reason = reason(&tables, pool.code, required);
    if pool.state != PoolState::Current {
        return format!(
            "objects may still have {pool}, which {reason}. Convert them first with `ringfort rewrite relocate`, and \
             wait until `ringfort layout show` no longer lists the code"
        )
        .into();
    }

    let parities = 1..=SUGGESTED_PARITY_MAX.max(pool.code.m());
    let fitting: Vec<String> = parities
        .filter_map(|m| codes_that_fit(&tables, m, required))
        .collect();
    if fitting.is_empty() || layout.replicas == 1 {
        return format!("{pool} {reason}. No code fits").into();
    }
    format!("{pool} {reason}. Codes that fit: {}", fitting.join(", ")).into()
}

fn reason(tables: &Layout, code: Code, required: Tolerance) -> String {
    let replicas = tables.replicas;
    let disks = tables.weighted_disks();
    let width = code.width();
    if disks < width {
        return format!("needs {width} disks with a weight, but would have {disks}");
    }
    if replicas == 1 {
        return "needs --replicas 3 or 5, or one lost disk would take the objects' names with it"
            .into();
    }

    let (failures, domain) = if code.m() < required.disks {
        (required.disks, "disk")
    } else if fragment_room(
        tables,
        code,
        Tolerance {
            zones: 0,
            ..required
        },
    ) < width
    {
        (required.nodes, "node")
    } else {
        (required.zones, "zone")
    };

    let plural = if failures == 1 { "" } else { "s" };
    format!(
        "would not survive the loss of {failures} {domain}{plural}, as {replicas} replicas do: that would take more than {} of a \
         chunk's {width} fragments",
        code.m()
    )
}

/// Describes the erasure codes with `m` parity fragments that fit the disks, for example "2+2 to 4+2". Returns `None` if none
/// fits.
fn codes_that_fit(tables: &Layout, m: usize, required: Tolerance) -> Option<String> {
    let codes = Code::all().filter(|code| code.m() == m);
    let mut fitting =
        codes.take_while(|code| fragment_room(tables, *code, required) >= code.width());
    let first = fitting.next()?;
    Some(
        fitting
            .last()
            .map_or_else(|| first.to_string(), |last| format!("{first} to {last}")),
    )
}
