//! A bucket's versioning state, in its record. Each change raises the generation: once it is done, nobody acts on the old
//! state.

use super::Catalog;
use super::bucket_register::raising;
use super::buckets::Bucket;
use super::error::CatalogError;
use super::record::{BucketRecord, RecordError};
use ringfort_s3::versioning::Versioning;
use ringfort_types::form::ExtensionTag;

impl BucketRecord {
    /// The versioning state stored in the record.
    ///
    /// # Errors
    /// If it holds a value that no release writes.
    pub(super) fn versioning(&self) -> Result<Versioning, RecordError> {
        match self.extensions.bytes(ExtensionTag::BUCKET_VERSIONING) {
            None => Ok(Versioning::Unversioned),
            Some([1]) => Ok(Versioning::Enabled),
            Some([2]) => Ok(Versioning::Suspended),
            Some(_) => Err(RecordError::Malformed(
                "its versioning is unknown".to_owned(),
            )),
        }
    }

    pub(super) fn with_versioning(mut self, versioning: Versioning) -> Self {
        let bytes = match versioning {
            Versioning::Unversioned => None,
            Versioning::Enabled => Some(vec![1]),
            Versioning::Suspended => Some(vec![2]),
        };
        self.extensions
            .set_bytes(ExtensionTag::BUCKET_VERSIONING, bytes);
        self
    }
}

impl Catalog {
    /// Changes what happens to objects that are replaced from now on.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register or the rows' nodes could not be reached, in which case the next lookup of the bucket
    /// finishes the change.
    pub async fn set_versioning(
        &self,
        bucket: &Bucket,
        versioning: Versioning,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, |record| {
            if record.versioning().is_ok_and(|now| now == versioning) {
                return Ok(None);
            }
            if record.lock() != Ok(None) {
                return Err(CatalogError::InvalidState(
                    "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.",
                ));
            }
            if record.extensions.bytes(ExtensionTag::REPLICATION).is_some() {
                return Err(CatalogError::InvalidState(
                    "A replication configuration is present on this bucket, so you cannot change the versioning state. To change the versioning state, first delete the replication configuration.",
                ));
            }
            Ok(Some(raising(record).with_versioning(versioning)))
        })
        .await
    }
}
