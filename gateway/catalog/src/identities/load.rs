//! Loads users, groups and managed policies from a backup. Existing ones stay as they are.

use super::error::IdentityError;
use super::record::{Identity, IdentityKind, ManagedPolicy};
use super::store::{POLICY, register, taken};
use crate::{Catalog, CatalogError};
use ringfort_wire::task::boxed;
use std::collections::{HashMap, HashSet};

/// The ids of existing users and groups, by account and kind. Read once for a whole backup.
#[derive(Default)]
pub struct KnownIds(HashMap<(String, &'static str), HashSet<String>>);

impl Catalog {
    /// Loads a user, a group or a role from a backup, unless it exists under any name. Returns whether it was missing.
    ///
    /// # Errors
    /// `AlreadyExists` if another one has its name; or if the register could not be changed.
    #[boxed]
    pub async fn load_saved_identity(
        &self,
        kind: IdentityKind,
        identity: &Identity,
        known: &mut KnownIds,
    ) -> Result<bool, IdentityError> {
        let (account, name) = (&identity.account, identity.name.as_str());
        let place = (account.clone(), kind.name());
        if !known.0.contains_key(&place) {
            let ids = self.ids_of(account, kind).await?;
            known.0.insert(place.clone(), ids);
        }
        let ids = known.0.entry(place).or_default();
        if ids.contains(&identity.id) {
            return Ok(false);
        }
        // Store nothing that cannot be read.
        identity.person()?;
        identity.group_links()?;
        super::rules::check_syntax(identity.inline.iter().map(|(_, text)| text.as_str()))?;
        if kind == IdentityKind::Role {
            identity.trust()?;
        }
        let register = register(account, kind.name(), name);
        self.insert(&register, identity, || taken(kind.name(), name))
            .await?;
        ids.insert(identity.id.clone());
        Ok(true)
    }

    async fn ids_of(
        &self,
        account: &str,
        kind: IdentityKind,
    ) -> Result<HashSet<String>, CatalogError> {
        let all = self.identities(account, kind).await?;
        Ok(all.into_iter().map(|identity| identity.id).collect())
    }

    /// Loads a managed policy from a backup, unless it exists. Returns whether it was missing.
    ///
    /// # Errors
    /// As [`Catalog::load_saved_identity`].
    #[boxed]
    pub async fn load_saved_policy(&self, policy: &ManagedPolicy) -> Result<bool, IdentityError> {
        let (account, name) = (&policy.account, policy.name.as_str());
        super::rules::check_syntax(policy.versions.iter().map(|it| it.document.as_str()))?;
        let register = register(account, POLICY, name);
        match self.insert(&register, policy, || taken(POLICY, name)).await {
            Err(IdentityError::AlreadyExists(why)) => {
                let there = self.managed_policy(account, name).await;
                match there.is_ok_and(|there| there.id == policy.id) {
                    true => Ok(false),
                    false => Err(IdentityError::AlreadyExists(why)),
                }
            }
            made => made.map(|()| true),
        }
    }
}
