//! Starts, follows and ends imports. The gateways do the copying.

use crate::caller::Caller;
use crate::error::{ApiError, JsonBody};
use crate::{AdminState, status};
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use ringfort_admin_api::import::{
    ImportAction, ImportConsent, ImportInfo, ImportList, ImportReport, StartImport,
};
use ringfort_admin_api::message::DiskState;
use ringfort_admin_api::rights::Right;
use ringfort_import::{ImportError, Imports, SourceClient};
use ringfort_ring::pool::ChunkHome;
use serde::Deserialize;
use utoipa::IntoParams;

/// Lists imports.
#[utoipa::path(get, path = "/admin/v1/imports", responses((status = 200, body = ImportList)))]
pub(crate) async fn list(State(state): State<AdminState>) -> Result<Json<ImportList>, ApiError> {
    Ok(Json(ImportList {
        imports: Imports(&state.catalog).list().await?,
    }))
}

/// Shows an import.
#[utoipa::path(get, path = "/admin/v1/imports/{name}", responses((status = 200, body = ImportInfo)))]
pub(crate) async fn show(
    State(state): State<AdminState>,
    Path(name): Path<String>,
) -> Result<Json<ImportInfo>, ApiError> {
    Ok(Json(Imports(&state.catalog).info(&name).await?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ConsentQuery {
    /// Codes from the report, separated by commas: the deletions that this pass may make.
    allow_deletions: Option<String>,
    /// Likewise, the policies and ACLs that may make buckets public.
    allow_public: Option<String>,
}

fn consent(query: Result<Query<ConsentQuery>, QueryRejection>) -> Result<ImportConsent, ApiError> {
    let Query(query) = query.map_err(|why| ApiError::invalid(why.body_text()))?;
    let codes = |list: Option<String>| -> Vec<String> {
        let list = list.unwrap_or_default();
        list.split_terminator(',').map(str::to_owned).collect()
    };
    Ok(ImportConsent {
        deletions: codes(query.allow_deletions),
        public: codes(query.allow_public),
    })
}

/// Starts an import. Identities also need `admin:ManageAccounts`.
#[utoipa::path(put, path = "/admin/v1/imports/{name}", params(ConsentQuery), request_body = StartImport, responses((status = 200, body = ImportInfo)))]
pub(crate) async fn start(
    State(state): State<AdminState>,
    caller: Caller,
    Path(name): Path<String>,
    query: Result<Query<ConsentQuery>, QueryRejection>,
    JsonBody(request): JsonBody<StartImport>,
) -> Result<Json<ImportInfo>, ApiError> {
    let consent = consent(query)?;
    if !request.no_identities {
        caller.require(Right::ManageAccounts)?;
    }
    let free_bytes = free_bytes(&state).await;
    let info = Imports(&state.catalog)
        .start(
            &name,
            &request,
            &consent,
            &SourceClient::default(),
            free_bytes,
        )
        .await?;
    let detail = format!("{}{}", info.source, consent.query());
    caller.changed(&info.account, "StartImport", &name, &detail);
    Ok(Json(info))
}

/// Makes another pass, or finishes or cancels an import.
#[utoipa::path(post, path = "/admin/v1/imports/{name}", params(ConsentQuery), request_body = ImportAction, responses((status = 200, body = ImportInfo)))]
pub(crate) async fn change(
    State(state): State<AdminState>,
    caller: Caller,
    Path(name): Path<String>,
    query: Result<Query<ConsentQuery>, QueryRejection>,
    JsonBody(action): JsonBody<ImportAction>,
) -> Result<Json<ImportInfo>, ApiError> {
    let consent = consent(query)?;
    let info = Imports(&state.catalog)
        .change(&name, action, &consent)
        .await?;
    let detail = format!("{action:?}{}", consent.query());
    caller.changed(&info.account, "ChangeImport", &name, &detail);
    Ok(Json(info))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReportQuery {
    /// From 0.
    page: Option<u64>,
}

/// Shows a page of what the current or last pass has not carried over.
#[utoipa::path(get, path = "/admin/v1/imports/{name}/report", params(ReportQuery), responses((status = 200, body = ImportReport)))]
pub(crate) async fn report(
    State(state): State<AdminState>,
    Path(name): Path<String>,
    query: Result<Query<ReportQuery>, QueryRejection>,
) -> Result<Json<ImportReport>, ApiError> {
    let query = query.map_err(|why| ApiError::invalid(why.body_text()))?;
    Ok(Json(
        Imports(&state.catalog)
            .report(&name, query.page.unwrap_or(0))
            .await?,
    ))
}

/// The room for STANDARD objects if the disks fill evenly; `None` unless every node answers.
async fn free_bytes(state: &AdminState) -> Option<u64> {
    let (layout, status) = (state.coordinator.layout()?, status::gather(state).await);
    let disks = status
        .nodes
        .iter()
        .flat_map(|node| &node.disks)
        .filter(|disk| disk.weight_bytes > 0);
    let room = |disk: &DiskState| {
        Some(
            disk.free_bytes
                .saturating_sub(disk.health.as_ref()?.reserve_bytes),
        )
    };
    let raw_bytes: u64 = disks.map(room).sum::<Option<_>>()?;
    let (useful, stored) = match layout.home_for(None) {
        ChunkHome::Pool(id) => layout
            .pool(id)
            .map(|pool| (pool.code.k(), pool.code.width()))?,
        ChunkHome::Standard | ChunkHome::Class(_) => (1, status.replicas.into()),
    };
    Some(raw_bytes.checked_div(stored as u64)? * useful as u64)
}

impl From<ImportError> for ApiError {
    fn from(error: ImportError) -> Self {
        let (status, code) = match error {
            ImportError::Catalog(error) => return error.into(),
            ImportError::NotFound(_) => (StatusCode::NOT_FOUND, "NoSuchImport"),
            ImportError::Invalid(_) => (StatusCode::BAD_REQUEST, "Invalid"),
            ImportError::Conflict(_) => (StatusCode::CONFLICT, "InvalidImportState"),
            ImportError::Source(_) => (StatusCode::FAILED_DEPENDENCY, "SourceFailed"),
        };
        Self::new(status, code, error.to_string())
    }
}
