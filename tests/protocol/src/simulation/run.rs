//! One seed from its first event to its verdict.

mod faults;

use super::clears::Clears;
use super::cluster::{self, Cluster, ClusterEvent, Happened};
use super::collector::Collector;
use super::gateway::{Finished, Gateway, Purpose};
use super::gatherer::Gatherer;
use super::message::{Caller, Process, Request as Message};
use super::mover::Mover;
use super::mutation::Mutation;
use super::replica::Replica;
use super::settings::Plan;
use super::versions::{Shelves, make_room, race_for_labels};
use super::workload::Client;
use super::world::{Event, World, identity};
use crate::checkers::history::{Answer, Condition, Operation, Request, Written};
use crate::checkers::{self, Violation};
use ringfort_ring::register::acceptor::Claim;

/// What a seed came to.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// A hash over every event in its order.
    pub trace_hash: u64,
    /// How many events there were.
    pub events: u64,
    /// What became of the cluster, where it is one.
    pub happened: Happened,
    /// What clients asked and were told.
    pub history: Vec<Operation>,
    /// How many operations on versions there were.
    pub of_versions: usize,
    /// The promises that were broken.
    pub violations: Vec<Violation>,
}

/// Runs a seed.
#[must_use]
pub fn run(seed: u64, mutation: Option<Mutation>) -> Report {
    ringfort_ring::invariant::enable();
    report(seed, Simulation::of_one_row(World::new(seed, mutation)))
}

/// Runs a seed of a whole cluster.
#[must_use]
pub fn run_cluster(seed: u64, mutation: Option<Mutation>) -> Report {
    ringfort_ring::invariant::enable();
    let (world, cluster) = cluster::build(seed, mutation);
    report(seed, Simulation::of_cluster(world, cluster))
}

/// Runs a seed in which every write is followed by a clear: of one row, or of a whole cluster.
#[must_use]
pub fn run_with_clears(seed: u64, clears: Clears) -> Report {
    ringfort_ring::invariant::enable();
    if seed.is_multiple_of(4) {
        let (mut world, cluster) = cluster::build(seed, None);
        world.clears = Some(clears);
        return report(seed, Simulation::of_cluster(world, cluster));
    }
    let mut world = World::new(seed, None);
    world.clears = Some(clears);
    report(seed, Simulation::of_one_row(world))
}

/// Runs a seed with versions: of one row, or of a whole cluster.
#[must_use]
pub fn run_versions(seed: u64, mutation: Option<Mutation>) -> Report {
    ringfort_ring::invariant::enable();
    if seed.is_multiple_of(4) {
        let (mut world, mut cluster) = cluster::build(seed, mutation);
        cluster.keep_rules();
        let keys = make_room(&mut world.settings);
        return report(
            seed,
            Simulation::of_cluster(world, cluster).with_versions(keys),
        );
    }
    let mut world = World::new(seed, mutation);
    if seed % 4 == 1 {
        race_for_labels(&mut world.settings);
    }
    let keys = make_room(&mut world.settings);
    report(seed, Simulation::of_one_row(world).with_versions(keys))
}

fn report(seed: u64, mut simulation: Simulation) -> Report {
    let is_over = simulation.go();
    let mut violations = checkers::check(&simulation.history);
    violations.append(&mut simulation.world.chunks.violations);
    violations.append(&mut simulation.world.rules.violations);
    violations.append(&mut simulation.world.violations);
    violations.append(&mut simulation.violations);
    let ahead_ms = simulation.majority_ahead_ms();
    let of_versions = simulation.shelves.as_ref();
    let of_versions = of_versions.map_or(0, |shelves| {
        violations.append(&mut shelves.judge(ahead_ms));
        shelves.operations()
    });
    let mut happened = Happened::default();
    simulation.with_cluster(|cluster, _| {
        violations.append(&mut cluster.take_violations());
        happened = cluster.happened();
    });
    happened.raised = simulation.world.rules.raised();
    if !is_over {
        violations.push(Violation {
            promise: LIVENESS,
            what: format!(
                "reads without an answer at {} us; the move is {:?}",
                simulation.world.now_us, simulation.mover
            ),
        });
    }
    Report {
        seed,
        trace_hash: simulation.world.trace_hash(),
        events: simulation.world.events_done,
        of_versions,
        happened,
        history: simulation.history,
        violations,
    }
}

/// The name of the one promise here that is not about safety.
pub const LIVENESS: &str = "a healed cluster answers";

/// The weights of a seed, for people.
#[must_use]
pub fn describe(seed: u64) -> String {
    format!("{:?}", World::new(seed, None).settings)
}

/// The weights of a seed of a cluster, for people.
#[must_use]
pub fn describe_cluster(seed: u64) -> String {
    cluster::describe(seed)
}

/// After the last fault, until the first final read: longer than any horizon or straggler.
const QUIET_US: u64 = 4_000_000;
/// A run that has not ended by then never will.
const EVENTS_MAX: u64 = 60_000;
const CLUSTER_EVENTS_MAX: u64 = 400_000;

pub(super) struct Simulation {
    pub(super) world: World,
    pub(super) replicas: Vec<Replica>,
    pub(super) gateways: Vec<Gateway>,
    pub(super) cluster: Option<Box<Cluster>>,
    /// Where keys have versions: all that clients ask.
    pub(super) shelves: Option<Box<Shelves>>,
    collector: Collector,
    gatherer: Gatherer,
    mover: Mover,
    clients: Vec<Client>,
    history: Vec<Operation>,
    left_to_ask: u64,
    final_reads: u64,
    final_reads_left: usize,
    pub(super) operations: u64,
    violations: Vec<Violation>,
}

impl Simulation {
    fn of_one_row(world: World) -> Self {
        let settings = &world.settings;
        let spare = usize::from(matches!(settings.plan, Plan::Replace | Plan::Return));
        let disks = settings.replicas + spare;
        Self::new(world, None, disks)
    }

    fn of_cluster(world: World, cluster: Cluster) -> Self {
        let disks = world.settings.replicas;
        Self::new(world, Some(Box::new(cluster)), disks)
    }

    fn new(mut world: World, cluster: Option<Box<Cluster>>, disks: usize) -> Self {
        let settings = world.settings.clone();
        let replicas = (0..disks)
            .map(|index| Replica::new(index, &mut world))
            .collect();
        let gateways = (0..settings.gateways)
            .map(|index| Gateway::new(index, &mut world))
            .collect();
        let mut simulation = Self {
            replicas,
            gateways,
            cluster,
            shelves: None,
            collector: Collector::new(),
            gatherer: Gatherer::new(),
            mover: Mover::new(),
            clients: (0..settings.clients)
                .map(|_| Client::new(&settings))
                .collect(),
            history: Vec::new(),
            left_to_ask: settings.operations,
            final_reads: 0,
            final_reads_left: 0,
            operations: 0,
            violations: Vec::new(),
            world,
        };
        simulation.schedule_faults();
        simulation.with_cluster(|cluster, parts| cluster.schedule(parts.world));
        for client in 0..settings.clients {
            let delay = simulation.world.random.below(settings.think_us);
            simulation.world.after(delay, Event::ClientStep(client));
        }
        simulation
    }

    /// Clients that ask for versions take the place of the others. The first keys have them.
    fn with_versions(mut self, keys: usize) -> Self {
        self.shelves = Some(Box::new(Shelves::new(&mut self.world, keys)));
        self
    }

    /// Runs to the end; false where there is none.
    fn go(&mut self) -> bool {
        let events_max = match self.cluster {
            Some(_) => CLUSTER_EVENTS_MAX,
            None => EVENTS_MAX,
        };
        while let Some(event) = self.world.next() {
            self.step(event);
            self.reap();
            if self.final_reads_left == 0 && self.final_reads > 0 {
                return true;
            }
            if !self.violations.is_empty() {
                return true;
            }
            if self.world.events_done > events_max {
                return false;
            }
        }
        false
    }

    fn step(&mut self, mut event: Event) {
        if let Some(cluster) = &self.cluster {
            match cluster.defer(event, &mut self.world) {
                None => return,
                Some(ready) => event = ready,
            }
        }
        if let Some(shelves) = &mut self.shelves {
            match shelves.take(&mut self.world, event) {
                None => return,
                Some(other) => event = other,
            }
        }
        let world = &mut self.world;
        match event {
            Event::Ask {
                to,
                caller,
                request,
            } => {
                self.replicas[to].on_request(world, caller, request);
            }
            Event::Answer { caller, answered } => match caller.process {
                Process::Gateway(index) => {
                    self.gateways[index].on_answer(world, caller.call, answered);
                }
                Process::Collector => self.collector.on_answer(world, caller.call, &answered),
                Process::Gatherer => self.gatherer.on_answer(world, caller.call, &answered),
                Process::Mover => self.mover.on_answer(world, caller.call, &answered),
                process @ (Process::Joiner(_) | Process::Sweeper(_) | Process::Raiser) => {
                    self.with_cluster(|cluster, parts| {
                        cluster.on_answer(process, caller.call, &answered, parts);
                    });
                }
                Process::Replica(_) | Process::Node(_) => {}
            },
            Event::Synced { replica, life } => self.replicas[replica].on_synced(world, life),
            Event::RoundTimeout { gateway, call } => self.gateways[gateway].on_timeout(world, call),
            Event::Retry { gateway, call } => self.gateways[gateway].on_retry(world, call),
            Event::ClientStep(client) => self.client_step(client),
            Event::Crash { replica } => {
                if !world.is_healed {
                    self.replicas[replica].crash(world);
                }
            }
            Event::Restart { replica } => {
                if !self.replicas[replica].is_alive() {
                    self.replicas[replica].restart(world);
                }
            }
            Event::CrashGateway { gateway } => {
                if !world.is_healed {
                    self.gateways[gateway].crash();
                }
            }
            Event::RestartGateway { gateway } => {
                if !self.gateways[gateway].is_alive() {
                    self.gateways[gateway].restart();
                }
            }
            Event::Cut { from, to } => world.cut(from, to),
            Event::Mend { from, to } => world.mend(from, to),
            Event::Push => self.push(),
            Event::Hint {
                gateway,
                key,
                ballot,
                value,
            } => {
                self.gateways[gateway].replay(world, key, ballot, &value);
            }
            Event::SetClocks {
                gateways,
                replicas,
                offset_ms,
            } => {
                if !world.is_healed {
                    let gateways = gateways.into_iter();
                    gateways.for_each(|index| self.gateways[index].set_clock(offset_ms));
                    let replicas = replicas.into_iter();
                    replicas.for_each(|index| self.replicas[index].set_clock(offset_ms));
                }
            }
            Event::Collect => self.collector.begin(world),
            Event::Gather => self.gatherer.begin(world),
            Event::Move => self.move_on(),
            Event::Cluster(ClusterEvent::Calm) => self.finish(),
            Event::Cluster(ClusterEvent::Rest) => self.look(),
            Event::Cluster(event) => self.with_cluster(|cluster, parts| cluster.step(event, parts)),
        }
    }

    /// A replica shows a row to another: the Accept as it was, in the epoch of now.
    fn push(&mut self) {
        let world = &mut self.world;
        let from = world.random.index(self.replicas.len());
        let to = world.random.index(self.replicas.len());
        let key = match world.used_rows.is_empty() {
            true => world.random.index(world.settings.keys),
            false => world.random_key(0),
        };
        if let Some((epoch, ballot, value)) = self.replicas[from].durable_row(world, key) {
            let claim = Claim {
                epoch,
                generation: world.rules.newest(key),
                ballot,
                born: None,
            };
            let caller = Caller {
                process: Process::Replica(from),
                call: 0,
            };
            world.ask(
                caller,
                identity(to, 0),
                Message::Accept { key, claim, value },
            );
        }
    }

    fn move_on(&mut self) {
        let world = &mut self.world;
        if self.mover.is_idle() {
            if world.settings.plan == Plan::Wipe {
                let last = world.settings.replicas - 1;
                self.replicas[last].wipe(world);
            }
            self.mover.begin(world);
        } else {
            self.mover.poll(world);
        }
        let living: Vec<usize> = (0..self.gateways.len())
            .filter(|index| self.gateways[*index].is_alive())
            .collect();
        if !living.is_empty()
            && let Some(key) = self.mover.take_settling()
        {
            let gateway = &mut self.gateways[living[world.random.index(living.len())]];
            self.operations += 1;
            let number = self.operations;
            gateway.begin(world, Purpose::Settle(key), key, Request::Get, number);
        }
        if !self.mover.is_over() {
            world.after(if world.is_healed { 100_000 } else { 40_000 }, Event::Move);
        }
    }

    fn client_step(&mut self, client: usize) {
        if self.shelves.is_some() {
            return self.step_of_versions(client);
        }
        let world = &mut self.world;
        if client >= self.clients.len() {
            return self.final_read(client - self.clients.len());
        }
        if self.left_to_ask == 0 {
            return;
        }
        let gateway = world.random.index(self.gateways.len());
        if !self.gateways[gateway].is_alive() {
            let delay = world.random.between(100, world.settings.think_us + 100);
            world.after(delay, Event::ClientStep(client));
            return;
        }
        self.left_to_ask -= 1;
        self.operations += 1;
        let writer = u16::try_from(self.operations).unwrap_or(u16::MAX);
        let (key, request) = self.clients[client].next(&mut world.random, &world.settings, writer);
        self.clients[client].waits_for = Some(self.history.len());
        self.ask(gateway, key, request);
    }

    fn ask(&mut self, gateway: usize, key: usize, request: Request) {
        let place = self.history.len();
        self.history.push(Operation {
            key,
            request,
            called: self.world.now_us,
            returned: u64::MAX,
            answer: Answer::Unknown,
        });
        self.operations += 1;
        let number = self.operations;
        let purpose = Purpose::Client(place);
        self.gateways[gateway].begin(&mut self.world, purpose, key, request, number);
    }

    /// Each key is read; where clocks were wrong, it is written before.
    fn final_read(&mut self, number: usize) {
        let gateway = number % self.gateways.len();
        let key = number % self.world.settings.keys;
        let is_write = self.world.settings.clock_faults > 0 && number < self.world.settings.keys;
        let request = match is_write {
            true => Request::Put(self.final_value(), Condition::Always),
            false => Request::Get,
        };
        self.ask(gateway, key, request);
    }

    fn final_value(&self) -> Written {
        let writer = u16::try_from(self.operations + 1).unwrap_or(u16::MAX);
        Written {
            writer,
            etag: writer,
        }
    }

    /// Takes what the gateways have finished.
    fn reap(&mut self) {
        self.reap_versions();
        for index in 0..self.gateways.len() {
            for finished in self.gateways[index].take_finished() {
                let Finished {
                    purpose,
                    epoch,
                    answer,
                } = finished;
                match purpose {
                    Purpose::Client(place) => self.on_finished(place, answer),
                    Purpose::Mend(_) => {}
                    Purpose::Settle(key) => {
                        let chosen = matches!(answer, Answer::Found(_)).then_some(epoch);
                        match &mut self.cluster {
                            Some(cluster) => cluster.on_settled(&mut self.world, key, chosen),
                            None => self.mover.on_settled(&mut self.world, key, chosen),
                        }
                    }
                }
            }
        }
    }

    fn on_finished(&mut self, place: usize, answer: Answer) {
        let now = self.world.now_us;
        let op = &mut self.history[place];
        op.answer = answer;
        op.returned = now;
        if answer == Answer::Unknown {
            op.returned = u64::MAX;
        }
        let (key, request) = (op.key, op.request);
        self.world
            .note(u64::try_from(place).unwrap_or(0) << 8 | code(answer));
        if self.final_reads > 0 {
            let is_answered = matches!(answer, Answer::Found(_) | Answer::Done);
            self.final_reads_left -= usize::from(is_answered);
            return;
        }
        let waiting = self
            .clients
            .iter()
            .position(|client| client.waits_for == Some(place));
        let Some(client) = waiting else {
            return;
        };
        self.clients[client].waits_for = None;
        match (answer, request) {
            (Answer::Found(Some(found)), _) => self.clients[client].seen[key] = found.etag,
            (Answer::Done, Request::Put(value, _)) => self.clients[client].seen[key] = value.etag,
            _ => {}
        }
        let think = self.world.settings.think_us;
        let delay = self.world.random.between(think / 10, think);
        self.world.after(delay, Event::ClientStep(client));
        let is_done =
            self.left_to_ask == 0 && self.clients.iter().all(|client| client.waits_for.is_none());
        if is_done {
            self.clients_are_done();
        }
    }

    /// The faults go on until their time is over.
    pub(super) fn clients_are_done(&mut self) {
        let storm_us = self.world.settings.faults_within_us;
        if self.cluster.is_some() && self.world.now_us < storm_us {
            let calm = Event::Cluster(ClusterEvent::Calm);
            self.world.after(storm_us - self.world.now_us, calm);
        } else {
            self.finish();
        }
    }

    /// The clients are done: mend everything, wait, and read each key twice.
    fn finish(&mut self) {
        self.world.heal();
        for replica in &mut self.replicas {
            replica.set_clock(0);
            if !replica.is_alive() {
                replica.restart(&self.world);
            }
        }
        for gateway in &mut self.gateways {
            gateway.set_clock(0);
            if !gateway.is_alive() {
                gateway.restart();
            }
        }
        if self.cluster.is_some() {
            self.with_cluster(Cluster::heal);
            self.world.after(0, Event::Cluster(ClusterEvent::Rest));
        } else {
            self.read_all(QUIET_US, 1_000_000);
        }
    }

    /// Whether a cluster that is mended has come to rest: then all is read.
    fn look(&mut self) {
        let mut found = None;
        self.with_cluster(|cluster, parts| found = cluster.look(parts));
        if let Some(mut violations) = found {
            self.violations.append(&mut violations);
            self.read_all(0, 5_000);
        }
    }

    /// So many of the last questions are answered.
    pub(super) fn count_last(&mut self, answered: usize) {
        self.final_reads_left = self.final_reads_left.saturating_sub(answered);
    }

    fn read_all(&mut self, quiet_us: u64, each_us: u64) {
        let of_versions = self.last_of_versions();
        self.final_reads_left = of_versions.unwrap_or(self.world.settings.keys * 2);
        self.final_reads = u64::try_from(self.final_reads_left).unwrap_or(0);
        for number in 0..self.final_reads_left {
            let after = quiet_us + u64::try_from(number).unwrap_or(0) * each_us;
            self.world
                .after(after, Event::ClientStep(self.clients.len() + number));
        }
    }
}

fn code(answer: Answer) -> u64 {
    match answer {
        Answer::Done => 1,
        Answer::ConditionFailed => 2,
        Answer::NotApplied => 3,
        Answer::Unknown => 4,
        Answer::Found(None) => 5,
        Answer::Found(Some(found)) => 6 + u64::from(found.writer),
    }
}
