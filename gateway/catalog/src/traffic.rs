//! Counts this process's S3 requests by bucket.
//!
//! Only a bucket that exists gets counters, so a stranger cannot add any. They live in a cache, which bounds their memory and
//! forgets those of deleted buckets. Counting takes read locks on two shards of caches, and allocates nothing.

use crate::{Bucket, Catalog};
use ringfort_s3::names::BucketName;
use ringfort_types::id::BucketId;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// How many buckets have metrics.
pub const BUCKETS_MEASURED_MAX: usize = 10_000;

/// A bucket's requests since this process started.
#[derive(Default)]
pub struct BucketTraffic {
    /// Tells the bucket from an earlier one of its name.
    id: Option<BucketId>,
    /// All requests.
    pub requests: AtomicU64,
    /// Those with a status of 4xx.
    pub client_errors: AtomicU64,
    /// Those with a status of 5xx.
    pub server_errors: AtomicU64,
    /// Bytes of request bodies.
    pub received_bytes: AtomicU64,
    /// Bytes of response bodies.
    pub sent_bytes: AtomicU64,
}

impl Catalog {
    /// Counts a finished request that named this bucket, or one of its snapshots.
    pub fn count_request(&self, name: &BucketName, status: u16, received: u64, sent: u64) {
        // A change of settings takes a bucket out of the cache, but its counters stay.
        let traffic = self.remembered_behind(name).map(|it| self.traffic_of(&it));
        let Some(traffic) = traffic.or_else(|| self.traffic.get(name)) else {
            return;
        };
        let is_in = |class| u64::from(status / 100 == class);
        traffic.client_errors.fetch_add(is_in(4), Relaxed);
        traffic.server_errors.fetch_add(is_in(5), Relaxed);
        traffic.requests.fetch_add(1, Relaxed);
        traffic.received_bytes.fetch_add(received, Relaxed);
        traffic.sent_bytes.fetch_add(sent, Relaxed);
    }

    /// The bucket's counters. They start at zero on first use.
    pub fn traffic_of(&self, bucket: &Bucket) -> Arc<BucketTraffic> {
        let id = Some(bucket.reference.id);
        if let Some(known) = self.traffic.get(&bucket.name).filter(|it| it.id == id) {
            return known;
        }
        self.traffic.remove_if(&bucket.name, |it| it.id != id);
        let Ok(traffic) = self.traffic.get_or_insert_with(&bucket.name, || {
            let zero = BucketTraffic::default();
            Ok::<_, Infallible>(Arc::new(BucketTraffic { id, ..zero }))
        });
        traffic
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]

    use super::*;
    use crate::Sharing;
    use crate::testing::OneNode;
    use ringfort_s3::ownership::ObjectOwnership;

    #[tokio::test(start_paused = true)]
    async fn only_a_bucket_that_exists_is_counted_and_its_successor_starts_at_zero() {
        let (node, name) = (OneNode::default(), BucketName::parse("site").unwrap());
        let catalog = node.catalog();
        let sharing = Sharing::new(ObjectOwnership::default(), "root");
        catalog.count_request(&name, 404, 0, 9);
        assert!(catalog.traffic.is_empty());

        for _ in 0..2 {
            let created = catalog.create_sharded_bucket(&name, "root", None, &sharing);
            created.await.unwrap();
            let bucket = catalog.require_bucket("site").await.unwrap();
            catalog.count_request(&name, 200, 5, 0);
            catalog.count_request(&name, 403, 0, 7);
            catalog.forget_bucket(&name);
            catalog.count_request(&name, 503, 1, 1);

            let it = catalog.traffic_of(&bucket);
            let requests = [&it.requests, &it.client_errors, &it.server_errors];
            assert_eq!(requests.map(|it| it.load(Relaxed)), [3, 1, 1]);
            let bytes = [&it.received_bytes, &it.sent_bytes];
            assert_eq!(bytes.map(|it| it.load(Relaxed)), [6, 8]);
            catalog.delete_bucket(&bucket).await.unwrap();
        }
    }
}
