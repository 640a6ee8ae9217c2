//! How each kind of fault begins.

use super::{End, Faults};
use crate::whole::cluster::Bay;
use crate::whole::damage::risks_second_replica;
use crate::whole::fault::Fault;
use crate::whole::mutation::Mutation;
use crate::whole::network::{Weather, short};
use crate::whole::settings::DISK_BYTES;
use ringfort_ring::change::LayoutChange;

impl Faults<'_> {
    /// Begins one of the faults that are left to chance.
    pub(super) async fn begin_any(&mut self) {
        let mut faults = self.settings.faults.clone();
        faults.retain(|fault| !fault.strikes_at_rest() && !fault.is_of_directory());
        for scheduled in &self.settings.scheduled {
            if let Some(at) = faults.iter().rposition(|it| it == scheduled) {
                faults.remove(at);
            }
        }
        if !faults.is_empty() {
            let fault = self.random.pick(&faults);
            self.begin(fault).await;
        }
    }

    async fn choose_bay(&mut self, fault: Fault) -> Bay {
        let wished = Bay {
            machine: self.random.index(self.cluster.machines.len()),
            slot: self.disk_random.index(self.settings.disks.into()),
        };
        match fault.destroys() {
            true => self.damage.victim(self.cluster, wished).await,
            false => wished,
        }
    }

    pub(super) async fn begin(&mut self, fault: Fault) {
        if matches!(fault, Fault::Moved | Fault::AllMoved | Fault::Reinstalled)
            && !self.cluster.has_settled()
        {
            return;
        }
        let bay = self.choose_bay(fault).await;
        let machine = bay.machine;
        if fault.destroys() && risks_second_replica(self.cluster, machine) {
            return;
        }
        let short_ms = self.random.between(20, 1_500);
        let long_ms = self.random.between(200, 9_000);
        let node = self.cluster.machines[machine].lock().id;
        let number = self.count.to_be_bytes();
        let trace = &self.cluster.world.trace;
        trace.note("fault", &[&number], || {
            format!("{fault:?} {} slot {}", short(node), bay.slot)
        });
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
            Fault::Blackout => {
                // Some outlast the gateways' retries, which leaves writes in doubt.
                let down_ms = if long_ms > 6_500 { long_ms } else { short_ms };
                for machine in 0..self.cluster.machines.len() {
                    self.crash(machine, true);
                    if self.cluster.lie == Some(Mutation::DisksThatForget) {
                        self.cluster.machines[machine].lock().forget();
                    }
                    let spread_ms = self.random.between(0, 500);
                    self.later(down_ms + spread_ms, End::Start(machine));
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
            Fault::TornWrite => self.tear_write(bay, short_ms),
            Fault::SlowDisk | Fault::FullDisk | Fault::FullAndSlow => {
                self.strain(bay, fault, long_ms)
            }
            Fault::AllDisksFull => self.fill_all(2 * short_ms),
            Fault::HungDisk => self.hang(bay, long_ms),
            Fault::FailedCheckpoint => self.fail_checkpoint(bay),
            Fault::WrongIndex => self.mix_up_index(bay, long_ms),
            Fault::TornRebuild => {
                self.cluster.machines[machine].lock().doubt_index();
                self.crash(machine, false);
                self.later(short_ms, End::TornStart(bay));
            }
            Fault::FlippedBit => {
                self.crash(machine, false);
                self.damage_small_file(bay);
                self.later(short_ms, End::Restarts(bay));
            }
            Fault::Rot | Fault::BadSector => self.begin_decay(bay, fault),
            Fault::FailedSync => self.fail_syncs(bay, long_ms),
            Fault::EmptyDisk => {
                self.exchange_disk(bay);
                self.later(short_ms, End::Start(machine));
            }
            Fault::ReturningDisk => self.pull_cable(bay, long_ms / 2),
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
            | Fault::Reshaped
            | Fault::ScatteredDamage
            | Fault::FilledByObjects
            | Fault::FilledByMarkers
            | Fault::FilledByOthers
            | Fault::CatalogSector
            | Fault::AnySector
            | Fault::StoppedCopy
            | Fault::MirrorCopy
            | Fault::SnapshotCopy
            | Fault::PinnedCopy
            | Fault::StartedCopy
            | Fault::DoubleFault => unreachable!("these strike a cluster at rest"),
            Fault::DirectoryDown | Fault::DirectoryWrong => unreachable!("the people cause these"),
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
}
