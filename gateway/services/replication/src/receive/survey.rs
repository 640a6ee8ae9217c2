//! Reads what a sender asks about a key.

use crate::protocol::message::{VERSIONS_MAX, VersionEntry};
use crate::protocol::survey::{CopyFacts, KeySurvey, ORIGINS_MAX};
use crate::receive::request::refuse;
use crate::tasks::run_all;
use futures_util::FutureExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_objects::history::{ReplicationState, incarnation, site_id};
use ringfort_objects::{ObjectHandle, Objects, System, object_encryption};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Era;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_types::merge::Origin;
use ringfort_wire::task::boxed;

#[boxed]
pub(crate) async fn survey_key(
    (catalog, objects): (&Catalog, &Objects),
    object: &ObjectHandle<'_>,
    limit: usize,
) -> Result<KeySurvey, OperationError> {
    let merges = object.state().await?.merges();
    let history = objects.history(object.bucket, object.key);
    let versions = history.newest_versions(limit.min(VERSIONS_MAX)).await?;
    let layout = catalog.coordinator().layout();
    Ok(KeySurvey {
        site: site_id(&incarnation(catalog, object.bucket)),
        now_ms: object.now_ms(),
        is_two_way: object.is_replicated(),
        was_recovered: layout.is_some_and(|it| it.era != Era::default()),
        merges,
        versions: versions.iter().map(VersionEntry::from).collect(),
    })
}

#[boxed]
pub(crate) async fn read_origins(
    object: &ObjectHandle<'_>,
    positions: Vec<Ballot>,
) -> Result<Vec<(Ballot, Origin)>, OperationError> {
    if positions.len() > ORIGINS_MAX {
        return Err(refuse("The message names too many versions."));
    }
    let mut origins = Vec::new();
    for position in positions {
        let read = object
            .coordinator()
            .read_version(object.bucket.reference, object.key, position);
        let origin = read.await?.and_then(|state| state.origin());
        origins.extend(origin.map(|it| (position, it)));
    }
    Ok(origins)
}

/// Whether an object has come from the bucket with this incarnation, or has arrived there.
pub(crate) fn was_exchanged(state: &KeyState, site: &str) -> bool {
    let mut deliveries = state
        .head
        .iter()
        .flat_map(|it| ReplicationState::of(&it.extensions).deliveries);
    deliveries.any(|it| it.version_id.as_deref() == Some(site))
        || state
            .origin()
            .is_some_and(|it| it.sites.contains(&site_id(site)))
}

/// Describes each of these versions, if it is an object.
pub(crate) async fn describe_heads<T: Send>(
    objects: &Objects,
    bucket: &Bucket,
    names: &[(ObjectKey, String)],
    describe: impl Fn(&ObjectHead) -> T + Send + Sync,
) -> Result<Vec<Option<T>>, OperationError> {
    let mut reads = Vec::new();
    for (key, id) in names {
        let (object, id) = (objects.object(&System, bucket, key), VersionId::parse(id)?);
        reads.push(async move { object.find_if_present(&id, false).await }.boxed());
    }
    let found = run_all(reads).await.into_iter();
    let described = found.map(|it| Ok(it?.map(|it| describe(&it.head))));
    described.collect()
}

/// Describes versions to the site with this incarnation.
#[boxed]
pub(crate) async fn inspect(
    objects: &Objects,
    bucket: &Bucket,
    site: &str,
    names: &[(ObjectKey, String)],
) -> Result<Vec<Option<CopyFacts>>, OperationError> {
    let reads = names.iter().map(|(key, id)| {
        async move {
            let (object, id) = (objects.object(&System, bucket, key), VersionId::parse(id)?);
            let Some(found) = object.find_if_present(&id, false).await? else {
                return Ok::<_, OperationError>(None);
            };
            let read =
                objects
                    .coordinator()
                    .read_version(bucket.reference, key, found.head.version);
            Ok(read.await?.map(|state| CopyFacts {
                was_exchanged: was_exchanged(&state, site),
                encryption: object_encryption(&found.head),
            }))
        }
        .boxed()
    });
    let reads = reads.collect();
    run_all(reads).await.into_iter().collect()
}
