//! GetBucketLocation, and the settings that are fixed for every bucket.

use super::Call;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::{Failure};
use crate::exchange::{Answer, empty, xml};
use ringfort_s3::configuration::{Configuration, Owner};
use ringfort_s3::xml::write_bucket::location;
use bytes::Bytes;
use http::StatusCode;

/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetBucketLocation.html>
pub(super) fn get_bucket_location(bucket: &Bucket) -> Answer {
    xml(location(&bucket.region))
}

/// Reports that an existing bucket or object has no such setting.
pub(super) async fn get_configuration(
    call: &Call,
    bucket: &Bucket,
    configuration: &Configuration,
) -> Result<Answer, Failure> {
    require(call, bucket, configuration.of).await?;
    let absent = configuration.absent(&call.routed.query);
    Ok(xml(absent.map_err(|error| match configuration.of {
        Owner::Bucket => error.with_extra("BucketName", bucket.name.as_str()),
        Owner::Object => error,
    })?))
}

/// Accepts a setting that is already in effect.
pub(super) async fn put_configuration(
    call: &Call,
    bucket: &Bucket,
    configuration: &Configuration,
    document: &Bytes,
) -> Result<Answer, Failure> {
    configuration.check_same(document)?;
    require(call, bucket, configuration.of).await?;
    let mut answer = empty(StatusCode::OK);
    call.put_version(answer.headers_mut());
    Ok(answer)
}

/// Removes a setting that does not exist. In S3 that succeeds, except for settings with ids.
pub(super) async fn delete_configuration(
    call: &Call,
    bucket: &Bucket,
    configuration: &Configuration,
) -> Result<Answer, Failure> {
    require(call, bucket, configuration.of).await?;
    if let Some(code) = configuration.delete_refusal {
        return Err(code.into());
    }
    let mut answer = empty(StatusCode::NO_CONTENT);
    call.put_version(answer.headers_mut());
    Ok(answer)
}

/// The bucket has already been checked; an object must exist.
async fn require(call: &Call, bucket: &Bucket, of: Owner) -> Result<(), Failure> {
    if of == Owner::Bucket {
        return Ok(());
    }
    call.find(bucket, false).await.map(drop)
}
