//! The rate limits of buckets and access keys, each stored in its own record.
//!
//! Changing a bucket's limit raises its generation, so every gateway learns of it with the next request. Changing a key's limit
//! raises the keys' epoch, which gateways notice within a second.

use super::Catalog;
use super::access_keys::register_name;
use super::error::CatalogError;
use super::model::bucket::Bucket;
use super::model::limits::RateLimit;
use super::record::{BucketRecord, KeyRecord, RecordError, read_extension};
use super::registers::Update;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;

const RATE_LIMIT: Extension<RateLimit> = Extension::new(ExtensionTag::RATE_LIMIT);

#[cfg(test)]
ringfort_pins::pin!("catalog-rate-limit", extensions: [RATE_LIMIT]);

impl RateLimit {
    /// The lowest byte limit. Below it, even a single transfer would pause so long that clients assume a failure.
    pub const BYTES_MIN: u64 = 16 * 1024;

    /// Whether it limits nothing.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Refuses a limit that is too low to be usable.
    ///
    /// # Errors
    /// `Invalid`, with the lowest limit.
    pub fn check(&self) -> Result<(), CatalogError> {
        let invalid = |why: String| Err(CatalogError::Invalid(why));
        if self.requests == Some(0) {
            return invalid("the limit must be at least 1 request per second".to_owned());
        }
        if self.bytes.is_some_and(|bytes| bytes < Self::BYTES_MIN) {
            return invalid(format!(
                "the limit must be at least {} bytes per second: clients abandon slower transfers",
                Self::BYTES_MIN
            ));
        }
        Ok(())
    }

    fn read(extensions: &Extensions) -> Result<Self, RecordError> {
        Ok(read_extension(extensions, RATE_LIMIT, "its rate limit")?.unwrap_or_default())
    }

    pub(super) fn write(self, extensions: &mut Extensions) {
        extensions.set(RATE_LIMIT, (!self.is_none()).then_some(&self));
    }
}

impl BucketRecord {
    /// The rate limit.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub(super) fn rate_limit(&self) -> Result<RateLimit, RecordError> {
        RateLimit::read(&self.extensions)
    }
}

impl KeyRecord {
    /// The rate limit.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub(super) fn rate_limit(&self) -> Result<RateLimit, RecordError> {
        RateLimit::read(&self.extensions)
    }
}

impl Catalog {
    /// Replaces a bucket's rate limit.
    ///
    /// # Errors
    /// `Invalid`, `NoSuchBucket`; or if the register or the rows' nodes could not be reached, in which case the next lookup of
    /// the bucket finishes the change.
    #[boxed]
    pub async fn set_bucket_rate_limit(
        &self,
        bucket: &Bucket,
        limit: RateLimit,
    ) -> Result<(), CatalogError> {
        limit.check()?;
        self.check_replaced_limit(Some(bucket.rate_limit), limit)?;
        let encoded = (!limit.is_none()).then(|| encode(&limit));
        self.set_setting(bucket, ExtensionTag::RATE_LIMIT, encoded)
            .await
    }

    /// Replaces an access key's rate limit, and that of all who [share it](crate::SharedLimit). Returns the key's account.
    ///
    /// A key that shares another's limit leaves that group, and only it changes. The id of a deleted key still names the keys that
    /// share its limit.
    ///
    /// # Errors
    /// `Invalid`, `NoSuchKey`; or if registers could not be changed, in which case some gateways may keep the old limit until the
    /// call is repeated.
    #[boxed]
    pub async fn set_key_rate_limit(
        &self,
        id: &str,
        limit: RateLimit,
    ) -> Result<String, CatalogError> {
        limit.check()?;
        let Some(key) = self.stored_key(id).await? else {
            let keys = self.list_keys().await?;
            let member = keys.into_iter().find(|it| it.limit_holder() == id);
            let owner = member.ok_or(CatalogError::NoSuchKey)?.owner;
            self.set_shared_limit(id, limit).await?;
            return Ok(owner);
        };
        let register = register_name(id)?;
        let set = |found: Option<KeyRecord>| -> Result<_, CatalogError> {
            let mut record = found.ok_or(CatalogError::NoSuchKey)?;
            self.check_replaced_limit(record.rate_limit().ok(), limit)?;
            limit.write(&mut record.extensions);
            record.set_limit_holder(None);
            let owner = record.owner.clone();
            Ok(Update::Set(record, owner))
        };
        let owner = self.registers.update(&register, set).await?;
        if key.rate_limit.is_none() && !limit.is_none() {
            // The key had no limit before, so nothing that it created shares one.
            self.forget_keys().await?;
        } else {
            self.set_shared_limit(id, limit).await?;
        }
        Ok(owner)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_limit_reads_back_and_leaves_other_extensions_alone() {
        let mut extensions = Extensions::from(vec![(4, vec![1])]);
        assert_eq!(RateLimit::read(&extensions), Ok(RateLimit::default()));
        let limit = RateLimit {
            requests: Some(100),
            bytes: Some(50 << 20),
        };
        limit.write(&mut extensions);
        limit.write(&mut extensions);
        assert_eq!(RateLimit::read(&extensions), Ok(limit));
        // These bytes are stored.
        let stored = vec![1, 100, 1, 0x80, 0x80, 0x80, 0x19];
        assert_eq!(*extensions, [(4, vec![1]), (0x0147, stored)]);
        RateLimit::default().write(&mut extensions);
        assert_eq!(*extensions, [(4, vec![1])]);
        assert!(RateLimit::read(&vec![(0x0147, vec![7])].into()).is_err());
    }

    #[test]
    fn a_limit_lets_something_through() {
        let check = |requests, bytes| RateLimit { requests, bytes }.check().is_ok();
        let least = RateLimit::BYTES_MIN;
        assert!(check(None, None) && check(Some(1), Some(least)));
        assert!(!check(Some(0), None) && !check(None, Some(least - 1)));
    }
}
