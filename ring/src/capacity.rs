//! What a layout offers: how many bytes of objects fit, and how many failures they survive.

use crate::id::PartitionId;
use crate::layout::{DiskEntry, Layout, Member, Row};
use crate::pool::ChunkHome;
use crate::quorum::majority;
use crate::section::Section;
use crate::tolerance::Tolerance;
use alloc::vec;
use alloc::vec::Vec;

/// The capacity and fault tolerance of one section: the standard partitions, a storage class or a pool. The standard section also
/// holds the metadata of all objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The section that these figures describe.
    pub home: ChunkHome,
    /// How many bytes of objects fit before any disk is full. Assumes that each disk's weight is its capacity, and that no other
    /// section uses the disks.
    pub usable_bytes: u64,
    /// How many more failures the section's weakest partition survives.
    pub tolerance: Tolerance,
    /// The number of partitions that have lost their majority or, if coded, have too few members to decode a chunk.
    pub unavailable: u64,
}

/// What a member contributes to its partition, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MemberState {
    /// The member serves, and holds everything that it should.
    Complete,
    /// The member serves, but may have missed writes.
    Unverified,
    /// The member serves, but something that it should hold is missing or damaged.
    Lacking,
    /// The member does not serve.
    Down,
}

/// The capacity of each section, if every disk that takes part is up.
#[must_use]
pub fn of(layout: &Layout) -> Vec<Capacity> {
    with_members(layout, |_, member| match layout.takes_part(member) {
        true => MemberState::Complete,
        false => MemberState::Down,
    })
}

/// Returns the capacity and fault tolerance of each section. A section is the standard partitions, one storage class, or one
/// pool.
///
/// `state_of` gives the state of each member. Every chunk and key in a section survives at least the reported failures. A member
/// that is out adds nothing to that margin, but keeps its partition available for as long as it serves.
#[must_use]
pub fn with_members(
    layout: &Layout,
    state_of: impl Fn(PartitionId, &Member) -> MemberState,
) -> Vec<Capacity> {
    let of_section = |section: Section<'_>| {
        let mut unavailable = 0;
        let rows = (section.first..).map(PartitionId).zip(&section.layout.rows);
        let tolerances = rows.map(|(partition, row)| {
            let state = |member: &Member| match layout.takes_part(member) {
                true => state_of(partition, member),
                false => MemberState::Down,
            };
            let members = row.deciders();
            let k = section.coding.map(|it| it.code.k());
            let serves = |member: &&Member| {
                let disk = layout.disks.get(usize::from(member.disk));
                disk.is_some_and(|it| member.joined > it.given_up)
                    && state_of(partition, member) != MemberState::Down
            };
            let serving = members.iter().filter(serves).count();
            unavailable += u64::from(serving < k.unwrap_or(majority(members.len())));

            if let Some(k) = k {
                return of_contents(layout, members, k, layout.failures_max(), state);
            }
            let of_votes = |voters: &[Member]| {
                let serving = at_least(voters, MemberState::Lacking, state);
                Tolerance::of(layout, &serving, majority(voters.len()))
            };
            of_contents(layout, members, 1, members.len() / 2, state)
                .min(of_votes(members))
                .min(of_votes(row.wanted()))
        });

        Capacity {
            home: section.home,
            usable_bytes: fitting_bytes(&section, |disk| Some(disk.capacity_bytes)),
            tolerance: tolerances.reduce(Tolerance::min).unwrap_or_default(),
            unavailable,
        }
    };
    layout.sections().map(of_section).collect()
}

/// Returns, for each section, how many more bytes of objects fit before its first disk is full. Ignores disks whose free space is
/// unknown.
#[must_use]
pub fn free_bytes(layout: &Layout, room_of: impl Fn(&DiskEntry) -> Option<u64>) -> Vec<u64> {
    let sections = layout.sections();
    sections.map(|it| fitting_bytes(&it, &room_of)).collect()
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
    let likely = at_least(members, MemberState::Unverified, &state);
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
