//! Deletes users and groups.

use super::error::IdentityError;
use super::record::{Identity, IdentityKind};
use crate::registers::ATTEMPTS_MAX;
use crate::{Catalog, CatalogError};
use ringfort_wire::task::boxed;

type IdentityResult<T> = Result<T, IdentityError>;

impl Catalog {
    /// Deletes a user or a group that has no keys, groups, members or policies left.
    ///
    /// # Errors
    /// `NoSuchEntity`, `DeleteConflict`; or if the register could not be changed.
    #[boxed]
    pub async fn delete_identity(
        &self,
        account: &str,
        kind: IdentityKind,
        name: &str,
    ) -> IdentityResult<()> {
        let deleted = self.remove_unused((account, kind, name)).await;
        self.settled(deleted).await
    }

    async fn remove_unused(&self, whose: (&str, IdentityKind, &str)) -> IdentityResult<()> {
        let (account, kind, name) = whose;
        for _ in 0..ATTEMPTS_MAX {
            let identity = self.identity(account, kind, name).await?;
            identity.require_deletable()?;
            if let Some(first) = self.still_has(kind, &identity).await? {
                let why = format!("Cannot delete entity, must {first} first.");
                return Err(IdentityError::DeleteConflict(why));
            }
            let as_read = |it: &Identity| match *it == identity {
                true => Ok(()),
                false => Err(CatalogError::Busy.into()),
            };
            match self.remove_identity(whose, as_read).await {
                // It was changed meanwhile.
                Err(IdentityError::Catalog(CatalogError::Busy)) => {}
                removed => return removed.map(drop),
            }
        }
        Err(CatalogError::Busy.into())
    }

    /// What must be done before a user or a group can be deleted. Dangling links are ignored: an interrupted change leaves them
    /// behind, and no client could remove them.
    async fn still_has(
        &self,
        kind: IdentityKind,
        identity: &Identity,
    ) -> Result<Option<&'static str>, CatalogError> {
        if kind == IdentityKind::Group && !self.members(identity).await?.is_empty() {
            return Ok(Some("remove users from group"));
        }
        for id in &identity.keys {
            if self.key_of(identity, id).await?.is_some() {
                return Ok(Some("delete access keys"));
            }
        }
        if !identity.inline.is_empty() {
            return Ok(Some("delete policies"));
        }
        for link in &identity.attached {
            if self.document_of(&identity.account, link).await?.is_some() {
                return Ok(Some("detach all policies"));
            }
        }
        for link in &identity.groups {
            let group = self.identity_by(&identity.account, IdentityKind::Group, link);
            if group.await?.is_some() {
                return Ok(Some("remove the user from all groups"));
            }
        }
        Ok(None)
    }

    /// Deletes a user with its keys, or a group, regardless of what it still has. Its access ends with it.
    ///
    /// # Errors
    /// `NoSuchEntity`; `DeleteConflict` for a disabled person; or if a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn purge_identity(
        &self,
        account: &str,
        kind: IdentityKind,
        name: &str,
    ) -> IdentityResult<()> {
        let removed = match kind == IdentityKind::Group {
            true => self.remove_group(account, name).await,
            false => self.remove_with_keys((account, kind, name)).await,
        };
        self.settled(removed).await
    }

    /// Removes the members first: an interrupted deletion can be repeated as long as the group exists.
    async fn remove_group(&self, account: &str, name: &str) -> IdentityResult<()> {
        let group = self.identity(account, IdentityKind::Group, name).await?;
        for member in self.members(&group).await? {
            let whose = (account, IdentityKind::User, member.name.as_str());
            let leave = |user: &mut Identity| {
                user.groups.retain(|link| link.id != group.id);
                Ok(())
            };
            match self.change_identity(whose, leave).await {
                Ok(_) | Err(IdentityError::NoSuchEntity(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let whose = (account, IdentityKind::Group, name);
        self.remove_identity(whose, |_| Ok(())).await.map(drop)
    }

    /// Removes the user first, so that it cannot get new keys meanwhile.
    pub(super) async fn remove_with_keys(
        &self,
        whose: (&str, IdentityKind, &str),
    ) -> IdentityResult<()> {
        let (account, _, name) = whose;
        match self
            .remove_identity(whose, Identity::require_deletable)
            .await
        {
            Ok(gone) => {
                for id in &gone.keys {
                    if self.key_of(&gone, id).await?.is_some() {
                        self.forget_key(id).await?;
                    }
                }
                Ok(())
            }
            Err(error @ IdentityError::NoSuchEntity(_)) => {
                // An earlier attempt may have stopped before this step.
                self.forget_keys_of_deleted(account, name).await?;
                Err(error)
            }
            Err(error) => Err(error),
        }
    }

    async fn forget_keys_of_deleted(&self, account: &str, user: &str) -> Result<(), CatalogError> {
        for key in self.list_keys().await? {
            let link = key.terms.user.as_ref();
            let Some(link) =
                link.filter(|link| key.owner == account && link.name.eq_ignore_ascii_case(user))
            else {
                continue;
            };
            // The keys of a renamed user may still carry its old name.
            if self
                .identity_by(account, IdentityKind::User, link)
                .await?
                .is_none()
            {
                self.forget_key(&key.id).await?;
            }
        }
        Ok(())
    }
}
