//! What a layout offers: how many bytes of objects fit, what can be read and written, and what may still fail.
//!
//! Gateways, the conductor, reports and previews all count partitions here. A caller only says how each member is doing. This file
//! accounts for erasure codes, zones, moves, ended memberships, and disks that are out but serve.

use crate::id::PartitionId;
use crate::layout::{DiskEntry, Layout, Member, Row};
use crate::pool::ChunkHome;
use crate::quorum::{Replica, majority};
use crate::section::Section;
use crate::slots::Held;
use crate::tolerance::Tolerance;
use alloc::vec;
use alloc::vec::Vec;

/// The capacity and fault tolerance of one section: the standard partitions, a storage class or a pool. The standard section also
/// holds the metadata of all objects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The section that these figures describe.
    pub home: ChunkHome,
    /// How many bytes of objects fit before any disk is full. Assumes that each disk's weight is its capacity, and that no other
    /// section uses the disks.
    pub usable_bytes: u64,
    /// How many more failures leave every partition readable.
    pub tolerance: Tolerance,
    /// How many more failures leave every partition both readable and writable.
    pub write_tolerance: Tolerance,
    /// The partitions that have lost their majority or, if coded, have too few members to decode a chunk. They are in order.
    pub unreadable: Vec<PartitionId>,
    /// The partitions that take no writes, in order. These include the unreadable ones.
    pub unwritable: Vec<PartitionId>,
}

/// What a member contributes to its partition, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MemberState {
    /// The member serves, and holds everything that it should.
    Complete,
    /// The member serves, but may have missed writes.
    Unverified,
    /// The member refuses writes, and may have missed some.
    Full,
    /// The member serves, but something that it should hold is missing or damaged.
    Lacking,
    /// The member refuses writes, and something that it should hold is missing or damaged.
    ReadOnly,
    /// The member does not serve. A disk that hangs or has failed counts as down, even if it still answers some reads.
    Down,
}

impl MemberState {
    /// Returns the state of a member of which the caller only knows whether it serves.
    pub const fn up_if(serves: bool) -> Self {
        if serves { Self::Complete } else { Self::Down }
    }

    const fn takes_writes(self) -> bool {
        matches!(self, Self::Complete | Self::Unverified | Self::Lacking)
    }
}

/// What clients can do with a partition, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Access {
    /// Every member takes reads and writes.
    Whole,
    /// Enough members take reads and writes.
    Degraded,
    /// Enough members take reads, but too few take writes.
    ReadOnly,
    /// Too few members serve to be sure of finding every acknowledged write.
    Unreadable,
}

impl Access {
    /// Whether reads succeed.
    pub fn is_readable(self) -> bool {
        self <= Self::ReadOnly
    }

    /// Whether both reads and writes succeed.
    pub fn is_writable(self) -> bool {
        self <= Self::Degraded
    }
}

/// How many partitions are in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCounts {
    /// Partitions whose members all take reads and writes.
    pub whole: u32,
    /// Partitions that lack a member, but take reads and writes.
    pub degraded: u32,
    /// Partitions that refuse writes, or reads too.
    pub without_quorum: u32,
    /// How many of the partitions in `without_quorum` hold no metadata and take no new `STANDARD` chunks.
    pub of_classes_without_quorum: u32,
    /// Partitions that are moving. Each is also counted in another state.
    pub moving: u32,
}

impl Layout {
    /// Whether a partition can be read and written with only the members that satisfy `serves`.
    pub fn is_available(&self, partition: PartitionId, serves: impl Fn(Replica) -> bool) -> bool {
        let state_of = |member: &Member| {
            MemberState::up_if(self.replicas_of(&[*member]).into_iter().any(&serves))
        };
        access(self, partition, state_of).is_some_and(Access::is_writable)
    }
}

/// The capacity of each section, if every disk that takes part is up.
pub fn of(layout: &Layout) -> Vec<Capacity> {
    with_members(layout, |_, member| {
        MemberState::up_if(layout.takes_part(member))
    })
}

/// Returns what can be read, what can be written and what may still fail in each section. A section is the standard partitions,
/// one storage class, or one pool.
///
/// `state_of` gives the state of each member. Every chunk and key in a section survives at least the reported failures. A member
/// that is out adds nothing to that margin, but keeps its partition available for as long as it serves.
pub fn with_members(
    layout: &Layout,
    state_of: impl Fn(PartitionId, &Member) -> MemberState,
) -> Vec<Capacity> {
    let of_section = |section: Section<'_>| {
        let mut found = Capacity {
            home: section.home,
            usable_bytes: fitting_bytes(&section, |disk| Some(disk.capacity_bytes)),
            tolerance: Tolerance::of_each(layout.disks.len()),
            write_tolerance: Tolerance::of_each(layout.disks.len()),
            unreadable: Vec::new(),
            unwritable: Vec::new(),
        };
        let k = section.coding.map(|it| it.code.k());
        for (partition, row) in (section.first..).map(PartitionId).zip(&section.layout.rows) {
            let access = access(layout, partition, |member| state_of(partition, member));
            if !access.is_some_and(Access::is_readable) {
                found.unreadable.push(partition);
            }
            if !access.is_some_and(Access::is_writable) {
                found.unwritable.push(partition);
            }

            let state = |member: &Member| match layout.takes_part(member) {
                true => state_of(partition, member),
                false => MemberState::Down,
            };
            let reads = of_reads(layout, row, k, state);
            let writes = of_writes(layout, row, k, state);
            found.tolerance = found.tolerance.min(reads);
            found.write_tolerance = found.write_tolerance.min(reads).min(writes);
        }
        found
    };
    layout.sections().map(of_section).collect()
}

/// Returns what clients can do with each partition. This is [`with_members`] without the margins, and much cheaper.
pub fn partitions(
    layout: &Layout,
    state_of: impl Fn(PartitionId, &Member) -> MemberState,
) -> impl Iterator<Item = (PartitionId, Access)> {
    let all = (0..layout.partition_count()).map(PartitionId);
    all.filter_map(move |it| Some((it, access(layout, it, |member| state_of(it, member))?)))
}

/// Counts the [`partitions`] by state.
pub fn count(
    layout: &Layout,
    state_of: impl Fn(PartitionId, &Member) -> MemberState,
) -> PartitionCounts {
    let mut counts = PartitionCounts::default();
    for (partition, access) in partitions(layout, state_of) {
        counts.moving += u32::from(layout.row(partition).is_some_and(Row::is_joint));
        match access {
            Access::Whole => counts.whole += 1,
            Access::Degraded => counts.degraded += 1,
            Access::ReadOnly | Access::Unreadable => {
                counts.without_quorum += 1;
                counts.of_classes_without_quorum += u32::from(!is_standard(layout, partition));
            }
        }
    }
    counts
}

/// Whether a partition holds metadata rows, or takes new `STANDARD` chunks.
pub fn is_standard(layout: &Layout, partition: PartitionId) -> bool {
    let pool = layout
        .pool_of(partition)
        .map(|pool| ChunkHome::Pool(pool.id));
    partition.0 < layout.standard_partitions() || pool == Some(layout.home_for(None))
}

/// Returns what clients can do with one partition, or `None` if the partition does not exist.
pub fn access(
    layout: &Layout,
    partition: PartitionId,
    state_of: impl Fn(&Member) -> MemberState,
) -> Option<Access> {
    let row = layout.row(partition)?;
    let state = |member: &Member| match layout.disks.get(usize::from(member.disk)) {
        Some(disk) if member.joined > disk.given_up => state_of(member),
        _ => MemberState::Down,
    };
    let members = sets(row).flatten();
    if members.clone().all(|it| state(it).takes_writes()) {
        return Some(Access::Whole);
    }

    let serving = |set: &[Member]| at_least(set, MemberState::ReadOnly, state).len();
    let has_majority = |set: &[Member]| serving(set) >= majority(set.len());
    let slots = layout.slots(partition);
    // Reading a row takes a quorum. Reading a chunk takes only the members that held it before a move.
    let is_readable = match &slots {
        Some(slots) => serving(row.deciders()) >= slots.code().k(),
        None if partition.0 < layout.standard_partitions() => sets(row).all(has_majority),
        None => has_majority(row.deciders()),
    };
    if !is_readable {
        return Some(Access::Unreadable);
    }

    // Gateways acknowledge writes by these same rules.
    let writers = Vec::from_iter(members.copied().filter(|it| state(it).takes_writes()));
    let writers = layout.replicas_of(&writers);
    let is_writable = match slots {
        Some(slots) => {
            slots.is_stored(&Vec::from_iter(writers.iter().map(|it| (*it, Held::Whole))))
        }
        None => layout.rule(partition)?.holds(|it| writers.contains(&it)),
    };
    Some(if is_writable {
        Access::Degraded
    } else {
        Access::ReadOnly
    })
}

/// Returns, for each section, how many more bytes of objects fit before its first disk is full. Ignores disks whose free space is
/// unknown.
pub fn free_bytes(layout: &Layout, room_of: impl Fn(&DiskEntry) -> Option<u64>) -> Vec<u64> {
    let sections = layout.sections();
    sections.map(|it| fitting_bytes(&it, &room_of)).collect()
}

/// Returns a partition's members and, if it is moving, its future members.
fn sets(row: &Row) -> impl Iterator<Item = &[Member]> + Clone {
    core::iter::once(row.deciders()).chain(row.is_joint().then(|| row.wanted()))
}

/// Returns how many more failures leave a partition readable. `k` is its number of data fragments, if it is coded.
fn of_reads(
    layout: &Layout,
    row: &Row,
    k: Option<usize>,
    state: impl Fn(&Member) -> MemberState,
) -> Tolerance {
    let members = row.deciders();
    if let Some(k) = k {
        return of_contents(layout, members, k, layout.failures_max(), state);
    }
    let contents = of_contents(layout, members, 1, members.len() / 2, &state);
    let votes = sets(row).map(|voters| {
        let serving = at_least(voters, MemberState::ReadOnly, &state);
        Tolerance::of(layout, &serving, majority(voters.len()))
    });
    votes.fold(contents, Tolerance::min)
}

/// Returns how many more failures leave a partition with enough members to acknowledge a write.
fn of_writes(
    layout: &Layout,
    row: &Row,
    k: Option<usize>,
    state: impl Fn(&Member) -> MemberState,
) -> Tolerance {
    let of_set = |set: &[Member]| {
        let writers = Vec::from_iter(set.iter().copied().filter(|it| state(it).takes_writes()));
        match k {
            Some(k) => {
                Tolerance::of_whole_copies(layout, &writers, Tolerance::promised(layout, set, k))
            }
            None => Tolerance::of(layout, &writers, majority(set.len())),
        }
    };
    sets(row)
        .map(of_set)
        .reduce(Tolerance::min)
        .unwrap_or_default()
}

/// Returns how many more failures a partition's data can survive, given the `state` of each member.
///
/// `needed` is the number of members that a read needs. `failures` is how many failures each write could survive when it was
/// acknowledged.
fn of_contents(
    layout: &Layout,
    members: &[Member],
    needed: usize,
    failures: usize,
    state: impl Fn(&Member) -> MemberState,
) -> Tolerance {
    let complete = at_least(members, MemberState::Complete, &state);
    let certain = Tolerance::of(layout, &complete, needed);
    if complete.len() == members.len() {
        return certain;
    }

    // We do not know which writes the unverified members have. But when a write was acknowledged, it could survive at least
    // `failures` failures. Each member that is now down, or known to lack data, uses up one of those failures.
    let likely = at_least(members, MemberState::Full, &state);
    let vouched = Tolerance::of(layout, members, needed)
        .min(Tolerance::of_each(failures))
        .less(members.len() - likely.len());
    certain.max(Tolerance::of(layout, &likely, needed).min(vouched))
}

fn at_least(
    members: &[Member],
    worst: MemberState,
    state: impl Fn(&Member) -> MemberState,
) -> Vec<Member> {
    let good = members.iter().filter(|member| state(member) <= worst);
    good.copied().collect()
}

/// Returns how many bytes of objects fit into `section` before one of its disks is full. `limit_of` gives the bytes available on
/// each disk.
fn fitting_bytes(section: &Section<'_>, limit_of: impl Fn(&DiskEntry) -> Option<u64>) -> u64 {
    let layout = &section.layout;
    let mut held = vec![0_u128; layout.disks.len()];
    for member in layout.rows.iter().flat_map(Row::wanted) {
        held[usize::from(member.disk)] += 1;
    }
    // Each member of a partition stores `1 / parts` of the section's object data. A replica stores the whole partition. With a
    // k+m erasure code, a member stores one k-th of the partition.
    let parts = (layout.rows.len() * section.coding.map_or(1, |it| it.code.k())) as u128;
    let disks = layout.disks.iter().zip(held);
    let weighted = disks.filter(|(disk, _)| layout.weight_bytes(disk) > 0);
    let limits =
        weighted.filter_map(|(disk, held)| (u128::from(limit_of(disk)?) * parts).checked_div(held));
    u64::try_from(limits.min().unwrap_or(0)).unwrap_or(u64::MAX)
}
