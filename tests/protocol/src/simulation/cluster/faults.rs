//! What befalls a cluster, and what an operator does to it.

use super::layouts::is_gone;
use super::settings::WEIGHT;
use super::{Cluster, ClusterEvent, Parts, propose};
use crate::simulation::message::Process;
use crate::simulation::world::{Event, World, identity};
use ringfort_ring::change::{Change, Drained, LayoutChange, apply};
use ringfort_ring::quorum::Replica as Identity;

impl Cluster {
    pub(super) fn schedule_faults(&self, world: &mut World) {
        let settings = &self.settings;
        let (within, outage) = (world.settings.faults_within_us, world.settings.outage_us);
        let cluster = |event| Event::Cluster(event);
        for _ in 0..settings.node_crashes {
            let (at, down) = (world.random.below(within), world.random.below(outage));
            let node = world.random.index(self.nodes.len());
            world.after(at, cluster(ClusterEvent::CrashNode(node)));
            world.after(at + down + 1, cluster(ClusterEvent::RestartNode(node)));
        }
        for _ in 0..settings.pauses {
            let (at, for_us) = (world.random.below(within), world.random.below(outage));
            let node = world.random.index(self.nodes.len());
            world.after(at, cluster(ClusterEvent::Pause { node, for_us }));
        }
        for _ in 0..settings.node_cuts {
            let (at, down) = (world.random.below(within), world.random.below(outage));
            self.schedule_cut(at, down, world);
        }
        for _ in 0..settings.wipes {
            let at = world.random.below(within);
            let disk = world.random.index(self.joiners.len());
            world.after(at, cluster(ClusterEvent::Wipe(disk)));
        }
        for _ in 0..settings.closes {
            let at = world.random.below(within);
            let disk = world.random.index(self.joiners.len());
            world.after(at, cluster(ClusterEvent::Close(disk)));
        }
        for _ in 0..settings.changes {
            let at = world.random.below(within);
            world.after(at, cluster(ClusterEvent::Operate));
        }
        for _ in 0..settings.resizes {
            let at = world.random.below(within);
            world.after(at, cluster(ClusterEvent::Resize));
        }
        for _ in 0..settings.raises {
            let at = world.random.below(within);
            world.after(at, cluster(ClusterEvent::Raise));
        }
    }

    /// Two nodes do not hear each other, or one does not hear the other; or a node hears nobody, or nobody it.
    fn schedule_cut(&self, at: u64, down: u64, world: &mut World) {
        let one = world.random.index(self.nodes.len());
        let others: Vec<usize> = if world.random.chance(400) {
            (0..self.nodes.len()).filter(|node| *node != one).collect()
        } else {
            vec![world.random.index(self.nodes.len())]
        };
        let way = world.random.below(3);
        for other in others {
            let (one, other) = (Process::Node(one), Process::Node(other));
            for (from, to) in [(one, other), (other, one)]
                .into_iter()
                .skip(usize::from(way == 0))
            {
                world.after(at, Event::Cut { from, to });
                world.after(at + down + 1, Event::Mend { from, to });
                if way == 1 {
                    break;
                }
            }
        }
    }

    pub(super) fn crash(&mut self, node: usize, parts: &mut Parts<'_>) {
        if parts.world.is_healed || !self.nodes[node].is_alive {
            return;
        }
        self.nodes[node].is_alive = false;
        for disk in self.disks(node, parts.world) {
            parts.replicas[disk].crash(parts.world);
            self.joiners[disk].forget();
            self.sweepers[disk].forget();
        }
        for conductor in &mut self.conductors {
            if conductor.node == node {
                conductor.restart();
            }
        }
    }

    pub(super) fn restart(&mut self, node: usize, parts: &mut Parts<'_>) {
        let now = parts.world.now_us;
        let entry = &mut self.nodes[node];
        if entry.is_alive {
            return;
        }
        entry.is_alive = true;
        entry.heard.fill(now);
        entry.paused_until = 0;
        for disk in self.disks(node, parts.world) {
            parts.replicas[disk].restart(parts.world);
        }
        self.take_in(node, parts);
    }

    /// Everything is mended, and the clocks are right: from here on it must come to rest.
    pub(in crate::simulation) fn heal(&mut self, parts: &mut Parts<'_>) {
        self.healed_at = parts.world.now_us;
        for node in 0..self.nodes.len() {
            self.nodes[node].paused_until = 0;
            self.restart(node, parts);
        }
    }

    pub(super) fn wipe(&mut self, disk: usize, parts: &mut Parts<'_>) {
        if parts.world.is_healed || !self.may_lose(disk, parts) {
            return;
        }
        self.joiners[disk].forget();
        self.sweepers[disk].forget();
        self.layouts.happened.lost += 1;
        let is_down = !parts.replicas[disk].is_alive();
        parts.replicas[disk].wipe(parts.world);
        if is_down {
            parts.replicas[disk].crash(parts.world);
        }
    }

    pub(super) fn close(&mut self, disk: usize, parts: &mut Parts<'_>) {
        let layout = self.layouts.newest();
        let weighted = layout
            .disks
            .iter()
            .filter(|entry| layout.weight_bytes(entry) > 0);
        let is_room = weighted.count() > usize::from(layout.replicas);
        if parts.world.is_healed || !is_room || !self.may_lose(disk, parts) {
            return;
        }
        self.joiners[disk].forget();
        self.sweepers[disk].forget();
        self.layouts.happened.lost += 1;
        parts.replicas[disk].close(parts.world);
    }

    /// Whether each row, and each half of one that moves, keeps a majority that has its state.
    fn may_lose(&self, disk: usize, parts: &Parts<'_>) -> bool {
        let id = identity(disk, 0).disk;
        parts
            .world
            .rows
            .iter()
            .enumerate()
            .all(|(partition, rows)| {
                let Some((_, row)) = rows.last() else {
                    return true;
                };
                [Some(&row.old), row.new.as_ref()]
                    .into_iter()
                    .flatten()
                    .filter(|set| set.iter().any(|member| member.disk == id))
                    .all(|set| {
                        let is_lost = |member: &&Identity| {
                            let replica =
                                &parts.replicas[crate::simulation::world::index_of(member.disk)];
                            member.disk == id || is_gone(replica, partition, **member)
                        };
                        set.iter().filter(is_lost).count() <= (set.len() - 1) / 2
                    })
            })
    }

    /// An operator wants another number of replicas, and that something comes of it.
    pub(super) fn resize(&self, parts: &mut Parts<'_>) {
        if parts.world.is_healed {
            return;
        }
        let layout = self.layouts.newest();
        let others: Vec<u8> = [1, 3, 5]
            .into_iter()
            .filter(|count| *count != layout.replicas)
            .collect();
        let change: LayoutChange = match layout.is_balancing_paused {
            true => Change::Resume,
            false => Change::SetReplicas(parts.world.random.pick(&others)),
        };
        if let Ok(next) = apply(&layout, &change) {
            propose(&self.settings, next, parts.world);
        }
    }

    /// An operator changes something; what the layout refuses is not done.
    pub(super) fn operate(&mut self, parts: &mut Parts<'_>) {
        if parts.world.is_healed {
            return;
        }
        let layout = self.layouts.newest();
        let random = &mut parts.world.random;
        let disk = layout.disks[random.index(layout.disks.len())].id;
        let node = layout.nodes[random.index(layout.nodes.len())].id;
        let change: LayoutChange = match random.below(13) {
            0 | 1 => Change::Drain(Drained::Disk(disk)),
            2 => Change::Drain(Drained::Node(node)),
            3 | 12 => Change::Abort,
            4 => Change::Pause,
            5 => Change::Resume,
            6 => Change::SetReplicas(random.pick(&[1, 3, 3, 5])),
            _ => {
                // One that has none, where there is one.
                let idle = layout.disks.iter().find(|entry| entry.capacity_bytes == 0);
                Change::SetWeight {
                    disk: idle.map_or(disk, |entry| entry.id),
                    bytes: WEIGHT,
                }
            }
        };
        if let Ok(next) = apply(&layout, &change) {
            propose(&self.settings, next, parts.world);
        }
    }
}
