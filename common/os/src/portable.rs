//! The calls on any other Unix, such as a developer's Mac.

use memmap2::MmapMut;
use std::fs::File;
use std::io::{self, ErrorKind::Unsupported};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

/// Gives an empty file its length. It reserves no blocks.
pub fn preallocate(file: &File, len_bytes: u64) -> io::Result<()> {
    file.set_len(len_bytes)
}

/// Always fails: no blocks can be reserved.
pub fn allocate(_file: &File, _offset: u64, _len_bytes: u64) -> io::Result<()> {
    Err(Unsupported.into())
}

/// Always `false`: any read may wait for the disk.
pub fn read_cached_at(_file: &File, _offset: u64, _into: &mut [u8]) -> bool {
    false
}

/// Always fails: reads may update the access time.
pub fn keep_access_time(_file: &File) -> io::Result<()> {
    Err(Unsupported.into())
}

/// Always fails: each read waits for its own bytes.
pub fn prefetch(_file: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Err(Unsupported.into())
}

/// Always `false`: the kind of device is unknown.
pub fn is_rotational(_devices: &Path, _device: u64) -> bool {
    false
}

/// Always zero: waits for a processor are unknown.
pub fn time_in_run_queue() -> Duration {
    Duration::ZERO
}

/// Always fails: all writes go through the page cache.
pub fn open_direct(_path: &Path) -> io::Result<File> {
    Err(Unsupported.into())
}

/// Always fails: all reads go through the page cache.
pub fn reopen_direct(_file: &File) -> io::Result<File> {
    Err(Unsupported.into())
}

/// Reads a range. It cannot drop the range from the page cache first.
pub fn evict_and_read_at(file: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    file.read_exact_at(into, offset)
}

/// Whether damage to the stored bytes can cause this error. A failing device or cable can cause it too.
pub fn may_be_medium_error(error: &io::Error) -> bool {
    rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::IO)
}

/// Always fails: the caller reads the bytes and writes them.
pub fn send_file(
    _to: BorrowedFd<'_>,
    _file: &File,
    _offset: &mut u64,
    _len: usize,
) -> io::Result<usize> {
    Err(Unsupported.into())
}

/// Always fails: the process keeps its ordinary pages.
pub fn allow_huge_pages() -> io::Result<()> {
    Err(Unsupported.into())
}

/// Always fails: the mapping keeps its ordinary pages.
pub fn use_huge_pages(_memory: &MmapMut, _start: usize, _len: usize) -> io::Result<()> {
    Err(Unsupported.into())
}

/// Writes out all file systems, then flushes the device that holds `file`. It does not hear of other files' errors.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    rustix::fs::sync();
    file.sync_all()
}
