//! The change feed (docs/internals/design/feed.md): every acknowledged change has its event, none is invented, and order per key
//! holds.
//!
//! A [`Recorder`] adds events to the outbox in the key's value, in the proposal of the change itself. The same gateway then
//! appends them to the bucket's log and clears them. [`Feeds::run`] publishes whatever a crash has left, delivers the log to each
//! [`Consumer`], and trims it. A [`Watch`] follows it for a client.

mod consumer;
mod inbox;
mod job;
mod json;
pub mod metrics;
mod predecessor;
mod publisher;
mod reader;
mod recent;
mod recorder;
mod search;
mod skip;
mod status;
mod subscription;
mod upkeep;
mod watch;

pub use consumer::{Consumer, Delivery};
pub use json::{minio_record, s3_record, sequencer};
pub use reader::Gap;
pub use recorder::{OUTBOX_MAX, OutboxFull, Recorder};
pub use search::FoundSubscriptions;
pub use status::{FeedStatus, SubscriptionStatus};
pub use watch::{Cursor, Start, Watch, WatchError};

use inbox::Inbox;
use parking_lot::Mutex;
use publisher::Publisher;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_coordinator::FeedSurvey;
use ringfort_jobs::LeaseTerms;
use ringfort_s3::names::BucketName;
use ringfort_types::id::BucketId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The lease on a subscription, or on trimming a log. Each renewal saves the cursor.
const LEASE: LeaseTerms = LeaseTerms {
    length: Duration::from_secs(6),
    renew_every: Duration::from_secs(1),
};

/// A log's id and a subscription's name.
type SubscriptionKey = (BucketId, String);

/// The feeds of all buckets, as one gateway serves them. Cheap to clone.
#[derive(Clone)]
pub struct Feeds {
    shared: Arc<Shared>,
    /// By the id of their log.
    publishers: Arc<Mutex<BTreeMap<BucketId, Arc<Publisher>>>>,
}

struct Shared {
    catalog: Catalog,
    consumers: Mutex<Vec<Arc<dyn Consumer>>>,
    /// The last survey, and when it ended.
    survey: Mutex<Option<(Instant, Arc<FeedSurvey>)>>,
    /// Subscriptions that may have new events.
    to_serve: Inbox<SubscriptionKey>,
    /// Logs that may need trimming.
    to_trim: Inbox<BucketId>,
    /// When each log that is not empty needs trimming, in milliseconds since 1970.
    trim_due_ms: Mutex<BTreeMap<BucketId, u64>>,
    /// Tells the job that this process uses a feed, so that its surveys speed up.
    in_use: Notify,
    /// The logs in which this process has seen a gap that nobody had accepted.
    with_gaps: Mutex<BTreeSet<BucketId>>,
    /// The subscriptions that were behind when they were last looked at.
    behind: Mutex<BTreeMap<SubscriptionKey, SubscriptionStatus>>,
    /// The name of each log's bucket, once it has been read.
    bucket_names: Mutex<BTreeMap<BucketId, Option<BucketName>>>,
}

impl Feeds {
    /// The feeds of this catalog's buckets.
    pub fn new(catalog: Catalog) -> Self {
        Self {
            shared: Arc::new(Shared {
                catalog,
                consumers: Mutex::default(),
                survey: Mutex::default(),
                to_serve: Inbox::new(),
                to_trim: Inbox::new(),
                trim_due_ms: Mutex::default(),
                in_use: Notify::new(),
                with_gaps: Mutex::default(),
                behind: Mutex::default(),
                bucket_names: Mutex::default(),
            }),
            publishers: Arc::default(),
        }
    }

    /// Lets [`Feeds::run`] serve the subscriptions of this consumer's kind.
    pub fn register(&self, consumer: Arc<dyn Consumer>) {
        self.shared.consumers.lock().push(consumer);
    }

    /// Applies a new retention soon. Otherwise that may take an hour.
    pub fn note_settings(&self, bucket: &Bucket) {
        let log = bucket.reference.id.feed_log();
        self.shared.to_trim.extend([log]);
        self.shared.in_use.notify_one();
    }

    fn publisher(&self, bucket: &Bucket) -> Arc<Publisher> {
        let publisher = Arc::clone(
            self.publishers
                .lock()
                .entry(bucket.reference.id.feed_log())
                .or_insert_with(|| Publisher::new(Arc::clone(&self.shared), bucket)),
        );
        publisher.follow(bucket);
        publisher
    }

    fn catalog(&self) -> &Catalog {
        &self.shared.catalog
    }

    fn now_ms(&self) -> u64 {
        self.catalog().coordinator().environment().now_ms()
    }
}
