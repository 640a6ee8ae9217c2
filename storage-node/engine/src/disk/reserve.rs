//! The file `reserve` keeps the last part of a disk's reserve from other programs (docs/internals/design/disks.md).
//!
//! Only its allocated blocks count, never its length or contents. They lie beyond its end, so a backup copies an empty file. The
//! file has a length only while it is partly spent, because truncating is the one way to free some of its blocks everywhere.

use super::{Disk, DiskFile, is_full, open_if_there};
pub(crate) use ringfort_os::reserve::RESERVE_FILE;
use ringfort_os::reserve::{BLOCK_BYTES, STEP_BYTES, retry_spending};
use std::io;

/// Rounds down, because some file systems count a few bytes even for an empty file.
fn held_by(file: &dyn DiskFile) -> io::Result<u64> {
    Ok(file.allocated_bytes()? / BLOCK_BYTES * BLOCK_BYTES)
}

/// Returns how many bytes the file can give back.
pub(crate) fn held_bytes(disk: &dyn Disk) -> io::Result<u64> {
    open_if_there(disk, RESERVE_FILE)?.map_or(Ok(0), |file| held_by(&*file))
}

/// Gives up to `bytes` back to the file system. Returns whether the file had any.
fn release(disk: &dyn Disk, bytes: u64) -> io::Result<bool> {
    let Some(file) = open_if_there(disk, RESERVE_FILE)? else {
        return Ok(false);
    };
    let held = held_by(&*file)?;
    if held > 0 {
        file.set_len(held)?;
        file.set_len(held.saturating_sub(bytes))?;
        file.sync()?;
    }
    Ok(held > 0)
}

/// Runs a `write` of `len_bytes`, which must be safe to repeat. While it finds no space, spends the file and repeats it.
pub(crate) fn spending<T>(
    disk: &dyn Disk,
    len_bytes: u64,
    write: impl Fn() -> io::Result<T>,
) -> io::Result<T> {
    retry_spending(len_bytes, write, is_full, |bytes| {
        release(disk, bytes).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot spend a disk's reserve file");
            false
        })
    })
}

/// Makes the file hold about `wanted` bytes. If there is no room for all, it keeps what it got, and the error says so.
pub(crate) fn fill(disk: &dyn Disk, wanted: u64) -> io::Result<()> {
    let file = match open_if_there(disk, RESERVE_FILE)? {
        Some(file) => file,
        None => disk.create(RESERVE_FILE, 0)?,
    };
    let mut held = held_by(&*file)?;
    // Start over to shrink the file. Do so too if it was spent, to rid it of its length, but only if there is so much room that no
    // other program is likely to take it meanwhile. A simulated file always has the length of what it holds.
    let len = file.len()?;
    let is_spent = len > 0 && (len != held || held + STEP_BYTES <= wanted);
    if held / 2 > wanted || (is_spent && disk.free_bytes()? >= wanted) {
        file.set_len(held)?;
        file.set_len(0)?;
        held = 0;
    }
    // Take the rest of a spent step too, before another program does.
    let grown = grow(&*file, STEP_BYTES, wanted).or_else(|error| match is_full(&error) {
        true => grow(
            &*file,
            BLOCK_BYTES,
            wanted.min(held_by(&*file)? + STEP_BYTES),
        ),
        false => Err(error),
    });
    if held_by(&*file)? > held {
        file.sync()?;
    }
    grown
}

fn grow(file: &dyn DiskFile, step_bytes: u64, wanted: u64) -> io::Result<()> {
    let mut held = held_by(file)?;
    // Do not ask for the free space first: root may get blocks of ext4 that it does not show.
    while held + step_bytes <= wanted {
        // Btrfs frees only whole allocations, so each step gets its own.
        file.allocate(held, step_bytes)?;
        let before = std::mem::replace(&mut held, held_by(file)?);
        if held <= before {
            // The file system reserves nothing, as ZFS does.
            break;
        }
    }
    Ok(())
}
