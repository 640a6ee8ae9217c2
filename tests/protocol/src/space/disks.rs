//! What the nodes do: they hold bytes, copy the partitions that they gain, and delete those that they have left.

use ringfort_ring::id::{DiskId, Epoch, NodeId, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout, Member};
use ringfort_ring::space::{DiskReport, DiskSpace};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const RESERVE_BYTES: u64 = 4_000_000;
const LEAVE_GRACE_MS: u64 = 30_000;
/// A copy takes this many ticks. A disk copies all its partitions side by side, as a real one does within a batch.
const COPY_TICKS: u64 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Condition {
    Working,
    /// It serves what it has and reports free space, but copies nothing.
    Wedged,
    /// It is gone, although its node may answer.
    Dead,
}

pub(super) struct Disk {
    /// What other files leave of its size.
    pub(super) capacity_bytes: u64,
    pub(super) condition: Condition,
    /// By partition.
    pub(super) held_bytes: Vec<u64>,
    /// Since when it has held partitions that it is no member of.
    left_ms: BTreeMap<usize, u64>,
    pieces_copied: u64,
}

/// What records take on a disk, with padding and index.
pub(super) const fn on_disk(bytes: u64) -> u64 {
    bytes + bytes / 32
}

impl Disk {
    pub(super) fn new(capacity_bytes: u64, partitions: usize) -> Self {
        Self {
            capacity_bytes,
            condition: Condition::Working,
            held_bytes: vec![0; partitions],
            left_ms: BTreeMap::new(),
            pieces_copied: 0,
        }
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.held_bytes.iter().sum()
    }

    pub(super) fn free_bytes(&self) -> u64 {
        let used_bytes = on_disk(self.live_bytes());
        self.capacity_bytes.saturating_sub(used_bytes)
    }
}

pub(super) struct Model {
    pub(super) now_ms: u64,
    pub(super) layout: Layout,
    /// In the layout's order.
    pub(super) disks: Vec<Disk>,
    /// What a complete member holds, by partition.
    pub(super) partition_bytes: Vec<u64>,
    /// With the time of their death.
    pub(super) dead_nodes: BTreeMap<NodeId, u64>,
    pub(super) synced: BTreeSet<(DiskId, PartitionId, Epoch)>,
    /// Whether disks report their partitions' sizes. The conductor estimates those that it does not get.
    pub(super) counts_sizes: bool,
}

impl Model {
    pub(super) fn is_dead(&self, node: NodeId) -> bool {
        self.dead_nodes.contains_key(&node)
    }

    pub(super) fn node_of(&self, disk: usize) -> NodeId {
        self.layout.nodes[usize::from(self.layout.disks[disk].node)].id
    }

    pub(super) fn serves(&self, disk: usize) -> bool {
        self.disks[disk].condition != Condition::Dead && !self.is_dead(self.node_of(disk))
    }

    /// Whether a partition can be read from these members.
    pub(super) fn can_read(&self, partition: PartitionId, members: &[Member]) -> bool {
        let serving = members.iter().filter(|it| self.serves(it.disk.into()));
        let code = self.layout.code_of(partition);
        serving.count() >= code.map_or(members.len() / 2 + 1, |code| code.k())
    }

    /// One tick of every disk.
    pub(super) fn copy_and_delete(&mut self) {
        let mut free: Vec<u64> = self.disks.iter().map(Disk::free_bytes).collect();
        for number in 0..self.layout.partition_count() {
            self.copy(PartitionId(number), &mut free);
        }
        for (at, disk) in self.disks.iter_mut().enumerate() {
            for (number, row) in self.layout.rows.iter().enumerate() {
                let has_left = disk.held_bytes[number] > 0
                    && !row.is_joint()
                    && row.holders().all(|it| usize::from(it.disk) != at);
                if !has_left {
                    disk.left_ms.remove(&number);
                } else if *disk.left_ms.entry(number).or_insert(self.now_ms) + LEAVE_GRACE_MS
                    <= self.now_ms
                {
                    disk.held_bytes[number] = 0;
                }
            }
        }
    }

    fn copy(&mut self, partition: PartitionId, free: &mut [u64]) {
        let number = partition.0 as usize;
        let (row, size) = (&self.layout.rows[number], self.partition_bytes[number]);
        if !row.is_joint() || !self.can_read(partition, row.deciders()) {
            return;
        }
        let newcomers = row
            .wanted()
            .iter()
            .filter(|it| !row.deciders().contains(it));
        for at in newcomers.map(|member| usize::from(member.disk)) {
            if !self.serves(at) || self.disks[at].condition == Condition::Wedged {
                continue;
            }
            let disk = &mut self.disks[at];
            let piece = (size - disk.held_bytes[number]).min(size.div_ceil(COPY_TICKS));
            if piece > 0 && free[at] >= RESERVE_BYTES / 2 + on_disk(piece) {
                free[at] -= on_disk(piece);
                disk.held_bytes[number] += piece;
                disk.pieces_copied += 1;
            }
            if disk.held_bytes[number] == size {
                let id = self.layout.disks[at].id;
                self.synced.insert((id, partition, row.epoch));
            }
        }
    }

    /// A client's write. It is refused unless all members that serve have room.
    pub(super) fn write(&mut self, number: usize, bytes: u64) {
        let members = self.layout.rows[number].holders();
        let mut members: Vec<usize> = members.map(|it| usize::from(it.disk)).collect();
        let size = self.partition_bytes[number];
        members.retain(|at| self.serves(*at) && self.disks[*at].held_bytes[number] == size);
        let has_room = |at: &usize| self.disks[*at].free_bytes() >= RESERVE_BYTES + bytes / 2;
        if members.iter().all(has_room) {
            self.partition_bytes[number] += bytes;
            for at in members {
                self.disks[at].held_bytes[number] += bytes;
            }
        }
    }

    pub(super) fn reports(&self) -> BTreeMap<DiskId, DiskReport> {
        let report = |at: usize| {
            let disk = &self.disks[at];
            if self.is_dead(self.node_of(at)) {
                return DiskReport::default();
            }
            if disk.condition == Condition::Dead {
                return DiskReport {
                    space: DiskSpace::UNUSABLE,
                    ..DiskReport::default()
                };
            }
            let sizes = (0..).map(PartitionId).zip(disk.held_bytes.iter().copied());
            let sizes = sizes.filter(|(_, bytes)| *bytes > 0);
            DiskReport {
                space: DiskSpace {
                    free_bytes: disk.free_bytes(),
                    garbage_bytes: 0,
                    reserve_bytes: RESERVE_BYTES,
                },
                live_bytes: Some(disk.live_bytes()),
                partition_bytes: self.counts_sizes.then(|| sizes.collect()),
            }
        };
        let disks = self.layout.disks.iter().enumerate();
        disks.map(|(at, disk)| (disk.id, report(at))).collect()
    }

    pub(super) fn counters(&self) -> BTreeMap<NodeId, u64> {
        let mut counters = BTreeMap::new();
        for (at, disk) in self.disks.iter().enumerate() {
            *counters.entry(self.node_of(at)).or_default() += disk.pieces_copied;
        }
        counters.retain(|node, _| !self.is_dead(*node));
        counters
    }

    pub(super) fn used_bytes(&self) -> Vec<(DiskId, u64)> {
        let disks = self.layout.disks.iter().zip(&self.disks);
        let present = disks.filter(|(_, disk)| disk.condition != Condition::Dead);
        present
            .map(|(it, disk)| (it.id, disk.live_bytes()))
            .collect()
    }

    pub(super) fn absent_disks(&self) -> Vec<DiskId> {
        let disks = self.layout.disks.iter().enumerate();
        let absent = disks.filter(|(at, disk)| {
            let is_in = disk.standing == DiskStanding::In;
            is_in && !self.serves(*at) && !self.is_dead(self.node_of(*at))
        });
        absent.map(|(_, disk)| disk.id).collect()
    }
}
