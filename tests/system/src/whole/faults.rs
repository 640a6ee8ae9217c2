//! What goes wrong in a run: faults that begin, overlap and end as the seed says.
//!
//! None may break a promise. Any number of machines may lose power or reach nobody, for what was synced stays; only one
//! machine's disk at a time loses what it had synced (see `damage`).

mod begin;

use super::cluster::Cluster;
use super::damage::{Damage, Written};
use super::exemption::Exemption;
use super::fault::Fault;
use super::index_folder::IndexCopy;
use super::network::{Weather, short};
use super::promise::Promise;
use super::settings::{CLASS, DISK_BYTES, REPLICAS, Settings};
use super::stores::Strike;
use crate::random::Random;
use ringfort_ring::change::LayoutChange;
use ringfort_ring::class::{ClassName, ClassRule};
use ringfort_ring::id::NodeId;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// What is to rot was written so long ago, in milliseconds: rot of a last commit before a crash cannot be told from a write
/// that was torn (docs/reference/s3.md, "Exceptions to the guarantees").
const OLD_MS: u64 = 2_000;

/// In the sentence about a node whose disk cannot be opened.
pub(super) const NOT_STARTED: &str = "does not start";
/// Part of what a node says that does not start on a full disk.
const NO_ROOM: &str = "free some space";

/// What ends a fault.
#[derive(Debug)]
enum End {
    Links,
    Weather,
    /// A machine's node is started.
    Start(usize),
    /// The same several times, without a write in between, and with more damage to its small files.
    Restarts(usize),
    /// The power of a machine goes, if it has not, and its node is started a moment later.
    Torn(usize),
    /// A machine's node is started, and its power goes after a few operations of its disk.
    TornStart(usize),
    /// A machine loses power, and starts with this index.
    Index(usize, IndexCopy),
    Gateway(usize),
    Disk(usize),
    Clocks(Vec<usize>),
    /// Not its end: now it rots.
    Rot(Written),
    /// Somebody looks after a machine whose disk failed.
    Failed(usize),
    /// A machine's disk gets its weight back.
    Weight(usize),
    /// Partitions have as many replicas as at first.
    Replicas,
    Store(Strike),
}

/// How often each fault happened.
pub type Happened = BTreeMap<Fault, u64>;

/// Lets things go wrong, and mends them.
pub struct Faults<'a> {
    cluster: &'a Cluster,
    settings: &'a Settings,
    random: Random,
    ends: BTreeMap<(Instant, u64), End>,
    count: u64,
    happened: Happened,
    damage: Damage,
}

impl<'a> Faults<'a> {
    /// Nothing is wrong yet.
    #[must_use]
    pub fn new(cluster: &'a Cluster, settings: &'a Settings, seed: u64) -> Self {
        Self {
            cluster,
            settings,
            random: Random::new(seed),
            ends: BTreeMap::new(),
            count: 0,
            happened: Happened::new(),
            damage: Damage::default(),
        }
    }

    /// Lets things go wrong until then, or longer while clients have work left, and mends everything.
    ///
    /// # Errors
    /// Where a node does not start again.
    pub async fn run(
        mut self,
        mut until: Instant,
        has_work_left: impl Fn() -> bool,
    ) -> Result<Happened, String> {
        let latest = until + self.settings.lasts;
        let mut next = self.next_at();
        loop {
            let due = self.ends.first_key_value().map(|((at, _), _)| *at);
            let wake = due.map_or(next, |due| due.min(next));
            if wake >= until {
                sleep_until(until).await;
                if until < latest && has_work_left() {
                    until += Duration::from_millis(100);
                    continue;
                }
                break;
            }
            sleep_until(wake).await;
            if due == Some(wake) {
                if let Some((_, end)) = self.ends.pop_first() {
                    self.end(end)?;
                }
            } else {
                self.begin().await;
                next = self.next_at();
            }
        }
        // Time stands still from here on. A start that waits for room would be repeated for ever, ahead of the end of its fault.
        for machine in &self.cluster.machines {
            machine.lock().disk.platter.set_capacity(Some(DISK_BYTES));
        }
        while let Some(((at, _), end)) = self.ends.pop_first() {
            // What is not old yet does not rot any more.
            if at <= until || !matches!(end, End::Rot(_)) {
                self.end(end)?;
            }
        }
        Ok(self.happened)
    }

    fn next_at(&mut self) -> Instant {
        Instant::now() + Duration::from_millis(self.random.between(1, 2 * self.settings.calm_ms))
    }

    fn set_far_off(&mut self, clocks: Vec<usize>, error_ms: i64, lasts_ms: u64) {
        let late = &self.cluster.has_late_garbage;
        late.fetch_or(error_ms > 0, Ordering::Relaxed);
        for clock in &clocks {
            self.set_clock(*clock, error_ms);
        }
        self.later(lasts_ms, End::Clocks(clocks));
    }

    fn damage_small_file(&mut self, machine: usize) {
        let mut machine = self.cluster.machines[machine].lock();
        let damaged = machine.damage_small_file(&mut self.random);
        let trace = &self.cluster.world.trace;
        trace.note("damaged", &[], || format!("{damaged:?}"));
    }

    /// One replica only where no fault takes a disk's bytes away; then sometimes in the zone of `node` alone.
    fn redefine_class(&mut self, node: NodeId) {
        let replicas = match self.settings.faults.iter().any(|fault| fault.destroys()) {
            true => self.random.pick(&[Some(3), Some(3), Some(5), None]),
            false => self
                .random
                .pick(&[Some(1), Some(1), Some(3), Some(5), None]),
        };
        let is_confined =
            replicas == Some(1) && self.random.chance(500) && !self.settings.has_zones;
        let layout = self.cluster.layout().filter(|_| is_confined);
        let zone = layout.and_then(|layout| Some(layout.node(node)?.1.zone.clone()));
        let zones = Vec::from_iter(zone);
        let name = ClassName::parse(CLASS).expect("one of S3's classes");
        let rule = ClassRule { replicas, zones };
        self.change(LayoutChange::SetClass { name, rule });
    }

    /// The machine's node is dead afterwards, and its disk an empty one.
    fn exchange_disk(&mut self, machine: usize) {
        let mut machine = self.cluster.machines[machine].lock();
        machine.crash(false);
        machine.exchange_disk();
        self.damage.is_exchanged();
    }

    /// Asks for another weight of a machine's disks.
    fn weigh(&self, machine: usize, bytes: u64) {
        let node = self.cluster.machines[machine].lock().id;
        let Some(layout) = self.cluster.layout() else {
            return;
        };
        let own = layout.disks.iter().filter(|disk| {
            let owner = layout.node_of(disk.id);
            owner.is_some_and(|owner| owner.id == node)
        });
        for disk in own {
            let disk = disk.id;
            self.change(LayoutChange::SetWeight { disk, bytes });
        }
    }

    /// Asks for a change of the layout. Nobody waits for it: it may be refused, or take long.
    fn change(&self, change: LayoutChange) {
        let operator = self.cluster.operator.clone();
        let trace = self.cluster.world.trace.clone();
        tokio::spawn(async move {
            let changed = operator.change(change).await;
            trace.note("changed", &[], || format!("{changed:?}"));
        });
    }

    fn later(&mut self, wait_ms: u64, end: End) {
        self.count += 1;
        let at = Instant::now() + Duration::from_millis(wait_ms);
        self.ends.insert((at, self.count), end);
    }

    fn end(&mut self, end: End) -> Result<(), String> {
        let trace = &self.cluster.world.trace;
        trace.note("fault ends", &[], || format!("{end:?}"));
        match end {
            End::Links => self.cluster.world.network.mend(),
            End::Weather => self.cluster.world.network.set_weather(Weather::default()),
            End::Torn(machine) => {
                self.crash(machine, true);
                let wait_ms = self.random.between(20, 1_500);
                self.later(wait_ms, End::Start(machine));
            }
            End::Start(machine) => self.start(machine)?,
            End::Restarts(machine) => {
                for _ in 0..self.random.below(3) {
                    self.start(machine)?;
                    let with_power = self.random.chance(500);
                    self.crash(machine, with_power);
                    if self.random.chance(500) {
                        self.damage_small_file(machine);
                    }
                }
                self.start(machine)?;
            }
            End::Index(machine, index) => {
                self.crash(machine, true);
                // If the disk is full or refuses a write, the index is lost instead.
                drop(index.put_on(&self.cluster.machines[machine].lock().disk.platter));
                self.start(machine)?;
            }
            End::TornStart(machine) => {
                let platter = self.cluster.machines[machine].lock().disk.platter.clone();
                platter.crash_after(self.random.between(1, 60));
                self.start(machine)?;
                // If the start took fewer operations than that.
                self.later(100, End::Torn(machine));
            }
            End::Gateway(gateway) => {
                let mut gateway = self.cluster.gateways.0[gateway].lock();
                if gateway.running.is_none() {
                    gateway.start();
                }
            }
            End::Disk(machine) => {
                let machine = self.cluster.machines[machine].lock();
                machine.disk.set_sync_max_ms(None);
                machine.disk.set_hung(false);
                machine.disk.platter.set_capacity(Some(DISK_BYTES));
            }
            End::Clocks(clocks) => {
                let clocks = clocks.into_iter();
                clocks.for_each(|clock| self.set_clock(clock, 0));
            }
            End::Rot(written) => written.rot(&mut self.random),
            End::Failed(machine) => {
                // Whoever looks after it may take the disk out, or only start the node again.
                match self.random.index(3) {
                    0 => self.exchange_disk(machine),
                    way => self.crash(machine, way == 1),
                }
                self.start(machine)?;
                self.damage.is_looked_after();
            }
            End::Store(strike) => self.cluster.outside.end(&strike),
            End::Weight(machine) => self.weigh(machine, DISK_BYTES),
            End::Replicas => self.change(LayoutChange::SetReplicas(REPLICAS)),
        }
        Ok(())
    }

    fn start(&mut self, at: usize) -> Result<(), String> {
        let mut machine = self.cluster.machines[at].lock();
        // Another fault may have ended with a start meanwhile.
        if machine.running.is_some() {
            return Ok(());
        }
        Promise::DisksReopen.checked();
        let Err(why) = machine.start() else {
            return Ok(());
        };
        if why.contains(NO_ROOM) && Exemption::NoRoomToStart.excuses() {
            // Whoever looks after it makes room, and starts it again.
            machine.crash(false);
            drop(machine);
            self.later(500, End::Start(at));
            return Ok(());
        }
        let name = short(machine.id);
        let in_words = |why| format!("{name} {NOT_STARTED}: {why}");
        let may_be_lost = self.damage.has_struck(at);
        // The power may go in the middle of recovery too.
        if !machine.disk.platter.is_down() && !may_be_lost {
            return Err(in_words(why));
        }
        machine.crash(true);
        let Err(why) = machine.start() else {
            return Ok(());
        };
        if !(may_be_lost && Exemption::DamagedDiskNotRestarted.excuses()) {
            return Err(in_words(why));
        }
        machine.crash(false);
        machine.exchange_disk();
        self.damage.is_exchanged();
        machine.start().map_err(in_words)
    }

    fn crash(&self, machine: usize, with_power: bool) {
        self.cluster.machines[machine].lock().crash(with_power);
    }

    fn processes(&self) -> Vec<NodeId> {
        let nodes = self.cluster.machines.iter().map(|it| it.lock().id);
        let gateways = self.cluster.gateways.0.iter().map(|it| it.lock().id());
        nodes.chain(gateways).collect()
    }

    fn any_process(&mut self) -> NodeId {
        let all = self.processes();
        self.random.pick(&all)
    }

    /// A machine's clock, a gateway's, those of both (as where one process is both), those of most machines, or all, the
    /// clients' too: else nobody would take their signatures.
    fn some_clocks(&mut self, machine: usize) -> Vec<usize> {
        let machines = self.cluster.machines.len();
        let gateway = machines + self.random.index(self.cluster.gateways.0.len());
        match self.random.below(5) {
            0 => vec![machine],
            1 => vec![gateway],
            2 => vec![machine, gateway],
            3 => (0..=machines / 2).collect(),
            _ => (0..=self.clocks()).collect(),
        }
    }

    fn clocks(&self) -> usize {
        self.cluster.machines.len() + self.cluster.gateways.0.len()
    }

    fn set_clock(&self, clock: usize, error_ms: i64) {
        match self.cluster.machines.get(clock) {
            Some(machine) => {
                let mut machine = machine.lock();
                machine.has_clock_jumped |= error_ms.abs() > 500;
                machine.clock.set_error_ms(error_ms);
            }
            None => {
                let gateways = &self.cluster.gateways.0;
                match gateways.get(clock - self.cluster.machines.len()) {
                    Some(gateway) => gateway.lock().clock.set_error_ms(error_ms),
                    None => self.cluster.client_clock.set_error_ms(error_ms),
                }
            }
        }
    }
}
