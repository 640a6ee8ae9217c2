//! Keeps a bulk upload out of the page cache. No I/O.
//!
//! Caching a new chunk costs more CPU time than writing it, and evicts data in use. That pays only if clients read what they write.

use ringfort_engine::CachePolicy;
use std::sync::atomic::{AtomicU64, Ordering};

/// The budget for caching large new chunks, in bytes. Once it is used up, further ones bypass the page cache. Reading any chunk
/// from the disk resets it.
const UNREAD_BYTES_MAX: u64 = 128 << 20;
/// New chunks below this size may always enter the page cache. If a small chunk were first loaded into the cache by a read
/// instead, every later read of it would cost more.
const LARGE_BYTES: u32 = 2 << 20;

/// Limits how much newly written data enters the page cache while nothing is being read. Holds the total size of the large chunks
/// that writers have asked to cache since the last read of a chunk.
#[derive(Default)]
pub(super) struct CacheBudget(AtomicU64);

impl CacheBudget {
    /// Returns the cache policy for writing a chunk: `wanted`, or `Bypass` if the chunk is large and the budget is used up.
    pub(super) fn admit(&self, wanted: CachePolicy, bytes: u32) -> CachePolicy {
        if wanted == CachePolicy::Keep
            && bytes >= LARGE_BYTES
            && self.0.fetch_add(bytes.into(), Ordering::Relaxed) >= UNREAD_BYTES_MAX
        {
            return CachePolicy::Bypass;
        }
        wanted
    }

    pub(super) fn note_read(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CachePolicy::{Bypass, Keep};

    #[test]
    fn large_chunks_bypass_the_cache_from_the_limit_until_the_next_read() {
        let (budget, half) = (CacheBudget::default(), 64 << 20);
        let admit = |wanted| budget.admit(wanted, half);
        assert_eq!([Bypass, Keep, Keep].map(admit), [Bypass, Keep, Keep]);
        assert_eq!([Keep, Keep].map(admit), [Bypass, Bypass]);
        assert_eq!(budget.admit(Keep, LARGE_BYTES - 1), Keep);
        budget.note_read();
        assert_eq!([Keep, Bypass].map(admit), [Keep, Bypass]);
    }
}
