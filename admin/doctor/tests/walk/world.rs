//! A model of a store: its real layout, the state of its hardware, and which disk holds which partition's data.

use ringfort_ring::id::{DiskId, NodeId, PartitionId};
use ringfort_ring::layout::{Layout, Member, Row};
use ringfort_ring::quorum::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

pub(crate) const DISK_BYTES: u64 = 1 << 40;
pub(crate) const RESERVE_BYTES: u64 = 1 << 30;
/// The size of one member's share of a partition.
pub(crate) const MEMBER_BYTES: u64 = 8 << 30;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Condition {
    #[default]
    Works,
    /// The disk answers again once the operator reconnects it.
    Hangs,
    /// A sync has failed, and the disk is dead.
    Failed,
    /// The disk is dead, and its node has started without it.
    Missing,
}

#[derive(Clone, Copy, Hash, Default)]
pub(crate) struct Disk {
    pub(crate) condition: Condition,
    /// Space that the store cannot use.
    pub(crate) foreign_bytes: u64,
}

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) layout: Layout,
    /// Every disk that the store has ever had.
    pub(crate) disks: BTreeMap<DiskId, Disk>,
    pub(crate) dead: BTreeSet<NodeId>,
    /// The broken links, each in both directions.
    pub(crate) cuts: BTreeSet<(NodeId, NodeId)>,
    /// The identities that damage has ended.
    pub(crate) ended: BTreeSet<(PartitionId, Replica)>,
    /// For each partition, the disks that hold a replica or fragment of what was written before the faults.
    pub(crate) copies: Vec<Vec<DiskId>>,
    /// Whether the conductor has time to react after each fault and each step. Otherwise it acts only while the operator waits.
    pub(crate) is_slow: bool,
}

impl World {
    pub(crate) fn new(layout: Layout) -> Self {
        let holders =
            |row: &Row| Vec::from_iter(layout.replicas_of(row.deciders()).iter().map(|it| it.disk));
        Self {
            disks: layout
                .disks
                .iter()
                .map(|it| (it.id, Disk::default()))
                .collect(),
            dead: BTreeSet::new(),
            cuts: BTreeSet::new(),
            ended: BTreeSet::new(),
            copies: layout.rows.iter().map(holders).collect(),
            is_slow: false,
            layout,
        }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = (PartitionId, &Row)> {
        (0..).map(PartitionId).zip(&self.layout.rows)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.layout.nodes.iter().map(|it| it.id)
    }

    pub(crate) fn living(&self) -> impl Iterator<Item = NodeId> {
        self.nodes().filter(|it| !self.dead.contains(it))
    }

    pub(crate) fn name(&self, node: NodeId) -> String {
        self.layout.node(node).unwrap().1.name.clone()
    }

    pub(crate) fn node_of(&self, disk: DiskId) -> NodeId {
        self.layout.node_of(disk).unwrap().id
    }

    pub(crate) fn disk_of(&self, member: &Member) -> DiskId {
        self.layout.disks[usize::from(member.disk)].id
    }

    pub(crate) fn disk_mut(&mut self, disk: DiskId) -> &mut Disk {
        self.disks.get_mut(&disk).unwrap()
    }

    pub(crate) fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        !self.dead.contains(&from) && !self.dead.contains(&to) && !self.cuts.contains(&(from, to))
    }

    pub(crate) fn serves(&self, from: NodeId, disk: DiskId) -> bool {
        self.disks[&disk].condition == Condition::Works && self.reaches(from, self.node_of(disk))
    }

    pub(crate) fn is_dead(&self, disk: DiskId) -> bool {
        matches!(
            self.disks[&disk].condition,
            Condition::Failed | Condition::Missing
        ) || self.dead.contains(&self.node_of(disk))
    }

    /// Whether a member still has the identity with which it joined.
    pub(crate) fn may_vote(&self, partition: PartitionId, member: &Member) -> bool {
        let entry = &self.layout.disks[usize::from(member.disk)];
        let replica = Replica {
            disk: entry.id,
            joined: member.joined,
        };
        member.joined > entry.given_up && !self.ended.contains(&(partition, replica))
    }

    /// Returns the bytes on each disk of the layout.
    pub(crate) fn live_bytes(&self) -> Vec<u64> {
        let mut bytes = vec![0; self.layout.disks.len()];
        for row in &self.layout.rows {
            for member in row.deciders() {
                bytes[usize::from(member.disk)] += MEMBER_BYTES;
            }
        }
        bytes
    }

    pub(crate) fn free_bytes(&self, disk: DiskId, live_bytes: u64) -> u64 {
        DISK_BYTES.saturating_sub(self.disks[&disk].foreign_bytes + live_bytes)
    }

    /// Unpacks a new disk. The layout does not know it yet.
    pub(crate) fn new_disk(&mut self) -> DiskId {
        let id = disk_id(0xee, self.disks.len());
        self.disks.insert(id, Disk::default());
        id
    }

    /// Installs the next layout. Disks delete the partitions that they have left.
    pub(crate) fn install(&mut self, layout: Layout) {
        for (copies, row) in self.copies.iter_mut().zip(&layout.rows) {
            let members = layout.replicas_of(row.deciders());
            copies.retain(|disk| members.iter().any(|it| it.disk == *disk));
        }
        self.copies.resize(layout.rows.len(), Vec::new());
        self.ended.retain(|(partition, replica)| {
            layout
                .rule(*partition)
                .is_some_and(|it| it.contains(*replica))
        });
        self.layout = layout;
    }

    /// Identifies the state. Version numbers are left out, so that advice that runs in a circle repeats a state.
    pub(crate) fn fingerprint(&self) -> u64 {
        let layout = &self.layout;
        let hasher = &mut DefaultHasher::new();
        (&self.dead, &self.cuts, &self.copies, self.is_slow).hash(hasher);
        (layout.replicas, &layout.control, &layout.control_before).hash(hasher);
        (layout.is_balancing_paused, layout.standard_code()).hash(hasher);
        for node in &layout.nodes {
            (node.id, &node.zone, node.standing as u8).hash(hasher);
        }
        for disk in &layout.disks {
            (disk.id, disk.capacity_bytes, disk.standing as u8).hash(hasher);
            (self.disks[&disk.id], disk.is_given_up()).hash(hasher);
        }
        for (partition, row) in self.rows() {
            let (old, new) = row.members.sets();
            (old.len(), new.len()).hash(hasher);
            for member in old.iter().chain(new) {
                (member.disk, self.may_vote(partition, member)).hash(hasher);
            }
        }
        hasher.finish()
    }
}

/// Returns an id that begins with `d`, the node's number and the disk's number, such as `d0020001`.
pub(crate) fn disk_id(node: usize, disk: usize) -> DiskId {
    DiskId::from_u128((0xd000_0000 + ((node as u128) << 16) + disk as u128) << 96)
}

pub(crate) fn node_id(number: usize) -> NodeId {
    NodeId::from_u128((number as u128) << 96)
}
