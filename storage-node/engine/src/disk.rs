//! What the engine needs from a disk: one flat folder of files, and a way to make writes durable.
//!
//! [`os::OsDisk`] is a real folder; [`simulated::SimulatedDisk`] is an in-memory one that loses unsynced data. Nothing else in
//! the engine touches a file.

use ringfort_os::hardware::Hardware;
use ringfort_wire::file_range::FileRange;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

mod direct;
pub(crate) mod handle_cache;
pub mod os;
pub mod read_only;
mod removed;
pub(crate) mod reserve;
pub mod sectors;
pub mod simulated;
mod uncached;
pub mod watchdog;
pub(crate) mod watched;

pub(crate) use direct::PAGE_BYTES;
pub use sectors::is_bad_sector;

/// One data folder, held by one process at a time. Names are flat: no separators.
pub trait Disk: Send + Sync + Debug {
    /// Creates a file of `len_bytes` zeros, preallocated if the file system supports it.
    ///
    /// # Errors
    /// `AlreadyExists`, `StorageFull`, or any other system error.
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// `NotFound`, or any other system error.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// The names of all files. Omits other entries, such as the file system's own folders.
    ///
    /// # Errors
    /// Any system error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Removes a file. Open handles can still read it.
    ///
    /// # Errors
    /// `NotFound`, or any other system error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Renames a file, atomically replacing any file named `to`.
    ///
    /// # Errors
    /// `NotFound`, or any other system error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Makes creations and removals durable.
    ///
    /// # Errors
    /// Any system error. The folder cannot be trusted afterwards.
    fn sync_directory(&self) -> io::Result<()>;

    /// Bytes that may still be written.
    ///
    /// # Errors
    /// Any system error.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Total capacity in bytes.
    ///
    /// # Errors
    /// Any system error.
    fn total_bytes(&self) -> io::Result<u64>;

    /// Whether the device reports that it is a spinning disk. This is only a hint, because many virtual disks report that too.
    /// Does not block.
    fn is_rotational(&self) -> bool {
        false
    }

    /// The machine and the drives that hold the folder. `None` for a simulated disk, which shares nothing.
    fn hardware(&self) -> Option<Hardware> {
        None
    }

    /// The total time that the calls to a simulated disk would have taken on a real one. The disk must track this itself, because
    /// the simulation's clock does not advance during a call.
    fn simulated_time(&self) -> Duration {
        Duration::ZERO
    }

    /// What is known about bad sectors, if this is a [confirming](sectors::confirming) disk. Does not block.
    fn sector_memory(&self) -> Option<&Arc<sectors::SectorMemory>> {
        None
    }
}

/// Opens a file. Returns `None` if it is missing.
pub(crate) fn open_if_there(disk: &dyn Disk, name: &str) -> io::Result<Option<Arc<dyn DiskFile>>> {
    match disk.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// Opens a file, or creates an empty one. A power cut may undo the creation.
pub(crate) fn open_or_create(disk: &dyn Disk, name: &str) -> io::Result<Arc<dyn DiskFile>> {
    open_if_there(disk, name)?.map_or_else(|| disk.create(name, 0), Ok)
}

/// Like [`open_or_create`], but makes a creation durable.
pub(crate) fn open_or_create_durably(disk: &dyn Disk, name: &str) -> io::Result<Arc<dyn DiskFile>> {
    if let Some(file) = open_if_there(disk, name)? {
        return Ok(file);
    }
    let file = disk.create(name, 0)?;
    disk.sync_directory().map(|()| file)
}

/// One open file.
pub trait DiskFile: Send + Sync + Debug {
    /// Fills the buffer from `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file is too short, or any other system error.
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// Like [`Self::read_exact_at`], but reads from the device instead of the page cache, and only the sectors that it needs.
    ///
    /// # Errors
    /// As [`Self::read_exact_at`].
    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(offset, into)
    }

    /// Fills the buffer from `offset` if that is possible without waiting for the disk, and returns whether it did. Also returns
    /// `false` on an error; the caller then uses [`Self::read_exact_at`], which reports it.
    fn read_cached_at(&self, _offset: u64, _into: &mut [u8]) -> bool {
        false
    }

    /// Loads a range into the page cache, so that it can be sent to a socket without copying. Blocks. Returns `None` if that is
    /// unsupported or fails; the caller then uses [`Self::read_exact_at`], which reports any error.
    fn load_range(&self, _offset: u64, _len: usize) -> Option<FileRange> {
        None
    }

    /// Asks the system to read a range into the page cache, without waiting. Ignores errors, because the later call to
    /// [`Self::read_exact_at`] reports them.
    fn prefetch(&self, _offset: u64, _len: u64) {}

    /// Writes all parts in order, starting at `offset`. The file grows as needed.
    ///
    /// # Errors
    /// `StorageFull`, `QuotaExceeded` or any other system error. Some bytes may still have been written.
    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()>;

    /// Like [`Self::write_all_at`], for bytes that are unlikely to be read soon and may bypass the page cache.
    ///
    /// # Errors
    /// As [`Self::write_all_at`].
    fn write_uncached_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.write_all_at(offset, parts)
    }

    /// Returns when every byte written before is on stable storage.
    ///
    /// # Errors
    /// Any system error. Nothing written since the last successful sync can then be trusted.
    fn sync(&self) -> io::Result<()>;

    /// The file's length.
    ///
    /// # Errors
    /// Any system error.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    ///
    /// # Errors
    /// Any system error.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// Any system error.
    fn set_len(&self, len_bytes: u64) -> io::Result<()>;

    /// The space that the file takes, which may be more or less than its length.
    ///
    /// # Errors
    /// Any system error.
    fn allocated_bytes(&self) -> io::Result<u64> {
        self.len()
    }

    /// Reserves space for a range that follows what is allocated. A real file keeps its length.
    ///
    /// # Errors
    /// `StorageFull`, `Unsupported`, or any other system error.
    fn allocate(&self, offset: u64, len_bytes: u64) -> io::Result<()> {
        self.set_len(offset + len_bytes)
    }

    /// Keeps this handle readable from now on, even after the file is unlinked.
    ///
    /// # Errors
    /// Any system error. The file must then not be unlinked.
    fn stay_open(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether an error is transient and says nothing about the disk: out of memory, too many open files, an interrupted call. The
/// call may be retried. Never true for a sync ([`sync_failed`]).
pub fn is_transient(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(
        error.kind(),
        io::ErrorKind::OutOfMemory | io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock
    ) || matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

/// Wraps the error of a failed sync so that it never counts as [transient](is_transient). A sync must not be retried: the system
/// may have dropped the unwritten data, and report success next time.
///
/// An out-of-space error is returned unchanged. A caller that continues after one must write the same bytes again before anything
/// depends on them.
pub fn sync_failed(error: io::Error) -> io::Error {
    match is_full(&error) {
        true => error,
        false => io::Error::other(format!("a sync failed: {error}")),
    }
}

/// Whether an error means that the disk is out of space (ENOSPC, EDQUOT).
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A retried sync could report success although the bytes never reached the disk.
    #[test]
    fn a_failed_sync_never_counts_as_passing() {
        let no_memory = || io::Error::from(io::ErrorKind::OutOfMemory);
        assert!(is_transient(&no_memory()));
        assert!(!is_transient(&sync_failed(no_memory())));
        assert!(is_full(&sync_failed(io::ErrorKind::StorageFull.into())));
    }
}
