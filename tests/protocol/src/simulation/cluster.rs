//! The whole of a cluster's healing under one seed: nodes with disks, several partitions, and everything that moves,
//! repairs and gives up replicas, at the same time.
//!
//! `ring`'s assignment, change, liveness and quorum machines run under conductors that race; layouts are committed by
//! an oracle with compare-and-set (the control register has a simulation of its own) and reach nodes and gateways late,
//! out of order or never. New members adopt, copy and settle; former ones let go; disks compare sums and are mended.
//! Meanwhile nodes crash, pause and are cut off, disks are wiped or closed, an operator changes weights, N, and his mind.
//!
//! Then everything is mended, and the cluster has to come to rest by itself: every row `Stable`, every member in it and
//! synced, all of them with the same rows. Each committed `Stable` row is held against what was chosen: a majority of it
//! has that.
//!
//! No more is lost than the promises allow: a wipe or a closed disk only where each row, and each half of one that moves,
//! keeps a majority that has its state.

mod conductor;
mod faults;
mod joiner;
mod layouts;
mod raiser;
mod rest;
mod settings;
mod step;
mod sweeper;

use super::gateway::{Gateway, Purpose};
use super::message::{Answered, Process};
use super::mutation::Mutation;
use super::replica::Replica;
use super::run::Simulation;
use super::world::{Event, World};
use crate::checkers::Violation;
use crate::checkers::history::Request;
use crate::random::{Random, mix};
use conductor::Conductor;
use joiner::Joiner;
pub use layouts::Happened;
use layouts::Layouts;
use raiser::Raiser;
use ringfort_ring::assign::first_layout;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::Replica as Identity;
use settings::ClusterSettings;
use step::Report;
use sweeper::Sweeper;

/// The name of the one promise about the end of a run that says nothing about what was lost or invented.
pub const REST: &str = "a healed cluster comes to rest";

/// Sets the seeds of clusters apart from those of one row.
const CLUSTER: u64 = 0x636c_7573_7465_7273;

/// Sets the draws about resizes apart from the others of a seed.
const RESIZES: u64 = 0x7265_7369_7a65;

/// What happens in a cluster beside messages between gateways and disks.
#[derive(Debug)]
pub(super) enum ClusterEvent {
    /// Nodes hear each other, and pass layouts on.
    Beat,
    Tick(usize),
    /// A conductor's question at a node, and the answer.
    Asked {
        conductor: usize,
        round: u64,
        node: usize,
    },
    Told {
        conductor: usize,
        round: u64,
        node: usize,
        report: Box<Report>,
    },
    Commit(Box<Layout>),
    Offer {
        to: Process,
        version: u64,
    },
    Poll(usize),
    Sweep(usize),
    CrashNode(usize),
    RestartNode(usize),
    Pause {
        node: usize,
        for_us: u64,
    },
    Wipe(usize),
    Close(usize),
    Operate,
    /// An operator wants another number of replicas.
    Resize,
    /// Somebody changes the rules by which requests are judged, or goes on with it.
    Raise,
    /// Whether the clients are done and the storm is over.
    Calm,
    Rest,
}

struct Node {
    is_alive: bool,
    /// The newest layout that it durably holds.
    known: u64,
    paused_until: u64,
    /// When it last heard each node.
    heard: Vec<u64>,
}

pub(super) struct Cluster {
    settings: ClusterSettings,
    layouts: Layouts,
    nodes: Vec<Node>,
    conductors: Vec<Conductor>,
    joiners: Vec<Joiner>,
    sweepers: Vec<Sweeper>,
    raiser: Raiser,
    healed_at: u64,
}

/// What of the simulation a cluster acts on.
pub(super) struct Parts<'a> {
    pub(super) world: &'a mut World,
    pub(super) replicas: &'a mut [Replica],
    pub(super) gateways: &'a mut [Gateway],
    pub(super) operations: &'a mut u64,
}

/// Between two beats, in microseconds.
const BEAT_US: u64 = 50_000;

/// The world of a seed, and the cluster in it.
pub(super) fn build(seed: u64, mutation: Option<Mutation>) -> (World, Cluster) {
    let mut random = Random::new(mix(seed ^ CLUSTER));
    let (mut settings, mut cluster) = ClusterSettings::draw(&mut random);
    cluster.draw_resizes(&mut settings, &mut Random::new(mix(seed ^ RESIZES)));
    let mut world = World::with(seed, mutation, settings, random);
    world.chunks.follows_all = true;
    let nodes = cluster.disks_of.len();
    let disks_of = cluster.disks_of.iter().enumerate();
    world.node_of = disks_of
        .flat_map(|(node, count)| std::iter::repeat_n(node, *count))
        .collect();
    let partitions = u32::try_from(world.settings.partitions).unwrap_or(1);
    let topology = cluster.topology();
    let first = first_layout(&topology, partitions).expect("a topology with enough disks");
    let control: Vec<usize> = first.control.iter().map(|at| usize::from(*at)).collect();
    let disks = world.node_of.len();
    let cluster = Cluster {
        layouts: Layouts::new(first, &mut world),
        nodes: (0..nodes)
            .map(|_| Node {
                is_alive: true,
                known: 1,
                paused_until: 0,
                heard: vec![0; nodes],
            })
            .collect(),
        conductors: control
            .into_iter()
            .enumerate()
            .map(|(rank, node)| Conductor::new(node, rank, cluster.liveness))
            .collect(),
        joiners: (0..disks).map(Joiner::new).collect(),
        sweepers: (0..disks).map(Sweeper::new).collect(),
        raiser: Raiser::default(),
        healed_at: u64::MAX,
        settings: cluster,
    };
    (world, cluster)
}

/// The weights of a seed, for people.
pub(super) fn describe(seed: u64) -> String {
    let (world, cluster) = build(seed, None);
    format!("{:?} {:?}", world.settings, cluster.settings)
}

impl Cluster {
    /// Lets the rules by which requests are judged as they are: clients of versions know one generation only.
    pub(super) fn keep_rules(&mut self) {
        self.settings.raises = 0;
    }

    /// Everything that comes again and again, and the faults.
    pub(super) fn schedule(&self, world: &mut World) {
        let settings = &self.settings;
        let cluster = |event| Event::Cluster(event);
        world.after(BEAT_US, cluster(ClusterEvent::Beat));
        for conductor in 0..self.conductors.len() {
            let at = world.random.below(settings.tick_us);
            world.after(at, cluster(ClusterEvent::Tick(conductor)));
        }
        for disk in 0..self.joiners.len() {
            let at = world.random.below(settings.poll_us);
            world.after(at, cluster(ClusterEvent::Poll(disk)));
            let at = world.random.below(settings.sweep_us);
            world.after(at, cluster(ClusterEvent::Sweep(disk)));
        }
        self.schedule_faults(world);
    }

    /// An event whose node is paused waits until that is over; any other comes back.
    pub(super) fn defer(&self, event: Event, world: &mut World) -> Option<Event> {
        let process = match &event {
            Event::Ask { to, .. } => Process::Replica(*to),
            Event::Answer { caller, .. } => caller.process,
            Event::Synced { replica, .. } => Process::Replica(*replica),
            Event::Cluster(
                ClusterEvent::Tick(conductor) | ClusterEvent::Told { conductor, .. },
            ) => Process::Node(self.conductors[*conductor].node),
            Event::Cluster(ClusterEvent::Asked { node, .. }) => Process::Node(*node),
            Event::Cluster(ClusterEvent::Offer { to, .. }) => *to,
            Event::Cluster(ClusterEvent::Poll(disk) | ClusterEvent::Sweep(disk)) => {
                Process::Replica(*disk)
            }
            _ => return Some(event),
        };
        let Process::Node(node) = world.host(process) else {
            return Some(event);
        };
        let until = self.nodes[node].paused_until;
        if until <= world.now_us {
            return Some(event);
        }
        world.after(until - world.now_us, event);
        None
    }

    pub(super) fn step(&mut self, event: ClusterEvent, parts: &mut Parts<'_>) {
        match event {
            ClusterEvent::Beat => self.beat(parts.world),
            ClusterEvent::Tick(conductor) => self.tick(conductor, parts.world),
            ClusterEvent::Asked {
                conductor,
                round,
                node,
            } => self.report(conductor, round, node, parts),
            ClusterEvent::Told {
                conductor,
                round,
                node,
                report,
            } => {
                let conductor = &mut self.conductors[conductor];
                if self.nodes[conductor.node].is_alive {
                    conductor.on_report(round, node, *report);
                }
            }
            ClusterEvent::Commit(layout) => self.commit(*layout, parts),
            ClusterEvent::Offer { to, version } => self.on_offer(to, version, parts),
            ClusterEvent::Poll(disk) => self.poll(disk, parts),
            ClusterEvent::Sweep(disk) => self.sweep(disk, parts),
            ClusterEvent::CrashNode(node) => self.crash(node, parts),
            ClusterEvent::RestartNode(node) => self.restart(node, parts),
            ClusterEvent::Pause { node, for_us } => {
                if !parts.world.is_healed {
                    self.nodes[node].paused_until = parts.world.now_us + for_us;
                }
            }
            ClusterEvent::Wipe(disk) => self.wipe(disk, parts),
            ClusterEvent::Close(disk) => self.close(disk, parts),
            ClusterEvent::Operate => self.operate(parts),
            ClusterEvent::Resize => self.resize(parts),
            ClusterEvent::Raise => self.raiser.go_on(parts.world),
            ClusterEvent::Calm | ClusterEvent::Rest => {}
        }
    }

    pub(super) fn on_answer(
        &mut self,
        process: Process,
        call: u64,
        answered: &Answered,
        parts: &mut Parts<'_>,
    ) {
        match process {
            Process::Joiner(disk) => self.joiners[disk].on_answer(parts.world, call, answered),
            Process::Sweeper(disk) => {
                let replica = &parts.replicas[disk];
                let sweeper = &mut self.sweepers[disk];
                for key in sweeper.on_answer(parts.world, replica, call, answered) {
                    parts.have_done(Purpose::Mend(key), key);
                }
            }
            Process::Raiser => self.raiser.on_answer(parts.world, call, answered),
            _ => {}
        }
    }

    pub(super) fn on_settled(&mut self, world: &mut World, key: usize, chosen: Option<Epoch>) {
        for joiner in &mut self.joiners {
            joiner.on_settled(world, key, chosen);
        }
    }

    /// What became of it.
    pub(super) fn happened(&self) -> Happened {
        self.layouts.happened
    }

    /// The violations that the layouts showed.
    pub(super) fn take_violations(&mut self) -> Vec<Violation> {
        std::mem::take(&mut self.layouts.violations)
    }

    fn beat(&mut self, world: &mut World) {
        world.after(BEAT_US, Event::Cluster(ClusterEvent::Beat));
        let runs = |node: &Node| node.is_alive && node.paused_until <= world.now_us;
        let running: Vec<bool> = self.nodes.iter().map(runs).collect();
        for (about, here) in running.iter().enumerate().filter(|(_, runs)| **runs) {
            for (node, _) in running.iter().enumerate().filter(|(_, runs)| **runs) {
                if *here && !world.is_cut(Process::Node(about), Process::Node(node)) {
                    self.nodes[node].heard[about] = world.now_us;
                }
            }
        }
        let is_due = world.is_healed || world.random.chance(self.settings.gossip);
        let from = world.random.index(self.nodes.len());
        if !is_due || !running[from] {
            return;
        }
        // Everybody at first by the one who committed; then whoever is met.
        let version = self.nodes[from].known;
        let to = world
            .random
            .index(self.nodes.len() + world.settings.gateways);
        let to = match to.checked_sub(self.nodes.len()) {
            None => Process::Node(to),
            Some(gateway) => Process::Gateway(gateway),
        };
        self.offer(Process::Node(from), to, version, world);
    }

    fn offer(&self, from: Process, to: Process, version: u64, world: &mut World) {
        for delay in world.deliveries(from, to).into_iter().flatten() {
            world.after(delay, Event::Cluster(ClusterEvent::Offer { to, version }));
        }
    }

    fn on_offer(&mut self, to: Process, version: u64, parts: &mut Parts<'_>) {
        match to {
            Process::Node(node) if self.nodes[node].is_alive => {
                let known = &mut self.nodes[node].known;
                *known = version.max(*known);
                self.take_in(node, parts);
            }
            Process::Gateway(gateway) => {
                let layout = self.layouts.version(version);
                for (partition, row) in layout.rows.iter().enumerate() {
                    parts.gateways[gateway].learn_row(partition, row.epoch);
                }
            }
            _ => {}
        }
    }

    /// The disks of a node take in what it knows.
    fn take_in(&self, node: usize, parts: &mut Parts<'_>) {
        let layout = self.layouts.version(self.nodes[node].known);
        for disk in self.disks(node, parts.world) {
            self.joiners[disk].learn(&layout, parts.world, &mut parts.replicas[disk]);
        }
    }

    fn disks(&self, node: usize, world: &World) -> Vec<usize> {
        let disks = 0..self.joiners.len();
        disks.filter(|disk| world.node_of[*disk] == node).collect()
    }

    fn tick(&mut self, number: usize, world: &mut World) {
        let every = if world.is_healed {
            200_000
        } else {
            self.settings.tick_us
        };
        world.after(every, Event::Cluster(ClusterEvent::Tick(number)));
        let control: Vec<usize> = self.conductors.iter().map(|one| one.node).collect();
        let node = control[number];
        if !self.nodes[node].is_alive {
            return;
        }
        let known = self.layouts.version(self.nodes[node].known);
        let how = (self.settings.joint_max, self.settings.races);
        let conductor = &mut self.conductors[number];
        if let Some(layout) = conductor.act(&control, &known, &self.layouts, how, world) {
            propose(&self.settings, layout, world);
        }
        let round = conductor.begin_round();
        for asked in 0..self.nodes.len() {
            let (from, to) = (Process::Node(node), Process::Node(asked));
            for delay in world.deliveries(from, to).into_iter().flatten() {
                let question = ClusterEvent::Asked {
                    conductor: number,
                    round,
                    node: asked,
                };
                world.after(delay, Event::Cluster(question));
            }
        }
    }

    fn report(&self, conductor: usize, round: u64, node: usize, parts: &mut Parts<'_>) {
        if !self.nodes[node].is_alive {
            return;
        }
        let report = self.report_of(node, parts);
        let to = Process::Node(self.conductors[conductor].node);
        let world = &mut parts.world;
        for delay in world
            .deliveries(Process::Node(node), to)
            .into_iter()
            .flatten()
        {
            let answer = ClusterEvent::Told {
                conductor,
                round,
                node,
                report: Box::new(report.clone()),
            };
            world.after(delay, Event::Cluster(answer));
        }
    }

    /// What a node says of itself.
    fn report_of(&self, node: usize, parts: &Parts<'_>) -> Report {
        let known = self.layouts.version(self.nodes[node].known);
        let mut report = Report::default();
        for (about, heard) in self.nodes[node].heard.iter().enumerate() {
            if about != node {
                let silent_ms = (parts.world.now_us - heard) / 1_000;
                report.silent.push((known.nodes[about].id, silent_ms));
            }
        }
        for disk in self.disks(node, parts.world) {
            let replica = &parts.replicas[disk];
            let id = super::world::identity(disk, 0).disk;
            if replica.is_closed() {
                report.closed.push(id);
                continue;
            }
            for (partition, membership) in replica.disk.memberships.iter().enumerate() {
                let Ok(of) = u32::try_from(partition).map(PartitionId) else {
                    continue;
                };
                if membership.synced.0 > 0 {
                    report.synced.push((id, of, membership.synced));
                }
                let joined = parts.world.row(partition, membership.epoch).joined(id);
                if let Some(joined) = joined.filter(|joined| *joined <= membership.lost) {
                    report.lost.push((of, Identity { disk: id, joined }));
                }
            }
        }
        report
    }

    fn commit(&mut self, layout: Layout, parts: &mut Parts<'_>) {
        if !self.layouts.commit(layout, parts.world, parts.replicas) {
            return;
        }
        let version = self.layouts.newest_version();
        let by = self.conductors[parts.world.random.index(self.conductors.len())].node;
        self.nodes[by].known = version;
        self.take_in(by, parts);
        for node in 0..self.nodes.len() {
            self.offer(Process::Node(by), Process::Node(node), version, parts.world);
        }
        let gateway = parts.world.random.index(parts.gateways.len());
        let to = Process::Gateway(gateway);
        self.offer(Process::Node(by), to, version, parts.world);
    }

    fn poll(&mut self, disk: usize, parts: &mut Parts<'_>) {
        let world = &mut *parts.world;
        let every = if world.is_healed {
            60_000
        } else {
            self.settings.poll_us
        };
        world.after(every, Event::Cluster(ClusterEvent::Poll(disk)));
        let (replica, joiner) = (&mut parts.replicas[disk], &mut self.joiners[disk]);
        if !replica.is_alive() {
            return;
        }
        let known = self.layouts.version(self.nodes[world.node_of[disk]].known);
        joiner.learn(&known, world, replica);
        for key in joiner.poll(&self.layouts, world, replica) {
            if !parts.have_done(Purpose::Settle(key), key) {
                self.joiners[disk].on_settled(parts.world, key, None);
            }
        }
    }

    fn sweep(&mut self, disk: usize, parts: &mut Parts<'_>) {
        let world = &mut *parts.world;
        let every = if world.is_healed {
            400_000
        } else {
            self.settings.sweep_us
        };
        world.after(every, Event::Cluster(ClusterEvent::Sweep(disk)));
        let replica = &parts.replicas[disk];
        if replica.is_alive() {
            self.sweepers[disk].begin(world, replica);
        }
    }
}

/// Commits a layout some time later, if nothing came between.
fn propose(settings: &ClusterSettings, layout: Layout, world: &mut World) {
    let most_us = if world.random.chance(settings.late_commits) {
        settings.late_commit_us
    } else {
        settings.commit_us
    };
    let delay = world.random.between(500, most_us);
    let delay = if world.is_healed { 500 } else { delay };
    let commit = ClusterEvent::Commit(Box::new(layout));
    world.after(delay, Event::Cluster(commit));
}

impl Parts<'_> {
    /// Some gateway does it, where one lives.
    fn have_done(&mut self, purpose: Purpose, key: usize) -> bool {
        let living: Vec<usize> = (0..self.gateways.len())
            .filter(|gateway| self.gateways[*gateway].is_alive())
            .collect();
        if living.is_empty() {
            return false;
        }
        let gateway = living[self.world.random.index(living.len())];
        *self.operations += 1;
        let number = *self.operations;
        self.gateways[gateway].begin(self.world, purpose, key, Request::Get, number);
        true
    }
}

impl Simulation {
    /// The cluster, with what it acts on.
    pub(super) fn with_cluster(&mut self, act: impl FnOnce(&mut Cluster, &mut Parts<'_>)) {
        if let Some(cluster) = &mut self.cluster {
            let mut parts = Parts {
                world: &mut self.world,
                replicas: &mut self.replicas,
                gateways: &mut self.gateways,
                operations: &mut self.operations,
            };
            act(cluster, &mut parts);
        }
    }
}
