//! The next version of the layout, if there is one to make. Pure.
//!
//! In order: mark nodes and disks out or back in; finish a change of the control set; finish moves whose new members have
//! copied everything; replace a control member that is out; remove an empty pool; take back moves that are stuck; start more
//! moves. One step per version: each is judged on the result of the one before.

use super::pools::Emptiness;
use ringfort_ring::assign::{Limits, Obstacles, advance_around, give_way, settle};
use ringfort_ring::change::{Change, LayoutChange, apply};
use ringfort_ring::id::{DiskId, Epoch, NodeId, PartitionId};
use ringfort_ring::layout::{Layout, Members, NodeStanding};
use ringfort_ring::liveness::Verdict;
use ringfort_ring::pool::remove_empty;
use ringfort_ring::quorum::{Replica, majority};
use std::collections::BTreeSet;

/// What is known when a step is taken.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StepInputs {
    /// The layout that the verdicts were given for.
    pub version: u64,
    pub verdicts: Vec<Verdict>,
    /// Disks that have copied a partition in an epoch of its row.
    pub synced: BTreeSet<(DiskId, PartitionId, Epoch)>,
    /// Replicas that have lost their state.
    pub lost: Vec<(PartitionId, Replica)>,
    /// Nodes that do not answer.
    pub silent: Vec<NodeId>,
    /// Which members of retired pools hold nothing.
    pub emptiness: Emptiness,
    /// What moves must get around.
    pub obstacles: Obstacles,
    pub joint_max: usize,
}

/// A version to propose, and why, for the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    pub layout: Layout,
    pub what: String,
}

/// The next version; `None`: all is as it should be, or nothing can be done now.
pub fn next_step(layout: &Layout, facts: &StepInputs) -> Option<Step> {
    let some = |layout, what: &str| Step {
        layout,
        what: what.to_owned(),
    };
    if let Some(step) = standing(layout, facts) {
        return Some(step);
    }
    if !layout.control_before.is_empty() {
        let mut next = layout.clone();
        next.version += 1;
        next.control_before.clear();
        return Some(some(next, "the new control set has taken over"));
    }
    if let Some(next) = settle(layout, |partition| has_synced(layout, facts, partition)) {
        return Some(some(next, "partitions have moved to their new members"));
    }
    if let Some(next) = replace_control(layout, facts) {
        return Some(some(
            next,
            "replacing a member of the control set that is out",
        ));
    }
    if let Some(next) = crate::replacement::remove_replaced(layout) {
        return Some(some(next, "removing a node that was replaced"));
    }
    let is_empty = |partition, replica| {
        let epoch = layout.row(partition)?.epoch;
        facts.emptiness.get(&(replica, partition, epoch)).copied()
    };
    if let Some(next) = remove_empty(layout, is_empty) {
        return Some(some(
            next,
            "removing an erasure code that no object has any more",
        ));
    }
    let limits = Limits {
        joint_max: facts.joint_max,
        balances: true,
        lost: &facts.lost,
        silent: &facts.silent,
    };
    if let Some(next) = give_way(layout, &limits, &facts.obstacles) {
        return Some(some(
            next,
            "taking back moves whose new disk is full or makes no progress",
        ));
    }
    let (next, moves) = advance_around(layout, &limits, &facts.obstacles)?;
    Some(Step {
        layout: next,
        what: format!("copying {} replicas", moves.len()),
    })
}

/// Nodes and disks that are out, or in again. Verdicts hold for the version that they were given for.
fn standing(layout: &Layout, facts: &StepInputs) -> Option<Step> {
    if layout.version != facts.version {
        return None;
    }
    facts.verdicts.iter().find_map(|verdict| {
        let (change, what): (LayoutChange, String) = match verdict {
            Verdict::Out(node) => (
                Change::SetStanding {
                    node: *node,
                    standing: NodeStanding::Out,
                },
                format!("node {} is out", name(layout, *node)),
            ),
            Verdict::BackIn(node) => (
                Change::SetStanding {
                    node: *node,
                    standing: NodeStanding::In,
                },
                format!("node {} is back in", name(layout, *node)),
            ),
            Verdict::DiskOut(disk) if !can_lose(layout, facts, *disk) => return None,
            Verdict::DiskOut(disk) => (
                Change::DiskOut { disk: *disk },
                format!("disk {disk} is lost"),
            ),
            _ => return None,
        };
        // Skip a verdict that already holds, or that the layout cannot accept.
        let layout = apply(layout, &change).ok()?;
        Some(Step { layout, what })
    })
}

/// Whether the other disks can continue without this one, as far as is known.
fn can_lose(layout: &Layout, facts: &StepInputs, disk: DiskId) -> bool {
    let lost: BTreeSet<&(PartitionId, Replica)> = facts.lost.iter().collect();
    layout.can_lose_beside(disk, |partition, replica| {
        lost.contains(&(partition, replica))
    })
}

fn name(layout: &Layout, node: NodeId) -> String {
    let entry = layout.nodes.iter().find(|entry| entry.id == node);
    entry.map_or_else(|| node.to_string(), |entry| entry.name.clone())
}

/// Whether every member that must copy a partition has done so in the row's current epoch, and still takes part: the old
/// members drop their data when the move ends.
fn has_synced(layout: &Layout, facts: &StepInputs, partition: PartitionId) -> bool {
    let Some(row) = layout.row(partition) else {
        return false;
    };
    let Members::Joint { old, new } = &row.members else {
        return false;
    };
    let mut coming = new.iter().filter(|member| !old.contains(member));
    if !coming.all(|member| layout.takes_part(member)) {
        return false;
    }
    let Some(rule) = layout.rule(partition) else {
        return false;
    };
    let has = |replica: &Replica| facts.synced.contains(&(replica.disk, partition, row.epoch));
    // Every new member; and, if the sets differ in size, a majority of the new set.
    let syncing = layout.syncing_members(partition);
    let is_resized = syncing.len() > rule.newcomers().len();
    let have = syncing.iter().filter(|one| has(one)).count();
    rule.newcomers().iter().all(has) && (!is_resized || have >= majority(syncing.len()))
}

/// The control set with the first member that is out replaced by a node that is in and answers, of a zone that has no
/// member yet if there is one.
fn replace_control(layout: &Layout, facts: &StepInputs) -> Option<Layout> {
    let (control, _) = layout.control_ids();
    let entry = |id: NodeId| layout.nodes.iter().find(|node| node.id == id);
    let is_out = |id: &NodeId| entry(*id).is_none_or(|node| node.standing == NodeStanding::Out);
    let gone = control.iter().copied().find(is_out)?;
    let zones: BTreeSet<&str> = control
        .iter()
        .filter(|id| **id != gone)
        .filter_map(|id| Some(entry(*id)?.zone.as_str()))
        .collect();
    let candidate = layout
        .nodes
        .iter()
        .filter(|node| node.standing == NodeStanding::In)
        .filter(|node| !control.contains(&node.id) && !facts.silent.contains(&node.id))
        .min_by_key(|node| (zones.contains(node.zone.as_str()), node.id))?;
    let nodes = control
        .iter()
        .map(|id| if *id == gone { candidate.id } else { *id })
        .collect();
    apply(layout, &Change::SetControl { nodes }).ok()
}

#[cfg(test)]
mod tests;
