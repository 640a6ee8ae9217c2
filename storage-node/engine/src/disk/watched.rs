//! Wraps a disk so that its [`Watchdog`] sees every call, and so that a write that finds no space spends the [reserve](super::reserve).

use super::reserve::spending;
use super::watchdog::{IoKind, Watchdog, is_in_task};
use super::{Disk, DiskFile};
use crate::budget::{Account, note_queued};
use crate::time_slice::now;
use ringfort_wire::blocking::close_file;
use ringfort_wire::file_range::FileRange;
use std::io::{self, IoSlice};
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct WatchedDisk {
    pub disk: Arc<dyn Disk>,
    pub watchdog: Arc<Watchdog>,
    /// The files whose syncs are [`IoKind::Bulk`].
    pub(crate) bulk_files: &'static [&'static str],
}

#[derive(Debug)]
struct WatchedFile {
    file: OpenFile,
    watchdog: Arc<Watchdog>,
    sync: IoKind,
    /// Weak, because an open file must not keep its folder locked.
    disk: Weak<dyn Disk>,
}

/// A file that any thread may drop. A request can end up with the last handle, for example after the handle cache has evicted it.
#[derive(Debug)]
struct OpenFile(Option<Arc<dyn DiskFile>>);

impl Deref for OpenFile {
    type Target = Arc<dyn DiskFile>;

    fn deref(&self) -> &Self::Target {
        self.0.as_ref().expect("only `drop` takes the file")
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        close_file(self.0.take());
    }
}

impl WatchedDisk {
    fn watch<T>(&self, call: impl FnOnce() -> T) -> T {
        self.watchdog.watch(IoKind::Other, call)
    }

    /// Runs a call that a lookup makes when it meets a bad sector. An async task must be able to give up on it.
    fn read_folder<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn Disk) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if !is_in_task() {
            return self.watch(|| call(&*self.disk));
        }
        let disk = Arc::clone(&self.disk);
        self.watchdog.offload(move || call(&*disk))?
    }

    fn file(&self, name: &str, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let is_bulk = self.bulk_files.contains(&name);
        Arc::new(WatchedFile {
            file: OpenFile(Some(file)),
            disk: Arc::downgrade(&self.disk),
            watchdog: Arc::clone(&self.watchdog),
            sync: if is_bulk { IoKind::Bulk } else { IoKind::Other },
        })
    }
}

impl Disk for WatchedDisk {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let create = || self.disk.create(name, len_bytes);
        Ok(self.file(
            name,
            self.watch(|| spending(&*self.disk, len_bytes, create))?,
        ))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let owned = name.to_owned();
        Ok(self.file(name, self.read_folder(move |disk| disk.open(&owned))?))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.read_folder(|disk| disk.list())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.watch(|| self.disk.remove(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.watch(|| self.disk.rename(from, to))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.watch(|| self.disk.sync_directory())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.watch(|| self.disk.free_bytes())
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.watch(|| self.disk.total_bytes())
    }

    fn is_rotational(&self) -> bool {
        self.disk.is_rotational()
    }

    fn simulated_time(&self) -> Duration {
        self.disk.simulated_time()
    }
}

impl WatchedFile {
    /// Runs `call`. On a spinning disk, charges its time to the budget of the calling background job, if any.
    fn charged<T>(&self, bytes: usize, call: impl FnOnce() -> T) -> T {
        let disk = Account::current().and_then(|_| self.disk.upgrade());
        let Some(disk) = disk.filter(|it| it.is_rotational()) else {
            return call();
        };
        let began = now(&*disk);
        let done = call();
        let took = now(&*disk) - began;
        self.watchdog.budget.charge(bytes as u64, took);
        done
    }

    fn watch<T>(&self, call: impl FnOnce() -> T) -> T {
        self.watchdog.watch(IoKind::Other, call)
    }

    fn write_with(
        &self,
        parts: &[IoSlice<'_>],
        write: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let len_bytes = parts.iter().map(|it| it.len() as u64).sum();
        self.watch(|| match self.disk.upgrade() {
            Some(disk) => spending(&*disk, len_bytes, write),
            None => write(),
        })
    }

    fn read_with(
        &self,
        offset: u64,
        into: &mut [u8],
        call: fn(&dyn DiskFile, u64, &mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let len = into.len();
        if !is_in_task() {
            let read = || self.charged(len, || call(&**self.file, offset, into));
            return self.watchdog.watch(IoKind::Read, read);
        }
        let file = Arc::clone(&self.file);
        let mut bytes = vec![0; len];
        let read = move || call(&*file, offset, &mut bytes).map(|()| bytes);
        into.copy_from_slice(&self.charged(len, || self.watchdog.offload(read))??);
        Ok(())
    }
}

impl DiskFile for WatchedFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read_with(offset, into, |file, at, into| file.read_exact_at(at, into))
    }

    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read_with(offset, into, |file, at, into| {
            file.read_uncached_at(at, into)
        })
    }

    fn load_range(&self, offset: u64, len: usize) -> Option<FileRange> {
        let load = || self.file.load_range(offset, len);
        self.watchdog.watch(IoKind::Read, load)
    }

    fn prefetch(&self, offset: u64, len: u64) {
        note_queued(len);
        let prefetch = || self.charged(0, || self.file.prefetch(offset, len));
        self.watchdog.watch(IoKind::Read, prefetch);
    }

    fn read_cached_at(&self, offset: u64, into: &mut [u8]) -> bool {
        // A miss starts the kernel's read-ahead, which waits once the queue of a hung device is full.
        let is_read_stuck = self.watchdog.read_ticks() > 1;
        !is_read_stuck && self.file.read_cached_at(offset, into)
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        note_queued(0);
        self.write_with(parts, || self.file.write_all_at(offset, parts))
    }

    fn write_uncached_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.write_with(parts, || self.file.write_uncached_at(offset, parts))
    }

    fn sync(&self) -> io::Result<()> {
        self.charged(0, || self.watchdog.watch(self.sync, || self.file.sync()))
    }

    fn len(&self) -> io::Result<u64> {
        if !is_in_task() {
            return self.watchdog.watch(IoKind::Read, || self.file.len());
        }
        let file = Arc::clone(&self.file);
        self.watchdog.offload(move || file.len())?
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.write_with(&[], || self.file.set_len(len_bytes))
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        self.watch(|| self.file.allocated_bytes())
    }

    fn allocate(&self, offset: u64, len_bytes: u64) -> io::Result<()> {
        self.watch(|| self.file.allocate(offset, len_bytes))
    }

    fn stay_open(&self) -> io::Result<()> {
        self.watch(|| self.file.stay_open())
    }
}
