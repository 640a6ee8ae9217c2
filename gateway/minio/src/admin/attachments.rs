//! `mc admin policy attach`, `detach`, `entities`, and the older `set`; and the same under `mc idp ldap policy`.

use super::call::Call;
use super::{AdminError, AdminResult, Reply, directory, policies};
use crate::identities::BOUNDARY_POLICY;
use ringfort_catalog::{Identity, IdentityKind, IdentityRights, LINKS_MAX, dn_key};
use ringfort_policy::Context;
use ringfort_s3::time::iso8601;
use ringfort_wire::task::boxed;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Association {
    policies: Option<BTreeSet<String>>,
    user: String,
    group: String,
}

pub(super) fn policy_names(holder: &Identity) -> Vec<&str> {
    holder.attached.iter().map(|it| it.name.as_str()).collect()
}

const fn action(kind: IdentityKind, attaches: bool) -> &'static str {
    match (kind, attaches) {
        (IdentityKind::Group, true) => "iam:AttachGroupPolicy",
        (IdentityKind::Group, false) => "iam:DetachGroupPolicy",
        (IdentityKind::User | IdentityKind::Role, true) => "iam:AttachUserPolicy",
        (IdentityKind::User | IdentityKind::Role, false) => "iam:DetachUserPolicy",
    }
}

/// Attaches or detaches policies.
#[boxed]
pub(super) async fn change(call: &mut Call, attaches: bool) -> AdminResult {
    let asked: Association = call.encrypted_body().await?;
    let mut names = asked.policies.unwrap_or_default();
    let (kind, name) = match (asked.user.as_str(), asked.group.as_str()) {
        (user, "") if !user.is_empty() && !names.is_empty() => (IdentityKind::User, user),
        ("", group) if !group.is_empty() && !names.is_empty() => (IdentityKind::Group, group),
        _ => {
            let why = "Name at least one policy, and either a user or a group";
            return Err(AdminError::invalid(why));
        }
    };
    let holder = holder_of(call, kind, name, &names, attaches).await?;
    names.retain(|name| policy_names(&holder).contains(&name.as_str()) != attaches);
    let none = BTreeSet::new();
    let (added, removed, field) = match attaches {
        true => (&names, &none, "policiesAttached"),
        false => (&none, &names, "policiesDetached"),
    };
    // Even if nothing is left to do: an earlier attempt may have stopped before every gateway knew.
    apply(call, &holder, kind, added, removed).await?;
    if names.is_empty() {
        return Err(already_applied());
    }
    let done = json!({field: names, "updatedAt": iso8601(call.now_ms())});
    call.encrypted_reply(&done).await
}

fn already_applied() -> AdminError {
    let code = "XMinioAdminPolicyChangeAlreadyApplied";
    AdminError::new(400, code, "This change has already been made")
}

/// Replaces all managed policies of a user or a group.
#[boxed]
pub(super) async fn replace(call: &mut Call) -> AdminResult {
    let kind = match call.parameter("isGroup").as_str() {
        "true" => IdentityKind::Group,
        _ => IdentityKind::User,
    };
    let (name, listed) = (call.parameter("userOrGroup"), call.parameter("policyName"));
    let wanted = split_names(&listed);
    let holder = holder_of(call, kind, &name, &wanted, true).await?;
    let current: BTreeSet<_> = holder.attached.iter().map(|it| it.name.clone()).collect();
    let (added, mut removed) = (&wanted - &current, &current - &wanted);
    // A script for MinIO does not know this denial, and does not mean to lift it.
    removed.retain(|name| !name.starts_with(BOUNDARY_POLICY));
    apply(call, &holder, kind, &added, &removed).await?;
    Ok(Reply::empty(200))
}

pub(super) fn split_names(listed: &str) -> BTreeSet<String> {
    let names = listed.split(',').map(str::trim).filter(|it| !it.is_empty());
    names.map(str::to_owned).collect()
}

fn check_count(policies: &BTreeSet<String>) -> AdminResult<()> {
    if policies.len() <= LINKS_MAX {
        return Ok(());
    }
    let why = format!("A user or a group can have at most {LINKS_MAX} policies");
    Err(AdminError::invalid(why))
}

/// Refuses policies that the caller could not attach to the user or group with this ARN, which need not exist yet.
pub(super) async fn check_attachable(
    call: &Call,
    kind: IdentityKind,
    arn: &str,
    context: &Context,
    names: &BTreeSet<String>,
) -> AdminResult<()> {
    check_count(names)?;
    let actions = [action(kind, true)];
    for name in names {
        call.require(&actions, arn, context)?;
        let policy = policies::attachable(call, name).await?;
        call.require(
            &actions,
            arn,
            &context.clone().with("iam:PolicyARN", policy.arn()),
        )?;
    }
    Ok(())
}

async fn holder_of(
    call: &mut Call,
    kind: IdentityKind,
    name: &str,
    policies: &BTreeSet<String>,
    attaches: bool,
) -> AdminResult<Identity> {
    let listed = Vec::from_iter(policies.iter().map(String::as_str)).join(",");
    call.changes(&format!("{}/{name}", kind.name()), &listed);
    check_count(policies)?;
    let (actions, everything) = ([action(kind, attaches)], call.arn("*"));
    if !directory::is_meant(call, name) {
        return call.subject(kind, name, &actions).await;
    }
    call.require(&actions, &everything, &call.context)?;
    if attaches {
        // A misspelt policy must not leave a new user or group behind.
        check_attachable(call, kind, &everything, &call.context, policies).await?;
    }
    let holder = match (kind, attaches) {
        (IdentityKind::Group, true) => Some(directory::linked_group(call, name, &actions).await?),
        (IdentityKind::Group, false) => directory::known_group(call, name, policies).await?,
        (_, true) => Some(directory::enrolled_user(call, name, &actions).await?),
        (_, false) => match directory::known_user(call, name, &actions).await {
            Err(error) if error == AdminError::no_such(kind) => None,
            found => Some(found?),
        },
    };
    let Some(holder) = holder else {
        // An earlier attempt may have stopped before every gateway knew.
        call.catalog.settle_keys().await?;
        return Err(already_applied());
    };
    call.require_on(&actions, &holder, kind)?;
    Ok(holder)
}

/// Changes the links in one step, so that the holder never has only some of its denials.
#[boxed]
pub(super) async fn apply(
    call: &Call,
    holder: &Identity,
    kind: IdentityKind,
    added: &BTreeSet<String>,
    removed: &BTreeSet<String>,
) -> AdminResult<()> {
    let require = |policy: String, attaches: bool| {
        let context = call.context_of(&holder.tags).with("iam:PolicyARN", policy);
        call.require(&[action(kind, attaches)], &holder.arn(kind), &context)
    };
    let mut gone = holder.attached.clone();
    gone.retain(|link| removed.contains(&link.name));
    for link in &gone {
        if let Some(policy) = policies::linked(&call.catalog, call.account(), link).await? {
            require(policy.arn(), false)?;
        }
    }
    let mut links = Vec::new();
    for name in added {
        let policy = policies::attachable(call, name).await?;
        require(policy.arn(), true)?;
        links.push(policy.link());
    }
    let edit = |rights: &mut IdentityRights| {
        rights.attached.retain(|link| !gone.contains(link));
        rights.attached.extend_from_slice(&links);
    };
    call.catalog.edit_rights(holder, kind, &edit).await?;
    Ok(call.catalog.settle_keys().await?)
}

/// The policies of the named users and groups, and the holders of the named policies. If nothing is named, those of all policies.
#[boxed]
pub(super) async fn entities(call: &mut Call) -> AdminResult {
    let [mut of_users, mut of_groups, of_policies] =
        ["user", "group", "policy"].map(|it| call.parameters(it));
    let (catalog, account) = (&call.catalog, call.account());
    let mut users = catalog.identities(account, IdentityKind::User).await?;
    let mut groups = catalog.identities(account, IdentityKind::Group).await?;
    users.retain(|it| {
        call.require_on(&["iam:ListAttachedUserPolicies"], it, IdentityKind::User)
            .is_ok()
    });
    groups.retain(|it| {
        call.require_on(&["iam:ListAttachedGroupPolicies"], it, IdentityKind::Group)
            .is_ok()
    });
    groups.retain(|it| !it.attached.is_empty());
    let wants_all = of_users.is_empty() && of_groups.is_empty() && of_policies.is_empty();
    if call.is_for_directory() {
        (users, of_users) = users_by_dn(users, &of_users);
        (groups, of_groups) = groups_by_dn(&groups, &of_groups);
    }
    let of_group = |group: &Identity| json!({"group": group.name, "policies": policy_names(group)});

    let mut by_user = Vec::new();
    for user in users.iter().filter(|it| of_users.contains(&it.name)) {
        let is_own = |group: &&Identity| group.has_member(user);
        let inherited = Vec::from_iter(groups.iter().filter(is_own).map(of_group));
        if !user.attached.is_empty() || !inherited.is_empty() {
            let policies = policy_names(user);
            by_user.push(
                json!({"user": user.name, "policies": policies, "memberOfMappings": inherited}),
            );
        }
    }
    let by_group = groups.iter().filter(|it| of_groups.contains(&it.name));
    let by_group = Vec::from_iter(by_group.map(of_group));

    let mut holders = BTreeMap::<&str, [Vec<&str>; 2]>::new();
    for (column, identities) in [&users, &groups].into_iter().enumerate() {
        for holder in identities {
            for policy in policy_names(holder) {
                if wants_all || of_policies.iter().any(|it| it == policy) {
                    holders.entry(policy).or_default()[column].push(&holder.name);
                }
            }
        }
    }
    let by_policy: Value = holders
        .iter()
        .map(
            |(policy, [users, groups])| json!({"policy": policy, "users": users, "groups": groups}),
        )
        .collect();
    let found = json!({
        "timestamp": iso8601(call.now_ms()),
        "userMappings": by_user,
        "groupMappings": by_group,
        "policyMappings": by_policy,
    });
    call.encrypted_reply(&found).await
}

/// The users of people from the directory, each named by its DN, and those DNs that are asked for.
fn users_by_dn(users: Vec<Identity>, asked: &[String]) -> (Vec<Identity>, Vec<String>) {
    let (mut renamed, mut wanted) = (Vec::new(), Vec::new());
    for mut user in users {
        if let Some(person) = directory::person_of(&user) {
            let is_wanted = asked.iter().any(|it| directory::is_name_of(&person, it));
            wanted.extend(is_wanted.then(|| person.dn.clone()));
            user.name = person.dn;
            renamed.push(user);
        }
    }
    (renamed, wanted)
}

/// A copy of each group for every DN that it links to, named by that, and those DNs that are asked for.
fn groups_by_dn(groups: &[Identity], asked: &[String]) -> (Vec<Identity>, Vec<String>) {
    let (mut renamed, mut wanted) = (Vec::new(), Vec::new());
    for group in groups {
        for name in directory::dns_of(group) {
            let is_wanted = asked.iter().any(|it| dn_key(it) == dn_key(&name));
            wanted.extend(is_wanted.then(|| name.clone()));
            let mut copy = group.clone();
            copy.name = name;
            renamed.push(copy);
        }
    }
    (renamed, wanted)
}
