//! The inline policies that stand for what MinIO does without a policy: disabling, and withholding the rights of an upload's
//! initiator.

use super::call::Call;
use super::policies::{linked, read, shown};
use super::{AdminError, AdminResult};
use crate::identities::{BOUNDARY_POLICY, DISABLED_GROUP_SID, INLINE_POLICY};
use crate::policy::{Listings, Translation, document, initiator_denials};
use ringfort_catalog::identity_rules::INITIATOR_SID;
use ringfort_catalog::{
    AccessKey, Catalog, CatalogError, Identity, IdentityError, IdentityKind, IdentityRef,
    IdentityRights, mark_disabled,
};
use ringfort_wire::task::boxed;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

const ROUNDS_MAX: usize = 8;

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
            replace_statements(rights, DISABLED_GROUP_SID, &[]);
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

/// Derives these users' [`initiator_denials`] again, and returns once every gateway enforces their rights.
#[boxed]
pub(super) async fn settle(call: &Call, users: &[Identity]) -> AdminResult<()> {
    correct_until_stable(&call.catalog, users).await?;
    Ok(call.catalog.settle_keys().await?)
}

/// Updates the stored denials of a user, or of a group's members, after a change that did not come through MinIO's API. Releases up to
/// 0.4.0 rely on them, in this cluster or in a paired site.
///
/// # Errors
/// If the catalog cannot be read or changed. The call can be repeated.
#[boxed]
pub async fn update_denials(
    catalog: &Catalog,
    account: &str,
    kind: IdentityKind,
    name: &str,
) -> Result<(), IdentityError> {
    let holder = catalog.identity(account, kind, name).await?;
    let users = match kind {
        IdentityKind::Group => catalog.members(&holder).await?,
        IdentityKind::User | IdentityKind::Role => vec![holder],
    };
    if correct_until_stable(catalog, &users).await? {
        catalog.settle_keys().await?;
    }
    Ok(())
}

/// Returns whether it has changed a user.
async fn correct_until_stable(
    catalog: &Catalog,
    users: &[Identity],
) -> Result<bool, IdentityError> {
    let mut users = users.to_vec();
    // A concurrent call may have changed the policies before a write, so each write is checked by another round.
    for round in 0..ROUNDS_MAX {
        users = correct_denials(catalog, &users).await?;
        if users.is_empty() {
            return Ok(round > 0);
        }
    }
    Err(CatalogError::Busy.into())
}

/// Returns the users that it has changed.
async fn correct_denials(
    catalog: &Catalog,
    users: &[Identity],
) -> Result<Vec<Identity>, IdentityError> {
    let (mut known, mut changed) = (PolicyCache::default(), Vec::new());
    for user in users {
        // No release that needs stored denials knows people, and their groups change without a call here.
        if user.person()?.is_some() {
            continue;
        }
        let policies = known.of_user(catalog, user).await?;
        let denials = initiator_denials(&Vec::from_iter(policies.iter().map(|it| &it.translation)));
        let stored = own_statements(&user.inline).filter(|it| it["Sid"] == INITIATOR_SID);
        if Vec::from_iter(stored) == denials {
            continue;
        }
        let edit =
            |rights: &mut IdentityRights| replace_statements(rights, INITIATOR_SID, &denials);
        let edited = catalog.edit_rights(user, IdentityKind::User, &edit);
        match edited.await {
            Ok(user) => changed.push(user),
            // A deleted user has no rights left to correct.
            Err(IdentityError::NoSuchEntity(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(changed)
}

/// The key for deciding `s3:ForceDeleteBucket`. Releases up to 0.5.0 dropped that action, so the policies that name it are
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
        *limit = parse(&Translation::of_stored(&read(source.as_bytes())?, true))?;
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
    fn new(shown: Value, is_from_minio: bool) -> Self {
        let translation = Translation::of_stored(&shown, is_from_minio);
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
                    .extend(catalog.claimed_policy(&user.account, name).await?);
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
                let mut allowing = statements(text);
                allowing.retain(|it| it["Effect"] == "Allow");
                let key = (String::new(), text.clone());
                let policy = serde_json::json!({"Statement": allowing});
                let entry = self.policies.entry(key.clone());
                entry.or_insert_with(|| UserPolicy::new(document::with_lists(policy), false));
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
    // The import's boundary names the very buckets that the user must not know of.
    let policy = linked(catalog, account, link).await?;
    let Some(policy) = policy.filter(|it| !it.name.starts_with(BOUNDARY_POLICY)) else {
        return Ok(None);
    };
    Ok(Some(UserPolicy::new(
        shown(&policy)?,
        policy.is_from_minio()?,
    )))
}

/// The catalog stores only valid policies.
fn statements(text: &str) -> Vec<Value> {
    let policy: Value = serde_json::from_str(text).unwrap_or_default();
    document::items(&policy["Statement"]).to_vec()
}

/// The statements of [`INLINE_POLICY`].
fn own_statements(inline: &[(String, String)]) -> impl Iterator<Item = Value> {
    let own = inline.iter().filter(|(name, _)| name == INLINE_POLICY);
    own.flat_map(|(_, text)| statements(text))
}

/// Replaces those statements of [`INLINE_POLICY`] that have this `Sid`.
fn replace_statements(rights: &mut IdentityRights, sid: &str, new: &[Value]) {
    let (old, mut kept): (Vec<_>, Vec<_>) =
        own_statements(&rights.inline).partition(|it| it["Sid"] == sid);
    if old == new {
        return;
    }
    kept.extend_from_slice(new);
    rights.inline.retain(|(name, _)| name != INLINE_POLICY);
    if !kept.is_empty() {
        let text = document::write(&kept);
        rights.inline.push((INLINE_POLICY.to_owned(), text));
    }
}
