//! Buffers for `O_DIRECT`, in huge pages where the kernel has them.
//!
//! A device takes only a few hundred pieces of memory per request. In ordinary pages a chunk is a thousand pieces, each of which
//! has to be pinned; in huge pages it is two.

use super::{Spares, size_for};
use memmap2::MmapMut;
use parking_lot::Mutex;
use std::io;
use std::ops::{Deref, DerefMut};

/// The size of a huge page, and the alignment of an [`AlignedBuffer`].
pub const HUGE_PAGE_BYTES: usize = 2 << 20;
/// From this size on, a node receives a chunk or fragment in an [`AlignedBuffer`], and can write it from there without a copy. A
/// full chunk's fragments have this size with the code 4+2. For smaller ones, aligning the record would waste too much room.
pub const IN_PLACE_BYTES_MIN: usize = 1 << 20;
/// Enough for each of 32 busy disks to keep a buffer for a chunk. A new one may have to wait until the kernel has compacted memory.
pub(super) const SPARE_BYTES_MAX: usize = 200 << 20;

pub(super) static SPARES: Mutex<Spares<MmapMut>> = Mutex::new(Spares::new(SPARE_BYTES_MAX));

/// Memory that starts on a huge page, and may hold the bytes of an earlier use.
pub struct AlignedBuffer {
    /// `None` only while it is dropped.
    memory: Option<MmapMut>,
    start: usize,
    len: usize,
}

impl AlignedBuffer {
    /// A buffer of `len` bytes with arbitrary contents.
    ///
    /// # Errors
    /// A lack of memory.
    pub fn to_overwrite(len: usize) -> io::Result<Self> {
        let size = size_for(len.max(IN_PLACE_BYTES_MIN));
        // Leaves room to align. What is never touched takes no memory.
        let mapped = size + HUGE_PAGE_BYTES;
        let spare = SPARES.lock().take(mapped);
        let is_new = spare.is_none();
        let memory = spare.map_or_else(|| MmapMut::map_anon(mapped), Ok)?;
        let start = memory.as_ptr().addr().wrapping_neg() % HUGE_PAGE_BYTES;
        // A chunk's tags make it a little longer than its huge pages. They must not take a whole one.
        let huge = size - size % HUGE_PAGE_BYTES;
        if is_new && let Err(error) = ringfort_os::use_huge_pages(&memory, start, huge) {
            tracing::debug!(%error, "cannot use huge pages");
        }
        Ok(Self {
            memory: Some(memory),
            start,
            len,
        })
    }
}

impl Drop for AlignedBuffer {
    fn drop(&mut self) {
        let surplus = self.memory.take().map(|memory| SPARES.lock().put(memory));
        // Freed without the lock.
        drop(surplus);
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.memory {
            Some(memory) => &memory[self.start..][..self.len],
            None => &[],
        }
    }
}

impl DerefMut for AlignedBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.memory {
            Some(memory) => &mut memory[self.start..][..self.len],
            None => &mut [],
        }
    }
}

impl AsRef<[u8]> for AlignedBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_aligned_and_is_not_reused_while_it_lives() {
        for len in [0, 1, HUGE_PAGE_BYTES + 512, 3 * HUGE_PAGE_BYTES - 1] {
            let mut first = AlignedBuffer::to_overwrite(len).unwrap();
            assert_eq!(first.as_ptr().addr() % HUGE_PAGE_BYTES, 0);
            first.fill(1);
            AlignedBuffer::to_overwrite(len).unwrap().fill(2);
            assert!(*first == vec![1; len], "{len}");
        }
    }
}
