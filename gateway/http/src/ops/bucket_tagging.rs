//! GetBucketTagging, PutBucketTagging
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketTagging.html>) and DeleteBucketTagging.

use super::{RequestContext, bucket_error};
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::tags::TaggedResource;
use ringfort_s3::xml::tagging::{read_tagging, write_tagging};
use ringfort_types::labels::Tags;

/// Returns the bucket's tags. A bucket without tags gives an error, unlike an object without tags.
pub(super) async fn get(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let tags = request.gateway.catalog().bucket_tags(bucket).await?;
    if tags.is_empty() {
        return Err(bucket_error(ErrorCode::NoSuchTagSet, bucket).into());
    }
    Ok(xml(write_tagging(&tags)))
}

/// Replaces all tags.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let tags = read_tagging(document, TaggedResource::Bucket)?;
    set(request, bucket, &tags).await
}

/// Removes all tags. Succeeds even if there are none.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    set(request, bucket, &Tags::new()).await
}

async fn set(
    request: &RequestContext,
    bucket: &Bucket,
    tags: &Tags,
) -> Result<Response, OperationError> {
    let catalog = request.gateway.catalog();
    let replace = |stored: Tags| {
        request.check_replaced(|| match stored.is_empty() {
            true => String::new(),
            false => write_tagging(&stored),
        })?;
        Ok::<_, OperationError>(tags.clone())
    };
    catalog.change_bucket_tags(bucket, replace).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}
