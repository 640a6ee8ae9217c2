//! Assignment: which disks should hold which partition, and how to get there (docs/internals/design/placement.md).
//!
//! A layout's *tables* of nodes and disks describe the goal: zones, standings and weights. Its *rows*, one per partition, name
//! the disks that hold the partition, and follow step by step. A row is `Joint` while it moves. The main functions are:
//! - [`first_layout`]: the layout of a new cluster;
//! - [`desired_rows`]: the rows that the tables ask for, with as little movement from the current ones as possible;
//! - [`advance()`]: the next step towards them, which makes some rows `Joint`, repairs first;
//! - [`advance_around`] and [`give_way`]: the same among [`Obstacles`], such as full disks;
//! - [`settle()`] and [`abort`]: the two ways out of `Joint`;
//! - [`remove_node`] and [`remove_disk`]: remove empty nodes and disks from the tables.
//!
//! Each disk gets a share of the partitions, in proportion to its weight as far as the failure domains allow.
//! The outcome depends on nothing but the arguments.

use crate::id::{DiskId, PartitionId};
use crate::layout::{DiskEntry, Layout, NodeEntry, NodeStanding};
use crate::section::Section;
use alloc::vec::Vec;

mod advance;
mod apportion;
mod balance;
mod coded;
mod desired;
mod first;
mod partners;
mod progress;
mod remove;
mod room;
mod settle;

pub use advance::{Limits, advance, advance_around, give_way};
pub(crate) use coded::fragment_room;
pub(crate) use desired::is_out;
pub use desired::{desired_rows, shares};
pub use first::first_layout;
pub(crate) use first::{control_of, first_rows};
pub use progress::{CopyReports, FailedMoves, MoveProgress};
pub use remove::{remove_disk, remove_node};
pub use room::Obstacles;
pub use settle::{abort, settle};

/// One replica to be created.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Move {
    /// The replica's partition.
    pub partition: PartitionId,
    /// The disk that the replica leaves, or `None` if the partition gains a replica. It equals `to` if a disk has lost its state
    /// and copies the partition again.
    pub from: Option<DiskId>,
    /// The disk that the replica goes to.
    pub to: DiskId,
}

/// A disk that may be given partitions, with its node, zone and weight.
struct Candidate {
    /// Index into the layout's disks.
    disk: u16,
    id: DiskId,
    node: usize,
    zone: usize,
    weight: u64,
}

/// The maximum number of replicas (or erasure-coded fragments) of one partition per zone and per node. A disk never holds more
/// than one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Caps {
    pub(crate) zone: usize,
    pub(crate) node: usize,
}

/// Returns the disks that may hold the partitions of `section`, and how many members of one partition a zone or a node may have.
fn constraints(section: &Section<'_>) -> (Vec<Candidate>, Caps) {
    let mut candidates = weighted(&section.layout);
    let replicas = usize::from(section.layout.replicas).min(candidates.len());
    let caps = match section.coding {
        Some(coding) => coded::constrain(&section.layout, coding, &mut candidates),
        None => Caps::of(&candidates, replicas),
    };
    (candidates, caps)
}

fn weighted(tables: &Layout) -> Vec<Candidate> {
    candidates(&tables.nodes, &tables.disks, |disk| {
        tables.weight_bytes(disk)
    })
}

/// Returns the disks whose `weight` is above zero, sorted by zone, node and id.
fn candidates(
    nodes: &[NodeEntry],
    disks: &[DiskEntry],
    weight: impl Fn(&DiskEntry) -> u64,
) -> Vec<Candidate> {
    let mut zones: Vec<&str> = nodes.iter().map(|node| node.zone.as_str()).collect();
    zones.sort_unstable();
    zones.dedup();

    let mut all: Vec<Candidate> = disks
        .iter()
        .enumerate()
        .filter_map(|(index, disk)| {
            let node = usize::from(disk.node);
            let zone = nodes.get(node)?.zone.as_str();
            Some(Candidate {
                disk: u16::try_from(index).ok()?,
                id: disk.id,
                node,
                zone: zones.partition_point(|other| *other < zone),
                weight: weight(disk),
            })
        })
        .filter(|candidate| candidate.weight > 0)
        .collect();

    let node_id = |candidate: &Candidate| nodes.get(candidate.node).map(|node| node.id);
    all.sort_by_key(|candidate| (candidate.zone, node_id(candidate), candidate.id));
    all
}

/// Splits `candidates` into runs of neighbours that have the same `key`, for example one run per zone.
fn groups<K: PartialEq>(
    candidates: &[Candidate],
    key: impl Fn(&Candidate) -> K,
) -> impl Iterator<Item = &[Candidate]> {
    candidates.chunk_by(move |a, b| key(a) == key(b))
}

impl Caps {
    /// Returns the lowest limits per node and per zone that leave room for `replicas` replicas of a partition on `candidates`.
    /// Lower limits spread the replicas further apart.
    fn of(candidates: &[Candidate], replicas: usize) -> Self {
        let fits = |caps: Self| caps.room(candidates) >= replicas;
        let any_zone = replicas;
        let node = (1..replicas)
            .find(|node| {
                fits(Self {
                    zone: any_zone,
                    node: *node,
                })
            })
            .unwrap_or(replicas);
        let zone = (1..replicas)
            .find(|zone| fits(Self { zone: *zone, node }))
            .unwrap_or(replicas);
        Self { zone, node }
    }

    /// Like `Caps::of`, for the disks of `layout` that have a weight and satisfy `takes_part`. Returns `None` if there are fewer
    /// such disks than a partition has replicas.
    pub(crate) fn among(
        layout: &Layout,
        takes_part: impl Fn(&DiskEntry, &NodeEntry) -> bool,
    ) -> Option<Self> {
        let replicas = usize::from(layout.replicas);
        let weight = |disk: &DiskEntry| match layout.nodes.get(usize::from(disk.node)) {
            Some(node) if takes_part(disk, node) => disk.capacity_bytes,
            _ => 0,
        };
        let candidates = candidates(&layout.nodes, &layout.disks, weight);
        (candidates.len() >= replicas).then(|| Self::of(&candidates, replicas))
    }

    /// Whether these caps allow more copies in one zone, or on one node, than `other` does.
    pub(crate) const fn is_looser_than(self, other: Self) -> bool {
        self.zone > other.zone || self.node > other.node
    }

    /// Returns how many copies of one partition the candidates can hold under these limits.
    fn room(self, candidates: &[Candidate]) -> usize {
        groups(candidates, |disk| disk.zone)
            .map(|zone| self.room_in_zone(zone))
            .sum()
    }

    fn room_in_zone(self, zone: &[Candidate]) -> usize {
        let room: usize = groups(zone, |disk| disk.node)
            .map(|node| node.len().min(self.node))
            .sum();
        room.min(self.zone)
    }
}

/// Whether `disk` can join the disks in `row` without appearing twice or exceeding `caps`. It would replace `row[slot]`, or be
/// added if `slot` is `None`.
fn fits(
    row: &[usize],
    slot: Option<usize>,
    disk: usize,
    candidates: &[Candidate],
    caps: Caps,
) -> bool {
    let mut in_zone = 1;
    let mut on_node = 1;
    for (index, member) in row.iter().enumerate() {
        if Some(index) == slot {
            continue;
        }
        if *member == disk {
            return false;
        }
        in_zone += usize::from(candidates[*member].zone == candidates[disk].zone);
        on_node += usize::from(candidates[*member].node == candidates[disk].node);
    }
    in_zone <= caps.zone && on_node <= caps.node
}

fn partition(row: usize) -> PartitionId {
    PartitionId(u32::try_from(row).unwrap_or(u32::MAX))
}

/// Whether a disk's node can accept new partitions: it is neither out nor in maintenance.
fn is_receiving(layout: &Layout, disk: &DiskEntry) -> bool {
    let node = layout.nodes.get(usize::from(disk.node));
    node.is_some_and(|node| node.standing == NodeStanding::In)
}

#[cfg(test)]
mod tests;
