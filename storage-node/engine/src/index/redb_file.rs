//! Runs redb on a [`Disk`](crate::disk::Disk), and adds a checksum to every block of its file. Simulated disk faults thus reach
//! the index as well as the segments.
//!
//! ```text
//! file  := block*                     block := 4096 bytes of redb's file ‖ crc32c 4 ‖ 1 as 4 bytes
//! crc32c over: number of the block 8 ‖ its bytes.  A block of zeros throughout was never written.
//! ```
//!
//! Once the index is upgraded, the same blocks are stored [aligned](super::aligned).
//!
//! The block checksums are needed because redb does not verify the pages that it reads. A flipped bit in a branch page could make
//! a row seem absent, and the row's own checksum would never be checked.
//!
//! Ordinary reads ignore our checksum for block 0, which holds redb's header. redb overwrites that block in place, so a power
//! loss can leave it half written. redb can recover from that using its own checksums, whereas ours would reject the file.
//!
//! redb gives up on a file after one failed call, so a failed read is retried before redb sees the error.

use super::aligned::AlignedFile;
use crate::disk::DiskFile;
use crate::disk::watchdog::is_abandoned;
use redb::{BackendError, StorageBackend};
use ringfort_wire::blocking::wait_in_place;
use ringfort_wire::crc;
use ringfort_wire::locks::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// A read that takes at least this long has waited for a seek or a network.
const SLOW_READ: Duration = Duration::from_micros(500);
pub(super) const DATA_LEN: usize = 4096;
const TRAILER_LEN: usize = 8;
pub(super) const BLOCK_LEN: usize = DATA_LEN + TRAILER_LEN;

/// What redb may do to a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum AccessMode {
    Nothing,
    Reads,
    Writes,
}

/// One redb instance's permission to use a file, which the engine can restrict or revoke. It also records why calls failed, in
/// more detail than redb reports.
#[derive(Debug)]
pub(super) struct FileLease {
    /// The disk calls in progress. This lock is not held during a call, so a hung disk cannot block the threads that need the
    /// lock.
    calls: Mutex<ActiveCalls>,
    finished: Condvar,
    has_failed: AtomicBool,
    is_full: AtomicBool,
    is_sync_failed: AtomicBool,
    pub(super) slow_reads: AtomicU64,
}

#[derive(Debug)]
struct ActiveCalls {
    access: AccessMode,
    /// The access that each call in progress needs.
    running: Vec<AccessMode>,
}

/// A call in progress.
struct CallGuard<'a>(&'a FileLease, AccessMode);

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        let mut calls = self.0.calls.lock();
        if let Some(at) = calls.running.iter().position(|needs| *needs == self.1) {
            calls.running.swap_remove(at);
        }
        self.0.finished.notify_all();
    }
}

impl Default for FileLease {
    fn default() -> Self {
        Self {
            calls: Mutex::new(ActiveCalls {
                access: AccessMode::Writes,
                running: Vec::new(),
            }),
            finished: Condvar::new(),
            has_failed: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            is_sync_failed: AtomicBool::new(false),
            slow_reads: AtomicU64::new(0),
        }
    }
}

impl FileLease {
    /// Lowers redb's access to at most `to`, and waits for running calls that exceed the new limit. Afterwards, another redb
    /// instance may use the file.
    pub(super) fn limit(&self, to: AccessMode) {
        let mut calls = self.calls.lock();
        calls.access = to.min(calls.access);
        let exceeds = |calls: &mut ActiveCalls| calls.running.iter().any(|needs| *needs > to);
        self.finished.wait_while(&mut calls, exceeds);
    }

    pub(super) fn access(&self) -> AccessMode {
        self.calls.lock().access
    }

    /// Whether any call has failed. If so, redb refuses all further calls.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::SeqCst)
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::SeqCst)
    }

    pub(super) fn is_sync_failed(&self) -> bool {
        self.is_sync_failed.load(Ordering::SeqCst)
    }

    fn enter(&self, wanted: AccessMode) -> io::Result<CallGuard<'_>> {
        let mut calls = self.calls.lock();
        if calls.access < wanted {
            return Err(io::Error::other("the index was reopened"));
        }
        calls.running.push(wanted);
        Ok(CallGuard(self, wanted))
    }

    fn note<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| {
            self.has_failed.store(true, Ordering::SeqCst);
            if crate::disk::is_full(error) {
                self.is_full.store(true, Ordering::SeqCst);
            }
        })
    }
}

/// The index file as redb sees it.
#[derive(Debug)]
pub(super) struct RedbFile {
    pub(super) file: Arc<dyn DiskFile>,
    /// The same object as `file`, if the index has the aligned format.
    pub(super) aligned: Option<Arc<AlignedFile>>,
    pub(super) hold: Arc<FileLease>,
}

pub(super) fn trailer(number: u64, data: &[u8]) -> [u8; TRAILER_LEN] {
    let crc = crc::append(crc32c::crc32c(&number.to_le_bytes()), data);
    let mut trailer = [0; TRAILER_LEN];
    trailer[..4].copy_from_slice(&crc.to_le_bytes());
    trailer[4..].copy_from_slice(&1_u32.to_le_bytes());
    trailer
}

fn is_whole(number: u64, block: &[u8]) -> bool {
    let (data, said) = block.split_at(DATA_LEN);
    said == trailer(number, data) || block.iter().all(|byte| *byte == 0)
}

/// Whether redb's header is intact; redb's own checksums do not cover all of it. The file must not be written concurrently.
pub(super) fn is_header_whole(file: &dyn DiskFile) -> io::Result<bool> {
    let mut block = vec![0; BLOCK_LEN];
    file.read_exact_at(0, &mut block)?;
    Ok(is_whole(0, &block))
}

/// Whether an error means that the file is corrupt, rather than that the disk is unresponsive.
pub(super) fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::Unsupported
    )
}

pub(super) fn damage(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

pub(super) fn to_usize(number: u64) -> io::Result<usize> {
    usize::try_from(number).map_err(|_| io::ErrorKind::InvalidInput.into())
}

/// Maps a range of redb's bytes to blocks. Returns the first block, the number of blocks, and the offset within the first block.
fn blocks_of(offset: u64, len: usize) -> io::Result<(u64, usize, usize)> {
    let block = DATA_LEN as u64;
    let skip = to_usize(offset % block)?;
    Ok((offset / block, (skip + len).div_ceil(DATA_LEN), skip))
}

impl RedbFile {
    pub(super) fn open(file: &Arc<dyn DiskFile>, hold: &Arc<FileLease>) -> io::Result<Self> {
        let aligned = AlignedFile::open(file)?;
        Ok(Self {
            file: aligned.clone().map_or(Arc::clone(file), |it| it),
            aligned,
            hold: Arc::clone(hold),
        })
    }

    /// Reads and verifies whole blocks, and returns redb's bytes from them.
    fn read_blocks(&self, first: u64, count: usize) -> io::Result<Vec<u8>> {
        match self.read_blocks_once(first, count) {
            Err(error) if !is_abandoned(&error) => self.read_blocks_once(first, count),
            read => read,
        }
    }

    fn read_blocks_once(&self, first: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut blocks = vec![0; count * BLOCK_LEN];
        let at = first * BLOCK_LEN as u64;
        if !self.file.read_cached_at(at, &mut blocks) {
            let began = Instant::now();
            // A row lookup may run on an async thread, so tell the runtime that this read blocks.
            wait_in_place(|| self.file.read_exact_at(at, &mut blocks))?;
            let slow = u64::from(began.elapsed() >= SLOW_READ);
            self.hold.slow_reads.fetch_add(slow, Ordering::Relaxed);
        }
        let mut bytes = Vec::with_capacity(count * DATA_LEN);
        for (number, block) in (first..).zip(blocks.as_chunks::<BLOCK_LEN>().0) {
            if number != 0 && !is_whole(number, block) {
                return Err(damage(format!(
                    "block {number} of the index does not match its checksum"
                )));
            }
            bytes.extend_from_slice(&block[..DATA_LEN]);
        }
        Ok(bytes)
    }

    fn write_blocks(&self, first: u64, bytes: &[u8]) -> io::Result<()> {
        let trailers: Vec<_> = (first..)
            .zip(bytes.chunks(DATA_LEN))
            .map(|(number, data)| trailer(number, data))
            .collect();
        let parts: Vec<IoSlice<'_>> = bytes
            .chunks(DATA_LEN)
            .zip(&trailers)
            .flat_map(|(data, trailer)| [IoSlice::new(data), IoSlice::new(trailer)])
            .collect();
        self.file.write_all_at(first * BLOCK_LEN as u64, &parts)
    }

    fn write_range(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (first, count, skip) = blocks_of(offset, data.len())?;
        if skip == 0 && data.len().is_multiple_of(DATA_LEN) {
            return self.write_blocks(first, data);
        }
        let mut bytes = self.read_blocks(first, count)?;
        bytes[skip..skip + data.len()].copy_from_slice(data);
        self.write_blocks(first, &bytes)
    }
}

impl StorageBackend for RedbFile {
    fn len(&self) -> Result<u64, BackendError> {
        let _access = self.hold.enter(AccessMode::Reads)?;
        let len = self.hold.note(self.file.len())?;
        Ok(len / BLOCK_LEN as u64 * DATA_LEN as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let _access = self.hold.enter(AccessMode::Reads)?;
        let (first, count, skip) = blocks_of(offset, out.len())?;
        let bytes = self.hold.note(self.read_blocks(first, count))?;
        out.copy_from_slice(&bytes[skip..skip + out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let _access = self.hold.enter(AccessMode::Writes)?;
        if !len.is_multiple_of(DATA_LEN as u64) {
            let what = "redb's file has whole pages only";
            return Err(io::Error::new(io::ErrorKind::Unsupported, what).into());
        }
        let blocks = len / DATA_LEN as u64;
        Ok(self
            .hold
            .note(self.file.set_len(blocks * BLOCK_LEN as u64))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let _access = self.hold.enter(AccessMode::Writes)?;
        if let Some(aligned) = &self.aligned {
            self.hold.note(aligned.write_checksums())?;
        }
        let result = self.file.sync();
        if result.is_err() {
            self.hold.is_sync_failed.store(true, Ordering::SeqCst);
        }
        Ok(self.hold.note(result)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let _access = self.hold.enter(AccessMode::Writes)?;
        Ok(self.hold.note(self.write_range(offset, data))?)
    }
}

/// A view of the index file for a second redb instance, which starts with an empty cache. Reads come from the disk, and writes
/// stay in memory.
#[derive(Debug)]
pub(super) struct RedbFileReread {
    file: RedbFile,
    len: AtomicU64,
    written: Mutex<BTreeMap<u64, Vec<u8>>>,
}

impl RedbFileReread {
    pub(super) fn new(file: RedbFile) -> Result<Self, BackendError> {
        Ok(Self {
            len: AtomicU64::new(file.len()?),
            file,
            written: Mutex::default(),
        })
    }

    fn read_blocks(&self, first: u64, count: usize) -> io::Result<Vec<u8>> {
        let written = self.written.lock();
        let mut bytes = Vec::with_capacity(count * DATA_LEN);
        for number in first..first + count as u64 {
            match written.get(&number) {
                Some(block) => bytes.extend_from_slice(block),
                None => bytes.extend(self.file.read_blocks(number, 1)?),
            }
        }
        Ok(bytes)
    }
}

impl StorageBackend for RedbFileReread {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.len.load(Ordering::SeqCst))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let _access = self.file.hold.enter(AccessMode::Reads)?;
        let (first, count, skip) = blocks_of(offset, out.len())?;
        let bytes = self.read_blocks(first, count)?;
        out.copy_from_slice(&bytes[skip..skip + out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.len.store(len, Ordering::SeqCst);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let _access = self.file.hold.enter(AccessMode::Writes)?;
        let (first, count, skip) = blocks_of(offset, data.len())?;
        let is_aligned = skip == 0 && data.len().is_multiple_of(DATA_LEN);
        let mut bytes = match is_aligned {
            true => vec![0; data.len()],
            false => self.read_blocks(first, count)?,
        };
        bytes[skip..skip + data.len()].copy_from_slice(data);
        let blocks = bytes.chunks(DATA_LEN).map(<[u8]>::to_vec);
        self.written.lock().extend((first..).zip(blocks));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]
    use super::*;
    use tokio::sync::mpsc;

    /// A file whose reads block until the test sends a message. A read panics if it would block an async thread.
    #[derive(Debug)]
    struct Slow(Mutex<mpsc::UnboundedReceiver<()>>);

    impl DiskFile for Slow {
        fn read_exact_at(&self, _offset: u64, into: &mut [u8]) -> io::Result<()> {
            into.fill(0);
            self.0.lock().blocking_recv().unwrap();
            Ok(())
        }

        fn write_all_at(&self, _offset: u64, _parts: &[IoSlice<'_>]) -> io::Result<()> {
            Ok(())
        }

        fn sync(&self) -> io::Result<()> {
            Ok(())
        }

        fn len(&self) -> io::Result<u64> {
            Ok(BLOCK_LEN as u64)
        }

        fn set_len(&self, _len_bytes: u64) -> io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_read_that_waits_for_the_disk_holds_up_no_other_task() {
        let (let_through, waits) = mpsc::unbounded_channel();
        let file = RedbFile {
            file: Arc::new(Slow(Mutex::new(waits))),
            aligned: None,
            hold: Arc::default(),
        };
        let read = tokio::spawn(async move {
            tokio::spawn(async move { let_through.send(()).unwrap() });
            file.read(0, &mut [1; DATA_LEN])
        });
        read.await.unwrap().unwrap();
    }
}
