//! What goes wrong in a run: faults that begin, overlap and end as the seed says.
//!
//! None may break a promise. Any number of machines may lose power or reach nobody, for what was synced stays; only one
//! machine's disk at a time loses what it had synced (see `damage`).

use super::cluster::Cluster;
use super::damage::{Damage, Written};
use super::exemption::Exemption;
use super::fault::Fault;
use super::index_folder::IndexCopy;
use super::mutation::Mutation;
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

    async fn begin(&mut self) {
        let mut faults = self.settings.faults.clone();
        faults.retain(|fault| !fault.is_staged());
        if faults.is_empty() {
            return;
        }
        let fault = self.random.pick(&faults);
        if matches!(fault, Fault::Moved | Fault::AllMoved | Fault::Reinstalled)
            && !self.cluster.has_settled()
        {
            return;
        }
        let mut machine = self.random.index(self.cluster.machines.len());
        if fault.destroys() {
            machine = self.damage.victim(self.cluster, machine).await;
        }
        let short_ms = self.random.between(20, 1_500);
        let long_ms = self.random.between(200, 9_000);
        let node = self.cluster.machines[machine].lock().id;
        let number = self.count.to_be_bytes();
        let trace = &self.cluster.world.trace;
        trace.note("fault", &[&number], || format!("{fault:?} {}", short(node)));
        *self.happened.entry(fault).or_default() += 1;
        // Not in the moment in which they forget: there would be nothing to be forgotten.
        if self.cluster.lie == Some(Mutation::DisksThatForget) && fault != Fault::Blackout {
            for machine in &self.cluster.machines {
                machine.lock().remember();
            }
        }
        match fault {
            Fault::Cut => {
                let (one, other) = (self.any_process(), self.any_process());
                let network = &self.cluster.world.network;
                network.cut(one, other);
                if self.random.chance(500) {
                    network.cut(other, one);
                }
                self.later(long_ms, End::Links);
            }
            Fault::Isolated => {
                for other in self.processes() {
                    self.cluster.world.network.cut(node, other);
                    self.cluster.world.network.cut(other, node);
                }
                self.later(long_ms, End::Links);
            }
            Fault::Storm => {
                let weather = Weather {
                    late_permille: self.random.between(50, 500),
                    late_max_ms: self.random.pick(&[20, 200, 2_000]),
                    lost_permille: self.random.pick(&[0, 10, 50, 200]),
                };
                self.cluster.world.network.set_weather(weather);
                self.later(long_ms, End::Weather);
            }
            Fault::PowerLoss | Fault::Killed => {
                self.crash(machine, fault == Fault::PowerLoss);
                let wait_ms = self.random.pick(&[short_ms, long_ms]);
                self.later(wait_ms, End::Start(machine));
            }
            Fault::TornWrite => {
                let after = self.random.between(1, 12);
                self.cluster.machines[machine]
                    .lock()
                    .disk
                    .platter
                    .crash_after(after);
                self.later(short_ms, End::Torn(machine));
            }
            Fault::Blackout => {
                for machine in 0..self.cluster.machines.len() {
                    self.crash(machine, true);
                    if self.cluster.lie == Some(Mutation::DisksThatForget) {
                        self.cluster.machines[machine].lock().forget();
                    }
                    let spread_ms = self.random.between(0, 500);
                    self.later(short_ms + spread_ms, End::Start(machine));
                }
            }
            Fault::Moved | Fault::Reinstalled => {
                if fault == Fault::Reinstalled {
                    self.cluster.reinstall(machine);
                }
                if fault == Fault::Moved || self.random.chance(300) {
                    self.cluster.move_one(machine);
                }
                let wait_ms = self.random.pick(&[short_ms, short_ms, long_ms]);
                self.later(wait_ms, End::Start(machine));
            }
            Fault::AllMoved => {
                self.cluster.move_all();
                for machine in 0..self.cluster.machines.len() {
                    let wait_ms = self.random.between(20, 1_500);
                    self.later(wait_ms, End::Start(machine));
                }
            }
            Fault::GatewayKilled => {
                let gateway = self.random.index(self.cluster.gateways.0.len());
                self.cluster.gateways.0[gateway].lock().crash();
                self.later(short_ms, End::Gateway(gateway));
            }
            Fault::SlowDisk | Fault::FullDisk | Fault::FullAndSlow => {
                let disk = self.cluster.machines[machine].lock().disk.clone();
                if fault != Fault::FullDisk {
                    disk.set_sync_max_ms(Some(self.random.pick(&[30, 150, 800])));
                }
                if fault != Fault::SlowDisk {
                    let capacity = disk.platter.used_bytes() + 100_000;
                    disk.platter.set_capacity(Some(capacity));
                }
                self.later(long_ms, End::Disk(machine));
            }
            Fault::AllDisksFull => {
                for machine in 0..self.cluster.machines.len() {
                    let platter = self.cluster.machines[machine].lock().disk.platter.clone();
                    platter.set_capacity(Some(platter.used_bytes() + self.settings.reserve_bytes));
                    self.later(2 * short_ms, End::Disk(machine));
                }
            }
            Fault::HungDisk => {
                self.cluster.machines[machine].lock().disk.set_hung(true);
                self.later(long_ms, End::Disk(machine));
            }
            Fault::FailedCheckpoint => {
                let is_copied = self.random.chance(500);
                let wait = Duration::from_millis(self.random.between(0, 100));
                let mut there = self.cluster.machines[machine].lock();
                there.fail_index_write(is_copied, wait);
            }
            Fault::WrongIndex => {
                let machines = &self.cluster.machines;
                let copy_of = |at: usize| IndexCopy::of(&machines[at].lock().disk.platter);
                let index = match self.random.below(4) {
                    0 => IndexCopy::default(),
                    1 => copy_of((machine + 1) % machines.len()),
                    _ => copy_of(machine),
                };
                if !machines[machine].lock().has_index_dir && self.random.chance(700) {
                    machines[machine].lock().has_index_dir = true;
                    self.crash(machine, false);
                    self.later(20, End::Start(machine));
                }
                self.later(long_ms, End::Index(machine, index));
            }
            Fault::TornRebuild => {
                self.cluster.machines[machine].lock().doubt_index();
                self.crash(machine, false);
                self.later(short_ms, End::TornStart(machine));
            }
            Fault::ClockWithin | Fault::ClockBeyond => {
                let most_ms = if fault == Fault::ClockWithin {
                    240
                } else {
                    20_000
                };
                let error_ms = i64::try_from(self.random.between(0, 2 * most_ms)).unwrap_or(0)
                    - i64::try_from(most_ms).unwrap_or(0);
                let clock = self.random.index(self.clocks());
                self.set_clock(clock, error_ms);
                self.later(long_ms, End::Clocks(vec![clock]));
            }
            Fault::ClocksFar => {
                // Up to a quarter of an hour a gateway takes signatures of the right time.
                let most_ms = self.random.pick(&[120_000, 800_000, 5 * 86_400_000]);
                let error_ms =
                    i64::try_from(self.random.between(most_ms / 4, most_ms)).unwrap_or(0);
                let error_ms = self.random.pick(&[error_ms, error_ms, -error_ms]);
                let clocks = self.some_clocks(machine);
                self.set_far_off(clocks, error_ms, long_ms);
            }
            Fault::ClockSpike => {
                let error_ms = self.random.pick(&[-600_000, 30_000, 30_000, 600_000]);
                let gateways = (self.cluster.machines.len()..self.clocks()).collect();
                self.set_far_off(gateways, error_ms, short_ms / 2);
            }
            Fault::FlippedBit => {
                self.crash(machine, false);
                self.damage_small_file(machine);
                self.later(short_ms, End::Restarts(machine));
            }
            Fault::Rot => {
                self.damage.rots();
                let written = Written::on(&self.cluster.machines[machine].lock().disk.platter);
                self.later(OLD_MS, End::Rot(written));
            }
            Fault::FailedSync => {
                self.damage.fails();
                let files = self.random.pick(&["", "segment-", "index", "anchor"]);
                let machine_there = self.cluster.machines[machine].lock();
                machine_there.disk.platter.fail_syncs(files);
                drop(machine_there);
                self.later(long_ms, End::Failed(machine));
            }
            Fault::EmptyDisk => {
                self.exchange_disk(machine);
                self.later(short_ms, End::Start(machine));
            }
            Fault::Reweighed => {
                let permille = self.random.pick(&[0, 0, 250, 600, 3_000]);
                self.weigh(machine, DISK_BYTES / 1_000 * permille);
                self.later(long_ms, End::Weight(machine));
            }
            Fault::Resized => {
                let replicas = self.random.pick(&[1, 1, 5]);
                self.change(LayoutChange::SetReplicas(replicas));
                // Long enough for partitions to move, more often than not.
                self.later(2 * long_ms, End::Replicas);
            }
            Fault::StoreDown
            | Fault::StoreFlaky
            | Fault::StoreDenies
            | Fault::StoreLoses
            | Fault::StoreWrites => {
                if let Some(strike) = self.cluster.outside.begin(fault, &mut self.random) {
                    self.later(long_ms, End::Store(strike));
                }
            }
            Fault::LostChunk
            | Fault::LostKey
            | Fault::Unserved
            | Fault::StoppedNode
            | Fault::ThinMargin
            | Fault::Drain
            | Fault::Reshaped => unreachable!("`health` stages these"),
            Fault::Reclassed => self.redefine_class(node),
            Fault::Recoded => {
                let code = self
                    .random
                    .pick(&["none", "2+1", "2+2", "3+1", "4+2"])
                    .parse()
                    .ok();
                self.change(LayoutChange::SetCode {
                    class: None,
                    code,
                    zones: Vec::new(),
                });
            }
        }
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
            Some(machine) => machine.lock().clock.set_error_ms(error_ms),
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
