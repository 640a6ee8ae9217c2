//! The policies of a user, and the inline policies that stand for disabling it.

use super::call::Call;
use super::policies::{linked, read, shown};
use super::{AdminError, AdminResult};
use crate::identities::{BOUNDARY_POLICY, DISABLED_GROUP_SID, INLINE_POLICY};
use crate::policy::{Listings, Translation, document};
use ringfort_catalog::{
    AccessKey, Catalog, Identity, IdentityError, IdentityKind, IdentityRef, IdentityRights,
    mark_disabled,
};
use ringfort_wire::task::boxed;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn is_enabled(identity: &Identity) -> bool {
    !identity.is_disabled()
        && !own_statements(&identity.inline).any(|it| it["Sid"] == DISABLED_GROUP_SID)
}

/// The caller settles the keys.
pub(super) async fn set_enabled(
    call: &Call,
    identity: &Identity,
    kind: IdentityKind,
    is_enabled: bool,
) -> AdminResult<()> {
    let edit = |rights: &mut IdentityRights| {
        mark_disabled(&mut rights.inline, !is_enabled);
        if is_enabled {
            remove_group_denial(rights);
        }
    };
    call.catalog.edit_rights(identity, kind, &edit).await?;
    Ok(())
}

/// The user or group that a call removes. If it is gone, an earlier attempt may have stopped before every gateway knew.
pub(super) async fn to_remove(
    call: &Call,
    kind: IdentityKind,
    name: &str,
    actions: &[&str],
) -> AdminResult<Identity> {
    let found = call.subject(kind, name, actions).await;
    if found.as_ref().err() == Some(&AdminError::no_such(kind)) {
        call.catalog.settle_keys().await?;
    }
    found
}

/// The key for deciding `s3:ForceDeleteBucket`. A stored translation may lack that action, so the policies that name it are
/// translated again from what their authors wrote.
///
/// # Errors
/// If the policies cannot be read.
#[boxed]
pub async fn with_current_translations(
    catalog: &Catalog,
    key: &AccessKey,
) -> Result<AccessKey, IdentityError> {
    let mut current = key.clone();
    let Some(principal) = current.principal.as_mut().map(Arc::make_mut) else {
        return Ok(current);
    };
    let parse = |it: &Translation| catalog.named(String::new(), &it.document());
    let kind = IdentityKind::User;
    if let Some(link) = &key.terms.user
        && let Some(user) = catalog.identity_by(&key.owner, kind, link).await?
    {
        for policy in PolicyCache::default().of_user(catalog, &user).await? {
            if policy.shown.to_string().contains("s3:Force") {
                principal.policies.push(parse(&policy.translation)?);
            }
        }
    }
    // A key's own policy is its first limit.
    let source = key.terms.notes.as_ref().and_then(|it| it.source.as_ref());
    if let Some((source, limit)) = source.zip(principal.limits.first_mut()) {
        *limit = parse(&Translation::of_stored(&read(source.as_bytes())?))?;
    }
    Ok(current)
}

/// One of a user's policies.
pub(super) struct UserPolicy {
    /// As MinIO's clients see it.
    pub(super) shown: Value,
    translation: Translation,
}

impl UserPolicy {
    fn new(shown: Value) -> Self {
        let translation = Translation::of_stored(&shown);
        Self { shown, translation }
    }
}

/// What a user's policies say about listings.
pub(super) fn listings(policies: &[&UserPolicy]) -> Listings {
    let mut listings = Listings::default();
    for policy in policies {
        listings.add(policy.translation.listings);
    }
    listings
}

/// Reads each group and policy once, however many users share it.
#[derive(Default)]
pub(super) struct PolicyCache {
    groups: BTreeMap<String, Option<Identity>>,
    /// By the name and id of a managed policy, or by the text of an inline one.
    policies: BTreeMap<(String, String), UserPolicy>,
}

impl PolicyCache {
    /// The policies of a user, of its groups and in its claim, without those that this module writes.
    pub(super) async fn of_user(
        &mut self,
        catalog: &Catalog,
        user: &Identity,
    ) -> Result<Vec<&UserPolicy>, IdentityError> {
        let mut holders = vec![user.clone()];
        for link in &user.groups {
            if !self.groups.contains_key(&link.id) {
                let kind = IdentityKind::Group;
                let group = catalog.identity_by(&user.account, kind, link).await?;
                self.groups.insert(link.id.clone(), group);
            }
            holders.extend(self.groups.get(&link.id).cloned().flatten());
        }
        if let Some(person) = user.person()? {
            for name in &person.policies {
                holders[0]
                    .attached
                    .extend(catalog.claimed_policy(&user.account, &person, name).await?);
            }
            let linked = catalog.linked_groups(&user.account).await?;
            holders.extend(linked.matching(&person, &person.groups));
        }
        let mut keys = Vec::new();
        for holder in &holders {
            for link in &holder.attached {
                let key = (link.name.clone(), link.id.clone());
                if !self.policies.contains_key(&key)
                    && let Some(policy) = read_managed(catalog, &user.account, link).await?
                {
                    self.policies.insert(key.clone(), policy);
                }
                keys.push(key);
            }
            for (_, text) in &holder.inline {
                let mut allowing = document::statements_of(text);
                allowing.retain(|it| it["Effect"] == "Allow");
                let key = (String::new(), text.clone());
                let policy = serde_json::json!({"Statement": allowing});
                let entry = self.policies.entry(key.clone());
                entry.or_insert_with(|| UserPolicy::new(document::with_lists(policy)));
                keys.push(key);
            }
        }
        keys.sort();
        keys.dedup();
        Ok(keys.iter().filter_map(|it| self.policies.get(it)).collect())
    }
}

async fn read_managed(
    catalog: &Catalog,
    account: &str,
    link: &IdentityRef,
) -> Result<Option<UserPolicy>, IdentityError> {
    // Hide the import's boundary policy, because it names the buckets that the user must not learn about.
    let policy = linked(catalog, account, link).await?;
    let Some(policy) = policy.filter(|it| !it.name.starts_with(BOUNDARY_POLICY)) else {
        return Ok(None);
    };
    Ok(Some(UserPolicy::new(shown(&policy)?)))
}

/// The statements of [`INLINE_POLICY`].
fn own_statements(inline: &[(String, String)]) -> impl Iterator<Item = Value> {
    let own = inline.iter().filter(|(name, _)| name == INLINE_POLICY);
    own.flat_map(|(_, text)| document::statements_of(text))
}

/// Removes the statement of [`INLINE_POLICY`] that stands for a group's being disabled.
fn remove_group_denial(rights: &mut IdentityRights) {
    let (removed, kept): (Vec<_>, Vec<_>) =
        own_statements(&rights.inline).partition(|it| it["Sid"] == DISABLED_GROUP_SID);
    if removed.is_empty() {
        return;
    }
    rights.inline.retain(|(name, _)| name != INLINE_POLICY);
    if !kept.is_empty() {
        let text = document::write(&kept);
        rights.inline.push((INLINE_POLICY.to_owned(), text));
    }
}
