//! The layout register, as an oracle: one version after the other, by compare-and-set. What is committed is held against
//! what disks have.

use crate::checkers::Violation;
use crate::simulation::mutation::Mutation;
use crate::simulation::replica::Replica;
use crate::simulation::world::{RowVersion, World, index_of};
use ringfort_ring::id::Epoch;
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout, Member, Members, NodeStanding};
use ringfort_ring::quorum::{Replica as Identity, majority};
use std::rc::Rc;

/// What has been chosen is held by those that decide from now on.
const HELD: &str = "who decides holds what was chosen";
/// Liveness takes no more than a minority of a row away. Not so where one node holds it, nor where an
/// operator has begun: rows whose N changes, and disks that are drained or lost.
const BRAKES: &str = "no row loses its majority to the judgement of liveness";

/// What became of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Happened {
    /// Layouts that were committed.
    pub layouts: u64,
    /// Rows that went on to their new members.
    pub moved: u64,
    /// Rows that went back to their old ones.
    pub returned: u64,
    /// Rows that were sent elsewhere while they moved.
    pub redirected: u64,
    /// Nodes that were out.
    pub outs: u64,
    /// Disks that were wiped or closed.
    pub lost: u64,
    /// Layouts that came too late to be committed.
    pub refused: u64,
    /// Changes of N.
    pub resized: u64,
    /// Generations that were raised in every partition.
    pub raised: u64,
}

pub(super) struct Layouts {
    pub(super) happened: Happened,
    versions: Vec<Rc<Layout>>,
    pub(super) violations: Vec<Violation>,
}

impl Layouts {
    pub(super) fn new(first: Layout, world: &mut World) -> Self {
        let mut layouts = Self {
            happened: Happened::default(),
            versions: Vec::new(),
            violations: Vec::new(),
        };
        world.rows = vec![Vec::new(); first.rows.len()];
        layouts.publish(first, world);
        layouts
    }

    pub(super) fn newest(&self) -> Rc<Layout> {
        Rc::clone(&self.versions[self.versions.len() - 1])
    }

    pub(super) fn newest_version(&self) -> u64 {
        u64::try_from(self.versions.len()).unwrap_or(u64::MAX)
    }

    pub(super) fn version(&self, version: u64) -> Rc<Layout> {
        let at = usize::try_from(version.max(1) - 1).unwrap_or(usize::MAX);
        Rc::clone(&self.versions[at.min(self.versions.len() - 1)])
    }

    /// Commits the successor of a version; false where another one came before.
    pub(super) fn commit(
        &mut self,
        mut layout: Layout,
        world: &mut World,
        replicas: &[Replica],
    ) -> bool {
        let next = self.newest_version() + 1;
        if layout.version != next {
            if !world.has(Mutation::NoCompareAndSet) {
                self.happened.refused += 1;
                return false;
            }
            restamp(&mut layout, next);
        }
        let before = self.newest();
        self.publish(layout, world);
        let after = self.newest();
        self.count(&before, &after);
        for (partition, row) in after.rows.iter().enumerate() {
            if row.epoch == Epoch(next) {
                self.check_row(partition, world, replicas);
            }
        }
        if before.nodes != after.nodes {
            self.check_brakes(&before, &after);
        }
        true
    }

    fn count(&mut self, before: &Layout, after: &Layout) {
        let happened = &mut self.happened;
        happened.layouts += 1;
        for (before, after) in before.rows.iter().zip(&after.rows) {
            match (&before.members, &after.members) {
                (Members::Joint { old, .. }, Members::Stable(now)) if old == now => {
                    happened.returned += 1;
                }
                (Members::Joint { .. }, Members::Stable(_)) => happened.moved += 1,
                (Members::Joint { .. }, Members::Joint { .. }) if before != after => {
                    happened.redirected += 1;
                }
                _ => {}
            }
        }
        let outs = |layout: &Layout| {
            let nodes = layout.nodes.iter();
            nodes
                .filter(|node| node.standing == NodeStanding::Out)
                .count()
        };
        happened.resized += u64::from(before.replicas != after.replicas);
        happened.outs += u64::from(outs(after) > outs(before));
    }

    fn publish(&mut self, layout: Layout, world: &mut World) {
        for (partition, row) in layout.rows.iter().enumerate() {
            if row.epoch != Epoch(layout.version) {
                continue;
            }
            let (old, new) = match &row.members {
                Members::Stable(members) => (members, None),
                Members::Joint { old, new } => (old, Some(new)),
            };
            let row = RowVersion {
                old: identities(&layout, old),
                new: new.map(|new| identities(&layout, new)),
            };
            world.note(layout.version);
            world.rows[partition].push((Epoch(layout.version), row));
            for key in world.keys_of(partition) {
                world.chunks.on_row(key, &world.rows[partition]);
            }
        }
        self.versions.push(Rc::new(layout));
    }

    /// A majority of those that decide has what was chosen last, of each key. One that has lost its state since it copied
    /// is a fault that the others make up for.
    pub(super) fn check_row(&mut self, partition: usize, world: &World, replicas: &[Replica]) {
        let (_, row) = &world.rows[partition][world.rows[partition].len() - 1];
        if row.new.is_some() {
            return;
        }
        for key in world.keys_of(partition) {
            let (chosen, is_tombstone) = world.chunks.newest_chosen(key);
            let holds = |member: &&Identity| {
                let replica = &replicas[index_of(member.disk)];
                let membership = &replica.disk.memberships[partition];
                let is_held = replica.disk.ballot(key) >= chosen
                    || is_tombstone && membership.floor >= chosen;
                is_gone(replica, partition, **member)
                    || (membership.joined == member.joined && is_held)
            };
            let count = row.old.iter().filter(holds).count();
            if count < majority(row.old.len()) {
                let what = format!(
                    "key {key}: {count} of {:?} have {chosen:?}, in version {}",
                    row.old,
                    self.newest_version()
                );
                self.violations.push(Violation {
                    promise: HELD,
                    what,
                });
            }
        }
    }

    fn check_brakes(&mut self, before: &Layout, after: &Layout) {
        // The nodes that are out, of each member that is on one.
        let outs = |layout: &Layout, members: &[Member]| -> Vec<u16> {
            let disks = members
                .iter()
                .map(|member| &layout.disks[usize::from(member.disk)]);
            let is_out = |node: u16| {
                let node = &layout.nodes[usize::from(node)];
                node.standing == NodeStanding::Out
            };
            let weighs =
                |disk: &DiskEntry| disk.capacity_bytes > 0 && disk.standing == DiskStanding::In;
            let outs = disks.filter(|disk| weighs(disk) && is_out(disk.node));
            outs.map(|disk| disk.node).collect()
        };
        for row in &after.rows {
            let Members::Stable(members) = &row.members else {
                continue;
            };
            let (out, was_out) = (outs(after, members), outs(before, members));
            let is_whole = members.len() == usize::from(after.replicas);
            let is_one = out.iter().all(|node| *node == out[0]);
            let is_worse = is_whole && !is_one && out.len() > was_out.len();
            if is_worse && members.len() - out.len() < majority(members.len()) {
                let what = format!("version {}: {members:?}", after.version);
                self.violations.push(Violation {
                    promise: BRAKES,
                    what,
                });
            }
        }
    }
}

/// Whether a member's state is lost for good.
pub(super) fn is_gone(replica: &Replica, partition: usize, member: Identity) -> bool {
    replica.is_closed() || replica.disk.memberships[partition].lost >= member.joined
}

/// Whether a disk's standing is out.
pub(super) fn is_out(layout: &Layout, member: &Member) -> bool {
    layout.disks[usize::from(member.disk)].standing == DiskStanding::Out
}

pub(super) fn identities(layout: &Layout, members: &[Member]) -> Vec<Identity> {
    members
        .iter()
        .map(|member| Identity {
            disk: layout.disks[usize::from(member.disk)].id,
            joined: member.joined,
        })
        .collect()
}

/// What a register without compare-and-set makes of a layout that follows an older one.
fn restamp(layout: &mut Layout, version: u64) {
    let stale = Epoch(layout.version);
    layout.version = version;
    for row in &mut layout.rows {
        if row.epoch != stale {
            continue;
        }
        row.epoch = Epoch(version);
        let sets: [&mut Vec<Member>; 2] = match &mut row.members {
            Members::Stable(members) => [members, &mut Vec::new()],
            Members::Joint { old, new } => [old, new],
        };
        for member in sets.into_iter().flatten() {
            if member.joined == stale {
                member.joined = Epoch(version);
            }
        }
    }
}
