//! GetObjectTagging, PutObjectTagging
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObjectTagging.html>) and DeleteObjectTagging.

use super::RequestContext;
use super::versions::put_version_id;
use crate::exchange::{Response, empty, xml};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml::tagging::write_tagging;
use ringfort_types::labels;
use ringfort_types::labels::Tags;
use ringfort_types::manifest::ObjectHead;

/// Returns the tags of an object. An object without tags gives an empty set, not an error.
pub(super) async fn get(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let found = request.find(bucket, false).await?;
    let mut response = xml(write_tagging(&labels::tags(&found.head.extensions)));
    request.put_found_version(bucket, &found, response.headers_mut());
    Ok(response)
}

/// Replaces all tags of an object.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let tags = &request.parameters.tags;
    set(request, bucket, tags, StatusCode::OK).await
}

/// Removes all tags of an object. Succeeds even if there are none.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    set(request, bucket, &Tags::new(), StatusCode::NO_CONTENT).await
}

async fn set(
    request: &RequestContext,
    bucket: &Bucket,
    tags: &Tags,
    status: StatusCode,
) -> Result<Response, OperationError> {
    let condition = request.parameters.condition.clone();
    let named = request.routed.version.as_ref();
    let object = request.object(bucket)?;
    let invocation = object
        .invocation()
        .with_condition(&condition)
        .with_version(named)
        .with_pairs(tags)
        .digest();
    let change = |head: &mut ObjectHead| {
        request.check_replaced(|| write_tagging(&labels::tags(&head.extensions)))?;
        Ok(tag(head, tags))
    };
    let version = object
        .relabel(named, &condition, invocation, change)
        .await?;
    let mut response = empty(status);
    if bucket.versioning != Versioning::Unversioned || named.is_some() {
        put_version_id(&version, response.headers_mut());
    }
    Ok(response)
}

/// Gives an object these tags, and changes nothing else. Returns whether they changed.
fn tag(head: &mut ObjectHead, tags: &Tags) -> bool {
    if labels::tags(&head.extensions) == *tags {
        return false;
    }
    labels::set_tags(&mut head.extensions, tags);
    true
}
