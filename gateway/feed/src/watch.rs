//! Follows a feed for a client, who keeps the cursor.

use crate::publisher::Publisher;
use crate::reader::{LogContents, POLL_EVERY, read_from};
use crate::{Feeds, Gap};
use ringfort_catalog::{Bucket, CatalogError, FeedOwner, LogPosition};
use ringfort_ring::id::{Era, Generation};
use ringfort_s3::names::BucketName;
use ringfort_types::event::KeyEvent;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How often a watch reads its bucket again.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A place between two events of a feed. Its text is opaque to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{bucket}-{}-{}-{}-{skipped}", since.0, next.era.0, next.batch)]
pub struct Cursor {
    bucket: BucketId,
    /// When the feed was turned on.
    since: Generation,
    next: LogPosition,
    /// How many events of that batch are before it.
    skipped: usize,
}

impl Cursor {
    /// The bucket whose feed it belongs to.
    pub fn bucket(self) -> BucketId {
        self.bucket
    }

    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('-');
        let cursor = Self {
            bucket: BucketId::parse(fields.next()?)?,
            since: Generation(fields.next()?.parse().ok()?),
            next: LogPosition {
                era: Era(fields.next()?.parse().ok()?),
                // Leaves room to count on.
                batch: fields.next()?.parse::<i64>().ok()?.try_into().ok()?,
            },
            skipped: fields.next()?.parse().ok()?,
        };
        fields.next().is_none().then_some(cursor)
    }
}

/// Where a watch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the end of the log. If the bucket has no feed, it gets one for as long as it is watched.
    Now,
    /// Like `Now`, but at the oldest event that is kept.
    Oldest,
    /// At a cursor.
    At(Cursor),
}

/// Why a watch cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// Events may be missing.
    #[error("{0}")]
    Gap(#[from] Gap),
    /// Changes have had no events.
    #[error("the feed has been turned off, so later changes have no events")]
    TurnedOff,
    /// All events have been read.
    #[error("the bucket has been removed")]
    Removed,
    /// The cursor is not one of this feed.
    #[error("the cursor does not belong to this bucket's feed")]
    ForeignCursor,
    /// It may work later.
    #[error("{0}")]
    Catalog(#[from] CatalogError),
}

/// A client's place in a feed.
pub struct Watch {
    feeds: Feeds,
    /// Tells of this gateway's own appends.
    publisher: Arc<Publisher>,
    owner: FeedOwner,
    cursor: Cursor,
    checked: Instant,
}

impl Feeds {
    /// Begins to follow a feed. Every change that is acknowledged after this returns will be seen.
    ///
    /// # Errors
    /// `Catalog`, also if there is no such bucket. With a cursor, any other.
    #[boxed]
    pub async fn watch(&self, name: &BucketName, start: Start) -> Result<Watch, WatchError> {
        let (owner, cursor) = match start {
            Start::At(cursor) => (self.owner_of(name, cursor).await?, cursor),
            Start::Now | Start::Oldest => {
                let bucket = self.watched_bucket(name).await?;
                let log = self.catalog().feed_log(bucket.reference.id);
                let batch = match start {
                    Start::Oldest => log.first().await?,
                    _ => log.bounds(0).await?.1.batch,
                };
                let cursor = Cursor {
                    bucket: bucket.reference.id,
                    since: bucket.feed.since.ok_or(WatchError::TurnedOff)?,
                    next: LogPosition {
                        era: log.era(),
                        batch,
                    },
                    skipped: 0,
                };
                (
                    FeedOwner {
                        bucket,
                        removed_ms: None,
                    },
                    cursor,
                )
            }
        };
        let mut watch = Watch {
            feeds: self.clone(),
            publisher: self.publisher(&owner.bucket),
            owner,
            cursor,
            checked: Instant::now(),
        };
        watch.extend_feed().await?;
        Ok(watch)
    }

    async fn watched_bucket(&self, name: &BucketName) -> Result<Arc<Bucket>, CatalogError> {
        let read = async || {
            self.catalog()
                .bucket_fresh(name)
                .await?
                .ok_or(CatalogError::NoSuchBucket)
        };
        let bucket = read().await?;
        if !self.catalog().watch_feed(&bucket).await? {
            return Ok(bucket);
        }
        self.note_settings(&bucket);
        read().await
    }

    async fn owner_of(&self, name: &BucketName, cursor: Cursor) -> Result<FeedOwner, WatchError> {
        let owner = self.catalog().feed_owner(cursor.bucket.feed_log()).await?;
        let owner = owner
            .filter(|it| it.bucket.name == *name)
            .ok_or(WatchError::ForeignCursor)?;
        // A cursor beyond the end would skip everything up to it.
        let log = self.catalog().feed_log(cursor.bucket);
        if let Some(last) = cursor.next.batch.checked_sub(1)
            && cursor.next.era == log.era()
            && !log.holds(last).await?
            && log.first().await? <= last
        {
            return Err(WatchError::ForeignCursor);
        }
        Ok(owner)
    }
}

impl Watch {
    /// The bucket, with settings that are at least as new as those of every event that was returned.
    pub fn bucket(&self) -> &Arc<Bucket> {
        &self.owner.bucket
    }

    /// The place after the events that were returned.
    pub fn cursor(&self) -> Cursor {
        self.cursor
    }

    /// The next events, each with the place after it. Returns none if there were none for `wait`.
    ///
    /// # Errors
    /// After `Catalog` it may be called again.
    pub async fn next(&mut self, wait: Duration) -> Result<Vec<(KeyEvent, Cursor)>, WatchError> {
        let (deadline, mut news) = (Instant::now() + wait, self.publisher.news.subscribe());
        loop {
            let is_complete = self.is_complete().await;
            let events = self.read().await?;
            if is_complete && events.is_empty() {
                return Err(WatchError::Removed);
            }
            if !events.is_empty() || Instant::now() >= deadline {
                return Ok(events);
            }
            let _has_news =
                timeout_at(deadline.min(Instant::now() + POLL_EVERY), news.changed()).await;
        }
    }

    async fn read(&mut self) -> Result<Vec<(KeyEvent, Cursor)>, WatchError> {
        let (log, mut cursor) = (
            self.feeds.catalog().feed_log(self.cursor.bucket),
            self.cursor,
        );
        if cursor.next.era != log.era() {
            return Err(Gap::Recovered.into());
        }
        let batches = match read_from(&log, cursor.next.batch).await? {
            LogContents::Batches(batches) => batches,
            LogContents::Missing { gap, .. } => return Err(gap.into()),
        };
        let mut events = Vec::new();
        for batch in batches {
            let count = batch.events.len();
            for event in batch.events.into_iter().skip(cursor.skipped) {
                cursor.skipped += 1;
                // The place after a batch's last event must not expire with that batch.
                let after = if cursor.skipped == count {
                    cursor.at_next_batch()
                } else {
                    cursor
                };
                events.extend((event.event.generation >= cursor.since).then_some((event, after)));
            }
            cursor = cursor.at_next_batch();
        }
        let known = self.owner.bucket.reference.generation;
        if self.checked.elapsed() >= CHECK_EVERY
            || events.iter().any(|(it, _)| it.event.generation > known)
        {
            let owner = self
                .feeds
                .catalog()
                .feed_owner(cursor.bucket.feed_log())
                .await?;
            (self.owner, self.checked) = (owner.ok_or(WatchError::Removed)?, Instant::now());
            self.extend_feed().await?;
        }
        self.cursor = cursor;
        Ok(events)
    }

    async fn extend_feed(&mut self) -> Result<(), WatchError> {
        if self.owner.bucket.feed.since != Some(self.cursor.since) {
            return Err(WatchError::TurnedOff);
        }
        if self.owner.removed_ms.is_none() {
            self.feeds.catalog().watch_feed(&self.owner.bucket).await?;
        }
        Ok(())
    }

    /// Whether the bucket is removed, and all its events are in the log.
    async fn is_complete(&self) -> bool {
        let Some(removed_ms) = self.owner.removed_ms else {
            return false;
        };
        let survey = self.feeds.recent_survey().await;
        survey.and_then(|it| it.published_before_ms(self.owner.bucket.reference)) > Some(removed_ms)
    }
}

impl Cursor {
    fn at_next_batch(mut self) -> Self {
        (self.next.batch, self.skipped) = (self.next.batch + 1, 0);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_reads_back_and_other_text_does_not() {
        let text = format!("{}-7-1-300-2", BucketId([0xab; 16]));
        assert_eq!(
            Cursor::parse(&text).map(|it| it.to_string()),
            Some(text.clone())
        );
        let too_far = text.replace("300", &u64::MAX.to_string());
        for wrong in [
            "",
            "7-1-300-2",
            &format!("{text}-0"),
            &text[..text.len() - 2],
            &too_far,
        ] {
            assert_eq!(Cursor::parse(wrong), None, "{wrong}");
        }
    }
}
