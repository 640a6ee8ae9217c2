//! The disks of a machine, and what happens to them. Each sits in a *slot*, which is its place in the node's `--disk` flags.

use super::Machine;
use crate::random::{Random, mix};
use crate::whole::disk::MachineDisk;
use crate::whole::index_folder::IndexFolder;
use crate::whole::network::Life;
use crate::whole::settings;
use ringfort_engine::Engine;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_storage_node::node::{Node, OpenDisk};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The name of the folder with a disk's small files.
#[must_use]
pub fn disk_name(slot: usize) -> String {
    match slot {
        0 => "disk".to_owned(),
        _ => format!("disk{slot}"),
    }
}

impl Machine {
    /// Adds an empty disk, which the node uses from its next start on.
    pub fn add_disk(&mut self) {
        self.more_disks.push(self.new_disk(self.slots()));
    }

    /// The number of its disks.
    #[must_use]
    pub fn slots(&self) -> usize {
        1 + self.more_disks.len()
    }

    /// All its disks, by slot.
    pub fn disks(&self) -> impl Iterator<Item = &MachineDisk> {
        std::iter::once(&self.disk).chain(&self.more_disks)
    }

    /// The disk in a slot.
    #[must_use]
    pub fn disk_at(&self, slot: usize) -> &MachineDisk {
        match slot {
            0 => &self.disk,
            _ => &self.more_disks[slot - 1],
        }
    }

    fn disk_at_mut(&mut self, slot: usize) -> &mut MachineDisk {
        match slot {
            0 => &mut self.disk,
            _ => &mut self.more_disks[slot - 1],
        }
    }

    /// The engine of the disk in a slot, if the node runs and has opened it.
    #[must_use]
    pub fn engine_at(&self, slot: usize) -> Option<Engine> {
        self.engine_of(&self.running.as_ref()?.node, slot)
    }

    pub(super) fn engine_of(&self, node: &Node, slot: usize) -> Option<Engine> {
        let mut engines = node.engines().into_iter();
        if engines.len() == self.slots() {
            return engines.nth(slot);
        }
        let id = Engine::id_in(&self.disk_at(slot).platter)?;
        engines.find(|it| it.disk_id() == id)
    }

    /// Fails if the node runs without one of its disks, and says why.
    pub(crate) fn check_disks_open(&self) -> Result<(), String> {
        let lacking = self
            .running
            .iter()
            .filter(|it| it.node.failed_folders() > 0);
        let status = lacking.flat_map(|it| it.node.disk_statuses()).last();
        status.and_then(|it| it.writes_closed).map_or(Ok(()), Err)
    }

    pub(super) fn disk_folders(&self) -> Vec<PathBuf> {
        Vec::from_iter((0..self.slots()).map(|it| self.folder().join(disk_name(it))))
    }

    /// Opens the folder of a disk. Any other folder is for the index of the disk that was opened last.
    pub(super) fn opener(&self, life: &Life) -> OpenDisk {
        let open = |(slot, disk): (u8, &MachineDisk)| {
            disk.opened(
                self.id.0[15] + 20 * slot,
                self.world.trace.clone(),
                life.clone(),
            )
        };
        let disks = Vec::from_iter((0..).zip(self.disks()).map(open));
        let folders = self.disk_folders();
        let last = AtomicUsize::new(0);
        Arc::new(move |path: &Path| {
            let Some(slot) = folders.iter().position(|it| it == path) else {
                let disk = Arc::clone(&disks[last.load(Ordering::Relaxed)]);
                return Ok(Arc::new(IndexFolder(disk)) as Arc<dyn Disk>);
            };
            last.store(slot, Ordering::Relaxed);
            Ok(Arc::clone(&disks[slot]))
        })
    }

    /// What a power cut would leave of each disk.
    #[must_use]
    pub fn copy_platters(&self) -> Vec<SimulatedDisk> {
        self.disks().map(|it| it.platter.copy_of_synced()).collect()
    }

    pub(super) fn set_platters(&mut self, platters: Vec<SimulatedDisk>) {
        for (slot, platter) in platters.into_iter().enumerate() {
            self.disk_at_mut(slot).platter = platter;
        }
    }

    /// Sets the free space of each disk.
    pub fn leave_free(&self, bytes: u64) {
        self.disks().for_each(|disk| disk.leave_free(bytes));
    }

    /// Gives each disk its usual size.
    pub fn make_room(&self) {
        for disk in self.disks() {
            disk.platter.set_capacity(Some(settings::DISK_BYTES));
        }
    }

    /// Damages one copy of a small file of a dead node or of its disk in `slot`, and says which: a bit flips, or all of it turns to
    /// zeros. Nothing more is damaged before the node has started, which makes the copy whole again.
    pub fn damage_small_file(&mut self, slot: usize, random: &mut Random) -> Option<String> {
        const WHOLE: Range<usize> = 0..usize::MAX;
        if self.is_damaged {
            return None;
        }
        let platter = &self.disk_at(slot).platter;
        let damaged = match random.below(8) {
            0..3 => {
                let start = random.pick(&[0, 4_096]);
                spoil_on_disk(platter, "anchor", start..start + 80, random)
            }
            3 => {
                let name = random.pick(&["inventory", "inventory.copy", "scrub"]);
                spoil_on_disk(platter, name, WHOLE, random)
            }
            _ => {
                let boot = format!("{}/boot", disk_name(slot));
                let file = random.pick(&["layout", "control", "horizons", &boot]);
                let name = format!("{file}{}", random.pick(&["", ".new"]));
                spoil_in_folder(&self.folder(), &name, random)
            }
        };
        self.is_damaged = damaged.is_some();
        damaged
    }

    /// After `wait`, a write to the index fails, in a checkpoint. With `is_copied`, the index is being copied meanwhile.
    pub fn fail_index_write(&mut self, slot: usize, is_copied: bool, wait: Duration) {
        let platter = self.disk_at(slot).platter.clone();
        let trace = self.world.trace.clone();
        if let Some((engine, running)) = self.engine_at(slot).zip(self.running.as_mut()) {
            running.process.spawn(async move {
                let copy = async {
                    match is_copied {
                        true => engine.renew_index(Some(20 << 20)).await,
                        false => Ok(()),
                    }
                };
                let checkpoint = async {
                    tokio::time::sleep(wait).await;
                    platter.fail_next_write("index");
                    engine.checkpoint().await
                };
                let outcomes = tokio::join!(copy, checkpoint);
                trace.note("index", &[], || format!("{outcomes:?}"));
            });
        }
    }

    /// Makes a running node rebuild its index at its next start.
    pub fn doubt_index(&self) {
        for engine in self.running.iter().flat_map(|it| it.node.engines()) {
            engine.doubt_index("the simulation doubts it");
        }
    }

    /// The number of segments on its first disk.
    #[must_use]
    pub fn segments(&self) -> usize {
        let names = self.disk.platter.list().unwrap_or_default();
        names.iter().filter(|it| it.starts_with("segment-")).count()
    }

    /// Exchanges the first disk of a dead node for an empty one.
    pub fn exchange_disk(&mut self) {
        self.exchange_disk_at(0);
    }

    /// The same for the disk in any slot.
    #[allow(
        clippy::disallowed_methods,
        reason = "the folder is the simulation's own"
    )]
    pub fn exchange_disk_at(&mut self, slot: usize) {
        *self.disk_at_mut(slot) = self.new_disk(slot);
        let noted = self.folder().join(disk_name(slot));
        // Absent: its node never ran.
        drop(std::fs::remove_dir_all(noted));
    }

    fn new_disk(&self, slot: usize) -> MachineDisk {
        let own = mix((slot as u64) << 48 | u64::from(self.id.0[15]) << 32 | self.starts);
        empty_disk(mix(self.world.seed ^ own ^ 1))
    }
}

/// Returns `None` if the file lacks these bytes, or they stay the same.
fn spoil_on_disk(
    platter: &SimulatedDisk,
    name: &str,
    range: Range<usize>,
    random: &mut Random,
) -> Option<String> {
    let bytes = platter.bytes(name)?;
    let before = bytes.get(range.start..range.end.min(bytes.len()))?;
    let mut after = before.to_vec();
    let how = spoil(&mut after, random);
    for ((at, before), after) in (range.start as u64..).zip(before).zip(&after) {
        for bit in (0..8).filter(|bit| (before ^ after) >> bit & 1 == 1) {
            platter.flip_bit(name, at, bit);
        }
    }
    (before != after).then(|| format!("{name} from {}: {how}", range.start))
}

/// Returns `None` if the node has never written the file.
#[allow(
    clippy::disallowed_methods,
    reason = "the folder is the simulation's own"
)]
fn spoil_in_folder(folder: &Path, name: &str, random: &mut Random) -> Option<String> {
    let path = folder.join(name);
    let mut bytes = std::fs::read(&path).ok()?;
    let how = spoil(&mut bytes, random);
    std::fs::write(&path, bytes).expect("the folder of the simulation can be written");
    Some(format!("{name}: {how}"))
}

/// Flips one bit, or sets all bytes to zero, and says which.
fn spoil(bytes: &mut [u8], random: &mut Random) -> String {
    let at = random.index(bytes.len().max(1));
    match bytes.get_mut(at) {
        Some(byte) if random.chance(650) => {
            *byte ^= 1 << random.below(8);
            format!("a bit of byte {at}")
        }
        _ => {
            bytes.fill(0);
            "zeros".to_owned()
        }
    }
}

pub(super) fn empty_disk(seed: u64) -> MachineDisk {
    let disk = MachineDisk::new(seed);
    disk.platter.set_capacity(Some(settings::DISK_BYTES));
    disk
}
