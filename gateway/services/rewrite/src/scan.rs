//! What the surveys of keys and of relocations share: pages of manifests, and cursors that clients keep.

use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ringfort_catalog::CatalogError;
use ringfort_coordinator::{BucketRef, Coordinator, ReadError};
use ringfort_objects::walk::{Position, VersionWalk};
use ringfort_types::manifest::ObjectHead;
use serde::de::DeserializeOwned;

const READS_AT_ONCE: usize = 16;

/// The manifests of the next objects, and where to continue unless they are the last.
pub(super) async fn read_heads(
    coordinator: &Coordinator,
    bucket: BucketRef,
    after: Option<Position>,
    limit: usize,
) -> Result<(Vec<ObjectHead>, Option<Position>), ReadError> {
    let bucket = bucket.with_hidden();
    let walk = VersionWalk::new(coordinator, bucket, limit);
    let (listed, next) = walk.objects(after).await?;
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
