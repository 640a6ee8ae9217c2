//! Writes and removes users, groups, roles and managed policies whole, on the terms of [`crate::declared`].

use super::change::IdentityResult;
use super::error::IdentityError;
use super::imported::IdentityRights;
use super::record::{Identity, IdentityKind, ManagedPolicy};
use super::role::{RoleTerms, SessionSeed};
use super::rules::{NewIdentity, check_inline};
use super::store::{POLICY, register};
use crate::registers::Update;
use crate::{Catalog, GroupLink, KeyTerms, NewKey, RateLimit, Role, SharedLimit};
use ringfort_policy::Policy;
use ringfort_wire::task::boxed;

/// What only a role has.
pub struct DeclaredRole {
    /// Its settings.
    pub terms: RoleTerms,
    /// Its trust policy, which has been [admitted](Catalog::admit_policy).
    pub trust: Policy,
    /// The rate limit of its sessions.
    pub shared: Option<SharedLimit>,
}

impl Catalog {
    /// Creates a user, a group or a role, or gives the one of this name its path, tags and rights. Only a group has `links`, and
    /// only a role has `role`.
    ///
    /// # Errors
    /// `AlreadyExists` if a person has the name; `Invalid`, `MalformedPolicy`, `LimitExceeded`; or if the register could not be changed.
    #[boxed]
    pub async fn declare_identity(
        &self,
        account: &str,
        kind: IdentityKind,
        new: NewIdentity,
        mut rights: IdentityRights,
        links: Vec<GroupLink>,
        role: Option<DeclaredRole>,
    ) -> IdentityResult<()> {
        super::rules::check_syntax(rights.inline.iter().map(|(_, text)| text.as_str()))?;
        role.iter().try_for_each(|role| role.terms.check())?;
        rights.inline.sort();
        rights.attached.sort_by(|a, b| a.name.cmp(&b.name));
        rights.groups.sort_by(|a, b| a.name.cmp(&b.name));
        let created = self.new_identity(account, kind, new)?;
        let mut seed = SessionSeed::default();
        self.coordinator.environment().fill(&mut seed);
        let put = |found: Option<Identity>| -> IdentityResult<_> {
            let mut identity = found.clone().unwrap_or_else(|| created.clone());
            if identity.person()?.is_some() {
                let why = format!("A person from a provider has the name {}", identity.name);
                return Err(IdentityError::AlreadyExists(why));
            }
            Self::put_group_links(&mut identity, links.clone())?;
            identity.path.clone_from(&created.path);
            identity.tags.clone_from(&created.tags);
            identity.inline.clone_from(&rights.inline);
            identity.attached.clone_from(&rights.attached);
            identity.groups.clone_from(&rights.groups);
            check_inline(&identity)?;
            if let Some(role) = &role {
                // An existing role keeps its seed, so its sessions go on.
                let kept = found.as_ref().map(Identity::session_seed).transpose()?;
                identity.set_role(role.terms.clone(), &role.trust, kept.unwrap_or(seed));
                identity.set_shared_limit(role.shared.as_ref());
            }
            Ok(match found.as_ref() == Some(&identity) {
                true => Update::Keep(()),
                false => Update::Set(identity, ()),
            })
        };
        let register = register(account, kind.name(), &created.name);
        self.registers.update(&register, put).await
    }

    /// Creates a managed policy, or changes the one of this name. Another document becomes a new default version.
    ///
    /// # Errors
    /// `Invalid`, `MalformedPolicy`; or if the register could not be changed.
    #[boxed]
    pub async fn declare_policy(
        &self,
        account: &str,
        new: NewIdentity,
        description: &str,
        document: &str,
    ) -> IdentityResult<()> {
        let created = self.new_policy(account, new, description, document)?;
        let put = |found: Option<ManagedPolicy>| -> IdentityResult<_> {
            let mut policy = found.unwrap_or_else(|| created.clone());
            policy.path.clone_from(&created.path);
            policy.tags.clone_from(&created.tags);
            policy.description.clone_from(&created.description);
            if policy.document() != document {
                policy.add_version(document, true, true, created.created_ms)?;
            }
            Ok(Update::Set(policy, ()))
        };
        let register = register(account, POLICY, &created.name);
        self.registers.update(&register, put).await
    }

    /// Like [`Catalog::declare_key`], for a key of a user.
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`; or as [`Catalog::declare_key`].
    #[boxed]
    pub async fn declare_user_key(
        &self,
        (account, user): (&str, &str),
        (id, secret): (&str, &str),
        terms: KeyTerms,
        limit: RateLimit,
    ) -> IdentityResult<()> {
        let user = self.list_key(account, user, id).await?;
        let spec = NewKey {
            id: Some(id.to_owned()),
            secret: Some(secret.to_owned()),
            name: user.name.clone(),
            role: Role::ByPolicy,
            buckets: None,
            owner: Some(account.to_owned()),
        };
        let terms = KeyTerms {
            user: Some(user.link()),
            ..terms
        };
        Ok(self.declare_key(spec, terms, limit).await?)
    }

    /// Removes an access key of this account, if it exists, and takes it off the list of `user`.
    ///
    /// # Errors
    /// If a register could not be changed.
    #[boxed]
    pub async fn withdraw_key(
        &self,
        account: &str,
        user: Option<&str>,
        id: &str,
    ) -> IdentityResult<()> {
        let stored = self.stored_key(id).await?;
        if stored.is_some_and(|key| key.owner == account) {
            self.forget_key(id).await?;
        }
        let Some(user) = user else { return Ok(()) };
        let delist = |user: &mut Identity| {
            user.keys.retain(|known| known != id);
            Ok(())
        };
        let whose = (account, IdentityKind::User, user);
        unless_gone(self.change_identity(whose, delist).await)
    }

    /// Removes a user with its keys, a group or a role, if it exists. Links to it lead nowhere from then on.
    ///
    /// # Errors
    /// If a register could not be changed.
    #[boxed]
    pub async fn withdraw_identity(
        &self,
        account: &str,
        kind: IdentityKind,
        name: &str,
    ) -> IdentityResult<()> {
        unless_gone(self.remove_with_keys((account, kind, name)).await)
    }

    /// Removes a managed policy, if it exists. Links to it lead nowhere from then on.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn withdraw_policy(&self, account: &str, name: &str) -> IdentityResult<()> {
        unless_gone(self.remove_policy(account, name, |_| Ok(())).await)
    }
}

fn unless_gone<T>(outcome: IdentityResult<T>) -> IdentityResult<()> {
    match outcome {
        Ok(_) | Err(IdentityError::NoSuchEntity(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
