//! The independent count. It reads the layout's tables and the model's hardware, and tries out every failure. It calls none of the
//! product's rules for quorums, codes or margins.

use crate::world::{RESERVE_BYTES, World};
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::Member;
use std::collections::BTreeMap;

/// One bit for each disk of the layout.
pub(crate) type Disks = u64;
/// One bit for each partition.
pub(crate) type Partitions = u64;

struct Partition {
    /// The members and, during a move, the future members.
    sets: Vec<Set>,
    /// How many fragments a read needs; `None` for replicas.
    fragments_min: Option<u32>,
    copies: Disks,
}

struct Set {
    members: Disks,
    voters: Disks,
}

impl Set {
    fn has_majority(&self, up: Disks) -> bool {
        2 * (self.voters & up).count_ones() > self.members.count_ones()
    }
}

impl Partition {
    fn has_sources(&self, up: Disks) -> bool {
        match self.fragments_min {
            Some(k) => (self.sets[0].voters & up).count_ones() >= k,
            None => self.sets[0].has_majority(up),
        }
    }

    fn answers(&self, up: Disks) -> bool {
        match self.fragments_min {
            Some(_) => self.has_sources(up),
            None => self.sets.iter().all(|it| it.has_majority(up)),
        }
    }

    fn has_data(&self, up: Disks) -> bool {
        (self.copies & up).count_ones() >= self.fragments_min.unwrap_or(1)
    }
}

pub(crate) struct Truth<'a> {
    world: &'a World,
    partitions: Vec<Partition>,
    full: Disks,
    /// What fails together: each disk, the disks of each node, and those of each zone.
    pub(crate) domains: [Vec<Disks>; 3],
}

impl<'a> Truth<'a> {
    pub(crate) fn of(world: &'a World) -> Self {
        let layout = &world.layout;
        let mut partitions = Vec::new();
        for (id, row) in world.rows() {
            let set = |members: &[Member]| Set {
                members: members.iter().map(|it| 1_u64 << it.disk).sum(),
                voters: members
                    .iter()
                    .map(|it| u64::from(world.may_vote(id, it)) << it.disk)
                    .sum(),
            };
            let (old, new) = row.members.sets();
            let pool = layout.pools.iter().rfind(|it| it.first <= id.0);
            let has_copy = |it: &Member| world.copies[id.0 as usize].contains(&world.disk_of(it));
            partitions.push(Partition {
                sets: [old, new]
                    .into_iter()
                    .filter(|it| !it.is_empty())
                    .map(set)
                    .collect(),
                fragments_min: pool.map(|it| it.code.k().try_into().unwrap()),
                copies: old
                    .iter()
                    .map(|it| u64::from(has_copy(it)) << it.disk)
                    .sum(),
            });
        }

        let mut full = 0;
        let mut nodes = vec![0; layout.nodes.len()];
        let mut zones: BTreeMap<&str, Disks> = BTreeMap::new();
        for ((at, disk), live_bytes) in layout.disks.iter().enumerate().zip(world.live_bytes()) {
            let node = usize::from(disk.node);
            nodes[node] |= 1 << at;
            *zones.entry(&layout.nodes[node].zone).or_default() |= 1 << at;
            full |= u64::from(world.free_bytes(disk.id, live_bytes) < RESERVE_BYTES) << at;
        }
        let disks = (0..layout.disks.len()).map(|at| 1 << at).collect();
        Self {
            world,
            partitions,
            full,
            domains: [disks, nodes, zones.into_values().collect()],
        }
    }

    fn disks(&self, is_so: impl Fn(DiskId) -> bool) -> Disks {
        let disks = self.world.layout.disks.iter().enumerate();
        disks.map(|(at, it)| u64::from(is_so(it.id)) << at).sum()
    }

    fn partitions(&self, is_so: impl Fn(&Partition) -> bool) -> Partitions {
        let partitions = self.partitions.iter().enumerate();
        partitions.map(|(at, it)| u64::from(is_so(it)) << at).sum()
    }

    pub(crate) fn all(&self) -> Partitions {
        (1 << self.partitions.len()) - 1
    }

    pub(crate) fn coded(&self) -> Partitions {
        self.partitions(|it| it.fragments_min.is_some())
    }

    /// The disks that serve the gateway on `node`.
    pub(crate) fn seen_from(&self, node: NodeId) -> Disks {
        self.disks(|it| self.world.serves(node, it))
    }

    /// The disks that work, or will once the operator has repaired links and cables.
    pub(crate) fn living(&self) -> Disks {
        self.disks(|it| !self.world.is_dead(it))
    }

    /// The partitions that answer reads with only the disks `up`.
    pub(crate) fn readable(&self, up: Disks) -> Partitions {
        self.partitions(|it| it.answers(up))
    }

    /// The partitions that answer reads with what was written before the faults.
    pub(crate) fn served(&self, up: Disks) -> Partitions {
        self.partitions(|it| it.answers(up) && it.has_data(up & it.sets[0].voters))
    }

    /// The partitions whose data still exists on hardware that is not dead.
    pub(crate) fn savable(&self) -> Partitions {
        let living = self.living();
        self.partitions(|it| it.has_data(living))
    }

    pub(crate) fn writable(&self, up: Disks) -> Partitions {
        let writers = up & !self.full;
        self.partitions(|partition| {
            let stores = |set: &Set| match partition.fragments_min {
                Some(k) => self.stores_whole_copies(set, k, writers),
                None => set.has_majority(writers),
            };
            partition.answers(up) && partition.sets.iter().all(stores)
        })
    }

    /// With three replicas, a coded write must survive one more failure of each kind that a full set of fragments survives.
    fn stores_whole_copies(&self, set: &Set, k: u32, writers: Disks) -> bool {
        let copies = set.voters & writers;
        let is_safe = |domains: &Vec<Disks>| {
            domains.iter().all(|it| copies & !it != 0)
                || domains
                    .iter()
                    .any(|it| (set.members & !it).count_ones() < k)
        };
        copies != 0 && (self.world.layout.replicas == 1 || self.domains.iter().all(is_safe))
    }

    /// The partitions whose members all serve and vote.
    pub(crate) fn whole(&self, up: Disks) -> Partitions {
        let replicas = u32::from(self.world.layout.replicas);
        self.partitions(|it| {
            let Set { members, voters } = it.sets[0];
            voters & up == members
                && (it.fragments_min.is_some() || members.count_ones() >= replicas)
        })
    }

    /// Whether repairs and new hardware can save everything: the control set can decide, and every partition can be copied.
    pub(crate) fn has_lossless_way(&self) -> bool {
        let living = self.living();
        self.has_control() && self.partitions.iter().all(|it| it.has_sources(living))
    }

    /// Whether most of the control set is alive.
    pub(crate) fn has_control(&self) -> bool {
        let layout = &self.world.layout;
        let is_alive = |at: &&u16| {
            !self
                .world
                .dead
                .contains(&layout.nodes[usize::from(**at)].id)
        };
        let decides =
            |set: &[u16]| set.is_empty() || 2 * set.iter().filter(is_alive).count() > set.len();
        decides(&layout.control) && decides(&layout.control_before)
    }
}

/// Whether `works` holds for the disks `up` after any `count` of the `domains` have failed.
pub(crate) fn survives(
    up: Disks,
    domains: &[Disks],
    count: u64,
    works: &dyn Fn(Disks) -> bool,
) -> bool {
    let without = |at: usize| survives(up & !domains[at], &domains[at + 1..], count - 1, works);
    works(up) && (count == 0 || (0..domains.len()).all(without))
}
