//! Finds the keys that read differently at the follower, and says why. Changes nothing.

use crate::check::compare::{PairedPage, summary, to_entry};
use crate::link::Link;
use crate::protocol::message::{Message, VersionEntry};
use crate::protocol::survey::CopyFacts;
use crate::ringfort::null::rename_null;
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator, incarnation};
use futures_util::FutureExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::System;
use ringfort_objects::history::{HistoryEntry, Mismatch};
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use std::collections::HashSet;

pub(crate) type Differing = Vec<(ObjectKey, Mismatch)>;

/// Whether keys with these newest versions show the same object, or none.
fn reads_alike(here: Option<&HistoryEntry>, there: Option<VersionEntry>) -> bool {
    let shown = |entry: Option<VersionEntry>| entry.filter(|it| it.object.is_some());
    let (mut here, there) = (shown(here.map(VersionEntry::from)), shown(there));
    rename_null(here.as_mut_slice(), there.as_slice());
    here.as_ref().map(summary) == there.as_ref().map(summary)
}

impl PairedPage {
    /// The keys that read differently in the two listings, perhaps only because a change was on its way.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = ObjectKey> {
        let here = self
            .keys
            .iter()
            .map(|(it, there)| (it.key.as_str(), it.versions.last(), there));
        let others = self.only_there.iter().map(|it| (it.0.as_str(), None, it.1));
        here.chain(others)
            .filter(|it| !reads_alike(it.1, it.2.last().map(to_entry)))
            .filter_map(|it| ObjectKey::parse(it.0))
    }

    /// Whether the follower lists a version that this site lacks. Counting cannot tell: each site may have kept another one.
    pub(crate) fn has_extras(&self) -> bool {
        !self.only_there.is_empty()
            || self.keys.iter().any(|(history, listed)| {
                let mut here = Vec::from_iter(history.versions.iter().map(VersionEntry::from));
                let there = Vec::from_iter(listed.iter().map(to_entry));
                rename_null(&mut here, &there);
                let ids: HashSet<_> = here.iter().map(|it| &it.id).collect();
                there.iter().any(|it| !ids.contains(&it.id))
            })
    }
}

impl Replicator {
    /// Those of these keys that differ once all their changes have arrived. `None` if the link does not catch up.
    #[boxed]
    pub(crate) async fn differing(
        &self,
        link: &Link,
        keys: &[ObjectKey],
    ) -> Result<Option<Differing>, ReplicationError> {
        let mut looks = Vec::new();
        for key in keys {
            looks.push(link.judge(key, link.newest(key).await?).boxed());
        }
        if !keys.is_empty() && !self.drain(link).await? {
            return Ok(None);
        }
        let mut differing = Vec::new();
        for (key, found) in keys.iter().zip(run_all(looks).await) {
            differing.extend(found?.map(|it| (key.clone(), it)));
        }
        Ok(Some(differing))
    }
}

impl Link {
    pub(super) async fn newest(
        &self,
        key: &ObjectKey,
    ) -> Result<Option<HistoryEntry>, OperationError> {
        let history = self.objects.history(&self.bucket, key);
        Ok(history.newest_versions(1).await?.pop())
    }

    /// Compares a key whose newest version here has been sent. If that is another by now, its own event settles the key.
    #[boxed]
    pub(super) async fn judge(
        &self,
        key: &ObjectKey,
        sent: Option<HistoryEntry>,
    ) -> Result<Option<Mismatch>, ReplicationError> {
        let top = self.survey_key(key.as_str(), 1).await?.0.versions.pop();
        let object = self.objects.object(&System, &self.bucket, key);
        let state = object.state().await?;
        let has_changed =
            state.versions().newest.map(|it| it.id) != sent.as_ref().map(|it| it.position);
        if has_changed || reads_alike(sent.as_ref(), top.clone()) {
            return Ok(None);
        }
        let Some(top) = top else {
            return Ok(Some(Mismatch::Missing));
        };
        let id = VersionId::parse(&top.id).map_err(OperationError::from)?;
        if object.has_version(&state, &id).await? {
            return Ok(Some(Mismatch::Missing));
        }
        let mut was_here = top.is_replica || id == VersionId::Null;
        if top.object.is_some() {
            let facts = self.inspect(&[(key.clone(), top.id.clone())]).await?;
            was_here = facts.iter().flatten().all(|it| it.was_exchanged);
        }
        let is_kept = was_here || state.merges().has_withdrawn(&top.id);
        Ok(Some(if is_kept {
            Mismatch::KeptCopy
        } else {
            Mismatch::Own
        }))
    }

    pub(super) async fn inspect(
        &self,
        names: &[(ObjectKey, String)],
    ) -> Result<Vec<Option<CopyFacts>>, ReplicationError> {
        let site = incarnation(self.objects.catalog(), &self.bucket);
        self.call("test", Message::Inspect(site, names.to_vec()), None)
            .await
    }
}
