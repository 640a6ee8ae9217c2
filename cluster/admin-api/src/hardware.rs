//! Which disks share a device or a machine, and what that leaves of a margin. Pure.
//!
//! [`ringfort_ring::capacity`] counts as if each disk and node failed by itself, because placement and quorums know nothing else.
//! Reports lower its figures here.

use crate::figures::counted;
use ringfort_ring::capacity::Capacity;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::{Layout, Member};
use ringfort_ring::section::Section;
use ringfort_ring::tolerance::Tolerance;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

/// Where a disk is, as its node found when it opened the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskHardware {
    /// An id that all nodes on its machine share, until the machine restarts. Empty: unknown.
    pub machine: String,
    /// The drives that hold it, such as `sda`, or a file server, as `//ADDRESS`. Empty: unknown.
    pub devices: Vec<String>,
}

/// What the disks of a layout can fail with.
///
/// - A disk without a report shares nothing. It is down, or its node runs an older release.
/// - A disk whose devices are unknown may be on any drive of its machine, so it counts as being on all of them.
/// - All unknown machines count as one.
pub struct SharedHardware<'a> {
    layout: &'a Layout,
    /// In the order of the layout's disks.
    places: Vec<Place<'a>>,
}

struct Place<'a> {
    node: u16,
    zone: &'a str,
    devices: BTreeSet<Domain<'a>>,
    machine: Domain<'a>,
    /// Every zone that has a node on this machine. The failure of any of them takes the machine.
    zones: BTreeSet<&'a str>,
    is_device_unknown: bool,
}

/// Something that fails as a whole.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Domain<'a> {
    /// A drive of a machine. The empty name stands for the machine's unknown drives.
    Drive {
        machine: &'a str,
        name: &'a str,
    },
    FileServer(&'a str),
    Machine(&'a str),
    /// The device of a disk without a report, or the machine of a node without one, by its index in the layout.
    Unreported(usize),
}

impl<'a> SharedHardware<'a> {
    /// `reports` may lack disks of the layout, and have others.
    pub fn new(layout: &'a Layout, reports: &'a BTreeMap<DiskId, DiskHardware>) -> Self {
        let zone_of = |node: u16| {
            layout
                .nodes
                .get(usize::from(node))
                .map_or("", |it| &it.zone)
        };
        let reported = layout.disks.iter().filter_map(|disk| {
            let report = reports.get(&disk.id)?;
            Some((disk.node, report.machine.as_str()))
        });
        let machines: BTreeMap<u16, &str> = reported.collect();

        let places = layout.disks.iter().enumerate().map(|(at, disk)| {
            let (report, machine) = (reports.get(&disk.id), machines.get(&disk.node));
            let neighbours = machines.iter().filter(|(_, it)| Some(*it) == machine);
            let nodes = neighbours.map(|(node, _)| *node).chain([disk.node]);
            Place {
                node: disk.node,
                zone: zone_of(disk.node),
                devices: report.map_or([Domain::Unreported(at)].into(), |it| devices(it, reports)),
                machine: machine.map_or(Domain::Unreported(disk.node.into()), |it| {
                    Domain::Machine(it)
                }),
                zones: nodes.map(zone_of).collect(),
                is_device_unknown: report.is_some_and(|it| it.devices.is_empty()),
            }
        });
        Self {
            layout,
            places: places.collect(),
        }
    }

    /// Lowers the margins of the layout's `sections` to what real devices, machines and zones survive.
    pub fn lower(&self, sections: &mut [Capacity]) {
        for (capacity, section) in sections.iter_mut().zip(self.layout.sections()) {
            let sets = member_sets(&section);
            for tolerance in [&mut capacity.tolerance, &mut capacity.write_tolerance] {
                let real = sets.iter().map(|disks| self.survived(disks, *tolerance));
                *tolerance = real.fold(*tolerance, Tolerance::min);
            }
        }
    }

    /// Returns what the `disks` of a partition really survive, if they survive `apart` on separate hardware.
    ///
    /// Machines may fail if they take few enough nodes with them, or few enough disks. The same holds for zones.
    fn survived(&self, disks: &[u16], apart: Tolerance) -> Tolerance {
        let places = || self.places_of(disks);
        let devices = places().flat_map(|(at, it)| it.devices.iter().map(move |on| (*on, at)));
        let machines = places().map(|(at, it)| (it.machine, at));
        let nodes = places().map(|(_, it)| (it.machine, it.node));
        let zones = places().flat_map(|(at, it)| it.zones.iter().map(move |on| (*on, at)));
        let own_zones = places().flat_map(|(_, it)| it.zones.iter().map(|on| (*on, it.zone)));
        Tolerance {
            disks: failures_within(apart.disks, devices),
            nodes: failures_within(apart.nodes, nodes).max(failures_within(apart.disks, machines)),
            zones: failures_within(apart.zones, own_zones).max(failures_within(apart.disks, zones)),
        }
    }

    /// Says which devices and machines hold several members of a partition. Returns `None` if none does.
    pub fn sentence(&self) -> Option<String> {
        let mut shared: BTreeMap<Domain<'_>, BTreeSet<u16>> = BTreeMap::new();
        for disks in self.layout.sections().flat_map(|it| member_sets(&it)) {
            for (at, one) in self.places_of(&disks) {
                for (_, other) in self.places_of(&disks).filter(|(it, _)| *it != at) {
                    let is_beside = one.machine == other.machine && one.node != other.node;
                    let common = one.devices.intersection(&other.devices);
                    for domain in common.chain(is_beside.then_some(&one.machine)) {
                        shared.entry(*domain).or_default().insert(at);
                    }
                }
            }
        }

        // One example of each kind keeps the sentence short in a large cluster.
        let (machines, devices): (Vec<_>, Vec<_>) =
            (shared.iter()).partition(|(it, _)| matches!(it, Domain::Machine(_)));
        let examples = devices.first().into_iter().chain(machines.first());
        let mut parts = Vec::from_iter(examples.map(|(on, disks)| self.describe(**on, disks)));
        if shared.len() > parts.len() {
            parts.push("More hardware is shared.".to_owned());
        }
        (!parts.is_empty()).then(|| parts.join(" "))
    }

    fn describe(&self, domain: Domain<'_>, disks: &BTreeSet<u16>) -> String {
        let disks = Vec::from_iter(disks.iter().copied());
        let nodes = self.places_of(&disks).map(|(_, it)| usize::from(it.node));
        let names = nodes.filter_map(|at| Some(self.layout.nodes.get(at)?.name.as_str()));
        let names = Vec::from_iter(BTreeSet::from_iter(names)).join(", ");
        let count = counted(disks.len() as u64, "disk");
        match domain {
            Domain::Machine(_) | Domain::Unreported(_) => format!("Nodes {names} share a machine."),
            _ if self.places_of(&disks).any(|(_, it)| it.is_device_unknown) => {
                format!("{count} of {names} may share a device: the system does not say.")
            }
            Domain::Drive { name, .. } | Domain::FileServer(name) => {
                format!("{count} of {names} share the device {name}.")
            }
        }
    }

    fn places_of(&self, disks: &[u16]) -> impl Iterator<Item = (u16, &Place<'a>)> {
        let place = |at: &u16| Some((*at, self.places.get(usize::from(*at))?));
        disks.iter().filter_map(place)
    }
}

/// Returns the devices whose failure can take the disk of `report`.
fn devices<'a>(
    report: &'a DiskHardware,
    reports: &'a BTreeMap<DiskId, DiskHardware>,
) -> BTreeSet<Domain<'a>> {
    let machine = report.machine.as_str();
    let domain = |name: &'a str| match name.starts_with("//") {
        true => Domain::FileServer(name),
        false => Domain::Drive { machine, name },
    };
    if !report.devices.is_empty() {
        return report.devices.iter().map(|it| domain(it)).collect();
    }
    let neighbours = reports.values().filter(|it| it.machine == machine);
    let known = neighbours.flat_map(|it| &it.devices).map(String::as_str);
    known.chain([""]).map(domain).collect()
}

/// Returns the disks of each partition, without repeats. A partition that moves needs both its old and its new members.
fn member_sets(section: &Section<'_>) -> BTreeSet<Vec<u16>> {
    let rows = section.layout.rows.iter();
    let sets = rows.flat_map(|row| [row.deciders(), row.wanted()]);
    let disks = |members: &[Member]| {
        let mut disks = Vec::from_iter(members.iter().map(|it| it.disk));
        disks.sort_unstable();
        disks
    };
    sets.map(disks).collect()
}

/// Returns how many domains can fail, the largest first, without taking more than `spare` units. `takes` pairs each domain with
/// each unit that its failure takes. A unit that two domains take counts twice, so the result is a lower bound.
fn failures_within<D: Ord, U: Ord>(spare: usize, takes: impl Iterator<Item = (D, U)>) -> usize {
    let pairs = Vec::from_iter(BTreeSet::from_iter(takes));
    let mut sizes = Vec::from_iter(pairs.chunk_by(|a, b| a.0 == b.0).map(<[_]>::len));
    sizes.sort_unstable_by(|a, b| b.cmp(a));
    let taken = sizes.into_iter().scan(0, |taken, size| {
        *taken += size;
        Some(*taken)
    });
    taken.take_while(|taken| *taken <= spare).count()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
