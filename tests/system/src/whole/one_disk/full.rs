//! The only disk fills, and the server restarts without a free byte. It must serve reads, and its owner must find a way out.

use super::owner::{Contents, Owner, PLAIN, VERSIONED, Version};
use super::{Breach, Keeps as _};
use crate::clients::client::is_unavailable;
use crate::whole::cluster::Bay;
use crate::whole::exemption::Exemption;
use crate::whole::fault::Fault;
use crate::whole::obedient::Obedient;
use crate::whole::promise::Promise::{DeletesAsPrinted, FullDiskHeals, FullDiskServes};
use crate::whole::restore::Outcome;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::sleep;

const BAY: Bay = Bay {
    machine: 0,
    slot: 0,
};
const FILLER_BYTES: usize = 40_000;
/// More markers than the reserve has room for.
const MARKERS_MAX: usize = 1_500;
const COMPACTS_WITHIN_S: u64 = 10;
/// Time for the garbage to be collected and compacted.
const FREES_WITHIN_S: u64 = 120;

struct Fill<'a, 'b> {
    owner: &'a mut Owner<'b>,
    due: Contents,
    /// The versions that the owner can do without.
    filler: Vec<Version>,
    /// Whether the disk has had room for its reserve file. An earlier release has none, and neither has a fresh copy.
    has_reserve: bool,
}

#[boxed(?Send)]
pub(super) async fn check(owner: &mut Owner<'_>, fault: Fault) -> Result<(), Breach> {
    let disk = owner.cluster.disk_in(BAY);
    let mut fill = Fill {
        due: owner.contents().await.keeps(FullDiskServes)?,
        filler: Vec::new(),
        has_reserve: true,
        owner,
    };
    fill.fill(fault).await.keeps(FullDiskServes)?;

    let is_cluttered = fault == Fault::FilledByOthers || fill.owner.random.chance(500);
    let take_the_rest = || is_cluttered.then(|| disk.clutter(0));
    take_the_rest();
    // A node measures its free space only now and then.
    sleep(Duration::from_secs(2)).await;
    if fill.owner.random.chance(300) {
        fill.owner.expect(&fill.due).await.keeps(FullDiskServes)?;
        fill.delete_as_printed().await?;
    }
    fill.has_reserve = !is_cluttered || fill.owner.random.chance(600);
    for _ in 0..fill.owner.random.pick(&[1, 1, 3]) {
        fill.owner.stop_somehow().await;
        if !fill.has_reserve {
            fill.owner.note("has no reserve file");
            disk.empty_reserve_file().keeps(FullDiskServes)?;
        }
        take_the_rest();
        fill.owner.start().await.keeps(FullDiskServes)?;
    }
    fill.owner.expect(&fill.due).await.keeps(FullDiskServes)?;
    fill.delete_as_printed().await?;

    fill.get_out().await.keeps(FullDiskHeals)?;
    // A drain may have left the old disk without a free byte.
    fill.owner.stop_somehow().await;
    fill.owner.start().await.keeps(FullDiskServes)?;
    fill.owner.expect(&fill.due).await.keeps(FullDiskHeals)?;
    fill.delete_filler().await.keeps(FullDiskHeals)?;
    fill.owner.cluster.machines[0].lock().make_room();
    Ok(())
}

impl Fill<'_, '_> {
    async fn fill(&mut self, fault: Fault) -> Outcome {
        let cluster = self.owner.cluster;
        let reserve_bytes = cluster.world.engine.reserve_bytes;
        let bucket = match fault {
            Fault::FilledByMarkers => VERSIONED,
            _ => self.owner.random.pick(&[PLAIN, VERSIONED]),
        };
        // Deleting these frees more than a disk needs to take writes again.
        for _ in 0..2 * reserve_bytes / FILLER_BYTES as u64 {
            self.put(bucket, FILLER_BYTES).await?;
        }
        if fault == Fault::FilledByOthers {
            return Ok(());
        }

        cluster.disk_in(BAY).leave_room(reserve_bytes + 100_000);
        let len = self.owner.random.pick(&[900, 9_000, FILLER_BYTES]);
        loop {
            match self.put(bucket, len).await {
                Ok(()) => {}
                Err(why) if is_unavailable(&why) => break,
                Err(why) => return Err(why.into()),
            }
        }
        for _ in 0..MARKERS_MAX * usize::from(fault == Fault::FilledByMarkers) {
            let path = self.owner.new_path(VERSIONED);
            match self.owner.hide(&path).await {
                Ok(marker) => self.due.markers.extend([marker]),
                Err(why) if is_unavailable(&why) => break,
                Err(why) => return Err(why.into()),
            }
        }
        self.owner.note("has filled the disk");
        Ok(())
    }

    async fn put(&mut self, bucket: &str, len: usize) -> Result<(), String> {
        let path = self.owner.new_path(bucket);
        let (version, body) = self.owner.put(&path, len).await?;
        self.due.bodies.insert(version.clone(), body);
        self.filler.push(version);
        Ok(())
    }

    async fn delete_one(&mut self) -> Result<(), String> {
        let Some(version) = self.filler.last() else {
            return Ok(());
        };
        self.owner.delete(version).await?;
        self.due.bodies.remove(version);
        self.filler.pop();
        Ok(())
    }

    /// Reads what `doctor` says about deletes, and tries one.
    async fn delete_as_printed(&mut self) -> Result<(), Breach> {
        let report = Obedient::new(self.owner.cluster).doctor().await;
        let findings = report.keeps(FullDiskServes)?.findings;
        let said = findings.iter().map(|it| format!("{} {}", it.what, it.risk));
        let said = Vec::from_iter(said).join(" ").to_lowercase();
        let mut deleted = self.delete_one().await;
        let is_true = match deleted {
            Ok(()) => !said.contains("too little even for deletes"),
            Err(_) => said.contains("so can deletes"),
        };
        let lie = || format!("a delete ends with {deleted:?}, but `doctor` says: {said}");
        is_true
            .then_some(())
            .ok_or_else(lie)
            .keeps(DeletesAsPrinted)?;

        if deleted.is_err() && !self.can_delete() {
            return Ok(());
        }
        // A delete may have to wait for compaction.
        for _ in 0..COMPACTS_WITHIN_S {
            if deleted.is_err() {
                sleep(Duration::from_secs(1)).await;
                deleted = self.delete_one().await;
            }
        }
        deleted.keeps(FullDiskHeals)
    }

    fn can_delete(&self) -> bool {
        self.has_reserve || !Exemption::FullBeforeUpgrade.excuses()
    }

    /// Either deletes the filler and nothing else, or follows the printed steps. New objects must fit afterwards.
    async fn get_out(&mut self) -> Outcome {
        let can_delete = self.can_delete();
        if can_delete && let Some(id) = self.owner.revoke_key().await? {
            self.due.keys.remove(&id);
        }
        if can_delete && self.owner.random.chance(500) {
            self.owner.note("deletes the filler");
            self.delete_filler().await?;
        }
        self.owner.obey().await?;
        Ok(self.put(PLAIN, 9_000).await?)
    }

    async fn delete_filler(&mut self) -> Outcome {
        let mut last = String::new();
        for _ in 0..FREES_WITHIN_S {
            let mut outcome = Ok(());
            while outcome.is_ok() && !self.filler.is_empty() {
                outcome = self.delete_one().await;
            }
            if outcome.is_ok() {
                outcome = self.put(PLAIN, 9_000).await;
            }
            match outcome {
                Ok(()) => return Ok(()),
                Err(why) => last = why,
            }
            sleep(Duration::from_secs(1)).await;
        }
        let left = self.filler.len();
        Err(format!("deleting makes no room, with {left} versions left: {last}").into())
    }
}
