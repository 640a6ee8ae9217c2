//! Reads from the device instead of the page cache.

use super::PAGE_BYTES;
use super::sectors::rest_of_sector;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

/// Fills the buffer with `O_DIRECT`. Where the system refuses that, evicts the range from the cache and reads it again.
pub(super) fn read_uncached_at(file: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    if let Ok(direct) = ringfort_os::reopen_direct(file) {
        match read_aligned(&direct, offset, into) {
            // Some file systems accept `O_DIRECT`, but need a larger alignment than ours.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            read => return read,
        }
    }
    ringfort_os::evict_and_read_at(file, offset, into)
}

/// Reads the whole pages around a range into aligned memory, and copies the range from there.
fn read_aligned(direct: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    let skip = PAGE_BYTES - rest_of_sector(offset);
    let end = skip + into.len();
    let len = end.next_multiple_of(PAGE_BYTES);
    let mut memory = vec![0; len + PAGE_BYTES];
    let aligned = rest_of_sector(memory.as_ptr().addr() as u64);
    let pages = &mut memory[aligned..][..len];

    // The file may end inside the last page, so stop as soon as the range is covered.
    let mut done = 0;
    while done < end {
        match direct.read_at(&mut pages[done..], offset - skip as u64 + done as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => done += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    into.copy_from_slice(&pages[skip..end]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_of_an_unlinked_and_unsynced_file_can_be_read() {
        let file = tempfile::tempfile().unwrap();
        let bytes = Vec::from_iter((0..2_500_u32).flat_map(u32::to_le_bytes));
        file.write_all_at(&bytes, 0).unwrap();
        for read in [read_uncached_at, ringfort_os::evict_and_read_at] {
            for range in [0..10_000, 4_095..4_097, 4_096..8_192, 9_999..10_000] {
                let mut back = vec![1; range.len()];
                read(&file, range.start as u64, &mut back).unwrap();
                assert_eq!(back, bytes[range]);
            }
            let beyond = read(&file, 9_999, &mut [0; 2]).unwrap_err();
            assert_eq!(beyond.kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
