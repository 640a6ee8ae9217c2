//! Starts, shows and cancels clones. The gateways do the copying.

use crate::buckets::parse_name;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, bucket_lookup};
use ringfort_admin_api::clone::{
    CloneInfo, CloneList, CloneState, GetClone, GetClones, PostClone, PostCloneCancel, UncopiedKey,
};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{CatalogError, CloneEnd, CloneRecord, Sharing};
use ringfort_types::id::ObjectKey;

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    _: GetClones,
) -> Result<CloneList, ApiError> {
    let clones = unfinished(&state).await?;
    Ok(CloneList { clones })
}

/// The right to see jobs does not cover the names of objects.
pub(crate) async fn unfinished(state: &AdminState) -> Result<Vec<CloneInfo>, CatalogError> {
    let jobs = state.catalog.unfinished_clones().await?;
    let clones = jobs.into_iter().map(|job| CloneInfo {
        failures: Vec::new(),
        ..describe(&job.bucket, job.record)
    });
    Ok(clones.collect())
}

pub(crate) async fn start(
    state: AdminState,
    caller: Caller,
    PostClone { body: request }: PostClone,
) -> Result<CloneInfo, ApiError> {
    caller.require(Right::InspectObjects)?;
    let source = state.catalog.require_bucket(&request.source).await?;
    // Whoever manages an account can give themselves a key that reads its buckets, so the copy opens nothing new to them.
    caller.require_for(Right::ManageAccounts, &source.owner)?;
    let catalog = &state.catalog;
    let name = parse_name(&request.bucket)?;
    if request.prefix.len() > ObjectKey::MAX_BYTES || request.prefix.contains('\0') {
        return Err(ApiError::invalid("no key can begin with that prefix"));
    }
    let snapshot = source.snapshots.named(&request.snapshot).ok_or_else(|| {
        let why = "the bucket has no such snapshot: `ringfort snapshot list` shows them";
        ApiError::not_found("NoSuchSnapshot", why)
    })?;
    let sharing = Sharing::new(state.default_object_ownership, source.clone_owner());
    let started = catalog.start_clone((&source, snapshot), &request.prefix, &name, &sharing);
    let record = started.await?.ok_or_else(|| {
        let why = "a bucket of that name exists, and is not this clone: choose another name";
        ApiError::conflict("BucketAlreadyExists", why)
    })?;
    if record.progress.end.is_none() {
        let from = format!("{}/{} at {}", source.name, request.prefix, snapshot.name);
        caller.changed(&source.owner, "CloneBucket", name.as_str(), &from);
        let pinned = catalog.pin_snapshot(&source, snapshot.generation, name.as_str(), true);
        pinned.await?;
    }
    Ok(describe(name.as_str(), record))
}

pub(crate) async fn show(
    state: AdminState,
    _: Caller,
    GetClone { name }: GetClone,
) -> Result<CloneInfo, ApiError> {
    let record = state.catalog.clone_of(&parse_name(&name)?).await?;
    let record = record.ok_or_else(|| no_such_clone("there is no clone of that name"))?;
    Ok(describe(&name, record))
}

pub(crate) async fn cancel(
    state: AdminState,
    caller: Caller,
    PostCloneCancel { name, body }: PostCloneCancel,
) -> Result<CloneInfo, ApiError> {
    let bucket = bucket_lookup::lookup(&state, &name).await?;
    let owner = bucket.as_ref().map_or("", |it| it.owner.as_str());
    caller.require_for(Right::ManageAccounts, owner)?;
    let parsed = parse_name(&name)?;
    let cancelled = state.catalog.cancel_clone(&parsed, body.keeps_bucket);
    let mut record = cancelled
        .await?
        .ok_or_else(|| no_such_clone("no clone is filling that bucket, so nothing was changed"))?;
    let fate = if body.keeps_bucket { "keep" } else { "delete" };
    caller.changed(owner, "CancelClone", &name, fate);
    record.progress.failures.clear();
    Ok(describe(&name, record))
}

fn no_such_clone(why: &str) -> ApiError {
    let message = format!("{why}: `ringfort bucket clones list` shows the unfinished ones");
    ApiError::not_found("NoSuchClone", message)
}

fn describe(bucket: &str, record: CloneRecord) -> CloneInfo {
    let progress = record.progress;
    let failures = progress.failures.into_iter();
    CloneInfo {
        bucket: bucket.to_owned(),
        source: record.source,
        snapshot: record.snapshot,
        prefix: record.prefix,
        state: match progress.end {
            None => CloneState::Running,
            Some(CloneEnd::Incomplete) => CloneState::Incomplete,
            Some(CloneEnd::Done) => CloneState::Done,
            Some(CloneEnd::Cancelled) => CloneState::Cancelled,
        },
        started_ms: record.started_ms,
        objects_total: progress.is_counted.then_some(progress.objects_total),
        bytes_total: progress.is_counted.then_some(progress.bytes_total),
        objects: progress.objects,
        bytes: progress.bytes,
        failed: progress.failed,
        failures: failures
            .map(|(key, reason)| UncopiedKey { key, reason })
            .collect(),
        error: progress.error,
    }
}
