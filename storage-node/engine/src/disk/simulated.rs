//! An in-memory disk for tests: it keeps what was synced, and a seed decides which unsynced data it loses.
//!
//! Faults that it injects, each of which the engine must survive as stated:
//! - power loss ([`SimulatedDisk::crash`], at once or after a number of operations): each unsynced 512-byte block keeps its old
//!   or new content, and unsynced lengths, creations and removals may or may not persist; nothing acknowledged may be missing
//!   afterwards;
//! - a failed sync ([`SimulatedDisk::fail_syncs`]): the dirty blocks count as clean and are lost at the next crash, as on
//!   Linux; the engine must write nothing more;
//! - a call that fails once ([`SimulatedDisk::fail_after`], [`SimulatedDisk::refuse_next`], [`SimulatedDisk::fail_next_reads`]):
//!   existing data is intact, and readable as soon as the disk recovers;
//! - a limit on open files ([`SimulatedDisk::set_files_max`]): the engine stays within it, however many files it has;
//! - a write that runs out of memory ([`SimulatedDisk::refuse_next_write`]): only that change is refused;
//! - a full disk ([`SimulatedDisk::set_capacity`]): refused changes leave no trace;
//! - bad sectors ([`SimulatedDisk::spoil`]), which may fail whole folios or hide behind the cache: only their own records suffer;
//! - a loose cable ([`SimulatedDisk::set_unplugged`]): nothing is declared damaged;
//! - rot ([`SimulatedDisk::flip_bit`], [`SimulatedDisk::fail_reads`]): no reader ever gets wrong bytes.
//!
//! The same seed and the same calls give the same disk. Only synced bytes survive, whatever the page cache showed.

mod arm;
mod calls;
mod sectors;

use ringfort_wire::locks::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// The unit that a power loss keeps or drops.
pub const BLOCK_LEN: usize = 512;

/// A small generator of pseudo-random numbers (SplitMix64, Steele et al., 2014).
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Starts from a seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64().checked_rem(bound).unwrap_or(0)
    }

    /// True with probability `times / of`.
    pub fn chance(&mut self, times: u64, of: u64) -> bool {
        self.below(of) < times
    }
}

#[derive(Debug, Default)]
struct FileContent {
    /// The contents that reads return, including writes that are not synced yet.
    current: Vec<u8>,
    /// The contents that are certain to survive a power loss.
    synced: Vec<u8>,
    dirty: BTreeSet<usize>,
    /// How many directory entries refer to the file, counting both the current and the synced directory.
    names: usize,
}

/// Like `Vec::resize` with zeros, but fast in unoptimised builds, where `Vec::resize` makes a call for each byte.
fn resize(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.append(&mut vec![0; len - bytes.len()]);
}

impl FileContent {
    /// Returns the space that the file uses. Once its removal is synced, a file uses no space, even while it is open.
    fn used(&self) -> u64 {
        if self.names > 0 {
            self.current.len() as u64
        } else {
            0
        }
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        if self.current.len() < end {
            resize(&mut self.current, end);
        }
        self.current[offset..end].copy_from_slice(bytes);
        if !bytes.is_empty() {
            self.dirty
                .extend(offset / BLOCK_LEN..=(end - 1) / BLOCK_LEN);
        }
    }

    fn sync(&mut self) {
        resize(&mut self.synced, self.current.len());
        for block in std::mem::take(&mut self.dirty) {
            let start = (block * BLOCK_LEN).min(self.current.len());
            let end = (start + BLOCK_LEN).min(self.current.len());
            self.synced[start..end].copy_from_slice(&self.current[start..end]);
        }
    }

    fn crash(&mut self, random: &mut Random) {
        let mut left = std::mem::take(&mut self.synced);
        if self.current.len() != left.len() && random.chance(1, 2) {
            left.resize(self.current.len(), 0);
        }
        for block in std::mem::take(&mut self.dirty) {
            let start = block * BLOCK_LEN;
            let end = (start + BLOCK_LEN).min(self.current.len()).min(left.len());
            if start < end && random.chance(1, 2) {
                left[start..end].copy_from_slice(&self.current[start..end]);
            }
        }
        self.current = left.clone();
        self.synced = left;
    }
}

/// What [`SimulatedDisk::refuse_next`] can refuse.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskOperation {
    /// The sync of any file.
    SyncFile,
    /// The sync of the folder.
    SyncFolder,
    /// The removal of any file.
    Remove,
}

type Inode = usize;

#[derive(Debug, Default)]
struct SimulatedState {
    inodes: BTreeMap<Inode, FileContent>,
    names: BTreeMap<String, Inode>,
    synced_names: BTreeMap<String, Inode>,
    dirty_names: Vec<String>,
    used: u64,
    next_inode: Inode,
    /// Counts process restarts. Handles from before a restart are dead.
    life: u64,
    operations: u64,
    crash_at: Option<u64>,
    is_down: bool,
    failing_syncs: BTreeSet<String>,
    refused_writes: BTreeMap<String, io::ErrorKind>,
    refused_calls: Vec<(DiskOperation, io::ErrorKind)>,
    failing_reads: BTreeMap<String, std::ops::Range<u64>>,
    fail_at: Option<u64>,
    /// The numbers of the reads that fail.
    reads_to_fail: std::ops::Range<u64>,
    /// Reads so far.
    reads: u64,
    arm: arm::Arm,
    surface: sectors::Surface,
    capacity: Option<u64>,
    /// The number of open handles in this process, and the limit.
    files_open: usize,
    files_max: Option<usize>,
    /// Files opened so far.
    opened: u64,
    seed: u64,
}

fn power_loss() -> io::Error {
    io::Error::other("simulated power loss")
}

impl SimulatedState {
    /// Counts a mutating operation. Returns whether the power fails during it.
    fn begin(&mut self) -> io::Result<bool> {
        if self.is_down {
            return Err(power_loss());
        }
        self.operations += 1;
        let is_last = self.crash_at.is_some_and(|at| self.operations >= at);
        self.is_down |= is_last;
        Ok(is_last)
    }

    /// Whether the operation that has just begun is the one that fails.
    fn fails(&mut self) -> bool {
        let operations = self.operations;
        self.fail_at.take_if(|at| operations >= *at).is_some()
    }

    /// Returns the error that a test has queued for this kind of call, if there is one.
    fn admit(&mut self, call: DiskOperation) -> io::Result<()> {
        let at = self.refused_calls.iter().position(|(it, _)| *it == call);
        match at {
            Some(at) => Err(self.refused_calls.remove(at).1.into()),
            None => Ok(()),
        }
    }

    /// Changes a file, and accounts for its space.
    fn change(&mut self, inode: Option<Inode>, how: impl FnOnce(&mut FileContent)) {
        if let Some(content) = inode.and_then(|it| self.inodes.get_mut(&it)) {
            self.used -= content.used();
            how(content);
            self.used += content.used();
        }
    }

    /// Gives a name to a file, or with `None`, removes the name.
    fn set_name(&mut self, name: &str, inode: Option<Inode>, is_synced: bool) {
        let names = if is_synced {
            &mut self.synced_names
        } else {
            self.dirty_names.push(name.to_owned());
            &mut self.names
        };
        let before = match inode {
            Some(inode) => names.insert(name.to_owned(), inode),
            None => names.remove(name),
        };
        self.change(inode, |it| it.names += 1);
        self.change(before, |it| it.names -= 1);
    }

    fn check_room(&self, grow: usize) -> io::Result<()> {
        let is_full = self
            .capacity
            .is_some_and(|capacity| grow > 0 && self.used + grow as u64 > capacity);
        if is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn take_handle(&mut self) -> io::Result<()> {
        if self.files_max.is_some_and(|most| self.files_open >= most) {
            return Err(rustix::io::Errno::MFILE.into());
        }
        self.files_open += 1;
        self.opened += 1;
        Ok(())
    }

    /// Simulates the end of the process: invalidates its handles, and clears the faults that were set up for it.
    fn end_life(&mut self) {
        self.life += 1;
        self.is_down = false;
        self.crash_at = None;
        self.files_open = 0;
        self.fail_at = None;
        self.reads_to_fail = 0..0;
        self.failing_syncs.clear();
        self.refused_calls.clear();
    }

    fn drop_unnamed(&mut self) {
        self.inodes.values_mut().for_each(|it| it.names = 0);
        for inode in self.names.values().chain(self.synced_names.values()) {
            self.inodes.entry(*inode).or_default().names += 1;
        }
        self.inodes.retain(|_, it| it.names > 0);
        self.used = self.inodes.values().map(FileContent::used).sum();
    }
}

/// An in-memory disk. Clones share the same contents.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk {
    world: Arc<Mutex<SimulatedState>>,
}

impl SimulatedDisk {
    /// Creates an empty disk. The seed decides which unsynced writes survive a simulated power loss.
    pub fn new(seed: u64) -> Self {
        let disk = Self::default();
        disk.world.lock().seed = seed;
        disk
    }

    /// The number of mutating operations so far.
    pub fn operations(&self) -> u64 {
        self.world.lock().operations
    }

    /// Makes the power fail during a later mutating operation, which may be partly applied. `operations` counts from now: 1 is
    /// the next.
    pub fn crash_after(&self, operations: u64) {
        let mut world = self.world.lock();
        world.crash_at = Some(world.operations + operations);
    }

    /// Whether the power is off.
    pub fn is_down(&self) -> bool {
        self.world.lock().is_down
    }

    /// Cuts the power, if it is still on, and turns it on again. Each unsynced block is either kept or lost.
    pub fn crash(&self) {
        let mut world = self.world.lock();
        let world = &mut *world;
        world.seed = world.seed.wrapping_add(1);
        let mut random = Random::new(world.seed);

        // Each unsynced creation or removal may or may not persist.
        let all: BTreeSet<String> = world
            .names
            .keys()
            .chain(world.synced_names.keys())
            .cloned()
            .collect();
        let mut names = BTreeMap::new();
        for name in all {
            let now = world.names.get(&name);
            let synced = world.synced_names.get(&name);
            let kept = if now == synced || random.chance(1, 2) {
                now
            } else {
                synced
            };
            if let Some(inode) = kept {
                names.insert(name, *inode);
            }
        }
        world.names = names.clone();
        world.synced_names = names;

        for content in world.inodes.values_mut() {
            content.crash(&mut random);
        }
        world.surface.drop_cache();
        world.drop_unnamed();
        world.end_life();
    }

    /// Simulates killing and restarting the process while the machine stays on. The next process sees all unsynced writes, but a
    /// later power loss can still lose them.
    ///
    /// To kill the process in the middle of its work, first stop its IO with [`SimulatedDisk::crash_after`].
    pub fn kill(&self) {
        self.world.lock().end_life();
    }

    /// Every sync of a file with this name prefix fails from now on, until the next crash.
    pub fn fail_syncs(&self, name_begins: &str) {
        self.world
            .lock()
            .failing_syncs
            .insert(name_begins.to_owned());
    }

    /// The next write to a file with this name prefix reports a full disk, after all its bytes were written.
    pub fn fail_next_write(&self, name_begins: &str) {
        self.refuse_next_write(name_begins, io::ErrorKind::StorageFull);
    }

    /// The next write to a file with this name prefix fails with the given error, after all its bytes were written.
    pub fn refuse_next_write(&self, name_begins: &str, why: io::ErrorKind) {
        let mut world = self.world.lock();
        world.refused_writes.insert(name_begins.to_owned(), why);
    }

    /// Makes the next operation of the kind `call` fail with `why`, unless the simulated process restarts first. Calling this
    /// twice makes the next two such operations fail.
    pub fn refuse_next(&self, call: DiskOperation, why: io::ErrorKind) {
        self.world.lock().refused_calls.push((call, why));
    }

    /// Reads of these bytes of a file fail with EIO.
    pub fn fail_reads(&self, name: &str, bytes: std::ops::Range<u64>) {
        self.world
            .lock()
            .failing_reads
            .insert(name.to_owned(), bytes);
    }

    /// Makes a later mutating operation fail with EIO; it may be partly applied. `operations` counts from now: 1 is the next.
    pub fn fail_after(&self, operations: u64) {
        let mut world = self.world.lock();
        world.fail_at = Some(world.operations + operations);
    }

    /// The next `reads` reads of any file fail with EIO.
    pub fn fail_next_reads(&self, reads: u64) {
        self.fail_later_reads(0, reads);
    }

    /// Lets `spared` reads pass, and fails the `reads` after them with EIO.
    pub fn fail_later_reads(&self, spared: u64, reads: u64) {
        let mut world = self.world.lock();
        let first = world.reads + 1 + spared;
        world.reads_to_fail = first..first.saturating_add(reads);
    }

    /// The number of reads so far, across all files.
    pub fn reads(&self) -> u64 {
        self.world.lock().reads
    }

    /// Limits how many files a process may have open at once. `None` means no limit.
    pub fn set_files_max(&self, most: Option<usize>) {
        self.world.lock().files_max = most;
    }

    /// Files that the process has open.
    pub fn files_open(&self) -> usize {
        self.world.lock().files_open
    }

    /// How many times a file has been created or opened.
    pub fn opened(&self) -> u64 {
        self.world.lock().opened
    }

    /// Limits the total size of all files. `None` means no limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.world.lock().capacity = bytes;
    }

    /// The total size of all files. Unlinked files count until the directory is synced.
    pub fn used_bytes(&self) -> u64 {
        self.world.lock().used
    }

    /// Flips one bit of a file, durably. Returns whether the byte exists.
    pub fn flip_bit(&self, name: &str, offset: u64, bit: u8) -> bool {
        self.damage(name, |content| {
            let Ok(offset) = usize::try_from(offset) else {
                return false;
            };
            for bytes in [&mut content.current, &mut content.synced] {
                let Some(byte) = bytes.get_mut(offset) else {
                    return false;
                };
                *byte ^= 1 << (bit % 8);
            }
            true
        })
    }

    /// The bytes of a file, as readers see them.
    pub fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let world = self.world.lock();
        let inode = world.names.get(name)?;
        Some(world.inodes.get(inode)?.current.clone())
    }

    /// Returns a copy of the disk with only its synced contents, as after a power loss that drops every unsynced write.
    #[must_use]
    pub fn copy_of_synced(&self) -> Self {
        let world = self.world.lock();
        let inodes = world.inodes.iter().map(|(inode, content)| {
            let copy = FileContent {
                current: content.synced.clone(),
                synced: content.synced.clone(),
                ..FileContent::default()
            };
            (*inode, copy)
        });
        let mut copy = SimulatedState {
            inodes: inodes.collect(),
            names: world.synced_names.clone(),
            synced_names: world.synced_names.clone(),
            next_inode: world.next_inode,
            seed: world.seed,
            ..SimulatedState::default()
        };
        copy.drop_unnamed();
        Self {
            world: Arc::new(Mutex::new(copy)),
        }
    }

    fn damage(&self, name: &str, how: impl FnOnce(&mut FileContent) -> bool) -> bool {
        let mut world = self.world.lock();
        let Some(inode) = world.names.get(name).copied() else {
            return false;
        };
        world.inodes.get_mut(&inode).is_some_and(how)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]
    use super::*;
    use crate::disk::Disk;
    use std::io::IoSlice;

    fn left_after_crash(seed: u64) -> Vec<u8> {
        let disk = SimulatedDisk::new(seed);
        let file = disk.create("a", 4096).unwrap();
        file.sync().unwrap();
        disk.sync_directory().unwrap();
        file.write_all_at(0, &[IoSlice::new(&[1; 2048])]).unwrap();
        file.sync().unwrap();
        file.write_all_at(1024, &[IoSlice::new(&[2; 2048])])
            .unwrap();
        disk.crash();
        assert!(file.len().is_err(), "a handle outlived its process");
        disk.bytes("a").unwrap()
    }

    #[test]
    fn synced_bytes_stay_and_others_stay_by_block() {
        let mut kept = BTreeSet::new();
        for seed in 0..64 {
            let left = left_after_crash(seed);
            assert_eq!(left[..1024], [1; 1024]);
            for block in left[1024..3072].chunks(BLOCK_LEN) {
                assert!(
                    block.iter().all(|byte| *byte == block[0]),
                    "torn inside a block"
                );
                kept.insert(block[0]);
            }
            assert_eq!(left, left_after_crash(seed));
        }
        assert_eq!(kept.into_iter().collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[test]
    fn a_file_uses_space_while_it_has_a_current_or_a_synced_name() {
        let (mut disk, mut random) = (SimulatedDisk::new(1), Random::new(1));
        let mut file = disk.create("0", 0).unwrap();
        for _ in 0..3_000 {
            let (name, len) = (random.below(4).to_string(), random.below(900));
            disk.set_capacity(Some(2_000));
            match random.below(12) {
                0..=3 => file = disk.create(&name, len).unwrap_or(file),
                4 | 5 => drop(disk.remove(&name)),
                6 => drop(disk.rename(&name, "0")),
                7 => drop(file.write_all_at(len, &[IoSlice::new(&[1; 300])])),
                8 => drop(file.set_len(len).and_then(|()| file.sync())),
                9 => disk.sync_directory().unwrap(),
                10 => disk.crash(),
                _ => disk = disk.copy_of_synced(),
            }
            let world = disk.world.lock();
            let named = world.names.values().chain(world.synced_names.values());
            let named: BTreeSet<_> = named.copied().collect();
            let lens = named.iter().map(|it| world.inodes[it].current.len() as u64);
            assert_eq!(world.used, lens.sum::<u64>());
        }
    }

    #[test]
    fn a_name_that_was_not_synced_may_be_gone() {
        let survivals = (0..64).filter(|seed| {
            let disk = SimulatedDisk::new(*seed);
            disk.create("a", 0).unwrap();
            disk.crash();
            disk.open("a").is_ok()
        });
        let survivals = survivals.count();
        assert!(survivals > 0 && survivals < 64);
    }
}
