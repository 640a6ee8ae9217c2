//! Rewinds a page of a bucket's keys to a point in time, or to a snapshot.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::import::free_bytes;
use ringfort_admin_api::bucket_restore::{BucketRestorePage, PostBucketRewind};
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::ATTEMPTS_MAX;
use ringfort_s3::time::iso8601;
use std::time::Duration;

/// A page begins no more keys after this long.
const PAGE_BUDGET: Duration = Duration::from_secs(2);
/// How long the first page looks for a version that is older than its bucket.
const SEARCH_BUDGET: Duration = Duration::from_secs(60);
const TOO_EARLY: &str =
    "no version is that old, so the restore would hide every object: choose a later time";

pub(crate) async fn page(
    state: AdminState,
    caller: Caller,
    PostBucketRewind { body: request }: PostBucketRewind,
) -> Result<BucketRestorePage, ApiError> {
    let name = &request.bucket;
    let objects = state.objects();
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.require_bucket(name).await?;
        objects.check_rewind(&bucket, &request)?;
        let mut free = None;
        if request.after.is_none() {
            free = free_bytes(&state).await;
            match objects.reaches_back(&bucket, &request, SEARCH_BUDGET).await {
                Ok(true) => {}
                Ok(false) => return Err(ApiError::invalid(TOO_EARLY)),
                Err(OperationError::BucketChanged) => continue,
                Err(error) => return Err(ApiError::unavailable(error.describe())),
            }
        }
        // Logged first: a page whose client goes away has an effect, too.
        if !request.is_preview {
            let what = format!("{name}/{}", request.prefix);
            let to = match &request.snapshot {
                Some(snapshot) => format!("snapshot {snapshot}"),
                None => iso8601(request.to_ms),
            };
            caller.changed(&bucket.owner, "RestoreObjects", &what, &to);
        }
        match objects
            .rewind_page(&bucket, &request, PAGE_BUDGET, free)
            .await
        {
            Ok(page) => return Ok(page),
            Err(OperationError::BucketChanged) => {}
            Err(error) => return Err(ApiError::unavailable(error.describe())),
        }
    }
    Err(CatalogError::Busy.into())
}
