//! A bucket's CORS rules and website, in its record. Each change raises the generation: once it is done, no gateway uses the
//! old settings.

use super::bucket_register::raising;
use super::buckets::Bucket;
use super::record::{BucketRecord, RecordError};
use super::{Catalog, CatalogError};
use ringfort_s3::cors::Cors;
use ringfort_s3::names::BucketName;
use ringfort_s3::website::Website;
use ringfort_types::form::ExtensionTag;
use serde::{Serialize, de::DeserializeOwned};
use std::sync::Arc;

impl BucketRecord {
    /// The CORS rules; `None`: there are none.
    ///
    /// # Errors
    /// If they cannot be decoded.
    pub(super) fn cors(&self) -> Result<Option<Cors>, RecordError> {
        self.noted(ExtensionTag::CORS)
            .map_err(|error| RecordError::Malformed(format!("its CORS rules: {error}")))
    }

    /// The bucket's website configuration; `None`: it has none.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub(super) fn website(&self) -> Result<Option<Website>, RecordError> {
        self.noted(ExtensionTag::WEBSITE)
            .map_err(|error| RecordError::Malformed(format!("its website: {error}")))
    }

    fn noted<T: DeserializeOwned>(&self, form: ExtensionTag) -> Result<Option<T>, postcard::Error> {
        let noted = self.extensions.iter().find(|(tag, _)| *tag == form.tag());
        noted
            .map(|(_, bytes)| postcard::from_bytes(bytes))
            .transpose()
    }

    fn with_noted(mut self, form: ExtensionTag, value: Option<&impl Serialize>) -> Self {
        self.extensions.retain(|(tag, _)| *tag != form.tag());
        if let Some(value) = value {
            let bytes = postcard::to_allocvec(value)
                .expect("serialising plain data to a vector does not fail");
            self.extensions.push((form.tag(), bytes));
        }
        self
    }
}

impl Catalog {
    /// The cached bucket, however stale.
    #[must_use]
    pub fn remembered_bucket(&self, name: &BucketName) -> Option<Arc<Bucket>> {
        self.live.get(name)
    }

    /// Replaces the CORS rules of a bucket; `None`: removes them.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register or the rows' nodes could not be reached, in which case the next lookup of the bucket
    /// finishes the change.
    pub async fn set_cors(&self, bucket: &Bucket, cors: Option<&Cors>) -> Result<(), CatalogError> {
        self.change_rules(bucket, |record| {
            let is_same = record.cors().is_ok_and(|there| there.as_ref() == cors);
            Ok((!is_same).then(|| raising(record).with_noted(ExtensionTag::CORS, cors)))
        })
        .await
    }

    /// Replaces a bucket's website configuration; `None` removes it.
    ///
    /// # Errors
    /// As [`Catalog::set_cors`].
    pub async fn set_website(
        &self,
        bucket: &Bucket,
        website: Option<&Website>,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, |record| {
            let there = record.website();
            let is_same = there.is_ok_and(|there| there.as_ref() == website);
            Ok((!is_same).then(|| raising(record).with_noted(ExtensionTag::WEBSITE, website)))
        })
        .await
    }
}
