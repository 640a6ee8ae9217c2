//! GetBucketWebsite, PutBucketWebsite (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketWebsite.html>) and
//! DeleteBucketWebsite.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::{OperationError};
use crate::exchange::{Response, empty, xml};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::xml::website::{read_website, write_website};
use bytes::Bytes;
use http::StatusCode;
use ringfort_types::form::ExtensionTag;

/// Shows the settings as they were made.
pub(super) fn get_bucket_website(bucket: &Bucket) -> Result<Response, OperationError> {
    let website = bucket.website.as_ref().ok_or_else(|| {
        S3Error::new(ErrorCode::NoSuchWebsiteConfiguration)
            .with_extra("BucketName", bucket.name.as_str())
    })?;
    Ok(xml(write_website(website)))
}

/// Turns a bucket into a website. This does not decide who may read it.
pub(super) async fn put_bucket_website(
    call: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let website = read_website(document)?;
    call.require_form(ExtensionTag::WEBSITE, "website")?;
    let catalog = call.gateway.catalog();
    catalog.set_website(bucket, Some(&website)).await?;
    Ok(empty(StatusCode::OK))
}

/// Removes the settings. Succeeds even if there are none.
pub(super) async fn delete_bucket_website(call: &RequestContext, bucket: &Bucket) -> Result<Response, OperationError> {
    call.gateway.catalog().set_website(bucket, None).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}
