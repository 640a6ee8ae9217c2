//! Tells bad sectors from other failures of reads.
//!
//! An `EIO` proves little. The kernel caches files in folios of up to 2 MiB, and one bad sector fails its whole folio. A loose
//! cable fails every read, and harms nothing. So the engine reads through a [`confirming`] disk, on which a read ends in one of
//! three ways:
//!
//! - It returns the bytes, if the device can supply them.
//! - It fails with an error for which [`is_bad_sector`] holds. The buffer is then filled up to that sector.
//! - It fails with any other error, which says nothing about the data.

mod confirm;
mod memory;
mod wrapper;

pub use memory::SectorMemory;
pub use wrapper::confirming;

use super::{Disk, DiskFile, PAGE_BYTES};
use std::io;
use std::ops::Range;

/// The unit in which damage is located. File systems read no less, even from a drive with smaller sectors.
pub(crate) const SECTOR_BYTES: u64 = PAGE_BYTES as u64;
/// Filler for unreadable bytes, chosen to look like neither zeros nor a record.
pub(crate) const UNREADABLE: u8 = 0xee;

#[derive(Debug, thiserror::Error)]
#[error("the sector at offset {offset} is unreadable")]
struct BadSector {
    offset: u64,
}

/// Whether an error means that a sector is unreadable although its device works.
pub fn is_bad_sector(error: &io::Error) -> bool {
    bad_sector_offset(error).is_some()
}

/// Whether an error proves that a file lacks the wanted bytes: their sector is bad, or the file is too short.
pub(crate) fn proves_damage(error: &io::Error) -> bool {
    is_bad_sector(error) || error.kind() == io::ErrorKind::UnexpectedEof
}

/// Returns the offset in its file of the bad sector that caused `error`.
pub(crate) fn bad_sector_offset(error: &io::Error) -> Option<u64> {
    Some(error.get_ref()?.downcast_ref::<BadSector>()?.offset)
}

/// Returns the numbers of the sectors that hold these bytes.
pub(super) fn sectors_of(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / SECTOR_BYTES..bytes.end.div_ceil(SECTOR_BYTES)
}

/// Returns the number of bytes from `offset` to the end of its sector.
pub(crate) fn rest_of_sector(offset: u64) -> usize {
    usize::try_from(SECTOR_BYTES - offset % SECTOR_BYTES).unwrap_or(PAGE_BYTES)
}

/// Fills the buffer from a file of any disk, [`confirming`] or not. Returns `false` if a sector is bad or the file is too short.
///
/// # Errors
/// If the read fails for a reason that says nothing about the data.
pub fn read_unless_damaged(
    disk: &dyn Disk,
    file: &dyn DiskFile,
    offset: u64,
    into: &mut [u8],
) -> io::Result<bool> {
    let memory = SectorMemory::default();
    let reader = confirm::SectorReader {
        disk: Some(disk),
        file,
        id: memory.id_of(""),
        memory: &memory,
    };
    let read = match disk.sector_memory() {
        Some(_) => file.read_exact_at(offset, into),
        None => reader.read(offset, into),
    };
    match read {
        Err(error) if proves_damage(&error) => Ok(false),
        read => read.map(|()| true),
    }
}
