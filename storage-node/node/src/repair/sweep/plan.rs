//! Decides what a disk compares in a sweep, and with which other disks. No I/O.
//!
//! In each partition, a disk compares itself with the next member in the layout, so the comparisons form a ring. Every difference
//! is then found by some member. If one of three disks is down, the other two still compare.
//!
//! Equal replicas need no comparison until one of them changes. So partitions are grouped into [stripes](stripe_of), and each
//! disk counts its changes to each stripe. Once two disks agree on a stripe, sweeps skip it until either disk's count changes.

use crate::replica::PoolSlot;
use ringfort_ring::control::place;
use ringfort_ring::id::{BootId, DiskId, Epoch, Era, PartitionId};
use ringfort_ring::layout::{Layout, Member, Row};
use ringfort_ring::quorum::Replica;
use ringfort_wire::message::{ChangeCountsReply, stripe_of};
use std::collections::BTreeMap;

/// A partition of which two disks hold a replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair {
    pub(super) partition: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) mine: Replica,
    pub(super) theirs: Replica,
    /// The positions of `mine` and `theirs` in the partition's list of members. A member's position determines which fragment it
    /// stores. Set only for an erasure-coded partition.
    pub(super) slots: Option<(PoolSlot, PoolSlot)>,
}

/// One disk's plan for its sweeps under one layout. The plan lists the disks to compare with, and remembers which partitions were
/// equal last time. Losing the plan only causes extra comparisons.
pub(crate) struct Plan {
    layout: (Era, u64),
    pub(super) neighbours: BTreeMap<DiskId, Neighbour>,
}

/// The partitions that a disk compares with one other disk.
pub(super) struct Neighbour {
    /// The position in `Layout::disks` of our own disk (not of the neighbour).
    my_index: u16,
    stripes: BTreeMap<usize, Stripe>,
}

#[derive(Default)]
struct Stripe {
    partitions: Vec<PartitionId>,
    /// How many changes each of the two disks had made to `partitions` at the last comparison. Set only if that comparison found
    /// all of the partitions equal.
    equal_at: Option<Stamp>,
}

/// The version of one stripe (group of partitions) on two disks. While the stamp stays the same, neither disk has changed the
/// stripe.
///
/// There is one entry per disk. The `BootId` changes when the disk restarts, and the number counts the disk's changes to the
/// stripe.
type Stamp = [(BootId, u64); 2];

/// How many changes each of two disks has made to its partitions.
///
/// Read these counts before comparing the disks. A write during the comparison then shows up as a change in the next sweep.
pub(super) struct Counts {
    pub(super) mine: ChangeCountsReply,
    pub(super) theirs: ChangeCountsReply,
}

impl Counts {
    fn stamp(&self, stripe: usize) -> Option<Stamp> {
        let of = |disk: &ChangeCountsReply| Some((disk.boot, *disk.stripes.get(stripe)?));
        Some([of(&self.mine)?, of(&self.theirs)?])
    }
}

impl Plan {
    /// Returns the `earlier` plan if it was made for this layout. Otherwise returns a new plan that compares every partition.
    pub(crate) fn of(disk: DiskId, layout: &Layout, earlier: Option<Self>) -> Self {
        let kept = earlier.filter(|plan| plan.layout == place(layout));
        kept.unwrap_or_else(|| Self {
            layout: place(layout),
            neighbours: neighbours(disk, layout),
        })
    }

    /// Returns the number of partitions in the plan, including those that a sweep can skip.
    pub(crate) fn partition_count(&self) -> usize {
        let neighbours = self.neighbours.values();
        neighbours.map(Neighbour::partition_count).sum()
    }
}

impl Neighbour {
    pub(super) fn partition_count(&self) -> usize {
        self.stripes.values().map(|it| it.partitions.len()).sum()
    }

    /// Returns the pairs of replicas to compare, in partition order. Omits those that were equal last time and have not changed
    /// since.
    pub(super) fn due(&self, layout: &Layout, counts: &Counts) -> Vec<Pair> {
        let mut partitions: Vec<PartitionId> = Vec::new();
        for (number, stripe) in &self.stripes {
            if stripe.equal_at.is_none() || stripe.equal_at != counts.stamp(*number) {
                partitions.extend(&stripe.partitions);
            }
        }
        partitions.sort_unstable();
        let pair = |partition| pair_in(layout, partition, self.my_index);
        partitions.into_iter().filter_map(pair).collect()
    }

    /// Records that the two disks agree on all partitions other than those in `except`.
    ///
    /// `counts` says how many changes each disk had made before the comparison. Later sweeps can skip the equal partitions until
    /// those counts change.
    pub(super) fn note_equal(
        &mut self,
        counts: &Counts,
        except: impl Iterator<Item = PartitionId>,
    ) {
        for (number, stripe) in &mut self.stripes {
            stripe.equal_at = counts.stamp(*number);
        }
        for partition in except {
            if let Some(stripe) = self.stripes.get_mut(&stripe_of(partition)) {
                stripe.equal_at = None;
            }
        }
    }
}

/// Groups a disk's partitions by the disk that it compares them with, which is the next member in each partition's list.
fn neighbours(disk: DiskId, layout: &Layout) -> BTreeMap<DiskId, Neighbour> {
    let mut found = BTreeMap::new();
    let index = layout.disk(disk).and_then(|(at, _)| u16::try_from(at).ok());
    let Some(my_index) = index else {
        return found;
    };
    for partition in (0..).map(PartitionId).take(layout.rows.len()) {
        if let Some(pair) = pair_in(layout, partition, my_index) {
            let neighbour = found.entry(pair.theirs.disk).or_insert(Neighbour {
                my_index,
                stripes: BTreeMap::new(),
            });
            let stripe = neighbour.stripes.entry(stripe_of(partition)).or_default();
            stripe.partitions.push(partition);
        }
    }
    found
}

fn pair_in(layout: &Layout, partition: PartitionId, my_index: u16) -> Option<Pair> {
    let row = layout.row(partition)?;
    let (mine, theirs) = compared_in(row, my_index)?;
    let replica = |member: &Member| {
        Some(Replica {
            disk: layout.disks.get(usize::from(member.disk))?.id,
            joined: member.joined,
        })
    };
    let mine = replica(mine)?;
    let theirs = replica(theirs)?;
    let slot = |member: Replica| PoolSlot::of(layout, partition, member.disk);
    Some(Pair {
        partition,
        epoch: row.epoch,
        mine,
        theirs,
        slots: slot(mine).zip(slot(theirs)),
    })
}

/// Returns the two members of a partition that `disk` compares: itself and the next member. The last member is compared with the
/// first. `disk` is an index in the layout.
///
/// If a move adds members, this returns `None` for the last old member. Its partner would be a new member, and new members are
/// not compared while they are copying.
fn compared_in(row: &Row, disk: u16) -> Option<(&Member, &Member)> {
    let settled = row.deciders();
    let at = settled.iter().position(|member| member.disk == disk)?;
    let theirs = match settled.get(at + 1) {
        Some(next) => next,
        None if row.wanted().iter().any(|one| !settled.contains(one)) => return None,
        None => settled.first()?,
    };
    (theirs.disk != disk).then_some((settled.get(at)?, theirs))
}

#[cfg(test)]
mod tests {
    use super::super::tests::members;
    use super::*;
    use ringfort_ring::layout::Members;

    #[test]
    fn settled_members_compare_in_a_ring() {
        let followers = |members: Members| {
            let epoch = Epoch(2);
            let row = Row { epoch, members };
            [0, 1, 2, 3].map(|disk| compared_in(&row, disk).map(|(_, theirs)| theirs.disk))
        };
        let stable = |disks: &[u16]| followers(Members::Stable(members(disks, 1)));
        assert_eq!(stable(&[2, 0, 1]), [Some(1), Some(2), Some(0), None]);
        assert_eq!(stable(&[1]), [None; 4]);
        let moving = |staying: &[u16], coming: &[u16]| {
            followers(Members::Joint {
                old: members(&[0, 1, 2], 1),
                new: [members(staying, 1), members(coming, 2)].concat(),
            })
        };
        assert_eq!(moving(&[1, 2], &[3]), [Some(1), Some(2), None, None]);
        // Disk 0 rejoins the partition here, which counts as adding a new member. So disk 2, the last old member, has no partner.
        assert_eq!(moving(&[1, 2], &[0]), [Some(1), Some(2), None, None]);
        assert_eq!(moving(&[1], &[]), [Some(1), Some(2), Some(0), None]);
    }
}
