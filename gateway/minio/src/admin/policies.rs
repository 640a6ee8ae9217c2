//! `mc admin policy create`, `info`, `ls` and `rm`.
//!
//! A managed policy holds the translation, and remembers the document that clients expect to read back. A built-in policy is stored
//! when it is first attached.

use super::call::Call;
use super::{AdminError, AdminResult, Reply};
use crate::identities::SILO_DESCRIPTION;
use crate::policy::{Holder, Reading, Translation, built_in, document};
use ringfort_catalog::audit::excerpt;
use ringfort_catalog::identity_rules::check_policy_name;
use ringfort_catalog::{
    Catalog, IdentityError, IdentityRef, ManagedPolicy, NewIdentity, aws_policies,
};
use ringfort_policy::POLICY_BYTES_MAX;
use ringfort_s3::time::iso8601;
use ringfort_wire::task::boxed;
use serde_json::{Map, Value, json};

const READ: &str = "iam:GetPolicyVersion";

/// A policy in MinIO's dialect and in ours.
pub(super) struct Translated {
    pub(super) source: String,
    pub(super) document: String,
}

/// Translates the policy in a call.
pub(super) fn translate(
    policy: &Value,
    holder: Holder,
    reading: Reading,
    item: &str,
) -> Result<Translated, IdentityError> {
    let policy = &document::with_usual_names(policy.clone());
    let source = policy.to_string();
    if source.len() > POLICY_BYTES_MAX {
        let why = format!("it has more than {POLICY_BYTES_MAX} bytes");
        return Err(IdentityError::MalformedPolicy(why));
    }
    let translation = Translation::of_request(policy, holder, reading, item)
        .map_err(IdentityError::MalformedPolicy)?;
    Ok(Translated {
        source,
        document: translation.document(),
    })
}

pub(super) fn read(text: &[u8]) -> Result<Value, IdentityError> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    serde_json::from_slice(text).map_err(|error| IdentityError::MalformedPolicy(error.to_string()))
}

/// A policy as MinIO's clients see it: as they wrote it, unless it has been changed in another way since.
pub(super) fn shown(policy: &ManagedPolicy) -> Result<Value, IdentityError> {
    let source = policy.source()?;
    let text = source.as_deref().unwrap_or(policy.document());
    read(text.as_bytes()).map(document::with_lists)
}

/// The account's policy of exactly this name.
async fn find(call: &Call, name: &str) -> AdminResult<Option<ManagedPolicy>> {
    if check_policy_name(name).is_err() {
        return Ok(None);
    }
    match call.catalog.managed_policy(call.account(), name).await {
        Ok(found) => Ok(Some(found).filter(|it| it.name == name)),
        Err(IdentityError::NoSuchEntity(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The account's policy of this name, or else that of AWS.
async fn find_any(call: &Call, name: &str) -> AdminResult<Option<ManagedPolicy>> {
    let own = find(call, name).await?;
    Ok(own.or_else(|| aws_policies().into_iter().find(|it| it.name == name)))
}

/// The policy that a link points to; `None`: it is gone.
pub(super) async fn linked(
    catalog: &Catalog,
    account: &str,
    link: &IdentityRef,
) -> Result<Option<ManagedPolicy>, IdentityError> {
    if link.is_of_aws() {
        return Ok(aws_policies().into_iter().find(|it| it.name == link.name));
    }
    Ok(catalog.policy_by(account, link).await?)
}

/// Requires these actions on a policy, whether it exists or not.
fn require(
    call: &Call,
    actions: &[&str],
    name: &str,
    policy: Option<&ManagedPolicy>,
) -> AdminResult<()> {
    match policy {
        Some(policy) => call.require(actions, &policy.arn(), &call.context_of(&policy.tags)),
        None => {
            let arn = call.arn(&format!("policy/{}", excerpt(name)));
            call.require(actions, &arn, &call.context)
        }
    }
}

/// A policy to attach.
#[boxed]
pub(super) async fn attachable(call: &Call, name: &str) -> AdminResult<ManagedPolicy> {
    if let Some(policy) = find_any(call, name).await? {
        return Ok(policy);
    }
    if !built_in::NAMES.contains(&name) {
        return Err(AdminError::no_such_policy());
    }
    require(call, &["iam:CreatePolicy"], name, None)?;
    let created = create_built_in(&call.catalog, call.account(), name).await?;
    created.ok_or_else(AdminError::no_such_policy)
}

/// Stores one of MinIO's built-in policies in an account; `None`: MinIO has none of this name.
///
/// # Errors
/// If the catalog cannot be changed.
#[boxed]
pub async fn create_built_in(
    catalog: &Catalog,
    account: &str,
    name: &str,
) -> Result<Option<ManagedPolicy>, IdentityError> {
    let Some(source) = built_in::source(name) else {
        return Ok(None);
    };
    let item = format!("policy {name}");
    let translated = translate(
        &read(source.as_bytes())?,
        Holder::Identity,
        Reading::default(),
        &item,
    )?;
    create(catalog, account, name, &translated).await.map(Some)
}

/// Creates a policy. If a concurrent call has won, this returns that call's policy.
async fn create(
    catalog: &Catalog,
    account: &str,
    name: &str,
    translated: &Translated,
) -> Result<ManagedPolicy, IdentityError> {
    let new = NewIdentity {
        name: name.to_owned(),
        ..NewIdentity::default()
    };
    let text = &translated.document;
    let creating = catalog.create_policy(account, new, "Translated from MinIO", text);
    let policy = match creating.await {
        Err(error @ IdentityError::AlreadyExists(_)) => {
            let found = catalog.managed_policy(account, name).await?;
            (found.name == name).then_some(found).ok_or(error)?
        }
        created => created?,
    };
    if policy.document() != text {
        return Ok(policy);
    }
    catalog.set_policy_source(&policy, &translated.source).await
}

/// Creates a policy, or replaces its document.
#[boxed]
pub(super) async fn put(call: &mut Call) -> AdminResult {
    let name = call.parameter("name");
    check_policy_name(&name)?;
    // Clients join the names of policies with commas.
    if name.contains(',') {
        let why = "The name of a policy cannot contain a comma";
        return Err(AdminError::invalid(why));
    }
    let item = format!("policy {name}");
    let known = find(call, &name).await?;
    // A script that creates the policy at every start must not undo the reading that the takeover was given.
    let reading = Reading {
        is_silo: known
            .as_ref()
            .is_some_and(|it| it.description == SILO_DESCRIPTION),
        ..Reading::default()
    };
    let translated = translate(&read(&call.request.body)?, Holder::Identity, reading, &item)?;
    call.changes(&format!("policy/{name}"), &translated.source);
    let (mut policy, is_new) = match known {
        Some(policy) => (policy, false),
        None => {
            require(call, &["iam:CreatePolicy"], &name, None)?;
            let created = create(&call.catalog, call.account(), &name, &translated);
            (created.await?, true)
        }
    };
    let is_current = policy.document() == translated.document;
    if is_new && is_current {
        return Ok(Reply::empty(200));
    }
    require(call, &["iam:CreatePolicyVersion"], &name, Some(&policy))?;
    let catalog = call.catalog.pinned_to_policy(&policy);
    if !is_current {
        policy = catalog
            .add_policy_version(call.account(), &name, &translated.document, true, true)
            .await?;
    }
    catalog
        .set_policy_source(&policy, &translated.source)
        .await?;
    call.catalog.settle_keys().await?;
    Ok(Reply::empty(200))
}

/// As in MinIO, removing a missing policy succeeds.
#[boxed]
pub(super) async fn remove(call: &mut Call) -> AdminResult {
    let name = call.parameter("name");
    call.changes(&format!("policy/{name}"), "");
    let policy = find(call, &name).await?;
    require(call, &["iam:DeletePolicy"], &name, policy.as_ref())?;
    if built_in::NAMES.contains(&name.as_str()) {
        return Err(AdminError::invalid("A built-in policy cannot be removed"));
    }
    if let Some(policy) = policy {
        let catalog = call.catalog.pinned_to_policy(&policy);
        catalog.delete_policy(call.account(), &name).await?;
    } else {
        // An earlier attempt may have stopped before every gateway knew.
        call.catalog.settle_keys().await?;
    }
    Ok(Reply::empty(200))
}

#[boxed]
pub(super) async fn info(call: &mut Call) -> AdminResult {
    let name = call.parameter("name");
    let policy = find_any(call, &name).await?;
    require(call, &["iam:GetPolicy", READ], &name, policy.as_ref())?;
    let mut described = json!({"PolicyName": name});
    if let Some(policy) = &policy {
        described["Policy"] = shown(policy)?;
        described["CreateDate"] = json!(iso8601(policy.created_ms));
        described["UpdateDate"] = json!(iso8601(policy.updated_ms));
    } else {
        let source = built_in::source(&name).ok_or_else(AdminError::no_such_policy)?;
        described["Policy"] = read(source.as_bytes())?;
    }
    // Older clients ask for the bare document.
    match call.parameter("v").as_str() {
        "" => Ok(Reply::json(&described["Policy"])),
        _ => Ok(Reply::json(&described)),
    }
}

#[boxed]
pub(super) async fn list(call: &mut Call) -> AdminResult {
    if !call.parameter("bucket").is_empty() {
        let why = "Ringfort does not list the policies for a bucket: use `ringfort policy`";
        return Err(AdminError::not_implemented(why));
    }
    let mut policies = Map::new();
    for name in built_in::NAMES {
        let source = built_in::source(name).unwrap_or_default();
        policies.insert(name.to_owned(), read(source.as_bytes())?);
    }
    for policy in call.catalog.managed_policies(call.account()).await? {
        policies.remove(&policy.name);
        if require(call, &[READ], &policy.name, Some(&policy)).is_ok() {
            policies.insert(policy.name.clone(), shown(&policy)?);
        }
    }
    Ok(Reply::json(&Value::Object(policies)))
}
