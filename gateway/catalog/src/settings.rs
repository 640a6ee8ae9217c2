//! Changes a bucket's settings. Each change raises the generation: once it is done, no gateway acts on the old ones.

use super::bucket_register::{raising, register_name};
use super::model::bucket::Bucket;
use super::record::{BucketRecord, RecordError, read_extension};
use super::registers::ATTEMPTS_MAX;
use super::{Catalog, CatalogError};
use crate::error::corrupt;
use parking_lot::Mutex;
use ringfort_ring::level::Level;
use ringfort_s3::encryption::BucketEncryption;
use ringfort_s3::lifecycle::{Lifecycle, Transition};
use ringfort_s3::notification::Notifications;
use ringfort_s3::xml::encryption::EncryptionRule;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;

const LIFECYCLE: Extension<Lifecycle> = Extension::new(ExtensionTag::LIFECYCLE);
const TRANSITIONS: Extension<Vec<Vec<Transition>>> =
    Extension::new(ExtensionTag::LIFECYCLE_TRANSITIONS);
const NOTIFICATIONS: Extension<Notifications> = Extension::new(ExtensionTag::NOTIFICATIONS);

#[cfg(test)]
ringfort_pins::pin!("bucket-rules", extensions: [LIFECYCLE, TRANSITIONS, NOTIFICATIONS]);

pub(crate) const ENCRYPTION: Extension<BucketEncryption> =
    Extension::new(ExtensionTag::BUCKET_ENCRYPTION);

/// All settings of a bucket. They are one row, which must fit into a message beside a page of other rows.
const SETTINGS_BYTES_MAX: usize = 3 << 20;
const TOO_MANY_SETTINGS: &str = "A bucket's settings may take at most 3 MiB in all. Shorten its lifecycle or replication rules.";

impl BucketRecord {
    fn settings_bytes(&self) -> usize {
        self.extensions.iter().map(|(_, bytes)| bytes.len()).sum()
    }

    pub(crate) fn notifications(&self) -> Result<Notifications, RecordError> {
        read_extension(&self.extensions, NOTIFICATIONS, "its notifications")
            .map(Option::unwrap_or_default)
    }

    pub(crate) fn lifecycle(&self) -> Result<Option<Lifecycle>, RecordError> {
        let mut lifecycle = read_extension(&self.extensions, LIFECYCLE, "its lifecycle rules")?;
        let transitions = read_extension(&self.extensions, TRANSITIONS, "its transitions")?;
        let rules = lifecycle.iter_mut().flat_map(|it| &mut it.rules);
        for (rule, transitions) in rules.zip(transitions.unwrap_or_default()) {
            rule.transitions = transitions;
        }
        Ok(lifecycle)
    }
}

/// Why a write was refused that depends on what its client has seen.
pub const CHANGED_MEANWHILE: &str = "Someone else has changed this meanwhile. Look at it again.";

impl Catalog {
    /// The cluster's feature level; `None` until the cluster has formed.
    pub fn level(&self) -> Option<Level> {
        self.coordinator.layout().map(|layout| layout.level)
    }

    /// Replaces the stored bytes of a setting; `None` removes it.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register or the rows' nodes could not be reached. If the outcome is unknown, the next lookup of
    /// the bucket finishes the change.
    #[boxed]
    pub async fn set_setting(
        &self,
        bucket: &Bucket,
        tag: ExtensionTag,
        encoded: Option<Vec<u8>>,
    ) -> Result<(), CatalogError> {
        self.set_settings(bucket, &[(tag, encoded)]).await
    }

    pub(super) async fn set_settings(
        &self,
        bucket: &Bucket,
        settings: &[(ExtensionTag, Option<Vec<u8>>)],
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            if settings
                .iter()
                .all(|(tag, encoded)| record.extensions.bytes(*tag) == encoded.as_deref())
            {
                return Ok(None);
            }
            let mut next = raising(record);
            for (tag, encoded) in settings {
                next.extensions.set_bytes(*tag, encoded.clone());
            }
            Ok(Some(next))
        })
        .await
    }

    /// Applies a rule to the bucket's encryption, in one step, and returns the resulting setting.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn change_encryption(
        &self,
        bucket: &Bucket,
        rule: &EncryptionRule,
    ) -> Result<BucketEncryption, CatalogError> {
        let result = Mutex::new(BucketEncryption::default());
        self.change_rules(bucket, &|record| {
            let before = read_extension(&record.extensions, ENCRYPTION, "its encryption");
            let before = before.map_err(|source| corrupt(register_name(&bucket.name), source))?;
            let after = rule.applied_to(before.clone().unwrap_or_default());
            let mut next = raising(record);
            next.extensions.set(ENCRYPTION, Some(&after));
            let is_changed = before.as_ref() != Some(&after);
            *result.lock() = after;
            Ok(is_changed.then_some(next))
        })
        .await?;
        Ok(result.into_inner())
    }

    /// Replaces the lifecycle rules of a bucket; `None` removes them.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn set_lifecycle(
        &self,
        bucket: &Bucket,
        rules: Option<&Lifecycle>,
    ) -> Result<(), CatalogError> {
        let transitions = rules.and_then(Lifecycle::encode_transitions);
        let settings = [
            (ExtensionTag::LIFECYCLE, rules.map(encode)),
            (ExtensionTag::LIFECYCLE_TRANSITIONS, transitions),
        ];
        self.set_settings(bucket, &settings).await
    }

    /// Adds a rule that expires all older versions after `days`, or changes the one that an earlier call has added.
    ///
    /// # Errors
    /// `Invalid` if S3 would refuse the resulting rules; or as [`Catalog::set_setting`].
    #[boxed]
    pub async fn expire_older_versions(
        &self,
        bucket: &Bucket,
        days: u32,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            if record.is_closed() {
                return Err(CatalogError::InvalidState(bucket.why_closed()));
            }
            let before = record
                .lifecycle()
                .map_err(|source| corrupt(register_name(&bucket.name), source))?;
            let rules = before
                .clone()
                .unwrap_or_default()
                .expiring_older_versions(days);
            let rules = rules.map_err(|error| CatalogError::Invalid(error.message.into_owned()))?;
            let mut next = raising(record);
            next.extensions.set(LIFECYCLE, Some(&rules));
            next.extensions.set_bytes(
                ExtensionTag::LIFECYCLE_TRANSITIONS,
                rules.encode_transitions(),
            );
            Ok((before != Some(rules)).then_some(next))
        })
        .await
    }

    /// Changes how requests to a bucket are checked. `change` returns the new record, which begins raising the next generation,
    /// or `None` if nothing needs to change.
    ///
    /// # Errors
    /// Those of `change`; `NoSuchBucket`; or if the register or the rows' nodes could not be reached. If the outcome is
    /// unknown, the next lookup of the bucket finishes the change.
    #[boxed]
    pub(super) async fn change_rules(
        &self,
        bucket: &Bucket,
        change: &(dyn Fn(&BucketRecord) -> Result<Option<BucketRecord>, CatalogError> + Sync),
    ) -> Result<(), CatalogError> {
        for attempt in 0..ATTEMPTS_MAX {
            let found = self.settled_bucket(&bucket.name).await?;
            let record = match &found.record {
                Some(record) if record.id == bucket.reference.id => record,
                _ => return Err(CatalogError::NoSuchBucket),
            };
            record.check_fence(bucket)?;
            // The caller has compared the replaced value with `bucket`, which must therefore still be current.
            if self.replaced.is_some() && record.generation != bucket.reference.generation {
                return Err(CatalogError::InvalidState(CHANGED_MEANWHILE));
            }
            let Some(next) = change(record)? else {
                return Ok(());
            };
            next.check_snapshots()?;
            if next.settings_bytes() > SETTINGS_BYTES_MAX.max(record.settings_bytes()) {
                return Err(CatalogError::InvalidState(TOO_MANY_SETTINGS));
            }
            let next = self.follow_settings(&bucket.name, next, false).await?;
            if next.generation > record.generation {
                self.check_can_raise(record).await?;
            }
            if found.swap(Some(&next)).await? {
                self.forget_bucket(&bucket.name);
                let settled = self.settled_bucket(&bucket.name).await;
                return settled.map(drop).map_err(CatalogError::after_write);
            }
            self.registers.back_off(attempt).await;
        }
        Err(CatalogError::Busy)
    }
}
