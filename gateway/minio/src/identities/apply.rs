//! Writes a plan to the catalog. A key is created only after all that restricts it, and removed before.

use super::existing::Existing;
use super::keys::PlannedKey;
use super::names::digest;
use super::plan::{Plan, PlannedIdentity};
use super::{INLINE_POLICY, IamDestination, SILO_DESCRIPTION, boundary};
use crate::policy::document;
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::identity_rules::SELF_SERVICE_TAG;
use ringfort_catalog::{
    Catalog, CatalogError, Identity, IdentityError, IdentityKind, IdentityRef, IdentityRights,
    NewIdentity, NewKey, Role,
};
use std::collections::BTreeMap;

pub(super) async fn apply(
    catalog: &Catalog,
    destination: &IamDestination<'_>,
    plan: &Plan,
    existing: &Existing,
) -> Result<(), CatalogError> {
    let mut writer = Writer {
        catalog,
        account: destination.account,
        path: destination.path(),
        description: if destination.is_silo {
            SILO_DESCRIPTION
        } else {
            "Imported from MinIO"
        },
        denials_policy: format!("minio-denials-{}", digest(destination.origin)),
        policies: BTreeMap::new(),
        groups: BTreeMap::new(),
    };
    match writer.write(plan, existing).await {
        Ok(()) => catalog.settle_keys().await,
        Err(IdentityError::Catalog(error)) => Err(error),
        // Somebody changed the account meanwhile. The next plan allows for that.
        Err(error) => Err(CatalogError::Invalid(error.to_string())),
    }
}

struct Writer<'a> {
    catalog: &'a Catalog,
    account: &'a str,
    path: String,
    /// That of each new policy.
    description: &'static str,
    /// The name of the inline policy for [`Plan::denials`].
    denials_policy: String,
    /// What has been written, by name.
    policies: BTreeMap<String, IdentityRef>,
    groups: BTreeMap<String, IdentityRef>,
}

impl Writer<'_> {
    async fn write(&mut self, plan: &Plan, existing: &Existing) -> Result<(), IdentityError> {
        let (catalog, account) = (self.catalog, self.account);
        self.remove_stale(plan, existing).await?;
        // The boundary comes first, because a newcomer's claim can name any other policy as soon as that exists.
        let mut policies = Vec::from_iter(&plan.policies);
        policies.sort_by_key(|(name, _)| !name.starts_with(boundary::NAME));
        for (name, text) in policies {
            let policy = match existing.own_policies.get(name) {
                Some(policy) if policy.document() == text => policy.clone(),
                Some(_) => {
                    catalog
                        .add_policy_version(account, name, text, true, true)
                        .await?
                }
                None => {
                    catalog
                        .create_policy(account, self.named(name), self.description, text)
                        .await?
                }
            };
            if let Some(source) = plan.sources.get(name) {
                catalog.set_policy_source(&policy, source).await?;
            }
            self.audit("ImportPolicy", name);
            self.policies.insert(name.clone(), policy.link());
        }
        let mut links = Vec::new();
        for (name, planned) in &plan.groups {
            let group = catalog
                .put_identity(
                    account,
                    IdentityKind::Group,
                    self.named(name),
                    self.rights(planned),
                )
                .await?;
            self.audit("ImportGroup", name);
            self.groups.insert(name.clone(), group.link());
            links.push((group, Vec::from_iter(planned.link.clone())));
        }
        for (name, planned) in &plan.users {
            let rights = self.rights(planned);
            let user = match &planned.person {
                Some(person) if existing.user_of(person).is_none() => {
                    let path = Some(self.path.clone());
                    catalog.create_person(account, person, path, rights).await?
                }
                // This leaves alone what a provider has said about a person since an earlier attempt.
                _ => {
                    let mut new = self.named(name);
                    new.tags
                        .push((SELF_SERVICE_TAG.to_owned(), "true".to_owned()));
                    catalog
                        .put_identity(account, IdentityKind::User, new, rights)
                        .await?
                }
            };
            self.audit("ImportUser", name);
            for (id, key) in &planned.keys {
                self.put_key(&user, id, key).await?;
            }
        }
        for (name, denials) in &plan.denials {
            let (whose, policy) = (
                (account, IdentityKind::User, name.as_str()),
                self.denials_policy.as_str(),
            );
            catalog
                .put_inline(whose, policy, &document::write(denials))
                .await?;
            self.audit("PutUserPolicy", name);
        }
        // Last, because a link gives rights at once, also to people who have signed in before.
        for (group, wanted) in links {
            if group.group_links()? != wanted {
                catalog
                    .edit_group_links(&group, &|it| it.clone_from(&wanted))
                    .await?;
            }
        }
        Ok(())
    }

    /// Removes what the source has lost since an earlier attempt. Whoever links to it goes first, and is created again.
    async fn remove_stale(&self, plan: &Plan, existing: &Existing) -> Result<(), IdentityError> {
        let (catalog, account) = (self.catalog, self.account);
        let is_current = |identity: &Identity, planned: &BTreeMap<String, PlannedIdentity>| {
            planned.get(&identity.name).is_some_and(|planned| {
                identity.keys.iter().all(|id| planned.keys.contains_key(id))
                    && identity
                        .attached
                        .iter()
                        .all(|link| plan.policies.contains_key(&link.name))
            })
        };
        let mut stale_groups = Vec::from_iter(&existing.own_groups);
        stale_groups.retain(|group| !is_current(group, &plan.groups));
        for user in &existing.own_users {
            let has_stale_group = user
                .groups
                .iter()
                .any(|link| stale_groups.iter().any(|group| group.id == link.id));
            let planned = plan.users.get(&user.name);
            let is_person = planned.is_some_and(|it| it.person.is_some());
            // A person's user stays, because it holds their confirmation.
            if let Some(planned) = planned.filter(|_| is_person)
                && user.person()?.is_some()
            {
                for id in user
                    .keys
                    .iter()
                    .filter(|id| !planned.keys.contains_key(*id))
                {
                    catalog.delete_user_key(user, id).await?;
                }
            } else if is_person || has_stale_group || !is_current(user, &plan.users) {
                // One by one: a key that outlived its user would count as somebody else's.
                for id in &user.keys {
                    catalog.delete_user_key(user, id).await?;
                }
                // Only their user keeps a disabled person out.
                if user.require_deletable().is_err() {
                    continue;
                }
                catalog
                    .purge_identity(account, IdentityKind::User, &user.name)
                    .await?;
                self.audit("DeleteUser", &user.name);
            }
        }
        for group in stale_groups {
            catalog
                .purge_identity(account, IdentityKind::Group, &group.name)
                .await?;
            self.audit("DeleteGroup", &group.name);
        }
        for name in existing.own_policies.keys() {
            if plan.policies.contains_key(name) {
                continue;
            }
            match catalog.delete_policy(account, name).await {
                Ok(()) => self.audit("DeletePolicy", name),
                // An administrator has given it to somebody else.
                Err(IdentityError::DeleteConflict(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn put_key(
        &self,
        user: &Identity,
        id: &str,
        key: &PlannedKey,
    ) -> Result<(), IdentityError> {
        let create = || {
            let new = NewKey {
                id: Some(id.to_owned()),
                secret: Some(key.secret.clone()),
                ..NewKey::drawn(Role::ByPolicy)
            };
            self.catalog
                .create_user_key(self.account, &user.name, new, key.terms.clone())
        };
        let stored = match create().await {
            Err(IdentityError::Catalog(CatalogError::KeyExists)) => {
                // This deletes the key only if it is this user's.
                self.catalog.delete_user_key(user, id).await?;
                create().await?
            }
            created => created?,
        };
        if stored.terms.is_inactive != key.terms.is_inactive {
            self.catalog
                .set_key_active(id, !key.terms.is_inactive)
                .await?;
        }
        self.audit("ImportAccessKey", id);
        Ok(())
    }

    fn named(&self, name: &str) -> NewIdentity {
        NewIdentity {
            name: name.to_owned(),
            path: Some(self.path.clone()),
            tags: Vec::new(),
        }
    }

    fn rights(&self, planned: &PlannedIdentity) -> IdentityRights {
        let inline = (!planned.inline.is_empty())
            .then(|| (INLINE_POLICY.to_owned(), document::write(&planned.inline)));
        IdentityRights {
            inline: inline.into_iter().collect(),
            attached: planned
                .policies
                .iter()
                .map(|name| self.policies[name].clone())
                .collect(),
            groups: planned
                .groups
                .iter()
                .map(|name| self.groups[name].clone())
                .collect(),
        }
    }

    fn audit(&self, action: &str, what: &str) {
        self.catalog.audit_log().record(&AuditEvent {
            by: "import",
            account: self.account,
            action,
            what,
            ..AuditEvent::default()
        });
    }
}
