//! A node that joins with the name or the address of a node that is out replaces that node. Pure.
//!
//! The new node has an id and disks of its own, so it inherits no vote: it gets the old node's weight, and partitions move to it
//! as in any repair. Nothing is given up. The old node keeps its address and its replicas until they have moved, so it can still
//! bring back data that no other node has. Callers check a node's id, and never mistake one for the other.
//!
//! Only its name marks a node as replaced, so older releases can read the layout.

use crate::entries::NewNode;
use ringfort_ring::assign::remove_node;
use ringfort_ring::layout::{Layout, NodeEntry, NodeStanding};

/// Hands the weight and the zone of the nodes that `new` replaces to its entry, which is the last of the layout.
pub(crate) fn take_over(layout: &mut Layout, new: &NewNode) {
    let Some((entry, others)) = layout.nodes.split_last_mut() else {
        return;
    };
    let mut weight_bytes: u128 = 0;
    for (at, old) in others.iter_mut().enumerate() {
        if old.standing != NodeStanding::Out || (old.name != new.name && old.address != new.address)
        {
            continue;
        }
        if !is_replaced(old) || old.name == new.name {
            old.name = format!("{}{}", old.name, suffix(old));
        }
        if new.zone.is_empty() {
            entry.zone.clone_from(&old.zone);
        }
        for disk in layout
            .disks
            .iter_mut()
            .filter(|disk| usize::from(disk.node) == at)
        {
            weight_bytes += u128::from(disk.capacity_bytes);
            (disk.capacity_bytes, disk.capacity_before_bytes) = (0, 0);
        }
    }
    let size_bytes: u128 = new.disks.iter().map(|(_, size)| u128::from(*size)).sum();
    for disk in layout
        .disks
        .iter_mut()
        .filter(|disk| usize::from(disk.node) == others.len())
    {
        let share = weight_bytes
            .saturating_mul(disk.size_bytes.into())
            .div_ceil(size_bytes.max(1));
        let share = u64::try_from(share)
            .unwrap_or(u64::MAX)
            .min(disk.size_bytes);
        (disk.capacity_bytes, disk.capacity_before_bytes) = (share, share);
    }
}

/// The successor of `layout` without a replaced node that no longer holds or decides anything.
pub(crate) fn remove_replaced(layout: &Layout) -> Option<Layout> {
    let mut replaced = layout.nodes.iter().filter(|node| is_replaced(node));
    replaced.find_map(|node| remove_node(layout, node.id).ok())
}

fn is_replaced(node: &NodeEntry) -> bool {
    node.standing == NodeStanding::Out && node.name.ends_with(&suffix(node))
}

fn suffix(node: &NodeEntry) -> String {
    format!("-replaced-{:.8}", node.id.to_string())
}
