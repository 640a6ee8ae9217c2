//! The *aligned* format of the index file.
//!
//! The older format stores a checksum after each 4 KiB block, so its blocks straddle the kernel's 4 KiB pages. Writing a block
//! then changes parts of two pages, and the kernel must read both first. This format stores the checksums separately. Each block
//! fills exactly one page, which the kernel can overwrite without reading it.
//!
//! ```text
//! file  := "RFINDEX2", padded to 4096 bytes ‖ group*
//! group := 65,536 checksums, 4 bytes each ‖ up to 65,536 blocks of 4096 bytes
//! ```
//!
//! The checksums are kept in memory, and written just before each sync. A power loss may leave a page of checksums half old and
//! half new. That is harmless: redb never overwrites a data block that is in use, so such a block's checksum is the same in both
//! versions of the page.

use super::redb_file::{BLOCK_LEN, DATA_LEN, to_usize, trailer};
use crate::disk::DiskFile;
use ringfort_wire::locks::Mutex;
use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"RFINDEX2";
const SUMS_PER_PAGE: usize = DATA_LEN / 4;
const SUM_PAGES: usize = 64;
const GROUP_BLOCKS: usize = SUM_PAGES * SUMS_PER_PAGE;
const GROUP_PAGES: usize = SUM_PAGES + GROUP_BLOCKS;

/// Adapts an aligned file to the layout that [`super::redb_file`] expects, in which each block is followed by its checksum.
#[derive(Debug)]
pub(super) struct AlignedFile {
    file: Arc<dyn DiskFile>,
    checksums: Mutex<Checksums>,
}

#[derive(Debug)]
struct Checksums {
    /// The checksum of each block, padded with zeros to a whole page of checksums.
    all: Vec<[u8; 4]>,
    /// The blocks written since the last sync, whose checksums are not yet in the file.
    unwritten: BTreeSet<usize>,
}

/// The offset of the page with a block's checksum.
fn checksums_at(block: usize) -> u64 {
    let page = 1 + block / GROUP_BLOCKS * GROUP_PAGES + block % GROUP_BLOCKS / SUMS_PER_PAGE;
    page as u64 * DATA_LEN as u64
}

fn block_at(block: usize) -> u64 {
    (1 + (block / GROUP_BLOCKS + 1) * SUM_PAGES + block) as u64 * DATA_LEN as u64
}

fn blocks_in(file: &dyn DiskFile) -> io::Result<usize> {
    let pages = to_usize(file.len()? / DATA_LEN as u64)?.saturating_sub(1);
    Ok(pages / GROUP_PAGES * GROUP_BLOCKS + (pages % GROUP_PAGES).saturating_sub(SUM_PAGES))
}

impl AlignedFile {
    /// Reads one piece of the file, and returns whether all its blocks are intact. Returns `None` if the piece lies past the end
    /// of the file.
    ///
    /// A piece is a run of `SUMS_PER_PAGE` blocks, and `piece` is its number.
    pub(super) fn is_piece_whole(&self, piece: usize) -> io::Result<Option<bool>> {
        let first = piece * SUMS_PER_PAGE;
        let mut magic = MAGIC;
        let mut sums = [0; DATA_LEN];
        let count = blocks_in(&*self.file)?.saturating_sub(first);
        if count == 0 {
            return Ok(None);
        }
        let mut bytes = vec![0; count.min(SUMS_PER_PAGE) * DATA_LEN];
        self.file.read_exact_at(0, &mut magic)?;
        self.file.read_exact_at(checksums_at(first), &mut sums)?;
        self.file.prefetch(block_at(first), bytes.len() as u64);
        self.file.read_exact_at(block_at(first), &mut bytes)?;
        let mut blocks = (first..).zip(bytes.chunks(DATA_LEN)).zip(sums.chunks(4));
        let are_whole = blocks.all(|((number, it), sum)| {
            trailer(number as u64, it).starts_with(sum)
                || (sum == [0; 4] && it == [0; DATA_LEN])
                // Also accept a mismatch if the block was written since the last sync: its new checksum is not on disk yet. redb
                // writes a few such blocks after each commit, and no durable data refers to them.
                || self.checksums.lock().unwritten.contains(&number)
        });
        Ok(Some(are_whole && magic == MAGIC))
    }

    /// Marks an empty file as aligned by writing the magic. redb's first sync makes the magic durable.
    pub(super) fn format(file: &dyn DiskFile) -> io::Result<()> {
        file.write_all_at(0, &[IoSlice::new(&MAGIC)])
    }

    /// Opens an aligned file and loads its checksums. Returns `None` if the file has the older format.
    pub(super) fn open(file: &Arc<dyn DiskFile>) -> io::Result<Option<Arc<Self>>> {
        let mut magic = [0; MAGIC.len()];
        if file.len()? >= MAGIC.len() as u64 {
            file.read_exact_at(0, &mut magic)?;
        }
        if magic != MAGIC {
            return Ok(None);
        }
        let mut all = vec![[0; 4]; blocks_in(&**file)?.next_multiple_of(SUMS_PER_PAGE)];
        for (group, sums) in all.chunks_mut(GROUP_BLOCKS).enumerate() {
            let offset = checksums_at(group * GROUP_BLOCKS);
            file.read_exact_at(offset, sums.as_flattened_mut())?;
        }
        let unwritten = BTreeSet::new();
        Ok(Some(Arc::new(Self {
            file: Arc::clone(file),
            checksums: Mutex::new(Checksums { all, unwritten }),
        })))
    }

    fn read_with(
        &self,
        offset: u64,
        into: &mut [u8],
        read: impl Fn(u64, &mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let first = to_usize(offset / BLOCK_LEN as u64)?;
        for (number, block) in (first..).zip(into.as_chunks_mut::<BLOCK_LEN>().0) {
            let (data, trailer) = block.split_at_mut(DATA_LEN);
            read(block_at(number), data)?;
            trailer.fill(0);
            if data.iter().any(|byte| *byte != 0) {
                let sum = self.checksums.lock().all.get(number).copied();
                trailer[..4].copy_from_slice(&sum.unwrap_or_default());
                trailer[4] = 1;
            }
        }
        Ok(())
    }

    /// Writes the pages of checksums that have changed. Call this before each sync. It holds no lock while writing, so readers do
    /// not wait.
    pub(super) fn write_checksums(&self) -> io::Result<()> {
        let unwritten = std::mem::take(&mut self.checksums.lock().unwritten);
        let pages = unwritten.into_iter().map(|it| it - it % SUMS_PER_PAGE);
        BTreeSet::from_iter(pages)
            .into_iter()
            .try_for_each(|first| {
                let page = self.checksums.lock().all[first..][..SUMS_PER_PAGE].concat();
                self.file
                    .write_all_at(checksums_at(first), &[IoSlice::new(&page)])
            })
    }
}

impl DiskFile for AlignedFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read_with(offset, into, |at, data| self.file.read_exact_at(at, data))
    }

    fn read_cached_at(&self, offset: u64, into: &mut [u8]) -> bool {
        let read = |at, data: &mut [u8]| match self.file.read_cached_at(at, data) {
            true => Ok(()),
            false => Err(io::ErrorKind::WouldBlock.into()),
        };
        self.read_with(offset, into, read).is_ok()
    }

    /// Writes whole blocks. `parts` must alternate between a block's bytes and its trailer.
    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        let first = to_usize(offset / BLOCK_LEN as u64)?;
        for (number, block) in (first..).zip(parts.as_chunks::<2>().0) {
            self.file.write_all_at(block_at(number), &block[..1])?;
            let mut checksums = self.checksums.lock();
            let sum = checksums.all.get_mut(number);
            sum.ok_or(io::ErrorKind::UnexpectedEof)?
                .copy_from_slice(&block[1][..4]);
            checksums.unwritten.insert(number);
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(blocks_in(&*self.file)? as u64 * BLOCK_LEN as u64)
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        let blocks = to_usize(len_bytes / BLOCK_LEN as u64)?;
        let before = blocks_in(&*self.file)?;
        self.file.set_len(block_at(blocks))?;
        let mut checksums = self.checksums.lock();
        checksums.unwritten.retain(|it| *it < blocks);
        // Reset the checksums of the added blocks, which contain only zeros. If the file was once longer, old checksums may
        // remain for these blocks, and would make them look damaged.
        checksums.all.truncate(before);
        let pages = (before..blocks).filter(|it| *it == before || it.is_multiple_of(SUMS_PER_PAGE));
        checksums.unwritten.extend(pages);
        checksums
            .all
            .resize(blocks.next_multiple_of(SUMS_PER_PAGE), [0; 4]);
        Ok(())
    }
}
