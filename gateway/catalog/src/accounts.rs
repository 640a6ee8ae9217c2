//! Which accounts exist: those that have access keys, users, groups, roles or policies. Once seen, an account is remembered.

use super::model::key::ROOT_ACCOUNT;
use super::{Catalog, CatalogError};
use ringfort_policy::account_id;
use ringfort_wire::task::boxed;

impl Catalog {
    /// Whether an account exists.
    ///
    /// # Errors
    /// If the access keys or the names of registers could not be read.
    #[boxed]
    pub async fn has_account(&self, name: &str) -> Result<bool, CatalogError> {
        if self.accounts.get(name).is_some() {
            return Ok(true);
        }
        let mut is_there = false;
        for key in self.list_keys().await? {
            is_there |= key.owner == name;
            self.accounts.insert(key.owner, ());
        }
        if is_there {
            return Ok(true);
        }
        // An account whose users all come through single sign-on needs no access key.
        for account in self.accounts_with_identities().await? {
            is_there |= account == name;
            self.accounts.insert(account, ());
        }
        Ok(is_there)
    }

    /// Refuses an account whose number in ARNs collides with another's: policies would confuse the two.
    #[boxed]
    pub(super) async fn check_account_id(&self, name: &str) -> Result<(), CatalogError> {
        if name == ROOT_ACCOUNT || self.has_account(name).await? {
            return Ok(());
        }
        let id = account_id(name);
        let mut others = self.accounts_with_identities().await?;
        others.extend(self.list_keys().await?.into_iter().map(|key| key.owner));
        others.push(ROOT_ACCOUNT.to_owned());
        match others.iter().any(|other| account_id(other) == id) {
            true => Err(CatalogError::Invalid(format!(
                "{name:?} cannot be an account: another account has the same number in ARNs, {id}; choose another name"
            ))),
            false => Ok(()),
        }
    }
}
