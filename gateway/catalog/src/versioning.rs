//! A bucket's versioning state, in its record. Each change raises the generation: once it is done, nobody acts on the old
//! state.

use super::Catalog;
use super::bucket_register::{raising, register_name};
use super::buckets::{ATTEMPTS_MAX, Bucket};
use super::error::CatalogError;
use super::record::{BucketRecord, RecordError};
use super::registers::CasOutcome;
use ringfort_s3::versioning::Versioning;
use ringfort_types::form::ExtensionTag;

impl BucketRecord {
    /// The versioning state stored in the record.
    ///
    /// # Errors
    /// If it holds a value that no release writes.
    pub(super) fn versioning(&self) -> Result<Versioning, RecordError> {
        let tag = ExtensionTag::BUCKET_VERSIONING.tag();
        let noted = self.extensions.iter().find(|(other, _)| *other == tag);
        match noted.map(|(_, bytes)| bytes.as_slice()) {
            None => Ok(Versioning::Unversioned),
            Some([1]) => Ok(Versioning::Enabled),
            Some([2]) => Ok(Versioning::Suspended),
            Some(_) => Err(RecordError::Malformed(
                "its versioning is unknown".to_owned(),
            )),
        }
    }

    pub(super) fn with_versioning(mut self, versioning: Versioning) -> Self {
        let tag = ExtensionTag::BUCKET_VERSIONING.tag();
        self.extensions.retain(|(other, _)| *other != tag);
        match versioning {
            Versioning::Unversioned => {}
            Versioning::Enabled => self.extensions.push((tag, vec![1])),
            Versioning::Suspended => self.extensions.push((tag, vec![2])),
        }
        self
    }
}

impl Catalog {
    /// Whether versions may be stored, that is, whether every process in the cluster can read them.
    #[must_use]
    pub fn may_have_versions(&self) -> bool {
        let forms = [ExtensionTag::VERSIONS, ExtensionTag::BUCKET_VERSIONING];
        let layout = self.coordinator.layout();
        layout.is_some_and(|layout| forms.iter().all(|form| form.may_be_written(&layout)))
    }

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
            Ok(Some(raising(record).with_versioning(versioning)))
        })
        .await
    }

    /// Changes how requests to a bucket are checked. `change` returns the new record, which begins raising the next generation,
    /// or `None` if nothing needs to change.
    ///
    /// # Errors
    /// Those of `change`; `NoSuchBucket`; or if the register or the rows' nodes could not be reached, in which case the next
    /// lookup of the bucket finishes the change.
    pub(super) async fn change_rules(
        &self,
        bucket: &Bucket,
        change: impl Fn(&BucketRecord) -> Result<Option<BucketRecord>, CatalogError>,
    ) -> Result<(), CatalogError> {
        let register = register_name(&bucket.name);
        for _ in 0..ATTEMPTS_MAX {
            let found = self.settled_bucket(&bucket.name).await?;
            let record = match &found.record {
                Some(record) if record.id == bucket.reference.id => record,
                _ => return Err(CatalogError::NoSuchBucket),
            };
            let Some(next) = change(record)? else {
                return Ok(());
            };
            if self.registers.swap(&register, &found, Some(&next)).await? == CasOutcome::Done {
                self.forget_bucket(&bucket.name);
                return self.settled_bucket(&bucket.name).await.map(drop);
            }
        }
        Err(CatalogError::Busy)
    }
}
