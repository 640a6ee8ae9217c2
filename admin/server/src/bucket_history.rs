//! Pages that read a bucket's versions: what it showed earlier, what has changed, and what its snapshots hold.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::search::SearchRights;
use crate::{AdminState, snapshots};
use ringfort_admin_api::snapshot::{
    DiffPage, DiffQuery, GetBucketDiff, GetBucketPast, GetSnapshotSpace, PastPage, SpacePage,
};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_objects::ATTEMPTS_MAX;
use ringfort_objects::history::{KeyRange, Moment};
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::ObjectKey;

pub(crate) async fn diff(
    state: AdminState,
    caller: Caller,
    GetBucketDiff { name, query }: GetBucketDiff,
) -> Result<DiffPage, ApiError> {
    let range = key_range(query.prefix.as_deref(), query.after.as_deref())?;
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.require_bucket(&name).await?;
        check_listing(&state, &caller, &bucket, range, LIST_VERSIONS)?;
        let (from, to) = moments(&bucket, &query)?;
        if let Some(page) = settled(state.objects().diff_page(&bucket, from, to, range).await)? {
            return Ok(page);
        }
    }
    Err(CatalogError::Busy.into())
}

pub(crate) async fn past(
    state: AdminState,
    caller: Caller,
    GetBucketPast { name, query }: GetBucketPast,
) -> Result<PastPage, ApiError> {
    let range = key_range(query.prefix.as_deref(), query.after.as_deref())?;
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.require_bucket(&name).await?;
        check_listing(&state, &caller, &bucket, range, LIST_VERSIONS)?;
        check_versioned(&bucket)?;
        let page = state.objects().past_page(&bucket, query.at_ms, range).await;
        if let Some(page) = settled(page)? {
            return Ok(page);
        }
    }
    Err(CatalogError::Busy.into())
}

pub(crate) async fn space(
    state: AdminState,
    caller: Caller,
    GetSnapshotSpace { name, query }: GetSnapshotSpace,
) -> Result<SpacePage, ApiError> {
    let range = key_range(None, query.after.as_deref())?;
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.require_bucket(&name).await?;
        check_listing(&state, &caller, &bucket, range, LIST_VERSIONS)?;
        if let Some(page) = settled(state.objects().space_page(&bucket, range.after).await)? {
            return Ok(page);
        }
    }
    Err(CatalogError::Busy.into())
}

/// `None`: the bucket has changed meanwhile, and may have lost the snapshot.
pub(crate) fn settled<T>(page: Result<T, OperationError>) -> Result<Option<T>, ApiError> {
    match page {
        Ok(page) => Ok(Some(page)),
        Err(OperationError::BucketChanged) => Ok(None),
        Err(error) => Err(ApiError::unavailable(error.describe())),
    }
}

pub(crate) fn key_range<'a>(
    prefix: Option<&'a str>,
    after: Option<&'a str>,
) -> Result<KeyRange<'a>, ApiError> {
    let prefix = prefix.unwrap_or_default();
    let fits = |text: &str, more| !text.contains('\0') && text.len() <= ObjectKey::MAX_BYTES + more;
    // The position after a folder has one character more than the folder.
    match fits(prefix, 0) && after.is_none_or(|it| fits(it, char::MAX.len_utf8())) {
        true => Ok(KeyRange { prefix, after }),
        false => Err(ApiError::invalid(
            "a prefix or a position has at most 1,024 bytes, and no NUL character",
        )),
    }
}

pub(crate) const LIST_VERSIONS: &str = "s3:ListBucketVersions";

/// A page shows what the S3 listing behind `action` would with this prefix, and a policy may depend on the prefix.
pub(crate) fn check_listing(
    state: &AdminState,
    caller: &Caller,
    bucket: &Bucket,
    range: KeyRange<'_>,
    action: &str,
) -> Result<(), ApiError> {
    let rights = SearchRights {
        state,
        caller,
        bucket,
    };
    if rights.may_list(action, range.prefix) {
        return Ok(());
    }
    Err(ApiError::access_denied(format!(
        "{} lacks the permission {action} for this prefix",
        caller.name()
    )))
}

fn check_versioned(bucket: &Bucket) -> Result<(), ApiError> {
    match bucket.versioning {
        Versioning::Unversioned => Err(ApiError::invalid(
            "the bucket has no versioning, so it does not know what it showed earlier",
        )),
        Versioning::Enabled | Versioning::Suspended => Ok(()),
    }
}

fn moments(bucket: &Bucket, query: &DiffQuery) -> Result<(Moment, Moment), ApiError> {
    let snapshot =
        |name: &str| snapshots::find(bucket, name).map(|it| Moment::Snapshot(it.generation));
    let from = match (&query.from, query.from_ms) {
        (Some(name), None) => snapshot(name)?,
        (None, Some(at_ms)) => check_versioned(bucket).map(|()| Moment::Date(at_ms))?,
        _ => return Err(ApiError::invalid("give either `from` or `from_ms`")),
    };
    Ok((from, query.to.as_deref().map_or(Ok(Moment::Now), snapshot)?))
}
