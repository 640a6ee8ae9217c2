//! Groups, and who is in them.

use super::access::{arn, require, signer, subject};
use super::paging::{identity_page, page};
use super::{IamResult, named, note, write};
use crate::query_api::{QueryRequest, Reply};
use ringfort_catalog::{Identity, IdentityKind, NewIdentity};

const KIND: IdentityKind = IdentityKind::Group;

pub(super) async fn create(call: &QueryRequest) -> IamResult {
    let (key, form) = (signer(call)?, &call.form);
    let name = form.require("GroupName")?;
    let path = form.get("Path");
    let resource = format!("group{}{name}", path.unwrap_or("/"));
    require(call, &arn(key, &resource), &[])?;
    let new = NewIdentity {
        name: name.to_owned(),
        path: path.map(str::to_owned),
        tags: Vec::new(),
    };
    let catalog = call.service.catalog();
    let group = catalog.create_identity(&key.owner, KIND, new).await?;
    let mut reply = Reply::default();
    reply.within("Group", |reply| write::identity(reply, KIND, &group));
    Ok(reply)
}

/// The group and its users.
pub(super) async fn get(call: &QueryRequest) -> IamResult {
    let (group, _) = subject(call, KIND).await?;
    let is_member = |user: &Identity| group.has_member(user);
    let users = identity_page(call, IdentityKind::User, is_member).await?;
    let mut reply = Reply::default();
    reply.within("Group", |reply| write::identity(reply, KIND, &group));
    users.write(&mut reply, "Users", |reply, user| {
        write::identity(reply, IdentityKind::User, &user);
    });
    Ok(reply)
}

pub(super) async fn list(call: &QueryRequest) -> IamResult {
    let key = signer(call)?;
    require(call, &arn(key, "group/"), &[])?;
    let page = identity_page(call, KIND, |_| true).await?;
    Ok(page.into_reply("Groups", |reply, group| {
        write::identity(reply, KIND, &group);
    }))
}

pub(super) async fn list_of_user(call: &QueryRequest) -> IamResult {
    let (user, catalog) = subject(call, IdentityKind::User).await?;
    let groups = catalog.groups_of(&user).await?;
    let page = page(&call.form, groups, |group| &group.name)?;
    Ok(page.into_reply("Groups", |reply, group| {
        write::identity(reply, KIND, &group);
    }))
}

/// As on AWS, the permission for the group is what counts.
pub(super) async fn add_user(call: &QueryRequest) -> IamResult {
    let (group, catalog) = subject(call, KIND).await?;
    let user = call.form.require("UserName")?;
    let changed = catalog.set_membership(&group.account, user, &group.name, true);
    changed.await?;
    Ok(Reply::default())
}

/// Succeeds for a user who is no member, and says so in the audit log.
pub(super) async fn remove_user(call: &QueryRequest) -> IamResult {
    let (group, catalog) = subject(call, KIND).await?;
    let names = (call.form.require("UserName")?, group.name.as_str());
    let caveat = catalog.leave_group(&group.account, names).await?;
    let what = named(&call.form);
    note(call, "RemoveUserFromGroup", &what, caveat.unwrap_or(""), "");
    Ok(Reply::default())
}
