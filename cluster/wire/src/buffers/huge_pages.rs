//! Memory for `O_DIRECT`, in huge pages where the kernel has them.
//!
//! A device takes only a few hundred pieces of memory per request. In ordinary pages a chunk is a thousand pieces, each of which
//! has to be pinned; in huge pages it is two.

use memmap2::MmapMut;
use std::ops::Range;

/// The size of a huge page.
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Memory that starts on a huge page.
pub(super) struct HugePages {
    mapping: MmapMut,
    used: Range<usize>,
}

impl HugePages {
    /// Maps `size` bytes. Returns `None` if the system refuses.
    pub(super) fn new(size: usize) -> Option<Self> {
        // Leaves room to align. What is never touched takes no memory.
        let mapping = MmapMut::map_anon(size + HUGE_PAGE_BYTES)
            .inspect_err(|error| tracing::debug!(%error, "cannot map a buffer"))
            .ok()?;
        let start = mapping.as_ptr().addr().wrapping_neg() % HUGE_PAGE_BYTES;
        // A chunk's tags make it a little longer than its huge pages. They must not take a whole one.
        let huge = size - size % HUGE_PAGE_BYTES;
        if let Err(error) = ringfort_os::use_huge_pages(&mapping, start, huge) {
            tracing::debug!(%error, "cannot use huge pages");
        }
        let used = start..start + size;
        Some(Self { mapping, used })
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.mapping[self.used.clone()]
    }

    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.mapping[self.used.clone()]
    }
}
