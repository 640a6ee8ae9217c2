//! Lists a bucket. If the `Bucket` value comes from [`Bucket::at_snapshot`], lists that snapshot instead.

use crate::Objects;
use ringfort_catalog::Bucket;
use ringfort_coordinator::{
    ListPage, ListQuery, ReadError, VersionPage, VersionQuery, found_or_done,
};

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
        match bucket.as_of {
            Some(at) => coordinator.list_versions_as_of(reference, query, at).await,
            None => coordinator.list_versions(reference, query).await,
        }
    }
}
