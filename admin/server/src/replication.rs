//! Defines remotes, and sets up, follows and compares replication. The gateways do the copying.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::{ApiError, JsonBody};
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use futures_util::FutureExt as _;
use ringfort_admin_api::message::Deleted;
use ringfort_admin_api::replication::{
    AddRemote, AddReplication, ChangeLinks, ComparePage, CompareRequest, LinkInfo, LinkList,
    ParkedPage, REMOTES_PATH, REPLICATION_PATH, RemoteInfo, RemoteList,
};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Catalog, DefinitionKind as _};
use ringfort_import::SourceClient;
use ringfort_replication::{ReplicationError, Replicator};
use serde::Deserialize;
use std::time::Duration;
use utoipa::IntoParams;

/// `status` and `doctor` must answer even if the catalog cannot be read.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

fn replicator(state: &AdminState) -> Replicator {
    Replicator::new(state.catalog.clone(), SourceClient::default())
}

/// Lists remotes.
#[utoipa::path(get, path = REMOTES_PATH, responses((status = 200, body = RemoteList)))]
pub(crate) async fn list_remotes(
    State(state): State<AdminState>,
) -> Result<Json<RemoteList>, ApiError> {
    let remotes = replicator(&state).list_remotes().await?;
    Ok(Json(RemoteList { remotes }))
}

/// Tests and defines a remote.
#[utoipa::path(put, path = "/admin/v1/remotes/{name}", request_body = AddRemote, responses((status = 200, body = RemoteInfo)))]
pub(crate) async fn add_remote(
    State(state): State<AdminState>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<AddRemote>,
) -> Result<Json<RemoteInfo>, ApiError> {
    let replicator = replicator(&state);
    replicator.add_remote(&name, request).await?;
    let info = replicator.remote_info(&name).await?;
    caller.changed("", "AddRemote", &name, &info.endpoint);
    Ok(Json(info))
}

/// Checks that a remote answers, and accepts its key.
#[utoipa::path(post, path = "/admin/v1/remotes/{name}/test", responses((status = 200, body = RemoteInfo)))]
pub(crate) async fn test_remote(
    State(state): State<AdminState>,
    Path(name): Path<String>,
) -> Result<Json<RemoteInfo>, ApiError> {
    let replicator = replicator(&state);
    replicator.test_definition(&name).await?;
    Ok(Json(replicator.remote_info(&name).await?))
}

/// Removes a remote to which no bucket is replicated.
#[utoipa::path(delete, path = "/admin/v1/remotes/{name}", responses((status = 200, body = Deleted)))]
pub(crate) async fn remove_remote(
    State(state): State<AdminState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<Deleted>, ApiError> {
    replicator(&state).remove_definition(&name).await?;
    caller.changed("", "RemoveRemote", &name, "");
    Ok(Json(Deleted { deleted: name }))
}

/// Shows the replication of all buckets.
#[utoipa::path(get, path = REPLICATION_PATH, responses((status = 200, body = LinkList)))]
pub(crate) async fn list(State(state): State<AdminState>) -> Result<Json<LinkList>, ApiError> {
    let links = replicator(&state).links().await?;
    Ok(Json(LinkList { links }))
}

/// Shows the replication of a bucket.
#[utoipa::path(get, path = "/admin/v1/replication/{bucket}", responses((status = 200, body = LinkList)))]
pub(crate) async fn show(
    State(state): State<AdminState>,
    Path(bucket): Path<String>,
) -> Result<Json<LinkList>, ApiError> {
    let links = replicator(&state).links_of(&bucket).await?;
    Ok(Json(LinkList { links }))
}

/// Replicates a bucket: creates the target, enables versioning on both sides, and adds a rule.
#[utoipa::path(post, path = "/admin/v1/replication/{bucket}/rules", request_body = AddReplication,
    responses((status = 200, body = LinkList)))]
pub(crate) async fn add(
    State(state): State<AdminState>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(request): JsonBody<AddReplication>,
) -> Result<Json<LinkList>, ApiError> {
    replicator(&state).add_rule(&bucket, &request).await?;
    caller.changed("", "AddReplication", &bucket, &request.target);
    show(State(state), Path(bucket)).await
}

/// Retries, resumes, repeats or ends a bucket's replication.
#[utoipa::path(post, path = "/admin/v1/replication/{bucket}", request_body = ChangeLinks, responses((status = 200, body = LinkList)))]
pub(crate) async fn change(
    State(state): State<AdminState>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(ChangeLinks { action, target }): JsonBody<ChangeLinks>,
) -> Result<Json<LinkList>, ApiError> {
    let replicator = replicator(&state);
    let changed = replicator.change_links(&bucket, target.as_deref(), action);
    changed.await?;
    caller.changed("", "ChangeReplication", &bucket, &format!("{action:?}"));
    show(State(state), Path(bucket)).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ParkedQuery {
    /// `REMOTE/BUCKET`.
    target: String,
    /// The `next` of the previous page.
    after: Option<String>,
}

/// Shows a page of the keys that keep failing.
#[utoipa::path(get, path = "/admin/v1/replication/{bucket}/parked", params(ParkedQuery), responses((status = 200, body = ParkedPage)))]
pub(crate) async fn parked(
    State(state): State<AdminState>,
    Path(bucket): Path<String>,
    query: Result<Query<ParkedQuery>, QueryRejection>,
) -> Result<Json<ParkedPage>, ApiError> {
    let query = query.map_err(|why| ApiError::invalid(why.body_text()))?;
    let replicator = replicator(&state);
    let page = replicator.parked_keys(&bucket, &query.target, query.after.as_deref());
    Ok(Json(page.await?))
}

/// Compares a page of a bucket's keys with its copy.
#[utoipa::path(post, path = "/admin/v1/replication/{bucket}/compare", request_body = CompareRequest,
    responses((status = 200, body = ComparePage)))]
pub(crate) async fn compare(
    State(state): State<AdminState>,
    Path(bucket): Path<String>,
    JsonBody(request): JsonBody<CompareRequest>,
) -> Result<Json<ComparePage>, ApiError> {
    Ok(Json(replicator(&state).compare(&bucket, &request).await?))
}

/// Starts the replication of a restored bucket. Returns the reason if that fails.
pub(crate) async fn note_restored(catalog: &Catalog, bucket: &str) -> Option<String> {
    let replicator = Replicator::new(catalog.clone(), SourceClient::default());
    let noted = replicator.note_restored(bucket).await;
    noted.err().map(|error| error.to_string())
}

/// The links for the cluster's status, or why they cannot be read now.
pub(crate) async fn for_status(state: &AdminState) -> Result<Vec<LinkInfo>, String> {
    let replicator = replicator(state);
    let links = tokio::time::timeout(STATUS_TIMEOUT, replicator.links().boxed());
    let links = links.await.map_err(|_| "it took too long")?;
    links.map_err(|error| error.to_string())
}

impl From<ReplicationError> for ApiError {
    fn from(error: ReplicationError) -> Self {
        let (status, code) = match error {
            ReplicationError::Local(OperationError::Catalog(error)) => return error.into(),
            ReplicationError::Invalid(_) | ReplicationError::Local(OperationError::Refused(_)) => {
                (StatusCode::BAD_REQUEST, "Invalid")
            }
            ReplicationError::NotFound(_) => (StatusCode::NOT_FOUND, "NotFound"),
            ReplicationError::Remote(_) => (StatusCode::FAILED_DEPENDENCY, "RemoteFailed"),
            ReplicationError::Local(_) => (StatusCode::SERVICE_UNAVAILABLE, "Unavailable"),
        };
        Self::new(status, code, error.to_string())
    }
}
