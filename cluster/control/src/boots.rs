//! Which start of a disk may vote. Pure: a layout and claims in, its successor and the answers out.
//!
//! The layout names the last accepted start of each disk. A new start is accepted if the disk knows that one: then it is the
//! same disk, and has forgotten nothing that it said since. An old copy (a rolled-back snapshot, a clone that was started earlier)
//! does not know it, however often it starts, because the id was drawn after the copy was made. Of two copies that know the
//! same start, the first is accepted, and the other does not know the new one. A copy made while the disk was running does know
//! it, but its promise horizon is lower than the one seen since.
//!
//! An old copy may start over, one disk at a time: once it has durably ended all its identities, and if every partition that it
//! decided for keeps a majority without it. The layout records this, so that a second disk waits until the first is refilled.
//!
//! Because the layout is a register, this is a single decision (docs/internals/design/disks.md). If each member of the control set
//! held the ids by itself, a change of that set would have to carry them over.

use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{BootId, DiskId, Epoch, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_wire::message::{ClaimAnswer, DiskClaim};
use std::collections::BTreeMap;

/// The result of judging claims against a layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClaimVerdicts {
    /// The next layout, if a start is accepted.
    pub(crate) next: Option<Layout>,
    /// The answers, in the order of the claims.
    pub(crate) answers: Vec<ClaimAnswer>,
}

/// Judges claims, each with the node that makes it; `seen` are the highest horizons seen of disks.
pub(crate) fn judge(
    layout: &Layout,
    seen: &BTreeMap<DiskId, Timestamp>,
    claims: &[(NodeId, DiskClaim)],
) -> ClaimVerdicts {
    let mut next = layout.clone();
    let claims = claims.iter();
    let answers = claims
        .map(|(node, claim)| take(layout, &mut next, seen, *node, claim))
        .collect();
    let has_changed = next != *layout;
    next.version = layout.version.saturating_add(1);
    ClaimVerdicts {
        next: has_changed.then_some(next),
        answers,
    }
}

fn take(
    layout: &Layout,
    next: &mut Layout,
    seen: &BTreeMap<DiskId, Timestamp>,
    node: NodeId,
    claim: &DiskClaim,
) -> ClaimAnswer {
    let is_own = layout.node_of(claim.disk).is_some_and(|owner| {
        owner.id == node || crate::replacement::is_heir(layout, node, owner.id)
    });
    let Some((at, _)) = next.disk(claim.disk).filter(|_| is_own) else {
        return ClaimAnswer::Unknown;
    };
    // The second of two claims in a batch is judged on the result of the first.
    let held = next.disks[at].boot;
    let knows = |held: BootId| held == claim.boot || claim.known.contains(&held);
    // This start may already have been accepted, and have made promises.
    let horizon = seen.get(&claim.disk).copied().unwrap_or_default();
    let is_behind = held.is_some_and(|held| held != claim.boot) && horizon > claim.horizon;
    if held.is_none_or(knows) && !is_behind {
        next.disks[at].boot = Some(claim.boot);
        return ClaimAnswer::Taken;
    }
    // One disk at a time: while another is starting over, this one's old state may still be needed.
    let may_begin_anew = next.can_lose(claim.disk);
    match claim.given_up {
        Some(given_up) if may_begin_anew && covers_all(layout, at, given_up) => {
            let disk = &mut next.disks[at];
            disk.boot = Some(claim.boot);
            // The epoch of a recovery already covers all identities, and is what keeps the disk from coming back in.
            if !disk.is_given_up() {
                disk.given_up = disk.given_up.max(given_up);
            }
            ClaimAnswer::Taken
        }
        _ => ClaimAnswer::OldCopy {
            version: layout.version,
            horizon,
            may_begin_anew,
        },
    }
}

/// Whether all of the disk's identities in the layout had joined by that epoch.
fn covers_all(layout: &Layout, disk: usize, given_up: Epoch) -> bool {
    let mut held = layout.rows.iter().flat_map(|row| {
        let (old, new) = row.members.sets();
        old.iter().chain(new)
    });
    held.all(|member| usize::from(member.disk) != disk || member.joined <= given_up)
}

#[cfg(test)]
mod tests;
