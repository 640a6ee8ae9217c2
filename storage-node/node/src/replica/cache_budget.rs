//! Keeps bulk uploads out of the page cache. This module does no I/O.
//!
//! Caching a new chunk costs more CPU time than writing it, and evicts data that is in use. So caching is worthwhile only if
//! clients read what they write.

use ringfort_engine::CachePolicy;
use std::sync::atomic::{AtomicU64, Ordering};

/// How many bytes of large new chunks may enter the page cache between two chunk reads. Beyond this limit, large chunks bypass
/// the cache until any chunk on the disk is read.
const UNREAD_BYTES_MAX: u64 = 128 << 20;
/// The size from which a new chunk counts as large, and may have to bypass the page cache.
///
/// Smaller chunks are exempt. If such a chunk bypassed the cache and had to be read back from the disk, all later reads of it
/// would cost more.
const LARGE_BYTES: u32 = 2 << 20;

/// Limits how much newly written data enters the page cache while nothing is being read.
///
/// The counter is in bytes. Each request to cache a large chunk adds the chunk's size. Reading any chunk resets the counter to
/// zero.
#[derive(Default)]
pub(super) struct CacheBudget(AtomicU64);

impl CacheBudget {
    /// Returns the cache policy for writing `bytes` of a chunk, which are all of it or one fragment. That is `wanted`, or
    /// `Bypass` if the whole chunk is large and the budget is used up.
    pub(super) fn admit(&self, wanted: CachePolicy, bytes: u32, chunk_bytes: u32) -> CachePolicy {
        if wanted == CachePolicy::Keep
            && chunk_bytes >= LARGE_BYTES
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
        let admit = |wanted| budget.admit(wanted, half, half);
        assert_eq!([Bypass, Keep, Keep].map(admit), [Bypass, Keep, Keep]);
        assert_eq!([Keep, Keep].map(admit), [Bypass, Bypass]);
        assert_eq!(budget.admit(Keep, LARGE_BYTES / 4, LARGE_BYTES - 1), Keep);
        assert_eq!(budget.admit(Keep, LARGE_BYTES / 4, LARGE_BYTES), Bypass);
        budget.note_read();
        assert_eq!([Keep, Bypass].map(admit), [Keep, Bypass]);
    }
}
