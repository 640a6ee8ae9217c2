//! Finds the subscriptions of all feeds, those of removed buckets included, and ends the gaps that an operator accepts.

use crate::status::progress_of;
use crate::{Feeds, SubscriptionStatus};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ringfort_catalog::{CatalogError, FeedOwner, Progress};
use ringfort_coordinator::ReadError;
use ringfort_s3::replication::ReplicationDestination;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const SEARCHED_AT_ONCE: usize = 32;
/// An event that is older than this should have left its outbox.
const PUBLISHING_MS: u64 = 30_000;
/// How often an operator's change may lose the race against a delivery.
pub(crate) const CONFLICTS_MAX: usize = 16;

/// The subscriptions that were read in time.
#[derive(Debug, Default)]
pub struct FoundSubscriptions {
    /// In the order of their logs. Of their backlog, they only tell whether there is one.
    pub subscriptions: Vec<SubscriptionStatus>,
    /// Why some are missing.
    pub error: Option<CatalogError>,
}

/// Replication answers for its own lag, and a copy makes up for its gaps.
pub(crate) fn is_reported(name: &str) -> bool {
    name.split('/').next() != Some(ReplicationDestination::SUBSCRIPTION_KIND)
}

impl Feeds {
    /// Reads all subscriptions but those of replication, for at most `limit`. The feeds that were last seen in trouble come first.
    #[boxed]
    pub async fn search(&self, limit: Duration) -> FoundSubscriptions {
        let mut found = FoundSubscriptions::default();
        let searching = self.search_into(&mut found);
        let searched = timeout_at(Instant::now() + limit, searching).await;
        let too_long = |_| {
            Err(ReadError::NotEnoughReplicas("reading the feeds took too long".to_owned()).into())
        };
        let error = searched.unwrap_or_else(too_long).err();
        found.error = found.error.take().or(error);
        found
    }

    #[boxed]
    async fn search_into(&self, found: &mut FoundSubscriptions) -> Result<(), CatalogError> {
        let mut logs = self.catalog().feed_logs().await?;
        if !logs.is_empty() {
            // All reads then share one survey.
            self.recent_survey().await;
        }
        let mut troubled = self.shared.with_gaps.lock().clone();
        troubled.extend(self.shared.behind.lock().keys().map(|it| it.0));
        logs.sort_by_key(|log| !troubled.contains(log));
        let reads: Vec<_> = logs
            .into_iter()
            .map(|log| self.read_subscriptions(log).boxed())
            .collect();
        let mut reads = stream::iter(reads).buffered(SEARCHED_AT_ONCE).boxed();
        while let Some(read) = reads.next().await {
            match read {
                Ok(subscriptions) => found.subscriptions.extend(subscriptions),
                Err(error) => found.error = Some(error),
            }
        }
        Ok(())
    }

    /// Notes that an operator knows of the gaps in the feeds of all buckets that have had this name. Returns the subscriptions
    /// that had any.
    ///
    /// # Errors
    /// If a feed cannot be read or changed. It is safe to try again.
    #[boxed]
    pub async fn accept_gaps(&self, bucket: &str) -> Result<Vec<String>, CatalogError> {
        let mut accepted = Vec::new();
        for log in self.catalog().feed_logs().await? {
            let owner = self.catalog().feed_owner(log).await?;
            let Some(owner) = owner.filter(|it| it.bucket.name.as_str() == bucket) else {
                continue;
            };
            for subscription in &owner.bucket.feed.subscriptions {
                if is_reported(&subscription.name)
                    && self.accept_gap(log, &subscription.name).await?
                {
                    accepted.push(subscription.name.clone());
                }
            }
            self.shared.with_gaps.lock().remove(&log);
        }
        Ok(accepted)
    }

    async fn accept_gap(&self, log: BucketId, name: &str) -> Result<bool, CatalogError> {
        let log = self.catalog().feed_log(log);
        for _ in 0..CONFLICTS_MAX {
            let mut stored = log.progress(name).await?;
            let Some(progress) = stored.record.as_ref().filter(|it| it.last_gap_ms.is_some())
            else {
                return Ok(false);
            };
            let progress = Progress {
                last_gap_ms: None,
                ..progress.clone()
            };
            if stored.replace(progress).await? {
                return Ok(true);
            }
        }
        Err(CatalogError::Busy)
    }

    async fn read_subscriptions(
        &self,
        log: BucketId,
    ) -> Result<Vec<SubscriptionStatus>, CatalogError> {
        match self.catalog().feed_owner(log).await? {
            Some(owner) => self.subscriptions_of(&owner).await,
            None => Ok(Vec::new()),
        }
    }

    /// Those of a removed bucket count only while they have a backlog or a gap.
    #[boxed]
    pub(crate) async fn subscriptions_of(
        &self,
        owner: &FeedOwner,
    ) -> Result<Vec<SubscriptionStatus>, CatalogError> {
        let (bucket, is_removed) = (&owner.bucket, owner.removed_ms.is_some());
        let (log, mut found) = (self.catalog().feed_log(bucket.reference.id), Vec::new());
        for subscription in bucket
            .feed
            .subscriptions
            .iter()
            .filter(|it| is_reported(&it.name))
        {
            let progress = progress_of(
                subscription,
                log.progress(&subscription.name).await?.record.as_ref(),
            );
            let mut status = self
                .look_ahead(&log, bucket, &subscription.name, &progress)
                .await?;
            if status.backlog_batches == 0 && !is_removed {
                // Events that nobody publishes wait before the log.
                let survey = self.recent_survey().await;
                let published_ms = survey.and_then(|it| it.published_before_ms(bucket.reference));
                let lag_ms = published_ms.map(|it| self.lag_ms(it));
                status.lag_ms = lag_ms.filter(|it| *it > PUBLISHING_MS).unwrap_or(0);
            }
            if !is_removed || status.backlog_batches > 0 || status.last_gap_ms.is_some() {
                found.push(SubscriptionStatus {
                    is_removed,
                    ..status
                });
            }
        }
        Ok(found)
    }
}
