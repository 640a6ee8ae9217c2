//! Usable capacity and fault tolerance, as the admin API shows them. Fields are only ever added.

use crate::figures::bytes;
use crate::hardware::{DiskHardware, SharedHardware};
use ringfort_ring::capacity::{self, Capacity};
use ringfort_ring::class::{ClassName, STANDARD};
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::Layout;
use ringfort_ring::pool::{ChunkHome, PoolState};
use ringfort_ring::tolerance::{Tolerance, control_zones};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use utoipa::ToSchema;

pub use crate::figures::counted;

/// The command that moves existing objects to their class's present code.
pub const CONVERT_COMMAND: &str = "ringfort rewrite relocate";

/// How much fits, and what can fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CapacityState {
    /// What rows survive. They hold names, metadata and small bodies, and every request needs them.
    pub rows: FaultTolerance,
    /// Each way in which bodies are stored, beginning with that of new `STANDARD` objects.
    pub bodies: Vec<BodyStorage>,
    /// What can fail now without stopping any gateway's reads or writes; nothing while a body is lost. Only the status has it.
    #[serde(default)]
    pub can_fail: Option<FaultTolerance>,
    /// The same, but counting each disk and node by itself, even if they share hardware. It says whether a node may restart.
    #[serde(default)]
    pub can_stop: Option<FaultTolerance>,
    /// Which devices and machines hold several replicas or fragments of one object, in words; `None`: none does.
    #[serde(default)]
    pub shared_hardware: Option<String>,
}

/// How many more failures of one kind the weakest partition survives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FaultTolerance {
    /// Any so many disks. Those on one device fail together.
    pub disks: u64,
    /// Any so many nodes. Those on one machine fail together.
    pub nodes: u64,
    /// Any so many zones.
    pub zones: u64,
    /// Partitions that have too few members already.
    pub partitions_unavailable: u64,
}

/// One way in which bodies are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BodyStorage {
    /// S3's name of the storage class.
    pub class: String,
    /// The erasure code, such as `4+2`; `None` for replicas.
    pub code: Option<String>,
    /// The replicas or fragments of each chunk.
    pub members: u8,
    /// The zones that may hold them; empty: all.
    pub zones: Vec<String>,
    /// Whether the class's new objects are stored this way.
    pub is_current: bool,
    /// The bytes of objects that fit in all if they are stored this way, and the disks hold nothing else. It follows from the weights.
    pub usable_bytes: u64,
    /// The bytes of further objects that fit into the disks' free space now. Only the status has it.
    #[serde(default)]
    pub free_bytes: Option<u64>,
    /// What its weakest chunk survives. The status counts what is down, missing or damaged.
    pub can_fail: FaultTolerance,
    /// Whether the code no longer fits the disks, so that lost fragments may have nowhere to go.
    pub lacks_disks: bool,
    /// Whether the code's pool has too few partitions to fill the disks evenly.
    pub is_outgrown: bool,
}

impl CapacityState {
    /// Of a layout whose members are all up and complete.
    pub fn new(layout: &Layout) -> Self {
        Self::on_hardware(layout, &BTreeMap::new())
    }

    /// The same, given where the disks are.
    pub fn on_hardware(layout: &Layout, reports: &BTreeMap<DiskId, DiskHardware>) -> Self {
        let (mut sections, shared) = (capacity::of(layout), SharedHardware::new(layout, reports));
        shared.lower(&mut sections);
        let mut state = Self::of_sections(layout, &sections, &[]);
        state.shared_hardware = shared.sentence();
        state.count_control(layout, |_| true);
        state
    }

    /// A zone cannot fail if the control set would lose its majority: no node could start until the zone returns.
    pub fn count_control(&mut self, layout: &Layout, is_up: impl Fn(&str) -> bool) {
        let members = (layout.control.iter()).filter_map(|at| layout.nodes.get(usize::from(*at)));
        let zones = members
            .filter(|it| is_up(&it.name))
            .map(|it| it.zone.as_str());
        self.rows.zones = (self.rows.zones).min(control_zones(layout.control.len(), zones) as u64);
    }

    /// Of a running cluster. `free_bytes` has the room in each of the `sections`.
    pub fn measured(layout: &Layout, sections: &[Capacity], free_bytes: &[u64]) -> Self {
        let is_written = |section: &&Capacity| match section.home {
            ChunkHome::Standard => true,
            ChunkHome::Class(name) => layout.home_for(Some(name)) == section.home,
            ChunkHome::Pool(id) => layout
                .pool(id)
                .is_some_and(|it| it.state == PoolState::Current),
        };
        let written = sections.iter().filter(is_written);
        Self {
            can_fail: written
                .map(FaultTolerance::of_writes)
                .reduce(FaultTolerance::least),
            ..Self::of_sections(layout, sections, free_bytes)
        }
    }

    fn of_sections(layout: &Layout, sections: &[Capacity], free_bytes: &[u64]) -> Self {
        let storage = |(at, section): (usize, &Capacity)| {
            Some(BodyStorage {
                free_bytes: free_bytes.get(at).map(|it| section.usable_bytes.min(*it)),
                ..BodyStorage::new(layout, section)?
            })
        };
        let mut bodies: Vec<_> = sections.iter().enumerate().filter_map(storage).collect();
        bodies.sort_by_key(|it| (it.class != STANDARD, it.class.clone(), !it.is_current));
        Self {
            // Reading a row may take a repair, which a full disk refuses in the end.
            rows: sections
                .first()
                .map(FaultTolerance::of_writes)
                .unwrap_or_default(),
            bodies,
            ..Self::default()
        }
    }

    /// What the objects survive whose bodies are stored in this way. Each of them needs its row too.
    pub fn of_objects(&self, storage: &BodyStorage) -> FaultTolerance {
        storage.can_fail.least(self.rows)
    }

    /// What every object survives.
    pub fn weakest(&self) -> FaultTolerance {
        let bodies = self.bodies.iter().map(|storage| self.of_objects(storage));
        bodies
            .chain(self.can_fail)
            .fold(self.rows, FaultTolerance::least)
    }
}

impl FaultTolerance {
    fn new(section: &Capacity, tolerance: Tolerance) -> Self {
        Self {
            disks: tolerance.disks as u64,
            nodes: tolerance.nodes as u64,
            zones: tolerance.zones as u64,
            partitions_unavailable: section.unreadable.len() as u64,
        }
    }

    fn of_writes(section: &Capacity) -> Self {
        Self::new(section, section.write_tolerance)
    }

    fn least(self, other: Self) -> Self {
        Self {
            disks: self.disks.min(other.disks),
            nodes: self.nodes.min(other.nodes),
            zones: self.zones.min(other.zones),
            partitions_unavailable: self
                .partitions_unavailable
                .max(other.partitions_unavailable),
        }
    }
}

impl BodyStorage {
    /// `None` for replicas that get no new bodies and are placed like rows.
    fn new(layout: &Layout, section: &Capacity) -> Option<Self> {
        let of_class = |class: Option<ClassName>| Self {
            class: class.map_or(STANDARD, ClassName::as_str).to_owned(),
            members: layout.replicas,
            is_current: layout.home_for(class) == section.home,
            usable_bytes: section.usable_bytes,
            can_fail: section.into(),
            ..Self::default()
        };
        match section.home {
            ChunkHome::Standard => Some(of_class(None)).filter(|it| it.is_current),
            ChunkHome::Class(name) => {
                let rule = &layout.class(name)?.rule;
                (!rule.is_standard()).then(|| Self {
                    members: rule.replicas.unwrap_or(layout.replicas),
                    zones: rule.zones.clone(),
                    ..of_class(Some(name))
                })
            }
            ChunkHome::Pool(id) => layout.pool(id).map(|pool| Self {
                code: Some(pool.code.to_string()),
                members: pool.code.indexes().end,
                zones: pool.zones.clone(),
                lacks_disks: !layout.has_room_for(pool),
                is_outgrown: layout.has_outgrown(pool),
                ..of_class(pool.class)
            }),
        }
    }

    /// How much fits, for people.
    pub fn room(&self) -> String {
        let usable = bytes(self.usable_bytes);
        match self.free_bytes {
            _ if !self.is_current => "earlier objects only".to_owned(),
            Some(free) => format!("room for {} more ({usable} on empty disks)", bytes(free)),
            None => format!("{usable} usable on empty disks"),
        }
    }

    /// `code 4+2` or `3 replicas`.
    pub fn scheme(&self) -> String {
        let replicas = || counted(self.members.into(), "replica");
        self.code
            .as_ref()
            .map_or_else(replicas, |code| format!("code {code}"))
    }
}

impl From<&Capacity> for FaultTolerance {
    fn from(section: &Capacity) -> Self {
        Self::new(section, section.tolerance)
    }
}

impl fmt::Display for FaultTolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.partitions_unavailable > 0 {
            return write!(
                f,
                "{} UNAVAILABLE",
                counted(self.partitions_unavailable, "partition")
            );
        }
        if self.disks == 0 {
            return f.write_str("NO MARGIN: one failed disk can make objects unreadable");
        }
        write!(
            f,
            "{}, {} or {} can fail",
            counted(self.disks, "disk"),
            counted(self.nodes, "node"),
            counted(self.zones, "zone")
        )
    }
}

/// Says how to convert existing objects after a change of code, and where a code would survive less than it does.
pub fn code_warnings(before: &Layout, outcome: &Layout) -> Vec<String> {
    let current = |layout: &Layout| {
        let pools = layout
            .pools
            .iter()
            .filter(|pool| pool.state == PoolState::Current);
        pools.map(|pool| pool.id).collect::<Vec<_>>()
    };
    let mut warnings = Vec::new();
    if current(before) != current(outcome) {
        warnings.push(format!(
            "existing objects stay as they are stored: convert them with `{CONVERT_COMMAND}`"
        ));
    }
    let present = capacity::of(before);
    for section in capacity::of(outcome) {
        if let ChunkHome::Pool(id) = section.home
            && let Some(pool) = outcome.pool(id)
            && let Some(was) = present.iter().find(|was| was.home == section.home)
            && !section.tolerance.covers(was.tolerance)
        {
            let [now, then] = [was, &section].map(FaultTolerance::from);
            warnings.push(format!(
                "{pool} will survive less, even with all nodes up. Before: {now}. Afterwards: {then}"
            ));
        }
    }
    warnings
}
