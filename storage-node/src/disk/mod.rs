//! What the engine asks of a disk: one flat folder of files, and a way to know that bytes are on it.
//!
//! [`os::OsDisk`] is a folder of the operating system; [`simulated::SimulatedDisk`] is one in memory that loses what
//! was not synced. Nothing else in the engine touches a file.

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::sync::Arc;

mod direct;
pub(crate) mod few_open;
pub mod os;
pub mod simulated;

/// One data folder, held by one process at a time. Names are flat: no separators.
pub trait Disk: Send + Sync + Debug {
    /// Makes a file with `len_bytes` of zeros, its room reserved where the file system can.
    ///
    /// # Errors
    /// `AlreadyExists`, `StorageFull`, or whatever the system says.
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// `NotFound`, or whatever the system says.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// The names of all files. What else lies in the folder, the file system's own folders for one, is not named.
    ///
    /// # Errors
    /// Whatever the system says.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Removes a file; who has it open goes on reading it.
    ///
    /// # Errors
    /// `NotFound`, or whatever the system says.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Gives a file another name, in place of the file that has it: at any moment one of the two has the name.
    ///
    /// # Errors
    /// `NotFound`, or whatever the system says.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Makes creations and removals durable.
    ///
    /// # Errors
    /// Whatever the system says; the folder is not to be trusted afterwards.
    fn sync_directory(&self) -> io::Result<()>;

    /// Bytes that may still be written.
    ///
    /// # Errors
    /// Whatever the system says.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Bytes that it has in all, written or not.
    ///
    /// # Errors
    /// Whatever the system says.
    fn total_bytes(&self) -> io::Result<u64>;
}

/// One open file.
pub trait DiskFile: Send + Sync + Debug {
    /// Fills the buffer from `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` where the file ends before, or whatever the system says.
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// Appends `len` bytes from `offset`. After an error, what was appended means nothing.
    ///
    /// # Errors
    /// As [`Self::read_exact_at`].
    fn read_at_to_end(&self, offset: u64, len: usize, to: &mut Vec<u8>) -> io::Result<()> {
        let start = to.len();
        to.resize(start + len, 0);
        self.read_exact_at(offset, &mut to[start..])
    }

    /// Fills the buffer from `offset` if that takes no waiting for the disk, and says whether it did. What fails is left to
    /// [`Self::read_exact_at`].
    fn read_cached_at(&self, _offset: u64, _into: &mut [u8]) -> bool {
        false
    }

    /// Writes all parts, one behind the other, from `offset`; the file grows as needed.
    ///
    /// # Errors
    /// `StorageFull` or `QuotaExceeded`, or whatever the system says. Some bytes may be written all the same.
    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()>;

    /// As [`Self::write_all_at`], for bytes that nobody is likely to read soon: they need not enter the page cache.
    ///
    /// # Errors
    /// As [`Self::write_all_at`].
    fn write_uncached_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.write_all_at(offset, parts)
    }

    /// Returns when every byte written before is on stable storage.
    ///
    /// # Errors
    /// Whatever the system says; then nothing written since the last success can be trusted.
    fn sync(&self) -> io::Result<()>;

    /// The file's length.
    ///
    /// # Errors
    /// Whatever the system says.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file holds no byte.
    ///
    /// # Errors
    /// Whatever the system says.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Cuts the file, or grows it with zeros.
    ///
    /// # Errors
    /// Whatever the system says.
    fn set_len(&self, len_bytes: u64) -> io::Result<()>;

    /// Whoever has this file can read it from now on, also when no name leads to it any more.
    ///
    /// # Errors
    /// Whatever the system says: then its name must stay.
    fn stay_open(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether an error is transient and says nothing about the disk: out of memory, too many open files, an interrupted call. The
/// call may be retried. Never true for a sync ([`sync_failed`]).
#[must_use]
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

/// Makes a sync error permanent for [`is_transient`]: the system may have dropped what it could not write and report nothing next
/// time, so a sync is never retried. An out-of-space error is left as it is, so a caller that continues after one must rewrite
/// the same place before anything depends on it.
#[must_use]
pub fn sync_failed(error: io::Error) -> io::Error {
    match is_full(&error) {
        true => error,
        false => io::Error::other(format!("a sync failed: {error}")),
    }
}

/// Whether an error says that there is no room (ENOSPC, EDQUOT).
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Trying again would say that all is well, and the bytes may be on no disk.
    #[test]
    fn a_failed_sync_never_counts_as_passing() {
        let no_memory = || io::Error::from(io::ErrorKind::OutOfMemory);
        assert!(is_transient(&no_memory()));
        assert!(!is_transient(&sync_failed(no_memory())));
        assert!(is_full(&sync_failed(io::ErrorKind::StorageFull.into())));
    }
}
