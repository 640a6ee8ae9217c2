//! DeleteBucket (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_DeleteBucket.html>).

use super::RequestContext;
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::versioning::Versioning;

/// Removes the bucket if it holds no object. Safe under concurrent writes.
pub(super) async fn delete_bucket(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    match request.gateway.catalog().delete_bucket(bucket).await {
        Ok(()) => {
            request.audit_change(bucket, "");
            Ok(empty(StatusCode::NO_CONTENT))
        }
        Err(CatalogError::BucketNotEmpty) => Err(not_empty(bucket).into()),
        Err(error) => Err(error.into()),
    }
}

fn not_empty(bucket: &Bucket) -> S3Error {
    let refused = match bucket.versioning {
        Versioning::Unversioned => S3Error::new(ErrorCode::BucketNotEmpty),
        // Mention versions, because the bucket may look empty in an ordinary listing.
        Versioning::Enabled | Versioning::Suspended => S3Error::with_message(
            ErrorCode::BucketNotEmpty,
            "The bucket you tried to delete is not empty. You must delete all versions in the bucket.",
        ),
    };
    refused.with_extra("BucketName", bucket.name.as_str())
}
