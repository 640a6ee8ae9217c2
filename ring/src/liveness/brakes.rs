//! The safety checks, or *brakes*, that can keep an unreachable node from being marked out.
//!
//! Marking a node out rebuilds its partitions on other nodes. That costs traffic and space, and is useless if the network is what
//! broke. When much of a cluster is gone at once, a person must decide.

use super::{Facts, LivenessSettings};
use crate::assign::Caps;
use crate::id::{NodeId, PartitionId};
use crate::layout::{DiskEntry, DiskStanding, Layout, NodeEntry, NodeStanding};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

/// A reason not to mark an unreachable node out, and so not to rebuild its partitions elsewhere.
#[derive(Clone, Copy, PartialEq, Eq, Debug, derive_more::Display)]
pub enum Brake {
    /// The cluster keeps only one replica of each partition, so there is nothing to rebuild from.
    #[display("it holds the only copies of its partitions, so bring it back")]
    OnlyCopy,
    /// Nodes of another zone are out, and their partitions have not been rebuilt yet.
    #[display("nodes of another zone are out and not replaced yet")]
    OtherZone,
    /// Too few nodes would remain in service.
    #[display("too few nodes would stay in")]
    TooManyOut,
    /// The remaining nodes could not spread replicas over as many nodes and zones as now.
    #[display(
        "too few nodes or zones are left to keep copies apart; add a node, or bring this one back"
    )]
    TooFewPlaces,
    /// The disks that are left have no room for what the node holds.
    #[display("the other disks lack the space for its data; add disks")]
    TooFewBytes,
}

/// The percentage of free space that a repair may fill.
pub(super) const FILL_PERCENT: u128 = 90;

/// A snapshot of the cluster, for deciding whether it is safe to mark a node out.
pub(super) struct Brakes<'a> {
    layout: &'a Layout,
    used_bytes: BTreeMap<crate::id::DiskId, u64>,
    /// How many replicas each disk holds.
    replicas: Vec<u64>,
    is_out: Vec<bool>,
    is_silent: Vec<bool>,
    /// For each node, whether it holds data that would have to be rebuilt elsewhere.
    ///
    /// Standard partitions count, and so do erasure-coded partitions that are moving. Other partitions are ignored, because there
    /// may be no other disk that can take them.
    holds: Vec<bool>,
}

impl<'a> Brakes<'a> {
    pub(super) fn new(
        layout: &'a Layout,
        facts: &Facts<'_>,
        silent: &[NodeId],
        proposed: &BTreeSet<NodeId>,
    ) -> Self {
        let mut replicas = vec![0; layout.disks.len()];
        let mut holds = vec![false; layout.nodes.len()];
        let standard = layout.standard_partitions();
        for (number, row) in (0_u32..).zip(&layout.rows) {
            let is_coded_move = row.is_joint() && layout.pool_of(PartitionId(number)).is_some();
            for member in row.holders() {
                let at = usize::from(member.disk);
                let (Some(count), Some(disk)) = (replicas.get_mut(at), layout.disks.get(at)) else {
                    continue;
                };
                *count += 1;
                if let Some(flag) = holds.get_mut(usize::from(disk.node)) {
                    *flag |= number < standard || is_coded_move;
                }
            }
        }

        let silent: BTreeSet<_> = silent.iter().collect();
        let nodes = layout.nodes.iter();
        Self {
            layout,
            used_bytes: facts.used_bytes.iter().copied().collect(),
            replicas,
            is_out: nodes
                .clone()
                .map(|node| node.standing == NodeStanding::Out || proposed.contains(&node.id))
                .collect(),
            is_silent: nodes.map(|node| silent.contains(&node.id)).collect(),
            holds,
        }
    }

    /// Makes later checks treat `node` as marked out.
    pub(super) fn count_out(&mut self, node: usize) {
        self.is_out[node] = true;
    }

    /// Whether marking a node out would change anything: it holds partitions, or has a disk with a weight.
    pub(super) fn is_needed(&self, node: usize) -> bool {
        self.holds[node] || self.weighs(node)
    }

    /// Returns the reason not to mark a node out now, if there is one.
    pub(super) fn check(&self, node: usize, settings: &LivenessSettings) -> Option<Brake> {
        if !self.is_needed(node) {
            return None;
        }
        if self.layout.replicas == 1 {
            return Some(Brake::OnlyCopy);
        }
        if self.is_other_zone_out(node) {
            return Some(Brake::OtherZone);
        }
        if !self.are_copies_apart(node) {
            return Some(Brake::TooFewPlaces);
        }
        if !self.are_enough_in(node, settings.in_min_percent) {
            return Some(Brake::TooManyOut);
        }
        (!self.is_there_room(node)).then_some(Brake::TooFewBytes)
    }

    /// Whether a node in another zone is out and still holds partitions.
    fn is_other_zone_out(&self, node: usize) -> bool {
        let zone = &self.layout.nodes[node].zone;
        let nodes = self.layout.nodes.iter().enumerate();
        let mut waiting = nodes.filter(|(index, _)| self.is_out[*index] && self.holds[*index]);
        waiting.any(|(_, other)| other.zone != *zone)
    }

    fn are_enough_in(&self, node: usize, percent: u64) -> bool {
        let all: Vec<usize> = (0..self.layout.nodes.len())
            .filter(|index| self.weighs(*index))
            .collect();
        let stays = |index: &&usize| !self.is_out[**index] && **index != node;
        let left = all.iter().filter(stays).count();
        let wide = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        wide(left).saturating_mul(100) >= wide(all.len()).saturating_mul(percent)
    }

    /// Whether a node has a disk that is in service and has a weight.
    fn weighs(&self, node: usize) -> bool {
        let of_node = |disk: &&DiskEntry| usize::from(disk.node) == node;
        let mut disks = self.layout.disks.iter().filter(of_node);
        disks.any(|disk| disk.standing == DiskStanding::In && disk.capacity_bytes > 0)
    }

    /// Whether replicas could be spread over nodes and zones as widely as now, without `node` and the other unreachable nodes.
    fn are_copies_apart(&self, node: usize) -> bool {
        let is_in = |disk: &DiskEntry| {
            let index = usize::from(disk.node);
            disk.standing == DiskStanding::In && self.is_out.get(index) == Some(&false)
        };
        let is_left = |disk: &DiskEntry, _: &NodeEntry| {
            let index = usize::from(disk.node);
            is_in(disk) && index != node && self.is_silent.get(index) == Some(&false)
        };
        match (
            Caps::among(self.layout, |disk, _| is_in(disk)),
            Caps::among(self.layout, is_left),
        ) {
            (Some(before), Some(after)) => !after.is_looser_than(before),
            _ => false,
        }
    }

    fn is_there_room(&self, node: usize) -> bool {
        let mut needed = 0_u128;
        let mut free = 0_u128;
        for (disk, replicas) in self.layout.disks.iter().zip(&self.replicas) {
            let index = usize::from(disk.node);
            let used = self.used_bytes.get(&disk.id).copied().map(u128::from);
            let is_left =
                self.is_out.get(index) == Some(&false) && self.is_silent.get(index) == Some(&false);
            if index == node {
                needed += used.unwrap_or_else(|| self.mean_bytes(*replicas));
            } else if is_left && self.layout.weight_bytes(disk) > 0 {
                let size = u128::from(disk.size_bytes);
                free += used.map_or(0, |used| size.saturating_sub(used));
            }
        }
        needed * 100 <= free * FILL_PERCENT
    }

    /// Estimates the size of `replicas` replicas from the average on the disks that have reported. A node that went down before
    /// monitoring started has never reported its own sizes.
    fn mean_bytes(&self, replicas: u64) -> u128 {
        let disks = self.layout.disks.iter().zip(&self.replicas);
        let known = disks.filter_map(|(disk, count)| Some((self.used_bytes.get(&disk.id)?, count)));
        let (used, count) = known.fold((0_u128, 0_u128), |(used, count), (bytes, of)| {
            (used + u128::from(*bytes), count + u128::from(*of))
        });
        let all = used * u128::from(replicas);
        all.checked_div(count).unwrap_or(0)
    }
}
