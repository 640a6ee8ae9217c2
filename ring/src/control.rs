//! The control register: one CASPaxos register whose value is the whole layout (docs/internals/design/layout.md).
//!
//! Each layout names a *control set*: the nodes that act as acceptors. While that set is changing, the layout also names the
//! previous set. A *quorum* of a layout is a majority of each set that it names. A layout is *chosen* once a quorum of that
//! layout has accepted it at one ballot.
//!
//! [`Acceptor`] is what one node promises, accepts and refuses. [`Proposer`] is one attempt at one ballot. Layouts change rarely,
//! so every promise and every accept is made durable before the reply is sent.
//!
//! Rules for proposers:
//!
//! - A proposer starts from a *base*, a layout that is known to be chosen. It needs promises from a quorum of the base. So if two
//!   proposers share a base, the later one sees any layout that the earlier one may have got chosen.
//! - The promise with the highest accepted ballot may report a layout newer than the base. The proposer must then *settle* that
//!   layout first, by having it accepted again, unchanged, at the proposer's ballot.
//! - Settling also needs promises from a quorum of the reported layout. None of them may report a higher ballot. Suppose that a
//!   proposer was paused while the control set changed. Without this rule, it could overwrite what the new set has chosen since.
//! - A new proposal likewise needs promises from a quorum of the proposed layout. Suppose that the proposed control set is
//!   unreachable, and one node accepts the layout. Every proposer that finds it there must settle it first, which needs the
//!   unreachable set. That would block further changes.
//! - An Accept needs a quorum of the base and a quorum of the new layout. Any two successors of a base share a set with the base
//!   and with each other ([`check_successor`]). So the quorums of neighbouring versions intersect.
//!
//! Rules for acceptors:
//!
//! - A node may know of a chosen layout that is newer than the proposer's base. It then returns that layout instead of promising,
//!   even if it has left the control set. This lets an outdated proposer find the current set.
//! - A node that has lost what it promised and accepted must not answer as an acceptor. The caller enforces this.
//! - Each run of `unsafe-recover` begins a new *era*. Once a layout of the new era is known to be chosen, values accepted in
//!   older eras are void. The recovery ignored those values, so their ballots must not outrank what is accepted now.
//!
//! No rule here depends on time: ballots only establish an order.

mod acceptor;
mod proposer;
mod sets;

pub use acceptor::{Acceptor, Promise, Refusal};
pub use proposer::{Proposer, Step};
pub use sets::ControlSets;

use crate::id::{Epoch, Era};
use crate::layout::{Layout, LayoutError};
use crate::recover::first_version;

/// Returns the key by which layouts are ordered: the era (which each `unsafe-recover` raises) first, then the version.
pub fn place(layout: &Layout) -> (Era, u64) {
    (layout.era, layout.version)
}

/// Checks that `next` may be proposed as the successor of `base`.
///
/// `next` must belong to the same cluster, and be either the next version or the first version of a newer era (see `recover`). It
/// must keep the existing partitions, and must not lower the feature level. It may keep the control set, or start, finish or
/// revert a change of that set.
///
/// # Errors
/// The rule that is broken.
pub fn check_successor(base: &Layout, next: &Layout) -> Result<(), LayoutError> {
    next.check()?;
    let fail = |what: &'static str| Err(LayoutError::from(what));
    if next.cluster != base.cluster || next.era < base.era {
        return fail("the next layout must belong to the same cluster, and not to an older era");
    }
    if next.era > base.era {
        if next.version != first_version(next.era) {
            return fail("a new era must begin with its first version");
        }
    } else if base.version.checked_add(1) != Some(next.version) {
        return fail("the version of the next layout must be exactly one higher");
    }

    if !next.keeps_partitions_of(base) {
        return fail("the number of partitions cannot change, except by a new storage class");
    }
    crate::pool::check_successor(base, next)?;
    if next.level < base.level {
        return fail("the feature level cannot be lowered: stored data would become unreadable");
    }

    let (base_set, base_previous) = ControlSets::ids(base);
    let (next_set, next_previous) = ControlSets::ids(next);
    let is_same = next_set == base_set && next_previous == base_previous;
    let begins = base_previous.is_empty() && next_previous == base_set;
    let ends = next_set == base_set && next_previous.is_empty();
    let turns_back =
        !base_previous.is_empty() && next_set == base_previous && next_previous == base_set;
    if !(is_same || begins || ends || turns_back) {
        return fail(
            "the control set must change in two steps: first the old and new sets together, then the new set alone",
        );
    }

    let epoch = if next_set == base_set {
        base.control_epoch
    } else {
        Epoch(next.version)
    };
    if next.control_epoch != epoch {
        return fail("the control set's epoch must be the version that last changed the set");
    }
    Ok(())
}

#[cfg(test)]
mod tests;
