//! Writes and removes policies, groups, users, roles and access keys. The run makes the gateways reload them.

use crate::error::SetupError;
use crate::item::{DEFAULT_SESSION_S, Item, Kind, typed};
use crate::model::{BUILT_IN_POLICY, Identity, Key, ManagedPolicy};
use crate::plan::Change;
use crate::policy::{self, Holder};
use crate::values::Document;
use ringfort_catalog::{
    Catalog, DeclaredRole, IdentityError, IdentityKind, IdentityRef, IdentityRights, KeyTerms,
    NewIdentity, NewKey, PrincipalResolver, ROOT_ACCOUNT, Role, RoleTerms, SharedLimit, iam_arn,
};
use ringfort_s3::time::parse_iso8601;
use ringfort_wire::task::boxed;
use serde_json::json;
use std::collections::BTreeMap;

fn new_identity(
    item: &Item,
    path: Option<String>,
    tags: Option<BTreeMap<String, String>>,
) -> NewIdentity {
    NewIdentity {
        name: item.name.clone(),
        path,
        tags: tags.into_iter().flatten().collect(),
    }
}

#[boxed]
pub(super) async fn put_policy(catalog: &Catalog, change: &Change) -> Result<(), SetupError> {
    let (item, wanted) = (&change.item, typed::<ManagedPolicy>(&change.goal)?);
    let text = policy::parse(&wanted.document.unwrap_or_default(), Holder::Identity)?.text;
    let new = new_identity(item, wanted.path, wanted.tags);
    let description = wanted.description.unwrap_or_default();
    Ok(catalog
        .declare_policy(&item.account, new, &description, &text)
        .await?)
}

/// Roles may trust each other, and a trust policy can name only what exists.
#[boxed]
pub(super) async fn reserve_role(catalog: &Catalog, item: &Item) -> Result<(), SetupError> {
    let (account, kind) = (&item.account, IdentityKind::Role);
    match catalog.identity(account, kind, &item.name).await {
        Err(IdentityError::NoSuchEntity(_)) => {}
        found => return Ok(found.map(drop)?),
    }
    let root = iam_arn(ROOT_ACCOUNT, "root");
    let denial = json!({"Effect": "Deny", "Principal": {"AWS": root}, "Action": "sts:AssumeRole"});
    let nobody = Document(json!({"Version": "2012-10-17", "Statement": [denial]}));
    let trust = policy::parse(&nobody, Holder::Trust)?;
    let role = DeclaredRole {
        terms: RoleTerms {
            trust: trust.text,
            session_max_s: DEFAULT_SESSION_S,
            description: String::new(),
        },
        trust: trust.rules,
        shared: None,
    };
    let (new, rights) = (new_identity(item, None, None), IdentityRights::default());
    Ok(catalog
        .declare_identity(account, kind, new, rights, Vec::new(), Some(role))
        .await?)
}

/// Writes an identity with all its rights at once, so it never has only some of its denials.
#[boxed]
pub(super) async fn put_identity(
    catalog: &Catalog,
    resolver: &PrincipalResolver<'_>,
    change: &Change,
) -> Result<(), SetupError> {
    let (item, wanted) = (&change.item, typed::<Identity>(&change.goal)?);
    let (account, kind) = (
        &item.account,
        item.kind.identity().unwrap_or(IdentityKind::User),
    );
    let mut rights = IdentityRights::default();
    for (name, document) in wanted.inline_policies.unwrap_or_default() {
        rights
            .inline
            .push((name, policy::parse(&document, Holder::Identity)?.text));
    }
    for name in wanted.policies.unwrap_or_default() {
        let built_in = name.strip_prefix(BUILT_IN_POLICY);
        let link = catalog.link_to_policy(account, built_in.unwrap_or(&name), built_in.is_some());
        rights.attached.push(link.await?);
    }
    for name in wanted.groups.unwrap_or_default() {
        let group = catalog
            .identity(account, IdentityKind::Group, &name)
            .await?;
        let (name, id) = (group.name, group.id);
        rights.groups.push(IdentityRef { name, id });
    }
    let mut role = None;
    if let Some(trust) = &wanted.trust {
        let stored = catalog.identity(account, kind, &item.name).await?;
        let (previous, trust) = (stored.trust()?, policy::parse(trust, Holder::Trust)?);
        // An unchanged policy keeps its bindings: a name may have a new holder.
        let (text, rules) = match change.touches("trust") {
            true => (
                trust.text,
                resolver.admit(trust.rules, Some(&previous)).await?,
            ),
            false => (stored.role_terms()?.trust, previous),
        };
        let limit = wanted.rate_limit.unwrap_or_default();
        role = Some(DeclaredRole {
            terms: RoleTerms {
                trust: text,
                session_max_s: wanted.max_session_s.unwrap_or(DEFAULT_SESSION_S),
                description: wanted.description.unwrap_or_default(),
            },
            trust: rules,
            shared: limit.shared_with.clone().map(|holder| SharedLimit {
                holder,
                limit: limit.limit(),
            }),
        });
    }
    let links = wanted.links.iter().flatten().map(|it| it.parse());
    let links = links
        .collect::<Result<_, _>>()
        .map_err(IdentityError::Invalid)?;
    let new = new_identity(item, wanted.path, wanted.tags);
    Ok(catalog
        .declare_identity(account, kind, new, rights, links, role)
        .await?)
}

/// `owners`: the account of each bucket. A key's buckets may not exist yet.
#[boxed]
pub(super) async fn put_key(
    catalog: &Catalog,
    change: &Change,
    owners: &BTreeMap<String, String>,
) -> Result<(), SetupError> {
    let (item, wanted) = (&change.item, typed::<Key>(&change.goal)?);
    let secret = wanted
        .secret
        .ok_or_else(|| SetupError::refused("its secret is lost"))?;
    let policy = wanted.policy.map(|it| policy::parse(&it, Holder::Identity));
    let rate_limit = wanted.rate_limit.unwrap_or_default();
    let limit = rate_limit.limit();
    let terms = KeyTerms {
        user: None,
        is_inactive: wanted.active == Some(false),
        expires_ms: wanted.expires.as_deref().and_then(parse_iso8601),
        policy: policy.transpose()?.map(|it| it.text),
        bucket_owners: wanted.buckets.as_ref().map(|names| {
            let known = names.iter().filter_map(|it| owners.get_key_value(it));
            known
                .map(|(name, owner)| (name.clone(), owner.clone()))
                .collect()
        }),
        limit_holder: rate_limit.shared_with,
        notes: None,
        is_operator: change.appoints_operator(),
    };
    if let Some(user) = &item.user {
        let (whose, key) = ((&*item.account, &**user), (&*item.name, &*secret.0));
        return Ok(catalog.declare_user_key(whose, key, terms, limit).await?);
    }
    let role = wanted.role.as_deref().and_then(Role::from_name);
    let spec = NewKey {
        id: Some(item.name.clone()),
        secret: Some(secret.0),
        name: wanted.name.unwrap_or_default(),
        role: role.ok_or_else(|| SetupError::refused("it needs `role`"))?,
        buckets: wanted.buckets.map(Vec::from_iter),
        owner: Some(item.account.clone()),
    };
    catalog.declare_key(spec, terms, limit).await?;
    if change.touches("operator")
        && wanted.operator.is_none()
        && let Some(key) = catalog.stored_key(&item.name).await?
    {
        let dismiss = |terms: &mut KeyTerms| terms.is_operator = false;
        catalog.edit_key(&key, None, None, &dismiss).await?;
    }
    Ok(())
}

#[boxed]
pub(super) async fn remove(catalog: &Catalog, item: &Item) -> Result<(), IdentityError> {
    let (account, name) = (&item.account, &item.name);
    match (item.kind.identity(), item.kind) {
        (Some(kind), _) => catalog.withdraw_identity(account, kind, name).await,
        (None, Kind::Key) => {
            catalog
                .withdraw_key(account, item.user.as_deref(), name)
                .await
        }
        (None, _) => catalog.withdraw_policy(account, name).await,
    }
}
