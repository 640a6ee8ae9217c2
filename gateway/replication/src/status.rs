//! What replication says about links and queued keys.

use crate::record::{LINKS, LinkIncarnation, LinkName, LinkRecord, rules_digest};
use crate::run::PAUSED;
use crate::{ReplicationError, Replicator};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_admin_api::replication::{LinkInfo, LinkState, ParkedKeyInfo, ParkedPage};
use ringfort_catalog::Bucket;
use ringfort_s3::replication::ReplicationDestination;
use ringfort_wire::task::boxed;
use std::sync::Arc;

const READS_AT_ONCE: usize = 16;
const QUEUED_KEYS_PER_PAGE: usize = 100;

/// A link that a bucket's rules name.
pub(crate) struct SurveyedLink {
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) record: LinkRecord,
    pub(crate) info: LinkInfo,
}

impl Replicator {
    /// All links, by bucket.
    #[boxed]
    pub async fn links(&self) -> Result<Vec<LinkInfo>, ReplicationError> {
        let names = self.catalog.replication_records(LINKS).await?;
        let names = names.iter().filter_map(|it| LinkName::parse(it));
        let surveys = names.map(|name| async move { self.survey(&name).await }.boxed());
        let surveys: Vec<_> = surveys.collect();
        let found = stream::iter(surveys).buffered(READS_AT_ONCE).boxed();
        let found: Vec<Option<SurveyedLink>> = found.try_collect().await?;
        Ok(found.into_iter().flatten().map(|it| it.info).collect())
    }

    /// The links of one bucket.
    #[boxed]
    pub async fn links_of(&self, bucket: &str) -> Result<Vec<LinkInfo>, ReplicationError> {
        let (bucket, mut links) = (self.bucket(bucket).await?, Vec::new());
        let rules = bucket.settings.replication.clone().unwrap_or_default();
        for destination in rules.destinations() {
            let surveyed = self.survey(&LinkName::new(&bucket, destination)).await?;
            links.extend(surveyed.map(|it| it.info));
        }
        Ok(links)
    }

    /// A page of the keys that keep failing on their way to `REMOTE/BUCKET`.
    pub async fn parked_keys(
        &self,
        bucket: &str,
        destination: &str,
        after: Option<&str>,
    ) -> Result<ParkedPage, ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        let destinations = Self::select(&bucket, Some(destination))?;
        let retry_queue = self.retry_queue(&LinkName::new(&bucket, &destinations[0]));
        retry_queue.load().await?;
        let (mut hashes, mut page) = (retry_queue.after(after), ParkedPage::default());
        if hashes.len() > QUEUED_KEYS_PER_PAGE {
            hashes.truncate(QUEUED_KEYS_PER_PAGE);
            page.next = hashes.last().map(|it| it.0.clone());
        }
        for (hash, since_ms) in hashes {
            let key = retry_queue.get(&hash).await?;
            let key = key.filter(|it| it.link_incarnation.bucket == bucket.reference.id);
            page.keys.extend(key.map(|it| ParkedKeyInfo {
                key: it.work.key.as_str().to_owned(),
                since_ms,
                error: it.error,
            }));
        }
        Ok(page)
    }

    /// `None` if no rule names the link.
    pub(crate) async fn survey(
        &self,
        name: &LinkName,
    ) -> Result<Option<SurveyedLink>, ReplicationError> {
        let bucket = self.catalog.bucket_fresh(&name.bucket).await?;
        let link_incarnation = bucket
            .as_ref()
            .and_then(|it| LinkIncarnation::of(it, &name.destination));
        let Some((bucket, link_incarnation)) = bucket.zip(link_incarnation) else {
            return Ok(None);
        };
        // In this order: a run records its queued keys before the feed's time passes them.
        let (delivered_ms, feed_error) = self.feed_status(&bucket, &name.destination).await?;
        let register = name.register();
        let record = self.catalog.replication_record::<LinkRecord>(&register);
        let mut record = record.await?.unwrap_or_default();
        record.enter(link_incarnation, self.era());
        let progress = &record.progress;
        let is_paused = record.is_paused(self.era());
        let is_copied = record.is_copied(rules_digest(&bucket, &name.destination));
        let others_ms = Some(delivered_ms).filter(|_| is_copied && !is_paused);
        let (state, error) = match progress.error.clone().or(feed_error) {
            _ if is_paused => (LinkState::Paused, Some(PAUSED.to_owned())),
            Some(error) => (LinkState::Failing, Some(error)),
            None if is_copied => (LinkState::Following, None),
            None => (LinkState::Copying, None),
        };
        let copy = progress.pass.as_ref().filter(|it| it.is_copy);
        let info = LinkInfo {
            bucket: bucket.name.as_str().to_owned(),
            remote: name.destination.remote.clone(),
            target_bucket: name.destination.bucket.clone(),
            state,
            is_exact: progress.rules.map(|_| progress.incarnation.is_some()),
            arrived_before_ms: others_ms.map(|it| it.min(progress.failing_since_ms.unwrap_or(it))),
            lag_ms: others_ms.map(|it| self.now_ms().saturating_sub(it)),
            copied_keys: copy.map(|it| it.keys),
            parked_keys: progress.failing_keys,
            error,
        };
        Ok(Some(SurveyedLink {
            bucket,
            record,
            info,
        }))
    }

    /// The time before which all changes were sent or queued for a retry, and why the feed is stuck, if it is.
    pub(crate) async fn feed_status(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
    ) -> Result<(u64, Option<String>), ReplicationError> {
        let status = self.objects.feeds().status(bucket).await?;
        let name = destination.subscription();
        let found = status.subscriptions.into_iter().find(|it| it.name == name);
        Ok(found.map_or((0, None), |it| (it.delivered_before_ms, it.last_error)))
    }
}
