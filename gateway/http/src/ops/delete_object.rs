//! DeleteObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_DeleteObject.html>).

use super::versions::put_version_id;
use super::{RequestContext, put_header};
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::not_found::DELETE_MARKER;

/// Removes the object. Succeeds even if it does not exist.
pub(super) async fn delete_object(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let object = request.object(bucket)?;
    let condition = &request.parameters.condition;
    let version = request.routed.version.as_ref();
    let may_bypass = request.may_bypass(bucket, &request.access()).await?;
    let result = object.delete(version, condition, may_bypass).await;
    let version_id = version.map(|it| it.as_str());
    request.audit_deletion(bucket, object.key.as_str(), version_id, &result);
    let deleted = result?;
    request.audit_bypass(object, &deleted);
    let mut response = empty(StatusCode::NO_CONTENT);
    if let Some(version) = &deleted.version {
        put_version_id(version, response.headers_mut());
    }
    if deleted.is_marker {
        put_header(response.headers_mut(), DELETE_MARKER, "true");
    }
    Ok(response)
}
