//! Creates and revokes the access keys of users.

use super::change::IdentityResult;
use super::error::IdentityError;
use super::record::{Identity, IdentityKind};
use super::rules::KEYS_MAX;
use crate::{AccessKey, Catalog, CatalogError, KeyTerms, NewKey, Role, SharedLimit};
use ringfort_wire::task::boxed;

impl Catalog {
    /// Creates an access key for a user.
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`; or if a register could not be changed. A write whose outcome is unknown may leave a key
    /// that nobody knows.
    #[boxed]
    pub async fn create_user_key(
        &self,
        account: &str,
        user: &str,
        new: NewKey,
        terms: KeyTerms,
    ) -> IdentityResult<AccessKey> {
        self.create_limited_user_key(account, user, new, terms, None)
            .await
    }

    /// Creates an access key for a user, on behalf of a requester that may have a rate limit to pass on.
    ///
    /// # Errors
    /// As [`Catalog::create_user_key`].
    #[boxed]
    pub async fn create_limited_user_key(
        &self,
        account: &str,
        user: &str,
        mut new: NewKey,
        terms: KeyTerms,
        shared: Option<SharedLimit>,
    ) -> IdentityResult<AccessKey> {
        let id = new.id.get_or_insert_with(|| self.new_id("RF1")).clone();
        let user = self.list_key(account, user, &id).await?;
        let terms = KeyTerms {
            user: Some(user.link()),
            ..terms
        };
        let new = NewKey {
            name: user.name,
            role: Role::ByPolicy,
            buckets: None,
            owner: Some(account.to_owned()),
            ..new
        };
        let (terms, limit) = SharedLimit::apply(shared, terms);
        Ok(self.create_limited_key(new, terms, limit).await?)
    }

    /// Puts a key on its user's list. This comes before the key is written: a user without keys can be deleted at any time.
    pub(super) async fn list_key(
        &self,
        account: &str,
        user: &str,
        id: &str,
    ) -> IdentityResult<Identity> {
        let list = |user: &mut Identity| {
            if !user.keys.iter().any(|known| known == id) {
                user.keys.push(id.to_owned());
            }
            match user.keys.len() > KEYS_MAX {
                true => Err(IdentityError::LimitExceeded(format!(
                    "A user can have at most {KEYS_MAX} access keys"
                ))),
                false => Ok(()),
            }
        };
        let whose = (account, IdentityKind::User, user);
        self.change_identity(whose, list).await
    }

    /// The key with this id, if it belongs to this user.
    ///
    /// # Errors
    /// If its register could not be read.
    #[boxed]
    pub async fn key_of(
        &self,
        user: &Identity,
        id: &str,
    ) -> Result<Option<AccessKey>, CatalogError> {
        let is_theirs = |key: &AccessKey| {
            let link = key.terms.user.as_ref();
            link.is_some_and(|link| link.id == user.id)
        };
        Ok(self.stored_key(id).await?.filter(is_theirs))
    }

    /// Revokes an access key, and takes it off its user's list.
    ///
    /// # Errors
    /// `NoSuchKey`; or if a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn delete_any_key(&self, id: &str) -> IdentityResult<()> {
        let key = self.stored_key(id).await?;
        let user = match key.as_ref().map(|key| (&key.owner, &key.terms.user)) {
            Some((account, Some(link))) => {
                self.identity_by(account, IdentityKind::User, link).await?
            }
            _ => None,
        };
        match user {
            Some(user) => self.delete_user_key(&user, id).await,
            None => Ok(self.delete_key(id).await?),
        }
    }

    /// Revokes a key on this user's list, whether or not the key exists.
    ///
    /// # Errors
    /// If a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn delete_user_key(&self, user: &Identity, id: &str) -> IdentityResult<()> {
        match self.key_of(user, id).await? {
            Some(_) => self.delete_key(id).await?,
            // An earlier attempt may have stopped before this step.
            None => self.settle_keys().await?,
        }
        let change = |user: &mut Identity| {
            user.keys.retain(|known| known != id);
            Ok(())
        };
        let whose = (
            user.account.as_str(),
            IdentityKind::User,
            user.name.as_str(),
        );
        match self.change_identity(whose, change).await {
            Ok(_) | Err(IdentityError::NoSuchEntity(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
