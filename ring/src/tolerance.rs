//! Fault tolerance: how many disks, nodes or zones can fail before too few members of a partition are left.

use crate::assign::Caps;
use crate::layout::{DiskStanding, Layout, Member, NodeStanding};
use crate::quorum::majority;
use alloc::vec::Vec;

/// How many disks, or nodes, or zones may fail in the worst case without making data unavailable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tolerance {
    /// How many disks may fail.
    pub disks: usize,
    /// How many nodes may fail.
    pub nodes: usize,
    /// How many zones may fail.
    pub zones: usize,
}

impl Tolerance {
    /// Returns how many disks, nodes or zones can fail while at least `needed` of `members` remain. All three are zero if there
    /// are already too few members.
    pub(crate) fn of(layout: &Layout, members: &[Member], needed: usize) -> Self {
        let spare = members.len().saturating_sub(needed);
        let domains = || members.iter().map(|member| layout.domains_of(member));
        Self {
            disks: spare,
            nodes: domains_within(spare, domains().map(|(node, _)| node)),
            zones: domains_within(spare, domains().map(|(_, zone)| zone)),
        }
    }

    /// Returns the failures that an acknowledged write survives if it is replicated on the disks of `tables`.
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

    /// Returns the failures that a chunk must be able to survive on `members` before its write is acknowledged. The chunk has `k`
    /// data fragments.
    pub(crate) fn promised(layout: &Layout, members: &[Member], k: usize) -> Self {
        Self::of(layout, members, k).min(Self::of_each(layout.failures_max()))
    }

    /// Returns how many disks, nodes or zones can fail while whole copies on the remaining `members` would still survive the
    /// `promised` failures. Gateways write such copies if too few members take fragments.
    pub(crate) fn of_whole_copies(layout: &Layout, members: &[Member], promised: Self) -> Self {
        let node = |member: &Member| layout.domains_of(member).0;
        let zone = |member: &Member| layout.domains_of(member).1;
        let mut one_per_node = members.to_vec();
        one_per_node.sort_unstable_by_key(node);
        one_per_node.dedup_by_key(|it| node(it));
        let zones = domain_sizes(members.iter().map(zone)).len();

        let enough_disks = Self::of(layout, members, promised.disks + 1);
        let enough_nodes = Self {
            disks: spare_beside(promised.nodes, members.iter().map(node)),
            ..Self::of(layout, &one_per_node, promised.nodes + 1)
        };
        let enough_zones = Self {
            disks: spare_beside(promised.zones, members.iter().map(zone)),
            nodes: spare_beside(promised.zones, one_per_node.iter().map(zone)),
            zones: zones.saturating_sub(promised.zones + 1),
        };
        enough_disks.min(enough_nodes).min(enough_zones)
    }

    /// Returns the lower of the two tolerances for each kind of failure.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        Self {
            disks: self.disks.min(other.disks),
            nodes: self.nodes.min(other.nodes),
            zones: self.zones.min(other.zones),
        }
    }

    /// Returns the higher of the two tolerances for each kind of failure.
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            disks: self.disks.max(other.disks),
            nodes: self.nodes.max(other.nodes),
            zones: self.zones.max(other.zones),
        }
    }

    /// Returns a tolerance of `failures` disks, nodes and zones alike.
    pub(crate) const fn of_each(failures: usize) -> Self {
        Self {
            disks: failures,
            nodes: failures,
            zones: failures,
        }
    }

    /// Returns the tolerance that remains in the worst case after `members` members have failed.
    pub(crate) const fn less(self, members: usize) -> Self {
        Self {
            disks: self.disks.saturating_sub(members),
            nodes: self.nodes.saturating_sub(members),
            zones: self.zones.saturating_sub(members),
        }
    }

    /// Whether this tolerance is at least as high as `other` for every kind of failure.
    pub fn covers(self, other: Self) -> bool {
        self.min(other) == other
    }
}

impl Layout {
    /// Returns how many replicas a partition can lose and still have a majority. The design calls this f.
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

/// Returns how many zones can fail before the control set loses its majority. The control set is the nodes that vote on layout
/// changes.
///
/// `size` is the number of nodes in the set. `zones` yields the zone of each of them that is up.
pub fn control_zones<'a>(size: usize, zones: impl Iterator<Item = &'a str> + Clone) -> usize {
    domains_within(zones.clone().count().saturating_sub(majority(size)), zones)
}

/// Returns how many nodes or zones can fail, the largest first, without losing more than `spare` members. `domains` yields the
/// node or zone of each member.
fn domains_within<D: Ord>(spare: usize, domains: impl Iterator<Item = D>) -> usize {
    let lost = domain_sizes(domains).into_iter().scan(0, |lost, size| {
        *lost += size;
        Some(*lost)
    });
    lost.take_while(|lost| *lost <= spare).count()
}

/// Returns how many members can fail while the rest are still in more than `count` nodes or zones. `domains` yields the node or
/// zone of each member.
fn spare_beside<D: Ord>(count: usize, domains: impl Iterator<Item = D>) -> usize {
    let outside_largest: usize = domain_sizes(domains).into_iter().skip(count).sum();
    outside_largest.saturating_sub(1)
}

/// Counts how often each node or zone occurs in `domains`, and returns the counts in descending order.
pub(crate) fn domain_sizes<D: Ord>(domains: impl Iterator<Item = D>) -> Vec<usize> {
    let mut domains: Vec<D> = domains.collect();
    domains.sort_unstable();
    let mut sizes: Vec<usize> = domains.chunk_by(|a, b| a == b).map(<[D]>::len).collect();
    sizes.sort_unstable_by(|a, b| b.cmp(a));
    sizes
}
