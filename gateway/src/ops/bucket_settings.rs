//! Get, Put and Delete for every setting in the table of [`ringfort_s3::settings`].

use super::RequestContext;
use crate::exchange::{Response, empty, xml};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::S3Error;
use ringfort_s3::settings::Setting;

/// Shows a setting as it was set.
pub(super) fn get(bucket: &Bucket, setting: Setting) -> Result<Response, OperationError> {
    let missing =
        || S3Error::new(setting.spec().missing).with_extra("BucketName", bucket.name.as_str());
    Ok(xml(bucket
        .settings
        .document(setting)
        .ok_or_else(missing)?))
}

/// Replaces a setting. Once this returns, every gateway follows it.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    setting: Setting,
    document: &[u8],
) -> Result<Response, OperationError> {
    let (spec, parsed) = (setting.spec(), setting.parse(document)?);
    request.require_form(spec.tag, spec.sub_resource)?;
    let catalog = request.gateway.catalog();
    catalog
        .set_setting(bucket, spec.tag, Some(parsed.encoded))
        .await?;
    if spec.controls_access {
        request.audit_change(bucket, &parsed.summary.unwrap_or_default());
    }
    Ok(empty(StatusCode::OK))
}

/// Removes a setting. Succeeds even if it is not set.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
    setting: Setting,
) -> Result<Response, OperationError> {
    let spec = setting.spec();
    request
        .gateway
        .catalog()
        .set_setting(bucket, spec.tag, None)
        .await?;
    if spec.controls_access {
        request.audit_change(bucket, "none");
    }
    Ok(empty(StatusCode::NO_CONTENT))
}
