//! PutBucketReplication (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketReplication.html>), and the requests of
//! another Ringfort that replicates into a bucket.

use super::RequestContext;
use crate::exchange::{RequestBody, Response, ResponseBody, empty};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_minio::documents::tidy_replication;
use ringfort_objects::BodySource as _;
use ringfort_replication::{SITE_BUCKET, SITE_REVISION, receive, with_site_rules};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::replication::ReplicaOperation;
use ringfort_s3::sigv4::PayloadMode;
use ringfort_s3::xml::replication::{check_replication, read_replication, summarize};
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// Replaces the bucket's replication rules. Once this returns, every change that matches the new rules is replicated.
pub(super) async fn put_bucket_replication(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    document: &[u8],
) -> Result<Response, OperationError> {
    let tidied = tidy_replication(request.dialect, document);
    let mut rules = read_replication(tidied.as_ref().map_or(document, String::as_bytes))?;
    // Each new or changed rule that is enabled needs `iam:PassRole`, the permission to use the operator's credentials for its
    // destination. Those credentials may also give access to the data that other buckets have replicated there.
    let before = bucket.settings.replication.clone().unwrap_or_default();
    for destination in rules.changed_destinations(&before) {
        request.require_pass_role(bucket, &format!("remote/{destination}"))?;
    }
    if bucket.has_site_rule() {
        rules = with_site_rules(Some(&rules), Some(&*before)).unwrap_or(rules);
        check_replication(&rules)?;
    }
    let summary = summarize(&rules);
    let replicator = request.gateway.replicator();
    replicator.put_rules(bucket, rules).await?;
    request.audit_change(bucket, &summary);
    Ok(empty(StatusCode::OK))
}

#[boxed]
pub(super) async fn receive_replica(
    request: &RequestContext,
    bucket: &Bucket,
    operation: ReplicaOperation,
    body: &mut RequestBody,
) -> Result<Response, OperationError> {
    if !matches!(request.verified.payload(), PayloadMode::Unsigned) {
        let message = "A replica carries its own digests, so its payload must be unsigned.";
        return Err(S3Error::invalid_request(message).into());
    }

    let seen = request.routed.query.get(SITE_REVISION);
    let is_of_site = request.key.as_ref().is_some_and(|it| it.is_of_peer_site());
    let replicator = request.gateway.replicator();
    replicator.check_sender(&request.parts.headers, is_of_site)?;
    if is_of_site && let Some(Ok(seen)) = seen.map(str::parse::<u64>) {
        let detected = request.gateway.sites().detect_rollback(seen).await;
        let is_rolled_back = detected
            .map_err(|why| S3Error::with_message(ErrorCode::ServiceUnavailable, why.to_string()))?;
        // Refuse replication if this site was rolled back to an earlier state, because revoked access keys may work here again.
        // The exception is a bucket that has been promoted to accept writes here. Let that request through, because its response
        // tells the sender that this site has taken over.
        if is_rolled_back && !bucket.accepts_writes() {
            let why = "The follower was rolled back, so revoked keys may work there: see `ringfort doctor` at that site.";
            return Err(S3Error::with_message(ErrorCode::InvalidBucketState, why).into());
        }
    }

    // A change that was under way when its bucket was deleted must not reach the next bucket of that name.
    let origin = request.routed.query.get(SITE_BUCKET);
    if origin.is_some_and(|it| it != bucket.pairing.origin.to_string()) {
        // If only this gateway's cache is outdated, the sender's retry succeeds.
        request.gateway.catalog().forget_bucket(&bucket.name);
        let why = "The change belongs to another bucket of this name.";
        return Err(S3Error::with_message(ErrorCode::ServiceUnavailable, why).into());
    }

    if operation == ReplicaOperation::Role {
        let key = request.key.as_ref().ok_or(ErrorCode::AccessDenied)?;
        let asked = (&*key.secret, &request.routed.query);
        let answer = replicator.answer_role(bucket, asked, body).await?;
        body.next_bytes().await?;
        return Ok(Response::new(ResponseBody::Full(answer.into())));
    }

    let stores = (request.gateway.catalog(), request.gateway.objects());
    let asked = (operation, &request.routed.query);
    let answer = receive(stores, request.object(bucket)?, asked, body);
    let answer = answer.await.inspect_err(|error| {
        // The request's body has been consumed, so we cannot retry here. Drop the stale bucket from the cache, so that the
        // sender's retry succeeds.
        if matches!(error, OperationError::BucketChanged) {
            request.gateway.catalog().forget_bucket(&bucket.name);
        }
    })?;
    // Read to the end of the body, because only then can the connection be reused.
    body.next_bytes().await?;
    Ok(Response::new(ResponseBody::Full(answer.into())))
}
