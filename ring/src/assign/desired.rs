//! Computes which disks should hold each partition, with as little movement from the current placement as possible.
//!
//! A partition stays on a disk if that disk has a weight, and the limits per node and zone allow it. Partitions that lack members
//! get the disks that are furthest below their share. Then replicas move from disks above their share to disks below it
//! (`assign/balance.rs`). At most one replica of each partition moves, so that the others remain to copy from.
//!
//! A partition that is already moving keeps its destinations, unless they have become unusable. A partition goes only to disks
//! that have room for it.

use super::apportion::{apportion, widen};
use super::partners::Partners;
use super::room::Fit;
use super::{Candidate, Caps, constraints, fits, is_receiving};
use crate::layout::{Layout, Member};
use crate::section::Section;
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

/// Returns the disks that should hold each partition, as indexes into `layout.disks`.
///
/// If fewer disks have a weight than there are replicas, members that should leave are kept, because nothing could replace them.
pub fn desired_rows(layout: &Layout) -> Vec<Vec<u16>> {
    desired_rows_under(layout, &Unrestricted)
}

/// Obstacles to placement that the layout does not record, such as full disks. The parameters `row` and `disk` are indexes into
/// the whole layout's `rows` and `disks`.
pub(super) trait Restrictions {
    /// Whether a disk must not receive new partitions.
    fn avoids(&self, disk: u16) -> bool;

    /// Rates `disk` as a destination for partition number `row`. Returns `None` if the disk cannot take the partition.
    fn fit(&self, row: usize, disk: u16) -> Option<Fit>;

    /// Whether a member should move to another disk, although its current disk is still in service.
    fn evicts(&self, row: usize, member: &Member) -> bool;
}

struct Unrestricted;

impl Restrictions for Unrestricted {
    fn avoids(&self, _: u16) -> bool {
        false
    }

    fn fit(&self, _: usize, _: u16) -> Option<Fit> {
        Some(Fit::Good)
    }

    fn evicts(&self, _: usize, _: &Member) -> bool {
        false
    }
}

/// [`desired_rows`], as far as the restrictions allow.
pub(super) fn desired_rows_under(
    layout: &Layout,
    restrictions: &dyn Restrictions,
) -> Vec<Vec<u16>> {
    let mut rows = vec![Vec::new(); layout.rows.len()];
    for section in layout.sections() {
        let mut plan = Plan::new(&section, restrictions);
        let order = plan.group_rows();
        plan.fill(&order);
        plan.balance(&order);
        let own = rows.iter_mut().skip(section.first as usize);
        for (row, wanted) in own.zip(plan.into_rows(&section.layout)) {
            *row = wanted;
        }
    }
    rows
}

/// How many partitions each disk of the layout should hold, by index: its share by weight, as far as the failure domains allow.
pub fn shares(layout: &Layout) -> Vec<usize> {
    let mut shares = vec![0; layout.disks.len()];
    for section in layout.sections() {
        let plan = Plan::new(&section, &Unrestricted);
        for (candidate, share) in plan.candidates.iter().zip(&plan.shares) {
            shares[usize::from(candidate.disk)] += *share;
        }
    }
    shares
}

/// Whether a member's disk no longer takes part, so that its partitions must be rebuilt elsewhere.
pub(crate) fn is_out(layout: &Layout, disk: u16) -> bool {
    let entry = layout.disks.get(usize::from(disk));
    entry.is_none_or(|entry| layout.is_disk_out(entry))
}

/// The planned members of one partition, as indexes into `Plan::candidates`.
pub(super) struct Draft {
    pub(super) members: Vec<usize>,
    /// For each member, whether this plan added it, so that it does not hold the partition yet.
    pub(super) is_fresh: Vec<bool>,
    /// Whether balancing must leave the existing members alone, because the partition is moving or needs repair.
    pub(super) skips_balancing: bool,
    /// Whether the partition is already moving.
    is_moving: bool,
    /// How many members the partition should have.
    pub(super) wanted: usize,
}

impl Draft {
    /// Whether the member at position `slot` may be reassigned to another disk.
    ///
    /// A member that this plan added holds no data yet, so it may always be reassigned. Of the members that hold data, at most
    /// one per partition may move.
    pub(super) fn may_move(&self, slot: usize) -> bool {
        self.is_fresh[slot] || !(self.skips_balancing || self.is_fresh.contains(&true))
    }
}

/// The whole assignment under construction.
pub(super) struct Plan<'a> {
    restrictions: &'a dyn Restrictions,
    /// The number, in the whole layout, of the first partition that this plan covers.
    first: usize,
    pub(super) candidates: Vec<Candidate>,
    pub(super) caps: Caps,
    pub(super) shares: Vec<usize>,
    pub(super) loads: Vec<usize>,
    pub(super) rows: Vec<Draft>,
    /// The candidates that accept new partitions, furthest below their share first.
    pub(super) takers: Takers,
    pub(super) partners: Partners,
}

/// The disks that accept new partitions, ordered by how much of their share they already hold.
pub(super) struct Takers {
    order: BTreeSet<(u128, usize)>,
    is_taker: Vec<bool>,
}

/// Returns how full a disk would be with one more partition. The disk holds `load` partitions, and should hold `share`. A result
/// of [`FULL`] means exactly `share`.
///
/// If `share` is zero, the result is always above `FULL`. Otherwise such a disk would seem to have room while it is empty, but
/// exceed its share once it holds a partition. Balancing would pass that partition between two such disks for ever.
fn fullness(load: usize, share: usize) -> u128 {
    let over = usize::from(share == 0);
    (widen(load + 1 + over) << FULL_BITS) / widen(share.max(1))
}

const FULL_BITS: u32 = 40;
const FULL: u128 = 1 << FULL_BITS;

impl Takers {
    /// Returns all disks that accept new partitions, the emptiest first.
    pub(super) fn all(&self) -> impl Iterator<Item = usize> {
        self.order.iter().map(|(_, disk)| *disk)
    }

    /// Returns the disks that are below their share, the emptiest first.
    pub(super) fn below_share(&self) -> impl Iterator<Item = usize> {
        let below = self.order.iter().take_while(|(full, _)| *full <= FULL);
        below.map(|(_, disk)| *disk)
    }

    /// Whether this candidate accepts new partitions at all.
    pub(super) fn takes(&self, disk: usize) -> bool {
        self.is_taker[disk]
    }
}

impl<'a> Plan<'a> {
    fn new(section: &Section<'_>, restrictions: &'a dyn Restrictions) -> Self {
        let layout: &Layout = &section.layout;
        let first = section.first as usize;
        let (candidates, caps) = constraints(section);
        let replicas = usize::from(layout.replicas).min(candidates.len());
        let mut candidate_of = vec![None; layout.disks.len()];
        for (index, candidate) in candidates.iter().enumerate() {
            candidate_of[usize::from(candidate.disk)] = Some(index);
        }
        let known = |member: &Member| {
            candidate_of
                .get(usize::from(member.disk))
                .copied()
                .flatten()
        };

        let mut loads = vec![0_usize; candidates.len()];
        for row in &layout.rows {
            for disk in row.wanted().iter().filter_map(known) {
                loads[disk] += 1;
            }
        }
        let shares = apportion(&candidates, caps, replicas, layout.rows.len(), &loads);

        let is_taker: Vec<bool> = candidates
            .iter()
            .map(|candidate| {
                let entry = &layout.disks[usize::from(candidate.disk)];
                is_receiving(layout, entry) && !restrictions.avoids(candidate.disk)
            })
            .collect();
        let mut plan = Self {
            restrictions,
            first,
            takers: Takers {
                order: BTreeSet::new(),
                is_taker,
            },
            candidates,
            caps,
            shares,
            loads,
            partners: Partners::default(),
            rows: Vec::with_capacity(layout.rows.len()),
        };

        // Start each row from the current members that may stay.
        for (number, row) in (first..).zip(&layout.rows) {
            let present = row.wanted();
            let is_evicted = |member: &&Member| restrictions.evicts(number, member);
            for disk in present.iter().filter(is_evicted).filter_map(known) {
                plan.loads[disk] -= 1;
            }
            let staying = present.iter().filter(|member| !is_evicted(member));
            let members: Vec<usize> = staying.filter_map(known).collect();
            let is_gone = |member: &&Member| is_out(layout, member.disk) || is_evicted(member);
            let gone = present.iter().filter(is_gone).count();
            let known_count = members.len();
            let mut draft = Draft {
                is_fresh: vec![false; known_count],
                members,
                // Balancing skips a partition that is moving or needs repair. A moving partition keeps its destination disks, and
                // only the unusable ones are replaced.
                skips_balancing: row.is_joint() || gone > 0,
                is_moving: row.is_joint(),
                wanted: if row.is_joint() {
                    known_count + gone
                } else {
                    replicas
                },
            };
            if !row.is_joint() {
                plan.cut(&mut draft);
            }
            plan.rows.push(draft);
        }

        for disk in 0..plan.candidates.len() {
            plan.list(disk);
        }
        plan
    }

    /// Drops the members that exceed the limit of a node or zone, and then any surplus members. The fullest disks go first.
    fn cut(&mut self, draft: &mut Draft) {
        loop {
            let is_too_close = |slot: &usize| {
                let disk = draft.members[*slot];
                !fits(
                    &draft.members,
                    Some(*slot),
                    disk,
                    &self.candidates,
                    self.caps,
                )
            };
            let full = |slot: &usize| {
                let disk = draft.members[*slot];
                (fullness(self.loads[disk], self.shares[disk]), disk)
            };

            let slots = 0..draft.members.len();
            let close = slots.clone().filter(is_too_close).max_by_key(full);
            let is_over = draft.members.len() > draft.wanted;
            let Some(slot) = close.or_else(|| slots.filter(|_| is_over).max_by_key(full)) else {
                return;
            };
            self.loads[draft.members.remove(slot)] -= 1;
            draft.is_fresh.remove(slot);
        }
    }

    fn list(&mut self, disk: usize) {
        if self.takers.is_taker[disk] {
            let full = fullness(self.loads[disk], self.shares[disk]);
            self.takers.order.insert((full, disk));
        }
    }

    fn unlist(&mut self, disk: usize) {
        let full = fullness(self.loads[disk], self.shares[disk]);
        self.takers.order.remove(&(full, disk));
    }

    fn add_load(&mut self, disk: usize) {
        self.unlist(disk);
        self.loads[disk] += 1;
        self.list(disk);
    }

    fn take_load(&mut self, disk: usize) {
        self.unlist(disk);
        self.loads[disk] -= 1;
        self.list(disk);
    }

    /// Whether `disk` may join partition number `row`, and its rating as a destination equals `fit`.
    ///
    /// `slot` is the position of the member that the disk would replace. With `None`, the disk would be an additional member.
    pub(super) fn suits(&self, row: usize, slot: Option<usize>, disk: usize, fit: Fit) -> bool {
        let members = &self.rows[row].members;
        let index = self.candidates[disk].disk;
        fits(members, slot, disk, &self.candidates, self.caps)
            && self.restrictions.fit(self.first + row, index) == Some(fit)
    }

    /// Replaces a row's member with another disk.
    pub(super) fn replace(&mut self, row: usize, slot: usize, to: usize) {
        let draft = &mut self.rows[row];
        let from = draft.members[slot];
        self.partners.leave(from, &draft.members);
        draft.members[slot] = to;
        self.partners.join(to, &draft.members);
        draft.is_fresh[slot] = true;
        self.take_load(from);
        self.add_load(to);
    }

    /// Adds disks to every partition that has too few members.
    ///
    /// Normally picks the disk that is furthest below its target number of partitions. In a large cluster, it first looks for a
    /// disk that already has other partitions in common with the existing members.
    fn fill(&mut self, order: &[usize]) {
        for &row in order {
            while self.rows[row].members.len() < self.rows[row].wanted {
                let members = &self.rows[row].members;
                let emptiest = |fit| self.takers.all().find(|it| self.suits(row, None, *it, fit));
                // Pick one disk at a time, without backtracking. A pick uses up one place on one node and in that node's zone,
                // and affects no other node or zone. So if the limits per node and zone allow a full set of members, they still
                // do after any pick.
                //
                // If no allowed disk can take the partition now, for example for lack of space, the plan leaves it short.
                let draft = &self.rows[row];
                // A disk is `Doubtful` if an earlier transfer of this partition to it stalled. Allow such a disk only as the
                // move's sole destination. A move ends only when all destinations have the data, so another stall would hold up
                // the others.
                let is_alone = !draft.is_moving && !draft.is_fresh.contains(&true);
                let doubtful = is_alone.then_some(Fit::Doubtful);
                let mut fits = [Fit::Good, Fit::Tight].into_iter().chain(doubtful);
                let Some(emptiest) = fits.find_map(emptiest) else {
                    break;
                };
                let disk = self.partner_for(row, None).unwrap_or(emptiest);
                self.partners.join(disk, members);
                self.rows[row].members.push(disk);
                self.rows[row].is_fresh.push(true);
                self.add_load(disk);
            }
        }
    }

    /// Returns the planned disks of each partition, as indexes into `layout.disks`. Members that stay keep their order.
    fn into_rows(self, layout: &Layout) -> Vec<Vec<u16>> {
        let rows = self.rows.iter().zip(&layout.rows);
        rows.map(|(draft, row)| {
            let mut disks: Vec<u16> = draft
                .members
                .iter()
                .map(|member| self.candidates[*member].disk)
                .collect();
            let wanted = if row.is_joint() {
                row.wanted().len()
            } else {
                usize::from(layout.replicas)
            };

            // If too few replacements were found, some of the members that should leave have to stay. Prefer to keep disks that
            // are not marked out.
            //
            // Among those, prefer the members that share no node or zone with `disks`, so that the replicas stay far apart.
            while disks.len() < wanted {
                let left = row.wanted().iter().filter(|it| !disks.contains(&it.disk));
                let rank = |it: &&Member| {
                    let (on_node, in_zone) = neighbours(layout, it, &disks);
                    let is_too_close = on_node >= self.caps.node || in_zone >= self.caps.zone;
                    (is_out(layout, it.disk), is_too_close, on_node, in_zone)
                };
                let Some(kept) = left.min_by_key(rank) else {
                    break;
                };
                disks.push(kept.disk);
            }
            disks
        })
        .collect()
    }
}

/// Returns how many of `disks` are on the same node as `member`, and how many are in the same zone.
fn neighbours(layout: &Layout, member: &Member, disks: &[u16]) -> (usize, usize) {
    let (node, zone) = layout.domains_of(member);
    let others = disks.iter().map(|&disk| Member { disk, ..*member });
    let others = others.map(|other| layout.domains_of(&other));
    (
        others.clone().filter(|it| it.0 == node).count(),
        others.filter(|it| it.1 == zone).count(),
    )
}
