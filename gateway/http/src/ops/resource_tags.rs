//! S3 Control's ListTagsForResource, TagResource and UntagResource
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_control_TagResource.html>), on the tags that GetBucketTagging shows.

use super::RequestContext;
use crate::exchange::{Response, empty, xml};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::control::ACCOUNT_ID;
use ringfort_s3::tags::{TaggedResource, to_set};
use ringfort_s3::unsupported::check_named_owner;
use ringfort_s3::xml::tagging::write_resource_tags;
use ringfort_types::labels::Tags;

/// Returns the bucket's tags. A bucket without tags gives an empty list, not an error.
pub(super) async fn list_tags(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    check_named_owner(request.headers(), ACCOUNT_ID, &bucket.owner)?;
    let tags = request.gateway.catalog().bucket_tags(bucket).await?;
    Ok(xml(write_resource_tags(&tags)))
}

/// Sets or removes the tags that the request names, and keeps all others.
pub(super) async fn change_tags(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    check_named_owner(request.headers(), ACCOUNT_ID, &bucket.owner)?;
    let set = &request.parameters.bucket_tags;
    let removed = &request.parameters.removed_tags;
    let change = |mut tags: Tags| {
        tags.retain(|(key, _)| !removed.contains(key) && set.iter().all(|(new, _)| new != key));
        tags.extend(set.iter().cloned());
        to_set(TaggedResource::Bucket, tags).map_err(OperationError::from)
    };
    request
        .gateway
        .catalog()
        .change_bucket_tags(bucket, change)
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}
