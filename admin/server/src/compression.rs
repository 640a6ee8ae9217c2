//! The compression of buckets, and the store's default for new ones.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::compression::{
    CompressionSetting, PutBucketCompression, PutDefaultCompression,
};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::Compression;

pub(crate) async fn set_of_bucket(
    state: AdminState,
    caller: Caller,
    PutBucketCompression { name, body }: PutBucketCompression,
) -> Result<CompressionSetting, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    caller.require_for(Right::ManageAccounts, &bucket.owner)?;
    let setting = Some(admit(&state, &body.compression)?);
    state.catalog.set_compression(&bucket, setting).await?;
    caller.changed(&bucket.owner, "SetCompression", &name, &body.compression);
    Ok(body)
}

pub(crate) async fn set_default(
    state: AdminState,
    caller: Caller,
    PutDefaultCompression { body }: PutDefaultCompression,
) -> Result<CompressionSetting, ApiError> {
    let (catalog, setting) = (&state.catalog, admit(&state, &body.compression)?);
    catalog
        .set_default_compression(caller.name(), setting)
        .await?;
    caller.changed("", "SetDefaultCompression", "", &body.compression);
    // The caller's next bucket may be created through another gateway.
    catalog.settle_keys().await?;
    Ok(body)
}

/// Reads a setting, and refuses it if the feature level is too low.
pub(crate) fn admit(state: &AdminState, word: &str) -> Result<Compression, ApiError> {
    state.catalog.require_compression()?;
    (word.parse()).map_err(|why| ApiError::invalid(format!("compression: {why}")))
}
