//! MinIO's ListenBucketNotification: a line of JSON for each event, for as long as the client listens and is allowed to.

use super::RequestContext;
use super::admission::authorized_bucket;
use crate::exchange::{Response, ResponseBody};
use crate::rate_limits::Throttle;
use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use ringfort_access::sts;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_feed::{Start, Watch, WatchError, minio_record};
use ringfort_s3::error::S3Error;
use ringfort_s3::event::event_name;
use ringfort_s3::listen::Listen;
use ringfort_s3::names::VersionId;
use ringfort_s3::sigv4::session_token;
use ringfort_types::event::{EventKind, KeyEvent};
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

const READS_AT_ONCE: usize = 16;
/// The longest single wait for events. It bounds how long a listener takes to notice that the gateway is stopping.
const WAIT: Duration = Duration::from_millis(500);

#[boxed]
pub(super) async fn listen(
    request: RequestContext,
    pace: &mut Throttle,
) -> Result<Response, OperationError> {
    let gateway = &request.gateway;
    let bucket = authorized_bucket(&request, pace).await?;
    let wanted = Listen::parse(&request.routed.query)?;

    let permit = Arc::clone(&gateway.listeners)
        .try_acquire_owned()
        .map_err(|_| S3Error::slow_down("too many clients listen for events"))?;
    let watch = match gateway
        .objects()
        .feeds()
        .watch(&bucket.name, Start::Now)
        .await
    {
        Ok(watch) if watch.bucket().reference.id == bucket.reference.id => watch,
        Err(WatchError::Catalog(error)) => return Err(error.into()),
        Ok(_) | Err(_) => return Err(OperationError::BucketChanged),
    };

    let filler = Bytes::from(wanted.filler);
    let listener = Listener {
        request,
        wanted,
        watch,
        _permit: permit,
    };
    let lines = stream::unfold(listener, |mut listener| {
        async move { Some((listener.next_lines().await?, listener)) }.boxed()
    });
    let lines = stream::iter([filler]).chain(lines);

    let mut response = Response::new(ResponseBody::Endless(lines.boxed()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    // Without this header, nginx would buffer the events.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

struct Listener {
    request: RequestContext,
    wanted: Listen,
    watch: Watch,
    _permit: OwnedSemaphorePermit,
}

impl Listener {
    /// Waits for the next events, or returns a keep-alive filler. Returns `None` to end the response, which is better than
    /// continuing after events were missed.
    async fn next_lines(&mut self) -> Option<Bytes> {
        let ping_at = Instant::now() + self.wanted.ping;
        let mut selected: Vec<KeyEvent> = Vec::new();
        while selected.is_empty() && Instant::now() < ping_at {
            if self.request.gateway.is_draining() {
                return None;
            }
            match self.watch.next(WAIT).await {
                Ok(events) => {
                    let events = events.into_iter().map(|(it, _)| it);
                    selected.extend(events.filter(|it| self.wanted.selects(it)));
                }
                Err(WatchError::Catalog(_)) => sleep(WAIT).await,
                Err(why) => {
                    tracing::info!(request_id = self.request.request_id, %why, "a listener's feed has ended");
                    return None;
                }
            }
        }

        self.authorize_again().await.ok()?;
        if selected.is_empty() {
            return Some(self.wanted.filler.into());
        }
        let mut lines = Vec::with_capacity(selected.len());
        for event in &selected {
            lines.push(line(&self.request, self.watch.bucket(), event).boxed());
        }
        let lines = stream::iter(lines).buffered(READS_AT_ONCE).boxed();
        Some(lines.collect::<String>().await.into())
    }

    /// Authorizes the listener again, because its access key may have been deleted or a policy changed since it connected.
    async fn authorize_again(&mut self) -> Result<(), OperationError> {
        let request = &mut self.request;
        if let Some(key) = &request.key {
            let token = session_token(&request.parts)?;
            request.key =
                Some(sts::signer(request.gateway.identities(), &key.id, token.as_deref()).await?);
        }
        request
            .authorize(self.watch.bucket(), &request.access())
            .await
    }
}

/// Formats an event as one line of JSON. As on MinIO, listeners get the object key without URL encoding.
async fn line(request: &RequestContext, bucket: &Bucket, found: &KeyEvent) -> String {
    // A listener cannot ask for an event again, so send it even if its metadata cannot be read.
    let head = readable_head(request, bucket, found)
        .await
        .unwrap_or_else(|error| {
            tracing::debug!(
                request_id = request.request_id,
                ?error,
                "an event is sent without its metadata"
            );
            None
        });
    let mut record = minio_record(bucket, event_name(&found.event), found, head.as_deref());
    record["s3"]["object"]["key"] = found.key.as_str().into();
    format!("{}\n", json!({"Records": [record]}))
}

/// Returns the metadata of the version that an event is about, if the version still exists and the listener may read it.
async fn readable_head(
    request: &RequestContext,
    bucket: &Bucket,
    KeyEvent { key, event }: &KeyEvent,
) -> Result<Option<Box<ObjectHead>>, OperationError> {
    if event.kind == EventKind::Delete || event.object.is_none() {
        return Ok(None);
    }
    let coordinator = request.gateway.coordinator();
    let read = coordinator.read_version(bucket.reference, key, event.version);
    let Some(head) = read.await?.and_then(|state| state.head) else {
        return Ok(None);
    };
    let version = event
        .version_id
        .as_deref()
        .map(VersionId::parse)
        .transpose()?;
    let is_allowed = request
        .may_head(bucket, Some(key), version.as_ref(), &head)
        .await?;
    Ok(is_allowed.then_some(head))
}
