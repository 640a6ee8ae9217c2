//! Tags of users, roles and managed policies.

use super::IamResult;
use super::access::{subject, whose};
use super::paging::page;
use super::policies::own_policy;
use crate::query_api::{QueryError, QueryParameters, QueryRequest, Reply};
use ringfort_catalog::IdentityKind;

/// The tags in a form.
///
/// # Errors
/// `ValidationError` if one has no value.
pub(super) fn of_form(form: &QueryParameters) -> Result<Vec<(String, String)>, QueryError> {
    let (keys, values) = (
        form.list("Tags", Some("Key")),
        form.list("Tags", Some("Value")),
    );
    if keys.len() != values.len() {
        return Err(QueryError::invalid("Every tag needs a key and a value"));
    }
    let pairs = keys.into_iter().zip(values);
    let owned = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
    Ok(owned.collect())
}

fn write_page(call: &QueryRequest, tags: Vec<(String, String)>) -> IamResult {
    let page = page(&call.form, tags, |(key, _)| key)?;
    Ok(page.into_reply("Tags", |reply, (key, value)| {
        reply.text("Key", &key).text("Value", &value);
    }))
}

pub(super) async fn list(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, _) = subject(call, kind).await?;
    write_page(call, holder.tags)
}

pub(super) async fn list_of_policy(call: &QueryRequest) -> IamResult {
    let (policy, _) = own_policy(call).await?;
    write_page(call, policy.tags)
}

/// Tags a user or a role.
pub(super) async fn tag(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, catalog) = subject(call, kind).await?;
    let new = of_form(&call.form)?;
    catalog.set_tags(whose(&holder, kind), &new, &[]).await?;
    Ok(Reply::default())
}

pub(super) async fn untag(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (holder, catalog) = subject(call, kind).await?;
    let gone = call.form.list("TagKeys", None);
    catalog.set_tags(whose(&holder, kind), &[], &gone).await?;
    Ok(Reply::default())
}

pub(super) async fn tag_policy(call: &QueryRequest) -> IamResult {
    let (policy, catalog) = own_policy(call).await?;
    let new = of_form(&call.form)?;
    let set = catalog.set_policy_tags(&policy.account, &policy.name, &new, &[]);
    set.await?;
    Ok(Reply::default())
}

pub(super) async fn untag_policy(call: &QueryRequest) -> IamResult {
    let (policy, catalog) = own_policy(call).await?;
    let gone = call.form.list("TagKeys", None);
    let set = catalog.set_policy_tags(&policy.account, &policy.name, &[], &gone);
    set.await?;
    Ok(Reply::default())
}
