//! Users, groups and managed policies of accounts.

use crate::AdminState;
use crate::accounts::require_existing;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::people::{self, AccountFacts};
use axum::http::StatusCode;
use ringfort_access::people::SignInError;
use ringfort_admin_api::identity::{
    GetIdentities, Holder, IdentityChange, IdentityChanged, IdentityInfo, IdentityList,
    InlinePolicy, PolicyInfo, PostIdentityChange,
};
use ringfort_admin_api::people::PersonInfo;
use ringfort_admin_api::site::SiteDifferenceKind;
use ringfort_catalog::{
    Catalog, CatalogError, GroupLink, Identity, IdentityError, IdentityKind, IdentityRef,
    ManagedPolicy, NewIdentity,
};
use ringfort_minio::admin::create_built_in;
use ringfort_policy::account_id;
use std::collections::HashMap;

impl From<IdentityError> for ApiError {
    fn from(error: IdentityError) -> Self {
        let (status, code) = match &error {
            IdentityError::NoSuchEntity(_) => (StatusCode::NOT_FOUND, "NoSuchEntity"),
            IdentityError::AlreadyExists(_) => (StatusCode::CONFLICT, "EntityAlreadyExists"),
            IdentityError::DeleteConflict(_) => (StatusCode::CONFLICT, "DeleteConflict"),
            IdentityError::LimitExceeded(_) => (StatusCode::CONFLICT, "LimitExceeded"),
            IdentityError::MalformedPolicy(_) => (StatusCode::BAD_REQUEST, "MalformedPolicy"),
            IdentityError::Invalid(_) => (StatusCode::BAD_REQUEST, "Invalid"),
            IdentityError::Catalog(error) => return error.clone().into(),
        };
        Self::new(status, code, error.to_string())
    }
}

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    GetIdentities { account }: GetIdentities,
) -> Result<IdentityList, ApiError> {
    let catalog = &state.catalog;
    let users = catalog.identities(&account, IdentityKind::User).await?;
    let groups = catalog.identities(&account, IdentityKind::Group).await?;
    let policies = catalog.managed_policies(&account).await?;
    let groups_by_id: HashMap<String, String> = groups
        .iter()
        .map(|group| (group.id.clone(), group.name.clone()))
        .collect();
    let (known, mut people) = (catalog.effective_people(&users).await?, HashMap::new());
    if !known.is_empty() {
        let facts = AccountFacts::read(&state, &account).await?;
        for (user, person) in known {
            people.insert(user.id.clone(), facts.describe(&user.id, &person));
        }
    }
    let to_infos = |kind, all: Vec<Identity>| -> Result<Vec<_>, CatalogError> {
        let describe = |it| to_info(kind, it, &groups_by_id, &people);
        all.into_iter().map(describe).collect()
    };
    Ok(IdentityList {
        account_id: account_id(&account),
        account,
        users: to_infos(IdentityKind::User, users)?,
        groups: to_infos(IdentityKind::Group, groups)?,
        policies: policies.into_iter().map(policy_info).collect(),
    })
}

/// `groups`: the names of all groups, by id. `people`: all people, by their user's id.
fn to_info(
    kind: IdentityKind,
    identity: Identity,
    groups: &HashMap<String, String>,
    people: &HashMap<String, PersonInfo>,
) -> Result<IdentityInfo, CatalogError> {
    let its_groups = identity.groups.iter();
    let attached = identity.attached.iter();
    let inline = identity.inline.iter();
    Ok(IdentityInfo {
        person: people.get(&identity.id).cloned(),
        links: identity
            .group_links()?
            .iter()
            .map(ToString::to_string)
            .collect(),
        arn: identity.arn(kind),
        is_disabled: identity.is_disabled(),
        groups: its_groups
            .filter_map(|link| groups.get(&link.id).cloned())
            .collect(),
        attached: attached.map(|link| link.name.clone()).collect(),
        inline: inline
            .map(|(name, document)| InlinePolicy {
                name: name.clone(),
                document: document.clone(),
            })
            .collect(),
        name: identity.name,
        id: identity.id,
        created_ms: identity.created_ms,
        access_keys: identity.keys,
    })
}

fn policy_info(policy: ManagedPolicy) -> PolicyInfo {
    PolicyInfo {
        arn: policy.arn(),
        document: policy.document().to_owned(),
        name: policy.name,
        description: policy.description,
        created_ms: policy.created_ms,
        updated_ms: policy.updated_ms,
    }
}

pub(crate) async fn change(
    state: AdminState,
    caller: Caller,
    PostIdentityChange {
        account,
        body: change,
    }: PostIdentityChange,
) -> Result<IdentityChanged, ApiError> {
    let catalog = &state.catalog;
    require_existing(catalog, &account).await?;
    // A refused switch asks to delete the groups and policies that only the follower has.
    let site = state.sites.status().await?.site;
    let is_own = |kind: &str, name: &str| {
        let item = format!("identity/{account}/{kind}/{name}");
        let mut all = site.iter().flat_map(|it| &it.differences);
        all.any(|it| it.kind == SiteDifferenceKind::Own && it.name == item)
    };
    let revokes = match &change {
        IdentityChange::DeleteUser { .. } | IdentityChange::DisableUser { .. } => true,
        IdentityChange::DeleteGroup { name } => is_own("group", name),
        IdentityChange::DeletePolicy { name } => is_own("policy", name),
        _ => false,
    };
    state.sites.admit_change(&account, revokes).await?;
    // A follower cannot detach the policies of its own group first.
    if let (IdentityChange::DeleteGroup { name }, false) = (&change, revokes) {
        catalog.check_denials_stay(&account, name, None).await?;
    }
    if let IdentityChange::LinkGroup { link, .. } = &change {
        let checked = state.identities.people.check_link(&account, link).await;
        checked.map_err(|error| match error {
            SignInError::Identity(error) => error.into(),
            // Its text is not for an account's administrators.
            SignInError::Directory(_) => ApiError::unavailable(
                "the directory cannot be asked about that group, so it is not linked: see `ringfort doctor`",
            ),
            refusal => ApiError::invalid(refusal.to_string()),
        })?;
    }
    let (action, mut done) = apply(catalog, &account, &change).await?;
    let theirs = state.identities.people.account();
    if matches!(change, IdentityChange::LinkGroup { .. })
        && people::has_provider(&state)
        && theirs != account
    {
        done += &format!(", but that has no effect: people become users of the account {theirs}");
    }
    let (what, value) = in_audit_log(&change);
    // A caveat is part of what has happened: a link may keep a removed member in the group.
    let caveat = done.split_once(", but ").filter(|_| value.is_empty());
    caller.changed(&account, action, &what, caveat.map_or(value, |it| it.1));
    Ok(IdentityChanged { account, done })
}

/// Applies the change. Returns AWS's name for it, and a description of what was done.
async fn apply(
    catalog: &Catalog,
    account: &str,
    change: &IdentityChange,
) -> Result<(&'static str, String), IdentityError> {
    let new = |name: &str| NewIdentity {
        name: name.to_owned(),
        ..NewIdentity::default()
    };
    Ok(match change {
        IdentityChange::CreateUser { name } => {
            let made = catalog.create_identity(account, IdentityKind::User, new(name));
            made.await?;
            ("CreateUser", format!("created user {name}"))
        }
        IdentityChange::DeleteUser { name } => {
            catalog
                .purge_identity(account, IdentityKind::User, name)
                .await?;
            (
                "DeleteUser",
                format!("deleted user {name} and its access keys"),
            )
        }
        IdentityChange::DisableUser { name } => {
            catalog.set_user_disabled(account, name, true).await?;
            ("DisableUser", format!("disabled user {name}"))
        }
        IdentityChange::EnableUser { name } => {
            let user = catalog.set_user_disabled(account, name, false).await?;
            let mut done = format!("enabled user {name}");
            // `mc` and the import also switch off the key that has the user's name.
            if let Some(key) = catalog.key_of(&user, &user.name).await?
                && key.terms.is_inactive
            {
                done += ", but not its key of the same name: see `ringfort key enable`";
            }
            ("EnableUser", done)
        }
        IdentityChange::SetUserPolicy {
            user,
            name,
            document,
        } => {
            catalog
                .put_inline((account, IdentityKind::User, user), name, document)
                .await?;
            ("PutUserPolicy", format!("set policy {name} of user {user}"))
        }
        IdentityChange::CreateGroup { name } => {
            let made = catalog.create_identity(account, IdentityKind::Group, new(name));
            made.await?;
            ("CreateGroup", format!("created group {name}"))
        }
        IdentityChange::DeleteGroup { name } => {
            catalog
                .purge_identity(account, IdentityKind::Group, name)
                .await?;
            ("DeleteGroup", format!("deleted group {name}"))
        }
        IdentityChange::AddToGroup { user, group } => {
            catalog.set_membership(account, user, group, true).await?;
            ("AddUserToGroup", format!("added {user} to group {group}"))
        }
        IdentityChange::RemoveFromGroup { user, group } => {
            let mut done = format!("removed {user} from group {group}");
            if let Some(caveat) = catalog.leave_group(account, (user, group)).await? {
                done += &format!(", but {caveat}");
            }
            ("RemoveUserFromGroup", done)
        }
        IdentityChange::LinkGroup { group, link } => {
            set_link(catalog, account, group, link, true).await?;
            ("LinkGroup", format!("linked group {group} to {link}"))
        }
        IdentityChange::UnlinkGroup { group, link } => {
            set_link(catalog, account, group, link, false).await?;
            ("UnlinkGroup", format!("unlinked group {group} from {link}"))
        }
        IdentityChange::SetPolicy { name, document } => {
            match catalog
                .create_policy(account, new(name), "", document)
                .await
            {
                Ok(_) => ("CreatePolicy", format!("created policy {name}")),
                Err(IdentityError::AlreadyExists(_)) => {
                    let added = catalog.add_policy_version(account, name, document, true, true);
                    added.await?;
                    ("CreatePolicyVersion", format!("changed policy {name}"))
                }
                Err(error) => return Err(error),
            }
        }
        IdentityChange::DeletePolicy { name } => {
            catalog.delete_policy(account, name).await?;
            ("DeletePolicy", format!("deleted policy {name}"))
        }
        IdentityChange::Attach { policy, to } => {
            let (kind, name) = holder(to);
            // Nothing is created for a holder that does not exist.
            catalog.identity(account, kind, name).await?;
            let link = attachable(catalog, account, policy).await?;
            catalog.attach((account, kind, name), &link).await?;
            let done = format!("attached policy {policy} to {} {name}", kind.name());
            let action = match kind {
                IdentityKind::Group => "AttachGroupPolicy",
                _ => "AttachUserPolicy",
            };
            (action, done)
        }
        IdentityChange::Detach { policy, from } => {
            let (kind, name) = holder(from);
            let link = link_to(catalog, account, policy).await?;
            catalog.detach((account, kind, name), &link).await?;
            let done = format!("detached policy {policy} from {} {name}", kind.name());
            let action = match kind {
                IdentityKind::Group => "DetachGroupPolicy",
                _ => "DetachUserPolicy",
            };
            (action, done)
        }
    })
}

/// Adds or removes a link, and returns once every gateway enforces that.
async fn set_link(
    catalog: &Catalog,
    account: &str,
    group: &str,
    text: &str,
    is_linked: bool,
) -> Result<(), IdentityError> {
    let group = catalog
        .identity(account, IdentityKind::Group, group)
        .await?;
    // An earlier release may have stored a link that is refused today. It can still be removed.
    let stored = group.group_links()?;
    let known = stored.iter().find(|it| it.to_string() == text).cloned();
    let link = known
        .map_or_else(|| text.parse(), Ok)
        .map_err(IdentityError::Invalid)?;
    let was_linked = stored.iter().any(|it| it.key() == link.key());
    if !is_linked {
        catalog
            .check_denials_stay(account, &group.name, Some(&link))
            .await?;
    }
    let edit = |links: &mut Vec<GroupLink>| {
        links.retain(|it| it.key() != link.key());
        links.extend(is_linked.then(|| link.clone()));
    };
    catalog.edit_group_links(&group, &edit).await?;
    // An earlier attempt may have died before this step, so it comes before the refusal.
    catalog.settle_keys().await?;
    match is_linked || was_linked {
        true => Ok(()),
        false => Err(IdentityError::NoSuchEntity(format!(
            "The group {} has no link {text}: see `ringfort group show`",
            group.name
        ))),
    }
}

/// The subject of a change, as the audit log names it, and its new value.
fn in_audit_log(change: &IdentityChange) -> (String, &str) {
    let what = match change {
        IdentityChange::CreateUser { name }
        | IdentityChange::DeleteUser { name }
        | IdentityChange::DisableUser { name }
        | IdentityChange::EnableUser { name } => {
            format!("user/{name}")
        }
        IdentityChange::CreateGroup { name } | IdentityChange::DeleteGroup { name } => {
            format!("group/{name}")
        }
        IdentityChange::AddToGroup { user, group }
        | IdentityChange::RemoveFromGroup { user, group } => format!("user/{user} group/{group}"),
        IdentityChange::LinkGroup { group, link } | IdentityChange::UnlinkGroup { group, link } => {
            return (format!("group/{group}"), link);
        }
        IdentityChange::SetPolicy { name, document } => {
            return (format!("policy/{name}"), document);
        }
        IdentityChange::SetUserPolicy {
            user,
            name,
            document,
        } => {
            return (format!("user/{user} policy/{name}"), document);
        }
        IdentityChange::DeletePolicy { name } => format!("policy/{name}"),
        IdentityChange::Attach { policy, to: whose }
        | IdentityChange::Detach {
            policy,
            from: whose,
        } => {
            let (kind, name) = holder(whose);
            format!("{}/{name} policy/{policy}", kind.name())
        }
    };
    (what, "")
}

fn holder(holder: &Holder) -> (IdentityKind, &str) {
    match holder {
        Holder::User(name) => (IdentityKind::User, name),
        Holder::Group(name) => (IdentityKind::Group, name),
    }
}

/// Like [`link_to`], but it creates one of MinIO's built-in policies if that is missing.
async fn attachable(
    catalog: &Catalog,
    account: &str,
    name: &str,
) -> Result<IdentityRef, IdentityError> {
    match link_to(catalog, account, name).await {
        Err(missing @ IdentityError::NoSuchEntity(_)) => {
            let created = create_built_in(catalog, account, name).await?;
            let ManagedPolicy { name, id, .. } = created.ok_or(missing)?;
            Ok(IdentityRef { name, id })
        }
        found => found,
    }
}

/// The account's policy with this name, or else AWS's.
async fn link_to(
    catalog: &Catalog,
    account: &str,
    name: &str,
) -> Result<IdentityRef, IdentityError> {
    match catalog.link_to_policy(account, name, false).await {
        Err(IdentityError::NoSuchEntity(why)) => {
            let of_aws = catalog.link_to_policy(account, name, true).await;
            of_aws.map_err(|_| IdentityError::NoSuchEntity(why))
        }
        found => found,
    }
}
