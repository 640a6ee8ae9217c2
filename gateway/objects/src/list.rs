//! Lists a bucket, or one of its snapshots if the bucket stands for that ([`Bucket::at_snapshot`]).

use crate::Objects;
use ringfort_catalog::Bucket;
use ringfort_coordinator::{
    ListPage, ListQuery, ReadError, VersionPage, VersionQuery, found_or_done,
};

impl Objects {
    /// A page of objects, which is empty only at the end.
    pub async fn list(&self, bucket: &Bucket, query: &ListQuery) -> Result<ListPage, ReadError> {
        found_or_done(self.list_in_pieces(bucket, query).await?)
    }

    /// A page of objects, for callers that can continue from [`ListPage::next`].
    pub async fn list_in_pieces(
        &self,
        bucket: &Bucket,
        query: &ListQuery,
    ) -> Result<ListPage, ReadError> {
        let (coordinator, reference) = (self.coordinator(), bucket.reference);
        match bucket.as_of {
            Some(at) => coordinator.list_in_pieces_as_of(reference, query, at).await,
            None => coordinator.list_in_pieces(reference, query).await,
        }
    }

    /// A page of versions. A snapshot has one version of each object, and no delete markers.
    pub async fn list_versions(
        &self,
        bucket: &Bucket,
        query: &VersionQuery,
    ) -> Result<VersionPage, ReadError> {
        let (coordinator, reference) = (self.coordinator(), bucket.reference);
        match bucket.as_of {
            Some(at) => coordinator.list_versions_as_of(reference, query, at).await,
            None => coordinator.list_versions(reference, query).await,
        }
    }
}
