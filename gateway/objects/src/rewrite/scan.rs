//! Walks the versions of a bucket. It finds every one that exists throughout.

use ringfort_coordinator::{
    AfterVersion, BucketRef, Coordinator, ListedVersion, ReadError, VersionQuery,
};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::Version;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_wire::message::After;

/// A walk continues after this version.
pub(super) type Position = (ObjectKey, Ballot);

/// A version that is not a delete marker.
pub(super) struct ListedObject {
    pub(super) key: ObjectKey,
    pub(super) version: Version,
    pub(super) id: VersionId,
    pub(super) size: u64,
}

/// The next objects, and where to continue unless they are the last.
pub(super) async fn list_objects(
    coordinator: &Coordinator,
    bucket: BucketRef,
    after: Option<Position>,
    limit: usize,
) -> Result<(Vec<ListedObject>, Option<Position>), ReadError> {
    let query = VersionQuery {
        prefix: String::new(),
        after: after.map_or(AfterVersion::Key(After::Start), |(key, id)| {
            AfterVersion::Version(key, id)
        }),
        delimiter: None,
        limit: limit.min(coordinator.scan_page()),
    };
    let page = coordinator.list_versions(bucket, &query).await?;
    let mut objects = Vec::new();
    for entry in page.entries {
        if let ListedVersion::Version {
            key,
            version,
            original_id,
            object: Some((summary, _)),
            ..
        } = entry
        {
            objects.push(ListedObject {
                key: parse_key(&key)?,
                version,
                id: VersionId::of(version, original_id.as_deref()),
                size: summary.size,
            });
        }
    }
    let next = page
        .next
        .map(|(key, id)| parse_key(&key).map(|key| (key, id.unwrap_or(Ballot::ZERO))));
    Ok((objects, next.transpose()?))
}

pub(super) fn parse_key(key: &str) -> Result<ObjectKey, ReadError> {
    ObjectKey::parse(key).ok_or_else(|| ReadError::Corrupt("a listed key is not valid".to_owned()))
}
