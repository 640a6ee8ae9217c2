//! The faults, and which of them count as alike.

use crate::world::{Condition, DISK_BYTES, RESERVE_BYTES, World};
use ringfort_ring::change::{Change, apply};
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::Row;
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
pub(crate) enum Fault {
    DeadNode(NodeId),
    CutLink(NodeId, NodeId),
    Disk(DiskId, Harm),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Harm {
    Failed,
    Missing,
    Hung,
    Full,
    /// The disk has ended its identities, but keeps its data.
    Damaged,
    /// The disk was marked out, and serves again.
    Returned,
}

/// Faults with the same role are alike, up to the names of their nodes and disks.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Role {
    harm: Option<Harm>,
    nodes: Vec<NodeRole>,
    is_drained: bool,
    is_filling: bool,
    is_same_disk: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NodeRole {
    /// Whether the fault takes a vote from the control set.
    decides: bool,
    /// Whether the earlier fault has hit this node.
    is_same_node: bool,
    is_same_zone: bool,
}

impl Fault {
    /// Returns one fault for each role: the one that shares the most partitions with the `earlier` fault.
    pub(crate) fn distinct(world: &World, earlier: Option<Self>) -> Vec<Self> {
        use Harm::{Damaged, Failed, Full, Hung, Missing, Returned};
        let mut all = Vec::new();
        for node in world.living() {
            all.push(Self::DeadNode(node));
            let peers = world
                .living()
                .filter(|it| *it > node && world.reaches(node, *it));
            all.extend(peers.map(|it| Self::CutLink(node, it)));
        }
        for disk in world.layout.disks.iter().filter(|it| !world.is_dead(it.id)) {
            all.extend(
                [Failed, Missing, Hung, Full, Damaged, Returned].map(|it| Self::Disk(disk.id, it)),
            );
        }

        // The order of two faults matters only if the conductor reacts in between.
        if let Some(earlier) = earlier.filter(|_| !world.is_slow) {
            all.retain(|it| it.harm() <= earlier.harm());
        }

        let hit_before = earlier.map_or(0, |it| it.partitions(world));
        all.reverse();
        all.sort_by_cached_key(|fault| {
            let hit = fault.partitions(world);
            ((hit & hit_before).count_ones(), hit.count_ones())
        });
        let mut by_role = BTreeMap::new();
        for fault in all {
            by_role.insert(fault.role(world, earlier), fault);
        }
        by_role.into_values().collect()
    }

    fn harm(self) -> Option<Harm> {
        match self {
            Self::Disk(_, harm) => Some(harm),
            _ => None,
        }
    }

    fn nodes(self, world: &World) -> Vec<NodeId> {
        match self {
            Self::DeadNode(node) => vec![node],
            Self::CutLink(one, other) => vec![one, other],
            Self::Disk(disk, _) => vec![world.node_of(disk)],
        }
    }

    /// Returns one bit for each disk of the layout that the fault hits.
    fn disks(self, world: &World) -> u64 {
        let nodes = self.nodes(world);
        let hit = world.layout.disks.iter().map(|it| match self {
            Self::Disk(disk, _) => it.id == disk,
            _ => nodes.contains(&world.layout.nodes[usize::from(it.node)].id),
        });
        hit.enumerate().map(|(at, it)| u64::from(it) << at).sum()
    }

    /// Returns one bit for each partition that the fault hits.
    fn partitions(self, world: &World) -> u64 {
        let disks = self.disks(world);
        let is_hit = |row: &Row| row.holders().any(|it| disks & (1 << it.disk) != 0);
        world
            .rows()
            .map(|(id, row)| u64::from(is_hit(row)) << id.0)
            .sum()
    }

    fn role(self, world: &World, earlier: Option<Self>) -> Role {
        let layout = &world.layout;
        let harm = self.harm();
        let before = earlier.map(|it| it.nodes(world)).unwrap_or_default();
        let zone = |node: NodeId| &layout.node(node).unwrap().1.zone;
        let mut nodes = Vec::from_iter(self.nodes(world).into_iter().map(|node| NodeRole {
            decides: harm.is_none() && layout.control_ids().0.contains(&node),
            is_same_node: before.contains(&node),
            is_same_zone: before.iter().any(|it| zone(*it) == zone(node)),
        }));
        nodes.sort();

        let disks = self.disks(world);
        let is_hit = |at: usize| disks & (1 << at) != 0;
        let drained = layout.disks.iter().position(|it| it.capacity_bytes == 0);
        Role {
            harm,
            nodes,
            is_drained: drained.is_some_and(is_hit),
            is_filling: layout.rows.iter().flat_map(Row::newcomers).any(is_hit),
            is_same_disk: earlier.is_some_and(|it| it.disks(world) == disks),
        }
    }

    /// Returns the store after this fault. Returns `None` if the fault cannot happen, or leaves no node to ask for advice.
    pub(crate) fn strike(self, before: &World) -> Option<World> {
        let mut world = before.clone();
        match self {
            Self::DeadNode(node) => {
                world.dead.insert(node);
                world.cuts.retain(|it| it.0 != node && it.1 != node);
            }
            Self::CutLink(one, other) => world.cuts.extend([(one, other), (other, one)]),
            Self::Disk(disk, Harm::Failed) => world.disk_mut(disk).condition = Condition::Failed,
            Self::Disk(disk, Harm::Missing) => world.disk_mut(disk).condition = Condition::Missing,
            Self::Disk(disk, Harm::Hung) => world.disk_mut(disk).condition = Condition::Hangs,
            Self::Disk(disk, Harm::Full) => {
                let live_bytes = before.live_bytes()[before.layout.disk(disk)?.0];
                world.disk_mut(disk).foreign_bytes =
                    DISK_BYTES - live_bytes - RESERVE_BYTES / 4 * 3;
            }
            Self::Disk(disk, Harm::Damaged) => {
                for (partition, _) in before.rows() {
                    let members = before.layout.rule(partition)?.members().into_iter();
                    world.ended.extend(
                        members
                            .filter(|it| it.disk == disk)
                            .map(|it| (partition, it)),
                    );
                }
            }
            Self::Disk(disk, Harm::Returned) => {
                before.living().find(|it| before.can_decide(*it))?;
                world.install(apply(&before.layout, &Change::DiskOut { disk }).ok()?);
                world.disk_mut(disk).condition = Condition::Works;
            }
        }
        world.living().next()?;
        if world.is_slow {
            world.wait();
        }
        Some(world)
    }

    pub(crate) fn describe(self, world: &World) -> String {
        match self {
            Self::DeadNode(node) => format!("Dead {}", world.name(node)),
            Self::CutLink(one, other) => format!("Cut {}-{}", world.name(one), world.name(other)),
            Self::Disk(disk, harm) => format!("{harm:?} {:.8}", disk.to_string()),
        }
    }
}
