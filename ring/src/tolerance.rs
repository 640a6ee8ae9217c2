//! Fault tolerance: how many disks, nodes or zones can fail before too few members of a partition are left.

use crate::assign::Caps;
use crate::layout::{DiskStanding, Layout, Member, NodeStanding};
use crate::quorum::majority;
use alloc::vec::Vec;

/// How many failures of one kind are survived, whichever disks, nodes or zones they hit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tolerance {
    /// Failed disks.
    pub disks: usize,
    /// Failed nodes.
    pub nodes: usize,
    /// Failed zones.
    pub zones: usize,
}

impl Tolerance {
    /// The tolerance of `members` if `needed` of them must be left. All zero if there are too few already.
    pub(crate) fn of(layout: &Layout, members: &[Member], needed: usize) -> Self {
        let spare = members.len().saturating_sub(needed);
        let domains = || members.iter().map(|member| layout.domains_of(member));
        Self {
            disks: spare,
            nodes: domains_within(spare, domains().map(|(node, _)| node)),
            zones: domains_within(spare, domains().map(|(_, zone)| zone)),
        }
    }

    /// What an acknowledged write survives if it has N replicas on the disks of `tables`.
    pub(crate) fn of_replicas(tables: &Layout) -> Self {
        let disks = tables.failures_max();
        let caps = Caps::among(tables, |disk, node| {
            disk.standing == DiskStanding::In && node.standing != NodeStanding::Out
        });
        Self {
            disks,
            nodes: caps.map_or(0, |caps| disks / caps.node.max(1)),
            zones: caps.map_or(0, |caps| disks / caps.zone.max(1)),
        }
    }

    /// What both survive.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        Self {
            disks: self.disks.min(other.disks),
            nodes: self.nodes.min(other.nodes),
            zones: self.zones.min(other.zones),
        }
    }

    /// What either survives.
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            disks: self.disks.max(other.disks),
            nodes: self.nodes.max(other.nodes),
            zones: self.zones.max(other.zones),
        }
    }

    /// So many failures of each kind.
    pub(crate) const fn of_each(failures: usize) -> Self {
        Self {
            disks: failures,
            nodes: failures,
            zones: failures,
        }
    }

    /// What is left at worst once so many members have failed.
    pub(crate) const fn less(self, members: usize) -> Self {
        Self {
            disks: self.disks.saturating_sub(members),
            nodes: self.nodes.saturating_sub(members),
            zones: self.zones.saturating_sub(members),
        }
    }

    /// Whether it survives everything that `other` does.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        self.min(other) == other
    }
}

impl Layout {
    /// f: how many of its N replicas a row can lose.
    pub(crate) fn failures_max(&self) -> usize {
        usize::from(self.replicas / 2)
    }

    /// A member's node, by index, and its zone.
    pub(crate) fn domains_of(&self, member: &Member) -> (u16, &str) {
        let disk = self.disks.get(usize::from(member.disk));
        let node = disk.map_or(u16::MAX, |disk| disk.node);
        let entry = self.nodes.get(usize::from(node));
        (node, entry.map_or("", |entry| entry.zone.as_str()))
    }
}

/// How many zones a control set of `size` nodes can lose, given the zones of its members that are up.
pub fn control_zones<'a>(size: usize, zones: impl Iterator<Item = &'a str> + Clone) -> usize {
    domains_within(zones.clone().count().saturating_sub(majority(size)), zones)
}

/// How many of the largest domains together have no more than `spare` members.
fn domains_within<D: Ord>(spare: usize, domains: impl Iterator<Item = D>) -> usize {
    let lost = domain_sizes(domains).into_iter().scan(0, |lost, size| {
        *lost += size;
        Some(*lost)
    });
    lost.take_while(|lost| *lost <= spare).count()
}

/// How often each domain occurs, the most frequent first.
pub(crate) fn domain_sizes<D: Ord>(domains: impl Iterator<Item = D>) -> Vec<usize> {
    let mut domains: Vec<D> = domains.collect();
    domains.sort_unstable();
    let mut sizes: Vec<usize> = domains.chunk_by(|a, b| a == b).map(<[D]>::len).collect();
    sizes.sort_unstable_by(|a, b| b.cmp(a));
    sizes
}
