//! Reads what a sender asks about a key.

use crate::protocol::message::{VERSIONS_MAX, VersionEntry};
use crate::protocol::survey::{KeySurvey, ORIGINS_MAX};
use crate::receive::request::refuse;
use ringfort_catalog::Catalog;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{incarnation, site_id};
use ringfort_objects::{ObjectHandle, Objects};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Era;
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
