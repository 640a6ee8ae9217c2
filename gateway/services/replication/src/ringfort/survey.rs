//! Asks another Ringfort about a key.

use crate::ReplicationError;
use crate::link::Link;
use crate::protocol::message::{Message, VersionEntry};
use crate::protocol::survey::{KeySurvey, ORIGINS_MAX};
use ringfort_objects::history::Clocks;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_types::merge::Origin;
use std::collections::BTreeMap;

impl Link {
    /// Asks for a key with so many of its newest versions.
    pub(crate) async fn survey_key(
        &self,
        key: &str,
        limit: usize,
    ) -> Result<(KeySurvey, Clocks), ReplicationError> {
        let asked_ms = self.now_ms();
        let survey: KeySurvey = self.call(key, Message::Survey(limit), None).await?;
        let clocks = Clocks::measure(asked_ms, self.now_ms(), survey.now_ms);
        Ok((survey, clocks))
    }

    /// The origins of the newest of these versions at the destination. An object that was written there has none.
    /// A null version has no id that could mark it as a replica, so only its origin tells.
    pub(crate) async fn origins(
        &self,
        key: &str,
        versions: &[VersionEntry],
    ) -> Result<BTreeMap<Ballot, Origin>, ReplicationError> {
        let asked = versions
            .iter()
            .rev()
            .filter(|it| it.is_replica || it.object.is_none() || it.id == VersionId::Null.as_str());
        let asked: Vec<_> = asked.take(ORIGINS_MAX).map(|it| it.position).collect();
        if asked.is_empty() {
            return Ok(BTreeMap::new());
        }
        let origins: Vec<(Ballot, Origin)> = self.call(key, Message::Origins(asked), None).await?;
        Ok(origins.into_iter().collect())
    }
}
