//! GetObjectLockConfiguration and PutObjectLockConfiguration
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObjectLockConfiguration.html>).

use super::audit::lock_text;
use super::{RequestContext, bucket_error};
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::xml::object_lock::{read_configuration, write_configuration};

/// Shows a bucket's object lock settings for new versions.
pub(super) fn get(bucket: &Bucket) -> Result<Response, OperationError> {
    let lock = bucket
        .lock
        .as_ref()
        .ok_or_else(|| bucket_error(ErrorCode::ObjectLockConfigurationNotFoundError, bucket))?;
    Ok(xml(write_configuration(lock)))
}

/// Enables object lock permanently, or changes the bucket's default retention. Existing versions are unaffected.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let lock = read_configuration(document)?;
    let catalog = request.gateway.catalog();
    catalog.set_object_lock(bucket, &lock).await?;
    request.audit_change(bucket, &lock_text(&lock));
    Ok(empty(StatusCode::OK))
}
