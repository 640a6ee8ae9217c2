//! A bucket's tags, in its record. No decision depends on them, so a change does not raise the generation, and they are not
//! cached with the bucket.

use super::model::bucket::Bucket;
use super::record::BucketRecord;
use super::registers::{ATTEMPTS_MAX, Register};
use super::{Catalog, CatalogError};
use ringfort_types::labels::{self, Tags};
use ringfort_wire::task::boxed;

impl Catalog {
    /// A bucket's tags, read fresh from its register.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register could not be read.
    #[boxed]
    pub async fn bucket_tags(&self, bucket: &Bucket) -> Result<Tags, CatalogError> {
        let found = self.settled_bucket(&bucket.name).await?;
        Ok(labels::tags(&same(bucket, &found)?.extensions))
    }

    /// Replaces a bucket's tags.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register could not be read or changed.
    #[boxed]
    pub async fn set_bucket_tags(&self, bucket: &Bucket, tags: &Tags) -> Result<(), CatalogError> {
        self.change_bucket_tags(bucket, |_| Ok(tags.clone())).await
    }

    /// Computes a bucket's tags from its current ones. No concurrent change is lost.
    ///
    /// # Errors
    /// The error of `change`; or as [`Catalog::set_bucket_tags`].
    pub async fn change_bucket_tags<E: From<CatalogError>>(
        &self,
        bucket: &Bucket,
        change: impl Fn(Tags) -> Result<Tags, E>,
    ) -> Result<(), E> {
        for attempt in 0..ATTEMPTS_MAX {
            let found = self.settled_bucket(&bucket.name).await?;
            let mut next = same(bucket, &found)?.clone();
            next.check_fence(bucket)?;
            let current = labels::tags(&next.extensions);
            let tags = change(current.clone())?;
            if tags == current {
                return Ok(());
            }
            labels::set_tags(&mut next.extensions, &tags);
            if found.swap(Some(&next)).await? {
                return Ok(());
            }
            self.registers.back_off(attempt).await;
        }
        Err(CatalogError::Busy.into())
    }
}

/// The record, if it belongs to the bucket that the request was checked against and not to another of the same name.
fn same<'a>(
    bucket: &Bucket,
    found: &'a Register<BucketRecord>,
) -> Result<&'a BucketRecord, CatalogError> {
    let record = found.record.as_ref();
    record
        .filter(|record| record.id == bucket.reference.id)
        .ok_or(CatalogError::NoSuchBucket)
}
