//! Decides how many entries a listing requests from each node, so that all nodes together return little more than one page.

use ringfort_wire::message::{ListRequest, ShardClaim};

/// How many entries one round of a listing asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageSize {
    /// The number of entries wanted from all shards together.
    total: usize,
    /// The fewest entries that a request asks for, however few shards it covers.
    each_min: usize,
    pub(super) scan: Scan,
}

/// How a round of a listing deals with [dead rows](super::dead_rows).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scan {
    /// End the page early among many dead rows, because many listings may be meeting them at once.
    Brief,
    /// Fetch a full page of them, in turn with other listings.
    Long,
    /// The same, but ask every disk for all its shards, because some disk omits fewer rows than the others. A disk can skip a range
    /// only when it knows about the rows of all its shards there, and the other disks no longer send those.
    AllDisks,
}

impl PageSize {
    /// Returns the size for a listing's first round, which assumes that the entries are spread evenly over the shards.
    pub(super) const fn new(total: usize) -> Self {
        Self {
            total,
            each_min: 0,
            scan: Scan::Brief,
        }
    }

    /// Returns the page size for another round of requests, when `found` entries have been listed so far.
    ///
    /// Each request now asks for the full number of missing entries, because entries may be spread unevenly. For example, a key's
    /// versions all lie in one shard, and a large folder appears in every shard.
    pub(super) const fn after(self, found: usize) -> Self {
        Self {
            each_min: self.total.saturating_sub(found),
            ..self
        }
    }

    /// Builds the request for the shards in `claims`, with their share of the page as its limit.
    pub(super) fn request(self, list: &ListRequest, claims: &[ShardClaim]) -> ListRequest {
        let limit = self.limit(claims.len(), list.shard_count);
        ListRequest {
            shards: claims.to_vec(),
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
            ..list.clone()
        }
    }

    /// Returns the entry limit for a request that covers `shards` out of `shard_count` shards. The limit is their expected share
    /// of the page, plus three standard deviations.
    fn limit(self, shards: usize, shard_count: u16) -> usize {
        let all = usize::from(shard_count.max(1));
        let mean = self.total.saturating_mul(shards).div_ceil(all);
        let variance = mean.saturating_mul(all.saturating_sub(shards)) / all;
        let likely = mean.saturating_add(3 * variance.isqrt() + 3);
        likely.clamp(self.each_min, self.total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_asks_for_its_share_and_then_for_all_that_is_missing() {
        let size = PageSize::new(1_001);
        assert_eq!([1, 4, 16].map(|it| size.limit(it, 16)), [87, 293, 1_001]);
        assert_eq!(size.after(87).limit(1, 16), 914);
        // Even if only one entry is missing, ask for the shard's usual share of a page. Otherwise a run of rows that the listing
        // does not show, such as deleted keys, would take one request per row.
        assert_eq!(size.after(1_000).limit(1, 16), 87);
        assert_eq!(PageSize::new(2).limit(1, 256), 2);
        assert!(PageSize::new(usize::MAX).limit(1, 1) > 0);
    }
}
