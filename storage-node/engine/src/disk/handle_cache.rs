//! A cache of read-only file handles. A large disk has more segment files than a process may keep open.
//!
//! A file is opened by the first read that needs it. When too many files are open, the cache closes one that has not been read
//! recently. A read in progress keeps its file open.
//!
//! Eviction uses the clock algorithm: it visits the files in turn, and spares those that were read since the last visit.

use super::{Disk, DiskFile, is_transient};
use ringfort_wire::file_range::FileRange;
use ringfort_wire::locks::Mutex;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::{Arc, Weak};

/// The files of one disk that are opened on demand.
#[derive(Debug)]
pub struct FileHandleCache {
    disk: Arc<dyn Disk>,
    most: usize,
    /// The open files, in eviction order.
    open: Mutex<VecDeque<Weak<Mutex<HandleSlot>>>>,
}

#[derive(Debug, Default)]
struct HandleSlot {
    file: Option<Arc<dyn DiskFile>>,
    was_read: bool,
    /// Whether the cache must never close this file. It is set before the file is unlinked, after which reopening would fail.
    stays_open: bool,
}

#[derive(Debug)]
struct CachedFile {
    name: String,
    slot: Arc<Mutex<HandleSlot>>,
    others: Arc<FileHandleCache>,
}

impl FileHandleCache {
    /// Creates a cache that keeps up to `most` of the disk's files open. A limit of zero is treated as one.
    pub fn new(disk: Arc<dyn Disk>, most: usize) -> Arc<Self> {
        Arc::new(Self {
            disk,
            most: most.max(1),
            open: Mutex::default(),
        })
    }

    /// A handle to an existing file, which is opened on the first read.
    pub fn file(self: &Arc<Self>, name: String) -> Arc<dyn DiskFile> {
        Arc::new(CachedFile {
            name,
            slot: Arc::default(),
            others: Arc::clone(self),
        })
    }

    /// Closes the cached files, except those that are being opened or are marked `stays_open`. Call this when the process has run
    /// out of file descriptors.
    pub(crate) fn close_all(&self) {
        self.close_down_to(0);
    }

    fn note_opened(&self, slot: &Arc<Mutex<HandleSlot>>) {
        self.open.lock().push_back(Arc::downgrade(slot));
        self.close_down_to(self.most);
    }

    fn close_down_to(&self, most: usize) {
        let mut closed = Vec::new();
        let mut open = self.open.lock();

        // Go round the queue up to twice, because the first round spares every file that was read recently.
        for _ in 0..2 * open.len() {
            if open.len() <= most {
                break;
            }
            let Some(next) = open.pop_front() else { break };
            let Some(slot) = next.upgrade() else { continue };
            // Skip a slot that is locked. Another thread may be opening its file, which can be slow.
            let Some(mut slot) = slot.try_lock() else {
                open.push_back(next);
                continue;
            };

            if slot.stays_open {
                continue;
            }
            if std::mem::take(&mut slot.was_read) {
                open.push_back(next);
            } else {
                closed.push(slot.file.take());
            }
        }

        drop(open);
        // Close outside the lock, because closing can be slow.
        drop(closed);
    }
}

impl CachedFile {
    fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        let mut slot = self.slot.lock();
        if let Some(file) = slot.file.clone() {
            slot.was_read = true;
            return Ok(file);
        }
        let disk = &self.others.disk;
        let opened = disk.open(&self.name).or_else(|error| {
            if !is_transient(&error) {
                return Err(error);
            }
            self.others.close_all();
            disk.open(&self.name)
        });
        let file = opened?;
        slot.file = Some(Arc::clone(&file));
        slot.was_read = false;
        drop(slot);
        self.others.note_opened(&self.slot);
        Ok(file)
    }
}

pub(super) fn is_read_only<T>() -> io::Result<T> {
    let why = "the file is open for reading only";
    Err(io::Error::new(io::ErrorKind::Unsupported, why))
}

impl DiskFile for CachedFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.file()?.read_exact_at(offset, into)
    }

    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.file()?.read_uncached_at(offset, into)
    }

    fn load_range(&self, offset: u64, len: usize) -> Option<FileRange> {
        self.file().ok()?.load_range(offset, len)
    }

    fn prefetch(&self, offset: u64, len: u64) {
        if let Ok(file) = self.file() {
            file.prefetch(offset, len);
        }
    }

    fn read_cached_at(&self, offset: u64, into: &mut [u8]) -> bool {
        // This call must not wait for the disk. So give up if the file is not open, or if another thread holds the lock.
        let open = self.slot.try_lock().and_then(|mut slot| {
            slot.was_read = true;
            slot.file.clone()
        });
        open.is_some_and(|file| file.read_cached_at(offset, into))
    }

    fn write_all_at(&self, _: u64, _: &[IoSlice<'_>]) -> io::Result<()> {
        is_read_only()
    }

    fn sync(&self) -> io::Result<()> {
        is_read_only()
    }

    fn len(&self) -> io::Result<u64> {
        self.file()?.len()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        is_read_only()
    }

    fn stay_open(&self) -> io::Result<()> {
        self.file()?;
        let mut slot = self.slot.lock();
        if slot.file.is_none() {
            // The cache has evicted the file since the call above opened it. Reopen it, this time under the lock.
            slot.file = Some(self.others.disk.open(&self.name)?);
        }
        slot.stays_open = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]
    use super::*;
    use crate::disk::simulated::SimulatedDisk;

    /// Creates `count` files that each contain their own number. `most` is the capacity of the handle cache, and `limit` is the
    /// simulated system's limit on open files.
    fn files(count: u8, most: usize, limit: usize) -> (SimulatedDisk, Vec<Arc<dyn DiskFile>>) {
        let disk = SimulatedDisk::new(1);
        let few = FileHandleCache::new(Arc::new(disk.clone()), most);
        let files = (0..count).map(|number| {
            let name = format!("f{number}");
            let file = disk.create(&name, 0).unwrap();
            file.write_all_at(0, &[IoSlice::new(&[number])]).unwrap();
            few.file(name)
        });
        let files = files.collect();
        disk.set_files_max(Some(limit));
        (disk, files)
    }

    fn read(file: &Arc<dyn DiskFile>) -> u8 {
        let mut byte = [0];
        file.read_exact_at(0, &mut byte).unwrap();
        byte[0]
    }

    #[test]
    fn many_files_are_read_through_few_handles() {
        let (disk, files) = files(100, 5, 6);
        for round in 0..3 {
            for (number, file) in (0..).zip(&files) {
                assert_eq!(read(file), number, "round {round}");
                assert!(disk.files_open() <= 5);
            }
        }
    }

    #[test]
    fn what_is_read_often_stays_open() {
        let (disk, files) = files(50, 5, 6);
        let opened = disk.opened();
        for file in &files {
            read(file);
            read(&files[0]);
        }
        assert_eq!(disk.opened() - opened, 50);
    }

    #[test]
    fn a_file_whose_name_goes_is_read_on() {
        let (disk, files) = files(20, 2, 10);
        files[3].stay_open().unwrap();
        disk.remove("f3").unwrap();
        for (number, file) in (0..).zip(&files) {
            assert_eq!(read(file), number);
        }
    }

    #[test]
    fn where_the_process_has_no_files_left_others_are_closed_for_one() {
        let (_, files) = files(20, 10, 4);
        for (number, file) in (0..).zip(&files) {
            assert_eq!(read(file), number);
        }
    }
}
