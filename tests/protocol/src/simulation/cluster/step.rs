//! What a conductor knows, and the step that it takes: as the storage node's conductor judges it, on `ring`'s machines,
//! less the control set, which has a simulation of its own.

use crate::simulation::mutation::Mutation;
use crate::simulation::world::World;
use ringfort_ring::assign::{Limits, advance, settle};
use ringfort_ring::change::{Change, LayoutChange, apply};
use ringfort_ring::id::{DiskId, Epoch, NodeId, PartitionId};
use ringfort_ring::layout::{Layout, Members, NodeStanding};
use ringfort_ring::liveness::Verdict;
use ringfort_ring::quorum::{Replica, majority};
use std::collections::BTreeSet;

/// What a node says of itself and of others.
#[derive(Clone, Debug, Default)]
pub(in crate::simulation) struct Report {
    /// Disks that have copied a partition in an epoch of its row.
    pub(super) synced: Vec<(DiskId, PartitionId, Epoch)>,
    /// Replicas that have lost their state.
    pub(super) lost: Vec<(PartitionId, Replica)>,
    /// Disks that take no writes any more.
    pub(super) closed: Vec<DiskId>,
    /// For how long it has not heard each node.
    pub(super) silent: Vec<(NodeId, u64)>,
}

/// What is known when a step is taken.
#[derive(Debug, Default)]
pub(super) struct Facts {
    /// The layout that the verdicts were given for.
    pub(super) version: u64,
    pub(super) verdicts: Vec<Verdict>,
    pub(super) synced: BTreeSet<(DiskId, PartitionId, Epoch)>,
    pub(super) lost: Vec<(PartitionId, Replica)>,
    pub(super) silent: Vec<NodeId>,
    pub(super) joint_max: usize,
}

/// The next version; `None`: all is as it should be, or nothing can be done now.
pub(super) fn next_step(layout: &Layout, facts: &Facts, world: &World) -> Option<Layout> {
    if let Some(next) = standing(layout, facts, world) {
        return Some(next);
    }
    let synced = |partition| has_synced(layout, facts, partition, world);
    if let Some(next) = settle(layout, synced) {
        return Some(next);
    }
    let limits = Limits {
        joint_max: facts.joint_max,
        balances: true,
        lost: &facts.lost,
        silent: &facts.silent,
    };
    let (mut next, _) = advance(layout, &limits)?;
    if world.has(Mutation::JointSkipped) {
        for row in &mut next.rows {
            if let Members::Joint { new, .. } = &row.members {
                row.members = Members::Stable(new.clone());
            }
        }
    }
    Some(next)
}

/// Nodes and disks that are out, or in again. Verdicts hold for the version that they were given for.
fn standing(layout: &Layout, facts: &Facts, world: &World) -> Option<Layout> {
    if layout.version != facts.version {
        return None;
    }
    let set = |node: &NodeId, standing| Change::SetStanding {
        node: *node,
        standing,
    };
    facts.verdicts.iter().find_map(|verdict| {
        let change: LayoutChange = match verdict {
            Verdict::Out(node) => set(node, NodeStanding::Out),
            Verdict::Held(node, _) | Verdict::Down(node) if world.has(Mutation::BrakesIgnored) => {
                set(node, NodeStanding::Out)
            }
            Verdict::BackIn(node) => set(node, NodeStanding::In),
            Verdict::DiskOut(disk) if layout.can_lose(*disk) => Change::DiskOut { disk: *disk },
            _ => return None,
        };
        apply(layout, &change).ok()
    })
}

/// Whether everybody who must copy a partition has, in the row's present epoch.
fn has_synced(layout: &Layout, facts: &Facts, partition: PartitionId, world: &World) -> bool {
    let (Some(row), Some(rule)) = (layout.row(partition), layout.rule(partition)) else {
        return false;
    };
    let has = |replica: &Replica| {
        if world.has(Mutation::SyncedBefore) {
            let mut synced = facts.synced.iter();
            return synced.any(|(disk, of, _)| *disk == replica.disk && *of == partition);
        }
        facts.synced.contains(&(replica.disk, partition, row.epoch))
    };
    let (syncing, newcomers) = (layout.syncing_members(partition), rule.newcomers());
    if world.has(Mutation::StayersCounted) {
        let lacking = newcomers.iter().filter(|one| !has(one)).count();
        return row.wanted().len() - lacking >= majority(row.wanted().len());
    }
    // Whoever is new; and, where the sets differ in size, a majority of the new one.
    let is_resized = syncing.len() > newcomers.len();
    let have = syncing.iter().filter(|one| has(one)).count();
    newcomers.iter().all(has) && (!is_resized || have >= majority(syncing.len()))
}
