//! Roles that can be assumed: create, list, show, delete.

use super::Context;
use super::origin::AdminPeer;
use super::problem::{Body, ProblemAnswer};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use ringfort_admin::message::Deleted;
use ringfort_admin::role::{RoleInfo, RoleList, RolePolicy};
use ringfort_catalog::{Identity, IdentityKind, IdentityRef, NewIdentity, RoleTerms};

const KIND: IdentityKind = IdentityKind::Role;

pub(super) async fn create(
    State(context): State<Context>,
    peer: AdminPeer,
    Path(account): Path<String>,
    Body(wanted): Body<RoleInfo>,
) -> Result<(StatusCode, Json<RoleInfo>), ProblemAnswer> {
    let catalog = &context.catalog;
    let new = NewIdentity {
        name: wanted.name,
        ..NewIdentity::default()
    };
    let trust = wanted.trust.clone();
    let terms = RoleTerms {
        trust: wanted.trust,
        session_max_s: wanted.session_max_s,
        description: wanted.description,
    };
    let policies = wanted.policies.into_iter();
    let policies = policies.map(|policy| (policy.name, policy.document));
    let created = catalog.create_role(&account, new, terms, policies.collect());
    let role = created.await?;
    let what = format!("role/{}", role.name);
    peer.changed(&account, "CreateRole", &what, &trust);
    Ok((StatusCode::CREATED, Json(to_info(role)?)))
}

pub(super) async fn list(
    State(context): State<Context>,
    Path(account): Path<String>,
) -> Result<Json<RoleList>, ProblemAnswer> {
    let roles = context.catalog.identities(&account, KIND).await?;
    let roles = roles.into_iter().map(to_info);
    Ok(Json(RoleList {
        roles: roles.collect::<Result<_, _>>()?,
    }))
}

pub(super) async fn show(
    State(context): State<Context>,
    Path((account, name)): Path<(String, String)>,
) -> Result<Json<RoleInfo>, ProblemAnswer> {
    let role = context.catalog.identity(&account, KIND, &name).await?;
    Ok(Json(to_info(role)?))
}

pub(super) async fn delete(
    State(context): State<Context>,
    peer: AdminPeer,
    Path((account, name)): Path<(String, String)>,
) -> Result<Json<Deleted>, ProblemAnswer> {
    let catalog = &context.catalog;
    catalog.purge_identity(&account, KIND, &name).await?;
    peer.changed(&account, "DeleteRole", &format!("role/{name}"), "");
    Ok(Json(Deleted { deleted: name }))
}

fn to_info(role: Identity) -> Result<RoleInfo, ProblemAnswer> {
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
