//! Builds a new cluster's first layout, in which every disk gets exactly its share of the partitions.
//!
//! This uses McNaughton's wrap-around rule (1959). The disks are sorted by zone and node, and each is repeated once for every
//! partition that it should hold. That list is dealt out to the partitions like cards, so that a partition gets the same node or
//! zone as rarely as possible. Swaps then vary which disks have partitions in common, so that a lost disk can be rebuilt from
//! several others.

use super::apportion::apportion;
use super::partners::rows_per_set;
use super::{Candidate, Caps, constraints, fits};
use crate::id::{Epoch, NodeId};
use crate::layout::{DiskEntry, Layout, LayoutError, Member, Members, NodeEntry, Row};
use crate::section::Section;
use crate::topology::Topology;
use alloc::vec;
use alloc::vec::Vec;

/// Returns version 1 of the layout for a topology. Every disk gets exactly its share of the partitions.
///
/// The N replicas of a partition always go to distinct disks. They also go to distinct nodes if there are at least N nodes, and
/// to distinct zones if there are at least N zones. With fewer nodes or zones, they are spread as evenly as the disks allow.
///
/// # Errors
/// If the topology is invalid or has fewer than N disks with a weight.
pub fn first_layout(topology: &Topology, partition_count: u32) -> Result<Layout, LayoutError> {
    topology.check()?;
    let rows = usize::try_from(partition_count).unwrap_or(usize::MAX);
    if rows == 0 || rows > Layout::MAX_PARTITIONS {
        return Err(LayoutError::from(
            "the number of partitions must be 1 to 65536",
        ));
    }

    let (nodes, disks) = tables(topology);
    let epoch = Epoch(1);
    let mut layout = Layout {
        // No process in a new cluster runs an older software release, so every feature can be used.
        level: crate::level::Level::NEWEST,
        control: control_of(&topology.control, &nodes),
        nodes,
        disks,
        ..Layout::new(topology.cluster, topology.replicas)
    };
    layout.rows = first_rows(&layout.standard_section(), partition_count, epoch).ok_or(
        "there are fewer disks with a weight than replicas: add disks, or choose fewer replicas",
    )?;
    layout.check()?;
    Ok(layout)
}

/// Places `count` new partitions on the disks of a section, with members that join at `epoch`. Returns `None` if fewer disks have
/// a weight than a partition needs members.
pub(crate) fn first_rows(section: &Section<'_>, count: u32, epoch: Epoch) -> Option<Vec<Row>> {
    let rows = usize::try_from(count).ok()?;
    let (candidates, caps) = constraints(section);
    let replicas = usize::from(section.layout.replicas);
    if candidates.len() < replicas {
        return None;
    }
    let shares = apportion(&candidates, caps, replicas, rows, &[]);

    let mut table: Vec<Vec<usize>> = vec![Vec::new(); rows];
    let copies = shares
        .iter()
        .enumerate()
        .flat_map(|(disk, count)| core::iter::repeat_n(disk, *count));
    for (position, disk) in copies.enumerate() {
        table[position % rows].push(disk);
    }
    mix(&mut table, &candidates, caps);

    let member = |disk: &usize| Member {
        disk: candidates[*disk].disk,
        joined: epoch,
    };
    let rows = table.iter().map(|row| Row {
        epoch,
        members: Members::Stable(row.iter().map(member).collect()),
    });
    Some(rows.collect())
}

/// The node and disk tables of a topology, each in the order of its ids.
fn tables(topology: &Topology) -> (Vec<NodeEntry>, Vec<DiskEntry>) {
    let mut specs: Vec<_> = topology.nodes.iter().collect();
    specs.sort_by_key(|spec| spec.id);
    let mut nodes = Vec::new();
    let mut disks = Vec::new();
    for (index, spec) in specs.into_iter().enumerate() {
        nodes.push(NodeEntry::new(
            spec.id,
            spec.name.clone(),
            spec.address.clone(),
            spec.zone.clone(),
        ));
        // `Topology::check` bounds the number of nodes.
        let node = u16::try_from(index).unwrap_or(u16::MAX);
        disks.extend(
            spec.disks
                .iter()
                .map(|disk| DiskEntry::new(disk.id, node, disk.capacity_bytes)),
        );
    }
    disks.sort_by_key(|disk| disk.id);
    (nodes, disks)
}

/// Returns the index in `nodes` of each node in `ids`, sorted by node id.
pub(crate) fn control_of(ids: &[NodeId], nodes: &[NodeEntry]) -> Vec<u16> {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    ids.iter()
        .filter_map(|id| nodes.iter().position(|node| node.id == *id))
        .filter_map(|index| u16::try_from(index).ok())
        .collect()
}

/// Swaps disks between the partitions in `table`, so that each disk shares partitions with several other disks. The swaps respect
/// `caps`, and do not change how many partitions a disk holds.
///
/// In a large cluster, groups of partitions deliberately use the same set of disks. A swap then applies to a whole group.
fn mix(table: &mut [Vec<usize>], candidates: &[Candidate], caps: Caps) {
    let mut random = SplitMix(0x5249_4e47_464f_5254);
    let width = table.first().map_or(0, Vec::len);
    let set_len = rows_per_set(table.len(), width, candidates.len());
    let sets = table.len() / set_len;
    let rounds = if set_len > 1 { 4 * width } else { 4 };

    for set in (0..rounds).flat_map(|_| 0..sets) {
        let other_set = random.below(sets);
        let slot = random.below(width);
        let other_slot = random.below(width);
        let pairs = (0..set_len).map(|at| (set * set_len + at, other_set * set_len + at));
        let may_swap = |(row, other): (usize, usize)| {
            let mine = &table[row];
            let theirs = &table[other];
            fits(mine, Some(slot), theirs[other_slot], candidates, caps)
                && fits(theirs, Some(other_slot), mine[slot], candidates, caps)
        };
        if set != other_set && pairs.clone().all(may_swap) {
            for (row, other) in pairs {
                let mine = table[row][slot];
                table[row][slot] = core::mem::replace(&mut table[other][other_slot], mine);
            }
        }
    }

    if set_len > 1 {
        // Shuffle the rows, because neighbouring partitions now use the same disks. Moves start in partition order, so concurrent
        // moves would all read from those few disks.
        for row in 1..table.len() {
            table.swap(row, random.below(row + 1));
        }
    }

    // Reads ask a partition's first member for the object's body, so vary which disk comes first.
    for row in table {
        let by = random.below(row.len());
        row.rotate_left(by);
    }
}

/// SplitMix64 (Steele, Lea and Flood, 2014): a fixed sequence, for mixing only.
struct SplitMix(u64);

impl SplitMix {
    /// Returns the next number below `bound`, or zero if `bound` is zero.
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^= bits >> 31;
        let bound = u64::try_from(bound.max(1)).unwrap_or(u64::MAX);
        usize::try_from(bits % bound).unwrap_or(0)
    }
}
