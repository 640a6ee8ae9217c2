//! The read-ahead buffer of a scan. It shows bad sectors as filler, and reads on past one only if the scan needs those bytes.

use crate::disk::DiskFile;
use crate::disk::sectors::{UNREADABLE, bad_sector_offset, rest_of_sector};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// How a scan reads its file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ReadMode {
    #[default]
    Cached,
    /// Reads from the device, because the page cache can hide damage.
    Uncached,
    /// Skips every sector that fails, even if the device or its cable may be at fault.
    Salvaging,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) mode: ReadMode,
    buffer: Vec<u8>,
    /// The bytes of the file that the start of `buffer` holds.
    held: Range<u64>,
    /// The offset just past each sector that was replaced with filler.
    unreadable: BTreeSet<u64>,
}

pub(crate) fn to_usize(len: u64) -> usize {
    usize::try_from(len).unwrap_or(usize::MAX)
}

fn end_of_sector(offset: u64) -> u64 {
    offset + rest_of_sector(offset) as u64
}

impl Window {
    /// Returns the `wanted` bytes of `file`. If it has to read them, it reads ahead to the offset `ahead_to`.
    pub(super) fn bytes(
        &mut self,
        file: &dyn DiskFile,
        wanted: Range<u64>,
        ahead_to: u64,
    ) -> io::Result<&[u8]> {
        if wanted.start < self.held.start || wanted.end > self.held.end {
            let end = ahead_to.max(wanted.end);
            self.slide_to(wanted.start..end);
            while self.held.end < wanted.end {
                self.held.end = self.read_on(file, end)?;
            }
        }
        Ok(self.part(wanted))
    }

    /// Loads the `wanted` bytes, but stops at the first bad sector. Returns whether all are readable.
    pub(super) fn load(&mut self, file: &dyn DiskFile, wanted: Range<u64>) -> io::Result<bool> {
        if wanted.end > self.held.end && !self.has_unreadable(wanted.clone()) {
            self.slide_to(wanted.clone());
            self.held.end = self.read_on(file, wanted.end)?;
        }
        Ok(!self.has_unreadable(wanted))
    }

    /// Whether any of these bytes were replaced with filler.
    pub(super) fn has_unreadable(&self, bytes: Range<u64>) -> bool {
        let next = self.unreadable.range(bytes.start + 1..).next();
        !bytes.is_empty() && next.is_some_and(|end| *end <= end_of_sector(bytes.end - 1))
    }

    /// Makes room for `bytes`. Keeps those that it already holds, so that a spinning disk need not seek back.
    fn slide_to(&mut self, bytes: Range<u64>) {
        let mut kept = 0..0;
        if self.held.contains(&bytes.start) {
            kept = self.indices(bytes.start..self.held.end);
        }
        self.held = bytes.start..bytes.start + kept.len() as u64;
        self.buffer.copy_within(kept, 0);
        let missing = self.indices(bytes).end.saturating_sub(self.buffer.len());
        self.buffer.append(&mut vec![0; missing]);
    }

    /// Reads on to `end`, or through the next bad sector. Returns the offset that it has reached.
    fn read_on(&mut self, file: &dyn DiskFile, end: u64) -> io::Result<u64> {
        let from = self.held.end;
        let Err(error) = self.read(file, from..end) else {
            return Ok(end);
        };
        let bad = match bad_sector_offset(&error) {
            Some(offset) => offset.max(from),
            None if self.mode == ReadMode::Salvaging
                && error.kind() != io::ErrorKind::UnexpectedEof =>
            {
                if end > end_of_sector(from) {
                    return self.read_on(file, end_of_sector(from));
                }
                from
            }
            None => return Err(error),
        };
        let reached = end_of_sector(bad).min(end);
        self.part(bad..reached).fill(UNREADABLE);
        self.unreadable.insert(end_of_sector(bad));
        Ok(reached)
    }

    fn read(&mut self, file: &dyn DiskFile, bytes: Range<u64>) -> io::Result<()> {
        match self.mode {
            ReadMode::Uncached => file.read_uncached_at(bytes.start, self.part(bytes)),
            ReadMode::Cached | ReadMode::Salvaging => {
                file.read_exact_at(bytes.start, self.part(bytes))
            }
        }
    }

    fn part(&mut self, bytes: Range<u64>) -> &mut [u8] {
        let indices = self.indices(bytes);
        &mut self.buffer[indices]
    }

    fn indices(&self, bytes: Range<u64>) -> Range<usize> {
        to_usize(bytes.start - self.held.start)..to_usize(bytes.end - self.held.start)
    }
}
