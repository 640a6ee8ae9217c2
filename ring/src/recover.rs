//! How `unsafe-recover` transforms a layout (docs/internals/design/layout.md). The result is the first layout of a new era, in
//! which the surviving replicas continue with the data they have.
//!
//! Only an operator decides that something is lost; this module never does. Partitions that still have a majority stay as they
//! are, and ordinary moves replace their lost members. A partition without a majority continues with at most two survivors, so
//! that every quorum includes all of them. Reads then see what either one holds, and settle differences as usual. A partition
//! with no survivors starts empty.
//!
//! A coded row keeps every survivor in its slot, however few there are, and ordinary moves fill the other slots.
//!
//! Each era's versions are above those of all earlier eras, whatever an old member decided without the survivors' knowledge. So
//! a version, or a row's epoch, is enough to tell older from newer.

use crate::assign::desired_rows;
use crate::control::ControlSets;
use crate::id::{Epoch, Era, NodeId, PartitionId};
use crate::layout::{DiskStanding, Layout, LayoutError, Member, Members, NodeStanding, Row};
use crate::pool::PoolState;
use crate::quorum::{Replica, Verdict, majority};
use crate::restore::merges;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// How many versions an era has room for.
const VERSIONS_OF_AN_ERA: u64 = 1_000_000_000;
/// The maximum number of members that a partition keeps after losing its majority. With two, every quorum includes all of them.
const SURVIVORS_MAX: usize = 2;

/// The version of an era's first layout.
#[must_use]
pub fn first_version(era: Era) -> u64 {
    match era.0 {
        0 => 1,
        era => u64::from(era) * VERSIONS_OF_AN_ERA,
    }
}

/// Whether the recovery that began `era` was the last to change this row. Returns false after a restore from backups, in which
/// members merge the copies of all disks.
#[must_use]
pub fn is_recovered(era: Era, row: &Row) -> bool {
    let is_merged = row.deciders().iter().any(|it| merges(it.joined));
    era > Era(0) && row.epoch == Epoch(first_version(era)) && !is_merged
}

/// Whether a replica that has never voted may start without first copying state from the other members.
///
/// This is true for a voter that a recovery placed, whereas a move makes a member a voter only after it has copied. It stays true
/// if a move or another recovery begins before the replica has started, because neither can proceed without its vote.
#[must_use]
pub fn may_begin_alone(layout: &Layout, row: &Row, replica: Replica) -> bool {
    // The first version of the era in which the row last changed.
    let first = Epoch(row.epoch.0 - row.epoch.0 % VERSIONS_OF_AN_ERA);
    let is_this = |member: &Member| {
        let entry = layout.disks.get(usize::from(member.disk));
        // Exclude a replica that was given up. Its disk may be an old copy, which has voted but does not remember it.
        member.joined == replica.joined
            && entry.is_some_and(|entry| entry.id == replica.disk && member.joined > entry.given_up)
    };
    let is_placed = first > Epoch(0) && replica.joined <= first;
    is_placed && !merges(replica.joined) && row.deciders().iter().any(is_this)
}

/// Returns the join epoch that tells a member to start empty. `version` is the first version of the recovery's era.
const fn joins_empty(version: u64) -> Epoch {
    Epoch(version)
}

/// Returns the join epoch that tells a member to continue with the data on its disk, although its earlier replica lost its vote.
/// No layout has this version, so it cannot be mistaken for an ordinary join.
const fn joins_with_own_data(version: u64) -> Epoch {
    Epoch(version - 1)
}

/// Whether a member that a recovery has put into a row starts empty, because no replica was left to copy from.
#[must_use]
pub fn begins_empty(joined: Epoch) -> bool {
    joined > Epoch(0) && joined.0.is_multiple_of(VERSIONS_OF_AN_ERA)
}

/// Whether a recovery has given up a member's disk.
pub(crate) fn is_given_up(layout: &Layout, member: &Member) -> bool {
    let disk = layout.disks.get(usize::from(member.disk));
    disk.is_some_and(|disk| disk.standing == DiskStanding::Out && begins_empty(disk.given_up))
}

/// The nodes and disks that a recovery gives up for good.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Loss {
    /// Nodes, with all their disks.
    pub nodes: BTreeSet<NodeId>,
    /// Single disks.
    pub disks: BTreeSet<crate::id::DiskId>,
    /// Replicas that may no longer vote because they lost state (docs/internals/design/moves.md). A recovery uses their data only
    /// if the partition cannot continue without them.
    pub unwell: BTreeSet<(PartitionId, Replica)>,
}

/// What the remaining nodes report about their role in the control register.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Deciders {
    /// Nodes that cannot vote: they have lost their promises, or have accepted a recovery.
    pub aside: BTreeSet<NodeId>,
    /// The control sets of layouts that some node has accepted, but that are not known to be chosen. Nothing can be decided
    /// without a majority of each.
    pub awaited: Vec<Vec<NodeId>>,
}

/// What a recovery does with a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// A majority is left, or k members of a coded partition: only the lost members are replaced.
    Untouched,
    /// The partition was moving, and a majority of the old members is left but not of the new ones: the move is reverted.
    TurnedBack,
    /// This many replicas continue although they were not a majority. Any writes that they missed are lost.
    Survivors(usize),
    /// The partition was moving, and no old member is left: this many new members continue, which were still copying. What they
    /// had not received is lost, perhaps everything.
    Newcomers(usize),
    /// No replica is left: the partition starts empty.
    Empty,
    /// The partition is coded, and only this many members are left, fewer than k. Chunks without a whole copy on one of them are
    /// lost.
    Fragments(usize),
}

/// A computed recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovery {
    /// The first layout of the new era.
    pub layout: Layout,
    /// What becomes of each partition.
    pub fates: Vec<Fate>,
}

impl Loss {
    /// Whether a node is given up.
    #[must_use]
    pub fn takes_node(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    pub(crate) fn takes_disk(&self, layout: &Layout, disk: u16) -> bool {
        let Some(entry) = layout.disks.get(usize::from(disk)) else {
            return true;
        };
        let node = layout.nodes.get(usize::from(entry.node));
        self.disks.contains(&entry.id)
            || entry.standing == DiskStanding::Out
            || node.is_none_or(|node| self.nodes.contains(&node.id))
    }

    /// Whether the control register can still decide: in each of the layout's control sets, and in each awaited set, a majority
    /// is left and may vote.
    #[must_use]
    pub fn leaves_control(&self, layout: &Layout, deciders: &Deciders) -> bool {
        let mut sets = ControlSets::of(layout);
        for set in &deciders.awaited {
            sets.add(set.clone(), majority(set.len()));
        }
        let is_gone = |node| self.takes_node(node) || deciders.aside.contains(&node);
        sets.verdict(|node| !is_gone(node), is_gone) == Verdict::Reached
    }
}

/// Suggests a control set from the nodes that remain after `loss`. It is as large as the previous set if possible. Previous
/// members are preferred, and then nodes in zones that the set does not cover yet.
///
/// # Errors
/// No node is left.
pub fn suggest_control(layout: &Layout, loss: &Loss) -> Result<Vec<NodeId>, LayoutError> {
    let (control, before) = layout.control_ids();
    let mut left: Vec<_> = layout
        .nodes
        .iter()
        .filter(|node| !loss.takes_node(node.id))
        .collect();
    let size = [5, 3, 1]
        .into_iter()
        .find(|size| *size <= left.len() && *size <= control.len())
        .ok_or("no node is left")?;

    let rank = |node: &NodeId| {
        let is_in = control.contains(node);
        (!is_in, !before.contains(node))
    };
    left.sort_by_key(|node| (rank(&node.id), node.standing != NodeStanding::In, node.id));

    let mut chosen: Vec<NodeId> = Vec::new();
    let mut zones: BTreeSet<&str> = BTreeSet::new();
    while chosen.len() < size {
        let next = left
            .iter()
            .filter(|node| !chosen.contains(&node.id))
            .min_by_key(|node| (rank(&node.id).0, zones.contains(node.zone.as_str())))
            .ok_or("no node is left")?;
        zones.insert(next.zone.as_str());
        chosen.push(next.id);
    }
    Ok(chosen)
}

/// Computes a recovery: the layout of `era` in which `loss` is given up. `control` is the new control set if the old one has lost
/// its majority, and `None` otherwise.
///
/// # Errors
/// A message for the operator if the era is not newer, `loss` names an unknown node or disk, the control set is invalid, or no
/// disk is left to hold partitions.
pub fn recover(
    layout: &Layout,
    era: Era,
    loss: &Loss,
    control: Option<&[NodeId]>,
) -> Result<Recovery, LayoutError> {
    if era <= layout.era {
        return Err(format!("era {} is not newer than era {}", era.0, layout.era.0).into());
    }
    for node in &loss.nodes {
        layout
            .node(*node)
            .ok_or_else(|| format!("node {node} is not in the layout"))?;
    }
    for disk in &loss.disks {
        layout
            .disk(*disk)
            .ok_or_else(|| format!("disk {disk} is not in the layout"))?;
    }

    let version = first_version(era);
    let mut next = layout.clone();
    next.era = era;
    next.version = version;
    // Shrunken partitions regain their replicas by moves that do not count as repairs, so a pause would block them.
    next.is_balancing_paused = false;
    for node in &mut next.nodes {
        if loss.takes_node(node.id) {
            node.standing = NodeStanding::Out;
        }
    }
    for (at, disk) in (0_u16..).zip(&mut next.disks) {
        if loss.takes_disk(layout, at) {
            disk.standing = DiskStanding::Out;
            // Give up all of the disk's replicas, even in unchanged partitions, so that it cannot vote if it comes back.
            disk.given_up = Epoch(version);
        }
    }
    set_control(&mut next, loss, control)?;

    let mut fates = Vec::with_capacity(layout.rows.len());
    let mut empty = Vec::new();
    for (at, row) in next.rows.iter_mut().enumerate() {
        let (fate, members) = judge(layout, loss, at, &row.members, version);
        if let Some(members) = members {
            *row = Row {
                epoch: Epoch(version),
                members,
            };
        }
        match fate {
            Fate::Empty => empty.push(at),
            // Forget the survivors' boot ids, so that each disk is accepted at its next start even if it is an old copy.
            Fate::Survivors(_) | Fate::Newcomers(_) | Fate::Fragments(_) => {
                for member in row.holders().filter(|it| !loss.takes_disk(layout, it.disk)) {
                    if let Some(disk) = next.disks.get_mut(usize::from(member.disk)) {
                        disk.boot = None;
                    }
                }
            }
            Fate::Untouched | Fate::TurnedBack => {}
        }
        fates.push(fate);
    }
    fill(&mut next, &empty)?;

    // Retire the pools that no longer fit the remaining disks, so that writes work again.
    for pool in &layout.pools {
        if pool.state == PoolState::Current && !next.has_room_for(pool) {
            crate::pool::retire(&mut next, pool.class);
        }
    }

    next.check()?;
    next.assert_epochs_follow(layout);
    Ok(Recovery {
        layout: next,
        fates,
    })
}

fn set_control(
    next: &mut Layout,
    loss: &Loss,
    control: Option<&[NodeId]>,
) -> Result<(), LayoutError> {
    let Some(control) = control else {
        return Ok(());
    };
    let mut indexes = Vec::with_capacity(control.len());
    for id in control {
        let (at, _) = next
            .node(*id)
            .filter(|_| !loss.takes_node(*id))
            .ok_or_else(|| {
                format!(
                    "node {id} cannot be in the control set: it is not among the remaining nodes"
                )
            })?;
        indexes.push(u16::try_from(at).map_err(|error| error.to_string())?);
    }
    next.control = indexes;
    next.control_before.clear();
    next.control_epoch = Epoch(next.version);
    Ok(())
}

/// Decides what becomes of partition number `at`, and returns its new members if they change. A partition without survivors gets
/// its members later, in `fill`.
fn judge(
    layout: &Layout,
    loss: &Loss,
    at: usize,
    members: &Members,
    version: u64,
) -> (Fate, Option<Members>) {
    let is_unwell = |member: &Member| {
        let (Ok(number), Some(entry)) = (
            u32::try_from(at),
            layout.disks.get(usize::from(member.disk)),
        ) else {
            return true;
        };
        let replica = Replica {
            disk: entry.id,
            joined: member.joined,
        };
        // The layout records that a disk was an old copy, so this does not depend on its node's report.
        let has_given_up = member.joined <= entry.given_up;
        has_given_up || loss.unwell.contains(&(PartitionId(number), replica))
    };
    let is_there = |member: &&Member| !loss.takes_disk(layout, member.disk);
    let left = |set: &[Member]| -> Vec<Member> {
        let left = set.iter().filter(is_there).filter(|one| !is_unwell(one));
        left.copied().collect()
    };

    let (old, new) = members.sets();
    let old_left = left(old);
    let new_left = left(new);
    let partition = PartitionId(u32::try_from(at).unwrap_or(u32::MAX));
    if layout.pool_of(partition).is_some() {
        if old_left.len() >= layout.sources_min(partition, old) {
            return (Fate::Untouched, None);
        }
        let members = renewed(old, new, version, |it| is_there(&it) && is_unwell(it));
        return (Fate::Fragments(old_left.len()), Some(members));
    }

    let has_old = old_left.len() >= majority(old.len());
    let has_new = new.is_empty() || new_left.len() >= majority(new.len());
    if has_old {
        return match has_new {
            true => (Fate::Untouched, None),
            // Anything chosen during the move is also on a majority of the old members.
            false => (Fate::TurnedBack, Some(Members::Stable(old.to_vec()))),
        };
    }

    // End the move, even if the new members have a majority. A value chosen during the move may be on none of the surviving old
    // members, and both finishing and aborting a move rely on the old members alone.
    let is_new = old_left.is_empty() && !new_left.is_empty();
    let mut survivors = old_left;
    for member in new_left {
        if !survivors.iter().any(|one| one.disk == member.disk) {
            survivors.push(member);
        }
    }
    if survivors.is_empty() {
        // As a last resort, use replicas that have lost their vote. Each rejoins as a new replica, with the data that it has.
        for member in old.iter().chain(new).filter(is_there) {
            if !survivors.iter().any(|one| one.disk == member.disk) {
                survivors.push(Member {
                    disk: member.disk,
                    joined: joins_with_own_data(version),
                });
            }
        }
    }

    survivors.truncate(SURVIVORS_MAX);
    match survivors.len() {
        0 => (Fate::Empty, None),
        count if is_new => (Fate::Newcomers(count), Some(Members::Stable(survivors))),
        count => (Fate::Survivors(count), Some(Members::Stable(survivors))),
    }
}

/// Returns the members of a coded partition, after each old member that satisfies `has_ended` has rejoined as a new replica. It
/// keeps its slot and its data.
fn renewed(
    old: &[Member],
    new: &[Member],
    version: u64,
    has_ended: impl Fn(&Member) -> bool,
) -> Members {
    let renew = |member: &Member| {
        if old.iter().any(|it| it.disk == member.disk && has_ended(it)) {
            Member {
                joined: joins_with_own_data(version),
                ..*member
            }
        } else {
            *member
        }
    };
    let [old, new] = [old, new].map(|set| set.iter().map(renew).collect::<Vec<_>>());
    if new.is_empty() || new == old {
        Members::Stable(old)
    } else {
        Members::Joint { old, new }
    }
}

/// Gives rows without survivors new, empty members, placed according to the tables. A storage class that has lost every disk in
/// its zones gets disks elsewhere: it must not keep the rest of the cluster from recovering.
fn fill(next: &mut Layout, empty: &[usize]) -> Result<(), LayoutError> {
    if empty.is_empty() {
        return Ok(());
    }

    let mut tables = next.clone();
    for (class, section) in tables.classes.iter_mut().zip(next.sections().skip(1)) {
        if section.layout.weighted_disks() == 0 {
            class.rule.zones.clear();
        }
    }
    let wanted = desired_rows(&tables);

    for at in empty {
        let mut members: Vec<Member> = wanted[*at]
            .iter()
            .filter(|disk| {
                let entry = next.disks.get(usize::from(**disk));
                entry.is_some_and(|entry| next.weight_bytes(entry) > 0)
            })
            .map(|disk| Member {
                disk: *disk,
                joined: joins_empty(next.version),
            })
            .collect();
        members.sort_by_key(|member| Reverse(member.disk));
        if members.is_empty() {
            return Err(
                "no disk is left for partitions without a survivor: give a disk a weight first"
                    .into(),
            );
        }
        next.rows[*at] = Row {
            epoch: Epoch(next.version),
            members: Members::Stable(members),
        };
    }
    Ok(())
}

#[cfg(test)]
#[path = "recover_tests.rs"]
mod tests;
