//! Buckets that an import or a clone is filling (docs/internals/design/import.md). They are created closed, and never close again
//! once they are open.

use super::bucket_register::{deleting, raising, register_name};
use super::model::bucket::BucketImport;
use super::record::{BucketRecord, RecordError, read_extension};
use super::{Bucket, CHANGED_MEANWHILE, Catalog, CatalogError, CreateOutcome, Sharing};
use crate::error::corrupt;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::BucketName;
use ringfort_s3::versioning::Versioning;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const IMPORT: Extension<BucketImport> = Extension::new(ExtensionTag::BUCKET_IMPORT);
const ORIGIN_TAG: ExtensionTag = ExtensionTag::optional(60);
const ORIGIN: Extension<BucketOrigin> = Extension::new(ORIGIN_TAG);

#[cfg(test)]
ringfort_pins::pin!("catalog-closed-bucket", extensions: [IMPORT, ORIGIN]);

const CLOSED: &str = "The bucket is read-only while it is being imported. \
    `ringfort import finish` opens it, and `ringfort import cancel` ends the import.";
const BEING_CLONED: &str = "The bucket is read-only until its clone is complete. \
    `ringfort bucket clones list` shows how far that is.";
const FENCED: CatalogError = CatalogError::InvalidState(
    "The import or clone of the bucket has ended or moved on. Try again.",
);

/// Which bucket of which store an import has copied. Its layout is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketOrigin {
    /// A hash of the store's URL.
    pub url: u64,
    /// A hash of MinIO's deployment id.
    pub deployment: Option<u64>,
    /// When the store says that it has created the bucket, in milliseconds since 1970.
    pub created_ms: Option<u64>,
}

impl Bucket {
    /// The import that is filling it.
    pub fn closed_by(&self) -> Option<&str> {
        match self.import.as_ref()? {
            BucketImport::Closed { import, .. } => Some(import),
            BucketImport::Opened => None,
        }
    }

    /// Whether an import or a clone is filling it.
    pub fn is_closed(&self) -> bool {
        self.closed_by().is_some()
    }

    fn is_imported(&self) -> bool {
        self.import.is_some() && !self.is_being_cloned()
    }

    /// Whether its versions may have the dates of another store.
    pub fn has_foreign_versions(&self) -> bool {
        self.is_imported() || self.has_replicas
    }

    /// Whether its versions may have the ids of another store.
    pub fn has_original_ids(&self) -> bool {
        self.has_foreign_versions() && self.versioning != Versioning::Unversioned
    }

    /// Whether listings show milliseconds. An imported bucket keeps those that its clients knew, and so does its copy in a pair.
    pub fn lists_milliseconds(&self) -> bool {
        (self.pairing.lists_milliseconds).unwrap_or_else(|| self.is_imported())
    }

    /// A version's date in listings: usually whole seconds, as in S3.
    pub fn listed_time_ms(&self, time_ms: u64) -> u64 {
        if self.lists_milliseconds() {
            time_ms
        } else {
            time_ms - time_ms % 1_000
        }
    }

    /// Checks that clients may change it.
    ///
    /// # Errors
    /// `InvalidBucketState` if it is closed.
    pub fn check_open(&self) -> Result<(), S3Error> {
        if self.is_closed() {
            let why = self.why_closed();
            return Err(S3Error::with_message(ErrorCode::InvalidBucketState, why));
        }
        Ok(())
    }

    pub(crate) fn why_closed(&self) -> &'static str {
        match self.is_being_cloned() {
            true => BEING_CLONED,
            false => CLOSED,
        }
    }
}

impl BucketRecord {
    pub(super) fn import(&self) -> Result<Option<BucketImport>, RecordError> {
        read_extension(&self.extensions, IMPORT, "the state of its import")
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.import(), Ok(Some(BucketImport::Closed { .. })))
    }

    pub(super) fn with_import(mut self, import: Option<&BucketImport>) -> Self {
        self.extensions.set(IMPORT, import);
        self
    }

    /// Refuses a change by somebody who looked the bucket up before a fence or its opening, or who requires another generation.
    pub(super) fn check_fence(&self, seen: &Bucket) -> Result<(), CatalogError> {
        if seen.required_generation.unwrap_or(self.generation) != self.generation {
            return Err(CatalogError::InvalidState(CHANGED_MEANWHILE));
        }
        if self.import().is_ok_and(|import| import == seen.import) {
            Ok(())
        } else {
            Err(FENCED)
        }
    }
}

impl Catalog {
    /// Creates a bucket that only `import` can fill.
    ///
    /// # Errors
    /// As [`Catalog::create_bucket`].
    #[boxed]
    pub async fn create_closed_bucket(
        &self,
        name: &BucketName,
        owner: &str,
        import: &str,
        versioning: Versioning,
        sharing: &Sharing,
    ) -> Result<CreateOutcome, CatalogError> {
        let closed = BucketImport::Closed {
            import: import.to_owned(),
            fence: 0,
        };
        self.insert_bucket(name, owner, |record| {
            record
                .with_sharing(sharing)
                .with_versioning(versioning)
                .with_import(Some(&closed))
        })
        .await
    }

    /// Shuts out every importer that has looked the bucket up before, and returns the bucket to go on with.
    ///
    /// # Errors
    /// `InvalidState` if the caller is shut out itself; as [`Catalog::set_setting`].
    #[boxed]
    pub async fn fence_import(&self, bucket: &Bucket) -> Result<Arc<Bucket>, CatalogError> {
        let Some(BucketImport::Closed { import, fence }) = bucket.import.clone() else {
            return Err(FENCED);
        };
        let fenced = BucketImport::Closed {
            import,
            fence: fence + 1,
        };
        self.set_import(bucket, &fenced).await?;
        let current = self.bucket_fresh(&bucket.name).await?;
        current
            .filter(|it| {
                it.reference.id == bucket.reference.id && it.import.as_ref() == Some(&fenced)
            })
            .ok_or(FENCED)
    }

    /// Where a bucket was imported from. The oldest imports have no such record.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn bucket_origin(
        &self,
        bucket: &Bucket,
    ) -> Result<Option<BucketOrigin>, CatalogError> {
        let found = self.settled_bucket(&bucket.name).await?.record;
        let Some(record) = found.filter(|it| it.id == bucket.reference.id) else {
            return Ok(None);
        };
        read_extension(&record.extensions, ORIGIN, "its origin")
            .map_err(|source| corrupt(register_name(&bucket.name), source))
    }

    /// Records where a bucket is imported from.
    ///
    /// # Errors
    /// As [`Catalog::fence_import`].
    #[boxed]
    pub async fn set_bucket_origin(
        &self,
        bucket: &Bucket,
        origin: BucketOrigin,
    ) -> Result<(), CatalogError> {
        self.set_setting(bucket, ORIGIN_TAG, Some(encode(&origin)))
            .await
    }

    /// Shuts out all importers, and then admits clients. Does nothing if `bucket` is open.
    ///
    /// # Errors
    /// As [`Catalog::fence_import`].
    #[boxed]
    pub async fn open_bucket(&self, bucket: &Bucket) -> Result<(), CatalogError> {
        if !bucket.is_closed() {
            return Ok(());
        }
        self.set_import(bucket, &BucketImport::Opened).await
    }

    /// Removes a closed bucket with its contents, unless it is gone. Garbage collection frees its space.
    ///
    /// # Errors
    /// `InvalidState` if it has object lock; as [`Catalog::fence_import`].
    #[boxed]
    pub async fn abandon_bucket(&self, bucket: &Bucket) -> Result<(), CatalogError> {
        let removed = self.change_rules(bucket, &|record| {
            if !record.is_closed() {
                return Err(FENCED);
            }
            if record.lock() != Ok(None) {
                let why = "The bucket has object lock already, so it can only be kept.";
                return Err(CatalogError::InvalidState(why));
            }
            Ok(Some(deleting(record)))
        });
        match removed.await {
            Err(CatalogError::NoSuchBucket) => Ok(()),
            removed => removed,
        }
    }

    async fn set_import(&self, bucket: &Bucket, import: &BucketImport) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            Ok(Some(raising(record).with_import(Some(import))))
        })
        .await
    }
}
