//! Get, Put and Delete for every setting in the table of [`ringfort_s3::settings`].

use super::{RequestContext, bucket_error};
use crate::exchange::{Response, empty, xml};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_replication::with_site_rules;
use ringfort_s3::settings::{BucketSettings, Setting};
use ringfort_s3::xml::encryption::{read_encryption_rule, summarize};
use std::sync::Arc;

/// Shows the setting that is in effect: the bucket's own, or else the store's default.
pub(super) async fn get(
    request: &RequestContext,
    bucket: &Bucket,
    setting: Setting,
) -> Result<Response, OperationError> {
    let mut settings = BucketSettings::clone(&bucket.settings);
    if setting == Setting::BucketEncryption
        && let Some(default) = request.gateway.catalog().default_encryption().await?
    {
        let encryption = Arc::make_mut(settings.encryption.get_or_insert_default());
        encryption.default.get_or_insert(default);
    }
    let missing = || bucket_error(setting.spec().missing, bucket);
    Ok(xml(settings.document(setting).ok_or_else(missing)?))
}

/// Replaces a setting. Once this returns, the new value applies on every gateway.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    setting: Setting,
    document: &[u8],
) -> Result<Response, OperationError> {
    let spec = setting.spec();
    let parsed = setting.parse(document)?;
    let catalog = request.gateway.catalog();
    catalog
        .set_setting(bucket, spec.tag, Some(parsed.encoded))
        .await?;
    if spec.controls_access {
        request.audit_change(bucket, &parsed.summary.unwrap_or_default());
    }
    Ok(empty(StatusCode::OK))
}

/// Changes the default encryption, the block on SSE-C, or both. Whichever the document omits stays unchanged.
pub(super) async fn put_encryption(
    request: &RequestContext,
    bucket: &Bucket,
    document: &[u8],
) -> Result<Response, OperationError> {
    let rule = read_encryption_rule(document)?;
    let setting = request
        .gateway
        .catalog()
        .change_encryption(bucket, &rule)
        .await?;
    request.audit_change(bucket, &summarize(&setting));
    Ok(empty(StatusCode::OK))
}

/// Removes a setting. Succeeds even if it is not set.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
    setting: Setting,
) -> Result<Response, OperationError> {
    let spec = setting.spec();
    if setting == Setting::Replication {
        let replicator = request.gateway.replicator();
        replicator.keep_copies(bucket).await?;
    }
    let catalog = request.gateway.catalog();
    if setting == Setting::Replication && bucket.has_site_rule() {
        let kept = with_site_rules(None, bucket.settings.replication.as_deref());
        catalog.set_replication(bucket, kept.as_ref()).await?;
    } else {
        catalog.set_setting(bucket, spec.tag, None).await?;
    }
    if spec.controls_access {
        request.audit_change(bucket, "none");
    }
    Ok(empty(StatusCode::NO_CONTENT))
}
