//! AbortMultipartUpload (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_AbortMultipartUpload.html>).

use super::RequestContext;
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;

/// Ends the upload.
pub(super) async fn abort_multipart_upload(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    request
        .object(bucket)?
        .abort_upload(request.upload_id()?)
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}
