//! Renames users and groups.
//!
//! The name is part of the register's name, so the record is copied to a new register and removed from the old one. While both
//! exist, the old one counts: keys and members still name it. It is removed only if unchanged since the copy, so no concurrent
//! change is lost. Each attempt first raises [`Identity::renames`], by which it recognises its own copy.

use super::error::IdentityError;
use super::record::{Identity, IdentityKind};
use super::rules::{check_name, check_path, name_bytes_max};
use crate::registers::ATTEMPTS_MAX;
use crate::{Catalog, CatalogError};
use ringfort_wire::task::boxed;

type IdentityResult<T> = Result<T, IdentityError>;

impl Catalog {
    /// Renames a user or a group, and changes its path if one is given. Its keys, groups, members and policies are kept.
    ///
    /// # Errors
    /// `NoSuchEntity`, `AlreadyExists`, `Invalid`: nothing was changed. Or if a register could not be changed, in which case the
    /// call should be repeated.
    #[boxed]
    pub async fn rename_identity(
        &self,
        whose: (&str, IdentityKind, &str),
        name: &str,
        path: Option<&str>,
    ) -> IdentityResult<()> {
        let (account, kind, before) = whose;
        check_name(kind.name(), name, name_bytes_max(kind))?;
        path.map(check_path).transpose()?;
        let current = match self.identity(account, kind, before).await {
            Ok(current) => current,
            Err(error) => return self.settled(Err(error)).await,
        };
        let before = current.name.as_str();
        if name != before && kind == IdentityKind::User {
            self.check_homonyms(account, kind, name).await?;
            self.bind_everywhere(&current).await?;
        }
        let change = |identity: &mut Identity| {
            name.clone_into(&mut identity.name);
            if let Some(path) = path {
                path.clone_into(&mut identity.path);
            }
            Ok(())
        };
        let renamed = match name.eq_ignore_ascii_case(before) {
            true => self.change_identity(whose, change).await,
            false => self.move_identity(whose, change).await,
        };
        let named = match &renamed {
            Ok(renamed) if name != before => self.name_anew(kind, renamed).await,
            Ok(_) | Err(_) => Ok(()),
        };
        self.settled(renamed).await?;
        named
    }

    /// Moves a record to the register of its new name.
    async fn move_identity(
        &self,
        whose: (&str, IdentityKind, &str),
        change: impl Fn(&mut Identity) -> IdentityResult<()> + Send + Sync,
    ) -> IdentityResult<Identity> {
        let mut copy = None;
        let moved = self.copy_and_remove(whose, change, &mut copy).await;
        let is_off = matches!(
            moved,
            Err(IdentityError::NoSuchEntity(_) | IdentityError::Catalog(CatalogError::Busy))
        );
        // It was deleted meanwhile, or keeps its name, so remove our copy. If another attempt succeeded, the copy is theirs.
        if let Some(copy) = copy.filter(|_| is_off) {
            let is_own =
                |there: &Identity| match there.id == copy.id && there.renames == copy.renames {
                    true => Ok(()),
                    false => Err(CatalogError::Busy.into()),
                };
            let whose = (copy.account.as_str(), whose.1, copy.name.as_str());
            match self.remove_identity(whose, is_own).await {
                Ok(_)
                | Err(
                    IdentityError::NoSuchEntity(_) | IdentityError::Catalog(CatalogError::Busy),
                ) => {}
                Err(error) => return Err(error),
            }
        }
        moved
    }

    /// `copy` is set to the last copy that was made.
    async fn copy_and_remove(
        &self,
        whose: (&str, IdentityKind, &str),
        change: impl Fn(&mut Identity) -> IdentityResult<()> + Send + Sync,
        copy: &mut Option<Identity>,
    ) -> IdentityResult<Identity> {
        for _ in 0..ATTEMPTS_MAX {
            let last = copy.as_ref().map(|copy| copy.renames);
            let begin = |identity: &mut Identity| match last {
                // A later attempt has taken over.
                Some(last) if last != identity.renames => Err(CatalogError::Busy.into()),
                Some(_) | None => {
                    identity.renames = identity.renames.saturating_add(1);
                    Ok(())
                }
            };
            let read = self.change_identity(whose, begin).await?;
            let mut next = read.clone();
            change(&mut next)?;
            self.insert_copy(whose.1, &next).await?;
            let renamed = copy.insert(next).clone();
            let as_read = |identity: &Identity| match *identity == read {
                true => Ok(()),
                false => Err(CatalogError::Busy.into()),
            };
            match self.remove_identity(whose, as_read).await {
                Ok(_) => return Ok(renamed),
                // It was changed meanwhile, so it is copied again.
                Err(IdentityError::Catalog(CatalogError::Busy)) => {}
                Err(error) => return Err(error),
            }
        }
        Err(CatalogError::Busy.into())
    }

    /// Updates the name in keys and members. They match by id, but the right name lets them find it with one read.
    async fn name_anew(&self, kind: IdentityKind, renamed: &Identity) -> IdentityResult<()> {
        let name = renamed.name.as_str();
        for id in &renamed.keys {
            if self.key_of(renamed, id).await?.is_none() {
                continue;
            }
            let changed = self.change_key(id, |record, terms| {
                name.clone_into(&mut record.name);
                if let Some(user) = &mut terms.user {
                    name.clone_into(&mut user.name);
                }
            });
            match changed.await {
                // Revoked meanwhile.
                Ok(()) | Err(CatalogError::NoSuchKey) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if kind != IdentityKind::Group {
            return Ok(());
        }
        for member in self.members(renamed).await? {
            let change = |user: &mut Identity| {
                let mut links = user.groups.iter_mut();
                if let Some(link) = links.find(|link| link.id == renamed.id) {
                    name.clone_into(&mut link.name);
                }
                Ok(())
            };
            let whose = (
                member.account.as_str(),
                IdentityKind::User,
                member.name.as_str(),
            );
            match self.change_identity(whose, change).await {
                Ok(_) | Err(IdentityError::NoSuchEntity(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
