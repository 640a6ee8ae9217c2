//! A disk's file `reserve` holds allocated blocks, which writes spend when the file system is full. The storage engine fills it, and
//! spends it for the disk's data. This module lets a store's small files spend it too.

#![allow(clippy::disallowed_methods, reason = "calls to the file system")]

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The file's name.
pub const RESERVE_FILE: &str = "reserve";
/// The file grows and shrinks by multiples of this, if it can. Another program may take what is left of a step, so steps are small.
pub const STEP_BYTES: u64 = 128 << 10;
/// The least amount by which the file grows.
pub const BLOCK_BYTES: u64 = 4 << 10;
/// One write may spend this much more than its length, for the file system's own needs. If that is not enough, another program is
/// taking the blocks as fast as they are freed, and would get them all.
const SURPLUS_BYTES_MAX: u64 = 1 << 20;

/// Repeats a `write` of `len_bytes` while it fails for lack of space, and `release` can free some of the bytes that it is asked for.
///
/// # Errors
/// The last error of `write`.
pub fn retry_spending<T, E>(
    len_bytes: u64,
    write: impl Fn() -> Result<T, E>,
    lacks_space: impl Fn(&E) -> bool,
    release: impl Fn(u64) -> bool,
) -> Result<T, E> {
    // Spend whole steps. Btrfs needs free space to change the length of a file that ends inside a block.
    let mut left = (len_bytes + SURPLUS_BYTES_MAX).next_multiple_of(STEP_BYTES);
    let mut bytes = STEP_BYTES;
    loop {
        match write() {
            Err(error) if lacks_space(&error) && bytes > 0 && release(bytes) => {
                left -= bytes;
                bytes = left.min(bytes.saturating_mul(2));
            }
            done => return done,
        }
    }
}

/// Finds the reserve file that can make room in `folder`, and how many bytes it holds. `folder` is that of a disk, that of a process
/// with a disk inside, or a subfolder of either.
pub fn near(folder: &Path) -> Option<(PathBuf, u64)> {
    let device = folder.metadata().ok()?.dev();
    let above = folder.ancestors().take(2);
    let mut disks = above.flat_map(|it| ["", "disk1", "node-1/disk1"].map(|disk| it.join(disk)));
    disks.find_map(|disk| {
        let path = disk.join(RESERVE_FILE);
        let found = path.symlink_metadata().ok()?;
        // Without an anchor, the folder is no disk, and the file is somebody else's.
        let is_ours = found.is_file() && found.dev() == device && disk.join("anchor").is_file();
        is_ours.then_some((path, found.blocks() * 512 / BLOCK_BYTES * BLOCK_BYTES))
    })
}

/// Gives up to `bytes` of the reserve file [`near`] a folder back to the file system. Returns whether there were any.
///
/// # Errors
/// Any system error.
pub fn release_near(folder: &Path, bytes: u64) -> io::Result<bool> {
    let Some((path, held @ 1..)) = near(folder) else {
        return Ok(false);
    };
    let file = OpenOptions::new().write(true).open(path)?;
    // The blocks lie beyond the file's end, where truncating would free all of them.
    file.set_len(held)?;
    file.set_len(held.saturating_sub(bytes))?;
    file.sync_data().map(|()| true)
}
