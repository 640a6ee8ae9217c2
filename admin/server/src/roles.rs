//! Roles that can be assumed: create, list, show, delete.

use crate::AdminState;
use crate::accounts::require_existing;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::message::Deleted;
use ringfort_admin_api::role::{
    DeleteRole, GetRole, GetRoles, PostRole, RoleInfo, RoleList, RolePolicy,
};
use ringfort_catalog::{Identity, IdentityKind, IdentityRef, NewIdentity, RoleTerms};

const KIND: IdentityKind = IdentityKind::Role;

pub(crate) async fn create(
    state: AdminState,
    caller: Caller,
    PostRole { account, body }: PostRole,
) -> Result<RoleInfo, ApiError> {
    let catalog = &state.catalog;
    require_existing(catalog, &account).await?;
    state.sites.admit_change(&account, false).await?;
    let new = NewIdentity {
        name: body.name,
        ..NewIdentity::default()
    };
    let trust = body.trust.clone();
    let terms = RoleTerms {
        trust: body.trust,
        session_max_s: body.session_max_s,
        description: body.description,
    };
    let policies = body.policies.into_iter();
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
    to_info(role)
}

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    GetRoles { account }: GetRoles,
) -> Result<RoleList, ApiError> {
    let roles = state.catalog.identities(&account, KIND).await?;
    let roles = roles.into_iter().map(to_info);
    Ok(RoleList {
        roles: roles.collect::<Result<_, _>>()?,
    })
}

pub(crate) async fn show(
    state: AdminState,
    _: Caller,
    GetRole { account, name }: GetRole,
) -> Result<RoleInfo, ApiError> {
    let role = state.catalog.identity(&account, KIND, &name).await?;
    to_info(role)
}

pub(crate) async fn delete(
    state: AdminState,
    caller: Caller,
    DeleteRole { account, name }: DeleteRole,
) -> Result<Deleted, ApiError> {
    let catalog = &state.catalog;
    catalog.purge_identity(&account, KIND, &name).await?;
    caller.changed(&account, "DeleteRole", &format!("role/{name}"), "");
    Ok(Deleted { deleted: name })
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
