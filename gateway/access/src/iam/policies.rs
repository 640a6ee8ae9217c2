//! Inline policies, managed policies and their attachments.

use super::IamResult;
use super::access::{
    arn, is_forced, name_of, require, require_new, settled_if_gone, signer, subject, whose,
};
use super::paging::page;
use super::{tags, write};
use crate::query_api::{QueryError, QueryRequest, Reply};
use ringfort_catalog::identity_rules::{POLICY_NAME_BYTES_MAX, check_name};
use ringfort_catalog::{
    Catalog, Identity, IdentityKind, IdentityRef, ManagedPolicy, NewIdentity, aws_policies,
};

/// The managed policy that the form names by its ARN, without checking the requester's permissions.
async fn named(call: &QueryRequest) -> Result<ManagedPolicy, QueryError> {
    let (key, arn) = (signer(call)?, call.form.require("PolicyArn")?);
    let missing = || {
        let message = format!("Policy {arn} does not exist or is not attachable.");
        QueryError::new(404, "NoSuchEntity", message)
    };
    let found = call
        .service
        .catalog()
        .policy_by_arn(&key.owner, arn)
        .await?;
    // Policies see the ARN in the form, so it must still be the stored one.
    Some(found).filter(|it| it.arn() == arn).ok_or_else(missing)
}

/// The managed policy that the form names, if the requester may perform the action on it.
pub(super) async fn policy(call: &QueryRequest) -> Result<ManagedPolicy, QueryError> {
    let found = named(call).await;
    let tags = found.as_ref().map_or(&[][..], |policy| &policy.tags);
    require(call, call.form.require("PolicyArn")?, tags)?;
    settled_if_gone(call, found).await
}

/// The managed policy that the form changes, with a catalog that is [pinned](Catalog::pinned_to_policy) to it. AWS's policies
/// cannot be changed.
pub(super) async fn own_policy(
    call: &QueryRequest,
) -> Result<(ManagedPolicy, Catalog), QueryError> {
    let policy = policy(call).await?;
    if policy.account.is_empty() {
        return Err(QueryError::denied("AWS managed policies cannot be changed"));
    }
    let pinned = call.service.catalog().pinned_to_policy(&policy);
    Ok((policy, pinned.replacing(call.form.get("Replaces"))))
}

/// Whether the request also deletes the versions of the policy that are in its way.
pub(super) fn drops_versions(call: &QueryRequest, of: &ManagedPolicy) -> Result<bool, QueryError> {
    is_forced(call, &["DeletePolicyVersion"], &of.arn(), &of.tags)
}

fn count(attached: &[IdentityRef], policy: &ManagedPolicy) -> usize {
    let link = policy.link();
    attached.iter().filter(|it| **it == link).count()
}

pub(super) async fn create(call: &QueryRequest) -> IamResult {
    let (key, form) = (signer(call)?, &call.form);
    let name = form.require("PolicyName")?;
    let path = form.get("Path");
    let resource = format!("policy{}{name}", path.unwrap_or("/"));
    require_new(call, &arn(key, &resource), "iam:TagPolicy")?;
    check_name("policy", name, POLICY_NAME_BYTES_MAX)?;
    let new = NewIdentity {
        name: name.to_owned(),
        path: path.map(str::to_owned),
        tags: tags::of_form(form)?,
    };
    let (catalog, document) = (call.service.catalog(), form.require("PolicyDocument")?);
    let description = form.get("Description").unwrap_or("");
    let made = catalog.create_policy(&key.owner, new, description, document);
    let policy = made.await?;
    let mut reply = Reply::default();
    reply.within("Policy", |reply| {
        write::policy(reply, &policy, 0);
        write::tags(reply, &policy.tags);
    });
    Ok(reply)
}

pub(super) async fn get(call: &QueryRequest) -> IamResult {
    let policy = policy(call).await?;
    let attached = call.service.catalog().attachments(&signer(call)?.owner);
    let attached = attached.await?;
    let mut reply = Reply::default();
    reply.within("Policy", |reply| {
        write::policy(reply, &policy, count(&attached, &policy));
        write::tags(reply, &policy.tags);
    });
    Ok(reply)
}

pub(super) async fn list(call: &QueryRequest) -> IamResult {
    let (key, form) = (signer(call)?, &call.form);
    require(call, &arn(key, "policy/"), &[])?;
    let catalog = call.service.catalog();
    let scope = form.get("Scope").unwrap_or("All");
    if !["All", "AWS", "Local"].contains(&scope) {
        return Err(QueryError::invalid("Scope must be All, AWS or Local"));
    }
    let mut policies = Vec::new();
    if scope != "AWS" {
        policies = catalog.managed_policies(&key.owner).await?;
    }
    if scope != "Local" {
        policies.extend(aws_policies());
    }
    let attached = catalog.attachments(&key.owner).await?;
    let prefix = form.get("PathPrefix").unwrap_or("/");
    let only_attached = form.get("OnlyAttached") == Some("true");
    policies.retain(|policy| {
        policy.path.starts_with(prefix) && (!only_attached || count(&attached, policy) > 0)
    });
    // Page by ARN: one of AWS's policies may have the same name.
    let with_arns = policies.into_iter().map(|policy| (policy.arn(), policy));
    let page = page(form, with_arns.collect(), |(arn, _)| arn)?;
    Ok(page.into_reply("Policies", |reply, (_, policy)| {
        write::policy(reply, &policy, count(&attached, &policy))
    }))
}

pub(super) async fn delete(call: &QueryRequest) -> IamResult {
    let (policy, catalog) = own_policy(call).await?;
    if policy.versions.len() > 1 && !drops_versions(call, &policy)? {
        let why = "This policy has more than one version. Before you delete a policy, you must delete the policy's versions.";
        return Err(QueryError::new(409, "DeleteConflict", why));
    }
    catalog.delete_policy(&policy.account, &policy.name).await?;
    Ok(Reply::default())
}

/// The valid values of `EntityFilter`.
const ENTITIES: [&str; 5] = [
    "User",
    "Role",
    "Group",
    "LocalManagedPolicy",
    "AWSManagedPolicy",
];

/// The users, groups and roles that a policy is attached to.
pub(super) async fn list_entities(call: &QueryRequest) -> IamResult {
    let policy = policy(call).await?;
    let (key, link) = (signer(call)?, policy.link());
    let filter = call.form.get("EntityFilter");
    if filter.is_some_and(|filter| !ENTITIES.contains(&filter)) {
        let why = format!("EntityFilter must be one of {}", ENTITIES.join(", "));
        return Err(QueryError::invalid(why));
    }
    // There are no permissions boundaries.
    let is_of_boundaries = call.form.get("PolicyUsageFilter") == Some("PermissionsBoundary");
    let prefix = call.form.get("PathPrefix").unwrap_or("/");
    let mut reply = Reply::default();
    for (kind, list, name, id) in [
        (IdentityKind::Group, "PolicyGroups", "GroupName", "GroupId"),
        (IdentityKind::User, "PolicyUsers", "UserName", "UserId"),
        (IdentityKind::Role, "PolicyRoles", "RoleName", "RoleId"),
    ] {
        let mut holders = call.service.catalog().identities(&key.owner, kind).await?;
        let is_kind = filter.is_none_or(|filter| filter.eq_ignore_ascii_case(kind.name()));
        let is_wanted = is_kind && !is_of_boundaries;
        holders.retain(|holder| {
            is_wanted && holder.attached.contains(&link) && holder.path.starts_with(prefix)
        });
        reply.list(list, holders, |reply, holder: Identity| {
            reply.text(name, &holder.name).text(id, &holder.id);
        });
    }
    reply.text("IsTruncated", "false");
    Ok(reply)
}

pub(super) async fn attach(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, catalog) = subject(call, kind).await?;
    let link = named(call).await?.link();
    catalog.attach(whose(&holder, kind), &link).await?;
    Ok(Reply::default())
}

pub(super) async fn detach(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, catalog) = subject(call, kind).await?;
    let link = named(call).await?.link();
    catalog.detach(whose(&holder, kind), &link).await?;
    Ok(Reply::default())
}

pub(super) async fn list_attached(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, catalog) = subject(call, kind).await?;
    let of_aws = aws_policies();
    let mut attached = Vec::new();
    for link in &holder.attached {
        match of_aws.iter().find(|policy| policy.link() == *link) {
            Some(policy) => attached.push((policy.arn(), link.name.clone())),
            None => {
                let policy = catalog.policy_by(&holder.account, link);
                let policy = policy.await?;
                attached.extend(policy.map(|policy| (policy.arn(), policy.name)));
            }
        }
    }
    let page = page(&call.form, attached, |(arn, _)| arn)?;
    Ok(page.into_reply("AttachedPolicies", |reply, (arn, name)| {
        reply.text("PolicyName", &name).text("PolicyArn", &arn);
    }))
}

pub(super) async fn put_inline(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, catalog) = subject(call, kind).await?;
    let name = call.form.require("PolicyName")?;
    let document = call.form.require("PolicyDocument")?;
    let put = catalog.put_inline(whose(&holder, kind), name, document);
    put.await?;
    Ok(Reply::default())
}

pub(super) async fn get_inline(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, _) = subject(call, kind).await?;
    let name = call.form.require("PolicyName")?;
    let mut inline = holder.inline.iter();
    let (_, document) = inline.find(|(known, _)| known == name).ok_or_else(|| {
        let message = format!(
            "The {} policy with name {name} cannot be found.",
            kind.name()
        );
        QueryError::new(404, "NoSuchEntity", message)
    })?;
    let mut reply = Reply::default();
    reply.text(name_of(kind), &holder.name);
    reply.text("PolicyName", name);
    reply.text("PolicyDocument", &write::encoded(document));
    Ok(reply)
}

pub(super) async fn list_inline(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, _) = subject(call, kind).await?;
    let names = holder.inline.into_iter().map(|(name, _)| name);
    let page = page(&call.form, names.collect(), String::as_str)?;
    Ok(page.into_reply("PolicyNames", |reply, name| reply.inside(&name)))
}

pub(super) async fn delete_inline(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, catalog) = subject(call, kind).await?;
    let name = call.form.require("PolicyName")?;
    catalog.delete_inline(whose(&holder, kind), name).await?;
    Ok(Reply::default())
}
