//! A bucket's change feed.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::StatusCode;
use ringfort_admin_api::feed::{
    AcceptedGaps, EventInfo, EventPage, FeedInfo, GetEvents, GetFeed, LAG_SHOWN_MS, PostFeedGaps,
    PutFeed, RETENTION_S_MAX, SubscriptionInfo,
};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{CatalogError, FeedState};
use ringfort_feed::{Cursor, FoundSubscriptions, Start, SubscriptionStatus, WatchError};
use ringfort_s3::event::event_name;
use ringfort_s3::names::BucketName;
use ringfort_types::event::KeyEvent;
use std::cmp::Reverse;
use std::time::Duration;

/// How long a request waits for events.
const WAIT: Duration = Duration::from_secs(3);
/// How many subscriptions the cluster's status names.
const BEHIND_SHOWN_MAX: usize = 20;

pub(crate) async fn show(
    state: AdminState,
    caller: Caller,
    GetFeed { name }: GetFeed,
) -> Result<FeedInfo, ApiError> {
    let mut info = info(&state, &name).await?;
    if !caller.has(Right::ReadCluster) {
        // Errors name the operator's servers, topics and exchanges.
        for error in info
            .subscriptions
            .iter_mut()
            .flat_map(|it| &mut it.last_error)
        {
            "delivery is failing; an operator can see why".clone_into(error);
        }
    }
    Ok(info)
}

pub(crate) async fn change(
    state: AdminState,
    caller: Caller,
    PutFeed { name, body }: PutFeed,
) -> Result<FeedInfo, ApiError> {
    if body
        .retention_s
        .is_some_and(|it| !(1..=RETENTION_S_MAX).contains(&it))
    {
        return Err(ApiError::invalid(
            "the retention must be 1 second to 366 days",
        ));
    }
    let bucket = state.catalog.require_bucket(&name).await?;
    let apply = |feed: &mut FeedState| {
        feed.retention_s = body.retention_s.or(feed.retention_s);
        if let Some(is_enabled) = body.is_enabled {
            (feed.is_enabled, feed.watched_until_ms) = (is_enabled, None);
        }
    };
    state.catalog.change_feed(&bucket, apply).await?;
    state.feeds.note_settings(&bucket);
    let info = info(&state, &name).await?;
    let value = format!(
        "{}, {} s",
        if info.is_enabled { "on" } else { "off" },
        info.retention_s
    );
    caller.changed(&bucket.owner, "SetBucketFeed", &name, &value);
    Ok(info)
}

pub(crate) async fn events(
    state: AdminState,
    _: Caller,
    GetEvents { name, query }: GetEvents,
) -> Result<EventPage, ApiError> {
    let (start, wait) = match query.from.as_deref() {
        None | Some("now") => (Start::Now, Duration::ZERO),
        Some("oldest") => (Start::Oldest, Duration::ZERO),
        Some(text) => {
            let wrong = || ApiError::invalid("give `now`, `oldest`, or the cursor of an event");
            (Start::At(Cursor::parse(text).ok_or_else(wrong)?), WAIT)
        }
    };
    let name = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
    // The caller was authorized for the bucket that has this name now.
    if let (Start::At(cursor), Some(bucket)) = (start, state.catalog.bucket_fresh(&name).await?)
        && cursor.bucket() != bucket.reference.id
    {
        return Err(WatchError::ForeignCursor.into());
    }
    let mut watch = state.feeds.watch(&name, start).await?;
    let events = watch.next(wait).await?;
    Ok(EventPage {
        events: events.into_iter().map(event_info).collect(),
        cursor: watch.cursor().to_string(),
    })
}

pub(crate) async fn accept_gaps(
    state: AdminState,
    caller: Caller,
    PostFeedGaps { name }: PostFeedGaps,
) -> Result<AcceptedGaps, ApiError> {
    let subscriptions = state.feeds.accept_gaps(&name).await?;
    if subscriptions.is_empty() {
        state.catalog.require_bucket(&name).await?;
    } else {
        caller.changed("", "AcceptFeedGaps", &name, &subscriptions.join(", "));
    }
    Ok(AcceptedGaps { subscriptions })
}

/// Names the subscriptions that have missed events, fail or lag, the worst first.
pub(crate) fn add_to(status: &mut ClusterStatus, found: FoundSubscriptions) {
    let mut behind = found.subscriptions;
    status.subscriptions = behind.len() as u64;
    status.subscriptions_error = found.error.map(|error| error.to_string());
    behind.retain(|it| {
        it.last_gap_ms.is_some() || it.last_error.is_some() || it.lag_ms >= LAG_SHOWN_MS
    });
    behind
        .sort_by_key(|it| Reverse((it.last_gap_ms.is_some(), it.last_error.is_some(), it.lag_ms)));
    behind.truncate(BEHIND_SHOWN_MAX);
    status.subscriptions_behind = behind.into_iter().map(subscription_info).collect();
}

impl From<WatchError> for ApiError {
    fn from(error: WatchError) -> Self {
        match error {
            WatchError::Catalog(error) => error.into(),
            WatchError::ForeignCursor => Self::invalid(error.to_string()),
            WatchError::Removed => Self::not_found("NoSuchBucket", error.to_string()),
            WatchError::Gap(_) | WatchError::TurnedOff => {
                let message =
                    format!("{error}: watch again from `now`, and list the bucket to catch up");
                Self::new(StatusCode::GONE, "CursorExpired", message)
            }
        }
    }
}

async fn info(state: &AdminState, name: &str) -> Result<FeedInfo, ApiError> {
    let bucket = state.catalog.require_bucket(name).await?;
    let status = state.feeds.status(&bucket).await?;
    Ok(FeedInfo {
        is_on: bucket.has_feed(),
        is_enabled: bucket.feed.is_enabled,
        watched_until_ms: bucket.feed.watched_until_ms,
        retention_s: bucket.feed.retention().as_secs(),
        published_before_ms: status.published_before_ms.filter(|_| bucket.has_feed()),
        batches: status.batches,
        subscriptions: status
            .subscriptions
            .into_iter()
            .map(subscription_info)
            .collect(),
    })
}

fn subscription_info(status: SubscriptionStatus) -> SubscriptionInfo {
    SubscriptionInfo {
        bucket: status.bucket,
        name: status.name,
        delivered_before_ms: status.delivered_before_ms,
        lag_ms: status.lag_ms,
        last_error: status.last_error,
        stuck_event: status.stuck_event.map(ringfort_notify::stuck_event_info),
        gaps: status.gaps,
        last_gap_ms: status.last_gap_ms,
    }
}

fn event_info((KeyEvent { key, event }, cursor): (KeyEvent, Cursor)) -> EventInfo {
    EventInfo {
        name: event_name(&event).to_owned(),
        sequencer: ringfort_feed::sequencer(&event),
        time_ms: event.time_ms,
        key: key.into(),
        version_id: event.version_id,
        size: event.object.as_ref().map(|it| it.size),
        etag: event.object.map(|it| it.etag),
        principal: event.source.principal,
        address: event.source.address,
        request_id: event.source.request_id,
        cursor: cursor.to_string(),
    }
}
