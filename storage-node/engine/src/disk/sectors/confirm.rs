//! Finds out why a read has failed.
//!
//! A sector is bad if it fails repeatedly past the page cache, while a *witness* reads without a fault after each failure. The
//! witness is another sector of the same device, preferably in another file.

use super::memory::{FileId, SectorMemory};
use super::{BadSector, SECTOR_BYTES, is_bad_sector, rest_of_sector, sectors_of};
use crate::disk::{Disk, DiskFile, PAGE_BYTES};
use ringfort_os::may_be_medium_error;
use std::io;
use tokio::time::Instant;

/// How many files are tried as witnesses.
const WITNESSES_MAX: usize = 8;
/// How many reads of the witness must succeed in a row. A cable that works now and then would pass a single read.
const WITNESS_READS: usize = 8;

/// Reads one file, and confirms any damage that it meets.
pub(super) struct SectorReader<'a> {
    /// The file's folder, unless it has been closed.
    pub(super) disk: Option<&'a dyn Disk>,
    pub(super) file: &'a dyn DiskFile,
    pub(super) id: FileId,
    pub(super) memory: &'a SectorMemory,
}

impl SectorReader<'_> {
    /// Reads through the page cache, and past it where that fails. The cache comes first even for a sector that is known to be
    /// bad, because it may hold the last copy.
    pub(super) fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let bytes = offset..offset + into.len() as u64;
        if !self.memory.may_use_cache(self.id, &bytes) {
            return self.read_uncached(offset, into);
        }
        match self.file.read_exact_at(offset, into) {
            Err(error) if may_be_medium_error(&error) => {}
            read => return read,
        }
        let read = self.read_by_sector(offset, into);
        if read.as_ref().err().is_none_or(is_bad_sector) {
            self.memory.avoid_cache(self.id, &bytes);
        }
        read
    }

    /// Reads past the page cache: in one call, unless a bad sector lies in the range or just before it.
    pub(super) fn read_uncached(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let sectors = sectors_of(&(offset.saturating_sub(1)..offset + into.len() as u64));
        if self.memory.first_bad(self.id, sectors).is_none() {
            match self.file.read_uncached_at(offset, into) {
                Err(error) if may_be_medium_error(&error) => {}
                read => return read,
            }
        }
        self.read_by_sector(offset, into)
    }

    fn read_by_sector(&self, mut offset: u64, into: &mut [u8]) -> io::Result<()> {
        let (first, rest) = into.split_at_mut(rest_of_sector(offset).min(into.len()));
        for part in std::iter::once(first).chain(rest.chunks_mut(PAGE_BYTES)) {
            if !self.read_sector(offset, part)? {
                let offset = offset - offset % SECTOR_BYTES;
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    BadSector { offset },
                ));
            }
            offset += part.len() as u64;
        }
        Ok(())
    }

    /// Reads bytes within one sector. Returns `false` if the sector is bad.
    fn read_sector(&self, offset: u64, into: &mut [u8]) -> io::Result<bool> {
        let sector = offset / SECTOR_BYTES;
        if !self.memory.admit(self.id, sector, Instant::now()) {
            return Ok(false);
        }

        // Failures are slow, so ask for fewer where damage is already known.
        let tries = if self.is_known_bad(self.id, sector) {
            1
        } else if self.is_known_bad(self.id, sector.saturating_sub(1)) {
            2
        } else {
            3
        };
        for _ in 0..tries {
            let Err(error) = self.file.read_uncached_at(offset, into) else {
                self.memory.note_good(self.id, sector, Instant::now());
                return Ok(true);
            };
            if !may_be_medium_error(&error) || !self.does_device_work(sector) {
                return Err(error);
            }
        }
        self.memory.note_bad(self.id, sector, Instant::now());
        Ok(false)
    }

    fn is_known_bad(&self, file: FileId, sector: u64) -> bool {
        self.memory.first_bad(file, sector..sector + 1).is_some()
    }

    fn does_device_work(&self, failed: u64) -> bool {
        let verdict = self.probe_other_files();
        verdict.or_else(|| self.probe_own_file(failed)) == Some(true)
    }

    /// Probes the first sectors of other files. Returns `None` if none can serve as a witness.
    fn probe_other_files(&self) -> Option<bool> {
        let disk = self.disk?;
        let probe_file = |name: String| {
            let id = self.memory.id_of(&name);
            if id == self.id || self.is_known_bad(id, 0) {
                return None;
            }
            let verdict = probe(&*disk.open(&name).ok()?, 0)?;
            self.memory.note_witness(name);
            Some(verdict)
        };
        self.memory.witness().and_then(probe_file).or_else(|| {
            let names = disk.list().ok()?;
            let step = names.len().div_ceil(WITNESSES_MAX).max(1);
            names.into_iter().step_by(step).find_map(probe_file)
        })
    }

    /// Probes this file, starting far from the sector that failed. An index on its own device has no other files beside it.
    fn probe_own_file(&self, failed: u64) -> Option<bool> {
        let distances = [1 << 14, 1 << 10, 1 << 7, 1 << 6, 1];
        let sectors = distances.map(|it| [failed.saturating_sub(it), failed + it]);
        let others = sectors.into_iter().flatten();
        others
            .filter(|it| *it != failed && !self.is_known_bad(self.id, *it))
            .find_map(|it| probe(self.file, it))
    }
}

/// Returns whether a sector reads reliably, or `None` if it cannot serve as a witness. A sector of zeros cannot, because a file
/// system reads unwritten space without asking the device.
fn probe(file: &dyn DiskFile, sector: u64) -> Option<bool> {
    let offset = sector * SECTOR_BYTES;
    let mut bytes = [0; PAGE_BYTES];
    file.read_uncached_at(offset, &mut bytes).ok()?;
    let is_written = bytes != [0; PAGE_BYTES];
    is_written
        .then(|| (1..WITNESS_READS).all(|_| file.read_uncached_at(offset, &mut bytes).is_ok()))
}
