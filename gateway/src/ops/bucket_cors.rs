//! GetBucketCors, PutBucketCors (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketCors.html>) and DeleteBucketCors.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::{OperationError};
use crate::exchange::{Response, empty, xml};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::xml::cors::{read_cors, write_cors};
use bytes::Bytes;
use http::StatusCode;
use ringfort_types::form::ExtensionTag;

/// Shows the rules as they were set.
pub(super) fn get_bucket_cors(bucket: &Bucket) -> Result<Response, OperationError> {
    let cors = bucket.cors.as_ref().ok_or_else(|| {
        S3Error::new(ErrorCode::NoSuchCORSConfiguration)
            .with_extra("BucketName", bucket.name.as_str())
    })?;
    Ok(xml(write_cors(cors)))
}

/// Replaces all rules. Once this returns, every gateway follows them.
pub(super) async fn put_bucket_cors(
    call: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let cors = read_cors(document)?;
    call.require_form(ExtensionTag::CORS, "cors")?;
    let catalog = call.gateway.catalog();
    catalog.set_cors(bucket, Some(&cors)).await?;
    Ok(empty(StatusCode::OK))
}

/// Removes all rules. Succeeds even if there are none.
pub(super) async fn delete_bucket_cors(call: &RequestContext, bucket: &Bucket) -> Result<Response, OperationError> {
    call.gateway.catalog().set_cors(bucket, None).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}
