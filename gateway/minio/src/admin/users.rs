//! `mc admin user`. As after an import, a user's name is also the id of its main key.

use super::attachments::{self, policy_names};
use super::call::{Call, read_status, status_name};
use super::{AdminError, AdminResult, Reply, rights};
use ringfort_catalog::identity_rules::SELF_SERVICE_TAG;
use ringfort_catalog::{
    AccessKey, Identity, IdentityError, IdentityKind, KeyTerms, NewIdentity, NewKey, Role,
    check_key_id, check_key_secret,
};
use ringfort_s3::time::iso8601;
use ringfort_wire::task::boxed;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

const KIND: IdentityKind = IdentityKind::User;
const ADD: [&str; 3] = [
    "iam:CreateUser",
    "iam:CreateAccessKey",
    "iam:UpdateAccessKey",
];
const REMOVE: [&str; 2] = ["iam:DeleteUser", "iam:DeleteAccessKey"];
/// What MinIO's `admin:CreateUser` and `admin:DeleteUser` grant. They reach only [ordinary](is_ordinary) users, and only by these calls.
const ADD_ORDINARY: [&str; 2] = ["iam:CreateUser", "iam:MinioSetMainKey"];
const REMOVE_ORDINARY: [&str; 2] = ["iam:DeleteUser", "iam:MinioRemoveWithKeys"];
const SET_OWN_SECRET: [&str; 2] = ["iam:CreateUser", "iam:UpdateAccessKey"];
const DESCRIBE: [&str; 2] = ["iam:ListAttachedUserPolicies", "iam:ListGroupsForUser"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NewUser {
    secret_key: String,
    status: String,
    policy: String,
}

/// Creates a user, or gives an existing one this secret and status. Policies are added to those that it has.
#[boxed]
pub(super) async fn add(call: &mut Call) -> AdminResult {
    let name = call.parameter("accessKey");
    check_key_id(&name)?;
    let known = call.find(KIND, &name).await?;
    // A refusal must not tell a user from `mc` which other users exist.
    let entitled = call.require(&["iam:CreateUser"], &call.arn("*"), &call.context);
    let (arn, context) = match &known {
        Some(user) => (user.arn(KIND), call.context_of(&user.tags)),
        None => (call.arn(&format!("user/{name}")), call.context.clone()),
    };
    if let Err(refusal) =
        entitled.and_then(|()| require(call, known.as_ref(), &arn, &ADD_ORDINARY, &ADD))
    {
        let is_main_key = known.is_some_and(|user| call.is_caller(&user)) && call.key().id == name;
        let is_undenied =
            |action: &&str| call.serves_itself(action, &arn) || call.may(action, &arn, &context);
        return match is_main_key && SET_OWN_SECRET.iter().all(is_undenied) {
            true => set_own_secret(call).await,
            false => Err(refusal),
        };
    }
    let wanted: NewUser = call.encrypted_body().await?;
    let is_enabled = read_status(&wanted.status)?;
    let value = format!("{} {}", status_name(is_enabled), wanted.policy);
    call.changes(&format!("user/{name}"), value.trim_end());
    check_key_secret(&wanted.secret_key)?;
    let key = call.catalog.stored_key(&name).await?;
    let holder = key.as_ref().map(|key| key.terms.user.as_ref());
    if holder.is_some_and(|link| link.zip(known.as_ref()).is_none_or(|(a, b)| a.id != b.id)) {
        return Err(AdminError::id_taken());
    }
    let policies = attachments::split_names(&wanted.policy);
    attachments::check_attachable(call, KIND, &arn, &context, &policies).await?;
    let user = if let Some(user) = known {
        if key.is_none() {
            create_key(call, &user, &wanted.secret_key, is_enabled).await?;
        }
        switch(call, &user, key, Some(&wanted.secret_key), is_enabled).await?;
        user
    } else {
        let user = create(call, &name).await?;
        if !is_enabled {
            rights::set_enabled(call, &user, KIND, false).await?;
        }
        // No gateway has cached anything about a new user, so there is nothing to wait for.
        create_key(call, &user, &wanted.secret_key, is_enabled).await?;
        user
    };
    // Last, so that neither the old secret nor a user who is to be disabled ever has these rights.
    if !policies.is_empty() {
        attachments::apply(call, &user, KIND, &policies, &BTreeSet::new()).await?;
    }
    Ok(Reply::empty(200))
}

/// Whether MinIO would know this identity as a user. It would not if it is a person, or holds the service accounts of root.
fn is_ordinary(user: &Identity) -> bool {
    user.keys.contains(&user.name) || user.keys.is_empty() && matches!(user.person(), Ok(None))
}

/// Requires the actions `for_any` on a user who may be missing. Those `for_ordinary` do too, for such a user, unless one of the
/// others is denied.
fn require(
    call: &Call,
    user: Option<&Identity>,
    arn: &str,
    for_ordinary: &[&str],
    for_any: &[&str],
) -> AdminResult<()> {
    let context = call.context_of(user.map_or(&[], |it| &it.tags));
    let is_denied = for_any.iter().any(|it| call.is_denied(it, arn, &context));
    if !is_denied
        && user.is_none_or(is_ordinary)
        && call.require(for_ordinary, arn, &context).is_ok()
    {
        return Ok(());
    }
    call.require(for_any, arn, &context)
}

/// It leaves the status alone, so that it cannot undo an administrator's concurrent disabling.
#[boxed]
async fn set_own_secret(call: &mut Call) -> AdminResult {
    let wanted: NewUser = call.encrypted_body().await?;
    let what = format!("user/{}", call.key().id);
    call.changes(&what, "secret");
    if !read_status(&wanted.status)? || !wanted.policy.is_empty() {
        let why = "A user can change its own secret, but not its status or its policies";
        return Err(AdminError::denied(why));
    }
    let (catalog, secret) = (&call.catalog, Some(wanted.secret_key.as_str()));
    catalog.edit_key(call.key(), secret, None, &|_| {}).await?;
    catalog.settle_keys().await?;
    Ok(Reply::empty(200))
}

async fn create(call: &Call, name: &str) -> AdminResult<Identity> {
    let new = NewIdentity {
        name: name.to_owned(),
        path: None,
        tags: vec![(SELF_SERVICE_TAG.to_owned(), "true".to_owned())],
    };
    match call
        .catalog
        .create_identity(call.account(), KIND, new)
        .await
    {
        // The same script may be running twice.
        Err(error @ IdentityError::AlreadyExists(_)) => {
            let user = call.find(KIND, name).await?.ok_or(error)?;
            require(call, Some(&user), &user.arn(KIND), &ADD_ORDINARY, &ADD)?;
            Ok(user)
        }
        created => Ok(created?),
    }
}

async fn create_key(
    call: &Call,
    user: &Identity,
    secret: &str,
    is_enabled: bool,
) -> AdminResult<()> {
    let new = NewKey {
        id: Some(user.name.clone()),
        secret: Some(secret.to_owned()),
        ..NewKey::drawn(Role::ByPolicy)
    };
    let terms = KeyTerms {
        is_inactive: !is_enabled,
        ..KeyTerms::default()
    };
    let (catalog, shared) = (
        call.catalog.pinned_to(user, KIND),
        call.key().shared_limit(),
    );
    catalog
        .create_limited_user_key(&user.account, &user.name, new, terms, shared)
        .await?;
    Ok(())
}

#[boxed]
pub(super) async fn set_status(call: &mut Call) -> AdminResult {
    let (name, status) = (call.parameter("accessKey"), call.parameter("status"));
    let is_enabled = read_status(&status)?;
    call.changes(&format!("user/{name}"), status_name(is_enabled));
    let user = call.subject(KIND, &name, &["iam:UpdateAccessKey"]).await?;
    refuse_self_and_root(call, &user).await?;
    let key = main_key(call, &user).await?;
    switch(call, &user, key, None, is_enabled).await
}

/// The main key changes first, so that a user who is enabled with a new secret never works with the old one.
async fn switch(
    call: &Call,
    user: &Identity,
    key: Option<AccessKey>,
    secret: Option<&str>,
    is_enabled: bool,
) -> AdminResult {
    if let Some(key) = key {
        let edit = |terms: &mut KeyTerms| terms.is_inactive = !is_enabled;
        let shared = call.key().shared_limit();
        call.catalog.edit_key(&key, secret, shared, &edit).await?;
    }
    rights::set_enabled(call, user, KIND, is_enabled).await?;
    call.catalog.settle_keys().await?;
    Ok(Reply::empty(200))
}

/// Deletes a user with its service accounts.
#[boxed]
pub(super) async fn remove(call: &mut Call) -> AdminResult {
    let name = call.parameter("accessKey");
    call.changes(&format!("user/{name}"), "");
    let user = rights::to_remove(call, KIND, &name, &["iam:DeleteUser"]).await?;
    require(
        call,
        Some(&user),
        &user.arn(KIND),
        &REMOVE_ORDINARY,
        &REMOVE,
    )?;
    refuse_self_and_root(call, &user).await?;
    let catalog = call.catalog.pinned_to(&user, KIND);
    catalog.purge_identity(&user.account, KIND, &name).await?;
    Ok(Reply::empty(200))
}

async fn refuse_self_and_root(call: &Call, user: &Identity) -> AdminResult<()> {
    if call.is_caller(user) {
        let why = "A user cannot remove itself or change its own status";
        return Err(AdminError::denied(why));
    }
    // An import gives root's service accounts a user with root's name. The root key is not that user's, and would keep working.
    let namesake = call.catalog.stored_key(&user.name).await?;
    if namesake.is_some_and(|it| it.owner == user.account && it.terms.user.is_none()) {
        let why = "This is a root user, whose key would keep working. Use `mc admin user svcacct` for its service accounts";
        return Err(AdminError::denied(why));
    }
    Ok(())
}

#[boxed]
pub(super) async fn info(call: &mut Call) -> AdminResult {
    let name = call.parameter("accessKey");
    let user = call.subject(KIND, &name, &["iam:GetUser"]).await?;
    call.require_on(&DESCRIBE, &user, KIND)?;
    let groups = call.catalog.groups_of(&user).await?;
    let key = main_key(call, &user).await?;
    Ok(Reply::json(&describe(&user, key.as_ref(), &groups)))
}

#[boxed]
pub(super) async fn list(call: &mut Call) -> AdminResult {
    if !call.parameter("bucket").is_empty() {
        let why = "Ringfort does not list the users of a bucket: use `ringfort policy`";
        return Err(AdminError::not_implemented(why));
    }
    let (catalog, account) = (&call.catalog, call.account());
    let groups = catalog.identities(account, IdentityKind::Group).await?;
    let keys = catalog.list_keys().await?;
    let mut users = Map::new();
    for user in catalog.identities(account, KIND).await? {
        if call.require_on(&DESCRIBE, &user, KIND).is_ok() {
            let at = keys.binary_search_by(|key| key.id.cmp(&user.name)).ok();
            let key = at.and_then(|at| keys.get(at));
            let key = key.filter(|key| key.terms.user.as_ref().is_some_and(|it| it.id == user.id));
            users.insert(user.name.clone(), describe(&user, key, &groups));
        }
    }
    call.encrypted_reply(&Value::Object(users)).await
}

async fn main_key(call: &Call, user: &Identity) -> AdminResult<Option<AccessKey>> {
    if !user.keys.contains(&user.name) {
        return Ok(None);
    }
    Ok(call.catalog.key_of(user, &user.name).await?)
}

fn describe(user: &Identity, key: Option<&AccessKey>, groups: &[Identity]) -> Value {
    let is_enabled = rights::is_enabled(user) && key.is_none_or(|it| !it.terms.is_inactive);
    let mut described =
        json!({"status": status_name(is_enabled), "updatedAt": iso8601(user.created_ms)});
    let (person, mut policies) = (user.person().unwrap_or_default(), policy_names(user));
    policies.extend(
        person
            .iter()
            .flat_map(|it| &it.policies)
            .map(String::as_str),
    );
    if !policies.is_empty() {
        described["policyName"] = json!(policies.join(","));
    }
    let is_own = |group: &&Identity| group.has_member(user);
    let names = Vec::from_iter(groups.iter().filter(is_own).map(|it| &it.name));
    if !names.is_empty() {
        described["memberOf"] = json!(names);
    }
    described
}
