//! A [`Disk`] that cannot change its folder: it creates nothing, not even a lock, and opens files only for reading.

#![allow(clippy::disallowed_methods, reason = "a disk on the file system")]

use super::handle_cache::is_read_only;
use super::os::list_files;
use super::{Disk, DiskFile};
use ringfort_os::lock::SharedFolderLock;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A data folder that is open for reading only. A shared lock keeps nodes from starting on it meanwhile.
#[derive(Debug)]
pub struct ReadOnlyDisk {
    folder: PathBuf,
    read_bytes: Arc<AtomicU64>,
    _lock: SharedFolderLock,
}

impl ReadOnlyDisk {
    /// Opens a folder. Several readers may have it open at once.
    ///
    /// # Errors
    /// `WouldBlock` if a node is using the folder, or any other system error.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let Some(lock) = SharedFolderLock::try_lock(folder)? else {
            let why = "a running process is using it: stop that first";
            return Err(io::Error::new(io::ErrorKind::WouldBlock, why));
        };
        Ok(Self {
            folder: folder.to_owned(),
            read_bytes: Arc::default(),
            _lock: lock,
        })
    }

    /// Adds the size of every read to `read_bytes`, for a display of progress.
    #[must_use]
    pub fn counting(self, read_bytes: Arc<AtomicU64>) -> Self {
        Self { read_bytes, ..self }
    }
}

impl Disk for ReadOnlyDisk {
    fn create(&self, _: &str, _: u64) -> io::Result<Arc<dyn DiskFile>> {
        is_read_only()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = File::open(self.folder.join(name))?;
        Ok(Arc::new(ReadOnlyFile(file, Arc::clone(&self.read_bytes))))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        list_files(&self.folder)
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        is_read_only()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        is_read_only()
    }

    fn sync_directory(&self) -> io::Result<()> {
        is_read_only()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn total_bytes(&self) -> io::Result<u64> {
        is_read_only()
    }
}

/// A file, and the count of bytes read.
#[derive(Debug)]
struct ReadOnlyFile(File, Arc<AtomicU64>);

impl DiskFile for ReadOnlyFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.1.fetch_add(into.len() as u64, Ordering::Relaxed);
        self.0.read_exact_at(into, offset)
    }

    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        super::uncached::read_uncached_at(&self.0, offset, into)
    }

    fn write_all_at(&self, _: u64, _: &[IoSlice<'_>]) -> io::Result<()> {
        is_read_only()
    }

    fn sync(&self) -> io::Result<()> {
        is_read_only()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        is_read_only()
    }
}
