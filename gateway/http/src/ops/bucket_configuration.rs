//! GetBucketLocation, and the S3 settings that Ringfort does not implement. Clients can read those, but cannot turn them on.

use super::RequestContext;
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::configuration::{Configuration, SettingScope};
use ringfort_s3::switched_off::ACCELERATION;
use ringfort_s3::xml::write_bucket::location;

/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetBucketLocation.html>
///
/// Clients sign for the region that this names. So every bucket is in the store's, even one that was created under another.
pub(super) fn get_bucket_location(request: &RequestContext) -> Response {
    xml(location(request.gateway.catalog().region()))
}

/// Handles a GET of a setting that Ringfort does not implement. Responds as S3 does when the setting is not configured.
pub(super) async fn get(
    request: &RequestContext,
    bucket: &Bucket,
    configuration: &Configuration,
) -> Result<Response, OperationError> {
    require(request, bucket, configuration.of).await?;
    let absent = configuration.absent(&request.routed.query, bucket.settings.switched_off);
    Ok(xml(absent.map_err(|error| match configuration.of {
        SettingScope::Bucket => error.with_extra("BucketName", bucket.name.as_str()),
        SettingScope::Object => error,
    })?))
}

/// Handles a PUT of a setting that Ringfort does not implement. Succeeds only if the document asks for the behaviour that already
/// applies.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    configuration: &Configuration,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let suspends_acceleration = configuration.check_same(document)?;
    require(request, bucket, configuration.of).await?;
    if suspends_acceleration {
        let catalog = request.gateway.catalog();
        catalog
            .set_setting(bucket, ACCELERATION, Some(Vec::new()))
            .await?;
    }
    let mut response = empty(StatusCode::OK);
    request.put_version(response.headers_mut());
    Ok(response)
}

/// Handles a DELETE of a setting that Ringfort does not implement, and that is therefore never set. As on S3, this succeeds,
/// except for settings that are addressed by an id.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
    configuration: &Configuration,
) -> Result<Response, OperationError> {
    require(request, bucket, configuration.of).await?;
    if let Some(code) = configuration.delete_refusal {
        return Err(code.into());
    }
    let mut response = empty(StatusCode::NO_CONTENT);
    request.put_version(response.headers_mut());
    Ok(response)
}

/// Checks that the object exists, if the setting belongs to an object. The bucket is already known to exist.
async fn require(
    request: &RequestContext,
    bucket: &Bucket,
    of: SettingScope,
) -> Result<(), OperationError> {
    if of == SettingScope::Bucket {
        return Ok(());
    }
    request.find(bucket, false).await.map(drop)
}
