//! Quotas: a bucket's is stored in its record, an account's in a separate register, beside its rate limit.
//!
//! Changing a bucket's quota raises the generation, so every later write is checked against it. Gateways look up an account's
//! quota every few seconds.

use super::bucket_register::raising;
use super::error::CatalogError;
use super::key_rules::check_owner;
use super::model::bucket::Bucket;
use super::model::limits::{Quota, RateLimit};
use super::record::{BucketRecord, Record, RecordError, read_extension};
use super::registers::{Update, unless_lost};
use super::sightings::Sighting;
use super::{CHANGED_MEANWHILE, Catalog};
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

const QUOTA: Extension<Quota> = Extension::new(ExtensionTag::QUOTA);
/// The quota that the bucket's own account has set. Any other is an operator's.
const OWN_QUOTA: Extension<Quota> = Extension::new(OWN_QUOTA_TAG);
const OWN_QUOTA_TAG: ExtensionTag = ExtensionTag::optional(54);
const ACCOUNT_LIMIT: Extension<RateLimit> = Extension::new(ExtensionTag::ACCOUNT_RATE_LIMIT);

const PREFIX: &str = "account/";

/// An account's data other than its keys and buckets, at `account/<name>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AccountRecord {
    name: String,
    pub(super) quota: Quota,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("catalog-quota", types: [AccountRecord], extensions: [QUOTA]);

impl Record for AccountRecord {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

impl AccountRecord {
    fn rate_limit(&self) -> Result<RateLimit, RecordError> {
        let limit = read_extension(&self.extensions, ACCOUNT_LIMIT, "its rate limit")?;
        Ok(limit.unwrap_or_default())
    }

    fn limits(self) -> Result<(String, Quota, RateLimit), CatalogError> {
        let limit = self.rate_limit().map_err(|source| CatalogError::Record {
            register: register_of(&self.name),
            source,
        })?;
        Ok((self.name, self.quota, limit))
    }
}

impl BucketRecord {
    /// The quota.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub(super) fn quota(&self) -> Result<Quota, RecordError> {
        Ok(read_extension(&self.extensions, QUOTA, "its quota")?.unwrap_or_default())
    }
}

impl Catalog {
    /// Replaces a bucket's quota.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register or the rows' nodes could not be reached, in which case the next lookup of the bucket
    /// finishes the change.
    #[boxed]
    pub async fn set_bucket_quota(
        &self,
        bucket: &Bucket,
        quota: Quota,
    ) -> Result<(), CatalogError> {
        self.check_replaced_limit(Some(bucket.quota), quota)?;
        let full = |limit| Sighting::FullBucket(bucket.reference.id, limit);
        self.keep_refusals(full, (bucket.quota, quota)).await?;
        let encoded = (!quota.is_none()).then(|| encode(&quota));
        let settings = [(ExtensionTag::QUOTA, encoded), (OWN_QUOTA_TAG, None)];
        self.set_settings(bucket, &settings).await
    }

    /// Replaces a bucket's quota on behalf of its account, which cannot change one that an operator has set.
    ///
    /// # Errors
    /// `InvalidState` if the quota is an operator's; or as [`Catalog::set_bucket_quota`].
    #[boxed]
    pub async fn set_own_bucket_quota(
        &self,
        bucket: &Bucket,
        quota: Quota,
    ) -> Result<(), CatalogError> {
        let full = |limit| Sighting::FullBucket(bucket.reference.id, limit);
        self.keep_refusals(full, (bucket.quota, quota)).await?;
        self.change_rules(bucket, &|record| {
            let current = record.extensions.bytes(ExtensionTag::QUOTA);
            let wanted = (!quota.is_none()).then_some(&quota);
            if current == wanted.map(encode).as_deref() {
                return Ok(None);
            }
            if current.is_some() && current != record.extensions.bytes(OWN_QUOTA_TAG) {
                return Err(CatalogError::InvalidState(
                    "An operator has set this bucket's quota: change it with `ringfort bucket`",
                ));
            }
            let mut next = raising(record);
            next.extensions.set(QUOTA, wanted);
            next.extensions.set(OWN_QUOTA, wanted);
            Ok(Some(next))
        })
        .await
    }

    /// Whether the quota of `bucket` is one that its account has set.
    ///
    /// # Errors
    /// If the register cannot be read.
    #[boxed]
    pub async fn has_own_quota(&self, bucket: &Bucket) -> Result<bool, CatalogError> {
        if bucket.quota.is_none() {
            return Ok(false);
        }
        let found = self.settled_bucket(&bucket.name).await?;
        let (record, quota) = (found.record.as_ref(), encode(&bucket.quota));
        Ok(record.and_then(|it| it.extensions.bytes(OWN_QUOTA_TAG)) == Some(quota.as_slice()))
    }

    /// Records whether the quota of `bucket` is its account's or an operator's.
    ///
    /// # Errors
    /// As [`Catalog::set_bucket_quota`].
    #[boxed]
    pub async fn mark_own_quota(&self, bucket: &Bucket, is_own: bool) -> Result<(), CatalogError> {
        let encoded = (is_own && !bucket.quota.is_none()).then(|| encode(&bucket.quota));
        self.set_setting(bucket, OWN_QUOTA_TAG, encoded).await
    }

    /// An account's quota, read fresh from its register.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn account_quota(&self, account: &str) -> Result<Quota, CatalogError> {
        let record = self.account_record(account).await?;
        Ok(record.map(|record| record.quota).unwrap_or_default())
    }

    /// Replaces an account's quota.
    ///
    /// # Errors
    /// `Invalid` if no account can have that name; or if the register could not be read or changed.
    #[boxed]
    pub async fn set_account_quota(&self, account: &str, quota: Quota) -> Result<(), CatalogError> {
        let set = |it: &mut AccountRecord| {
            let stored = std::mem::replace(&mut it.quota, quota);
            self.check_replaced_limit(Some(stored), quota)
        };
        let before = self.account_quota(account).await;
        self.change_account(account, &set).await?;
        let full = |limit| Sighting::FullAccount(account, limit);
        self.keep_refusals(full, (before?, quota)).await
    }

    /// An account's rate limit, read fresh from its register.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn account_rate_limit(&self, account: &str) -> Result<RateLimit, CatalogError> {
        let record = self.account_record(account).await?;
        let limits = record.map(AccountRecord::limits).transpose()?;
        Ok(limits.map(|(.., limit)| limit).unwrap_or_default())
    }

    /// Replaces the rate limit that all keys and sessions of an account share. Gateways notice within a second.
    ///
    /// # Errors
    /// As [`Catalog::set_account_quota`]. After a failure, repeat the call.
    #[boxed]
    pub async fn set_account_rate_limit(
        &self,
        account: &str,
        limit: RateLimit,
    ) -> Result<(), CatalogError> {
        limit.check()?;
        let wanted = (!limit.is_none()).then_some(&limit);
        let set = |it: &mut AccountRecord| {
            let stored = it.rate_limit().ok();
            it.extensions.set(ACCOUNT_LIMIT, wanted);
            self.check_replaced_limit(stored, limit)
        };
        self.change_account(account, &set).await?;
        self.forget_keys().await
    }

    /// The accounts that have a quota or a rate limit, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn account_limits(&self) -> Result<Vec<(String, Quota, RateLimit)>, CatalogError> {
        let records: Vec<AccountRecord> = self.registers.all_records(PREFIX).await?;
        records.into_iter().map(AccountRecord::limits).collect()
    }

    /// See [`Catalog::replacing`]. `stored` is `None` if it cannot be decoded. A write that changes nothing passes, so that a client
    /// can repeat one that has failed half-way.
    pub(super) fn check_replaced_limit<T: Copy + PartialEq + DeserializeOwned>(
        &self,
        stored: Option<T>,
        wanted: T,
    ) -> Result<(), CatalogError> {
        let is_seen = |json| serde_json::from_str::<T>(json).is_ok_and(|it| Some(it) == stored);
        match stored == Some(wanted) || self.replaced.as_deref().is_none_or(is_seen) {
            true => Ok(()),
            false => Err(CatalogError::InvalidState(CHANGED_MEANWHILE)),
        }
    }

    /// A lost record sets no limits. Otherwise it would stop every key and bucket of the account.
    async fn account_record(&self, account: &str) -> Result<Option<AccountRecord>, CatalogError> {
        let found = self
            .registers
            .read::<AccountRecord>(&register_of(account))
            .await;
        unless_lost(found.map(|it| it.record))
    }

    /// An account without limits has no record.
    async fn change_account(
        &self,
        account: &str,
        change: &(dyn Fn(&mut AccountRecord) -> Result<(), CatalogError> + Send + Sync),
    ) -> Result<(), CatalogError> {
        check_owner(account)?;
        let register = register_of(account);
        let unlimited = AccountRecord {
            name: account.to_owned(),
            quota: Quota::default(),
            extensions: Extensions::new(),
        };
        let set = |found: Option<AccountRecord>| -> Result<_, CatalogError> {
            let before = found.unwrap_or_else(|| unlimited.clone());
            let mut record = before.clone();
            change(&mut record)?;
            if record == before {
                return Ok(Update::Keep(()));
            }
            if record == unlimited {
                return Ok(Update::Remove(()));
            }
            Ok(Update::Set(record, ()))
        };
        self.registers.update(&register, set).await
    }
}

/// Decodes the account and its limits from a register in a backup.
pub(super) fn read_saved(value: &[u8]) -> Result<(String, Quota, RateLimit), RecordError> {
    let record: AccountRecord = super::record::decode(value)?;
    let limit = record.rate_limit()?;
    Ok((record.name, record.quota, limit))
}

/// Whether a register is an account's.
pub(super) fn is_of_account(register: &str) -> bool {
    register.starts_with(PREFIX)
}

fn register_of(account: &str) -> String {
    format!("{PREFIX}{account}")
}

#[cfg(test)]
mod own_pin {
    use super::OWN_QUOTA;

    ringfort_pins::pin!("catalog-own-quota", extensions: [OWN_QUOTA]);
}

#[cfg(test)]
mod limit_pin {
    use super::ACCOUNT_LIMIT;

    ringfort_pins::pin!("catalog-account-limit", extensions: [ACCOUNT_LIMIT]);
}
