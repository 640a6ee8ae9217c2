//! Takes, shows and deletes a bucket's snapshots, and sets their schedule.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::StatusCode;
use ringfort_admin_api::rights::Right;
use ringfort_admin_api::snapshot::{
    DeleteSnapshot, DeleteSnapshotHold, DeleteSnapshotSchedule, GetSnapshot, GetSnapshots,
    PostSnapshot, PutSnapshotExpiry, PutSnapshotSchedule, SnapshotEvidence, SnapshotInfo,
    SnapshotList, SnapshotSchedule,
};
use ringfort_catalog::{Bucket, Catalog, Snapshot, SnapshotError};
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::timeout;

/// How long the health report waits for the buckets.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(10);
const SITE_SCHEDULE: &str = "the bucket has the schedule of its site, which an operator changes with `ringfort site schedule`";

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    GetSnapshots { name }: GetSnapshots,
) -> Result<SnapshotList, ApiError> {
    current_list(&state, &name).await
}

pub(crate) async fn show(
    state: AdminState,
    _: Caller,
    GetSnapshot { name, snapshot }: GetSnapshot,
) -> Result<SnapshotInfo, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    Ok(to_info(&bucket, find(&bucket, &snapshot)?))
}

pub(crate) async fn create(
    state: AdminState,
    caller: Caller,
    PostSnapshot { name, body }: PostSnapshot,
) -> Result<SnapshotInfo, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    // The leading site's keys work here too. They must not use up the snapshots that this site's schedule needs.
    if runs_site_schedule(&state, &bucket).await? {
        caller.require(Right::CreateSnapshots)?;
    }
    let complete_ms = state.replicator.complete_before_ms(&bucket).await;
    let dated = || bucket.dated_snapshot_name("", state.now_ms());
    let chosen = body.name.unwrap_or_else(dated);
    let snapshot = state
        .catalog
        .create_snapshot(&bucket, &chosen, false, complete_ms)
        .await?;
    caller.changed(&bucket.owner, "CreateSnapshot", &name, &chosen);
    let mut info = to_info(&bucket, &snapshot);
    info.complete_before_ms = complete_ms;
    Ok(info)
}

pub(crate) async fn delete(
    state: AdminState,
    caller: Caller,
    DeleteSnapshot { name, snapshot }: DeleteSnapshot,
) -> Result<SnapshotList, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    let generation = find(&bucket, &snapshot)?.generation;
    // The leader's keys work here too, and must not reach any snapshot that guards against them.
    let is_of_site = bucket.snapshots.notes.of_site.contains(&generation);
    if is_of_site || runs_site_schedule(&state, &bucket).await? {
        caller.require(Right::ManageSnapshots)?;
    }
    // Logged first: a deletion that reports a failure may still take effect.
    caller.changed(&bucket.owner, "DeleteSnapshot", &name, &snapshot);
    state.catalog.delete_snapshot(&bucket, generation).await?;
    current_list(&state, &name).await
}

pub(crate) async fn set_schedule(
    state: AdminState,
    caller: Caller,
    PutSnapshotSchedule { name, body }: PutSnapshotSchedule,
) -> Result<SnapshotList, ApiError> {
    body.check().map_err(ApiError::invalid)?;
    let bucket = state.catalog.require_bucket(&name).await?;
    if runs_site_schedule(&state, &bucket).await? {
        return Err(ApiError::invalid(SITE_SCHEDULE));
    }
    let (every_seconds, keep) = (body.every_seconds, body.keep);
    let schedule = ringfort_catalog::SnapshotSchedule {
        every_seconds,
        keep,
    };
    state
        .catalog
        .set_snapshot_schedule(&bucket, Some(schedule))
        .await?;
    let value = format!("every {every_seconds} s, keep {keep}");
    caller.changed(&bucket.owner, "PutSnapshotSchedule", &name, &value);
    current_list(&state, &name).await
}

pub(crate) async fn end_schedule(
    state: AdminState,
    caller: Caller,
    DeleteSnapshotSchedule { name }: DeleteSnapshotSchedule,
) -> Result<SnapshotList, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    if runs_site_schedule(&state, &bucket).await? {
        return Err(ApiError::invalid(SITE_SCHEDULE));
    }
    state.catalog.set_snapshot_schedule(&bucket, None).await?;
    caller.changed(&bucket.owner, "DeleteSnapshotSchedule", &name, "");
    current_list(&state, &name).await
}

pub(crate) async fn set_expiry(
    state: AdminState,
    caller: Caller,
    PutSnapshotExpiry { name, body }: PutSnapshotExpiry,
) -> Result<SnapshotList, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    state
        .catalog
        .expire_older_versions(&bucket, body.days)
        .await?;
    let value = format!("older versions expire after {} days", body.days);
    caller.changed(
        &bucket.owner,
        "PutBucketLifecycleConfiguration",
        &name,
        &value,
    );
    current_list(&state, &name).await
}

pub(crate) async fn release_hold(
    state: AdminState,
    caller: Caller,
    DeleteSnapshotHold { name }: DeleteSnapshotHold,
) -> Result<SnapshotList, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    if !bucket.snapshots.notes.of_site.is_empty() {
        caller.require(Right::ManageSnapshots)?;
    }
    if state.catalog.release_recovery_hold(&bucket).await? {
        caller.changed(&bucket.owner, "ReleaseRecoveryHold", &name, "");
    }
    current_list(&state, &name).await
}

/// What the health report judges.
#[boxed]
pub(crate) async fn evidence(state: &AdminState) -> SnapshotEvidence {
    let catalog = &state.catalog;
    let buckets = timeout(EVIDENCE_TIMEOUT, catalog.buckets_with_snapshots()).await;
    let buckets = buckets.map_err(|_| "reading the buckets took too long".to_owned())?;
    let buckets = buckets.map_err(|error| error.to_string())?;
    let lists = buckets
        .iter()
        .map(|it| (it.name.to_string(), to_list(catalog, it)));
    let is_relevant = |it: &SnapshotList| it.is_in_use() || it.has_recovery_hold;
    Ok(lists.filter(|(_, list)| is_relevant(list)).collect())
}

pub(crate) fn find<'a>(bucket: &'a Bucket, name: &str) -> Result<&'a Snapshot, SnapshotError> {
    bucket
        .snapshots
        .named(name)
        .ok_or(SnapshotError::NoSuchSnapshot)
}

async fn runs_site_schedule(state: &AdminState, bucket: &Bucket) -> Result<bool, ApiError> {
    Ok(bucket.follows_site() && state.catalog.site_schedule().await?.is_some())
}

async fn current_list(state: &AdminState, name: &str) -> Result<SnapshotList, ApiError> {
    let bucket = state.catalog.require_bucket(name).await?;
    Ok(to_list(&state.catalog, &bucket))
}

fn to_list(catalog: &Catalog, bucket: &Bucket) -> SnapshotList {
    let schedule = bucket.running_schedule().map(|it| SnapshotSchedule {
        every_seconds: it.every_seconds,
        keep: it.keep,
    });
    let last = schedule.zip(bucket.scheduled_snapshots().next_back());
    let rules = bucket.lifecycle.as_deref();
    let snapshots = bucket.snapshots.list.iter();
    SnapshotList {
        snapshots: snapshots.map(|it| to_info(bucket, it)).collect(),
        schedule,
        next_ms: last.map(|(schedule, newest)| {
            newest
                .created_ms
                .saturating_add(schedule.every_seconds.saturating_mul(1000))
        }),
        obstacle: catalog.snapshot_obstacle(bucket),
        expires_older_versions: rules.is_some_and(|it| it.expires_older_versions()),
        // The hold restrains only lifecycle passes.
        has_recovery_hold: bucket.snapshots.hold.is_some() && bucket.needs_lifecycle(),
    }
}

fn to_info(bucket: &Bucket, snapshot: &Snapshot) -> SnapshotInfo {
    let noted = bucket.snapshots.notes.of_copy.get(&snapshot.generation);
    let since_ms = bucket.role.as_ref().map_or(0, |it| it.since_ms);
    SnapshotInfo {
        // An old snapshot may have no note.
        is_of_copy: noted.is_some() || (bucket.is_copy() && since_ms <= snapshot.created_ms),
        complete_before_ms: noted.copied().flatten(),
        name: snapshot.name.clone(),
        alias: bucket.alias_of(snapshot),
        created_ms: snapshot.created_ms,
        is_final: snapshot.is_final,
        is_scheduled: snapshot.is_scheduled,
    }
}

impl From<SnapshotError> for ApiError {
    fn from(error: SnapshotError) -> Self {
        let (status, code) = match error {
            SnapshotError::Catalog(error) => return error.into(),
            SnapshotError::InvalidName => (StatusCode::BAD_REQUEST, "Invalid"),
            SnapshotError::NoSuchSnapshot => (StatusCode::NOT_FOUND, "NoSuchSnapshot"),
            SnapshotError::Exists => (StatusCode::CONFLICT, "SnapshotExists"),
            SnapshotError::TooMany => (StatusCode::CONFLICT, "TooManySnapshots"),
            SnapshotError::NotVersioned => {
                let why = format!("{error}: `ringfort snapshot create --help` shows how");
                return Self::conflict("InvalidBucketState", why);
            }
        };
        Self::new(status, code, error.to_string())
    }
}
