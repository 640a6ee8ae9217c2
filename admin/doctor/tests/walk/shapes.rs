//! The stores in which the walk begins.

use crate::world::{DISK_BYTES, World, disk_id, node_id};
use ringfort_ring::assign::{Limits, advance, first_layout};
use ringfort_ring::change::{Change, Drained, apply};
use ringfort_ring::id::ClusterId;
use ringfort_ring::layout::DiskEntry;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
use std::fmt;

#[derive(Clone, Copy)]
pub(crate) struct Shape {
    nodes: usize,
    /// The disks of each node.
    disks: usize,
    zones: usize,
    replicas: u8,
    code: Option<&'static str>,
    /// Whether the last disk is being drained onto a new disk beside it.
    is_moving: bool,
}

impl Shape {
    /// Every combination, the smallest first. A layout cannot have two replicas.
    pub(crate) fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for (nodes, zones) in [(1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (6, 1), (6, 3)] {
            for disks in 1..=3 {
                for (replicas, code) in [(1, None), (3, None), (3, Some("2+1")), (3, Some("4+2"))] {
                    all.extend([false, true].map(|is_moving| Self {
                        nodes,
                        disks,
                        zones,
                        replicas,
                        code,
                        is_moving,
                    }));
                }
            }
        }
        all.retain(|it| it.zones == 1 || (it.disks == 1 && it.replicas > 1));
        all.sort_by_key(|it| (it.is_moving, it.nodes * it.disks));
        all
    }

    /// Returns a healthy store, or `None` if the replicas or the code do not fit the disks.
    pub(crate) fn build(self) -> Option<World> {
        let disks = self.nodes * self.disks;
        if disks < usize::from(self.replicas) {
            return None;
        }
        // There are just enough partitions for every disk to hold some.
        let partitions = |width: usize| u32::try_from(disks.div_ceil(width) + 1).unwrap();
        let layout = first_layout(&self.topology(), partitions(self.replicas.into()));
        let mut layout = layout.unwrap();
        if let Some(code) = self.code {
            layout = layout.with_first_code(code.parse().unwrap()).ok()?;
            let pool = &mut layout.pools[0];
            pool.partitions = partitions(pool.code.width());
            layout
                .rows
                .truncate((pool.first + pool.partitions) as usize);
        }
        let mut world = World::new(layout);
        world.wait();
        if self.is_moving {
            start_moving(&mut world);
        }
        Some(world)
    }

    fn topology(self) -> Topology {
        let nodes = Vec::from_iter((1..=self.nodes).map(|node| {
            let disk = |disk| DiskSpec {
                id: disk_id(node, disk),
                capacity_bytes: DISK_BYTES,
            };
            NodeSpec {
                id: node_id(node),
                name: format!("n{node}"),
                address: format!("n{node}:9010"),
                zone: match self.zones {
                    1 => String::new(),
                    zones => format!("z{}", node % zones),
                },
                disks: (1..=self.disks).map(disk).collect(),
            }
        }));
        Topology {
            cluster: ClusterId::from_u128(1),
            replicas: self.replicas,
            control: Topology::suggest_control(&nodes, 3),
            nodes,
        }
    }
}

fn start_moving(world: &mut World) {
    let old = world.layout.disks.last().unwrap().clone();
    let new = DiskEntry::new(world.new_disk(), old.node, DISK_BYTES);
    world.layout.disks.push(new);
    let drained = apply(&world.layout, &Change::Drain(Drained::Disk(old.id))).unwrap();
    let limits = Limits {
        joint_max: usize::MAX,
        balances: true,
        lost: &[],
        silent: &[],
    };
    world.install(advance(&drained, &limits).unwrap().0);
}

impl fmt::Display for Shape {
    /// Writes, for example, `6x1 4+2 zones moving`: six nodes with one disk each.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self
            .code
            .map_or_else(|| format!("N={}", self.replicas), str::to_owned);
        let zones = if self.zones > 1 { " zones" } else { "" };
        let state = if self.is_moving { "moving" } else { "stable" };
        write!(f, "{}x{} {scheme}{zones} {state}", self.nodes, self.disks)
    }
}
