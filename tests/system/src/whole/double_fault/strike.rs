//! Faults that last until an operator acts.

use super::ledger::Ledger;
use crate::random::Random;
use crate::whole::cluster::{Bay, Cluster};
use crate::whole::index_folder::IndexCopy;
use crate::whole::operator::is_out;
use crate::whole::restore::Outcome;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::disk::watchdog::IoKind;
use ringfort_engine::salvage::{Entry, LogItem, LogReader};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The fixed part of a record's header.
const HEAD_BYTES: u64 = 64;

/// What happens to a disk or to its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breakage {
    /// The machine and its disks are gone for good.
    DeadNode,
    /// The machine loses power, and can be started again.
    StoppedNode,
    /// The node and the next one do not reach each other.
    CutLink,
    /// The node runs, but reaches nobody.
    IsolatedNode,
    /// The disk fails every call for good.
    DeadDisk,
    /// The disk fails every call until it is reconnected.
    LooseDisk,
    /// The disk answers no call until it is reconnected.
    HungDisk,
    /// The disk has only its reserve left, and nothing on it can be deleted.
    FullDisk,
    /// Another program takes most of the reserve too, until its files are deleted.
    ClutteredDisk,
    /// A bit flips in the header of a record, and the index is lost.
    DamagedHeader,
    /// The same in the payload of a record.
    DamagedBody,
    /// The disk is loose until it is out, and then works again.
    ReturnedDisk,
}

/// One fault.
#[derive(Clone, Copy, Debug)]
pub struct Strike {
    /// What happens.
    pub breakage: Breakage,
    /// The disk, counted through all machines.
    pub disk: usize,
    /// The time until the next fault, or until the operator comes.
    pub pause_s: u64,
}

impl Strike {
    /// Draws two faults. Chance alone would rarely need a recovery, so a third of the pairs destroy data on different disks.
    pub(super) fn draw_pair(cluster: &Cluster, random: &mut Random) -> Vec<Self> {
        use Breakage::{DamagedHeader, DeadDisk, DeadNode, StoppedNode};
        let is_severe = random.chance(330);
        let disks = cluster.bays().len();
        let mut strikes: Vec<Self> = Vec::new();
        while strikes.len() < 2 {
            let strike = Self::draw(cluster, random);
            let is_elsewhere = disks == 1 || strikes.iter().all(|it| it.disk != strike.disk);
            if !is_severe
                || is_elsewhere && matches!(strike.breakage, DeadNode | DeadDisk | DamagedHeader)
            {
                strikes.push(strike);
            }
        }

        // A recovery rolls keys back only if the survivor has missed some writes.
        if is_severe && cluster.machines.len() > 1 && random.chance(500) {
            let spared = (0..disks).find(|disk| strikes.iter().all(|it| it.disk != *disk));
            let stop = spared.map(|disk| Self {
                breakage: StoppedNode,
                disk,
                pause_s: 0,
            });
            strikes.splice(..0, stop);
        }
        strikes
    }

    /// Draws a fault that leaves some disk of the store alive.
    fn draw(cluster: &Cluster, random: &mut Random) -> Self {
        use Breakage::*;
        let disks = cluster.bays().len();
        let mut kinds = vec![
            StoppedNode,
            LooseDisk,
            HungDisk,
            FullDisk,
            ClutteredDisk,
            DamagedHeader,
            DamagedBody,
        ];
        if cluster.replicas > 1 {
            kinds.extend([
                DeadDisk,
                DeadDisk,
                ReturnedDisk,
                ReturnedDisk,
                DamagedHeader,
            ]);
        }
        if cluster.machines.len() > 1 {
            kinds.extend([DeadNode, DeadNode, DeadNode, CutLink, IsolatedNode]);
        }
        Self {
            breakage: random.pick(&kinds),
            disk: random.index(disks),
            pause_s: random.pick(&[0, 0, 3, 10]),
        }
    }

    pub(super) async fn apply(
        self,
        cluster: &Cluster,
        ledger: &mut Ledger,
        random: &mut Random,
    ) -> Outcome {
        let bay = cluster.bays()[self.disk];
        cluster.world.trace.note("strike", &[], || {
            format!("{self:?} at {bay:?}, {:?}", cluster.id_in(bay))
        });
        let machine = &cluster.machines[bay.machine];
        let disk = cluster.disk_in(bay);
        match self.breakage {
            Breakage::DeadNode => machine.lock().destroy(),
            Breakage::StoppedNode => machine.lock().crash(true),
            Breakage::CutLink | Breakage::IsolatedNode => self.cut(cluster, bay),
            Breakage::DeadDisk => disk.destroy(),
            Breakage::LooseDisk => disk.unplug(),
            Breakage::HungDisk => disk.hang(Some(random.pick(&[IoKind::Other, IoKind::Read]))),
            Breakage::FullDisk => disk.leave_free(cluster.world.engine.reserve_bytes - 1),
            Breakage::ClutteredDisk => disk.clutter(cluster.world.engine.reserve_bytes / 3),
            Breakage::DamagedHeader | Breakage::DamagedBody => {
                // An idle disk records how far it is synced. Damage beyond that would pass for a torn write.
                sleep(Duration::from_millis(200)).await;
                while_stopped(cluster, bay, || self.damage(&disk.platter, ledger, random))?;
            }
            Breakage::ReturnedDisk => {
                disk.unplug();
                ledger.change_some(random).await;
                await_out(cluster, bay).await;
                while_stopped(cluster, bay, || disk.plug_in());
            }
        }
        sleep(Duration::from_secs(self.pause_s) / 2).await;
        ledger.change_some(random).await;
        sleep(Duration::from_secs(self.pause_s) / 2).await;
        Ok(())
    }

    fn cut(self, cluster: &Cluster, bay: Bay) {
        let mut others = Vec::from_iter(cluster.machines.iter().map(|it| it.lock().id));
        others.rotate_left(bay.machine);
        let own = others.remove(0);
        match self.breakage {
            Breakage::CutLink => others.truncate(1),
            _ => others.extend(cluster.gateways.0.iter().map(|it| it.lock().id())),
        }
        for other in others {
            cluster.world.network.cut(own, other);
            cluster.world.network.cut(other, own);
        }
    }

    /// Spares the catalog, which the damage sweep covers: without their access key, clients could check nothing.
    fn damage(self, platter: &SimulatedDisk, ledger: &Ledger, random: &mut Random) -> Outcome {
        let log =
            LogReader::open(Arc::new(platter.copy_of_synced()))?.ok_or("a disk has no log")?;
        let mut records = Vec::new();
        for segment in log.segments() {
            log.scan(segment, &mut |item| {
                if let LogItem::Record(record) = item {
                    let is_data = match &*record.entry {
                        Entry::Row { key, .. } => ledger.has_bucket(key.bucket),
                        other => matches!(other, Entry::Chunk { .. }),
                    };
                    let at = record.location;
                    if is_data && at.payload_len > 0 && Some(at.position) < log.synced() {
                        records.push(at);
                    }
                }
                true
            })?;
        }
        if !records.is_empty() {
            let at = random.pick(&records);
            let within = match self.breakage {
                Breakage::DamagedHeader => random.below(HEAD_BYTES),
                _ => HEAD_BYTES + u64::from(at.meta_len) + random.below(at.payload_len.into()),
            };
            // A sole replica would correct one flipped bit in a header.
            let name = LogReader::file_name(at.position.segment);
            let bits = 1 + u8::from(self.breakage == Breakage::DamagedHeader);
            for bit in 0..bits {
                platter.flip_bit(&name, at.position.offset + within, bit);
            }
        }
        Ok(IndexCopy::default().put_on(platter)?)
    }
}

/// Stops the node for a change. If it does not start again, the operator must find out.
fn while_stopped<T>(cluster: &Cluster, bay: Bay, change: impl FnOnce() -> T) -> T {
    let mut machine = cluster.machines[bay.machine].lock();
    let was_up = machine.is_up();
    machine.crash(true);
    let outcome = change();
    if was_up && let Err(why) = machine.start() {
        cluster.world.trace.note("strike", &[], || why);
    }
    outcome
}

/// A disk stays in if the others cannot do without it.
async fn await_out(cluster: &Cluster, bay: Bay) {
    let disk = cluster.id_in(bay);
    for _ in 0..10 {
        if disk.is_some_and(|it| is_out(cluster, it)) {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
}
