//! Walks the versions of a bucket, page by page. It finds every version that exists for the whole duration of the walk. The
//! caller keeps the position between pages.

use ringfort_coordinator::{AfterVersion, BucketRef, Coordinator, ReadError, VersionQuery};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::stamp::Stamp;
use ringfort_ring::register::versions::Version;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_wire::message::{After, ObjectSummary};
use ringfort_wire::task::boxed;

/// The key and the internal id of the version after which a walk continues.
pub type Position = (ObjectKey, Ballot);

/// A page of versions, and the position at which to continue (`None` at the end). A long run of removed versions yields empty
/// pages.
pub type WalkedPage = (Vec<WalkedVersion>, Option<Position>);

/// A walk over a bucket's versions: in key order, and within each key from newest to oldest.
pub struct VersionWalk<'a> {
    coordinator: &'a Coordinator,
    bucket: BucketRef,
    limit: usize,
    /// Limits the walk to keys with this prefix.
    pub prefix: &'a str,
    /// Limits the walk to the versions that this snapshot shows, one per object.
    pub as_of: Option<Generation>,
}

/// A version, as a listing shows it.
pub struct WalkedVersion {
    pub key: ObjectKey,
    /// The version's internal id and date.
    pub version: Version,
    /// The version's id in the store that it was copied from, if any.
    pub original_id: Option<String>,
    pub is_latest: bool,
    /// The object's summary, or `None` if the version is a delete marker.
    pub object: Option<ObjectSummary>,
    /// The bucket generations in which the version was written and replaced. A generation is a counter that rises with each
    /// snapshot, so the stamp tells which snapshots contain the version.
    pub stamp: Stamp,
}

impl WalkedVersion {
    /// The id that clients see.
    pub fn id(&self) -> VersionId {
        VersionId::of(self.version, self.original_id.as_deref())
    }

    /// The size of the body in bytes, or 0 for a delete marker.
    pub fn size(&self) -> u64 {
        self.object.as_ref().map_or(0, |it| it.size)
    }
}

impl<'a> VersionWalk<'a> {
    /// A walk over the whole bucket, in pages of at most `limit` versions.
    pub fn new(coordinator: &'a Coordinator, bucket: BucketRef, limit: usize) -> Self {
        Self {
            coordinator,
            bucket,
            prefix: "",
            as_of: None,
            limit: limit.min(coordinator.scan_page()),
        }
    }

    /// Lists the next page of versions, leaving out delete markers.
    pub async fn objects(&self, after: Option<Position>) -> Result<WalkedPage, ReadError> {
        let after = after.map(|(key, id)| AfterVersion::Version(key, id));
        let after = after.unwrap_or(AfterVersion::Key(After::Start));
        let (mut versions, next) = self.versions(after).await?;
        versions.retain(|it| it.object.is_some());
        Ok((versions, next))
    }

    /// Lists the next page of versions, including delete markers.
    #[boxed]
    pub async fn versions(&self, after: AfterVersion) -> Result<WalkedPage, ReadError> {
        let coordinator = self.coordinator;
        let bucket = self.bucket;
        let query = VersionQuery::flat(self.prefix.to_owned(), after, self.limit);
        let mut page = match self.as_of {
            Some(at) => coordinator.list_versions_as_of(bucket, &query, at).await?,
            None => coordinator.list_versions(bucket, &query).await?,
        };

        let mut versions = Vec::with_capacity(page.entries.len());
        for it in page.take_versions() {
            versions.push(WalkedVersion {
                key: parse_key(&it.key)?,
                version: it.version,
                original_id: it.original_id,
                is_latest: it.is_latest,
                object: it.object.map(|(summary, _)| summary),
                stamp: it.stamp,
            });
        }

        let next = match page.next {
            Some((key, id)) => Some((parse_key(&key)?, id.unwrap_or(Ballot::ZERO))),
            None => None,
        };
        Ok((versions, next))
    }
}

/// Parses a key that a listing has returned.
pub fn parse_key(key: &str) -> Result<ObjectKey, ReadError> {
    ObjectKey::parse(key).ok_or_else(|| ReadError::Corrupt("a listed key is not valid".to_owned()))
}
