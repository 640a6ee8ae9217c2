//! When `unsafe-recover` refuses. The command and `doctor` share these rules.

use super::{Deciders, Fate, Loss, Recovery, recover, suggest_control};
use crate::id::{DiskId, Era, NodeId, PartitionId};
use crate::layout::{Layout, LayoutError};
use crate::salvage::stranded;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Decides as `unsafe-recover` does, if no disk is a restored copy and no earlier recovery is unfinished.
///
/// # Errors
/// The command's refusal.
pub fn plan(
    layout: &Layout,
    loss: &Loss,
    deciders: &Deciders,
    answering: &BTreeSet<NodeId>,
) -> Result<Recovery, LayoutError> {
    let is_by_control = loss.leaves_control(layout, deciders);
    let control = match is_by_control {
        true => None,
        false => Some(suggest_control(layout, loss)?),
    };
    let era = Era(layout.era.0.saturating_add(1));
    let recovery = recover(layout, era, loss, control.as_deref())?;
    if is_by_control {
        check_has_work(layout, loss, &recovery.fates)?;
    }

    let mut obstacles = node_obstacles(layout, loss, answering, is_by_control);
    obstacles.extend(disk_obstacles(loss, &loss.serving));
    obstacles.extend(merge_obstacles(loss, &recovery));
    match obstacles.is_empty() {
        true => Ok(recovery),
        false => Err(obstacles.join("; ").into()),
    }
}

/// Checks a recovery that the control set can decide.
///
/// # Errors
/// If the recovery neither gives up anything nor helps any partition.
pub fn check_has_work(layout: &Layout, loss: &Loss, fates: &[Fate]) -> Result<(), String> {
    if !loss.nodes.is_empty() || !loss.disks.is_empty() {
        return Ok(());
    }
    let stranded = stranded(layout, loss);
    // A storage class with one replica is left behind by disks that the cluster has replaced or refilled by itself.
    let mut fates = (0..).zip(fates);
    let mends_class =
        fates.any(|(at, fate)| at >= layout.standard_partitions() && *fate != Fate::Untouched);
    if mends_class || !stranded.is_empty() {
        return Ok(());
    }
    Err(
        "there is nothing to do: the control set can decide, and nothing is to be given up. If something is lost, `ringfort \
         doctor` says what to do"
            .into(),
    )
}

/// Describes the nodes that answer although they are named as lost, and the silent ones that have to take part.
pub fn node_obstacles(
    layout: &Layout,
    loss: &Loss,
    answering: &BTreeSet<NodeId>,
    is_by_control: bool,
) -> Vec<String> {
    let obstacles = layout.nodes.iter().filter_map(|node| {
        let name = &node.name;
        match (loss.takes_node(node.id), answering.contains(&node.id)) {
            (true, true) => Some(format!(
                "{name} answers, so it is not lost: stop it first, or do not give it up"
            )),
            (false, false) if !is_by_control => Some(format!(
                "{name} does not answer. The control set cannot decide, so every remaining node has to take part: bring it \
                 back, or give it up, too"
            )),
            _ => None,
        }
    });
    obstacles.collect()
}

/// Describes the disks that work although they are named as lost.
pub fn disk_obstacles(loss: &Loss, working: &BTreeSet<DiskId>) -> Vec<String> {
    let obstacles = loss.disks.intersection(working).map(|disk| {
        format!("disk {disk} works, so it is not lost: remove it first, or do not give it up")
    });
    obstacles.collect()
}

/// Describes the disks that a salvage lacks. A merge waits for every member, so it must not begin without one.
pub fn merge_obstacles(loss: &Loss, recovery: &Recovery) -> Vec<String> {
    let merging = recovery.merging_disks();
    let obstacles = merging.difference(&loss.serving).map(|disk| {
        format!(
            "disk {disk} does not serve, but may hold what the damaged disks have lost: bring it back, or add --give-up {disk}"
        )
    });
    obstacles.collect()
}

impl Recovery {
    /// The disks that merge their copies of salvaged partitions.
    pub fn merging_disks(&self) -> BTreeSet<DiskId> {
        let fates = (0..).map(PartitionId).zip(&self.fates);
        let merged = fates
            .filter(|(at, fate)| **fate == Fate::Salvaged && self.layout.pool_of(*at).is_none());
        let rules = merged.filter_map(|(at, _)| self.layout.rule(at));
        let members = rules.flat_map(|it| it.members());
        members.map(|it| it.disk).collect()
    }
}
