//! Roles that can be assumed: create, list, show, delete.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::{ApiError, JsonBody};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use ringfort_admin_api::message::Deleted;
use ringfort_admin_api::role::{RoleInfo, RoleList, RolePolicy};
use ringfort_catalog::{Identity, IdentityKind, IdentityRef, NewIdentity, RoleTerms};

const KIND: IdentityKind = IdentityKind::Role;

/// Creates a role.
#[utoipa::path(post, path = "/admin/v1/roles/{account}", request_body = RoleInfo,
    responses((status = 201, body = RoleInfo)))]
pub(crate) async fn create(
    State(state): State<AdminState>,
    caller: Caller,
    Path(account): Path<String>,
    JsonBody(request): JsonBody<RoleInfo>,
) -> Result<(StatusCode, Json<RoleInfo>), ApiError> {
    let catalog = &state.catalog;
    let new = NewIdentity {
        name: request.name,
        ..NewIdentity::default()
    };
    let trust = request.trust.clone();
    let terms = RoleTerms {
        trust: request.trust,
        session_max_s: request.session_max_s,
        description: request.description,
    };
    let policies = request.policies.into_iter();
    let policies = policies.map(|policy| (policy.name, policy.document));
    let created = catalog.create_role(
        &account,
        new,
        terms,
        policies.collect(),
        caller.shared_limit(),
    );
    let role = created.await?;
    let what = format!("role/{}", role.name);
    caller.changed(&account, "CreateRole", &what, &trust);
    Ok((StatusCode::CREATED, Json(to_info(role)?)))
}

/// Lists an account's roles.
#[utoipa::path(get, path = "/admin/v1/roles/{account}", responses((status = 200, body = RoleList)))]
pub(crate) async fn list(
    State(state): State<AdminState>,
    Path(account): Path<String>,
) -> Result<Json<RoleList>, ApiError> {
    let roles = state.catalog.identities(&account, KIND).await?;
    let roles = roles.into_iter().map(to_info);
    Ok(Json(RoleList {
        roles: roles.collect::<Result<_, _>>()?,
    }))
}

/// Shows a role.
#[utoipa::path(get, path = "/admin/v1/roles/{account}/{name}", responses((status = 200, body = RoleInfo)))]
pub(crate) async fn show(
    State(state): State<AdminState>,
    Path((account, name)): Path<(String, String)>,
) -> Result<Json<RoleInfo>, ApiError> {
    let role = state.catalog.identity(&account, KIND, &name).await?;
    Ok(Json(to_info(role)?))
}

/// Deletes a role and ends its sessions.
#[utoipa::path(delete, path = "/admin/v1/roles/{account}/{name}", responses((status = 200, body = Deleted)))]
pub(crate) async fn delete(
    State(state): State<AdminState>,
    caller: Caller,
    Path((account, name)): Path<(String, String)>,
) -> Result<Json<Deleted>, ApiError> {
    let catalog = &state.catalog;
    catalog.purge_identity(&account, KIND, &name).await?;
    caller.changed(&account, "DeleteRole", &format!("role/{name}"), "");
    Ok(Json(Deleted { deleted: name }))
}

fn to_info(role: Identity) -> Result<RoleInfo, ApiError> {
    let terms = role.role_terms()?;
    let arn = role.arn(KIND);
    let policies = role.inline.into_iter();
    let attached = role.attached.into_iter();
    Ok(RoleInfo {
        arn,
        account: role.account,
        name: role.name,
        description: terms.description,
        session_max_s: terms.session_max_s,
        created_ms: role.created_ms,
        trust: terms.trust,
        policies: policies
            .map(|(name, document)| RolePolicy { name, document })
            .collect(),
        attached: attached.map(|IdentityRef { name, .. }| name).collect(),
    })
}
