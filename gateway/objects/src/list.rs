//! Lists a bucket. If the `Bucket` value comes from [`Bucket::at_snapshot`], lists that snapshot instead.

use crate::Objects;
use ringfort_catalog::Bucket;
use ringfort_coordinator::{
    ListPage, ListQuery, ListedVersion, ReadError, VersionPage, VersionQuery, found_or_done,
};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::lost::UNKNOWN_OWNER;
use ringfort_wire::task::boxed;

impl Objects {
    /// Lists a page of objects. The page is empty only at the end of the listing.
    pub async fn list(&self, bucket: &Bucket, query: &ListQuery) -> Result<ListPage, ReadError> {
        found_or_done(self.list_in_pieces(bucket, query).await?)
    }

    /// Lists a page of objects that may be short or empty even if more follow. The caller continues from [`ListPage::next`].
    pub async fn list_in_pieces(
        &self,
        bucket: &Bucket,
        query: &ListQuery,
    ) -> Result<ListPage, ReadError> {
        let coordinator = self.coordinator();
        let reference = bucket.reference;
        match bucket.as_of {
            Some(at) => coordinator.list_in_pieces_as_of(reference, query, at).await,
            None => coordinator.list_in_pieces(reference, query).await,
        }
    }

    /// Lists a page of versions. A snapshot has one version of each object, and no delete markers.
    pub async fn list_versions(
        &self,
        bucket: &Bucket,
        query: &VersionQuery,
    ) -> Result<VersionPage, ReadError> {
        let coordinator = self.coordinator();
        let reference = bucket.reference;
        let mut page = match bucket.as_of {
            Some(at) => {
                coordinator
                    .list_versions_as_of(reference, query, at)
                    .await?
            }
            None => coordinator.list_versions(reference, query).await?,
        };
        for entry in &mut page.entries {
            if let ListedVersion::Version(it) = entry
                && it.version.is_null
                && matches!(it.object, Some((_, UNKNOWN_OWNER)))
                && let Some(key) = ObjectKey::parse(it.key.as_str())
            {
                it.version.is_null = self.is_null_version(bucket, key, it.version.id).await?;
            }
        }
        Ok(page)
    }

    /// Whether `null` really names the version `id`. Disks list a lost key as a null version, but a client that deleted `null`
    /// could remove an intact one.
    #[boxed]
    async fn is_null_version(
        &self,
        bucket: &Bucket,
        key: ObjectKey,
        id: Ballot,
    ) -> Result<bool, ReadError> {
        if bucket.versioning == Versioning::Unversioned {
            return Ok(true);
        }
        let row = RowKey::object(bucket.reference.id, key);
        let read = self
            .coordinator()
            .read_with_placeholder(bucket.reference, &row)
            .await?;
        let null = read.state.and_then(|it| it.versions().null_version());
        Ok(!read.is_lost && null == Some(id))
    }
}
