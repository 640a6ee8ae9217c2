//! How the faults of disks begin and end while clients work.

use super::{End, Faults};
use crate::whole::cluster::Bay;
use crate::whole::damage::Written;
use crate::whole::fault::Fault;
use crate::whole::index_folder::IndexCopy;
use crate::whole::operator::is_out;
use crate::whole::tally;
use ringfort_admin_api::change::{ChangeRequest, PostLayoutChange, WantedChange};
use ringfort_engine::disk::watchdog::IoKind;
use ringfort_ring::change::LayoutChange;
use std::time::Duration;
use tokio::time::sleep;

/// What is to rot was written so long ago, in milliseconds: rot of a last commit before a crash cannot be told from a write
/// that was torn (docs/reference/s3.md, "Exceptions to the guarantees").
const OLD_MS: u64 = 2_000;
const RETRY_EVERY: Duration = Duration::from_millis(500);

impl Faults<'_> {
    pub(super) fn tear_write(&mut self, bay: Bay, within_ms: u64) {
        let platter = self.cluster.disk_in(bay).platter;
        platter.crash_after(self.random.between(1, 12));
        self.later(within_ms, End::Torn(bay, Fault::TornWrite));
    }

    pub(super) fn tear_start(&mut self, bay: Bay) -> Result<(), String> {
        let platter = self.cluster.disk_in(bay).platter;
        platter.crash_after(self.random.between(1, 60));
        self.start(bay.machine)?;
        // If the start took fewer operations than that.
        self.later(100, End::Torn(bay, Fault::TornRebuild));
        Ok(())
    }

    /// Counts the fault if the power has gone in the middle of an operation.
    pub(super) fn note_tear(&self, bay: Bay, fault: Fault) {
        if self.cluster.disk_in(bay).platter.is_down() {
            tally::note_hit(fault);
        }
    }

    /// Makes a disk slow, full or both.
    pub(super) fn strain(&mut self, bay: Bay, fault: Fault, lasts_ms: u64) {
        let disk = self.cluster.disk_in(bay);
        if fault != Fault::FullDisk {
            disk.set_sync_max_ms(Some(self.random.pick(&[30, 150, 800])));
        }
        if fault != Fault::SlowDisk {
            let capacity = disk.platter.used_bytes() + 100_000;
            disk.platter.set_capacity(Some(capacity));
        }
        self.later(lasts_ms, End::Disk(bay));
    }

    pub(super) fn fill_all(&mut self, lasts_ms: u64) {
        for bay in self.cluster.bays() {
            self.cluster
                .disk_in(bay)
                .leave_room(self.settings.reserve_bytes);
            self.later(lasts_ms, End::Disk(bay));
        }
    }

    pub(super) fn hang(&mut self, bay: Bay, lasts_ms: u64) {
        let calls = self.disk_random.pick(&[IoKind::Other, IoKind::Read]);
        self.cluster.disk_in(bay).hang(Some(calls));
        self.later(lasts_ms, End::Disk(bay));
    }

    pub(super) fn fail_checkpoint(&mut self, bay: Bay) {
        let is_copied = self.random.chance(500);
        let wait = Duration::from_millis(self.random.between(0, 100));
        let mut machine = self.cluster.machines[bay.machine].lock();
        machine.fail_index_write(bay.slot, is_copied, wait);
    }

    pub(super) fn mix_up_index(&mut self, bay: Bay, after_ms: u64) {
        let cluster = self.cluster;
        let copy_of = |machine| IndexCopy::of(&cluster.disk_in(Bay { machine, ..bay }).platter);
        let index = match self.random.below(4) {
            0 => IndexCopy::default(),
            1 => copy_of((bay.machine + 1) % cluster.machines.len()),
            _ => copy_of(bay.machine),
        };
        let machine = &cluster.machines[bay.machine];
        if !machine.lock().has_index_dir && self.random.chance(700) {
            machine.lock().has_index_dir = true;
            self.crash(bay.machine, false);
            self.later(20, End::Start(bay.machine));
        }
        self.later(after_ms, End::Index(bay, index));
    }

    pub(super) fn damage_small_file(&mut self, bay: Bay) {
        let mut machine = self.cluster.machines[bay.machine].lock();
        if let Some(damaged) = machine.damage_small_file(bay.slot, &mut self.disk_random) {
            tally::note_hit(Fault::FlippedBit);
            self.cluster.world.trace.note("damaged", &[], || damaged);
        }
    }

    pub(super) fn begin_decay(&mut self, bay: Bay, fault: Fault) {
        self.damage.rots();
        self.cluster.harmed.lock().extend(self.cluster.id_in(bay));
        let written = Written::on(&self.cluster.disk_in(bay).platter);
        self.later(OLD_MS, End::Decay(written, fault));
    }

    pub(super) fn decay(&mut self, written: &Written, fault: Fault) {
        let has_hit = if fault == Fault::Rot {
            written.rot(&mut self.random)
        } else {
            let runs = written.spoil_sectors(&mut self.disk_random);
            self.cluster
                .world
                .trace
                .note("damaged", &[], || runs.join(" "));
            !runs.is_empty()
        };
        if has_hit {
            tally::note_hit(fault);
        }
    }

    pub(super) fn fail_syncs(&mut self, bay: Bay, lasts_ms: u64) {
        self.damage.fails();
        self.cluster.harmed.lock().extend(self.cluster.id_in(bay));
        let drawn = self.random.pick(&["", "segment-", "index", "anchor"]);
        // Some files are rarely synced.
        let has_missed =
            self.happened[&Fault::FailedSync] > 1 && !tally::has_hit(Fault::FailedSync);
        let files = if has_missed { "" } else { drawn };
        self.cluster.disk_in(bay).platter.fail_syncs(files);
        self.later(lasts_ms, End::Failed(bay));
    }

    /// Counts the fault once it has closed a disk.
    pub(super) fn note_failed_syncs(&self) {
        if self.damage.failing().is_some_and(|bay| self.is_closed(bay)) {
            tally::note_hit(Fault::FailedSync);
        }
    }

    fn is_closed(&self, bay: Bay) -> bool {
        let engine = self.cluster.engine_in(bay);
        engine.is_some_and(|it| it.stats().writes_closed.is_some())
    }

    /// Somebody exchanges the disk or restarts its node, without asking `doctor`.
    pub(super) fn look_after_failed(&mut self, bay: Bay) -> Result<(), String> {
        match self.random.index(3) {
            0 => self.exchange_disk(bay),
            way => self.crash(bay.machine, way == 1),
        }
        self.start(bay.machine)?;
        self.damage.is_looked_after();
        Ok(())
    }

    /// The machine's node is dead afterwards, and the disk an empty one.
    pub(super) fn exchange_disk(&mut self, bay: Bay) {
        let mut machine = self.cluster.machines[bay.machine].lock();
        machine.crash(false);
        machine.exchange_disk_at(bay.slot);
        self.damage.is_exchanged();
    }

    /// The disk hangs or fails all reads, and the operator marks it out.
    pub(super) fn pull_cable(&mut self, bay: Bay, lasts_ms: u64) {
        let Some(disk) = self.cluster.id_in(bay) else {
            return;
        };
        if self.disk_random.chance(500) {
            self.cluster.disk_in(bay).hang(Some(IoKind::Read));
        } else {
            self.cluster.disk_in(bay).platter.set_unplugged(true);
            self.unplugged.push(bay);
        }
        self.later(lasts_ms, End::Cable(bay));

        let operator = self.cluster.operator.clone();
        let trace = self.cluster.world.trace.clone();
        self.outs.spawn(async move {
            let changed = operator.change(LayoutChange::DiskOut { disk }).await;
            trace.note("operator", &[], || format!("--out {disk}: {changed:?}"));
        });
    }

    pub(super) fn plug_in(&mut self, bay: Bay) -> Result<(), String> {
        let disk = self.cluster.disk_in(bay);
        disk.hang(None);
        disk.platter.set_unplugged(false);
        self.unplugged.retain(|it| *it != bay);
        if self.is_closed(bay) {
            self.crash(bay.machine, false);
            self.start(bay.machine)?;
        }

        if let Some(id) = self
            .cluster
            .id_in(bay)
            .filter(|it| is_out(self.cluster, *it))
        {
            tally::note_hit(Fault::ReturningDisk);
            // The return races with other faults. If they outlast it, the obedient operator completes it.
            let admin = self.cluster.admin(0);
            let body = ChangeRequest {
                changes: vec![WantedChange::Use {
                    what: id.to_string(),
                }],
                ..ChangeRequest::default()
            };
            self.returns.spawn(async move {
                while admin
                    .call(PostLayoutChange { body: body.clone() })
                    .await
                    .is_err()
                {
                    sleep(RETRY_EVERY).await;
                }
            });
        }
        Ok(())
    }
}
