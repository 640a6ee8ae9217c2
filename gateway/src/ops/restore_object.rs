//! RestoreObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_RestoreObject.html>).

use super::RequestContext;
use crate::exchange::Response;
use bytes::Bytes;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::restore::read_restore_request;

/// Keeps a local copy of a version that lives in a tier.
pub(super) async fn restore_object(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    read_restore_request(document)?;
    request.find(bucket, false).await?;
    let why = "Restore is not allowed for the object's current storage class";
    Err(S3Error::with_message(ErrorCode::InvalidObjectState, why).into())
}
