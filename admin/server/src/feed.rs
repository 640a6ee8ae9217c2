//! A bucket's change feed.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::StatusCode;
use ringfort_admin_api::feed::{
    EventInfo, EventPage, FeedInfo, GetEvents, GetFeed, LAG_SHOWN_MS, PutFeed, SubscriptionInfo,
};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{CatalogError, FeedState};
use ringfort_feed::{Cursor, Start, SubscriptionStatus, WatchError};
use ringfort_s3::event::event_name;
use ringfort_s3::names::BucketName;
use ringfort_s3::replication::ReplicationDestination;
use ringfort_types::event::KeyEvent;
use std::cmp::Reverse;
use std::time::Duration;

const RETENTION_S_MAX: u64 = 366 * 24 * 60 * 60;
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
    PutFeed {
        name,
        body: request,
    }: PutFeed,
) -> Result<FeedInfo, ApiError> {
    if request
        .retention_s
        .is_some_and(|it| !(1..=RETENTION_S_MAX).contains(&it))
    {
        return Err(ApiError::invalid(
            "the retention must be 1 second to 366 days",
        ));
    }
    let bucket = state.catalog.require_bucket(&name).await?;
    let apply = |feed: &mut FeedState| {
        feed.retention_s = request.retention_s.or(feed.retention_s);
        if let Some(is_enabled) = request.is_enabled {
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

/// The subscriptions that fail or lag, the worst first.
pub(crate) async fn behind(state: &AdminState) -> Vec<SubscriptionInfo> {
    let mut behind = state.feeds.find_behind().await;
    behind.retain(|it| it.last_error.is_some() || it.lag_ms >= LAG_SHOWN_MS);
    // Replication reports its own.
    behind
        .retain(|it| it.name.split('/').next() != Some(ReplicationDestination::SUBSCRIPTION_KIND));
    behind.sort_by_key(|it| Reverse(it.lag_ms));
    behind
        .into_iter()
        .take(BEHIND_SHOWN_MAX)
        .map(subscription_info)
        .collect()
}

impl From<WatchError> for ApiError {
    fn from(error: WatchError) -> Self {
        match error {
            WatchError::Catalog(error) => error.into(),
            WatchError::ForeignCursor => Self::invalid(error.to_string()),
            WatchError::Removed => {
                Self::new(StatusCode::NOT_FOUND, "NoSuchBucket", error.to_string())
            }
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
        gaps: status.gaps,
        last_gap_ms: status.last_gap_ms,
    }
}

fn event_info((KeyEvent { key, event }, cursor): (KeyEvent, Cursor)) -> EventInfo {
    EventInfo {
        name: event_name(&event).to_owned(),
        time_ms: event.time_ms,
        key: key.into(),
        version_id: event.version_id,
        size: event.object.as_ref().map(|it| it.size),
        etag: event.object.map(|it| it.etag),
        sequencer: event.id.sequencer(),
        principal: event.source.principal,
        address: event.source.address,
        request_id: event.source.request_id,
        cursor: cursor.to_string(),
    }
}
