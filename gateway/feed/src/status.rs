//! How far a feed and its subscriptions have got.

use crate::Feeds;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ringfort_catalog::{Bucket, CatalogError, FeedLog, LogPosition, Progress, Subscription};
use ringfort_coordinator::FeedSurvey;
use ringfort_jobs::Lease;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How old a survey may be for a status.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(1);
/// How far the clock that has dated a subscription may be ahead.
const SKEW_MS: u64 = 1_000;

/// How long a process without the job looks for subscriptions that are behind, and at how many feeds at once.
const SEARCH_FOR: Duration = Duration::from_secs(2);
const SEARCHED_AT_ONCE: usize = 32;

/// The state of one bucket's feed. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedStatus {
    /// Every change that was acknowledged before this time is in the log. `None` while a shard has no majority.
    pub published_before_ms: Option<u64>,
    /// How many batches the log holds.
    pub batches: u64,
    /// Its subscriptions.
    pub subscriptions: Vec<SubscriptionStatus>,
}

/// The state of one subscription. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionStatus {
    /// The bucket's name.
    pub bucket: String,
    /// The subscription's name.
    pub name: String,
    /// Every change that was acknowledged before this time, and after the subscription began, has been delivered or was in a gap.
    pub delivered_before_ms: u64,
    /// How long ago that was, in milliseconds; 0 if it has delivered the whole log.
    pub lag_ms: u64,
    /// How many batches wait for it. [`Feeds::find_behind`] only tells whether any does.
    pub backlog_batches: u64,
    /// Why the last try failed. The next success clears it.
    pub last_error: Option<String>,
    /// How often it went on although events may have been missing.
    pub gaps: u64,
    /// When it did so last.
    pub last_gap_ms: Option<u64>,
}

impl Feeds {
    /// Reads the state of a bucket's feed.
    ///
    /// # Errors
    /// If its log cannot be read.
    #[boxed]
    pub async fn status(&self, bucket: &Bucket) -> Result<FeedStatus, CatalogError> {
        // The survey comes first: whatever it did not find was in the log before the log is read.
        let survey = self.recent_survey().await;
        let published_before_ms = survey.and_then(|it| it.published_before_ms(bucket.reference));
        let log = self.catalog().feed_log(bucket.reference.id);
        let (first, end) = (log.first().await?, log.end(0).await?);
        let mut subscriptions = Vec::new();
        for subscription in &bucket.feed.subscriptions {
            let stored = log.progress(&subscription.name).await?;
            let progress = progress_of(subscription, stored.get());
            let mut status = self
                .look_ahead(&log, bucket, &subscription.name, &progress)
                .await?;
            if status.backlog_batches == 0 {
                status.delivered_before_ms = status
                    .delivered_before_ms
                    .max(published_before_ms.unwrap_or(0));
            } else if progress.next.era == end.era {
                status.backlog_batches = end.batch.saturating_sub(progress.next.batch).max(1);
            }
            subscriptions.push(status);
        }
        Ok(FeedStatus {
            published_before_ms,
            batches: end.batch.saturating_sub(first),
            subscriptions,
        })
    }

    /// The subscriptions of all buckets that have not delivered their whole log, as [`Feeds::run`] last saw them. Reads nothing.
    pub(crate) fn behind(&self) -> Vec<SubscriptionStatus> {
        let now_ms = self.now_ms();
        let behind = self.shared.behind.lock();
        let aged = behind.values().map(|status| SubscriptionStatus {
            lag_ms: now_ms.saturating_sub(status.delivered_before_ms),
            ..status.clone()
        });
        aged.collect()
    }

    /// The subscriptions of all buckets that have not delivered their whole log. A node that serves no S3 has to read every feed
    /// for this, and leaves out those that it cannot read in time.
    pub async fn find_behind(&self) -> Vec<SubscriptionStatus> {
        if self.shared.has_job.load(Ordering::Relaxed) {
            return self.behind();
        }
        let logs = stream::once(self.catalog().feed_logs().boxed());
        let logs = logs.flat_map(|logs| stream::iter(logs.unwrap_or_default()));
        let found = logs
            .map(|log| self.read_behind(log).boxed())
            .buffer_unordered(SEARCHED_AT_ONCE);
        let found: Vec<_> = found
            .take_until(tokio::time::sleep(SEARCH_FOR))
            .boxed()
            .collect()
            .await;
        found.into_iter().flatten().flatten().collect()
    }

    async fn read_behind(&self, log: BucketId) -> Result<Vec<SubscriptionStatus>, CatalogError> {
        let Some(owner) = self.catalog().feed_owner(log).await? else {
            return Ok(Vec::new());
        };
        let (log, mut behind) = (self.catalog().feed_log(log), Vec::new());
        for subscription in &owner.bucket.feed.subscriptions {
            let progress = progress_of(subscription, log.progress(&subscription.name).await?.get());
            let status = self
                .look_ahead(&log, &owner.bucket, &subscription.name, &progress)
                .await?;
            behind.extend(Some(status).filter(|it| it.backlog_batches > 0));
        }
        Ok(behind)
    }

    /// A subscription's status, by its progress and the batch after it.
    pub(crate) async fn look_ahead(
        &self,
        log: &FeedLog,
        bucket: &Bucket,
        name: &str,
        progress: &Progress,
    ) -> Result<SubscriptionStatus, CatalogError> {
        let mut status = self.status_behind(bucket, name, progress);
        if progress.next.era != log.era() {
            return Ok(status);
        }
        let next = log.read(progress.next.batch).await?;
        if progress.next.batch < log.first().await? {
            return Ok(status);
        }
        if let Some(batch) = next {
            status.delivered_before_ms = status.delivered_before_ms.max(batch.published_before_ms);
            status.lag_ms = self.now_ms().saturating_sub(status.delivered_before_ms);
        } else {
            (status.lag_ms, status.backlog_batches) = (0, 0);
        }
        Ok(status)
    }

    pub(crate) fn status_behind(
        &self,
        bucket: &Bucket,
        name: &str,
        progress: &Progress,
    ) -> SubscriptionStatus {
        SubscriptionStatus {
            bucket: bucket.name.as_str().to_owned(),
            name: name.to_owned(),
            delivered_before_ms: progress.delivered_before_ms,
            lag_ms: self.now_ms().saturating_sub(progress.delivered_before_ms),
            backlog_batches: 1,
            last_error: progress.last_error.clone(),
            gaps: progress.gaps,
            last_gap_ms: progress.last_gap_ms,
        }
    }

    pub(crate) async fn recent_survey(&self) -> Option<Arc<FeedSurvey>> {
        let known = self.shared.survey.lock().clone();
        match known.filter(|(ended, _)| ended.elapsed() < SURVEY_AGE_MAX) {
            Some((_, survey)) => Some(survey),
            None => self
                .catalog()
                .coordinator()
                .survey_feeds(&BTreeMap::new())
                .await
                .map(Arc::new),
        }
    }
}

/// The stored progress, unless that is of an earlier subscription with the same name.
pub(crate) fn progress_of(subscription: &Subscription, stored: Option<&Progress>) -> Progress {
    let LogPosition { era, .. } = subscription.start;
    let own = stored.filter(|it| it.since == subscription.since);
    own.cloned().unwrap_or_else(|| Progress {
        since: subscription.since,
        next: subscription.start,
        accepted_era: era,
        delivered_before_ms: subscription.began_ms.saturating_sub(SKEW_MS),
        lease: Lease::default(),
        last_error: None,
        failures: 0,
        gaps: 0,
        last_gap_ms: None,
        extensions: Extensions::new(),
    })
}
