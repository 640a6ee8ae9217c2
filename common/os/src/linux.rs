//! The calls on Linux.

use memmap2::{Advice, MmapMut};
use rustix::fs::{FallocateFlags, Mode, OFlags};
use rustix::io::{Errno, ReadWriteFlags};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

/// Gives an empty file its length, and reserves its blocks if the file system can.
pub fn preallocate(file: &File, len_bytes: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len_bytes) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => file.set_len(len_bytes),
        allocated => Ok(allocated?),
    }
}

/// Reserves the blocks of a range, without changing the file's length.
pub fn allocate(file: &File, offset: u64, len_bytes: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(
        file,
        FallocateFlags::KEEP_SIZE,
        offset,
        len_bytes,
    )?)
}

/// Fills `into` from the page cache. `false` if that would wait for the disk, or fails.
pub fn read_cached_at(file: &File, offset: u64, into: &mut [u8]) -> bool {
    let len = into.len();
    let mut parts = [IoSliceMut::new(into)];
    rustix::io::preadv2(file, &mut parts, offset, ReadWriteFlags::NOWAIT) == Ok(len)
}

/// Stops reads from updating the file's access time. That update can wait for the journal, even in [`read_cached_at`].
pub fn keep_access_time(file: &File) -> io::Result<()> {
    let flags = rustix::fs::fcntl_getfl(file)?;
    Ok(rustix::fs::fcntl_setfl(file, flags | OFlags::NOATIME)?)
}

/// Starts to read a range into the page cache.
pub fn prefetch(file: &File, offset: u64, len: u64) -> io::Result<()> {
    // The kernel cuts each call down to the device's largest request.
    const STEP_BYTES: u32 = 512 << 10;
    for done in (0..len).step_by(STEP_BYTES as usize) {
        let step = NonZeroU64::new((len - done).min(STEP_BYTES.into()));
        rustix::fs::fadvise(file, offset + done, step, rustix::fs::Advice::WillNeed)?;
    }
    Ok(())
}

/// Whether sysfs, at `devices`, says that a device or its parent seeks. ZFS, Btrfs and network file systems name no device.
#[allow(clippy::disallowed_methods, reason = "only real disks ask")]
pub fn is_rotational(devices: &Path, device: u64) -> bool {
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    ["queue", "../queue"].iter().any(|queue| {
        let flag = devices.join(format!("{major}:{minor}/{queue}/rotational"));
        std::fs::read_to_string(flag).is_ok_and(|text| text.trim() == "1")
    })
}

/// How long this thread has so far waited for a processor while it could run. Zero if the kernel does not say.
#[allow(clippy::disallowed_methods, reason = "only real disks ask")]
pub fn time_in_run_queue() -> Duration {
    let figures = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let waited_ns = figures.split(' ').nth(1).and_then(|it| it.parse().ok());
    Duration::from_nanos(waited_ns.unwrap_or(0))
}

/// Opens a file for aligned writes that bypass the page cache.
pub fn open_direct(path: &Path) -> io::Result<File> {
    let flags = OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Opens a file again, for aligned reads that bypass the page cache. The file may have been renamed or unlinked.
pub fn reopen_direct(file: &File) -> io::Result<File> {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Drops a range from the page cache, and reads it without read-ahead, so that the kernel loads only the wanted pages.
pub fn evict_and_read_at(file: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    use rustix::fs::{Advice, fadvise};
    // The kernel drops only the folios that lie wholly inside the range.
    const FOLIO_BYTES_MAX: u64 = 2 << 20;
    let start = offset - offset % FOLIO_BYTES_MAX;
    let end = (offset + into.len() as u64).next_multiple_of(FOLIO_BYTES_MAX);
    fadvise(file, start, NonZeroU64::new(end - start), Advice::DontNeed)?;
    fadvise(file, 0, None, Advice::Random)?;
    let read = file.read_exact_at(into, offset);
    fadvise(file, 0, None, Advice::Normal)?;
    read
}

/// Whether damage to the stored bytes can cause this error. A failing device or cable can cause it too.
pub fn may_be_medium_error(error: &io::Error) -> bool {
    const ERRORS: [Errno; 7] = [
        Errno::IO,
        // Direct reads pass on the block layer's errors of the medium, of its integrity data, and of the target.
        Errno::NODATA,
        Errno::ILSEQ,
        Errno::REMOTEIO,
        // ext4, XFS and F2FS call these `EFSBADCRC` and `EFSCORRUPTED`.
        Errno::BADMSG,
        Errno::UCLEAN,
        // ZFS calls this `ECKSUM`.
        Errno::BADE,
    ];
    Errno::from_io_error(error).is_some_and(|it| ERRORS.contains(&it))
}

/// Sends up to `len` bytes of a file without copying them. Advances `offset` by the count that it returns.
pub fn send_file(
    to: BorrowedFd<'_>,
    file: &File,
    offset: &mut u64,
    len: usize,
) -> io::Result<usize> {
    let send = || rustix::fs::sendfile(to, file, Some(offset), len);
    Ok(rustix::io::retry_on_intr(send)?)
}

/// Lets [`use_huge_pages`] take effect in this process.
pub fn allow_huge_pages() -> io::Result<()> {
    Ok(rustix::thread::disable_transparent_huge_pages(false)?)
}

/// Asks for huge pages in this part of a mapping, and nowhere else in it.
pub fn use_huge_pages(memory: &MmapMut, start: usize, len: usize) -> io::Result<()> {
    memory.advise(Advice::NoHugePage)?;
    memory.advise_range(Advice::HugePage, start, len)
}

/// Flushes the file system that holds `file`. Fails if a write to it has failed since `file` was opened.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(file)?)
}
