//! Access keys that belong to no user but share a name with one: policies see both as `user/NAME`.

use super::error::IdentityError;
use super::record::IdentityKind;
use super::rules::{check_name, name_bytes_max};
use crate::key_rules::check_owner;
use crate::model::key::ROOT_ACCOUNT;
use crate::{AccessKey, Catalog, NewKey};
use ringfort_wire::task::boxed;

impl Catalog {
    /// Refuses a key without a user if policies would mistake it for an existing user.
    ///
    /// # Errors
    /// `AlreadyExists`; or if the user could not be read.
    #[boxed]
    pub async fn check_key_name(&self, key: &NewKey) -> Result<(), IdentityError> {
        let name = match (key.name.as_str(), &key.id) {
            ("", None) => return Ok(()),
            ("", Some(id)) => id.as_str(),
            (name, _) => without_path(name),
        };
        let account = key.owner.as_deref().unwrap_or(ROOT_ACCOUNT);
        check_owner(account)?;
        if check_name("user", name, name_bytes_max(IdentityKind::User)).is_err() {
            // No user can have this name.
            return Ok(());
        }
        match self.identity(account, IdentityKind::User, name).await {
            // Policies tell a key from a user whose name is in another case.
            Ok(user) if user.name != name => Ok(()),
            Ok(_) => Err(IdentityError::AlreadyExists(format!(
                "there is a user named {name}, and the key would get what policies grant that user: choose another --name, or create a key for the user with --user {name}"
            ))),
            Err(IdentityError::NoSuchEntity(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Refuses a user name that policies already use for an access key: the user would get the key's rights.
    ///
    /// # Errors
    /// `AlreadyExists`; or if the access keys could not be read.
    pub(super) async fn check_homonyms(
        &self,
        account: &str,
        kind: IdentityKind,
        name: &str,
    ) -> Result<(), IdentityError> {
        if kind != IdentityKind::User || !self.may_name_key(account, name).await? {
            return Ok(());
        }
        let keys = self.list_keys().await?;
        let is_other = |key: &&AccessKey| key.owner == account && key.homonym() == Some(name);
        match keys.iter().find(is_other) {
            None => Ok(()),
            Some(key) => Err(IdentityError::AlreadyExists(format!(
                "Policies see the access key {} as user/{name}, and the user would get its rights: choose another name, or delete the key first",
                key.id
            ))),
        }
    }
}

impl AccessKey {
    /// The name of the user that policies would mistake this key for. `None` if the key belongs to a user.
    pub(crate) fn homonym(&self) -> Option<&str> {
        self.terms
            .user
            .is_none()
            .then_some(without_path(self.user_name()))
    }
}

/// A key named `team/ann` has the same ARN as the user `ann` with the path `/team/`.
fn without_path(name: &str) -> &str {
    name.rsplit_once('/').map_or(name, |(_, last)| last)
}
