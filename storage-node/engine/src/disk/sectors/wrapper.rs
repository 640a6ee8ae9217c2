//! Wraps a disk so that all its reads confirm damage, and its writes can replace bad sectors.

use super::confirm::SectorReader;
use super::memory::{FileId, SectorMemory};
use super::{SECTOR_BYTES, UNREADABLE, is_bad_sector, sectors_of};
use crate::disk::{Disk, DiskFile, PAGE_BYTES};
use ringfort_os::may_be_medium_error;
use ringfort_wire::file_range::FileRange;
use std::io::{self, IoSlice};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Returns a view of `disk` whose reads tell bad sectors from other failures.
pub fn confirming(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    if disk.sector_memory().is_some() {
        return disk;
    }
    let memory = Arc::default();
    Arc::new(ConfirmingDisk { disk, memory })
}

#[derive(Debug)]
struct ConfirmingDisk {
    disk: Arc<dyn Disk>,
    memory: Arc<SectorMemory>,
}

#[derive(Debug)]
struct ConfirmingFile {
    file: Arc<dyn DiskFile>,
    id: FileId,
    memory: Arc<SectorMemory>,
    /// Weak, because an open file must not keep its folder locked.
    disk: Weak<dyn Disk>,
}

impl ConfirmingDisk {
    fn file(&self, name: &str, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(ConfirmingFile {
            file,
            id: self.memory.id_of(name),
            memory: Arc::clone(&self.memory),
            disk: Arc::downgrade(&self.disk),
        })
    }
}

impl Disk for ConfirmingDisk {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(name, self.disk.create(name, len_bytes)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(name, self.disk.open(name)?))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)?;
        self.memory.note_removed(name);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)?;
        self.memory.note_renamed(from, to);
        Ok(())
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.disk.sync_directory()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.disk.free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.disk.total_bytes()
    }

    fn is_rotational(&self) -> bool {
        self.disk.is_rotational()
    }

    fn simulated_time(&self) -> Duration {
        self.disk.simulated_time()
    }

    fn sector_memory(&self) -> Option<&Arc<SectorMemory>> {
        Some(&self.memory)
    }
}

impl ConfirmingFile {
    fn with_reader<T>(&self, read: impl FnOnce(SectorReader<'_>) -> T) -> T {
        let disk = self.disk.upgrade();
        read(SectorReader {
            disk: disk.as_deref(),
            file: &*self.file,
            id: self.id,
            memory: &self.memory,
        })
    }

    fn may_use_cache(&self, offset: u64, len: u64) -> bool {
        self.memory.may_use_cache(self.id, &(offset..offset + len))
    }

    /// Runs `write`, which writes `parts` at `offset`, and repeats it if a bad sector was in its way.
    fn write_with(
        &self,
        offset: u64,
        parts: &[IoSlice<'_>],
        write: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let end = offset + parts.iter().map(|it| it.len() as u64).sum::<u64>();
        if let Err(error) = write() {
            if !may_be_medium_error(&error)
                || !(self.replace_if_bad(offset)? | self.replace_if_bad(end)?)
            {
                return Err(error);
            }
            write()?;
        }
        self.memory.forget(self.id, sectors_of(&(offset..end)));
        Ok(())
    }

    /// If `edge` lies inside a bad sector, overwrites that sector with filler and returns `true`.
    ///
    /// The kernel reads a sector before it changes a part of it, so such a write fails. Writing the whole sector needs no read,
    /// and makes the drive replace it. The sector's other bytes were unreadable, and now fail their checksums instead.
    fn replace_if_bad(&self, edge: u64) -> io::Result<bool> {
        let start = edge - edge % SECTOR_BYTES;
        let read = || self.read_exact_at(start, &mut [0]);
        let is_bad = start < edge && read().is_err_and(|it| is_bad_sector(&it));
        if is_bad {
            self.write_all_at(start, &[IoSlice::new(&[UNREADABLE; PAGE_BYTES])])?;
        }
        Ok(is_bad)
    }
}

impl DiskFile for ConfirmingFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.with_reader(|it| it.read(offset, into))
    }

    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.with_reader(|it| it.read_uncached(offset, into))
    }

    fn read_cached_at(&self, offset: u64, into: &mut [u8]) -> bool {
        // Even a read that does not wait makes the kernel load the folio.
        self.may_use_cache(offset, into.len() as u64) && self.file.read_cached_at(offset, into)
    }

    fn load_range(&self, offset: u64, len: usize) -> Option<FileRange> {
        let load = || self.file.load_range(offset, len);
        self.may_use_cache(offset, len as u64).then(load)?
    }

    fn prefetch(&self, offset: u64, len: u64) {
        if self.may_use_cache(offset, len) {
            self.file.prefetch(offset, len);
        }
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.write_with(offset, parts, || self.file.write_all_at(offset, parts))
    }

    fn write_uncached_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.write_with(offset, parts, || self.file.write_uncached_at(offset, parts))
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        // A truncation writes zeros to the rest of the last sector.
        self.write_with(len_bytes, &[], || self.file.set_len(len_bytes))?;
        self.memory
            .forget(self.id, sectors_of(&(len_bytes..u64::MAX)));
        Ok(())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        self.file.allocated_bytes()
    }

    fn allocate(&self, offset: u64, len_bytes: u64) -> io::Result<()> {
        self.file.allocate(offset, len_bytes)
    }

    fn stay_open(&self) -> io::Result<()> {
        self.file.stay_open()
    }
}
