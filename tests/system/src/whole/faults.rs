//! What goes wrong in a run: faults that begin, overlap and end as the seed says.
//!
//! None may break a promise. Any number of machines may lose power or reach nobody, for what was synced stays; only one
//! disk at a time loses what it had synced (see `damage`).

mod begin;
mod disks;

use super::cluster::{Bay, Cluster};
use super::damage::{Damage, Written};
use super::exemption::Exemption;
use super::fault::Fault;
use super::index_folder::IndexCopy;
use super::network::{Weather, short};
use super::promise::Promise;
use super::settings::{CLASS, DISK_BYTES, REPLICAS, Settings};
use super::stores::Strike;
use super::tally;
use crate::random::{Random, mix};
use ringfort_ring::change::LayoutChange;
use ringfort_ring::class::{ClassName, ClassRule};
use ringfort_ring::id::NodeId;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// A scheduled fault that has had no effect for this long begins again.
const HITS_WITHIN_MS: u64 = 2_100;

/// In the sentence about a node whose disk cannot be opened.
pub(super) const NOT_STARTED: &str = "does not start";
/// Part of what a node says that does not start on a full disk.
const NO_ROOM: &str = "free some space";

/// What ends a fault.
#[derive(Debug)]
enum End {
    /// Not an end: a scheduled fault begins, unless it has happened by now.
    Due(Fault),
    Links,
    Weather,
    /// A machine's node is started.
    Start(usize),
    /// The same several times, without a write in between, and with more damage to its small files.
    Restarts(Bay),
    /// The power of a machine goes, if it has not, and its node is started a moment later.
    Torn(Bay, Fault),
    /// A machine's node is started, and its power goes after a few operations of its disk.
    TornStart(Bay),
    /// A machine loses power, and starts with this index.
    Index(Bay, IndexCopy),
    Gateway(usize),
    Disk(Bay),
    /// A cable is plugged in again.
    Cable(Bay),
    Clocks(Vec<usize>),
    /// Not its end: now it rots, or its sectors fail.
    Decay(Written, Fault),
    /// Somebody looks after a machine whose disk failed.
    Failed(Bay),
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
    /// For the choices among disks and their faults, so that the others do not depend on them.
    disk_random: Random,
    ends: BTreeMap<(Instant, u64), End>,
    count: u64,
    happened: Happened,
    damage: Damage,
    /// The disks whose reads all fail.
    unplugged: Vec<Bay>,
    /// Requests that mark disks out, and those that bring them back in.
    outs: JoinSet<()>,
    returns: JoinSet<()>,
}

impl<'a> Faults<'a> {
    /// Nothing is wrong yet.
    #[must_use]
    pub fn new(cluster: &'a Cluster, settings: &'a Settings, seed: u64) -> Self {
        Self {
            cluster,
            settings,
            random: Random::new(seed),
            disk_random: Random::new(mix(seed ^ 0x6469_736b)),
            ends: BTreeMap::new(),
            count: 0,
            happened: Happened::new(),
            damage: Damage::default(),
            unplugged: Vec::new(),
            outs: JoinSet::new(),
            returns: JoinSet::new(),
        }
    }

    /// Lets things go wrong until then, and mends everything. Goes on while clients have work left, or a scheduled fault is due.
    ///
    /// # Errors
    /// Where a node does not start again.
    pub async fn run(
        mut self,
        mut until: Instant,
        has_work_left: impl Fn() -> bool,
    ) -> Result<Happened, String> {
        let latest = until + self.settings.lasts;
        self.schedule();
        let mut next = self.next_at();
        loop {
            let due = self.ends.first_key_value().map(|((at, _), _)| *at);
            let wake = due.map_or(next, |due| due.min(next));
            if wake >= until {
                sleep_until(until).await;
                if until < latest && (has_work_left() || self.owes_a_fault()) {
                    until += Duration::from_millis(100);
                    continue;
                }
                break;
            }
            sleep_until(wake).await;
            if due == Some(wake) {
                if let Some((_, end)) = self.ends.pop_first() {
                    self.end(end).await?;
                }
            } else {
                self.begin_any().await;
                next = self.next_at();
            }
        }
        // Time stands still from here on. A start that waits for room would be repeated for ever, ahead of the end of its fault.
        for machine in &self.cluster.machines {
            machine.lock().make_room();
        }
        for bay in self.unplugged.drain(..) {
            self.cluster.disk_in(bay).platter.set_unplugged(false);
        }
        self.ends.retain(|_, end| !matches!(end, End::Due(_)));
        while let Some(((at, _), end)) = self.ends.pop_first() {
            // What is not old yet does not rot any more.
            if at <= until || !matches!(end, End::Decay(..)) {
                self.end(end).await?;
            }
        }
        // No disk may go out after the cluster has come to rest.
        while self.outs.join_next().await.is_some() {}
        Ok(self.happened)
    }

    /// Spreads the scheduled faults over the first two thirds of the clients' time.
    fn schedule(&mut self) {
        let scheduled = &self.settings.scheduled;
        let lasts_ms = u64::try_from(self.settings.lasts.as_millis()).unwrap_or(0);
        let turn_ms = lasts_ms * 2 / 3 / (scheduled.len() as u64 + 1);
        for (turn, fault) in (1..).zip(scheduled) {
            let wait_ms = turn * turn_ms + self.disk_random.between(0, turn_ms);
            self.later(wait_ms, End::Due(*fault));
        }
    }

    fn has_happened(&self, fault: Fault) -> bool {
        match fault.can_miss() {
            true => tally::has_hit(fault),
            false => self.happened.contains_key(&fault),
        }
    }

    fn owes_a_fault(&self) -> bool {
        self.settings
            .scheduled
            .iter()
            .any(|it| !self.has_happened(*it))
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

    async fn end(&mut self, end: End) -> Result<(), String> {
        self.note_failed_syncs();
        let trace = &self.cluster.world.trace;
        trace.note("fault ends", &[], || format!("{end:?}"));
        match end {
            End::Due(fault) if self.has_happened(fault) => {}
            End::Due(fault) => {
                self.begin(fault).await;
                self.later(HITS_WITHIN_MS, End::Due(fault));
            }
            End::Links => self.cluster.world.network.mend(),
            End::Weather => self.cluster.world.network.set_weather(Weather::default()),
            End::Torn(bay @ Bay { machine, .. }, fault) => {
                self.note_tear(bay, fault);
                self.crash(machine, true);
                let wait_ms = self.random.between(20, 1_500);
                self.later(wait_ms, End::Start(machine));
            }
            End::Start(machine) => self.start(machine)?,
            End::Restarts(bay @ Bay { machine, .. }) => {
                for _ in 0..self.random.below(3) {
                    self.start(machine)?;
                    let with_power = self.random.chance(500);
                    self.crash(machine, with_power);
                    if self.random.chance(500) {
                        self.damage_small_file(bay);
                    }
                }
                self.start(machine)?;
            }
            End::Index(bay @ Bay { machine, .. }, index) => {
                self.crash(machine, true);
                // If the disk is full or refuses a write, the index is lost instead.
                drop(index.put_on(&self.cluster.disk_in(bay).platter));
                self.start(machine)?;
            }
            End::TornStart(bay) => self.tear_start(bay)?,
            End::Gateway(gateway) => {
                let mut gateway = self.cluster.gateways.0[gateway].lock();
                if gateway.running.is_none() {
                    gateway.start();
                }
            }
            End::Disk(bay) => {
                let disk = self.cluster.disk_in(bay);
                disk.set_sync_max_ms(None);
                disk.hang(None);
                disk.platter.set_capacity(Some(DISK_BYTES));
            }
            End::Cable(bay) => self.plug_in(bay)?,
            End::Clocks(clocks) => {
                let clocks = clocks.into_iter();
                clocks.for_each(|clock| self.set_clock(clock, 0));
            }
            End::Decay(written, fault) => self.decay(&written, fault),
            End::Failed(bay) => self.look_after_failed(bay)?,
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
        let mut started = machine.start().and_then(|()| machine.check_disks_open());
        // The power may go in the middle of recovery too, or a sync may fail. A power cut ends both faults.
        let is_torn = machine.disks().any(|it| it.platter.is_down());
        let fails_syncs = self.damage.failing().is_some_and(|it| it.machine == at);
        if started.is_err() && (is_torn || fails_syncs) {
            if is_torn {
                tally::note_hit(Fault::TornRebuild);
            }
            machine.crash(true);
            started = machine.start().and_then(|()| machine.check_disks_open());
        }
        let Err(why) = started else {
            return Ok(());
        };

        let is_unplugged = self.unplugged.iter().any(|it| it.machine == at);
        let lacks_room = why.contains(NO_ROOM) && !self.cluster.world.engine.keeps_reserve_file;
        if is_unplugged || lacks_room && Exemption::NoRoomToStart.excuses() {
            // Whoever looks after it removes the cause, and starts it again.
            machine.crash(false);
            drop(machine);
            self.later(500, End::Start(at));
            return Ok(());
        }
        Err(format!("{} {NOT_STARTED}: {why}", short(machine.id)))
    }

    fn crash(&self, machine: usize, with_power: bool) {
        self.note_failed_syncs();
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
