//! Finds a follower's *kept copies*: the versions that the leader has had, and no longer has.

use crate::check::compare::to_entry;
use crate::link::key::KeyTask;
use crate::receive::survey::was_exchanged;
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator};
use futures_util::FutureExt as _;
use ringfort_admin_api::failover::UnsentKind;
use ringfort_catalog::Bucket;
use ringfort_objects::history::{HistoryEntry, KeyHistory};
use ringfort_remote::{ListedVersion, RemoteError};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The positions of the versions that a later listing of the leader lacks. Its null version may have an id here.
pub(crate) fn absent(versions: &[HistoryEntry], listed: &[ListedVersion]) -> BTreeSet<Ballot> {
    let there: BTreeMap<_, _> = listed.iter().map(|it| (to_entry(it).id, it)).collect();
    let null = there
        .get("null")
        .map(|it| (it.modified_ms / 1_000, Some(&it.etag)));
    let absent = versions.iter().filter(|it| {
        let etag = it.object.as_ref().map(|it| &it.etag);
        !there.contains_key(it.id.as_str()) && null != Some((it.modified_ms / 1_000, etag))
    });
    absent.map(|it| it.position).collect()
}

impl Replicator {
    /// Asks the leader which versions of these keys it lacks. A follower's lifecycle rules may remove no others.
    #[boxed]
    pub async fn absent_at_leader(
        &self,
        bucket: &Bucket,
        keys: BTreeSet<ObjectKey>,
    ) -> Result<BTreeMap<ObjectKey, BTreeSet<Ballot>>, ReplicationError> {
        let link = &self.link_to_primary(&Arc::new(bucket.clone())).await?;
        let questions = keys.into_iter().map(|key| {
            async move {
                let here = self.objects.history(bucket, &key).versions().await?;
                let mut listing =
                    link.store()
                        .list_histories(&link.destination.bucket, key.as_str(), None);
                let page = listing.next_page().await?.unwrap_or_default();
                let there = page.into_iter().find(|it| it.key == key.as_str());
                let there = there.map(|it| it.versions).unwrap_or_default();
                Ok::<_, ReplicationError>((key, absent(&here, &there)))
            }
            .boxed()
        });
        let questions = questions.collect();
        let answers = run_all(questions).await;
        link.check_intact().await?;
        answers.into_iter().collect()
    }
}

impl KeyTask<'_> {
    /// Oldest first.
    pub(crate) async fn kept_copies<'h>(
        &self,
        history: &'h KeyHistory,
        absent: &BTreeSet<Ballot>,
    ) -> Result<Vec<(&'h HistoryEntry, UnsentKind)>, ReplicationError> {
        let (leader, mut kept) = (self.link.incarnation().unwrap_or_default(), Vec::new());
        for version in history.versions.iter().rev() {
            if !absent.contains(&version.position) {
                continue;
            }
            if version.object.is_some() {
                let state = self.version_state(version.position).await?;
                kept.extend(was_exchanged(&state, leader).then_some((version, UnsentKind::Object)));
            } else if !kept.is_empty() || self.has_exchanged_marker(version).await? {
                kept.push((version, UnsentKind::DeleteMarker));
            }
        }
        kept.reverse();
        Ok(kept)
    }

    /// A marker does not record its arrival, but the leader remembers that a client has taken it back.
    async fn has_exchanged_marker(&self, marker: &HistoryEntry) -> Result<bool, ReplicationError> {
        if marker.has_original_id || marker.id == VersionId::Null {
            return Ok(true);
        }
        match self.link.survey_key(self.key(), 1).await {
            // An earlier release answers only while it follows.
            Err(ReplicationError::Remote(RemoteError::Refused { status: 409, .. })) => Ok(false),
            survey => Ok(survey?.0.merges.has_withdrawn(marker.id.as_str())),
        }
    }
}
