//! Whether a bucket has a change feed, and who subscribes to it (docs/internals/design/feed.md).
//!
//! The state is part of the bucket's record, so it changes together with the settings that need it. A bucket that ever had a feed
//! also has a register `feed/<id of its log>`, which leads from the log to the bucket and outlives the bucket.

use crate::bucket_register::raising;
use crate::buckets::to_bucket;
use crate::model::feed::{FeedState, Subscription, WATCH_MS};
use crate::record::{BucketPhase, BucketRecord, Record, RecordError, read_extension, records};
use crate::registers::Update;
use crate::subscriptions::subscriptions;
use crate::{Bucket, Catalog, CatalogError};
use ringfort_s3::names::BucketName;
use ringfort_types::catalog::FEED_PREFIX;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const FEED: Extension<FeedState> = Extension::new(ExtensionTag::BUCKET_FEED);

impl Bucket {
    /// Whether its changes add events. Those of an import do not.
    pub fn has_feed(&self) -> bool {
        self.feed.since.is_some() && !self.is_closed()
    }
}

/// The bucket that a log belongs to.
#[derive(Clone, Debug)]
pub struct FeedOwner {
    /// The bucket, or its last state.
    pub bucket: Arc<Bucket>,
    /// When it was removed, in milliseconds since 1970.
    pub removed_ms: Option<u64>,
}

/// A bucket as it was when its feed was turned on, or when it was removed. It begins with the bucket's id, which keeps garbage
/// collection from the bucket's outboxes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FeedRecord {
    bucket: BucketRecord,
    written_ms: u64,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("feed-state", types: [FeedRecord], extensions: [FEED]);

records!(FeedRecord);

fn register_name(log: BucketId) -> String {
    format!("{FEED_PREFIX}{log}")
}

impl BucketRecord {
    pub(super) fn feed(&self) -> Result<FeedState, RecordError> {
        read_extension(&self.extensions, FEED, "its feed").map(Option::unwrap_or_default)
    }

    fn with_feed(mut self, feed: &FeedState) -> Self {
        // Once set, the extension is never removed: it tells the removal of the bucket that a feed log may exist.
        if *feed != FeedState::default() || self.had_feed() {
            self.extensions.set(FEED, Some(feed));
        }
        self
    }

    pub(super) fn had_feed(&self) -> bool {
        self.extensions.bytes(ExtensionTag::BUCKET_FEED).is_some()
    }

    /// The record for another bucket with the same settings, whose feed starts afresh.
    pub(super) fn with_new_feed(self) -> Self {
        let feed = FeedState {
            watched_until_ms: None,
            since: None,
            subscriptions: Vec::new(),
            ..self.feed().unwrap_or_default()
        };
        self.with_feed(&feed)
    }
}

impl Catalog {
    /// Changes what is asked of a bucket's feed. `since` and `subscriptions` follow from that.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    pub async fn change_feed(
        &self,
        bucket: &Bucket,
        change: impl Fn(&mut FeedState) + Sync,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            let before = record
                .feed()
                .map_err(|why| CatalogError::Invalid(why.to_string()))?;
            let mut feed = before.clone();
            change(&mut feed);
            Ok((feed != before).then(|| record.clone().with_feed(&feed)))
        })
        .await
    }

    /// Keeps the feed on for a watcher, for some minutes. Returns whether the bucket may have changed.
    ///
    /// # Errors
    /// As [`Catalog::change_feed`].
    #[boxed]
    pub async fn watch_feed(&self, bucket: &Bucket) -> Result<bool, CatalogError> {
        let now_ms = self.coordinator.environment().now_ms();
        if !bucket.feed.needs_watch(now_ms) {
            return Ok(false);
        }
        let renew = |feed: &mut FeedState| {
            if feed.needs_watch(now_ms) {
                feed.watched_until_ms = Some(now_ms + WATCH_MS);
            }
        };
        self.change_feed(bucket, renew).await.map(|()| true)
    }

    /// The ids of all logs.
    ///
    /// # Errors
    /// If they cannot be listed.
    #[boxed]
    pub async fn feed_logs(&self) -> Result<Vec<BucketId>, CatalogError> {
        let names = self.registers.all_names(FEED_PREFIX).await?;
        let ids = names
            .iter()
            .filter_map(|it| BucketId::parse(it.strip_prefix(FEED_PREFIX)?));
        Ok(ids.collect())
    }

    /// The bucket of a log, read fresh. `None` once the log has ended.
    ///
    /// # Errors
    /// As [`Catalog::bucket`].
    #[boxed]
    pub async fn feed_owner(&self, log: BucketId) -> Result<Option<FeedOwner>, CatalogError> {
        let register = register_name(log);
        let Some(first) = self.registers.read::<FeedRecord>(&register).await?.record else {
            return Ok(None);
        };
        let name = BucketName::parse(&first.bucket.name)
            .map_err(|why| CatalogError::Invalid(why.message.into_owned()))?;
        if let Some(bucket) = self.bucket_with_id(name.as_str(), first.bucket.id).await? {
            return Ok(Some(FeedOwner {
                bucket,
                removed_ms: None,
            }));
        }
        // The removal may have written it since.
        let last = self.registers.read::<FeedRecord>(&register).await?.record;
        let owner = last.map(|last| {
            Ok(FeedOwner {
                bucket: Arc::new(to_bucket(&name, &last.bucket)?),
                removed_ms: Some(last.written_ms),
            })
        });
        owner.transpose()
    }

    /// Forgets the log of a removed bucket. It must be empty, and so must the bucket's outboxes.
    ///
    /// # Errors
    /// If a register cannot be removed. It is safe to try again.
    #[boxed]
    pub async fn end_feed(&self, log: BucketId) -> Result<(), CatalogError> {
        self.feed_log(log).remove_bookkeeping().await?;
        self.registers.remove(&register_name(log)).await.map(drop)
    }

    /// Turns the feed on or off, and starts or ends subscriptions, as a record that is about to be written asks for.
    #[boxed]
    pub(super) async fn follow_settings(
        &self,
        name: &BucketName,
        mut record: BucketRecord,
        is_new: bool,
    ) -> Result<BucketRecord, CatalogError> {
        let bucket = to_bucket(name, &record)?;
        let (mut feed, mut wanted) = (bucket.feed.clone(), subscriptions(&bucket));
        wanted.sort_unstable();
        wanted.dedup();
        if wanted.is_empty() && !record.had_feed() {
            return Ok(record);
        }
        let is_needed = feed.is_enabled || feed.watched_until_ms.is_some() || !wanted.is_empty();
        let had = feed.subscriptions.iter().map(|it| &it.name);
        if is_needed == feed.since.is_some() && had.eq(&wanted) {
            return Ok(record);
        }
        if !is_new && record.phase == BucketPhase::Live {
            record = raising(&record);
        }
        feed.since = is_needed.then(|| feed.since.unwrap_or(record.generation));
        feed.subscriptions.retain(|it| wanted.contains(&it.name));
        wanted.retain(|name| feed.subscription(name).is_none());
        if !wanted.is_empty() {
            // Read before any change can be checked against the new generation.
            let (_, start) = self.feed_log(record.id).bounds(0).await?;
            let began_ms = self.nodes_now_ms().await;
            feed.subscriptions
                .extend(wanted.into_iter().map(|name| Subscription {
                    name,
                    since: record.generation,
                    start,
                    began_ms,
                }));
            feed.subscriptions
                .sort_by(|one, other| one.name.cmp(&other.name));
        }
        let record = record.with_feed(&feed);
        self.register_feed(&record).await?;
        Ok(record)
    }

    /// Watermarks are compared with these times, so one gateway's clock must not set them.
    pub async fn nodes_now_ms(&self) -> u64 {
        let survey = self.coordinator.survey_feeds(&BTreeMap::new()).await;
        survey.map_or(0, |it| it.clock_ms())
    }

    /// Copies a bucket's record to the register of its feed, unless that has a later one.
    pub(super) async fn register_feed(&self, bucket: &BucketRecord) -> Result<(), CatalogError> {
        let register = register_name(bucket.id.feed_log());
        let record = FeedRecord {
            bucket: bucket.clone(),
            written_ms: self.nodes_now_ms().await,
            extensions: Extensions::new(),
        };
        // A change that has lost the race against the removal has the same generation.
        let rank = |it: &BucketRecord| (it.generation, it.phase == BucketPhase::Deleting);
        let advance = |found: Option<FeedRecord>| match found {
            Some(stored) if rank(&stored.bucket) >= rank(bucket) => Ok(Update::Keep(())),
            _ => Ok(Update::Set(record.clone(), ())),
        };
        self.registers.update(&register, advance).await
    }
}
