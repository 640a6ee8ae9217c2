//! Writes that bypass the page cache, using `O_DIRECT`. Most of the kernel's work in a large write goes into managing that cache.
//!
//! Only whole pages are written directly. The partial pages at both ends go through the cache, so no page is ever written both
//! ways at once.
//!
//! The device writes much faster from huge pages than from ordinary memory, so the bytes are first copied into huge pages. That
//! copy is skipped for a buffer that starts at a huge page boundary in memory, and at a page boundary in the file.

use ringfort_wire::buffers::{Buffer, HUGE_PAGE_BYTES};
use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;

/// Offsets, lengths and buffers are multiples of this, which suits disks with sectors of 512 and of 4,096 bytes.
pub(crate) const PAGE_BYTES: usize = 4096;
/// The maximum number of bytes that are copied into huge pages for one system call.
const COPIED_BYTES_MAX: usize = 4 << 20;
/// A direct write waits for the device, which is not worthwhile below this size. A fragment of the code 10+4 is just above it.
const WRITE_MIN_BYTES: usize = 384 << 10;

/// A second handle on a file, opened with `O_DIRECT`. An fsync of the file's ordinary handle also makes these writes durable.
#[derive(Debug)]
pub(super) struct DirectFile(File);

impl DirectFile {
    /// Opens a file for direct writes. Returns `None` if the file is too short to benefit, or the system refuses. All writes then
    /// go through the page cache.
    pub(super) fn open(path: &Path, len_bytes: u64) -> Option<Self> {
        if len_bytes < WRITE_MIN_BYTES as u64 {
            return None;
        }
        ringfort_os::open_direct(path)
            .inspect_err(|error| tracing::debug!(%error, "cannot bypass the page cache"))
            .map(Self)
            .ok()
    }

    /// Writes all parts in order from `offset`. Bytes that cannot be written with `O_DIRECT`, such as partial pages, are passed
    /// to `cached`, which must write them through the page cache.
    pub(super) fn write_all_at(
        &self,
        offset: u64,
        parts: &[IoSlice<'_>],
        cached: impl Fn(u64, &[IoSlice<'_>]) -> io::Result<()>,
    ) -> io::Result<()> {
        let len = parts.iter().map(|part| part.len()).sum();
        let pages = whole_pages(offset, len);
        if pages.len() < WRITE_MIN_BYTES {
            return cached(offset, parts);
        }

        cached(offset, &cut(parts, 0..pages.start))?;
        let mut buffer = Buffer::for_disk(COPIED_BYTES_MAX);
        let mut in_place = aligned_parts(offset, parts).into_iter().peekable();
        let mut next = pages.start;
        while next < pages.end {
            let at = offset + next as u64;
            let mut room = &mut buffer[..];
            let mut pieces = Vec::new();
            while next < pages.end && !room.is_empty() {
                let piece = if let Some((_, bytes)) = in_place.next_if(|it| it.0 == next) {
                    bytes
                } else {
                    let end = in_place.peek().map_or(pages.end, |it| it.0);
                    let copy;
                    let len = room.len().min(end - next);
                    (copy, room) = std::mem::take(&mut room).split_at_mut(len);
                    gather(&cut(parts, next..next + len), copy);
                    &*copy
                };
                next += piece.len();
                pieces.push(IoSlice::new(piece));
            }
            match write_parts_at(&self.0, at, &pieces) {
                // Some file systems accept `O_DIRECT`, but need a larger alignment than ours. Fall back to the page cache.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => cached(at, &pieces)?,
                written => written?,
            }
        }

        cached(offset + pages.end as u64, &cut(parts, pages.end..len))
    }
}

/// Returns the part of a write of `len` bytes at `offset` that covers whole pages of the file, relative to the start of the
/// write.
fn whole_pages(offset: u64, len: usize) -> Range<usize> {
    let to_next_page = offset.wrapping_neg() % PAGE_BYTES as u64;
    let start = usize::try_from(to_next_page).map_or(len, |start| start.min(len));
    start..len - (len - start) % PAGE_BYTES
}

/// Finds the parts of a write that can go to the device without being copied into an aligned buffer.
///
/// Such a part must start at a huge page boundary in memory, and at a page boundary in the file.
///
/// Returns each such part with its offset within the write. The parts are trimmed to a whole number of pages.
fn aligned_parts<'a>(offset: u64, parts: &'a [IoSlice<'_>]) -> Vec<(usize, &'a [u8])> {
    let mut end = 0;
    let runs = parts.iter().filter_map(|part| {
        let start = end;
        end += part.len();
        let is_aligned = part.as_ptr().addr().is_multiple_of(HUGE_PAGE_BYTES)
            && (offset + start as u64).is_multiple_of(PAGE_BYTES as u64);
        let run = &part[..part.len() - part.len() % PAGE_BYTES];
        (is_aligned && !run.is_empty()).then_some((start, run))
    });
    runs.collect()
}

fn gather(parts: &[IoSlice<'_>], into: &mut [u8]) {
    let mut end = 0;
    for part in parts {
        into[end..][..part.len()].copy_from_slice(part);
        end += part.len();
    }
}

/// Returns the slices that make up `range`, treating `parts` as one sequence of bytes.
fn cut<'a>(parts: &'a [IoSlice<'_>], range: Range<usize>) -> Vec<IoSlice<'a>> {
    let mut at = 0;
    let within = parts.iter().filter_map(|part| {
        let start = range.start.saturating_sub(at);
        let end = range.end.saturating_sub(at).min(part.len());
        at += part.len();
        (start < end).then(|| IoSlice::new(&part[start..end]))
    });
    within.collect()
}

pub(super) fn write_parts_at(
    file: &File,
    mut offset: u64,
    parts: &[IoSlice<'_>],
) -> io::Result<()> {
    // Linux takes at most 1,024 parts in one call.
    const PARTS_AT_ONCE: usize = 1024;
    let mut parts = parts.to_vec();
    let mut rest = parts.as_mut_slice();
    IoSlice::advance_slices(&mut rest, 0);
    while !rest.is_empty() {
        let some = &rest[..rest.len().min(PARTS_AT_ONCE)];
        match rustix::io::pwritev(file, some, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                offset += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]
    use super::*;
    use crate::disk::Disk as _;
    use crate::disk::os::OsDisk;
    use std::cell::Cell;

    fn numbered(len: usize) -> Vec<u8> {
        (0..u32::MAX).flat_map(u32::to_le_bytes).take(len).collect()
    }

    #[test]
    fn only_whole_pages_go_directly() {
        assert_eq!(whole_pages(0, 8192), 0..8192);
        assert_eq!(whole_pages(512, 8192), 3584..7680);
        assert_eq!(whole_pages(4095, 4097), 1..4097);
        assert!(whole_pages(512, 100).is_empty());
        assert!(whole_pages(512, 4096).is_empty());
    }

    #[test]
    fn readers_see_uncached_writes_and_their_neighbours() {
        let folder = tempfile::tempdir().unwrap();
        let disk = OsDisk::open(folder.path()).unwrap();
        let lengths = [
            100,
            WRITE_MIN_BYTES + 9000,
            1,
            COPIED_BYTES_MAX + 12_345,
            4096,
        ];
        let bytes = numbered(lengths.iter().sum());
        let file = disk.create("segment", 2 * bytes.len() as u64).unwrap();
        let mut read = vec![1; bytes.len()];
        // Brings the zeros into the page cache.
        file.read_exact_at(0, &mut read).unwrap();

        let mut at = 0;
        for len in lengths {
            let parts: Vec<_> = bytes[at..at + len]
                .chunks(70_001)
                .map(IoSlice::new)
                .collect();
            file.write_uncached_at(at as u64, &parts).unwrap();
            at += len;
        }

        file.sync().unwrap();
        file.read_exact_at(0, &mut read).unwrap();
        assert!(read == bytes);
    }

    #[test]
    fn aligned_parts_are_written_in_place_between_what_is_copied() {
        let folder = tempfile::tempdir().unwrap();
        let disk = OsDisk::open(folder.path()).unwrap();
        let (mut chunk, other) = (
            Buffer::for_disk(3 * HUGE_PAGE_BYTES / 4 + 512),
            numbered(PAGE_BYTES),
        );
        blake3::Hasher::new().finalize_xof().fill(&mut chunk);
        let (gap, chunk) = (&other[..PAGE_BYTES - 512], &chunk[..]);
        // The last three chunks do not start on a page boundary, so they are copied, which takes more than one write.
        let parts = [gap, chunk, gap, chunk, &other[..7], chunk, chunk, chunk];
        let slices = parts.map(IoSlice::new);
        let starts = aligned_parts(512, &slices).into_iter().map(|it| it.0);
        assert!(starts.eq([gap.len(), 2 * gap.len() + chunk.len()]));

        let bytes = parts.concat();
        let file = disk.create("segment", 2 * bytes.len() as u64).unwrap();
        file.write_uncached_at(512, &slices).unwrap();
        let mut read = vec![1; bytes.len()];
        file.read_exact_at(512, &mut read).unwrap();
        assert!(read == bytes);
    }

    #[test]
    fn less_than_two_pages_of_a_large_write_go_through_the_cache() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let bytes = numbered(WRITE_MIN_BYTES + PAGE_BYTES);
        // Not every file system has direct writes.
        let direct = DirectFile::open(file.path(), u64::MAX);
        let direct = direct.unwrap_or_else(|| DirectFile(file.reopen().unwrap()));
        let cached = Cell::new(0);
        let count = |_, parts: &[IoSlice<'_>]| {
            cached.update(|sum| sum + parts.iter().map(|part| part.len()).sum::<usize>());
            Ok(())
        };
        direct
            .write_all_at(512, &[IoSlice::new(&bytes)], count)
            .unwrap();
        assert_eq!(cached.get(), PAGE_BYTES);
    }
}
