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

/// Shows the tags of an object, even if it has none.
pub(super) async fn get_object_tagging(
    call: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let found = call.find(bucket, false).await?;
    let mut answer = xml(write_tagging(&labels::tags(&found.head.extensions)));
    call.put_found_version(bucket, &found, answer.headers_mut());
    Ok(answer)
}

/// Replaces all tags of an object.
pub(super) async fn put_object_tagging(
    call: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let tags = &call.parameters.tags;
    call.require_tags(tags)?;
    set(call, bucket, tags, StatusCode::OK).await
}

/// Removes all tags of an object. Succeeds even if there are none.
pub(super) async fn delete_object_tagging(
    call: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    set(call, bucket, &Tags::new(), StatusCode::NO_CONTENT).await
}

async fn set(
    call: &RequestContext,
    bucket: &Bucket,
    tags: &Tags,
    status: StatusCode,
) -> Result<Response, OperationError> {
    let condition = call.parameters.condition.clone();
    let named = call.routed.version.as_ref();
    let object = call.object(bucket)?;
    let invocation = object
        .invocation()
        .with_condition(&condition)
        .with_version(named)
        .with_pairs(tags)
        .digest();
    let change = |head: &mut ObjectHead| Ok(tag(head, tags));
    let version = object
        .relabel(named, &condition, invocation, change)
        .await?;
    let mut answer = empty(status);
    if bucket.versioning != Versioning::Unversioned || named.is_some() {
        put_version_id(&version, answer.headers_mut());
    }
    Ok(answer)
}

/// Gives an object these tags, and changes nothing else. Returns whether they changed.
fn tag(head: &mut ObjectHead, tags: &Tags) -> bool {
    if labels::tags(&head.extensions) == *tags {
        return false;
    }
    labels::set_tags(&mut head.extensions, tags);
    true
}
