//! Finds the bucket that a request names.

use crate::AdminState;
use crate::error::ApiError;
use ringfort_catalog::Bucket;
use ringfort_s3::names::BucketName;
use std::sync::Arc;

pub(crate) async fn lookup(
    state: &AdminState,
    name: &str,
) -> Result<Option<Arc<Bucket>>, ApiError> {
    let Ok(name) = BucketName::parse(name) else {
        return Ok(None);
    };
    Ok(state.catalog.bucket_fresh(&name).await?)
}

/// The bucket with this name, or the one whose snapshot has it as its alias.
pub(crate) async fn lookup_addressed(
    state: &AdminState,
    name: &str,
) -> Result<Option<Arc<Bucket>>, ApiError> {
    let Ok(name) = BucketName::parse_addressed(name) else {
        return Ok(None);
    };
    match state.catalog.real_name(&name).await? {
        Some(real) => Ok(state.catalog.bucket_fresh(&real).await?),
        None => Ok(None),
    }
}
