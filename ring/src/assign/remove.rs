//! Removes nodes and disks that hold no partitions from the layout.
//!
//! The layout refers to nodes and disks by index, so a removal renumbers those references. Every partition keeps the same
//! replicas, so its epoch (the version of its membership) does not change.

use crate::id::{DiskId, NodeId};
use crate::layout::{Layout, LayoutError, Member, Members};
use alloc::format;
use alloc::vec::Vec;

/// Returns the next version of `layout`, without `node` and its disks.
///
/// # Errors
/// If the node is not listed, holds a partition, or is in the control set.
pub fn remove_node(layout: &Layout, node: NodeId) -> Result<Layout, LayoutError> {
    let Some((index, entry)) = layout.node(node) else {
        return Err(format!("no node has the id {node}").into());
    };
    let name = &entry.name;

    let decides = |set: &[u16]| set.iter().any(|at| usize::from(*at) == index);
    if decides(&layout.control_before) && !decides(&layout.control) {
        return Err(format!(
            "{name} is in the control set until another node replaces it, which takes a few seconds: wait, and remove it \
             in a separate change"
        )
        .into());
    }
    if decides(&layout.control) {
        return Err(format!(
            "{name} is in the control set: choose other nodes for it first, with --control"
        )
        .into());
    }

    let is_of_node = |disk: usize| {
        let entry = layout.disks.get(disk);
        entry.is_some_and(|entry| usize::from(entry.node) == index)
    };
    let held = held_by(layout, is_of_node);
    if held > 0 {
        return Err(format!("{name} still holds {held} partitions").into());
    }

    let mut next = without(layout, |at| at == index, is_of_node);
    next.revoked.insert(node);
    Ok(next)
}

/// Returns the next version of `layout`, without `disk`.
///
/// # Errors
/// If the disk is not listed, or holds a partition.
pub fn remove_disk(layout: &Layout, disk: DiskId) -> Result<Layout, LayoutError> {
    let Some((index, _)) = layout.disk(disk) else {
        return Err(format!("no disk has the id {disk}").into());
    };
    let held = held_by(layout, |at| at == index);
    if held > 0 {
        return Err(format!("disk {disk} still holds {held} partitions").into());
    }
    Ok(without(layout, |_| false, |at| at == index))
}

/// How many partitions have a member on a disk that satisfies `is_such`.
fn held_by(layout: &Layout, is_such: impl Fn(usize) -> bool) -> usize {
    let holds = |member: &Member| is_such(usize::from(member.disk));
    let rows = layout.rows.iter();
    rows.filter(|row| row.holders().any(holds)).count()
}

fn without(
    layout: &Layout,
    leaves_node: impl Fn(usize) -> bool,
    leaves_disk: impl Fn(usize) -> bool,
) -> Layout {
    let nodes = renumbered(layout.nodes.len(), leaves_node);
    let disks = renumbered(layout.disks.len(), leaves_disk);
    let new_node = |index: u16| nodes.get(usize::from(index)).copied().flatten();
    let new_disk = |index: u16| disks.get(usize::from(index)).copied().flatten();

    let mut next = layout.clone();
    next.version = layout.version.saturating_add(1);
    next.nodes = kept(&layout.nodes, &nodes);
    next.disks = kept(&layout.disks, &disks);
    for disk in &mut next.disks {
        disk.node = new_node(disk.node).unwrap_or(u16::MAX);
    }
    for index in next.control.iter_mut().chain(&mut next.control_before) {
        *index = new_node(*index).unwrap_or(u16::MAX);
    }

    for row in &mut next.rows {
        let sets: [&mut Vec<Member>; 2] = match &mut row.members {
            Members::Stable(members) => [members, &mut Vec::new()],
            Members::Joint { old, new } => [old, new],
        };
        for member in sets.into_iter().flatten() {
            // Removed disks hold no partitions, so every member has a new index. If a bug broke that, `Layout::check` would
            // reject `u16::MAX`.
            member.disk = new_disk(member.disk).unwrap_or(u16::MAX);
        }
    }
    next
}

/// The new index of each entry; `None` for those that are removed.
fn renumbered(count: usize, leaves: impl Fn(usize) -> bool) -> Vec<Option<u16>> {
    let mut next: u16 = 0;
    (0..count)
        .map(|index| {
            if leaves(index) {
                return None;
            }
            let at = next;
            next = next.saturating_add(1);
            Some(at)
        })
        .collect()
}

fn kept<T: Clone>(entries: &[T], places: &[Option<u16>]) -> Vec<T> {
    let pairs = entries.iter().zip(places);
    pairs
        .filter(|(_, place)| place.is_some())
        .map(|(entry, _)| entry.clone())
        .collect()
}
