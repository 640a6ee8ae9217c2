//! Finds what a site of a pair may remove, such as a follower's *kept copies*: the versions that the leader no longer has.

use crate::check::compare::to_entry;
use crate::link::Link;
use crate::link::key::{KeyTask, has_only_replica_ids};
use crate::receive::survey::was_exchanged;
use crate::state::record::{LinkName, MINUTE_MS};
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator, site_destination};
use futures_util::FutureExt as _;
use ringfort_admin_api::failover::UnsentKind;
use ringfort_admin_api::replication::LinkState;
use ringfort_catalog::Bucket;
use ringfort_catalog::skip::skip_damaged;
use ringfort_objects::history::{HistoryEntry, KeyHistory};
use ringfort_remote::{ListedVersion, RemoteError};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::lost::PLACEHOLDER_ETAG;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Removable = BTreeMap<ObjectKey, BTreeSet<Ballot>>;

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
    /// Asks the leader which versions of these keys it has erased. A follower's lifecycle rules may remove no others.
    #[boxed]
    pub async fn absent_at_leader(
        &self,
        bucket: &Bucket,
        keys: BTreeSet<ObjectKey>,
    ) -> Result<Removable, ReplicationError> {
        let link = &self.link_to_primary(&Arc::new(bucket.clone())).await?;
        let removable = self.select_versions(bucket, keys, |key, here| async move {
            Ok(link.look_up(&key, &here).await?.0)
        });
        let removable = removable.await;
        link.check_intact().await?;
        removable
    }

    /// The versions of these keys below one that has reached the follower. A leader's lifecycle rules may remove no others, because
    /// those are current again after a promotion. `None` if the bucket has no follower.
    #[boxed]
    pub async fn replaced_at_follower(
        &self,
        bucket: &Bucket,
        keys: BTreeSet<ObjectKey>,
    ) -> Result<Option<Removable>, ReplicationError> {
        let name = LinkName::new(bucket, &site_destination(bucket));
        let Some(surveyed) = self.survey(&name).await? else {
            return Ok(None);
        };
        // The margin allows for the gateways' clocks.
        let arrived_ms = surveyed.info.arrived_before_ms;
        let arrived_ms = arrived_ms.map(|it| it.saturating_sub(MINUTE_MS));
        let since_ms = bucket.role.as_ref().map(|it| it.since_ms);
        let since_ms = since_ms.filter(|_| has_only_replica_ids(bucket));
        // A version from before this term counts as arrived only if it is a replica. A version that this site wrote may be an
        // unsent change that was kept.
        let has_arrived = move |version: &HistoryEntry| {
            let at_ms = Some(version.position.time.ms());
            at_ms < arrived_ms || (version.has_original_id && at_ms < since_ms)
        };
        // The link reports a follower that does not answer. The time alone then decides.
        let link = &match surveyed.info.state {
            LinkState::Failing => None,
            _ => (self.open_link(&surveyed.bucket, &name.destination).await).ok(),
        };
        let removable = self.select_versions(bucket, keys, |key, here| async move {
            let mut all: BTreeSet<Ballot> = here.iter().map(|it| it.position).collect();
            if here.iter().any(|it| it.object.is_some()) {
                let mut arrived = here
                    .iter()
                    .rfind(|it| has_arrived(it))
                    .map(|it| it.position);
                if let Some(link) = link.as_ref().filter(|_| arrived.as_ref() != all.last()) {
                    arrived = arrived.max(link.look_up(&key, &here).await?.1);
                }
                all.retain(|it| Some(*it) < arrived);
            }
            Ok(all)
        });
        removable.await.map(Some)
    }

    /// Reads the versions of several keys at once, and lets `select` choose among each key's.
    async fn select_versions<F>(
        &self,
        bucket: &Bucket,
        keys: BTreeSet<ObjectKey>,
        select: impl Fn(ObjectKey, Vec<HistoryEntry>) -> F + Send + Sync,
    ) -> Result<Removable, ReplicationError>
    where
        F: Future<Output = Result<BTreeSet<Ballot>, ReplicationError>> + Send,
    {
        let (select, mut questions) = (&select, Vec::new());
        for key in keys {
            let question = async move {
                let here = self.objects.history(bucket, &key).versions().await?;
                select(key.clone(), here).await.map(|it| (key, it))
            };
            questions.push(question.boxed());
        }
        let answers = run_all(questions).await.into_iter();
        answers
            .filter_map(|it| skip_damaged(it).transpose())
            .collect()
    }
}

impl Link {
    /// Those of a key's versions that the other site lacks, and the newest that it has.
    async fn look_up(
        &self,
        key: &ObjectKey,
        here: &[HistoryEntry],
    ) -> Result<(BTreeSet<Ballot>, Option<Ballot>), ReplicationError> {
        let (store, key) = (self.store(), key.as_str());
        let mut listing = store.list_histories(&self.destination.bucket, key, None);
        let page = listing.next_page().await?.unwrap_or_default();
        let there = page.into_iter().find(|it| it.key == key);
        let there = there.map(|it| it.versions).unwrap_or_default();
        // A placeholder may stand for any version. It proves neither that one was erased, nor that one is safe there.
        if there.iter().any(|it| it.etag == PLACEHOLDER_ETAG) {
            return Ok((BTreeSet::new(), None));
        }
        let absent = absent(here, &there);
        let shared = here.iter().rfind(|it| !absent.contains(&it.position));
        Ok((absent, shared.map(|it| it.position)))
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
        if marker.id == VersionId::Null || self.is_replica(marker).await? {
            return Ok(true);
        }
        match self.link.survey_key(self.key(), 1).await {
            // A leader answers only while its bucket has a rule to this site.
            Err(ReplicationError::Remote(RemoteError::Refused { status: 409, .. })) => Ok(false),
            survey => Ok(survey?.0.merges.has_withdrawn(marker.id.as_str())),
        }
    }
}
