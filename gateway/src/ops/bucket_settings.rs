//! Get, Put and Delete for every setting in the table of [`ringfort_s3::settings`].

use super::RequestContext;
use crate::exchange::{Response, empty, xml};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::error::S3Error;
use ringfort_s3::settings::Setting;
use ringfort_s3::xml::encryption::write_encryption;

/// Shows a setting as it was set. A bucket without a default encryption shows the operator's.
pub(super) fn get(
    request: &RequestContext,
    bucket: &Bucket,
    setting: Setting,
) -> Result<Response, OperationError> {
    if setting == Setting::BucketEncryption
        && let Some(default) = &request.gateway.config().default_encryption
    {
        let mut shown = bucket
            .settings
            .encryption
            .as_deref()
            .cloned()
            .unwrap_or_default();
        shown.default.get_or_insert_with(|| default.clone());
        return Ok(xml(write_encryption(&shown)));
    }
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
