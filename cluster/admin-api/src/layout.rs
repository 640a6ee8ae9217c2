//! The layout, and the effects of changing it, as the admin API shows them. Fields are only ever added.

use crate::capacity::{CapacityState, code_warnings};
use crate::effect::PartitionEffect;
use crate::endpoints;
use crate::figures::bytes;
use ringfort_ring::assign::shares;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::{DiskStanding, Layout, NodeStanding};
use ringfort_ring::plan::{Preview, Standing, standing};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Shows the layout.
    pub GetLayout: GET "/admin/v1/layout",
        response: LayoutState;
}

/// The default bytes per second into a node: what storage nodes allow moves that only balance.
pub const NODE_BYTES_PER_S: u64 = 64 << 20;

/// The layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LayoutState {
    /// The cluster's id.
    pub cluster_id: String,
    /// Its era.
    pub era: u32,
    /// Its version.
    pub version: u64,
    /// N.
    pub replicas: u8,
    /// The feature level.
    #[serde(default)]
    pub level: u8,
    /// P.
    pub partitions: u64,
    /// Partitions on the move.
    pub moving: u64,
    /// Whether moves that only balance are stopped.
    pub is_balancing_paused: bool,
    /// The names of the nodes that decide the layout.
    pub control: Vec<String>,
    /// The names of those that did before a pending change.
    pub control_before: Vec<String>,
    /// How even it is.
    pub evenness: Evenness,
    /// The nodes.
    pub nodes: Vec<LayoutNode>,
    /// The storage classes that have been defined.
    #[serde(default)]
    pub classes: Vec<LayoutClass>,
    /// How much fits, and what can fail.
    #[serde(default)]
    pub capacity: CapacityState,
}

/// A storage class of the layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LayoutClass {
    /// S3's name.
    pub name: String,
    /// `None`: as many as the cluster has.
    pub replicas: Option<u8>,
    /// The zones that may hold its data; empty: all.
    pub zones: Vec<String>,
    /// Its own partitions, beside the cluster's P.
    pub partitions: u64,
}

/// A node of the layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LayoutNode {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its failure domain.
    pub zone: String,
    /// Its internode address.
    pub address: String,
    /// `in`, `maintenance` or `out`.
    pub standing: String,
    /// Its disks.
    pub disks: Vec<LayoutDisk>,
}

/// A disk of the layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LayoutDisk {
    /// Its id.
    pub id: String,
    /// `in` or `out`.
    pub standing: String,
    /// Its weight.
    pub weight_bytes: u64,
    /// Its weight before the last change of weights: what an abort goes back to.
    pub weight_before_bytes: u64,
    /// How large it said it is when it joined.
    pub size_bytes: u64,
    /// Partitions that it is a member of.
    pub partitions: u64,
    /// Of these, those that it has yet to get.
    pub coming: u64,
    /// Partitions that are its share by weight, as far as the failure domains allow.
    pub share: u64,
}

/// How even a layout is, and how far apart its copies are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Evenness {
    /// The largest deviation of a disk from its share by weight alone, in hundredths of a percent.
    pub off_weight: u64,
    /// The largest deviation of a disk from its share as far as the failure domains allow it, likewise.
    pub off_share: u64,
    /// The fewest distinct nodes that a partition has.
    pub nodes: u64,
    /// The fewest distinct zones that a partition has.
    pub zones: u64,
    /// The most distinct zones that each partition could have.
    pub zones_possible: u64,
    /// Partitions with less than N members that take part.
    pub incomplete: u64,
}

/// The effects of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LayoutPlan {
    /// The version that it was computed for.
    pub version: u64,
    /// Partitions with a member that changes.
    pub partitions: u64,
    /// Replicas to be made.
    pub replicas: u64,
    /// Replicas that the moves have made since a drain, a loss or another change started them, or since they were resumed.
    #[serde(default)]
    pub replicas_moved: u64,
    /// The fewest that lead to the same balance.
    pub replicas_least: u64,
    /// Replicas that a repair or a change needs, but that no disk has room for. They are not among `replicas`.
    #[serde(default)]
    pub replicas_without_room: u64,
    /// Bytes that a replica holds, on average, as the nodes say now.
    pub replica_bytes: u64,
    /// Bytes to be copied.
    pub bytes: u64,
    /// Bytes that the busiest node takes in.
    pub busiest_node_bytes: u64,
    /// The rate that the time is reckoned with.
    pub node_bytes_per_s: u64,
    /// How long that takes the busiest node, in seconds.
    pub seconds: u64,
    /// How even it is now, by the weights then.
    pub before: Evenness,
    /// How even it will be.
    pub after: Evenness,
    /// The disks whose partitions change.
    pub disks: Vec<PlannedDisk>,
    /// What to think about first.
    pub warnings: Vec<String>,
    /// The disks and replicas that the change gives up, in words.
    #[serde(default)]
    pub given_up: Vec<String>,
    /// If it gives up any: what can be read and written with and without them.
    #[serde(default)]
    pub effect: Option<PartitionEffect>,
    /// How much will fit, and what can fail then.
    #[serde(default)]
    pub capacity: CapacityState,
}

/// What it means for one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedDisk {
    /// Its node's name.
    pub node: String,
    /// Its id.
    pub disk: String,
    /// Its weight then.
    pub weight_bytes: u64,
    /// Partitions now.
    pub partitions_before: u64,
    /// Partitions then.
    pub partitions_after: u64,
    /// Bytes that come.
    pub bytes_in: u64,
    /// Bytes that go.
    pub bytes_out: u64,
}

/// A change that was made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Changed {
    /// The layout's version that has it.
    pub version: u64,
    /// The ids of the nodes that it gives up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes_out: Vec<String>,
}

/// A standing, as it is written.
pub const fn standing_name(standing: NodeStanding) -> &'static str {
    match standing {
        NodeStanding::In => "in",
        NodeStanding::Maintenance => "maintenance",
        NodeStanding::Out => "out",
    }
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

impl LayoutState {
    /// Of a layout.
    pub fn new(layout: &Layout) -> Self {
        let names = |indexes: &[u16]| {
            let nodes = indexes
                .iter()
                .filter_map(|at| layout.nodes.get(usize::from(*at)));
            nodes.map(|node| node.name.clone()).collect()
        };
        let disks = disks_of(layout);
        let nodes = layout.nodes.iter().enumerate().map(|(index, node)| {
            let of_node = layout.disks.iter().zip(&disks);
            let of_node = of_node.filter(|(disk, _)| usize::from(disk.node) == index);
            LayoutNode {
                id: node.id.to_string(),
                name: node.name.clone(),
                zone: node.zone.clone(),
                address: node.address.clone(),
                standing: standing_name(node.standing).to_owned(),
                disks: of_node.map(|(_, disk)| disk.clone()).collect(),
            }
        });
        let classes = layout.classes.iter().map(|class| LayoutClass {
            name: class.name.to_string(),
            replicas: class.rule.replicas,
            zones: class.rule.zones.clone(),
            partitions: class.partitions.into(),
        });
        Self {
            cluster_id: layout.cluster.to_string(),
            era: layout.era.0,
            version: layout.version,
            replicas: layout.replicas,
            level: layout.level.0,
            partitions: layout.standard_partitions().into(),
            moving: wide(layout.rows.iter().filter(|row| row.is_joint()).count()),
            is_balancing_paused: layout.is_balancing_paused,
            control: names(&layout.control),
            control_before: names(&layout.control_before),
            evenness: standing(layout).into(),
            nodes: nodes.collect(),
            classes: classes.collect(),
            capacity: CapacityState::new(layout),
        }
    }
}

fn disks_of(layout: &Layout) -> Vec<LayoutDisk> {
    let mut held = vec![0_u64; layout.disks.len()];
    let mut coming = held.clone();
    for row in &layout.rows {
        for member in row.holders() {
            held[usize::from(member.disk)] += 1;
        }
        row.newcomers().for_each(|disk| coming[disk] += 1);
    }
    let disks = layout.disks.iter().zip(shares(layout)).enumerate();
    disks
        .map(|(at, (disk, share))| LayoutDisk {
            id: disk.id.to_string(),
            standing: match disk.standing {
                DiskStanding::In => "in".to_owned(),
                DiskStanding::Out => "out".to_owned(),
            },
            weight_bytes: disk.capacity_bytes,
            weight_before_bytes: disk.capacity_before_bytes,
            size_bytes: disk.size_bytes,
            partitions: held[at],
            coming: coming[at],
            share: wide(share),
        })
        .collect()
}

impl From<Standing> for Evenness {
    fn from(standing: Standing) -> Self {
        Self {
            off_weight: standing.off_weight,
            off_share: standing.off_share,
            nodes: standing.nodes,
            zones: standing.zones,
            zones_possible: standing.zones_possible,
            incomplete: standing.incomplete,
        }
    }
}

impl LayoutPlan {
    /// Of a preview. `before` is the layout that it was made for.
    pub fn new(before: &Layout, preview: &Preview, replica_bytes: u64, rate: u64) -> Self {
        let outcome = &preview.outcome;
        let rate = rate.max(1);
        let node_of = |id: DiskId| {
            let name = outcome.node_of(id).map(|node| node.name.clone());
            name.unwrap_or_default()
        };
        let disks = preview.disks.iter().zip(&outcome.disks);
        let touched = disks.filter(|(disk, _)| {
            disk.partitions_before != disk.partitions_after || disk.bytes_in + disk.bytes_out > 0
        });
        Self {
            version: before.version,
            partitions: preview.partitions,
            replicas: preview.replicas,
            replicas_moved: ringfort_ring::plan::replicas_moved(before),
            replicas_least: preview.replicas_least,
            replicas_without_room: preview.replicas_without_room,
            replica_bytes,
            bytes: preview.bytes,
            busiest_node_bytes: preview.busiest_node_bytes,
            node_bytes_per_s: rate,
            seconds: preview.busiest_node_bytes.div_ceil(rate),
            before: preview.before.into(),
            after: preview.after.into(),
            disks: touched
                .map(|(disk, entry)| PlannedDisk {
                    node: node_of(disk.disk),
                    disk: disk.disk.to_string(),
                    weight_bytes: entry.capacity_bytes,
                    partitions_before: disk.partitions_before,
                    partitions_after: disk.partitions_after,
                    bytes_in: disk.bytes_in,
                    bytes_out: disk.bytes_out,
                })
                .collect(),
            capacity: CapacityState::new(outcome),
            given_up: Vec::new(),
            effect: None,
            warnings: level_warning(before, outcome)
                .into_iter()
                .chain(replicas_warning(before, outcome))
                .chain(class_warnings(before, outcome))
                .chain(code_warnings(before, outcome))
                .chain(warnings(preview))
                .chain(full_disk_warnings(preview))
                .collect(),
        }
    }
}

/// Of all changes this one alone cannot be taken back.
fn level_warning(before: &Layout, outcome: &Layout) -> Option<String> {
    let level = outcome.level;
    (level > before.level).then(|| {
        format!(
            "the feature level rises to {level}, which cannot be undone: releases that do not support it are refused from \
             then on, and no longer start on these folders"
        )
    })
}

/// Fewer replicas move nothing, so the rest of a plan looks harmless.
fn replicas_warning(before: &Layout, outcome: &Layout) -> Option<String> {
    let (from, to) = (before.replicas, outcome.replicas);
    (to < from).then(|| {
        let risk = match to {
            1 => "losing any disk will lose data",
            _ => "fewer disks can fail without an outage or data loss",
        };
        format!("the number of replicas falls from {from} to {to}: {risk}")
    })
}

/// Says where a change makes a storage class less safe than `STANDARD`, or gives up its only copies.
fn class_warnings(before: &Layout, outcome: &Layout) -> Vec<String> {
    let mut warnings = Vec::new();
    for (class, section) in outcome.classes.iter().zip(outcome.sections().skip(1)) {
        let pool = section.layout;
        let (name, rule) = (class.name, &class.rule);
        let is_changed = before.class(name).is_none_or(|was| was.rule != *rule);
        if is_changed && pool.replicas == 1 && outcome.replicas > 1 {
            warnings.push(format!(
                "objects of the class {name} will have one replica: they cannot be read while its disk is down, and are \
                 lost with it"
            ));
        }
        let of_pool = standing(&pool);
        if is_changed && of_pool.nodes < u64::from(pool.replicas) && !rule.zones.is_empty() {
            warnings.push(format!(
                "some objects of the class {name} will have several replicas on one node"
            ));
        }
        if pool.replicas == 1 && of_pool.incomplete > 0 {
            warnings.push(format!(
                "{} partitions of the class {name} have their only replica on a node or disk that is out, and cannot be \
                 rebuilt elsewhere while it is",
                of_pool.incomplete
            ));
        }
    }
    warnings
}

/// What an operator ought to think about before.
fn warnings(preview: &Preview) -> Vec<String> {
    let (outcome, before, after) = (&preview.outcome, &preview.before, &preview.after);
    let mut warnings = Vec::new();
    if outcome.is_balancing_paused {
        warnings.push(
            "balancing is paused: only repairs move data until `ringfort layout resume`".to_owned(),
        );
    }
    if after.nodes < before.nodes && after.nodes < u64::from(outcome.replicas) {
        warnings.push(format!(
            "some partitions would have all copies on {} nodes: losing one node may lose the majority",
            after.nodes
        ));
    }
    if after.zones < before.zones && after.zones < u64::from(outcome.replicas) {
        warnings.push(format!(
            "some partitions would have all copies in {} zones instead of {}",
            after.zones, before.zones
        ));
    }
    if after.incomplete > 0 {
        warnings.push(format!(
            "{} partitions would lack some of their replicas: there is no disk to take them",
            after.incomplete
        ));
    }
    warnings
}

fn full_disk_warnings(preview: &Preview) -> Vec<String> {
    let outcome = &preview.outcome;
    let mut warnings = Vec::new();
    for (disk, entry) in preview.disks.iter().zip(&outcome.disks) {
        let (id, held, size) = (entry.id, disk.bytes_after, entry.size_bytes);
        let name = outcome.node_of(id).map_or("?", |node| node.name.as_str());
        if disk.bytes_without_room > 0 {
            warnings.push(format!(
                "disk {id} of {name} would be full: it lacks room for about {} of its share, and gets only what fits",
                bytes(disk.bytes_without_room)
            ));
        // A tenth is kept free: compaction needs room.
        } else if size > 0 && held > size / 10 * 9 {
            warnings.push(format!(
                "disk {id} of {name} would be full: about {held} of {size} bytes"
            ));
        }
    }
    if preview.replicas_without_room > 0 {
        warnings.push(no_room(preview.replicas_without_room));
    }
    warnings
}

/// Says that replicas wait for room, and what to do.
pub fn no_room(replicas: u64) -> String {
    format!(
        "no disk has room for {replicas} replicas, so their repair or move cannot end: add a disk, delete objects, or lower the \
         weight of a full disk"
    )
}
