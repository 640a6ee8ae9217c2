//! What a bucket's record says about the pair of sites that it belongs to.

use crate::bucket_register::raising;
use crate::record::{BucketRecord, RecordError, read_extension};
use crate::{Bucket, BucketPairing, Catalog, CatalogError};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::locks::BucketLock;
use ringfort_wire::task::boxed;

pub(crate) const SITE_REMOTE: &str = "peer-site";
pub(crate) const INCARNATION: Extension<u64> = Extension::new(ExtensionTag::BUCKET_INCARNATION);
/// The object lock that the leader has. It is a value and no flag, so that any release's change of the lock ends the match.
pub(crate) const LEADER_LOCK: Extension<BucketLock> = Extension::new(ExtensionTag::optional(143));

#[cfg(test)]
ringfort_pins::pin!("catalog-paired-bucket", extensions: [INCARNATION, LEADER_LOCK]);

impl Bucket {
    /// Whether one of its rules leads to the paired site.
    #[must_use]
    pub fn has_site_rule(&self) -> bool {
        let mut rules = self.settings.replication.iter().flat_map(|it| &it.rules);
        rules.any(|it| it.destination.remote == SITE_REMOTE)
    }
}

impl BucketRecord {
    pub(super) fn pairing(&self) -> Result<BucketPairing, RecordError> {
        let leader_lock = read_extension(&self.extensions, LEADER_LOCK, "its leader's lock")?;
        Ok(BucketPairing {
            incarnation: read_extension(&self.extensions, INCARNATION, "its incarnation")?,
            has_leader_lock: leader_lock == self.lock()?,
        })
    }
}

impl Catalog {
    /// Gives a copy the leader's object lock, and notes in the same write whose it is.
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
