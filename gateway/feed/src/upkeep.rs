//! The slow work on one feed: publishing what was left in outboxes, trimming the log, and ending what is over.

use crate::{Feeds, LEASE};
use ringfort_catalog::{CatalogError, FeedOwner, FeedState};
use ringfort_coordinator::ReadError;
use ringfort_jobs::{Backoff, Interrupted, LeaseHolder, Schedule, SharedJob, Step};
use ringfort_ring::id::DiskId;
use ringfort_types::id::BucketId;
use ringfort_wire::message::ListOutboxesRequest;

/// The most time between two visits, in case another gateway has changed the retention and has died.
const VISIT_EVERY_MS: u64 = 60 * 60 * 1_000;
/// Batches are deleted this share of the retention late, so that one visit finds many.
const SLACK_SHARE: u64 = 16;
/// The least time for which the log of a removed bucket stays. A bucket that is being created looks removed, too.
const REMOVED_KEPT_MS: u64 = 10 * 60 * 1_000;

/// The shared job that applies the retention to each log that is due.
pub(crate) struct RetentionJob(pub(crate) Feeds);

impl SharedJob for RetentionJob {
    type Item = BucketId;

    const REPORTS_PASSES: bool = false;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: None,
            at_once: 2,
            lease: LEASE,
            recheck_after: LEASE.length,
            backoff: Backoff::seconds(5, 20),
        }
    }

    fn describe(&self, log: &BucketId) -> String {
        format!("retention of log {log}")
    }

    async fn changed(&self) {
        self.0.shared.to_trim.filled().await;
    }

    async fn list(&self) -> Result<Vec<BucketId>, Interrupted> {
        Ok(self.0.shared.to_trim.take())
    }

    async fn run(&self, &log: &BucketId, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let due_ms = self.0.apply_retention(log, holder).await?;
        let mut all_due_ms = self.0.shared.trim_due_ms.lock();
        all_due_ms.remove(&log);
        all_due_ms.extend(due_ms.map(|due_ms| (log, due_ms)));
        Ok(Step::Done)
    }
}

impl Feeds {
    /// Publishes the outboxes in which these disks have events from before a time.
    pub(crate) async fn scan_outboxes(
        &self,
        bucket: BucketId,
        disks: &[DiskId],
        before_ms: u64,
    ) -> Result<(), CatalogError> {
        let coordinator = self.catalog().coordinator();
        let (Some(owner), Some(layout)) = (
            self.catalog().feed_owner(bucket.feed_log()).await?,
            coordinator.layout(),
        ) else {
            return Ok(());
        };
        let (publisher, mut result) = (self.publisher(&owner.bucket), Ok(()));
        for (&disk, node) in disks
            .iter()
            .filter_map(|disk| Some((disk, layout.node_of(*disk)?.id)))
            .collect::<Vec<_>>()
        {
            let mut after = None;
            loop {
                let request = ListOutboxesRequest {
                    disk,
                    bucket,
                    after,
                    before_ms,
                };
                let page = match coordinator.ask_node(node, request).await {
                    Ok(page) => page,
                    Err(error) => {
                        result = Err(ReadError::NotEnoughReplicas(error.to_string()).into());
                        break;
                    }
                };
                if !page.keys.is_empty() {
                    result = result.and(publisher.flush(page.keys).await);
                }
                after = page.examined_to;
                if after.is_none() {
                    break;
                }
            }
        }
        result
    }

    /// Does one step, and returns when the next is due, in milliseconds since 1970. `None`: not before the log changes.
    async fn apply_retention(
        &self,
        log: BucketId,
        holder: &LeaseHolder,
    ) -> Result<Option<u64>, Interrupted> {
        let Some(owner) = self.catalog().feed_owner(log).await? else {
            return Ok(None);
        };
        let retention_ms =
            u64::try_from(owner.bucket.feed.retention().as_millis()).unwrap_or(u64::MAX);
        let (current, mut due_ms) = (self.catalog().feed_log(log), None);
        for era in current.eras().await? {
            let next_ms = current
                .in_era(era)
                .trim(retention_ms, self.now_ms(), holder)
                .await?;
            let slack_ms = if next_ms > Some(self.now_ms()) {
                retention_ms / SLACK_SHARE
            } else {
                0
            };
            due_ms = earlier(due_ms, next_ms.map(|it| it.saturating_add(slack_ms)));
        }
        let due_ms = match owner.removed_ms {
            None => earlier(due_ms, self.end_watch(&owner).await?),
            Some(removed_ms) if due_ms.is_none() => self.end_log(&owner, removed_ms).await?,
            Some(_) => due_ms,
        };
        Ok(due_ms.map(|it| it.min(self.now_ms() + VISIT_EVERY_MS)))
    }

    /// Turns off a feed whose last watcher has gone. Returns when to look again.
    async fn end_watch(&self, owner: &FeedOwner) -> Result<Option<u64>, CatalogError> {
        let until_ms = owner.bucket.feed.watched_until_ms;
        if until_ms.is_some_and(|it| it <= self.now_ms()) {
            // This gateway's clock may be ahead.
            let now_ms = self.recent_survey().await.map_or(0, |it| it.clock_ms());
            let end = |feed: &mut FeedState| {
                feed.watched_until_ms.take_if(|it| *it <= now_ms);
            };
            self.catalog().change_feed(&owner.bucket, end).await?;
        }
        Ok(until_ms.map(|it| it.max(self.now_ms() + 1)))
    }

    /// Forgets the empty log of a removed bucket, once its outboxes are empty too. Returns when to look again.
    async fn end_log(
        &self,
        owner: &FeedOwner,
        removed_ms: u64,
    ) -> Result<Option<u64>, CatalogError> {
        let (bucket, end_ms) = (owner.bucket.reference, removed_ms + REMOVED_KEPT_MS);
        let survey = self.recent_survey().await;
        let is_published = survey.and_then(|it| it.published_before_ms(bucket)) > Some(end_ms);
        // The last events may have been published since the log was found empty.
        let (first, end) = self.catalog().feed_log(bucket.id).bounds(0).await?;
        // Its subscriptions' gaps stay on record until an operator accepts them.
        if !is_published || end.batch > first || !self.subscriptions_of(owner).await?.is_empty() {
            return Ok(Some(
                end_ms.max(self.now_ms()) + REMOVED_KEPT_MS / SLACK_SHARE,
            ));
        }
        self.catalog().end_feed(bucket.id.feed_log()).await?;
        Ok(None)
    }
}

fn earlier(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}
