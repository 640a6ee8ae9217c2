//! RestoreObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_RestoreObject.html>), and the state of restored copies in
//! other answers.

use super::{RequestContext, put_header};
use crate::exchange::{Response, empty};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, StatusCode};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use ringfort_s3::names::VersionId;
use ringfort_s3::restore::{
    RESTORE_HEADER, RestoreStatus, read_restore_request, wants_restore_status,
};
use ringfort_s3::xml::write_list::ListedObject;
use ringfort_tiers::RestoreOutcome;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::ObjectHead;
use ringfort_types::tier::TierRestore;

/// The class alone does not tell whether the body has moved.
const TIER_HEADER: &str = "x-ringfort-tier";
const READS_AT_ONCE: usize = 16;

/// Keeps a local copy of a version that lives in a tier, or changes for how long.
pub(super) async fn restore_object(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    request.require_form(ExtensionTag::TIER_RESTORE, "restore")?;
    let days = read_restore_request(document)?;
    let (object, found) = (request.object(bucket)?, request.find(bucket, false).await?);
    let tiered = request.gateway.tiers().handle(object);
    let mut response = empty(match tiered.restore_from_tier(&found, days).await? {
        RestoreOutcome::Started => StatusCode::ACCEPTED,
        RestoreOutcome::Extended => StatusCode::OK,
    });
    request.put_found_version(bucket, &found, response.headers_mut());
    Ok(response)
}

/// The headers of GET and HEAD that say where the body is.
pub(super) fn write_tier_headers(head: &ObjectHead, now_ms: u64, headers: &mut HeaderMap) {
    if let Some(body) = head.tiered() {
        put_header(headers, TIER_HEADER, &body.tier);
    }
    if let Some(status) = restore_status(head, now_ms) {
        put_header(headers, RESTORE_HEADER, &status.header_value());
    }
}

fn restore_status(head: &ObjectHead, now_ms: u64) -> Option<RestoreStatus> {
    Some(match head.visible_restore(now_ms)? {
        TierRestore::Pending { .. } => RestoreStatus::Ongoing,
        TierRestore::Ready { expires_ms } => RestoreStatus::Until(expires_ms),
    })
}

/// Completes the objects of a listing, each with its version id if it has one, if the request asks for that. It costs a read for
/// each object whose class could be a tier.
pub(super) fn add_restore_status<'a>(
    request: &'a RequestContext,
    bucket: &'a Bucket,
    objects: impl Iterator<Item = (&'a mut ListedObject, Option<&'a str>)>,
) -> BoxFuture<'a, Result<(), OperationError>> {
    match wants_restore_status(request.headers()) {
        Ok(true) => {}
        other => return ready(other.map(drop).map_err(Into::into)).boxed(),
    }
    let mut reads = Vec::new();
    for (object, version) in objects {
        let class = object.storage_class.as_deref();
        if class.is_some_and(|class| TRANSITION_CLASSES.contains(&class)) {
            reads.push(read_status(request, bucket, object, version).boxed());
        }
    }
    let reading = stream::iter(reads).buffer_unordered(READS_AT_ONCE);
    reading.try_collect::<()>().boxed()
}

async fn read_status(
    request: &RequestContext,
    bucket: &Bucket,
    listed: &mut ListedObject,
    version: Option<&str>,
) -> Result<(), OperationError> {
    let Some(key) = ObjectKey::parse(&listed.key) else {
        return Ok(());
    };
    let version = version.map(VersionId::parse).transpose()?;
    let object = request.gateway.objects().object(request, bucket, &key);
    match object.find(version.as_ref(), false).await {
        Ok(found) => listed.restore = restore_status(&found.head, request.now_ms()),
        // It was deleted after the listing.
        Err(OperationError::Refused(error)) if error.status() < 500 => {}
        Err(error) => return Err(error),
    }
    Ok(())
}
