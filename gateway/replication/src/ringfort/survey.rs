//! What a Ringfort that merges tells a sender about a key.

use crate::ReplicationError;
use crate::link::Link;
use crate::protocol::message::{Message, VERSIONS_MAX, VersionEntry, refuse};
use ringfort_catalog::Catalog;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{Clocks, incarnation, site_id};
use ringfort_objects::{ObjectHandle, Objects};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Era;
use ringfort_types::merge::{Merges, Origin, SiteId};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// For how many versions a request may ask. Each costs a read.
const ORIGINS_MAX: usize = 256;

/// A key at the receiver.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeySurvey {
    pub(crate) site: SiteId,
    now_ms: u64,
    /// Whether the receiver replicates the key too.
    pub(crate) is_two_way: bool,
    /// Whether its cluster has ever been recovered.
    pub(crate) was_recovered: bool,
    /// Read before the versions, so that an insertion which they lack fails the next one.
    pub(crate) merges: Merges,
    /// The newest versions, oldest first.
    pub(crate) versions: Vec<VersionEntry>,
}

#[cfg(test)]
ringfort_pins::pin!("replication-survey", types: [KeySurvey]);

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

impl Link {
    /// Asks for a key with so many of its newest versions.
    pub(crate) async fn survey_key(
        &self,
        key: &str,
        limit: usize,
    ) -> Result<(KeySurvey, Clocks), ReplicationError> {
        let asked_ms = self.now_ms();
        let survey: KeySurvey = self.call(key, Message::Survey(limit), None).await?;
        let clocks = Clocks::measure((asked_ms, self.now_ms()), survey.now_ms);
        Ok((survey, clocks))
    }

    /// The origins of the newest of these versions at the destination. An object that was written there has none.
    pub(crate) async fn origins(
        &self,
        key: &str,
        versions: &[VersionEntry],
    ) -> Result<BTreeMap<Ballot, Origin>, ReplicationError> {
        let asked = versions
            .iter()
            .rev()
            .filter(|it| it.is_replica || it.object.is_none());
        let asked: Vec<_> = asked.take(ORIGINS_MAX).map(|it| it.position).collect();
        if asked.is_empty() {
            return Ok(BTreeMap::new());
        }
        let origins: Vec<(Ballot, Origin)> = self.call(key, Message::Origins(asked), None).await?;
        Ok(origins.into_iter().collect())
    }
}
