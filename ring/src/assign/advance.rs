//! Starts the next moves of partitions, towards the placement that the layout's weights and zones call for.
//!
//! A moving partition has an old and a new set of members, and its row in the layout is `Joint`. A disk that is in both sets
//! keeps its `Member::joined`, so it remains the same replica.
//!
//! Every write that succeeds during a move is on a majority of the old members, so no such write depends on the new members. They
//! can therefore be replaced at any time. That is like reverting the move and starting another, but takes only one layout
//! version.
//!
//! Only a limited number of partitions move at a time. Moves start in this order:
//!
//! 1. Repairs, which replace a member that is marked out or has lost its state. The most endangered partitions go first.
//! 2. An operator's changes: the number of replicas, drained disks and failure domains.
//! 3. Balancing.
//!
//! A move starts only if its partition fits on the new disk. A move that cannot advance is reverted.

use super::desired::{Restrictions, desired_rows_under, is_out};
use super::room::{Fit, Obstacles, Room, added_disks};
use super::settle::joined_moves;
use super::{Move, is_receiving, partition};
use crate::id::{Epoch, NodeId, PartitionId};
use crate::layout::{Layout, Member, Members, Row};
use crate::quorum::Replica;
use crate::section::Coding;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// The limits on the moves that one call of [`advance`] starts.
#[derive(Clone, Copy, Debug)]
pub struct Limits<'a> {
    /// The maximum number of partitions that move at a time. Stalled moves do not count.
    pub joint_max: usize,
    /// Whether to start moves other than repairs.
    pub balances: bool,
    /// Replicas that have lost their state of a partition, although their disk is still in service. Entries that are no longer
    /// members of the partition are ignored.
    pub lost: &'a [(PartitionId, Replica)],
    /// Nodes that do not answer at present. Nothing new is placed on them.
    pub silent: &'a [NodeId],
}

/// Why a partition moves. Moves start in the order of these variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// A move that is already under way gets another destination. This starts no additional move, so `Limits::joint_max` does not
    /// restrict it.
    Redirect,
    /// A lost member is replaced. The number is how many more members the partition could lose, so the most urgent sorts first.
    Repair(usize),
    Requested,
    Balance,
}

/// Returns the next layout, in which more partitions move, and the replicas to create. Returns `None` if no move can start now.
/// Assumes that every disk has room.
pub fn advance(layout: &Layout, limits: &Limits<'_>) -> Option<(Layout, Vec<Move>)> {
    advance_around(layout, limits, &Obstacles::default())
}

/// Like [`advance`], but takes account of `obstacles`, such as full disks and earlier failed moves.
pub fn advance_around(
    layout: &Layout,
    limits: &Limits<'_>,
    obstacles: &Obstacles,
) -> Option<(Layout, Vec<Move>)> {
    let stepper = Stepper::new(layout, limits, obstacles);
    let wanted = desired_rows_under(layout, &stepper);

    // Collect each partition's possible next step. Also count the running moves that count against `limits.joint_max`.
    let mut steps: Vec<(Priority, usize, Members)> = Vec::new();
    let mut under_way = 0;
    for (number, (row, wanted)) in layout.rows.iter().zip(&wanted).enumerate() {
        match &row.members {
            Members::Joint { old, new } => {
                if stepper.spare(number, old).is_none() {
                    continue;
                }
                let repaired = stepper.repaired(number, old, new, wanted);
                let repaired = repaired.filter(|_| !stepper.is_retrying(number, old, new));
                // A move is stuck if it was reported as stuck, or if one of its destinations is lost and no other disk can take
                // over. Stuck moves do not count against the limit.
                let is_stuck = (repaired.is_none() && stepper.has_lost_newcomer(number, old, new))
                    || obstacles.failed_moves.is_stuck(partition(number), row);
                let waits = stepper.waits(old, new) || stepper.is_class_silent(number, old);
                under_way +=
                    usize::from(!is_stuck && !waits && stepper.counts_against_limit(number));
                steps.extend(repaired.map(|members| (Priority::Redirect, number, members)));
            }
            Members::Stable(members) => {
                if let Some((priority, next)) = stepper.step(number, members, wanted) {
                    steps.push((priority, number, next));
                }
            }
        }
    }
    steps.sort_by_key(|(priority, number, _)| (*priority, *number));

    // Start the most urgent steps, as far as the limit and the disks' space allow.
    let mut next = layout.clone();
    next.version = stepper.version.0;
    let mut moves = Vec::new();
    let mut places = limits.joint_max.saturating_sub(under_way);
    let mut room = stepper.room.clone();
    for (priority, number, members) in steps {
        let counts_against_limit =
            priority != Priority::Redirect && stepper.counts_against_limit(number);
        if counts_against_limit && places == 0 {
            continue;
        }
        let row = &layout.rows[number];
        let before = match &row.members {
            Members::Stable(members) => members.clone(),
            Members::Joint { old, new } => [&old[..], new].concat(),
        };
        let added = || added_disks(&before, members_of(&members));
        // Skip this move if the moves started earlier in this loop took the disk space that it needs. The next call may find
        // another disk.
        if added().any(|disk| room.fit(number, disk) != stepper.room.fit(number, disk)) {
            continue;
        }
        added().for_each(|disk| room.commit(number, disk));
        places -= usize::from(counts_against_limit);
        joined_moves(layout, number, &before, members_of(&members), &mut moves);
        next.rows[number] = at_epoch(next.version, members);
    }
    next.assert_epochs_follow(layout);
    (next.rows != layout.rows).then_some((next, moves))
}

/// Returns the next layout, with stuck moves reverted, or `None` if there is no move to revert. [`advance_around`] can then
/// restart those moves towards other disks.
///
/// A stuck move is kept if too few of the partition's old members are reachable. Reverting would not help, because another
/// destination could not copy from those members either. It could also do harm: if the old members are lost for good,
/// `unsafe-recover` needs whatever the present destination has copied.
pub fn give_way(layout: &Layout, limits: &Limits<'_>, obstacles: &Obstacles) -> Option<Layout> {
    let stepper = Stepper::new(layout, limits, obstacles);
    let mut next: Option<Layout> = None;
    for (number, row) in layout.rows.iter().enumerate() {
        let Members::Joint { old, new } = &row.members else {
            continue;
        };
        let has_newcomer = new.iter().any(|member| !old.contains(member));
        let is_stuck = has_newcomer && obstacles.failed_moves.is_stuck(partition(number), row);
        if is_stuck && stepper.has_sources(number, old) {
            let next = next.get_or_insert_with(|| layout.clone());
            next.version = stepper.version.0;
            next.rows[number] = at_epoch(next.version, Members::Stable(old.clone()));
        }
    }
    next.inspect(|next| next.assert_epochs_follow(layout))
}

fn at_epoch(version: u64, members: Members) -> Row {
    Row {
        epoch: Epoch(version),
        members,
    }
}

fn members_of(members: &Members) -> &[Member] {
    match members {
        Members::Stable(members) | Members::Joint { new: members, .. } => members,
    }
}

struct Stepper<'a> {
    layout: &'a Layout,
    version: Epoch,
    obstacles: &'a Obstacles,
    /// The space on each disk before any new move starts.
    room: Room<'a>,
    lost: BTreeSet<(usize, Replica)>,
    is_silent: Vec<bool>,
    may_balance: bool,
    /// The erasure code and required fault tolerance of each pool, indexed by pool id.
    codings: Vec<Coding>,
}

impl Restrictions for Stepper<'_> {
    fn avoids(&self, disk: u16) -> bool {
        self.is_silent[usize::from(disk)] || !self.room.is_open(disk) || self.is_overdue(disk)
    }

    fn fit(&self, row: usize, disk: u16) -> Option<Fit> {
        self.room.fit(row, disk)
    }

    /// Whether `member` must be replaced by another disk. That is the case if its disk has been absent for too long, or if the
    /// disk lost the partition's data and then stalled while fetching it again.
    fn evicts(&self, row: usize, member: &Member) -> bool {
        (self.has_stalled(row, member) && self.has_lost(row, member))
            || self
                .obstacles
                .is_overdue(self.layout, partition(row), member)
    }
}

impl<'a> Stepper<'a> {
    fn new(layout: &'a Layout, limits: &Limits<'_>, obstacles: &'a Obstacles) -> Self {
        let silent: BTreeSet<NodeId> = limits.silent.iter().copied().collect();
        let is_silent: Vec<bool> = layout
            .disks
            .iter()
            .map(|disk| {
                let node = layout.nodes.get(usize::from(disk.node));
                node.is_none_or(|node| silent.contains(&node.id))
            })
            .collect();

        let lost = limits
            .lost
            .iter()
            .filter_map(|(partition, replica)| Some((usize::try_from(partition.0).ok()?, *replica)))
            .collect();
        Self {
            layout,
            version: Epoch(layout.version.saturating_add(1)),
            obstacles,
            room: Room::new(layout, obstacles),
            lost,
            is_silent,
            may_balance: limits.balances && !layout.is_balancing_paused,
            codings: layout
                .pools
                .iter()
                .map(|pool| layout.coding(pool))
                .collect(),
        }
    }

    fn has_lost(&self, row: usize, member: &Member) -> bool {
        let entry = self.layout.disks.get(usize::from(member.disk));
        if entry.is_some_and(|entry| member.joined <= entry.given_up) {
            return true;
        }
        let Some(entry) = self.layout.disks.get(usize::from(member.disk)) else {
            return true;
        };
        let replica = Replica {
            disk: entry.id,
            joined: member.joined,
        };
        self.lost.contains(&(row, replica))
    }

    /// Whether a member is no longer usable.
    fn is_gone(&self, row: usize, member: &Member) -> bool {
        is_out(self.layout, member.disk)
            || self.has_lost(row, member)
            || self
                .obstacles
                .is_overdue(self.layout, partition(row), member)
    }

    fn is_overdue(&self, disk: u16) -> bool {
        let entry = self.layout.disks.get(usize::from(disk));
        entry.is_some_and(|entry| self.obstacles.overdue.contains(&entry.id))
    }

    /// Whether a recent transfer of partition number `row` to this member's disk stalled.
    fn has_stalled(&self, row: usize, member: &Member) -> bool {
        let stalled = &self.obstacles.failed_moves.stalled;
        let disk = self.layout.disks.get(usize::from(member.disk));
        disk.is_some_and(|disk| stalled.contains(&(partition(row), disk.id)))
    }

    /// Whether the move from `old` to `new` retries a destination disk on which this partition stalled before.
    ///
    /// While such a move runs, the caller adds no second destination to it, even to replace a lost member. A move can only be
    /// reverted as a whole. So if the first disk stalled again, the transfer to the second would be wasted too.
    fn is_retrying(&self, row: usize, old: &[Member], new: &[Member]) -> bool {
        let mut coming = new.iter().filter(|member| !old.contains(member));
        coming.any(|member| self.has_stalled(row, member) && !self.is_gone(row, member))
    }

    /// Whether a partition's move counts against [`Limits::joint_max`], the limit on concurrent moves.
    ///
    /// The move does not count if a transfer of this partition stalled recently. Such a move is likely to stall again. If it
    /// counted, a few stalled moves could use up the limit, and no healthy move could start.
    fn counts_against_limit(&self, row: usize) -> bool {
        !self.obstacles.failed_moves.has_stalled(partition(row))
    }

    /// Whether enough members of `set` are usable and reachable for a new member to copy the partition from them.
    fn has_sources(&self, row: usize, set: &[Member]) -> bool {
        let serves = |it: &&Member| !self.is_gone(row, it) && !self.is_silent(it);
        set.iter().filter(serves).count() >= self.layout.sources_min(partition(row), set)
    }

    fn is_silent(&self, member: &Member) -> bool {
        self.is_silent.get(usize::from(member.disk)) != Some(&false)
    }

    /// Returns how many more members `set` could lose and still have enough to rebuild the partition from. Returns `None` if it
    /// already has too few, in which case only `unsafe-recover` helps.
    fn spare(&self, row: usize, set: &[Member]) -> Option<usize> {
        let left = set.iter().filter(|member| !self.is_gone(row, member));
        left.count()
            .checked_sub(self.layout.sources_min(partition(row), set))
    }

    fn coding(&self, row: usize) -> Option<Coding> {
        let pool = self.layout.pool_of(partition(row))?;
        self.codings.get(usize::from(pool.id.0)).copied()
    }

    /// Whether the move from `old` to `new` has to wait, because the node of a destination disk is unreachable or not in service.
    fn waits(&self, old: &[Member], new: &[Member]) -> bool {
        let coming = new.iter().filter(|member| !old.contains(member));
        coming
            .into_iter()
            .any(|member| self.is_silent(member) || !self.receives(member))
    }

    /// Whether partition number `row` cannot move because too few of its members are reachable. Applies only to the partitions of
    /// storage classes and erasure-coded pools.
    ///
    /// Such a move must not count against the limit on concurrent moves. Suppose that a class has one replica, and a node becomes
    /// unreachable. The moves away from that node have nothing to copy from, so they cannot finish. If they counted, they could
    /// use up the limit, and no repair could start.
    fn is_class_silent(&self, row: usize, members: &[Member]) -> bool {
        let standard = usize::try_from(self.layout.standard_partitions()).unwrap_or(usize::MAX);
        let answering = members.iter().filter(|member| !self.is_silent(member));
        row >= standard && answering.count() < self.layout.sources_min(partition(row), members)
    }

    fn has_lost_newcomer(&self, row: usize, old: &[Member], new: &[Member]) -> bool {
        let mut coming = new.iter().filter(|member| !old.contains(member));
        coming.any(|member| self.is_gone(row, member))
    }

    fn receives(&self, member: &Member) -> bool {
        let entry = self.layout.disks.get(usize::from(member.disk));
        entry.is_some_and(|entry| is_receiving(self.layout, entry))
    }

    /// Returns the next move, if any, for a partition that is not moving now. `present` lists its members, and `wanted` the disks
    /// that should hold it.
    fn step(&self, row: usize, present: &[Member], wanted: &[u16]) -> Option<(Priority, Members)> {
        if present.iter().any(|member| self.is_gone(row, member)) {
            let spare = self.spare(row, present)?;
            if let Some(members) = self.repaired(row, present, present, wanted) {
                return Some((Priority::Repair(spare), members));
            }
        }

        if !self.may_balance || self.is_class_silent(row, present) {
            return None;
        }
        let new = if wanted.len() == present.len() {
            self.swapped(row, present, wanted)?
        } else {
            self.resized(present, wanted)
        };

        // Do not start the move if a member that would stay is unreachable: the partition is already one member short.
        let stays = new.iter().filter(|member| present.contains(member));
        if stays.into_iter().any(|member| self.is_silent(member)) {
            return None;
        }

        let leaves_drained_disk = present
            .iter()
            .any(|member| !new.contains(member) && self.weight(member) == 0);
        let is_requested = wanted.len() != present.len()
            || leaves_drained_disk
            || self.closeness(&new) < self.closeness(present);
        let priority = if is_requested {
            Priority::Requested
        } else {
            Priority::Balance
        };
        let old = present.to_vec();
        Some((priority, Members::Joint { old, new }))
    }

    fn weight(&self, member: &Member) -> u64 {
        let entry = self.layout.disks.get(usize::from(member.disk));
        entry.map_or(0, |entry| self.layout.weight_bytes(entry))
    }

    /// Returns the `Member` with which `disk` joins the partition. If `old` has a usable entry for that disk, the entry is
    /// reused. Otherwise the disk joins as a new replica.
    fn member_on(&self, row: usize, disk: u16, old: &[Member]) -> Member {
        let same = old.iter().find(|member| member.disk == disk);
        let usable = same.filter(|member| !self.is_gone(row, member));
        usable.copied().unwrap_or(self.newcomer(disk))
    }

    const fn newcomer(&self, disk: u16) -> Member {
        Member {
            disk,
            joined: self.version,
        }
    }

    /// Returns the disks of `wanted` that are not in `present`, in order.
    fn additions<'b>(present: &'b [Member], wanted: &'b [u16]) -> impl Iterator<Item = u16> + 'b {
        let has = |disk: u16| present.iter().any(|member| member.disk == disk);
        wanted.iter().copied().filter(move |disk| !has(*disk))
    }

    /// Returns the partition's membership with its unusable members replaced, or just removed if it has more replicas than it
    /// needs. Usable members stay. Returns `None` if all members are usable, or if there is no replacement.
    ///
    /// For a moving partition, `old` lists the members from before the move and `present` the members that it is moving to.
    /// Otherwise both list the current members.
    fn repaired(
        &self,
        row: usize,
        old: &[Member],
        present: &[Member],
        wanted: &[u16],
    ) -> Option<Members> {
        let new = match self.coding(row) {
            Some(coding) => self.refilled_slots(row, coding, old, present, wanted),
            None => self.refilled_replicas(row, old, present, wanted),
        };

        if new == present || new.is_empty() {
            return None;
        }
        let is_back = new.len() == old.len() && new.iter().all(|member| old.contains(member));
        Some(if is_back {
            Members::Stable(old.to_vec())
        } else {
            Members::Joint {
                old: old.to_vec(),
                new,
            }
        })
    }

    fn refilled_replicas(
        &self,
        row: usize,
        old: &[Member],
        present: &[Member],
        wanted: &[u16],
    ) -> Vec<Member> {
        let replicas = usize::from(self.layout.replicas_wanted(partition(row)));
        let mut surplus = present.len().saturating_sub(replicas);
        let mut additions = Self::additions(present, wanted);
        let mut new = Vec::with_capacity(present.len());

        for member in present {
            if !self.is_gone(row, member) {
                new.push(*member);
                continue;
            }
            let may_rejoin = self.may_rejoin(member);
            if may_rejoin && wanted.contains(&member.disk) {
                // The disk has lost its replica, so it rejoins as a new, empty one. Do not reuse the disk's entry in `old`,
                // because that entry stands for the lost replica.
                new.push(self.newcomer(member.disk));
            } else if surplus > 0 {
                surplus -= 1;
            } else if let Some(disk) = additions.next() {
                new.push(self.member_on(row, disk, old));
            } else if may_rejoin {
                new.push(self.newcomer(member.disk));
            } else {
                new.push(*member);
            }
        }
        new
    }

    /// Returns the members of an erasure-coded partition, after replacing the unusable members. A replacement takes the same
    /// position (slot) in the list. It is skipped if it would put too many fragments on one node or in one zone.
    fn refilled_slots(
        &self,
        row: usize,
        coding: Coding,
        old: &[Member],
        present: &[Member],
        wanted: &[u16],
    ) -> Vec<Member> {
        let mut new = present.to_vec();
        for (slot, member) in present.iter().enumerate() {
            if !self.is_gone(row, member) {
                continue;
            }

            let rejoined = self.may_rejoin(member).then(|| self.newcomer(member.disk));
            let is_in_other_slot = |disk: u16| {
                [old, &new]
                    .iter()
                    .any(|set| set[slot].disk != disk && set.iter().any(|it| it.disk == disk))
            };
            let others = Self::additions(present, wanted).filter(|disk| !is_in_other_slot(*disk));
            let mut choices = rejoined
                .filter(|it| wanted.contains(&it.disk))
                .into_iter()
                .chain(others.map(|disk| self.member_on(row, disk, old)))
                .chain(rejoined)
                .chain([old[slot]]);

            let choice = choices.find(|choice| {
                let mut trial = new.clone();
                trial[slot] = *choice;
                coding.allows_move(self.layout, old, &trial)
            });
            drop(choices);
            new[slot] = choice.unwrap_or(*member);
        }
        new
    }

    fn may_rejoin(&self, member: &Member) -> bool {
        !is_out(self.layout, member.disk)
            && !self.is_silent(member)
            && !self.is_overdue(member.disk)
    }

    /// Returns `present`, grown or shrunk to the length of `wanted`. This applies a change in the number of replicas.
    fn resized(&self, present: &[Member], wanted: &[u16]) -> Vec<Member> {
        let mut new = present.to_vec();
        if wanted.len() > present.len() {
            let missing = wanted.len() - present.len();
            let added = Self::additions(present, wanted).take(missing);
            new.extend(added.map(|disk| self.newcomer(disk)));
        }
        while new.len() > wanted.len() {
            let unwanted = |member: &Member| !wanted.contains(&member.disk);
            let at = new.iter().rposition(unwanted).unwrap_or(new.len() - 1);
            new.remove(at);
        }
        new
    }

    /// Returns `present` with one member replaced by a disk from `wanted`, or `None` if no such swap is possible. Picks the swap
    /// that spreads the members best over nodes and zones.
    fn swapped(&self, row: usize, present: &[Member], wanted: &[u16]) -> Option<Vec<Member>> {
        let added: Vec<u16> = Self::additions(present, wanted).collect();
        let leaving = |member: &Member| !wanted.contains(&member.disk);
        let mut best: Option<(usize, Vec<Member>)> = None;
        for (slot, _) in present.iter().enumerate().filter(|(_, m)| leaving(m)) {
            for disk in &added {
                let mut new = present.to_vec();
                new[slot] = self.newcomer(*disk);
                if self
                    .coding(row)
                    .is_some_and(|it| !it.allows_move(self.layout, present, &new))
                {
                    continue;
                }
                let closeness = self.closeness(&new);
                if best.as_ref().is_none_or(|(least, _)| closeness < *least) {
                    best = Some((closeness, new));
                }
            }
        }
        best.map(|(_, new)| new)
    }

    /// Scores how badly `members` are spread: 1 for each pair in the same zone, plus 100 for each pair on the same node.
    fn closeness(&self, members: &[Member]) -> usize {
        let places: Vec<_> = members
            .iter()
            .map(|it| self.layout.domains_of(it))
            .collect();
        let pairs = places
            .iter()
            .enumerate()
            .flat_map(|(index, a)| places[index + 1..].iter().map(move |b| (a, b)));
        pairs
            .map(|((node, zone), (other_node, other_zone))| {
                usize::from(zone == other_zone) + 100 * usize::from(node == other_node)
            })
            .sum()
    }
}
