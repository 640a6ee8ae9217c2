//! Versions of managed policies, of which one is in effect.

use super::paging::page;
use super::policies::{drops_versions, own_policy, policy};
use super::{IamResult, write};
use crate::query_api::{QueryError, QueryRequest, Reply};
use ringfort_catalog::identity_rules::VERSIONS_MAX;

/// The number in the form, such as `v2`.
fn number(call: &QueryRequest) -> Result<u32, QueryError> {
    let text = call.form.require("VersionId")?;
    let number = text.strip_prefix('v').and_then(|it| it.parse().ok());
    number
        .ok_or_else(|| QueryError::invalid("VersionId must be v followed by a number, such as v1"))
}

pub(super) async fn create(call: &QueryRequest) -> IamResult {
    let (policy, catalog) = own_policy(call).await?;
    let document = call.form.require("PolicyDocument")?;
    let is_default = call.form.get("SetAsDefault") == Some("true");
    let (account, name) = (&policy.account, &policy.name);
    let makes_room = policy.versions.len() >= VERSIONS_MAX && drops_versions(call, &policy)?;
    let changed = catalog.add_policy_version(account, name, document, is_default, makes_room);
    let changed = changed.await?;
    let mut reply = Reply::default();
    if let Some(version) = changed.versions.last() {
        reply.within("PolicyVersion", |reply| {
            write::version(reply, version, is_default, false);
        });
    }
    Ok(reply)
}

pub(super) async fn get(call: &QueryRequest) -> IamResult {
    let (policy, number) = (policy(call).await?, number(call)?);
    let version = policy.version(number).ok_or_else(|| {
        let message = format!("Policy {} version v{number} does not exist", policy.arn());
        QueryError::new(404, "NoSuchEntity", message)
    })?;
    let mut reply = Reply::default();
    reply.within("PolicyVersion", |reply| {
        write::version(reply, version, number == policy.default, true);
    });
    Ok(reply)
}

pub(super) async fn list(call: &QueryRequest) -> IamResult {
    let policy = policy(call).await?;
    let default = policy.default;
    // Pad the numbers, so that they sort correctly as strings.
    let versions = policy.versions.into_iter();
    let versions = versions.map(|version| (format!("{:010}", version.number), version));
    let page = page(&call.form, versions.collect(), |(number, _)| number)?;
    Ok(page.into_reply("Versions", |reply, (_, version)| {
        write::version(reply, &version, version.number == default, false)
    }))
}

pub(super) async fn set_default(call: &QueryRequest) -> IamResult {
    let (policy, catalog) = own_policy(call).await?;
    let number = number(call)?;
    let set = catalog.set_default_version(&policy.account, &policy.name, number);
    set.await?;
    Ok(Reply::default())
}

pub(super) async fn delete(call: &QueryRequest) -> IamResult {
    let (policy, catalog) = own_policy(call).await?;
    let number = number(call)?;
    let deleted = catalog.delete_policy_version(&policy.account, &policy.name, number);
    deleted.await?;
    Ok(Reply::default())
}
