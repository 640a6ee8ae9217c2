//! RestoreObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_RestoreObject.html>), and the headers that report an
//! object's restore status in other responses.

use super::{RequestContext, put_header};
use crate::exchange::{Response, empty};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::restore::{RESTORE_HEADER, RestoreStatus, read_restore_request};
use ringfort_tiers::RestoreOutcome;
use ringfort_types::manifest::ObjectHead;
use ringfort_types::tier::TierRestore;

/// The header that names the tier (the remote store) that holds an object's body. The storage class alone does not show whether
/// the body has moved yet.
const TIER_HEADER: &str = "x-ringfort-tier";

/// Makes a temporary local copy of a version whose body is in a tier (a remote store), or changes when that copy expires.
pub(super) async fn restore_object(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let days = read_restore_request(document)?;
    let object = request.object(bucket)?;
    let found = request.find(bucket, false).await?;
    let tiered = request.gateway.tiers().handle(object);
    let mut response = empty(match tiered.restore_from_tier(&found, days).await? {
        RestoreOutcome::Started => StatusCode::ACCEPTED,
        RestoreOutcome::Extended => StatusCode::OK,
    });
    request.put_found_version(bucket, &found, response.headers_mut());
    Ok(response)
}

/// Writes the headers of GET and HEAD that give the body's tier and restore status.
pub(super) fn write_tier_headers(head: &ObjectHead, now_ms: u64, headers: &mut HeaderMap) {
    if let Some(body) = head.tiered() {
        put_header(headers, TIER_HEADER, &body.tier);
    }
    if let Some(status) = restore_status(head, now_ms) {
        put_header(headers, RESTORE_HEADER, &status.header_value());
    }
}

pub(super) fn restore_status(head: &ObjectHead, now_ms: u64) -> Option<RestoreStatus> {
    Some(match head.visible_restore(now_ms)? {
        TierRestore::Pending { .. } => RestoreStatus::Ongoing,
        TierRestore::Ready { expires_ms } => RestoreStatus::Until(expires_ms),
    })
}
