//! Large buffers that are reused as they are.
//!
//! Decrypting or reading into a buffer needs initialised memory, and a new buffer costs a pass of zeros and often a page fault
//! for each page. So the process keeps a few used ones, as its allocator keeps free pages.

mod aligned;

pub use aligned::{AlignedBuffer, HUGE_PAGE_BYTES, IN_PLACE_BYTES_MIN};

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// Shorter buffers are left to the allocator.
const REUSED_FROM_BYTES: usize = 32 << 10;
/// The most memory in spare buffers.
const SPARE_BYTES_MAX: usize = 24 << 20;
/// Lets a chunk and its record's head fit the same size of buffer as the chunk alone.
const SLACK_BYTES: usize = 8 << 10;
/// Up to this size, mimalloc may keep buffers of one size together, and free their pages only when all of them are gone.
const SHARED_PAGES_BYTES_MAX: usize = 512 << 10;
const TRIM_EVERY: Duration = Duration::from_secs(2);

static SPARES: Mutex<Spares<Vec<u8>>> = Mutex::new(Spares::new(SPARE_BYTES_MAX));

/// Memory that may hold the bytes of an earlier use. Overwrite every byte that you pass on.
#[derive(Default)]
pub struct Buffer {
    memory: Vec<u8>,
    len: usize,
}

impl Buffer {
    /// A buffer of `len` bytes with arbitrary contents.
    #[must_use]
    pub fn to_overwrite(len: usize) -> Self {
        let memory = if len < REUSED_FROM_BYTES {
            vec![0; len]
        } else {
            let size = size_for(len);
            let spare = SPARES.lock().take(size);
            spare.unwrap_or_else(|| vec![0; size])
        };
        Self { memory, len }
    }

    /// Shares the contents. The memory is reused when the last clone is gone.
    #[must_use]
    pub fn freeze(mut self) -> Bytes {
        if self.len < REUSED_FROM_BYTES {
            return std::mem::take(&mut self.memory).into();
        }
        Bytes::from_owner(self)
    }

    /// Hands the contents to a receiver that will change them. The memory is reused only if it becomes a buffer again.
    #[must_use]
    pub fn into_unique(mut self) -> Bytes {
        self.memory.truncate(std::mem::take(&mut self.len));
        std::mem::take(&mut self.memory).into()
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
        let mut memory = Vec::from(bytes);
        if len >= REUSED_FROM_BYTES {
            memory.resize(memory.capacity(), 0);
        }
        Self { memory, len }
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if self.len >= REUSED_FROM_BYTES {
            let surplus = SPARES.lock().put(std::mem::take(&mut self.memory));
            // Freed without the lock, because that may take a system call.
            drop(surplus);
        }
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[..self.len]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[..self.len]
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Fits the limits on spare buffers to the machine. `scale` gets each usual limit.
pub fn scale_spares(scale: impl Fn(usize) -> usize) {
    SPARES.lock().bytes_max = scale(SPARE_BYTES_MAX);
    aligned::SPARES.lock().bytes_max = scale(aligned::SPARE_BYTES_MAX);
}

/// Frees spare buffers that have been unused for a few seconds. Never returns; a process runs it once.
pub async fn free_unused() {
    loop {
        tokio::time::sleep(TRIM_EVERY).await;
        // Each is freed without its lock.
        let unused = SPARES.lock().trim();
        drop(unused);
        let unused = aligned::SPARES.lock().trim();
        drop(unused);
    }
}

/// The memory that a buffer of `len` bytes keeps resident while many come and go. Shared pages end up about half empty.
#[must_use]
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
struct Spares<T> {
    buffers: VecDeque<T>,
    bytes: usize,
    bytes_max: usize,
    /// How many of them have not been used since the last trim.
    idle: usize,
}

impl<T: Deref<Target = [u8]>> Spares<T> {
    const fn new(bytes_max: usize) -> Self {
        Self {
            buffers: VecDeque::new(),
            bytes: 0,
            bytes_max,
            idle: 0,
        }
    }

    /// The newest buffer of a size: it is the most likely to be in the processor's cache.
    fn take(&mut self, size: usize) -> Option<T> {
        let at = self.buffers.iter().rposition(|it| it.len() == size)?;
        self.remove(at)
    }

    /// Keeps a buffer, and returns those that have to make room.
    fn put(&mut self, buffer: T) -> Vec<T> {
        self.bytes += buffer.len();
        self.buffers.push_back(buffer);
        std::iter::from_fn(|| (self.bytes > self.bytes_max).then(|| self.remove(0))?).collect()
    }

    /// Returns the buffers that have not been used since the last trim.
    fn trim(&mut self) -> Vec<T> {
        let unused = (0..self.idle).filter_map(|_| self.remove(0)).collect();
        self.idle = self.buffers.len();
        unused
    }

    fn remove(&mut self, at: usize) -> Option<T> {
        let buffer = self.buffers.remove(at)?;
        self.bytes -= buffer.len();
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
        assert_eq!(buffer.memory.len(), size_for(100_001));
    }

    #[test]
    fn the_newest_spare_is_reused_and_the_oldest_makes_room() {
        let (mut spares, half) = (Spares::new(SPARE_BYTES_MAX), SPARE_BYTES_MAX / 2);
        assert!(spares.put(vec![1; half]).is_empty());
        assert!(spares.put(vec![2; half]).is_empty());
        assert!(spares.put(vec![3; half]) == [vec![1; half]]);
        assert!(spares.take(half - 1).is_none());
        assert_eq!(spares.take(half).unwrap()[0], 3);
    }

    #[test]
    fn a_trim_frees_only_what_was_unused_since_the_last() {
        let mut spares = Spares::new(SPARE_BYTES_MAX);
        spares.put(vec![1]);
        spares.put(vec![2, 2]);
        assert!(spares.trim().is_empty());
        let used = spares.take(1).unwrap();
        spares.put(used);
        assert_eq!(spares.trim(), [[2, 2]]);
        assert_eq!(spares.trim(), [[1]]);
        assert_eq!(spares.bytes, 0);
    }
}
