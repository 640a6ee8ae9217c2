//! How joins and disks change a layout. Pure: a layout in, its successor out, or nothing if no change is needed.
//!
//! Rows are never touched here: a node or disk that is new has weight 0 and holds nothing until an operator applies a
//! plan; a node or disk that takes a lost one's place gets its weight, and the partitions follow.

use crate::replacement;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, NodeEntry, NodeStanding};
use ringfort_ring::readmit::why_unusable;
use std::collections::BTreeSet;

/// A node that wants in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewNode {
    /// Its id.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Where its internode listener is reached.
    pub address: String,
    /// Its failure domain.
    pub zone: String,
    /// Its disks and their sizes in bytes.
    pub disks: Vec<(DiskId, u64)>,
}

/// What a node has found in its folders.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct FoundDisks {
    /// The disks that are open, in the order of their folders, and their sizes in bytes.
    pub open: Vec<(DiskId, u64)>,
    /// How many folders hold a disk that cannot be opened, and so cannot be identified.
    pub failed: usize,
}

/// What a node's disks change in the layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnouncedDisks {
    /// The next layout, if anything changes.
    pub next: Option<Layout>,
    /// What happens, in sentences.
    pub notes: Vec<String>,
}

pub(crate) fn successor(layout: &Layout) -> Option<Layout> {
    let mut next = layout.clone();
    next.version = layout.version.checked_add(1)?;
    Some(next)
}

/// Adds a node and its disks; `None` if it is already in the layout.
///
/// # Errors
/// A message that says what it shares with another node.
pub fn take_in(layout: &Layout, new: &NewNode) -> Result<Option<Layout>, String> {
    if layout.nodes.iter().any(|node| node.id == new.id) {
        return Ok(None);
    }
    check_unlike_others(layout, new)?;
    let full = || "the layout has no room for more nodes or disks".to_owned();
    let index = u16::try_from(layout.nodes.len()).map_err(|_| full())?;
    let mut next = successor(layout).ok_or_else(full)?;
    let (name, address, zone) = (new.name.clone(), new.address.clone(), new.zone.clone());
    next.nodes.push(NodeEntry::new(new.id, name, address, zone));
    for (disk, size_bytes) in &new.disks {
        next.disks.push(empty_disk(*disk, index, *size_bytes));
    }
    replacement::take_over(&mut next, new);
    next.check().map_err(|why| why.to_string())?;
    Ok(Some(next))
}

/// Checks that no node in the layout has this id: a certificate for it would identify that node.
///
/// # Errors
/// A message that names the node.
pub fn check_id_is_free(layout: &Layout, id: NodeId) -> Result<(), String> {
    match layout.node(id) {
        None => Ok(()),
        Some((_, node)) => Err(format!(
            "this folder has the id of node `{}`, which is already in the cluster: start that node with the folder that it \
             joined with, or join with an empty --data folder",
            node.name
        )),
    }
}

/// Checks that a new node could be added to the layout. It may have the name and the address of a node that is out.
///
/// # Errors
/// A message that says what it shares with another node.
pub fn check_unlike_others(layout: &Layout, new: &NewNode) -> Result<(), String> {
    if replacement::predecessor(layout, &new.name).is_some() {
        return Err("this name is reserved: choose another --name".to_owned());
    }
    let nodes = layout.nodes.iter().enumerate();
    for (at, node) in nodes.filter(|(_, node)| node.id != new.id) {
        let disks = layout.disks.iter();
        let disks = disks.filter(|disk| usize::from(disk.node) == at);
        let name = &node.name;
        check_disks(new, name, disks.map(|disk| disk.id))?;
        if node.standing != NodeStanding::Out {
            check_name_and_address(new, name, &node.address).map_err(|why| {
                format!(
                    "{why}. If `{name}` is lost and this node replaces it, first run `ringfort layout apply --out {name}` on \
                     another node"
                )
            })?;
        }
    }
    Ok(())
}

/// Refuses a new node that has the name, the address or a disk of another one.
pub(crate) fn check_unlike(
    new: &NewNode,
    name: &str,
    address: &str,
    disks: impl Iterator<Item = DiskId>,
) -> Result<(), String> {
    check_name_and_address(new, name, address)?;
    check_disks(new, name, disks)
}

fn check_name_and_address(new: &NewNode, name: &str, address: &str) -> Result<(), String> {
    if name == new.name {
        return Err(format!(
            "a node named `{name}` is already in the cluster: choose another --name"
        ));
    }
    if address == new.address {
        return Err(format!(
            "node `{name}` already has the address {address}: give this one its own --listen or --advertise"
        ));
    }
    Ok(())
}

fn check_disks(
    new: &NewNode,
    name: &str,
    mut disks: impl Iterator<Item = DiskId>,
) -> Result<(), String> {
    if disks.any(|disk| new.disks.iter().any(|(own, _)| *own == disk)) {
        return Err(format!(
            "a disk of this node belongs to node `{name}`. If `{name}` has lost its --data folder, keep the disk: run `ringfort \
             cluster token --role node --replace {name}` on another node, and join with that token. If the disk is a copy, start \
             with an empty --disk folder"
        ));
    }
    Ok(())
}

/// Changes a node's address. Another node may still be listed there: otherwise two nodes could never swap.
pub(crate) fn readdress(layout: &Layout, node: NodeId, address: &str) -> Option<Layout> {
    let mut next = successor(layout)?;
    address.clone_into(&mut next.nodes[layout.node(node)?.0].address);
    Some(next)
}

/// A disk that holds nothing until an operator gives it a weight.
fn empty_disk(id: DiskId, node: u16, size_bytes: u64) -> DiskEntry {
    DiskEntry {
        size_bytes,
        ..DiskEntry::new(id, node, 0)
    }
}

/// Applies a node's current disks: new ones are added, and if a disk is really gone, a new one takes its place and its weight,
/// even if it was given up before it was swapped.
///
/// A disk is gone only if every folder could be opened and none holds it: it may still be intact in a folder that cannot be
/// opened. Nothing changes for a node that the layout does not name.
pub fn announce(layout: &Layout, node: NodeId, found: &FoundDisks) -> AnnouncedDisks {
    let mut announced = AnnouncedDisks {
        next: None,
        notes: Vec::new(),
    };
    let Some(index) = layout.nodes.iter().position(|entry| entry.id == node) else {
        return announced;
    };
    let (Ok(index), Some(mut next)) = (u16::try_from(index), successor(layout)) else {
        return announced;
    };
    let open: BTreeSet<DiskId> = found.open.iter().map(|(id, _)| *id).collect();
    let mut fresh = Vec::new();
    for (id, size_bytes) in &found.open {
        match layout.disks.iter().find(|disk| disk.id == *id) {
            None => fresh.push((*id, *size_bytes)),
            Some(known) if known.node != index => announced.notes.push(format!(
                "disk {id} belongs to another node and is not used: start with an empty folder"
            )),
            Some(known) if known.is_given_up() => {
                announced.notes.push(why_unusable(known).to_string())
            }
            Some(_) => {}
        }
    }
    // A disk that is out and has a weight was not replaced yet.
    let is_gone = |disk: &DiskEntry| {
        let is_missed = disk.standing == DiskStanding::In || disk.capacity_bytes > 0;
        disk.node == index && is_missed && !open.contains(&disk.id)
    };
    let mut gone: Vec<usize> = match found.failed {
        0 => (0..next.disks.len())
            .filter(|at| is_gone(&next.disks[*at]))
            .collect(),
        _ => Vec::new(),
    };
    // Disks that are still relied on come first.
    gone.sort_by_key(|at| next.disks[*at].standing == DiskStanding::Out);
    // One for one, in the order of the folders. A gone disk without a new one in its place stays: the node may have been
    // started without one of its folders.
    for (at, (id, size_bytes)) in gone.into_iter().zip(&fresh) {
        let missing = next.disks[at].id;
        if next.disks[at].standing == DiskStanding::In && !next.can_lose(missing) {
            announced.notes.push(format!(
                "disk {missing} is missing, and too few others hold its partitions to give it up: is its file system mounted? \
                 `ringfort doctor` says what to do"
            ));
            continue;
        }
        let lost = &mut next.disks[at];
        lost.standing = DiskStanding::Out;
        let capacity_bytes = lost.capacity_bytes.min(*size_bytes);
        let capacity_before_bytes = lost.capacity_before_bytes.min(*size_bytes);
        // Its replacement has the weight now, and no other disk gets it.
        lost.capacity_bytes = 0;
        lost.capacity_before_bytes = 0;
        announced.notes.push(format!(
            "disk {} is gone, and the new disk {id} replaces it: its partitions are copied from other nodes",
            lost.id
        ));
        next.disks.push(DiskEntry {
            size_bytes: *size_bytes,
            capacity_before_bytes,
            ..DiskEntry::new(*id, index, capacity_bytes)
        });
    }
    for (id, size_bytes) in &fresh {
        if !next.disks.iter().any(|disk| disk.id == *id) {
            next.disks.push(empty_disk(*id, index, *size_bytes));
            announced.notes.push(format!(
                "disk {id} is new: it holds nothing until it gets a weight"
            ));
        }
    }
    if !fresh.is_empty() && next.check().is_ok() {
        announced.next = Some(next);
    }
    announced
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::layout_store::tests::layout;
    use ringfort_ring::id::Epoch;
    use ringfort_ring::layout::{Member, Members};

    fn disk(id: u128) -> DiskId {
        DiskId::from_u128(id)
    }

    fn new_node(id: u128) -> NewNode {
        NewNode {
            id: NodeId::from_u128(id),
            name: format!("n{id}"),
            address: format!("a:{id}"),
            zone: "z".into(),
            disks: vec![(disk(id * 10), 500), (disk(id * 10 + 1), 700)],
        }
    }

    /// Node 1 with disk 1 of weight and size 100.
    fn base() -> Layout {
        let mut base = layout(7, 4, "a:1");
        base.disks[0] = DiskEntry::new(disk(1), 0, 100);
        base
    }

    #[test]
    fn a_node_is_taken_in_once_and_holds_nothing() {
        let next = take_in(&base(), &new_node(2)).unwrap().unwrap();
        assert_eq!((next.version, next.rows.clone()), (5, base().rows));
        assert_eq!((next.nodes.len(), next.disks.len()), (2, 3));
        let added = &next.disks[2];
        assert_eq!((added.node, added.size_bytes), (1, 700));
        assert_eq!((added.capacity_bytes, added.capacity_before_bytes), (0, 0));
        assert_eq!(take_in(&next, &new_node(2)), Ok(None));
    }

    #[test]
    fn an_id_of_the_layout_is_not_free() {
        let refusal = check_id_is_free(&base(), NodeId::from_u128(1)).unwrap_err();
        assert!(refusal.contains("node `n1`"), "{refusal}");
        assert_eq!(check_id_is_free(&base(), NodeId::from_u128(2)), Ok(()));
    }

    #[test]
    fn what_is_anothers_is_refused_in_words() {
        let refusal = |change: &dyn Fn(&mut NewNode)| {
            let mut new = new_node(2);
            change(&mut new);
            take_in(&base(), &new).unwrap_err()
        };
        assert!(refusal(&|new| new.name = "n1".into()).contains("--name"));
        assert!(refusal(&|new| new.address = "a:1".into()).contains("--advertise"));
        assert!(refusal(&|new| new.disks[0].0 = disk(1)).contains("--disk"));
    }

    #[test]
    fn only_a_node_that_is_out_is_replaced() {
        let mut layout = held_by_three();
        layout.nodes[0].zone = "rack".to_owned();
        layout.disks[0].capacity_bytes = 120;
        for (name, address) in [("n1", "a:1"), ("n4", "a:1"), ("n1", "a:4")] {
            let new = NewNode {
                name: name.to_owned(),
                address: address.to_owned(),
                zone: String::new(),
                ..new_node(4)
            };
            for standing in [NodeStanding::In, NodeStanding::Maintenance] {
                layout.nodes[0].standing = standing;
                assert!(take_in(&layout, &new).unwrap_err().contains("--out n1"));
            }
            layout.nodes[0].standing = NodeStanding::Out;
            let next = take_in(&layout, &new).unwrap().unwrap();
            assert_eq!((&next.rows, &next.control), (&layout.rows, &layout.control));
            assert!(next.nodes[0].name.starts_with("n1-replaced-"));
            assert_eq!(next.nodes[3].zone, "rack");
            let weights: Vec<u64> = next.disks.iter().map(|disk| disk.capacity_bytes).collect();
            assert_eq!(weights, [0, 0, 0, 0, 0, 50, 70]);
            // The join is repeated if its answer was lost.
            assert_eq!(check_unlike_others(&next, &new), Ok(()));
            let copy = NewNode {
                disks: vec![(disk(1), 100)],
                ..new
            };
            assert!(take_in(&layout, &copy).unwrap_err().contains("--disk"));
        }
        let other = take_in(&layout, &new_node(4)).unwrap().unwrap();
        assert_eq!(
            (&other.nodes[0], &other.disks[0]),
            (&layout.nodes[0], &layout.disks[0])
        );
    }

    fn found(open: &[(u128, u64)], failed: usize) -> FoundDisks {
        FoundDisks {
            open: open.iter().map(|(id, size)| (disk(*id), *size)).collect(),
            failed,
        }
    }

    fn announced(open: &[(u128, u64)], failed: usize) -> AnnouncedDisks {
        announce(&base(), NodeId::from_u128(1), &found(open, failed))
    }

    #[test]
    fn the_disks_of_the_layout_change_nothing() {
        let same = announced(&[(1, 100)], 0);
        assert_eq!((same.next, same.notes.len()), (None, 0));
        // One folder is left out, or the node is not of the layout.
        assert_eq!(announced(&[], 0).next, None);
        let stranger = announce(&base(), NodeId::from_u128(9), &found(&[(5, 1)], 0));
        assert_eq!(stranger.next, None);
    }

    #[test]
    fn an_additional_disk_holds_nothing_yet() {
        let next = announced(&[(1, 100), (2, 300)], 0).next.unwrap();
        assert_eq!((next.version, next.disks.len()), (5, 2));
        assert_eq!(next.disks[0].standing, DiskStanding::In);
        assert_eq!(
            (next.disks[1].capacity_bytes, next.disks[1].size_bytes),
            (0, 300)
        );
        let again = announce(
            &next,
            NodeId::from_u128(1),
            &found(&[(1, 100), (2, 300)], 0),
        );
        assert_eq!((again.next, again.notes.len()), (None, 0));
    }

    /// Disk 1 is one of three that hold everything.
    fn held_by_three() -> Layout {
        let two = take_in(&base(), &new_node(2)).unwrap().unwrap();
        let mut three = take_in(&two, &new_node(3)).unwrap().unwrap();
        let member = |disk| Member {
            disk,
            joined: Epoch(1),
        };
        three.rows[0].members = Members::Stable(vec![member(0), member(1), member(3)]);
        three.check().unwrap();
        three
    }

    #[test]
    fn a_disk_made_anew_takes_the_place_of_the_one_that_is_gone() {
        let node = NodeId::from_u128(1);
        let announced = |open| announce(&held_by_three(), node, &found(open, 0));
        let next = announced(&[(2, 300), (3, 300)]).next.unwrap();
        let seen: Vec<_> = next
            .disks
            .iter()
            .filter(|disk| disk.node == 0)
            .map(|disk| (disk.id, disk.capacity_bytes, disk.standing))
            .collect();
        assert_eq!(
            seen,
            [
                (disk(1), 0, DiskStanding::Out),
                (disk(2), 100, DiskStanding::In),
                (disk(3), 0, DiskStanding::In)
            ]
        );
        // A disk that was given up first, such as after a failed sync, still gets exactly one heir.
        let mut given_up = held_by_three();
        given_up.disks[0].standing = DiskStanding::Out;
        let exchanged = announce(&given_up, node, &found(&[(2, 300)], 0));
        let exchanged = exchanged.next.unwrap();
        let weight = |layout: &Layout, id| {
            let mut disks = layout.disks.iter();
            disks.find(|one| one.id == disk(id)).unwrap().capacity_bytes
        };
        assert_eq!(weight(&exchanged, 2), 100);
        let more = announce(&exchanged, node, &found(&[(2, 300), (3, 300)], 0));
        assert_eq!(weight(&more.next.unwrap(), 3), 0);
        // Where another is gone too, that one is counted on still.
        let mut two = exchanged.clone();
        two.disks[0].capacity_bytes = 70;
        let both = announce(&two, node, &found(&[(3, 300)], 0)).next.unwrap();
        assert_eq!((weight(&both, 3), weight(&both, 1)), (100, 70));
        // A smaller one holds less.
        let next = announced(&[(2, 60)]).next.unwrap();
        let smaller = next.disks.iter().find(|one| one.id == disk(2));
        assert_eq!(smaller.unwrap().capacity_bytes, 60);
        // The lost one does not come back by itself.
        let back = announce(&next, node, &found(&[(1, 100), (2, 60)], 0));
        assert!(back.next.is_none() && back.notes.is_empty());
    }

    #[test]
    fn a_disk_that_holds_what_too_few_others_hold_is_not_given_up() {
        let seen = announced(&[(2, 300)], 0);
        assert!(
            seen.notes[0].contains("file system mounted"),
            "{:?}",
            seen.notes
        );
        let next = seen.next.unwrap();
        assert_eq!(next.disks[0].standing, DiskStanding::In);
        assert_eq!(next.disks[1].capacity_bytes, 0);
    }

    #[test]
    fn a_disk_behind_a_folder_that_cannot_be_opened_is_not_gone() {
        let next = announced(&[(2, 300)], 1).next.unwrap();
        assert_eq!(next.disks[0].standing, DiskStanding::In);
        assert_eq!(next.disks[1].capacity_bytes, 0);
        assert_eq!(announced(&[], 1).next, None);
    }

    #[test]
    fn a_disk_of_another_node_is_not_taken_over() {
        let two = take_in(&base(), &new_node(2)).unwrap().unwrap();
        let seen = announce(
            &two,
            NodeId::from_u128(1),
            &found(&[(1, 100), (20, 500)], 0),
        );
        assert!(seen.next.is_none() && seen.notes[0].contains("another node"));
    }
}
