//! Roles. As with users, policies decide what their sessions may do.

use super::IamResult;
use super::access::{arn, new_principal, require, signer, subject};
use super::paging::{Page, empty_page, identity_page};
use super::write;
use crate::query_api::{QueryError, QueryParameters, QueryRequest, Reply};
use ringfort_catalog::{Identity, IdentityKind, RoleTerms};

const KIND: IdentityKind = IdentityKind::Role;
const SESSION_S: u32 = 3_600;

pub(super) async fn create(call: &QueryRequest) -> IamResult {
    let ((key, new), form) = (new_principal(call, KIND)?, &call.form);
    let terms = RoleTerms {
        trust: form.require("AssumeRolePolicyDocument")?.to_owned(),
        session_max_s: session_max(form)?.unwrap_or(SESSION_S),
        description: form.get("Description").unwrap_or_default().to_owned(),
    };
    let catalog = call.service.catalog();
    let created = catalog.create_role(&key.owner, new, terms, Vec::new(), key.shared_limit());
    shown(&created.await?)
}

pub(super) async fn get(call: &QueryRequest) -> IamResult {
    let (role, _) = subject(call, KIND).await?;
    shown(&role)
}

fn shown(role: &Identity) -> IamResult {
    let terms = role.role_terms()?;
    let mut reply = Reply::default();
    reply.within("Role", |reply| {
        write_role(reply, role, &terms);
        write::tags(reply, &role.tags);
    });
    Ok(reply)
}

fn write_role(reply: &mut Reply, role: &Identity, terms: &RoleTerms) {
    write::identity(reply, KIND, role);
    reply.text("AssumeRolePolicyDocument", &write::encoded(&terms.trust));
    if !terms.description.is_empty() {
        reply.text("Description", &terms.description);
    }
    reply.text("MaxSessionDuration", &terms.session_max_s.to_string());
}

pub(super) async fn list(call: &QueryRequest) -> IamResult {
    let key = signer(call)?;
    require(call, &arn(key, "role/"), &[])?;
    let Page { items, marker } = identity_page(call, KIND, |_| true).await?;
    let with_terms = |role: Identity| role.role_terms().map(|terms| (role, terms));
    let items = items.into_iter().map(with_terms);
    let items = items.collect::<Result<Vec<_>, _>>()?;
    let page = Page { items, marker };
    Ok(page.into_reply("Roles", |reply, (role, terms)| {
        write_role(reply, &role, &terms)
    }))
}

pub(super) async fn update(call: &QueryRequest) -> IamResult {
    let (role, catalog) = subject(call, KIND).await?;
    let (session_max_s, description) = (session_max(&call.form)?, call.form.get("Description"));
    catalog
        .change_role(&role, session_max_s, description)
        .await?;
    Ok(Reply::default())
}

pub(super) async fn update_description(call: &QueryRequest) -> IamResult {
    let (role, catalog) = subject(call, KIND).await?;
    // An empty description removes the old one.
    let Some(description) = call.form.get("Description") else {
        return Err(QueryError::invalid("The parameter Description is missing"));
    };
    shown(&catalog.change_role(&role, None, Some(description)).await?)
}

pub(super) async fn update_trust(call: &QueryRequest) -> IamResult {
    let (role, catalog) = subject(call, KIND).await?;
    let trust = call.form.require("PolicyDocument")?;
    catalog
        .set_trust(&role, trust, signer(call)?.shared_limit())
        .await?;
    Ok(Reply::default())
}

/// Ringfort has no instances, so it has no instance profiles. Tools that delete a role list them first.
pub(super) async fn no_instance_profiles(call: &QueryRequest) -> IamResult {
    subject(call, KIND).await?;
    Ok(empty_page("InstanceProfiles"))
}

fn session_max(form: &QueryParameters) -> Result<Option<u32>, QueryError> {
    let asked = form.number("MaxSessionDuration")?;
    // A value that overflows the type is too long for a session anyway.
    Ok(asked.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX)))
}
