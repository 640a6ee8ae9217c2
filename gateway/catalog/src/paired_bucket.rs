//! What a bucket's record says about the pair of sites that it belongs to.

use crate::bucket_register::raising;
use crate::record::{BucketRecord, RecordError, read_extension};
use crate::settings::ENCRYPTION;
use crate::{Bucket, BucketPairing, Catalog, CatalogError};
use ringfort_s3::encryption::BucketEncryption;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::locks::BucketLock;
use ringfort_wire::task::boxed;

pub(crate) const SITE_REMOTE: &str = "peer-site";
pub(crate) const INCARNATION: Extension<u64> = Extension::new(ExtensionTag::BUCKET_INCARNATION);
/// The object lock that was last copied from the leader. The bucket has the leader's lock only while its own lock equals this
/// one. A flag would not do, because a release that does not know the flag would leave it set when it changes the lock.
pub(crate) const LEADER_LOCK: Extension<BucketLock> = Extension::new(ExtensionTag::optional(143));
/// The leader's encryption setting, and the leader's previous one if the bucket had it. This list is written before the bucket's
/// own setting changes, so that setting is in the list both before and after the change.
pub(crate) const LEADER_ENCRYPTION: Extension<Vec<BucketEncryption>> =
    Extension::new(ExtensionTag::optional(146));
/// Whether the leader's bucket lists dates with milliseconds.
const MILLISECONDS: Extension<bool> = Extension::new(ExtensionTag::optional(147));

#[cfg(test)]
ringfort_pins::pin!("catalog-paired-bucket", extensions: [INCARNATION, LEADER_LOCK, LEADER_ENCRYPTION, MILLISECONDS]);

impl Bucket {
    /// Whether one of the bucket's replication rules has the paired site as its destination.
    pub fn has_site_rule(&self) -> bool {
        let mut rules = self.settings.replication.iter().flat_map(|it| &it.rules);
        rules.any(|it| it.destination.remote == SITE_REMOTE)
    }
}

impl BucketRecord {
    pub(super) fn pairing(&self) -> Result<BucketPairing, RecordError> {
        let leader_lock = read_extension(&self.extensions, LEADER_LOCK, "its leader's lock")?;
        let copied = read_extension(&self.extensions, LEADER_ENCRYPTION, "its encryption")?;
        let own = read_extension(&self.extensions, ENCRYPTION, "its encryption")?;
        Ok(BucketPairing {
            origin: self.lineage()?.0,
            incarnation: read_extension(&self.extensions, INCARNATION, "its incarnation")?,
            has_leader_lock: leader_lock == self.lock()?,
            has_leader_encryption: own.is_none_or(|it| copied.unwrap_or_default().contains(&it)),
            lists_milliseconds: read_extension(&self.extensions, MILLISECONDS, "its dates")?,
        })
    }
}

impl Catalog {
    /// Makes a copy list its dates as the leader's bucket does.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    pub async fn copy_precision(
        &self,
        bucket: &Bucket,
        lists_ms: bool,
    ) -> Result<(), CatalogError> {
        if bucket.lists_milliseconds() == lists_ms {
            return Ok(());
        }
        self.set_setting(bucket, MILLISECONDS.tag(), Some(encode(&lists_ms)))
            .await
    }

    /// Records that `setting` is the leader's encryption setting. Call it before the copy gets that setting.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn note_leader_encryption(
        &self,
        bucket: &Bucket,
        setting: &BucketEncryption,
    ) -> Result<(), CatalogError> {
        let earlier = bucket.settings.encryption.as_deref();
        let mut copied = vec![setting];
        copied.extend(earlier.filter(|_| bucket.pairing.has_leader_encryption));
        self.set_setting(bucket, LEADER_ENCRYPTION.tag(), Some(encode(&copied)))
            .await
    }

    /// Gives a copy the leader's object lock. The same write records that this lock came from the leader.
    ///
    /// # Errors
    /// `Busy` if its lock is no longer that of `bucket`; as [`Catalog::set_setting`].
    #[boxed]
    pub async fn copy_object_lock(
        &self,
        bucket: &Bucket,
        lock: &BucketLock,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            if ![Ok(bucket.lock), Ok(Some(*lock))].contains(&record.lock()) {
                return Err(CatalogError::Busy);
            }
            let mut next = raising(record).with_lock(lock);
            next.extensions.set(LEADER_LOCK, Some(lock));
            Ok(
                ((next.lock(), next.pairing()) != (record.lock(), record.pairing()))
                    .then_some(next),
            )
        })
        .await
    }
}
