//! Keeps bulk uploads out of the page cache. This module does no I/O.
//!
//! Caching a new chunk costs more CPU time than writing it, and evicts data that is in use. So caching is worthwhile only if
//! clients soon read what they write. Reads of older data say nothing about that.

use ringfort_engine::CachePolicy;
use ringfort_types::id::ChunkId;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// How many bytes of large new chunks may wait in the page cache for their first read. Further ones bypass the cache.
const UNREAD_BYTES_MAX: u64 = 128 << 20;
/// After this long, an unread chunk stops counting, so that the disk notices when clients begin to read what they write.
const UNREAD_FOR: Duration = Duration::from_secs(60);
/// The size from which a new chunk counts as large, and may have to bypass the page cache.
///
/// Smaller chunks are exempt. If such a chunk bypassed the cache and had to be read back from the disk, all later reads of it
/// would cost more.
const LARGE_BYTES: u32 = 1 << 20;

/// Limits how much newly written data enters the page cache without being read. Holds the unread chunks, oldest first.
#[derive(Default)]
pub(super) struct CacheBudget(VecDeque<Unread>);

struct Unread {
    id: ChunkId,
    bytes: u64,
    until: Instant,
}

impl CacheBudget {
    /// Returns the cache policy for writing `bytes` of a chunk, which are all of it or one fragment. That is `Keep`, or `Bypass`
    /// if the whole chunk is large and the budget is used up.
    pub(super) fn admit(
        &mut self,
        id: ChunkId,
        bytes: u32,
        chunk_bytes: u32,
        now: Instant,
    ) -> CachePolicy {
        if chunk_bytes < LARGE_BYTES {
            return CachePolicy::Keep;
        }
        self.0.retain(|it| now < it.until);
        if self.0.iter().map(|it| it.bytes).sum::<u64>() >= UNREAD_BYTES_MAX {
            return CachePolicy::Bypass;
        }
        let (bytes, until) = (bytes.into(), now + UNREAD_FOR);
        self.0.push_back(Unread { id, bytes, until });
        CachePolicy::Keep
    }

    pub(super) fn note_read(&mut self, id: ChunkId) {
        self.0.retain(|it| it.id != id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CachePolicy::{Bypass, Keep};

    #[test]
    fn large_chunks_bypass_the_cache_until_new_ones_are_read_or_forgotten() {
        let (mut budget, half, now) = (CacheBudget::default(), 64 << 20, Instant::now());
        let id = |number| ChunkId([number; 16]);
        let admit = |budget: &mut CacheBudget, numbers: [u8; 3], now| {
            numbers.map(|number| budget.admit(id(number), half, half, now))
        };
        assert_eq!(admit(&mut budget, [1, 2, 3], now), [Keep, Keep, Bypass]);
        assert_eq!(
            budget.admit(id(4), LARGE_BYTES / 4, LARGE_BYTES - 1, now),
            Keep
        );
        assert_eq!(
            budget.admit(id(4), LARGE_BYTES / 4, LARGE_BYTES, now),
            Bypass
        );
        budget.note_read(id(3));
        budget.note_read(id(1));
        assert_eq!(admit(&mut budget, [5, 6, 7], now), [Keep, Bypass, Bypass]);
        assert_eq!(
            admit(&mut budget, [5, 6, 7], now + UNREAD_FOR),
            [Keep, Keep, Bypass]
        );
    }
}
