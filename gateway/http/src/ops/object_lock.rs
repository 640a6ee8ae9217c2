//! GetObjectRetention, PutObjectRetention (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObjectRetention.html>),
//! GetObjectLegalHold and PutObjectLegalHold. Also handles the object lock headers of other requests.

use super::RequestContext;
use super::audit::retention_text;
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::dialect::Dialect;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::object_lock::{
    BYPASS, check_future, hold_name, refuse_held, refuse_unlocked_bucket,
};
use ringfort_s3::operation::Operation;
use ringfort_s3::xml::malformed::malformed;
use ringfort_s3::xml::object_lock::{write_legal_hold, write_retention};
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::{Extensions, ObjectHead};

/// Returns a version's retention.
pub(super) async fn get_object_retention(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    show(request, bucket, |lock| {
        lock.retention.as_ref().map(write_retention)
    })
    .await
}

/// Shows whether a legal hold is on.
pub(super) async fn get_object_legal_hold(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    show(request, bucket, |lock| {
        lock.legal_hold.map(write_legal_hold)
    })
    .await
}

async fn show(
    request: &RequestContext,
    bucket: &Bucket,
    document: impl FnOnce(&Lock) -> Option<String>,
) -> Result<Response, OperationError> {
    let found = request.find(bucket, false).await?;
    require_lock(bucket)?;
    let document = document(&lock(&found.head.extensions));
    Ok(xml(
        document.ok_or(ErrorCode::NoSuchObjectLockConfiguration)?
    ))
}

/// Changes a version's retention.
pub(super) async fn put_object_retention(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let retention = request.parameters.lock.retention;
    let now_ms = request.now_ms();
    if let Some(retention) = &retention {
        check_future(retention.until_ms, now_ms)?;
    }
    let may_bypass = request.may_bypass(bucket, &request.access()).await?;
    let value = retention_text(retention.as_ref(), may_bypass);
    change(request, bucket, document, &value, |held| {
        let stored = held.retention.as_ref();
        request.check_replaced(|| stored.map(write_retention).unwrap_or_default())?;
        held.change(retention, now_ms, may_bypass)
            .map_err(refuse_held)?;
        Ok(Lock { retention, ..*held })
    })
    .await
}

/// Puts a version under a legal hold, or lifts it.
pub(super) async fn put_object_legal_hold(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let is_held = request
        .parameters
        .lock
        .legal_hold
        .ok_or_else(|| malformed("Status is missing"))?;
    change(request, bucket, document, hold_name(is_held), |held| {
        Ok(Lock {
            legal_hold: Some(is_held),
            ..*held
        })
    })
    .await
}

/// Changes a version's lock to the result of `next`, and writes `value` to the audit log.
async fn change(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
    value: &str,
    next: impl Fn(&Lock) -> Result<Lock, S3Error> + Send + Sync,
) -> Result<Response, OperationError> {
    require_lock(bucket)?;
    let named = request.routed.version.as_ref();
    let object = request.object(bucket)?;
    let invocation = object
        .invocation()
        .with_version(named)
        .with(document)
        .digest();

    let change = |head: &mut ObjectHead| {
        let held = lock(&head.extensions);
        let next = next(&held)?;
        set_lock(&mut head.extensions, &next);
        Ok(next != held)
    };

    let changed = object
        .relabel(named, &WriteCondition::None, invocation, change)
        .await?;
    request.audit_version_change(bucket, object.key, &changed, value);
    Ok(empty(StatusCode::OK))
}

fn require_lock(bucket: &Bucket) -> Result<(), S3Error> {
    match bucket.lock {
        Some(_) => Ok(()),
        None => Err(refuse_unlocked_bucket()),
    }
}

impl RequestContext {
    /// Adds the lock that the request gives the new object.
    pub(super) fn add_lock(&self, bucket: &Bucket, labels: &mut Extensions) -> Result<(), S3Error> {
        let asked = self.parameters.lock;
        if asked != Lock::default() {
            require_lock(bucket)?;
            set_lock(labels, &asked);
        }
        Ok(())
    }

    /// Refuses `x-amz-bypass-governance-retention`, whatever its value, on a bucket without object lock.
    pub(super) fn check_bypass(&self, bucket: &Bucket) -> Result<(), S3Error> {
        // Tolerate the header in DeleteObjects. Programs that empty buckets, such as ceph/s3-tests, send it to every bucket.
        let is_batch = self.routed.operation == Operation::DeleteObjects;
        // Tolerate the bypass header from MinIO's clients too, whose examples send it with every deletion.
        let is_habit = is_batch || self.dialect == Dialect::Minio;
        if is_habit || bucket.lock.is_some() || !self.headers().contains_key(BYPASS) {
            return Ok(());
        }
        let refused = S3Error::with_message(
            ErrorCode::InvalidArgument,
            "x-amz-bypass-governance-retention is only applicable to Object Lock enabled buckets.",
        );
        Err(refused.with_extra("ArgumentName", BYPASS))
    }
}
