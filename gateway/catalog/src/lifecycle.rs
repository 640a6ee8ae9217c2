//! The lifecycle rules of a bucket, in its record. Each change raises the generation: once it is done, the old rules remove
//! nothing.

use super::Catalog;
use super::bucket_register::raising;
use super::buckets::Bucket;
use super::error::CatalogError;
use super::record::{BucketRecord, RecordError};
use ringfort_s3::lifecycle::Lifecycle;
use ringfort_types::form::ExtensionTag;

const FORM: ExtensionTag = ExtensionTag::LIFECYCLE;

impl BucketRecord {
    /// The rules; `None`: there are none.
    ///
    /// # Errors
    /// If they cannot be decoded.
    pub(super) fn lifecycle(&self) -> Result<Option<Lifecycle>, RecordError> {
        let noted = self.extensions.iter().find(|(tag, _)| *tag == FORM.tag());
        let rules = noted.map(|(_, bytes)| postcard::from_bytes(bytes));
        rules
            .transpose()
            .map_err(|error| RecordError::Malformed(format!("its lifecycle rules: {error}")))
    }

    fn with_lifecycle(mut self, lifecycle: Option<&Lifecycle>) -> Self {
        self.extensions.retain(|(tag, _)| *tag != FORM.tag());
        if let Some(lifecycle) = lifecycle {
            let bytes = postcard::to_allocvec(lifecycle)
                .expect("serialising plain data to a vector does not fail");
            self.extensions.push((FORM.tag(), bytes));
        }
        self
    }
}

impl Catalog {
    /// Whether rules may be stored, that is, whether every process in the cluster can read them.
    #[must_use]
    pub fn may_have_lifecycle(&self) -> bool {
        let layout = self.coordinator.layout();
        layout.is_some_and(|layout| FORM.may_be_written(&layout))
    }

    /// Replaces the rules of a bucket; `None`: removes them.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register or the rows' nodes could not be reached, in which case the next lookup of the bucket
    /// finishes the change.
    pub async fn set_lifecycle(
        &self,
        bucket: &Bucket,
        lifecycle: Option<&Lifecycle>,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, |record| {
            let there = record.lifecycle();
            let is_same = there.is_ok_and(|there| there.as_ref() == lifecycle);
            Ok((!is_same).then(|| raising(record).with_lifecycle(lifecycle)))
        })
        .await
    }
}
