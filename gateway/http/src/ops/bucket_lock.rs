//! GetObjectLockConfiguration and PutObjectLockConfiguration
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObjectLockConfiguration.html>).

use super::audit::lock_text;
use super::{RequestContext, bucket_error};
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::xml::object_lock::{read_configuration, write_configuration};
use ringfort_types::form::ExtensionTag;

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
    require_locks(catalog)?;
    catalog.set_object_lock(bucket, &lock).await?;
    request.audit_change(bucket, &lock_text(&lock));
    Ok(empty(StatusCode::OK))
}

/// Refuses the use of object lock if the cluster's feature level is too low to store it.
pub(super) fn require_locks(catalog: &Catalog) -> Result<(), S3Error> {
    Ok(catalog.require(ExtensionTag::BUCKET_LOCK, "Object lock")?)
}
