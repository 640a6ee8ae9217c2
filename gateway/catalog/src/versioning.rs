//! A bucket's versioning state, in its record. Each change raises the generation: once it is done, nobody acts on the old
//! state.

use super::Catalog;
use super::bucket_register::raising;
use super::error::CatalogError;
use super::model::bucket::Bucket;
use super::record::{BucketRecord, RecordError};
use ringfort_s3::switched_off::MFA_DELETE;
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml::read_versioning::VersioningRequest;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;

const UNASKED: Extension<()> = Extension::new(ExtensionTag::UNASKED_VERSIONING);

#[cfg(test)]
ringfort_pins::pin!("catalog-versioning", extensions: [UNASKED]);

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

    pub(super) fn has_unasked_versions(&self) -> bool {
        self.extensions.bytes(UNASKED.tag()).is_some()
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
    #[boxed]
    pub async fn set_versioning(
        &self,
        bucket: &Bucket,
        versioning: Versioning,
    ) -> Result<(), CatalogError> {
        let asked = VersioningRequest {
            versioning,
            disables_mfa_delete: false,
        };
        self.configure_versioning(bucket, asked).await
    }

    /// Turns versioning on because a pair, a link or a schedule needs it. MinIO's policies imply rights to versions, but their
    /// authors expect a deleted object to be gone. So where such policies may apply, the bucket first records that nobody asked.
    ///
    /// # Errors
    /// As [`Catalog::set_versioning`].
    #[boxed]
    pub async fn keep_versions(&self, bucket: &Bucket) -> Result<(), CatalogError> {
        if bucket.versioning != Versioning::Enabled
            && self.level() >= Some(UNASKED.tag().level())
            && self.may_have_minio_policies(bucket).await?
        {
            self.set_setting(bucket, UNASKED.tag(), Some(Vec::new()))
                .await?;
        }
        self.set_versioning(bucket, Versioning::Enabled).await
    }

    /// A site at a lower feature level cannot follow a bucket with that record, so other buckets do without it.
    async fn may_have_minio_policies(&self, bucket: &Bucket) -> Result<bool, CatalogError> {
        if bucket.import.is_some() || bucket.policy_source.is_some() {
            return Ok(true);
        }
        for policy in self.managed_policies(&bucket.owner).await? {
            if policy.is_from_minio()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Also remembers that MFA delete was switched off. `Unversioned` leaves the state as it is.
    ///
    /// # Errors
    /// As [`Catalog::set_versioning`].
    #[boxed]
    pub async fn configure_versioning(
        &self,
        bucket: &Bucket,
        asked: VersioningRequest,
    ) -> Result<(), CatalogError> {
        let versioning = asked.versioning;
        self.change_rules(bucket, &|record| {
let mut next = raising(record);
let is_news = asked.disables_mfa_delete && record.extensions.bytes(MFA_DELETE).is_none();
if is_news { next.extensions.set_bytes(MFA_DELETE, Some(Vec::new())); }
if versioning == Versioning::Unversioned || record.versioning() == Ok(versioning) {
return Ok(is_news.then_some(next));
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
            Ok(Some(next.with_versioning(versioning)))
        })
        .await
    }
}
