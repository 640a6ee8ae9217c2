//! The secret that two paired sites share, and the access key with which each signs its requests to the other.
//!
//! That access key is in no list of keys, so nobody can change or export it, and it is never copied to the other site. No other
//! key can have its id.

use crate::record::SecretRecord;
use crate::registers::Update;
use crate::{AccessKey, Catalog, CatalogError, Role};
use ringfort_kms::SecretKey;
use ringfort_wire::task::boxed;

/// The id of the other site's access key.
pub const SITE_KEY_ID: &str = "ringfort:peer-site";
pub(super) const REGISTER: &str = "secret/site";

impl AccessKey {
    /// Whether it is the key of the site that this one is paired with.
    pub fn is_of_peer_site(&self) -> bool {
        self.id == SITE_KEY_ID && self.session.is_none()
    }
}

/// The secret of the access key. It does not reveal the secret that seals the sites' messages.
pub fn site_key_secret(secret: &SecretKey) -> String {
    hex::encode(blake3::derive_key(
        "ringfort site access key",
        secret.as_bytes(),
    ))
}

impl Catalog {
    /// The secret of the pair, if there is one.
    ///
    /// # Errors
    /// If the register could not be read or unsealed.
    #[boxed]
    pub async fn site_secret(&self) -> Result<Option<SecretKey>, CatalogError> {
        let Some(record) = self.registers.read::<SecretRecord>(REGISTER).await?.record else {
            return Ok(None);
        };
        let secret = self.unseal(REGISTER, record).await?.secret;
        Ok(secret.try_into().ok().map(SecretKey::new))
    }

    /// Replaces or removes the secret. Returns once no gateway accepts the old one.
    ///
    /// # Errors
    /// If a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn set_site_secret(&self, secret: Option<&SecretKey>) -> Result<(), CatalogError> {
        let had_one = match secret {
            None => self.registers.remove(REGISTER).await?,
            Some(secret) => {
                let plain = SecretRecord {
                    secret: secret.as_bytes().to_vec(),
                    extensions: Default::default(),
                };
                let sealed = self.seal(REGISTER, plain).await?;
                let set = |found: Option<SecretRecord>| {
                    Ok::<_, CatalogError>(Update::Set(sealed.clone(), found.is_some()))
                };
                self.registers.update(REGISTER, set).await?
            }
        };
        // After a removal, too: an earlier attempt may have stopped before this step.
        if had_one || secret.is_none() {
            self.settle_keys().await?;
        }
        Ok(())
    }

    /// Its role and its list of buckets allow nothing. Authorization knows it by its id.
    pub(super) async fn site_key(&self) -> Result<Option<AccessKey>, CatalogError> {
        Ok(self.site_secret().await?.map(|secret| AccessKey {
            id: SITE_KEY_ID.to_owned(),
            secret: site_key_secret(&secret),
            name: String::new(),
            owner: SITE_KEY_ID.to_owned(),
            role: Role::ReadOnly,
            buckets: Some(Vec::new()),
            created_ms: 0,
            rate_limit: Default::default(),
            account_limit: Default::default(),
            terms: Default::default(),
            principal: None,
            session: None,
        }))
    }
}
