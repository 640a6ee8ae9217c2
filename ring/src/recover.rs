//! How `unsafe-recover` transforms a layout (docs/internals/design/layout.md). An operator runs this *recovery* after a majority
//! is lost. It begins a new *era*, in which the surviving replicas continue with the data they have.
//!
//! Only an operator decides that something is lost; this module never does. Partitions that still have a majority stay as they
//! are, and ordinary moves replace their lost members. A partition without a majority continues with at most two survivors, so
//! that every quorum includes all of them. Reads then see what either one holds, and settle differences as usual. A partition
//! with no survivors starts empty. If some members are merely damaged, all copies are merged instead ([`crate::salvage`]).
//!
//! An erasure-coded partition keeps all its surviving disks in their positions, however few there are. Ordinary moves replace the
//! others.
//!
//! Layout versions jump ahead in each era, beyond any that the lost nodes could have reached on their own. So comparing versions,
//! or partitions' epochs, is enough to tell older from newer, even across eras.

mod checks;

pub use checks::{check_has_work, disk_obstacles, merge_obstacles, node_obstacles, plan};

use crate::assign::desired_rows;
use crate::control::ControlSets;
use crate::id::{DiskId, Epoch, Era, NodeId, PartitionId};
use crate::layout::{DiskStanding, Layout, LayoutError, Member, Members, NodeStanding, Row};
use crate::level::Level;
use crate::pool::PoolState;
use crate::quorum::{Replica, Verdict, majority};
use crate::restore::merges;
use crate::salvage;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// The number of layout versions reserved for each era. Every run of `unsafe-recover` begins a new era, at a multiple of this
/// number.
const VERSIONS_OF_AN_ERA: u64 = 1_000_000_000;
/// The maximum number of surviving members that `unsafe-recover` keeps in a partition that lost its majority.
///
/// With two members, a majority needs both. So a read finds data even if only one survivor has it.
const SURVIVORS_MAX: usize = 2;

/// Returns the first layout version of `era`. A cluster starts in era 0, and each `unsafe-recover` begins a higher one.
pub fn first_version(era: Era) -> u64 {
    match era.0 {
        0 => 1,
        era => u64::from(era) * VERSIONS_OF_AN_ERA,
    }
}

/// Whether a partition's members were last changed by the run of `unsafe-recover` that began `era`.
///
/// A restore from backups also begins an era, but does not count here. Restored members merge the data of all backups instead.
pub fn is_recovered(era: Era, row: &Row) -> bool {
    let is_merged = row.deciders().iter().any(|it| merges(it.joined));
    era > Era(0) && row.epoch == Epoch(first_version(era)) && !is_merged
}

/// Whether a replica that has never voted may start without first copying the partition from the other members.
///
/// Only a replica that `unsafe-recover` appointed as a voter may do so. An ordinary move makes a replica a voter only after it
/// has copied. So a voter that has not started yet must have been appointed.
///
/// That still holds if a move or a second recovery has begun since, because neither can proceed without this replica's vote.
pub fn may_begin_alone(layout: &Layout, row: &Row, replica: Replica) -> bool {
    // Round the partition's epoch down to the version that the preceding `unsafe-recover` created. This is 0 if there was none.
    let first = Epoch(row.epoch.0 - row.epoch.0 % VERSIONS_OF_AN_ERA);
    let is_this = |member: &Member| {
        let entry = layout.disks.get(usize::from(member.disk));
        // Exclude a replica whose data is no longer trusted. Its disk may have been rolled back to a backup, and have forgotten
        // that it voted.
        member.joined == replica.joined
            && entry.is_some_and(|entry| entry.id == replica.disk && member.joined > entry.given_up)
    };
    let is_placed = first > Epoch(0) && replica.joined <= first;
    is_placed && !merges(replica.joined) && row.deciders().iter().any(is_this)
}

/// Returns the value of `Member::joined` that tells a member to start empty. `version` is the layout version that the recovery
/// creates.
const fn joins_empty(version: u64) -> Epoch {
    Epoch(version)
}

/// Returns a special value for `Member::joined`. It tells a disk that was barred from voting to rejoin with the data that it has.
///
/// `version` is the layout version that the recovery creates. A recovery skips many version numbers, so `version - 1` cannot be
/// mistaken for an ordinary join.
const fn joins_with_own_data(version: u64) -> Epoch {
    Epoch(version - 1)
}

/// Whether `joined` marks a member that `unsafe-recover` added to a partition with no surviving replica. Such a member has
/// nothing to copy, and starts empty.
pub fn begins_empty(joined: Epoch) -> bool {
    joined > Epoch(0) && joined.0.is_multiple_of(VERSIONS_OF_AN_ERA)
}

/// Whether `unsafe-recover` has declared this member's disk permanently lost.
pub(crate) fn is_given_up(layout: &Layout, member: &Member) -> bool {
    let disk = layout.disks.get(usize::from(member.disk));
    disk.is_some_and(crate::layout::DiskEntry::is_given_up)
}

/// The nodes and disks that an operator declares permanently lost in `unsafe-recover`, and what the others report.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Loss {
    /// Nodes, with all their disks.
    pub nodes: BTreeSet<NodeId>,
    /// Single disks.
    pub disks: BTreeSet<DiskId>,
    /// Replicas that may no longer vote because they lost state (docs/internals/design/moves.md). A recovery uses their data only
    /// if the partition cannot continue without them.
    pub unwell: BTreeSet<(PartitionId, Replica)>,
    /// Disks that work. A recovery takes those that are out back in, unless an earlier recovery gave them up.
    pub serving: BTreeSet<DiskId>,
    /// When each disk last joined each partition, by its own account. Only a salvage needs this.
    pub joined: BTreeMap<DiskId, Vec<Epoch>>,
    /// When the operator declares the loss. The deletion hold dates from then.
    pub declared_ms: u64,
}

/// What the surviving nodes report about their ability to vote on layout changes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Deciders {
    /// Nodes that cannot vote, because they have lost their Paxos state or have already agreed to a run of `unsafe-recover`.
    pub aside: BTreeSet<NodeId>,
    /// The sets of voters named by unfinished layout proposals. No layout change can succeed without a majority of each set.
    ///
    /// A proposal is unfinished if some node has accepted it, but it is not known to be chosen.
    pub awaited: Vec<Vec<NodeId>>,
}

/// What a recovery does with a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// Enough members survive: a majority, or k with a k+m erasure code. Ordinary repair replaces the lost ones.
    Untouched,
    /// The partition's move is reverted. The new members have lost their majority, but the old members still have theirs.
    TurnedBack,
    /// The partition lost its majority, and continues with this number of surviving replicas. A write is lost if none of the
    /// survivors has it. A new member that a move was filling may continue too, but does not count: it may have copied nothing.
    Survivors(usize),
    /// The partition was moving, and lost all its old members. It continues with new members that had not finished copying, and
    /// the field counts those members.
    ///
    /// Any data that was not copied yet is lost. That may be the whole partition.
    Newcomers(usize),
    /// Too few members are intact, so the partition continues with what the damaged members hold too. A write is lost if no
    /// remaining member can read it.
    Salvaged,
    /// No replica is left: the partition starts empty.
    Empty,
    /// The partition is erasure-coded, and only this number of members survives: too few to decode a chunk. A chunk is lost
    /// unless a survivor stores it whole.
    Fragments(usize),
}

impl Fate {
    /// Whether the partition may lose acknowledged writes.
    pub const fn may_lose(self) -> bool {
        !matches!(self, Self::Untouched | Self::TurnedBack)
    }
}

/// The planned result of `unsafe-recover`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovery {
    /// The layout with which the cluster continues.
    pub layout: Layout,
    /// What becomes of each partition.
    pub fates: Vec<Fate>,
}

impl Loss {
    /// Whether `node` is among the lost nodes.
    pub fn takes_node(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    pub(crate) fn takes_disk(&self, layout: &Layout, disk: u16) -> bool {
        let Some(entry) = layout.disks.get(usize::from(disk)) else {
            return true;
        };
        let node = layout.nodes.get(usize::from(entry.node));
        let may_return = self.serving.contains(&entry.id) && !begins_empty(entry.given_up);
        self.disks.contains(&entry.id)
            || (entry.standing == DiskStanding::Out && !may_return)
            || node.is_none_or(|node| self.nodes.contains(&node.id))
    }

    /// Whether a member may no longer vote: its node reports so, or the layout has given the replica up. The layout does that, for
    /// example, after a disk is rolled back to a backup.
    pub(crate) fn has_ended(
        &self,
        layout: &Layout,
        partition: PartitionId,
        member: &Member,
    ) -> bool {
        let entry = layout.disks.get(usize::from(member.disk));
        entry.is_none_or(|entry| {
            let replica = Replica {
                disk: entry.id,
                joined: member.joined,
            };
            member.joined <= entry.given_up || self.unwell.contains(&(partition, replica))
        })
    }

    /// Whether the layout can still be changed by a normal vote after this loss.
    ///
    /// A vote involves several sets of nodes: the layout's control sets, and those in `deciders.awaited`. In each set, a majority
    /// must survive and be able to vote.
    pub fn leaves_control(&self, layout: &Layout, deciders: &Deciders) -> bool {
        let mut sets = ControlSets::of(layout);
        for set in &deciders.awaited {
            sets.add(set.clone(), majority(set.len()));
        }
        let is_gone = |node| self.takes_node(node) || deciders.aside.contains(&node);
        sets.verdict(|node| !is_gone(node), is_gone) == Verdict::Reached
    }
}

/// Suggests a new control set from the nodes that remain after `loss`. The control set is the nodes that vote on layout changes.
///
/// The new set has the size of the previous set, if possible. Previous members are picked first, and then nodes in zones that are
/// not covered yet.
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

/// Computes the layout with which the cluster continues without the nodes and disks in `loss`. The result is the first layout of
/// `era`.
///
/// `control` replaces the control set: the nodes that vote on layout changes. Pass `None` if that set still has its majority.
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
    // An older store that has lost its control set has no other way to be raised.
    next.level = next.level.max(Level::OLDEST);
    next.hold_deletions(loss.declared_ms);
    // Resume balancing. The recovery may leave partitions with too few members. Adding members does not count as a repair, so it
    // would not happen while balancing is paused.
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
        } else {
            disk.standing = DiskStanding::In;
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
            // Let the surviving disks vote even if they were rolled back to a backup. A rollback is detected at startup by
            // checking `disk.boot`, so clear that field.
            Fate::Survivors(_) | Fate::Newcomers(_) | Fate::Fragments(_) => {
                for member in row.holders().filter(|it| !loss.takes_disk(layout, it.disk)) {
                    if let Some(disk) = next.disks.get_mut(usize::from(member.disk)) {
                        disk.boot = None;
                    }
                }
            }
            Fate::Untouched | Fate::TurnedBack | Fate::Salvaged => {}
        }
        fates.push(fate);
    }
    // Without a control set, the operator could not have given a disk a weight first.
    if control.is_some() && !empty.is_empty() && next.weighted_disks() == 0 {
        let disks = next.disks.iter_mut();
        for disk in disks.filter(|it| it.standing == DiskStanding::In) {
            disk.capacity_bytes = disk.size_bytes;
        }
    }
    fill(&mut next, &empty)?;

    // Stop sending new chunks to erasure-coded pools for which too few disks remain, so that writes can succeed.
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
    let partition = PartitionId(u32::try_from(at).unwrap_or(u32::MAX));
    let is_unwell = |member: &Member| loss.has_ended(layout, partition, member);
    let is_there = |member: &&Member| !loss.takes_disk(layout, member.disk);
    let left = |set: &[Member]| -> Vec<Member> {
        let left = set.iter().filter(is_there).filter(|one| !is_unwell(one));
        left.copied().collect()
    };

    let (old, new) = members.sets();
    let old_left = left(old);
    let new_left = left(new);
    if layout.pool_of(partition).is_some() {
        if old_left.len() >= layout.sources_min(partition, old) {
            return (Fate::Untouched, None);
        }
        let members = renewed(old, new, version, |it| is_there(&it) && is_unwell(it));
        let readable = old
            .iter()
            .filter(|it| salvage::is_readable(layout, loss, it));
        return match readable.count() >= layout.sources_min(partition, old) {
            true => (Fate::Salvaged, Some(members)),
            false => (Fate::Fragments(old_left.len()), Some(members)),
        };
    }
    if salvage::is_stranded(layout, loss, partition) {
        let members = salvage::members(layout, loss, partition, version);
        return (Fate::Salvaged, Some(Members::Stable(members)));
    }

    let has_old = old_left.len() >= majority(old.len());
    let has_new = new.is_empty() || new_left.len() >= majority(new.len());
    if has_old {
        return match has_new {
            true => (Fate::Untouched, None),
            // Reverting loses nothing: every write that succeeded during the move is also on a majority of the old members.
            false => (Fate::TurnedBack, Some(Members::Stable(old.to_vec()))),
        };
    }

    // The old members have lost their majority. Stop any move, and continue with survivors from both the old and the new members.
    //
    // This is necessary even if the new members still have a majority. A write made during the move may survive only on new
    // members. Continuing the move would miss that write, because a move copies only from the old members. Aborting it would
    // discard the new members' data.
    let mut complete = old_left.len();
    let mut survivors = old_left;
    for member in new_left {
        if !survivors.iter().any(|one| one.disk == member.disk) {
            survivors.push(member);
        }
    }
    if survivors.is_empty() {
        // As a last resort, use replicas that were barred from voting because they lost state. Each rejoins as a new replica,
        // with the data that it has.
        for member in old.iter().chain(new).filter(is_there) {
            if !survivors.iter().any(|one| one.disk == member.disk) {
                survivors.push(Member {
                    disk: member.disk,
                    joined: joins_with_own_data(version),
                });
            }
        }
        complete = old.iter().filter(is_there).count();
    }

    survivors.truncate(SURVIVORS_MAX);
    let fate = match (survivors.len(), complete) {
        (0, _) => return (Fate::Empty, None),
        (count, 0) => Fate::Newcomers(count),
        (count, _) => Fate::Survivors(complete.min(count)),
    };
    (fate, Some(Members::Stable(survivors)))
}

/// Returns the members of an erasure-coded partition after a recovery. Each old member for which `has_ended` is true rejoins as a
/// new replica, so that it may vote again. It keeps its position and its data.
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

/// Assigns new, empty members to the partitions in `empty`, which have no survivors. Placement follows the usual weights and
/// zones. But a storage class that has lost every disk in its zones gets disks elsewhere, so that it does not block the whole
/// recovery.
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
mod tests;
