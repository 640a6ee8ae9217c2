//! What a layout offers: how many bytes of objects fit, and how many failures they survive.

use crate::layout::{DiskEntry, Layout, Member, Row};
use crate::pool::ChunkHome;
use crate::quorum::majority;
use crate::section::Section;
use crate::tolerance::Tolerance;
use alloc::vec;
use alloc::vec::Vec;

/// What one section offers. The standard one also holds all rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// Which section.
    pub home: ChunkHome,
    /// The bytes of objects at which its first disk reaches its weight, if it has the disks to itself.
    pub usable_bytes: u64,
    /// How many more failures its weakest partition survives.
    pub tolerance: Tolerance,
    /// Partitions that have lost their majority, or have fewer than k members.
    pub unavailable: u64,
}

/// The capacity of each section, if every disk that takes part is up.
#[must_use]
pub fn of(layout: &Layout) -> Vec<Capacity> {
    with_disks_up(layout, |_| true)
}

/// The capacity of each section. Disks that are not up count as failed.
#[must_use]
pub fn with_disks_up(layout: &Layout, is_up: impl Fn(&DiskEntry) -> bool) -> Vec<Capacity> {
    let is_up: Vec<bool> = layout.disks.iter().map(is_up).collect();
    let serves = |member: &Member| layout.takes_part(member) && is_up[usize::from(member.disk)];
    let of_section = |section: Section<'_>| {
        let mut unavailable = 0;
        let tolerances = section.layout.rows.iter().map(|row| {
            let members = row.deciders();
            let needed = section
                .coding
                .map_or(majority(members.len()), |it| it.code.k());
            let left: Vec<Member> = members.iter().copied().filter(serves).collect();
            unavailable += u64::from(left.len() < needed);
            Tolerance::of(layout, &left, needed)
        });
        Capacity {
            home: section.home,
            usable_bytes: usable_bytes(&section),
            tolerance: tolerances.reduce(Tolerance::min).unwrap_or_default(),
            unavailable,
        }
    };
    layout.sections().map(of_section).collect()
}

fn usable_bytes(section: &Section<'_>) -> u64 {
    let layout = &section.layout;
    let mut held = vec![0_u128; layout.disks.len()];
    for member in layout.rows.iter().flat_map(Row::wanted) {
        held[usize::from(member.disk)] += 1;
    }
    // Each member holds one of this many equal parts of the objects.
    let parts = (layout.rows.len() * section.coding.map_or(1, |it| it.code.k())) as u128;
    let weights = layout
        .disks
        .iter()
        .map(|disk| u128::from(layout.weight_bytes(disk)));
    let weighted = weights.zip(held).filter(|(weight, _)| *weight > 0);
    let limits = weighted.filter_map(|(weight, held)| (weight * parts).checked_div(held));
    u64::try_from(limits.min().unwrap_or(0)).unwrap_or(u64::MAX)
}
