//! The control register: one CASPaxos register whose value is the whole layout (docs/internals/design/layout.md).
//!
//! Its acceptors are the *control set* named in a layout and, while that set is changing, the previous set too. Every decision
//! needs a separate majority of each of these sets. [`Acceptor`] is what one node promises, accepts and refuses; [`Proposer`] is
//! one attempt at one ballot. Layouts change rarely, so every promise and every accept is made durable before the reply is sent.
//!
//! A layout is *chosen* once a majority of each of its own sets has accepted it at one ballot. These are the rules, with the race
//! that each one prevents:
//!
//! - A successor is proposed only from a *base* that is known to be chosen, and only if a majority of each of the base's sets has
//!   promised. The promise with the highest accepted ballot must not report a layout newer than the base. So if two proposers
//!   start from the same base, the later one sees whatever the earlier one may have got chosen.
//! - If that promise does report a newer layout, that layout is *settled* first: it is accepted again, unchanged, at the
//!   proposer's ballot. This happens only if a majority of each of *its* sets has also promised this ballot, and still nothing
//!   with a higher ballot has turned up. Without that condition, a proposer that was paused while the control set moved on could
//!   write an old layout over one that the new members have since chosen.
//! - A proposer's own proposal, too, is accepted only if a majority of each of its sets has promised. Otherwise a layout whose
//!   new control set is unreachable, once accepted by one member, would block everything else for ever.
//! - An Accept needs majorities of the base's sets and of the layout's own. Two possible successors of a layout always share a
//!   set with it and with each other ([`check_successor`]), so the quorums of neighbouring versions intersect.
//! - A node that knows of a chosen layout newer than the proposer's returns it instead of promising, even if the node is no
//!   longer in any control set. This lets a long-outdated proposer find the current control set.
//! - A node that has lost what it promised and accepted must not answer as an acceptor; the caller enforces that.
//! - Each run of `unsafe-recover` begins a new *era*. A value accepted in an older era is void once a layout of a newer era is
//!   known to be chosen. That layout was formed without the value, perhaps without this register, so the old value's ballot must
//!   not outrank what is accepted now.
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
#[must_use]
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
#[path = "control/tests.rs"]
mod tests;
