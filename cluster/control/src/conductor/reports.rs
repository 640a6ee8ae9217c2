//! What the nodes said in one tick, and what that tells a step.

use super::health::ReplicaAt;
use super::step::StepInputs;
use ringfort_ring::assign::Obstacles;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::liveness::{Liveness, Verdict};
use ringfort_ring::quorum::Replica;
use ringfort_wire::message::SyncStatusReply;
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that answered, with their answers.
pub(super) struct Reports {
    of: BTreeMap<NodeId, SyncStatusReply>,
}

impl Reports {
    pub(super) fn new(replies: impl Iterator<Item = (NodeId, SyncStatusReply)>) -> Self {
        Self {
            of: replies.collect(),
        }
    }

    /// What a node has answered.
    pub(super) fn of(&self, node: NodeId) -> Option<&SyncStatusReply> {
        self.of.get(&node)
    }

    /// Disks that have copied a partition in an epoch of its row.
    pub(super) fn synced(&self) -> BTreeSet<ReplicaAt> {
        let replies = self.of.values();
        replies
            .flat_map(|reply| reply.synced.iter().copied())
            .collect()
    }

    /// Disks that have lost their state of a partition, with the epoch at which they had joined it.
    pub(super) fn lost(&self) -> BTreeSet<ReplicaAt> {
        let replies = self.of.values();
        replies
            .flat_map(|reply| reply.lost.iter().copied())
            .collect()
    }

    /// How many rows and chunks each node has copied since it started.
    pub(super) fn copy_counters(&self) -> BTreeMap<NodeId, u64> {
        let replies = self.of.iter();
        replies.map(|(node, reply)| (*node, reply.copied)).collect()
    }

    /// Whether a node has answered.
    pub(super) fn has(&self, node: NodeId) -> bool {
        self.of.contains_key(&node)
    }

    /// Records how long each reporter has missed each node; it hears the nodes that it does not name.
    pub(super) fn tell(&self, layout: &Layout, liveness: &mut Liveness, now_ms: u64) {
        for (reporter, reply) in &self.of {
            let silent: BTreeMap<_, _> = reply.silent.iter().copied().collect();
            for node in &layout.nodes {
                if node.id != *reporter {
                    let silent_ms = silent.get(&node.id).copied().unwrap_or(0);
                    liveness.observe(now_ms, *reporter, node.id, silent_ms);
                }
            }
        }
    }

    /// Lost disks: writes that were in flight to them may or may not be there.
    pub(super) fn closed_disks(&self) -> Vec<DiskId> {
        let replies = self.of.values();
        replies
            .flat_map(|reply| reply.closed.iter().map(|(disk, _)| *disk))
            .collect()
    }

    /// How far each disk has durably promised.
    pub(super) fn horizons(&self) -> impl Iterator<Item = (DiskId, Timestamp)> {
        let replies = self.of.values();
        replies.flat_map(|reply| reply.horizons.iter().copied())
    }

    /// The facts that a step is based on.
    pub(super) fn facts(
        &self,
        layout: &Layout,
        liveness: &Liveness,
        mut verdicts: Vec<Verdict>,
        joint_max: usize,
    ) -> StepInputs {
        verdicts.retain(|verdict| {
            matches!(
                verdict,
                Verdict::Out(_) | Verdict::BackIn(_) | Verdict::DiskOut(_)
            )
        });
        let mut silent = liveness.silent();
        silent.extend(
            layout
                .nodes
                .iter()
                .map(|node| node.id)
                .filter(|node| !self.has(*node)),
        );
        let lost = self.of.values().flat_map(|reply| {
            reply.lost.iter().map(|(disk, partition, joined)| {
                let replica = Replica {
                    disk: *disk,
                    joined: *joined,
                };
                (*partition, replica)
            })
        });
        StepInputs {
            version: layout.version,
            verdicts,
            synced: self.synced(),
            lost: lost.collect(),
            silent,
            obstacles: Obstacles::of_overdue(liveness.overdue().clone()),
            joint_max,
            ..StepInputs::default()
        }
    }
}
