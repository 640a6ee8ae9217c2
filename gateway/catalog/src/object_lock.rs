//! A bucket's object lock, in its record. Each change raises the generation, so that no gateway acts on the old settings. Once a
//! bucket has object lock, it keeps it, and its versioning can never be suspended.

use super::model::bucket::Bucket;
use super::record::{BucketRecord, RecordError};
use super::{Catalog, CatalogError, bucket_register};
use ringfort_s3::versioning::Versioning;
use ringfort_types::locks::{self, BucketLock};
use ringfort_wire::task::boxed;

impl BucketRecord {
    /// The bucket's object lock; `None`: it has none.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub(super) fn lock(&self) -> Result<Option<BucketLock>, RecordError> {
        locks::bucket_lock(&self.extensions)
            .map_err(|error| RecordError::Malformed(format!("its object lock: {error}")))
    }

    /// The record of a new bucket with object lock.
    pub(super) fn with_lock(self, lock: &BucketLock) -> Self {
        let mut locked = self.with_versioning(Versioning::Enabled);
        locks::set_bucket_lock(&mut locked.extensions, lock);
        locked
    }
}

impl Catalog {
    /// Enables object lock on a bucket, or changes its default for new versions.
    ///
    /// # Errors
    /// `NoSuchBucket`; `InvalidState` if versions are not enabled; as [`Catalog::set_versioning`].
    #[boxed]
    pub async fn set_object_lock(
        &self,
        bucket: &Bucket,
        lock: &BucketLock,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            if record.versioning() != Ok(Versioning::Enabled) {
                return Err(CatalogError::InvalidState(
                    "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration",
                ));
            }
            let is_same = record.lock() == Ok(Some(*lock));
            Ok((!is_same).then(|| bucket_register::raising(record).with_lock(lock)))
        })
        .await
    }
}
