//! A node that joins with the name or the address of a node that is out replaces that node. Pure.
//!
//! The new node has an id and disks of its own, so it inherits no vote: it gets the old node's weight, and partitions move to it
//! as in any repair. Nothing is given up. The old node keeps its address and its replicas until they have moved, so it can still
//! bring back data that no other node has. Callers check a node's id, and never mistake one for the other.
//!
//! A reinstalled machine brings the old node's disks instead. It joins as that node's *heir*, with a new id and no disks, and
//! gets them once they have passed their claims (see `arrival`).
//!
//! Only its name marks a node as replaced or as an heir, so older releases can read the layout.

use crate::entries::{NewNode, check_unlike, successor};
use ringfort_ring::assign::remove_node;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{DiskStanding, Layout, NodeEntry, NodeStanding};

/// In the name of an heir, before the id of the node that it replaces.
const REPLACING: &str = "-replacing-";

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

/// Adds the heir of `old`, which stays as it is; `None` if the heir is already in the layout.
pub(crate) fn take_in_heir(
    layout: &Layout,
    new: &NewNode,
    old: NodeId,
) -> Result<Option<Layout>, String> {
    if layout.node(new.id).is_some() {
        return Ok(None);
    }
    let (_, old) = layout
        .node(old)
        .ok_or("the node to replace has left the cluster")?;
    let (name, zone) = (&old.name, &old.zone);
    if new.name != *name || !(new.zone.is_empty() || new.zone == *zone) {
        return Err(format!(
            "the token replaces `{name}`: give --name {name}, and its old --zone or none"
        ));
    }
    let heir = format!("{name}{REPLACING}{}", old.id);
    let mut next = successor(layout).ok_or("the layout has run out of version numbers")?;
    for (at, node) in next.nodes.iter_mut().enumerate() {
        let disks = layout.disks.iter().filter(|it| usize::from(it.node) == at);
        let mut disks = disks
            .filter(|it| it.standing == DiskStanding::In)
            .map(|it| it.id);
        if node.name == heir {
            // An earlier attempt.
            retire(node);
        } else if node.id != old.id {
            let is_out = node.standing == NodeStanding::Out;
            check_unlike(
                new,
                &node.name,
                if is_out { "" } else { &node.address },
                disks,
            )?;
        } else if !disks.any(|disk| new.disks.iter().any(|(own, _)| *own == disk)) {
            return Err(format!(
                "this node has none of the disks of `{name}`: mount them, and give a --disk for each. If they are lost, run \
                 `ringfort layout apply --out {name}`, and join with a token made without --replace"
            ));
        }
    }
    next.nodes.push(NodeEntry::new(
        new.id,
        heir,
        new.address.clone(),
        zone.clone(),
    ));
    Ok(Some(next))
}

/// The node whose heir has this name.
pub(crate) fn predecessor<'a>(layout: &'a Layout, name: &str) -> Option<&'a NodeEntry> {
    let (_, id) = name.rsplit_once(REPLACING)?;
    Some(layout.node(NodeId::parse(id)?)?.1)
}

/// Whether `node` is the heir of `old`.
pub(crate) fn is_heir(layout: &Layout, node: NodeId, old: NodeId) -> bool {
    let found = layout
        .node(node)
        .and_then(|(_, it)| predecessor(layout, &it.name));
    found.is_some_and(|it| it.id == old)
}

/// Gives a node's name and disks to its heir. No row changes. The conductor then fills its control seat, and removes it.
pub(crate) fn hand_over(layout: &Layout, old: NodeId, heir: NodeId) -> Option<Layout> {
    let ((from, old), (to, _)) = (layout.node(old)?, layout.node(heir)?);
    let mut next = successor(layout)?;
    for disk in next
        .disks
        .iter_mut()
        .filter(|it| usize::from(it.node) == from)
    {
        disk.node = u16::try_from(to).ok()?;
    }
    next.nodes[to].name.clone_from(&old.name);
    next.nodes[to].standing = NodeStanding::In;
    retire(&mut next.nodes[from]);
    Some(next)
}

fn retire(node: &mut NodeEntry) {
    node.standing = NodeStanding::Out;
    node.name = format!("{}{}", node.name, suffix(node));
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
