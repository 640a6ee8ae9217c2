//! Walks the versions of a bucket. It finds every one that exists throughout.

use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ringfort_catalog::CatalogError;
use ringfort_coordinator::{
    AfterVersion, BucketRef, Coordinator, ListedVersion, ReadError, VersionQuery,
};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::Version;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::message::After;
use serde::de::DeserializeOwned;

const READS_AT_ONCE: usize = 16;

/// A walk continues after this version.
pub type Position = (ObjectKey, Ballot);

/// A version that is not a delete marker.
pub struct ListedObject {
    /// Its key.
    pub key: ObjectKey,
    /// Its place in the key's history.
    pub version: Version,
    pub(super) id: VersionId,
    pub(super) size: u64,
    /// `None` for the standard class.
    pub storage_class: Option<String>,
}

/// The next objects, and where to continue unless they are the last.
pub async fn list_objects(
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
                storage_class: summary.storage_class,
            });
        }
    }
    let next = page
        .next
        .map(|(key, id)| parse_key(&key).map(|key| (key, id.unwrap_or(Ballot::ZERO))));
    Ok((objects, next.transpose()?))
}

/// Like [`list_objects`], with the manifest of each.
pub(super) async fn read_heads(
    coordinator: &Coordinator,
    bucket: BucketRef,
    after: Option<Position>,
    limit: usize,
) -> Result<(Vec<ObjectHead>, Option<Position>), ReadError> {
    let (listed, next) = list_objects(coordinator, bucket, after, limit).await?;
    let reads: Vec<_> = listed
        .iter()
        .map(|it| {
            coordinator
                .read_version(bucket, &it.key, it.version.id)
                .boxed()
        })
        .collect();
    let states: Vec<_> = stream::iter(reads)
        .buffered(READS_AT_ONCE)
        .boxed()
        .try_collect()
        .await?;
    let heads = states.into_iter().filter_map(|state| Some(*state?.head?));
    Ok((heads.collect(), next))
}

/// Decodes the position that a client of the admin API has kept.
pub(super) fn decode_cursor<T: DeserializeOwned>(text: &str) -> Result<T, CatalogError> {
    let cursor = hex::decode(text)
        .ok()
        .and_then(|bytes| postcard::from_bytes(&bytes).ok());
    cursor.ok_or_else(|| {
        CatalogError::Invalid(
            "the cursor is not valid: send the `next` of the previous page, or none".to_owned(),
        )
    })
}

pub(super) fn parse_key(key: &str) -> Result<ObjectKey, ReadError> {
    ObjectKey::parse(key).ok_or_else(|| ReadError::Corrupt("a listed key is not valid".to_owned()))
}
