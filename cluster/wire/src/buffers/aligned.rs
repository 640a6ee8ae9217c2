//! Buffers for `O_DIRECT`, in huge pages where the kernel has them.
//!
//! A device takes only a few hundred pieces of memory per request. In ordinary pages a chunk is a thousand pieces, each of which
//! has to be pinned; in huge pages it is two.

use super::Spares;
use memmap2::{Advice, MmapMut};
use parking_lot::Mutex;
use std::io;

/// The length of an aligned buffer.
pub const ALIGNED_BYTES: usize = 4 << 20;
const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Leaves room to align. What is never touched takes no memory.
const MAPPED_BYTES: usize = ALIGNED_BYTES + HUGE_PAGE_BYTES;
/// Enough for each of 32 busy disks to keep its buffer. A new one may have to wait until the kernel has compacted memory.
const SPARES_MAX: usize = 32;

pub(super) static SPARES: Mutex<Spares<MmapMut>> =
    Mutex::new(Spares::new(SPARES_MAX * MAPPED_BYTES));

/// Lends `work` a buffer of [`ALIGNED_BYTES`] that starts on a page boundary and has arbitrary contents.
///
/// # Errors
/// Those of `work`, or a lack of memory.
pub fn with_aligned<T>(work: impl FnOnce(&mut [u8]) -> io::Result<T>) -> io::Result<T> {
    let spare = SPARES.lock().take(MAPPED_BYTES);
    let mut memory = spare.map_or_else(map, Ok)?;
    let padding = memory.as_ptr().addr().wrapping_neg() % HUGE_PAGE_BYTES;
    let done = work(&mut memory[padding..][..ALIGNED_BYTES]);
    let surplus = SPARES.lock().put(memory);
    drop(surplus);
    done
}

fn map() -> io::Result<MmapMut> {
    let memory = MmapMut::map_anon(MAPPED_BYTES)?;
    if let Err(error) = memory.advise(Advice::HugePage) {
        tracing::debug!(%error, "cannot use huge pages");
    }
    Ok(memory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_aligned_and_is_reused_only_after_its_work() {
        let outer = |first: &mut [u8]| {
            assert_eq!(first.as_ptr().addr() % HUGE_PAGE_BYTES, 0);
            first[ALIGNED_BYTES - 1] = 1;
            with_aligned(|second| Ok(std::mem::replace(&mut second[ALIGNED_BYTES - 1], 2)))
        };
        assert_eq!(with_aligned(outer).unwrap(), 0);
        assert_eq!(with_aligned(|it| Ok(it[ALIGNED_BYTES - 1])).unwrap(), 1);
    }
}
