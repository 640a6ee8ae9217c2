//! Keeps a key's events in order when its bucket is removed and created again: the new bucket's wait for the old one's.

use crate::Feeds;
use crate::search::is_reported;
use crate::status::progress_of;
use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{CatalogError, FeedOwner};
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;

impl Feeds {
    /// Whether an earlier bucket with the same name has events left for a subscription with this name. Only buckets of the same
    /// account count, so that no account holds up another.
    #[boxed]
    pub(crate) async fn has_predecessor_behind(
        &self,
        owner: &FeedOwner,
        name: &str,
    ) -> Result<bool, CatalogError> {
        if !is_reported(name) {
            return Ok(false);
        }
        let age = |it: &FeedOwner| (it.removed_ms.unwrap_or(u64::MAX), it.bucket.reference.id);
        for log in self.logs_that_may_share_a_name(owner).await? {
            let Some(other) = skip_damaged(self.catalog().feed_owner(log).await)?.flatten() else {
                continue;
            };
            let bucket = &other.bucket;
            let known = Some(bucket.name.clone());
            self.shared.bucket_names.lock().insert(log, known);
            let is_predecessor = bucket.name == owner.bucket.name
                && bucket.owner == owner.bucket.owner
                && age(&other) < age(owner);
            if let Some(subscription) = bucket.feed.subscription(name).filter(|_| is_predecessor) {
                // Its last events may still be in outboxes.
                let end = self.barrier(bucket).await?;
                let stored = self.catalog().feed_log(log).progress(name).await?;
                if progress_of(subscription, stored.record.as_ref()).next < end {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// A log's bucket never changes its name, so each process reads most of them only once.
    async fn logs_that_may_share_a_name(
        &self,
        owner: &FeedOwner,
    ) -> Result<Vec<BucketId>, CatalogError> {
        let logs = self.catalog().feed_logs().await?;
        let mut names = self.shared.bucket_names.lock();
        let current: BTreeMap<_, _> = (logs.into_iter())
            .map(|log| (log, names.remove(&log).flatten()))
            .collect();
        *names = current;
        let own = owner.bucket.reference.id.feed_log();
        let others = names.iter().filter(|(log, name)| {
            **log != own && name.as_ref().is_none_or(|it| *it == owner.bucket.name)
        });
        Ok(others.map(|(log, _)| *log).collect())
    }
}
