//! Defines, lists, tests and removes the targets of event notifications.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::{ApiError, JsonBody};
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::target::{AddTarget, AddedTarget, TargetList, TargetName};
use ringfort_catalog::{DefinitionError, DefinitionKind as _};
use serde::Deserialize;
use utoipa::IntoParams;

/// Lists targets, with their lag and errors.
#[utoipa::path(get, path = "/admin/v1/targets", responses((status = 200, body = TargetList)))]
pub(crate) async fn list(State(state): State<AdminState>) -> Result<Json<TargetList>, ApiError> {
    let targets = state.notifier.list(&state.feeds).await?;
    Ok(Json(TargetList { targets }))
}

/// Sends a test event to a target, and stores its definition if it acknowledges.
#[utoipa::path(put, path = "/admin/v1/targets/{name}", request_body = AddTarget, responses((status = 200, body = AddedTarget)))]
pub(crate) async fn add(
    State(state): State<AdminState>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<AddTarget>,
) -> Result<Json<AddedTarget>, ApiError> {
    // It would count as a key of its own, and the receiver would reject every signature.
    let secret = request.definition.signing_secret.as_deref();
    if secret.is_some_and(|it| it.find("whsec_").is_some_and(|at| at > 0)) {
        return Err(ApiError::invalid(
            "the signing secret has quotes or other text before whsec_: give only the secret",
        ));
    }
    let added = state.notifier.add(&name, request).await.map_err(refusal)?;
    caller.changed(OPERATORS_ACCOUNT, "AddTarget", &name, &added.address);
    Ok(Json(added))
}

/// Sends a test event to a target.
#[utoipa::path(post, path = "/admin/v1/targets/{name}/test", responses((status = 200, body = TargetName)))]
pub(crate) async fn test(
    State(state): State<AdminState>,
    Path(name): Path<String>,
) -> Result<Json<TargetName>, ApiError> {
    state
        .notifier
        .test_definition(&name)
        .await
        .map_err(refusal)?;
    Ok(Json(TargetName { name }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct RemoveQuery {
    /// Removes it even if buckets use it.
    force: Option<bool>,
}

/// Removes a target.
#[utoipa::path(delete, path = "/admin/v1/targets/{name}", params(RemoveQuery), responses((status = 200, body = TargetName)))]
pub(crate) async fn remove(
    State(state): State<AdminState>,
    caller: Caller,
    Path(name): Path<String>,
    query: Result<Query<RemoveQuery>, QueryRejection>,
) -> Result<Json<TargetName>, ApiError> {
    let query = query.map_err(|why| ApiError::invalid(why.body_text()))?;
    let force = query.force.unwrap_or(false);
    state.notifier.remove(&name, force).await.map_err(refusal)?;
    caller.changed(OPERATORS_ACCOUNT, "RemoveTarget", &name, "");
    Ok(Json(TargetName { name }))
}

/// Targets have error codes of their own.
fn refusal(error: DefinitionError) -> ApiError {
    let (status, code) = match error {
        DefinitionError::NotFound(..) => (StatusCode::NOT_FOUND, "NoSuchTarget"),
        DefinitionError::Exists(..) | DefinitionError::InUse(_) => {
            (StatusCode::CONFLICT, "TargetConflict")
        }
        DefinitionError::ProbeFailed(_) => (StatusCode::FAILED_DEPENDENCY, "TargetFailed"),
        _ => return error.into(),
    };
    ApiError::new(status, code, error.to_string())
}
