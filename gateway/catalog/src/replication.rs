//! What the catalog keeps for replication: a bucket's rules, whether it holds replicas, and registers whose contents `ringfort-replication`
//! defines.

use crate::bucket_register::raising;
use crate::record::{Stored, StoredValue};
use crate::registers::Update;
use crate::{Bucket, Catalog, CatalogError, SnapshotSchedule};
use ringfort_kms::Fingerprint;
use ringfort_s3::replication::{Replication, ReplicationDestination};
use ringfort_s3::switched_off::REPLICATION_OPTIONS;
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::encode;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;

/// Backups leave these registers out: they describe objects, which loading a backup does not bring back.
pub(crate) const PREFIX: &str = "replication/";
const SITE_SCHEDULE: &str = "site/schedule";
/// Holds the fingerprint of the pair's secret, so the consent ends with the pairing.
const SITE_MIRROR: &str = "site/mirror";

#[cfg(test)]
ringfort_pins::pin!("replication-envelope", types: [Stored<()>]);

impl Catalog {
    /// Replaces a bucket's replication rules; `None` removes them.
    ///
    /// # Errors
    /// `InvalidState` unless its versioning is enabled; `Busy` if its rules are no longer those of `bucket`; as
    /// [`Catalog::set_setting`].
    #[boxed]
    pub async fn set_replication(
        &self,
        bucket: &Bucket,
        rules: Option<&Replication>,
    ) -> Result<(), CatalogError> {
        let (before, encoded) = (bucket.settings.replication.as_deref(), rules.map(encode));
        let disabled = rules.and_then(Replication::encode_disabled);
        self.change_rules(bucket, &|record| {
            let stored = record.extensions.bytes(ExtensionTag::REPLICATION);
            if stored == encoded.as_deref()
                && record.extensions.bytes(REPLICATION_OPTIONS) == disabled.as_deref()
            {
                return Ok(None);
            }
            if stored != before.map(encode).as_deref() {
                return Err(CatalogError::Busy);
            }
            if rules.is_some() && record.versioning() != Ok(Versioning::Enabled) {
                let why = "Versioning has been suspended meanwhile.";
                return Err(CatalogError::InvalidState(why));
            }
            let mut next = raising(record);
            next.extensions
                .set_bytes(ExtensionTag::REPLICATION, encoded.clone());
            next.extensions
                .set_bytes(REPLICATION_OPTIONS, disabled.clone());
            Ok(Some(next))
        })
        .await
    }

    /// Lets a bucket's versions have the ids of another store, for good. Once this returns, every gateway looks for them.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn admit_replicas(&self, bucket: &Bucket) -> Result<(), CatalogError> {
        self.set_setting(bucket, ExtensionTag::BUCKET_REPLICAS, Some(Vec::new()))
            .await
    }

    /// The schedule of snapshots for all buckets that follow the paired site, which cannot change it.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn site_schedule(&self) -> Result<Option<SnapshotSchedule>, CatalogError> {
        self.replication_record(SITE_SCHEDULE).await
    }

    /// Sets a schedule whose limits were checked; `None` ends it.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn set_site_schedule(
        &self,
        new: Option<SnapshotSchedule>,
    ) -> Result<(), CatalogError> {
        let set = |slot: &mut Option<SnapshotSchedule>| *slot = new;
        self.update_replication_record(SITE_SCHEDULE, set).await
    }

    /// Whether this site's operator has consented to mirror the paired site's locks. The consent counts only while the site has a
    /// schedule, because snapshots are then all that protects a version under governance retention.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn is_site_mirror(&self) -> Result<bool, CatalogError> {
        if self.site_schedule().await?.is_none() {
            return Ok(false);
        }
        let pair: Option<Fingerprint> = self.replication_record(SITE_MIRROR).await?;
        Ok(pair.is_some() && pair == self.site_secret().await?.map(|it| it.fingerprint()))
    }

    /// Records that consent for the pair with this fingerprint; `None` withdraws it.
    ///
    /// # Errors
    /// If the register could not be changed.
    #[boxed]
    pub async fn set_site_mirror(&self, pair: Option<Fingerprint>) -> Result<(), CatalogError> {
        let set = |slot: &mut Option<Fingerprint>| *slot = pair;
        self.update_replication_record(SITE_MIRROR, set).await
    }

    /// The names of the records below `folder`, without it, in byte order.
    ///
    /// # Errors
    /// If the registers could not be listed.
    #[boxed]
    pub async fn replication_records(&self, folder: &str) -> Result<Vec<String>, CatalogError> {
        let prefix = format!("{PREFIX}{folder}");
        self.registers.names_below(&prefix).await
    }

    /// A record, if it exists.
    ///
    /// # Errors
    /// If the register could not be read.
    pub async fn replication_record<T: StoredValue>(
        &self,
        name: &str,
    ) -> Result<Option<T>, CatalogError> {
        let register = format!("{PREFIX}{name}");
        let found = self.registers.read::<Stored<T>>(&register).await?;
        Ok(found.record.map(|stored| stored.value))
    }

    /// Lets `change` create, change or remove a record atomically, and returns its result. It may be called several times.
    ///
    /// # Errors
    /// If the register could not be read or changed.
    pub async fn update_replication_record<T: StoredValue, R>(
        &self,
        name: &str,
        change: impl Fn(&mut Option<T>) -> R,
    ) -> Result<R, CatalogError> {
        let register = format!("{PREFIX}{name}");
        let decide = move |found: Option<Stored<T>>| {
            let (mut value, extensions) = found.clone().map(|it| (it.value, it.extensions)).unzip();
            let result = change(&mut value);
            let next = value.map(|value| Stored {
                value,
                extensions: extensions.unwrap_or_default(),
            });
            Ok(match next {
                next if next == found => Update::Keep(result),
                Some(next) => Update::Set(next, result),
                None => Update::Remove(result),
            })
        };
        self.registers.update(&register, decide).await
    }
}

/// One for each destination of the bucket's rules. A link without a subscription does not exist, so none runs to the bucket's primary.
pub(crate) fn subscriptions(bucket: &Bucket) -> Vec<String> {
    let rules = bucket.settings.replication.iter();
    let destinations = rules.flat_map(|it| it.destinations());
    destinations
        .filter(|it| !bucket.follows(it))
        .map(ReplicationDestination::subscription)
        .collect()
}
