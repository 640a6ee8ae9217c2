//! `mc admin group`.

use super::attachments::policy_names;
use super::call::{Call, read_json, read_status, status_name};
use super::{AdminError, AdminResult, Reply, rights};
use ringfort_catalog::audit::excerpt;
use ringfort_catalog::{Identity, IdentityError, IdentityKind, IdentityRights, NewIdentity};
use ringfort_s3::time::iso8601;
use ringfort_wire::task::boxed;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;

const KIND: IdentityKind = IdentityKind::Group;
const ADD_MEMBER: &str = "iam:AddUserToGroup";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GroupChange {
    group: String,
    members: Option<BTreeSet<String>>,
    is_remove: bool,
}

/// Adds members to a group, which is created if it is missing; removes members; or, if none is named, removes an empty group.
#[boxed]
pub(super) async fn update(call: &mut Call) -> AdminResult {
    let change: GroupChange = read_json(&call.request.body)?;
    let (name, names) = (change.group, change.members.unwrap_or_default());
    let verb = if change.is_remove { "remove" } else { "add" };
    let listed = Vec::from_iter(names.iter().map(String::as_str)).join(" ");
    call.changes(
        &format!("group/{name}"),
        format!("{verb} {listed}").trim_end(),
    );
    if change.is_remove && names.is_empty() {
        return remove(call, &name).await;
    }
    // All members are found before anything changes.
    let mut users = Vec::new();
    for member in &names {
        let user = call.find(IdentityKind::User, member).await?;
        users.push(user.ok_or_else(|| AdminError::no_such(IdentityKind::User))?);
    }
    let group = match change.is_remove {
        true => {
            call.subject(KIND, &name, &["iam:RemoveUserFromGroup"])
                .await?
        }
        false => find_or_create(call, &name).await?,
    };
    let edit = |rights: &mut IdentityRights| {
        rights.groups.retain(|link| link.id != group.id);
        rights
            .groups
            .extend((!change.is_remove).then(|| group.link()));
    };
    for user in &users {
        call.catalog
            .edit_rights(user, IdentityKind::User, &edit)
            .await?;
    }
    if !users.is_empty() {
        call.catalog.settle_keys().await?;
    }
    Ok(Reply::empty(200))
}

async fn find_or_create(call: &Call, name: &str) -> AdminResult<Identity> {
    let group = match call.find(KIND, name).await? {
        Some(group) => group,
        None => {
            let arn = call.arn(&format!("group/{}", excerpt(name)));
            call.require(&["iam:CreateGroup", ADD_MEMBER], &arn, &call.context)?;
            let new = NewIdentity {
                name: name.to_owned(),
                ..NewIdentity::default()
            };
            match call
                .catalog
                .create_identity(call.account(), KIND, new)
                .await
            {
                // The same script may be running twice.
                Err(error @ IdentityError::AlreadyExists(_)) => {
                    call.find(KIND, name).await?.ok_or(error)?
                }
                created => created?,
            }
        }
    };
    call.require_on(&[ADD_MEMBER], &group, KIND)?;
    Ok(group)
}

async fn remove(call: &Call, name: &str) -> AdminResult {
    let group = rights::to_remove(call, KIND, name, &["iam:DeleteGroup"]).await?;
    if !members(call, &group).await?.is_empty() {
        let why = "The group is not empty: remove its members first";
        return Err(AdminError::new(400, "XMinioAdminGroupNotEmpty", why));
    }
    let catalog = call.catalog.pinned_to(&group, KIND);
    catalog
        .check_denials_stay(&group.account, name, None)
        .await?;
    catalog.purge_identity(&group.account, KIND, name).await?;
    Ok(Reply::empty(200))
}

/// With the people whom a link makes members.
async fn members(call: &Call, group: &Identity) -> AdminResult<Vec<Identity>> {
    let mut users = call
        .catalog
        .identities(call.account(), IdentityKind::User)
        .await?;
    users.retain(|user| group.has_member(user));
    Ok(users)
}

#[boxed]
pub(super) async fn set_status(call: &mut Call) -> AdminResult {
    let (name, status) = (call.parameter("group"), call.parameter("status"));
    let is_enabled = read_status(&status)?;
    call.changes(&format!("group/{name}"), status_name(is_enabled));
    let actions = ["iam:PutGroupPolicy", "iam:DeleteGroupPolicy"];
    let group = call.subject(KIND, &name, &actions).await?;
    rights::set_enabled(call, &group, KIND, is_enabled).await?;
    call.catalog.settle_keys().await?;
    Ok(Reply::empty(200))
}

#[boxed]
pub(super) async fn info(call: &mut Call) -> AdminResult {
    let actions = ["iam:GetGroup", "iam:ListAttachedGroupPolicies"];
    let name = call.parameter("group");
    let group = call.subject(KIND, &name, &actions).await?;
    let members = members(call, &group).await?;
    Ok(Reply::json(&json!({
        "name": group.name,
        "status": status_name(rights::is_enabled(&group)),
        "members": Vec::from_iter(members.iter().map(|it| &it.name)),
        "policy": policy_names(&group).join(","),
        "updatedAt": iso8601(group.created_ms),
    })))
}

#[boxed]
pub(super) async fn list(call: &mut Call) -> AdminResult {
    let groups = call.catalog.identities(call.account(), KIND).await?;
    Ok(Reply::json(&groups.into_iter().map(|it| it.name).collect()))
}
