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
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::event::event_name;
use ringfort_s3::listen::Listen;
use ringfort_s3::sigv4::session_token;
use ringfort_types::event::KeyEvent;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

/// What clients skip.
const PING: &str = "{\"Records\":null}\n";
/// How soon a listener notices that the gateway is stopping.
const WAIT: Duration = Duration::from_millis(500);

#[boxed]
pub(super) async fn listen(
    request: RequestContext,
    pace: &mut Throttle,
) -> Result<Response, OperationError> {
    let (gateway, bucket) = (&request.gateway, authorized_bucket(&request, pace).await?);
    let wanted = Listen::parse(&request.routed.query)?;
    gateway
        .catalog()
        .require(ExtensionTag::BUCKET_FEED, "Listening for events")
        .map_err(S3Error::from)?;
    let permit = Arc::clone(&gateway.listeners)
        .try_acquire_owned()
        .map_err(|_| ErrorCode::SlowDown)?;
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
    let listener = Listener {
        request,
        wanted,
        watch,
        _permit: permit,
    };
    let lines = stream::unfold(listener, |mut listener| {
        async move { Some((listener.next_lines().await?, listener)) }.boxed()
    });
    let lines = stream::iter([Bytes::from_static(PING.as_bytes())]).chain(lines);
    let mut response = Response::new(ResponseBody::Endless(lines.boxed()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    // Otherwise nginx holds the lines back.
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
    /// `None` ends the answer, rather than go on after a gap.
    async fn next_lines(&mut self) -> Option<Bytes> {
        let ping_at = Instant::now() + self.wanted.ping;
        let mut lines = String::new();
        while lines.is_empty() {
            if self.request.gateway.is_draining() {
                return None;
            }
            match self.watch.next(WAIT).await {
                Ok(events) => {
                    let selected = events.iter().filter(|(it, _)| self.wanted.selects(it));
                    lines.extend(selected.map(|(it, _)| line(self.watch.bucket(), it)));
                }
                Err(WatchError::Catalog(_)) => sleep(WAIT).await,
                Err(why) => {
                    tracing::info!(request_id = self.request.request_id, %why, "a listener's feed has ended");
                    return None;
                }
            }
            if lines.is_empty() && Instant::now() >= ping_at {
                lines.push_str(PING);
            }
        }
        self.authorize_again().await.ok()?;
        Some(lines.into())
    }

    /// The key may have been deleted since, or a policy changed.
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

/// MinIO does not encode the key for a listener.
fn line(bucket: &Bucket, found: &KeyEvent) -> String {
    let mut record = minio_record(bucket, event_name(&found.event), found, None);
    record["s3"]["object"]["key"] = found.key.as_str().into();
    format!("{}\n", json!({"Records": [record]}))
}
