//! Users.

use super::IamResult;
use super::access::{arn, new_principal, require, signer, subject, user_or_self};
use super::paging::{empty_page, identity_page};
use super::{own_keys, write};
use crate::query_api::{QueryError, QueryRequest, Reply};
use ringfort_catalog::{IdentityKind, QUOTAS};

const KIND: IdentityKind = IdentityKind::User;

pub(super) async fn create(call: &QueryRequest) -> IamResult {
    let (key, new) = new_principal(call, KIND)?;
    let catalog = call.service.catalog();
    let user = catalog.create_identity(&key.owner, KIND, new).await?;
    let mut reply = Reply::default();
    reply.within("User", |reply| {
        write::identity(reply, KIND, &user);
        write::tags(reply, &user.tags);
    });
    Ok(reply)
}

/// Without a name, describes the requester.
pub(super) async fn get(call: &QueryRequest) -> IamResult {
    let key = signer(call)?;
    let mut reply = Reply::default();
    // A key without a user is described as a user itself.
    if own_keys::are_meant(call) {
        require(call, &key.arn(), &[])?;
        reply.within("User", |reply| {
            reply.text("Path", "/");
            reply.text("UserName", key.user_name());
            reply.text("UserId", &key.id).text("Arn", &key.arn());
            reply.time("CreateDate", key.created_ms);
        });
        return Ok(reply);
    }
    let (user, _) = user_or_self(call).await?;
    reply.within("User", |reply| {
        write::identity(reply, KIND, &user);
        write::tags(reply, &user.tags);
    });
    Ok(reply)
}

pub(super) async fn list(call: &QueryRequest) -> IamResult {
    let key = signer(call)?;
    require(call, &arn(key, "user/"), &[])?;
    let page = identity_page(call, KIND, |_| true).await?;
    Ok(page.into_reply("Users", |reply, user| {
        write::identity(reply, KIND, &user);
    }))
}

/// An empty list of something that users cannot have here. Tools that delete a user ask for it first.
pub(super) async fn none_of(call: &QueryRequest, name: &'static str) -> IamResult {
    user_or_self(call).await?;
    Ok(empty_page(name))
}

/// Ringfort has no virtual MFA devices. Terraform lists them before it deletes a user.
pub(super) async fn no_virtual_mfa_devices(call: &QueryRequest) -> IamResult {
    require(call, "*", &[])?;
    Ok(empty_page("VirtualMFADevices"))
}

/// Nobody signs in with a password.
pub(super) async fn no_login_profile(call: &QueryRequest) -> IamResult {
    let (user, _) = subject(call, KIND).await?;
    let message = format!("Login Profile for User {} cannot be found.", user.name);
    Err(QueryError::new(404, "NoSuchEntity", message))
}

pub(super) async fn account_summary(call: &QueryRequest) -> IamResult {
    let key = signer(call)?;
    require(call, "*", &[])?;
    let (catalog, account) = (call.service.catalog(), &key.owner);
    let all = |kind| catalog.identities(account, kind);
    let counts = [
        ("Users", all(IdentityKind::User).await?.len()),
        ("Groups", all(IdentityKind::Group).await?.len()),
        ("Roles", all(IdentityKind::Role).await?.len()),
        ("Providers", call.service.oidc_providers.trusted().count()),
        ("MFADevices", 0),
        ("AccountMFAEnabled", 0),
        ("Policies", catalog.managed_policies(account).await?.len()),
    ];
    let mut reply = Reply::default();
    reply.within("SummaryMap", |reply| {
        for (name, count) in counts.iter().chain(QUOTAS) {
            reply.within("entry", |reply| {
                reply.text("key", name).text("value", &count.to_string());
            });
        }
    });
    Ok(reply)
}
