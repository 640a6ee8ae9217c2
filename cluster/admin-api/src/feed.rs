//! A bucket's change feed: its settings, its subscriptions and its events.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The longest time for which a feed keeps events, in seconds.
pub const RETENTION_S_MAX: u64 = 366 * 24 * 60 * 60;

endpoints! {
    /// Shows a bucket's feed and its subscriptions.
    pub GetFeed(name): GET "/admin/v1/buckets/{name}/feed",
        response: FeedInfo;

    /// Turns a bucket's feed on or off, or sets its retention.
    pub PutFeed(name): PUT "/admin/v1/buckets/{name}/feed",
        body: ChangeFeed, response: FeedInfo;

    /// Accepts that events of a bucket are lost, also those of a removed bucket with its name.
    pub PostFeedGaps(name): POST "/admin/v1/buckets/{name}/feed/accept-gaps",
        response: AcceptedGaps;

    /// Reads the next events of a bucket's feed. With a cursor, it waits a few seconds for some.
    pub GetEvents(name): GET "/admin/v1/buckets/{name}/events",
        query: EventsQuery, response: EventPage;
}

/// A subscription that lags by this much is shown in the cluster's status.
pub const LAG_SHOWN_MS: u64 = 60_000;

/// A place in a feed's log. Unlike a time, it depends on no clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct FeedPosition {
    /// The cluster's era.
    pub era: u32,
    /// The number of a batch in that era.
    pub batch: u64,
}

/// The gaps that an operator has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AcceptedGaps {
    /// The subscriptions that had any.
    pub subscriptions: Vec<String>,
}

/// What to change; the rest stays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeFeed {
    /// Whether it is on even if no setting needs it. `false` also ends its watches.
    pub is_enabled: Option<bool>,
    /// How long events are kept, in seconds.
    pub retention_s: Option<u64>,
}

/// The state of a feed. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FeedInfo {
    /// Whether changes add events.
    pub is_on: bool,
    /// Whether an operator has turned it on.
    pub is_enabled: bool,
    /// Until when a watcher keeps it on.
    pub watched_until_ms: Option<u64>,
    /// How long events are kept, in seconds.
    pub retention_s: u64,
    /// Every change that was acknowledged before this time is in the log; `None` if that is unknown.
    pub published_before_ms: Option<u64>,
    /// How many batches the log holds.
    pub batches: u64,
    /// Who consumes it.
    pub subscriptions: Vec<SubscriptionInfo>,
}

/// How far a consumer has got. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriptionInfo {
    /// The bucket.
    pub bucket: String,
    /// The consumer's kind, a slash, and its target.
    pub name: String,
    /// Every change that was acknowledged before this time has been delivered, except in gaps. 0: a clock has gone back, so
    /// the time is unknown.
    pub delivered_before_ms: u64,
    /// How long ago that was, in milliseconds; 0 if it has caught up.
    pub lag_ms: u64,
    /// Why the last try failed.
    pub last_error: Option<String>,
    /// The event at which it failed.
    #[serde(default)]
    pub stuck_event: Option<StuckEventInfo>,
    /// How often it went on although events may have been missing.
    pub gaps: u64,
    /// When it did so last; `None` once an operator has accepted that.
    pub last_gap_ms: Option<u64>,
}

/// The first event that a target has not acknowledged. Later ones wait for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StuckEventInfo {
    /// The id of its message, which `ringfort target skip` takes.
    pub id: String,
    /// Its name, such as `s3:ObjectCreated:Put`.
    pub name: String,
    /// Its key.
    pub key: String,
}

/// The next events of a feed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventPage {
    /// The events; none if there was none for a few seconds.
    pub events: Vec<EventInfo>,
    /// Where to continue.
    pub cursor: String,
}

/// One change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventInfo {
    /// S3's name, such as `s3:ObjectCreated:Put`.
    pub name: String,
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// The key.
    pub key: String,
    /// The version; `None` in an unversioned bucket.
    pub version_id: Option<String>,
    /// The object's size; `None` for a delete marker.
    pub size: Option<u64>,
    /// The object's ETag.
    pub etag: Option<String>,
    /// Identifies the event, and sorts the events of one key.
    pub sequencer: String,
    /// The access key of the request; empty if there was none.
    pub principal: String,
    /// The client's address.
    pub address: String,
    /// The request's id.
    pub request_id: String,
    /// Where to continue after this event.
    pub cursor: String,
}

/// Where a read of events starts.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct EventsQuery {
    /// A cursor, `now` (the default) or `oldest`. The last two keep the feed on for as long as it is read.
    pub from: Option<String>,
}
