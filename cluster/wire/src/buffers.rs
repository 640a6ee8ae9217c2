//! Large buffers that are reused as they are.
//!
//! Decrypting or reading into a buffer needs initialised memory, and a new buffer costs a pass of zeros and often a page fault
//! for each page. So the process keeps a few used ones, as its allocator keeps free pages.

mod huge_pages;

pub use huge_pages::HUGE_PAGE_BYTES;

use bytes::Bytes;
use huge_pages::HugePages;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// From this size on, a chunk or fragment is collected in huge pages, and a disk can take it from there without a copy. A full
/// chunk's fragments have this size with the code 4+2. For smaller ones, aligning the record would waste too much room.
pub const IN_PLACE_BYTES_MIN: usize = 1 << 20;
/// Shorter buffers are left to the allocator.
const REUSED_FROM_BYTES: usize = 32 << 10;
/// The most memory in spare buffers: enough for each of 32 busy disks to keep one for a chunk. New huge pages may have to wait
/// until the kernel has compacted memory.
const SPARE_BYTES_MAX: usize = 224 << 20;
/// Beyond this much memory in spare buffers, a new buffer replaces spares of other sizes. So reuse raises the process's peak by no
/// more than this.
const EXTRA_BYTES_MAX: usize = 24 << 20;
/// Lets a chunk and its record's head fit the same size of buffer as the chunk alone.
const SLACK_BYTES: usize = 8 << 10;
/// Up to this size, mimalloc may keep buffers of one size together, and free their pages only when all of them are gone.
const SHARED_PAGES_BYTES_MAX: usize = 512 << 10;
const TRIM_EVERY: Duration = Duration::from_secs(2);

static SPARES: Mutex<Spares> = Mutex::new(Spares::new(SPARE_BYTES_MAX, EXTRA_BYTES_MAX));

/// Memory that may hold the bytes of an earlier use. Overwrite every byte that you pass on.
#[derive(Default)]
pub struct Buffer {
    memory: Memory,
    len: usize,
}

enum Memory {
    Heap(Vec<u8>),
    Huge(HugePages),
}

impl Default for Memory {
    fn default() -> Self {
        Self::Heap(Vec::new())
    }
}

impl Memory {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Heap(bytes) => bytes,
            Self::Huge(pages) => pages.bytes(),
        }
    }
}

impl Buffer {
    /// A buffer of `len` bytes with arbitrary contents.
    pub fn to_overwrite(len: usize) -> Self {
        Self::new(len, false)
    }

    /// Like [`Self::to_overwrite`], for bytes on their way to a disk. From [`IN_PLACE_BYTES_MIN`] on, the buffer starts on a huge
    /// page, unless the system refuses that.
    pub fn for_disk(len: usize) -> Self {
        Self::new(len, len >= IN_PLACE_BYTES_MIN)
    }

    fn new(len: usize, is_huge: bool) -> Self {
        if len < REUSED_FROM_BYTES {
            let memory = Memory::Heap(vec![0; len]);
            return Self { memory, len };
        }
        let size = size_for(len);
        let spare = SPARES.lock().take(size, is_huge);
        let memory = spare.unwrap_or_else(|replaced| {
            // Freed without the lock, because that may take a system call.
            drop(replaced);
            let huge = is_huge.then(|| HugePages::new(size)).flatten();
            huge.map_or_else(|| Memory::Heap(vec![0; size]), Memory::Huge)
        });
        Self { memory, len }
    }

    /// Shares the contents. The memory is reused when the last clone is gone.
    pub fn freeze(self) -> Bytes {
        if self.len < REUSED_FROM_BYTES {
            return self.into_unique();
        }
        Bytes::from_owner(self)
    }

    /// Hands the contents to a receiver that will change them. The memory is reused only if it becomes a buffer again.
    pub fn into_unique(mut self) -> Bytes {
        let Memory::Heap(bytes) = &mut self.memory else {
            return Bytes::from_owner(self);
        };
        bytes.truncate(std::mem::take(&mut self.len));
        std::mem::take(bytes).into()
    }
}

/// Copies the bytes, unless they come from [`Buffer::into_unique`] and have no other owner.
impl From<Bytes> for Buffer {
    fn from(bytes: Bytes) -> Self {
        let len = bytes.len();
        if !bytes.is_unique() {
            let mut copy = Self::to_overwrite(len);
            copy.copy_from_slice(&bytes);
            return copy;
        }
        let mut bytes = Vec::from(bytes);
        if len >= REUSED_FROM_BYTES {
            bytes.resize(bytes.capacity(), 0);
        }
        let memory = Memory::Heap(bytes);
        Self { memory, len }
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if self.len >= REUSED_FROM_BYTES {
            let surplus = SPARES.lock().put(std::mem::take(&mut self.memory));
            // Freed without the lock.
            drop(surplus);
        }
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory.bytes()[..self.len]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.memory {
            Memory::Heap(bytes) => &mut bytes[..self.len],
            Memory::Huge(pages) => &mut pages.bytes_mut()[..self.len],
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Fits the limits on spare buffers to the machine. `scale` gets each usual limit.
pub fn scale_spares(scale: impl Fn(usize) -> usize) {
    *SPARES.lock() = Spares::new(scale(SPARE_BYTES_MAX), scale(EXTRA_BYTES_MAX));
}

/// Frees spare buffers that have been unused for a few seconds. Never returns; a process runs it once.
pub async fn free_unused() {
    loop {
        tokio::time::sleep(TRIM_EVERY).await;
        let unused = SPARES.lock().trim();
        // Freed without the lock.
        drop(unused);
    }
}

/// The memory that a buffer of `len` bytes keeps resident while many come and go. Shared pages end up about half empty.
pub fn footprint(len: usize) -> usize {
    if len < REUSED_FROM_BYTES {
        return len;
    }
    match size_for(len) {
        size @ ..=SHARED_PAGES_BYTES_MAX => 2 * size,
        size => size,
    }
}

/// Rounds up, so that similar lengths share buffers. Large ones waste at most a quarter.
fn size_for(len: usize) -> usize {
    let main = len - SLACK_BYTES;
    let step = match main.next_power_of_two() {
        // Each further size would keep partly empty pages of its own.
        power @ ..=SHARED_PAGES_BYTES_MAX => power,
        power => power / 8,
    };
    main.next_multiple_of(step) + SLACK_BYTES
}

/// Unused buffers, oldest first.
struct Spares {
    buffers: VecDeque<Memory>,
    bytes: usize,
    bytes_max: usize,
    extra_bytes_max: usize,
    /// How many of them have not been used since the last trim.
    idle: usize,
}

impl Spares {
    const fn new(bytes_max: usize, extra_bytes_max: usize) -> Self {
        Self {
            buffers: VecDeque::new(),
            bytes: 0,
            bytes_max,
            extra_bytes_max,
            idle: 0,
        }
    }

    /// The newest buffer of a kind: it is the most likely to be in the processor's cache. If there is none, the error holds those
    /// that a new one replaces.
    fn take(&mut self, size: usize, is_huge: bool) -> Result<Memory, Vec<Memory>> {
        let fits =
            |it: &Memory| it.bytes().len() == size && matches!(it, Memory::Huge(_)) == is_huge;
        let found = self.buffers.iter().rposition(fits);
        found.and_then(|at| self.remove(at)).ok_or_else(|| {
            self.shrink_to(self.bytes.saturating_sub(size).max(self.extra_bytes_max))
        })
    }

    /// Keeps a buffer, and returns those that have to make room.
    fn put(&mut self, buffer: Memory) -> Vec<Memory> {
        self.bytes += buffer.bytes().len();
        self.buffers.push_back(buffer);
        self.shrink_to(self.bytes_max)
    }

    fn shrink_to(&mut self, bytes: usize) -> Vec<Memory> {
        std::iter::from_fn(|| (self.bytes > bytes).then(|| self.remove(0))?).collect()
    }

    /// Returns the buffers that have not been used since the last trim.
    fn trim(&mut self) -> Vec<Memory> {
        let unused = (0..self.idle).filter_map(|_| self.remove(0)).collect();
        self.idle = self.buffers.len();
        unused
    }

    fn remove(&mut self, at: usize) -> Option<Memory> {
        let buffer = self.buffers.remove(at)?;
        self.bytes -= buffer.bytes().len();
        self.idle -= usize::from(at < self.idle);
        Some(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn small_sizes_are_few_and_large_ones_waste_at_most_a_quarter() {
        let small = (REUSED_FROM_BYTES..=SHARED_PAGES_BYTES_MAX).step_by(1021);
        assert!(small.clone().all(|len| size_for(len) >= len));
        assert_eq!(small.map(size_for).collect::<HashSet<_>>().len(), 5);
        for len in (SHARED_PAGES_BYTES_MAX..17 << 20).step_by(1021) {
            assert!((len..=len + len / 4).contains(&size_for(len)), "{len}");
        }
        assert_eq!(size_for(4 << 20), size_for((4 << 20) + 4096));
    }

    #[test]
    fn shared_contents_stay_while_other_buffers_come_and_go() {
        for len in [0, 1, REUSED_FROM_BYTES - 1, REUSED_FROM_BYTES, 100_001] {
            let mut buffer = Buffer::to_overwrite(len);
            buffer.fill(1);
            let shared = buffer.freeze().slice(..);
            Buffer::to_overwrite(len).fill(2);
            assert!(shared == vec![1; len], "{len}");
        }
    }

    #[test]
    fn only_bytes_without_another_owner_are_changed_in_place() {
        let mut buffer = Buffer::to_overwrite(100_001);
        buffer.fill(1);
        let (address, bytes) = (buffer.as_ptr(), buffer.into_unique());
        Buffer::from(bytes.clone()).fill(2);
        let buffer = Buffer::from(bytes);
        assert!(*buffer == vec![1; 100_001]);
        assert_eq!(buffer.as_ptr(), address);
        assert_eq!(buffer.memory.bytes().len(), size_for(100_001));
    }

    #[test]
    fn a_buffer_for_a_disk_is_aligned_and_is_not_reused_while_it_lives() {
        for len in [
            IN_PLACE_BYTES_MIN,
            HUGE_PAGE_BYTES + 512,
            3 * HUGE_PAGE_BYTES - 1,
        ] {
            let mut first = Buffer::for_disk(len);
            assert_eq!(first.as_ptr().addr() % HUGE_PAGE_BYTES, 0);
            first.fill(1);
            Buffer::for_disk(len).fill(2);
            assert!(first.into_unique() == vec![1; len], "{len}");
        }
    }

    fn spare(tag: u8, len: usize) -> Memory {
        Memory::Heap(vec![tag; len])
    }

    fn tags(buffers: Vec<Memory>) -> Vec<u8> {
        buffers.iter().map(|it| it.bytes()[0]).collect()
    }

    /// Takes a buffer, and returns its tag or the tags of those that a new one replaces.
    fn take(spares: &mut Spares, size: usize, is_huge: bool) -> Result<u8, Vec<u8>> {
        let taken = spares.take(size, is_huge);
        taken.map(|it| it.bytes()[0]).map_err(tags)
    }

    #[test]
    fn the_newest_spare_is_reused_and_the_oldest_makes_room() {
        let mut spares = Spares::new(20, 20);
        assert!(spares.put(spare(1, 10)).is_empty());
        assert!(spares.put(spare(2, 10)).is_empty());
        assert_eq!(tags(spares.put(spare(3, 10))), [1]);
        assert_eq!(take(&mut spares, 9, false), Err(vec![]));
        assert_eq!(take(&mut spares, 10, true), Err(vec![]));
        assert_eq!(take(&mut spares, 10, false), Ok(3));
    }

    #[test]
    fn new_buffers_replace_spares_of_other_sizes_down_to_the_extra_memory() {
        let mut spares = Spares::new(100, 20);
        (1..=5).for_each(|tag| drop(spares.put(spare(tag, 10))));
        for replaced in [vec![1, 2], vec![3], vec![]] {
            assert_eq!(take(&mut spares, 15, false), Err(replaced));
        }
    }

    #[test]
    fn a_trim_frees_only_what_was_unused_since_the_last() {
        let mut spares = Spares::new(100, 100);
        spares.put(spare(1, 1));
        spares.put(spare(2, 2));
        assert!(spares.trim().is_empty());
        assert_eq!(take(&mut spares, 1, false), Ok(1));
        spares.put(spare(1, 1));
        assert_eq!(tags(spares.trim()), [2]);
        assert_eq!(tags(spares.trim()), [1]);
        assert_eq!(spares.bytes, 0);
    }
}
