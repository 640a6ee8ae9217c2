//! How far a feed and its subscriptions have got.

use crate::Feeds;
use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{
    Bucket, CatalogError, FeedLog, LogPosition, Progress, StuckEvent, Subscription,
};
use ringfort_coordinator::{FeedSurvey, ReadError};
use ringfort_jobs::Lease;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How old a survey may be for a status.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a survey tells the nodes' time.
const CLOCK_AGE_MAX: Duration = Duration::from_secs(10);
/// How far the clock that has dated a subscription may be ahead.
const SKEW_MS: u64 = 1_000;

/// The state of one bucket's feed. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedStatus {
    /// Every change that was acknowledged before this time is in the log. `None` while a shard has no majority.
    pub published_before_ms: Option<u64>,
    /// The time by the nodes' clocks.
    pub clock_ms: u64,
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
    /// It is 0 if a clock has gone back since, and no such time is known.
    pub delivered_before_ms: u64,
    /// How long ago that was, in milliseconds; 0 if it has delivered the whole log.
    pub lag_ms: u64,
    /// How many batches wait for it. [`Feeds::search`] only tells whether any does.
    pub backlog_batches: u64,
    /// Why the last try failed. The next success clears it.
    pub last_error: Option<String>,
    /// The event at which it failed.
    pub stuck_event: Option<StuckEvent>,
    /// How often it went on although events may have been missing.
    pub gaps: u64,
    /// When it did so last, unless an operator has accepted that.
    pub last_gap_ms: Option<u64>,
    /// The next batch that it delivers.
    pub next: LogPosition,
    /// Whether its bucket was removed. Only [`Feeds::search`] finds those.
    pub is_removed: bool,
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
        let mut cursors = Vec::new();
        for subscription in &bucket.feed.subscriptions {
            let stored = log.progress(&subscription.name).await?;
            cursors.push(progress_of(subscription, stored.record.as_ref()));
        }
        // The log ends at or after every cursor, so an idle one needs no search.
        let of_era = cursors.iter().filter(|it| it.next.era == log.era());
        let known = of_era.map(|it| it.next.batch).max().unwrap_or(0);
        let (first, end) = log.bounds(known).await?;
        let mut subscriptions = Vec::new();
        for (subscription, progress) in bucket.feed.subscriptions.iter().zip(cursors) {
            let name = &subscription.name;
            let mut status = self.status_behind(bucket, name, &progress);
            if progress.next == end {
                (status.lag_ms, status.backlog_batches) = (0, 0);
            } else {
                status = self.look_ahead(&log, bucket, name, &progress).await?;
            }
            if status.backlog_batches == 0 {
                // The stored time may come from a clock that was ahead.
                status.delivered_before_ms =
                    published_before_ms.unwrap_or(status.delivered_before_ms);
            } else if progress.next.era == end.era {
                status.backlog_batches = end.batch.saturating_sub(progress.next.batch).max(1);
            }
            subscriptions.push(status);
        }
        Ok(FeedStatus {
            published_before_ms,
            clock_ms: self.clock_ms(),
            batches: end.batch.saturating_sub(first),
            subscriptions,
        })
    }

    /// Publishes the bucket's outboxes, and returns a position after every change that was acknowledged before the call. No clock
    /// takes part.
    ///
    /// # Errors
    /// If a shard has no majority, or the log cannot be read or written.
    #[boxed]
    pub async fn barrier(&self, bucket: &Bucket) -> Result<LogPosition, CatalogError> {
        let survey = self
            .catalog()
            .coordinator()
            .survey_feeds(&BTreeMap::new())
            .await;
        let survey = survey.filter(|it| it.published_before_ms(bucket.reference).is_some());
        let survey = survey.ok_or_else(|| {
            ReadError::NotEnoughReplicas("a shard of the bucket has no majority".to_owned())
        })?;
        let id = bucket.reference.id;
        let disks = survey
            .disks
            .iter()
            .filter(|(_, said)| said.pending.iter().any(|it| it.bucket == id));
        let disks: Vec<_> = disks.map(|(disk, _)| *disk).collect();
        if !disks.is_empty() {
            self.scan_outboxes(id, &disks, u64::MAX).await?;
        }
        Ok(self.catalog().feed_log(id).bounds(0).await?.1)
    }

    /// The subscriptions of all buckets that have not delivered their whole log, as [`Feeds::run`] last saw them. Reads nothing.
    pub(crate) fn behind(&self) -> Vec<SubscriptionStatus> {
        let behind = self.shared.behind.lock();
        let aged = behind.values().map(|status| SubscriptionStatus {
            lag_ms: self.lag_ms(status.delivered_before_ms),
            ..status.clone()
        });
        aged.collect()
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
        let Some(next) = skip_damaged(log.read(progress.next.batch).await)? else {
            return Ok(status);
        };
        if progress.next.batch < log.first().await? {
            return Ok(status);
        }
        if let Some(batch) = next {
            let time_ms = self.later_past(status.delivered_before_ms, batch.published_before_ms);
            // The present may have caught up with a time from a clock that was ahead.
            let waiting = batch.events.iter().map(|it| it.event.time_ms);
            status.delivered_before_ms = waiting.fold(time_ms, u64::min);
            status.lag_ms = self.lag_ms(status.delivered_before_ms);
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
        let delivered_before_ms = self.later_past(progress.delivered_before_ms, 0);
        if progress.last_gap_ms.is_some() {
            self.shared
                .with_gaps
                .lock()
                .insert(bucket.reference.id.feed_log());
        }
        SubscriptionStatus {
            bucket: bucket.name.as_str().to_owned(),
            name: name.to_owned(),
            delivered_before_ms,
            lag_ms: self.lag_ms(delivered_before_ms),
            backlog_batches: 1,
            last_error: progress.last_error.clone(),
            stuck_event: progress.stuck_event().filter(|it| !it.is_skipped),
            gaps: progress.gaps,
            last_gap_ms: progress.last_gap_ms,
            next: progress.next,
            is_removed: false,
        }
    }

    /// The later of two times, or 0. One in the future comes from a clock that was ahead, and does not count.
    pub(crate) fn later_past(&self, one_ms: u64, other_ms: u64) -> u64 {
        let now_ms = self.clock_ms();
        let past = [one_ms, other_ms].into_iter().filter(|it| *it <= now_ms);
        past.max().unwrap_or(0)
    }

    pub(crate) fn lag_ms(&self, delivered_before_ms: u64) -> u64 {
        match delivered_before_ms {
            0 => 0,
            time_ms => self.now_ms().min(self.clock_ms()).saturating_sub(time_ms),
        }
    }

    /// The time by the nodes' clocks, if they were asked lately. This process's own may be wrong.
    pub(crate) fn clock_ms(&self) -> u64 {
        let known = self.shared.survey.lock().clone();
        let known = known.filter(|(ended, _)| ended.elapsed() < CLOCK_AGE_MAX);
        known.map_or_else(
            || self.now_ms(),
            |(ended, survey)| {
                survey.clock_ms() + u64::try_from(ended.elapsed().as_millis()).unwrap_or(0)
            },
        )
    }

    pub(crate) async fn recent_survey(&self) -> Option<Arc<FeedSurvey>> {
        let known = self.shared.survey.lock().clone();
        if let Some((_, survey)) = known.filter(|(ended, _)| ended.elapsed() < SURVEY_AGE_MAX) {
            return Some(survey);
        }
        let coordinator = self.catalog().coordinator();
        let survey = Arc::new(coordinator.survey_feeds(&BTreeMap::new()).await?);
        *self.shared.survey.lock() = Some((Instant::now(), Arc::clone(&survey)));
        Some(survey)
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
