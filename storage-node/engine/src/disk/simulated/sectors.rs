//! Models bad sectors, and the page cache above them, as Linux shows them to a process.

use super::{BLOCK_LEN, FileContent, Inode, SimulatedDisk};
use crate::disk::sectors::{SECTOR_BYTES, sectors_of};
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, Default)]
pub(super) struct Surface {
    /// The bad sectors by file and number, and whether the page cache still holds each one's bytes.
    bad: BTreeMap<(Inode, u64), bool>,
    folio_bytes: u64,
    pub(super) hits: u64,
    pub(super) is_unplugged: bool,
}

impl Surface {
    /// Returns the bytes that the kernel loads to serve a cached read of `wanted`.
    pub(super) fn folios_of(&self, wanted: &Range<u64>) -> Range<u64> {
        let folio = self.folio_bytes.max(1);
        wanted.start / folio * folio..wanted.end.next_multiple_of(folio)
    }

    pub(super) fn fails_read(&self, file: Inode, bytes: &Range<u64>, uses_cache: bool) -> bool {
        let sectors = sectors_of(bytes);
        let mut bad = self.bad.range((file, sectors.start)..(file, sectors.end));
        bad.any(|(_, is_cached)| !(uses_cache && *is_cached))
    }

    /// Heals the sectors that a write covers, and returns whether the write succeeds. The kernel must read a sector before it can
    /// change a part of it.
    pub(super) fn write(&mut self, file: Inode, bytes: &Range<u64>) -> bool {
        let is_stuck = |edge: u64| {
            !edge.is_multiple_of(SECTOR_BYTES) && self.fails_read(file, &(edge..edge + 1), true)
        };
        if is_stuck(bytes.start) || is_stuck(bytes.end) {
            self.hits += 1;
            return false;
        }
        let written = sectors_of(bytes);
        self.bad
            .retain(|(of, sector), _| *of != file || !written.contains(sector));
        true
    }

    /// Frees the sectors beyond a file's new length.
    pub(super) fn truncate(&mut self, file: Inode, len_bytes: u64) {
        self.bad
            .retain(|(of, sector), _| *of != file || sector * SECTOR_BYTES < len_bytes);
    }

    pub(super) fn drop_cache(&mut self) {
        self.bad
            .values_mut()
            .for_each(|is_cached| *is_cached = false);
    }
}

impl FileContent {
    /// Replaces the cached `bytes` at `offset` with those on the device. They differ after a failed sync. Dirty blocks stay as
    /// they are, because the kernel writes them out before a direct read.
    pub(super) fn show_device(&self, mut offset: usize, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let len = bytes.len().min(BLOCK_LEN - offset % BLOCK_LEN);
            let (block, rest) = bytes.split_at_mut(len);
            if !self.dirty.contains(&(offset / BLOCK_LEN)) {
                let stored = self.synced.get(offset..).unwrap_or_default();
                let (inside, beyond) = block.split_at_mut(stored.len().min(len));
                inside.copy_from_slice(&stored[..inside.len()]);
                beyond.fill(0);
            }
            offset += len;
            bytes = rest;
        }
    }
}

impl SimulatedDisk {
    /// Makes the 4 KiB sectors that hold these bytes of a file unreadable, until they are overwritten whole or
    /// [healed](Self::heal).
    pub fn spoil(&self, name: &str, bytes: Range<u64>) {
        self.add_bad_sectors(name, bytes, false);
    }

    /// Like [`Self::spoil`], but the page cache still serves the bytes, until a crash or [`Self::drop_cache`].
    pub fn spoil_behind_cache(&self, name: &str, bytes: Range<u64>) {
        self.add_bad_sectors(name, bytes, true);
    }

    fn add_bad_sectors(&self, name: &str, bytes: Range<u64>, is_cached: bool) {
        let mut world = self.world.lock();
        if let Some(&file) = world.names.get(name) {
            let len = world.inodes[&file].current.len() as u64;
            let sectors = sectors_of(&(bytes.start..bytes.end.min(len)));
            world
                .surface
                .bad
                .extend(sectors.map(|it| ((file, it), is_cached)));
        }
    }

    /// Makes all sectors readable again, with their old bytes.
    pub fn heal(&self) {
        let mut world = self.world.lock();
        world.surface.bad.clear();
        world.failing_reads.clear();
    }

    /// Exposes the bad sectors that the page cache was hiding.
    pub fn drop_cache(&self) {
        self.world.lock().surface.drop_cache();
    }

    /// Makes the page cache load files in aligned units of this size. One bad sector fails all cached reads of its unit.
    pub fn set_folio_bytes(&self, bytes: u64) {
        self.world.lock().surface.folio_bytes = bytes;
    }

    /// Makes all reads fail with EIO, as with a loose cable, or ends that fault.
    pub fn set_unplugged(&self, is_unplugged: bool) {
        self.world.lock().surface.is_unplugged = is_unplugged;
    }

    /// How many calls have run into a bad sector. Each can take a real drive several seconds.
    pub fn bad_hits(&self) -> u64 {
        self.world.lock().surface.hits
    }
}
