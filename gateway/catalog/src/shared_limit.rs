//! Whatever a rate-limited requester creates shares its limit, so that it can neither shed nor multiply it.
//!
//! Each such key or role has a copy of the limit, and the id of the key that an operator limited: the *holder*. Gateways count
//! all of their requests under that id. The copies outlive the holder, so rotating it changes nothing.

use crate::access_keys::register_name;
use crate::error::corrupt;
use crate::model::limits::SharedLimit;
use crate::record::{KeyRecord, read_extension};
use crate::registers::{ATTEMPTS_MAX, Update};
use crate::{
    AccessKey, Catalog, CatalogError, Identity, IdentityError, IdentityKind, KeyTerms, RateLimit,
};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;

const ROLE_LIMIT: Extension<SharedLimit> = Extension::new(ExtensionTag::optional(81));

#[cfg(test)]
ringfort_pins::pin!("catalog-shared-limit", types: [SharedLimit], extensions: [ROLE_LIMIT]);

impl SharedLimit {
    /// The terms and the limit of a key that shares `shared`, if there is any.
    pub fn apply(shared: Option<Self>, terms: KeyTerms) -> (KeyTerms, RateLimit) {
        let (limit_holder, limit) = shared.map(|it| (it.holder, it.limit)).unzip();
        let terms = KeyTerms {
            limit_holder,
            ..terms
        };
        (terms, limit.unwrap_or_default())
    }
}

impl AccessKey {
    /// The id under which gateways count its requests.
    pub fn limit_holder(&self) -> &str {
        let shared = self.terms.limit_holder.as_deref();
        let shared = shared.filter(|_| !self.rate_limit.is_none());
        shared.or(self.limited_key()).unwrap_or(&self.id)
    }

    /// The limit that it passes on to the keys, roles and sessions that it creates.
    pub fn shared_limit(&self) -> Option<SharedLimit> {
        (!self.rate_limit.is_none()).then(|| SharedLimit {
            holder: self.limit_holder().to_owned(),
            limit: self.rate_limit,
        })
    }
}

impl Identity {
    /// The limit of a role's sessions that no access key has started: that of whoever last set its trust policy.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn shared_limit(&self) -> Result<Option<SharedLimit>, CatalogError> {
        let read = read_extension(&self.extensions, ROLE_LIMIT, "its rate limit");
        read.map_err(|source| corrupt(format!("the role {}", self.name), source))
    }

    pub(crate) fn set_shared_limit(&mut self, shared: Option<&SharedLimit>) {
        self.extensions.set(ROLE_LIMIT, shared);
    }
}

impl Catalog {
    /// Passes a limit on to a disabled key that has none. A requester that is about to enable the key calls this first.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn limit_disabled_key(
        &self,
        id: &str,
        shared: Option<SharedLimit>,
    ) -> Result<(), CatalogError> {
        let Some(shared) = shared else { return Ok(()) };
        let register = register_name(id)?;
        let is_meant = |record: &KeyRecord| {
            record.terms().is_ok_and(|it| it.is_inactive)
                && record.rate_limit().is_ok_and(|it| it.is_none())
        };
        let set = |found: Option<KeyRecord>| -> Result<_, CatalogError> {
            let Some(mut record) = found.filter(is_meant) else {
                return Ok(Update::Keep(()));
            };
            shared.limit.write(&mut record.extensions);
            record.set_limit_holder(Some(&shared.holder));
            Ok(Update::Set(record, ()))
        };
        self.registers.update(&register, set).await
    }

    /// Gives all that share the holder's limit a new one, and returns once every gateway applies it. Without a limit, they no
    /// longer share anything.
    #[boxed]
    pub(crate) async fn set_shared_limit(
        &self,
        holder: &str,
        limit: RateLimit,
    ) -> Result<(), CatalogError> {
        let wanted = (!limit.is_none()).then(|| SharedLimit {
            holder: holder.to_owned(),
            limit,
        });
        for _ in 0..ATTEMPTS_MAX {
            // Until then, a gateway may pass on the old limit from its cache.
            self.settle_keys().await?;
            let keys = self.update_sharing_keys(holder, wanted.as_ref()).await?;
            let roles = self.update_sharing_roles(holder, wanted.as_ref()).await?;
            if keys + roles == 0 {
                return Ok(());
            }
        }
        Err(CatalogError::Busy)
    }

    /// Returns how many had another limit.
    async fn update_sharing_keys(
        &self,
        holder: &str,
        wanted: Option<&SharedLimit>,
    ) -> Result<usize, CatalogError> {
        let shares = |terms: &KeyTerms| terms.limit_holder.as_deref() == Some(holder);
        let mut keys = self.list_keys().await?;
        keys.retain(|key| shares(&key.terms) && key.shared_limit().as_ref() != wanted);
        for key in &keys {
            let register = register_name(&key.id)?;
            let set = |found: Option<KeyRecord>| -> Result<_, CatalogError> {
                match found {
                    Some(mut record) if record.terms().is_ok_and(|terms| shares(&terms)) => {
                        let limit = wanted.map(|it| it.limit).unwrap_or_default();
                        limit.write(&mut record.extensions);
                        record.set_limit_holder(wanted.map(|it| &it.holder));
                        Ok(Update::Set(record, ()))
                    }
                    _ => Ok(Update::Keep(())),
                }
            };
            self.registers.update(&register, set).await?;
        }
        Ok(keys.len())
    }

    /// Returns how many had another limit.
    async fn update_sharing_roles(
        &self,
        holder: &str,
        wanted: Option<&SharedLimit>,
    ) -> Result<usize, CatalogError> {
        let is_outdated = |role: &Identity| -> Result<bool, CatalogError> {
            let shared = role.shared_limit()?;
            Ok(shared.is_some_and(|it| it.holder == holder && Some(&it) != wanted))
        };
        let set = |role: &mut Identity| -> Result<(), IdentityError> {
            if is_outdated(role)? {
                role.set_shared_limit(wanted);
            }
            Ok(())
        };
        let mut count = 0;
        for account in self.accounts_with_identities().await? {
            for role in self.identities(&account, IdentityKind::Role).await? {
                if !is_outdated(&role)? {
                    continue;
                }
                count += 1;
                let whose = (account.as_str(), IdentityKind::Role, role.name.as_str());
                match self.change_identity(whose, set).await {
                    Ok(_) | Err(IdentityError::NoSuchEntity(_)) => {}
                    Err(IdentityError::Catalog(error)) => return Err(error),
                    Err(error) => return Err(CatalogError::Invalid(error.to_string())),
                }
            }
        }
        Ok(count)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::testing::OneNode;
    use crate::{BackupEntry, NewKey, Role};

    fn requests(count: u64) -> RateLimit {
        RateLimit {
            requests: Some(count),
            bytes: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_operator_changes_a_shared_limit_for_all_or_takes_one_key_out() {
        let catalog = OneNode::default().catalog();
        let shared = async |id: &str| {
            catalog
                .stored_key(id)
                .await
                .unwrap()
                .unwrap()
                .shared_limit()
        };
        let create = async |shared| {
            let (terms, limit) = SharedLimit::apply(shared, KeyTerms::default());
            let made = catalog.create_limited_key(NewKey::drawn(Role::Admin), terms, limit);
            made.await.unwrap().id
        };
        let set = async |id: &str, limit| catalog.set_key_rate_limit(id, limit).await.unwrap();
        let of = |holder: &str, count| {
            Some(SharedLimit {
                holder: holder.to_owned(),
                limit: requests(count),
            })
        };
        let first = create(None).await;
        set(&first, requests(9)).await;
        let second = create(shared(&first).await).await;
        let third = create(shared(&second).await).await;
        let apart = create(shared(&first).await).await;
        set(&apart, requests(7)).await;
        set(&first, requests(5)).await;
        catalog.set_key_active(&third, false).await.unwrap();
        assert_eq!(shared(&third).await, of(&first, 5));

        let register = register_name(&third).unwrap();
        let stored = catalog.registers.read::<KeyRecord>(&register).await;
        let mut record = stored.unwrap().record.unwrap();
        record.secret = "unsealed".to_owned();
        let saved = BackupEntry::read(&register, &crate::record::encode(&record));
        let Ok(BackupEntry::Key(_, terms, _)) = saved else {
            panic!("a key's record is a key");
        };
        assert_eq!(terms.limit_holder.as_ref(), Some(&first));

        // After a rotation, the holder's id still stands for all, and a member only for itself.
        catalog.delete_key(&first).await.unwrap();
        set(&first, requests(3)).await;
        assert_eq!(shared(&second).await, of(&first, 3));
        set(&second, RateLimit::default()).await;
        assert_eq!(shared(&second).await, None);
        assert_eq!(shared(&third).await, of(&first, 3));
        set(&first, RateLimit::default()).await;
        assert_eq!(shared(&third).await, None);
        let unknown = catalog.set_key_rate_limit(&first, requests(1)).await;
        assert!(matches!(unknown, Err(CatalogError::NoSuchKey)));
        assert_eq!(shared(&apart).await, of(&apart, 7));
    }
}
