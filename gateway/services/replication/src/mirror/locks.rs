//! Lists the locks of a follower that differ from the leader's, and replaces them at its operator's command.

use super::kept::absent;
use crate::ReplicationError;
use crate::check::compare::{summary, to_entry};
use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::reason::SyncReason;
use crate::protocol::message::{Message, VersionEntry};
use crate::protocol::survey::ORIGINS_MAX;
use crate::receive::survey::describe_heads;
use ringfort_admin_api::failover::{UnsentChange, UnsentKind, UnsentPage, UnsentRequest};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{HistoryEntry, LabelMerge, LeaderLabels};
use ringfort_objects::{Objects, System};
use ringfort_ring::register::lock::Lock;
use ringfort_s3::object_lock::mode_name;
use ringfort_s3::time::iso8601;
use ringfort_types::extensions::encode;
use ringfort_types::id::ObjectKey;
use ringfort_types::lost::PLACEHOLDER_ETAG;
use ringfort_types::manifest::{Extensions, ObjectHead};
use ringfort_wire::task::boxed;
use std::collections::HashSet;

const NEEDS_PAIR: &str = "only paired sites compare locks";
const NOT_PREVIEWED: &str = "This lock has changed since it was listed: repeat the command.";
const COMPLIANCE: &str = "Nobody can weaken a compliance retention. Wait until it ends, set the same one at the leader, or switch with --force.";

type Labels = Vec<Option<LeaderLabels>>;

/// A version at the follower that the leader has, or has erased.
struct Candidate<'a> {
    key: &'a ObjectKey,
    version: &'a HistoryEntry,
    is_erased: bool,
}

impl Link {
    /// Compares the locks of the next keys, and takes the leader's if the request says so.
    #[boxed]
    pub(crate) async fn differing_locks(
        &self,
        request: &UnsentRequest,
    ) -> Result<UnsentPage, ReplicationError> {
        let mut page = UnsentPage::default();
        if self.bucket.lock.is_none() {
            return Ok(page);
        }
        if !self.is_pair() {
            return Err(ReplicationError::invalid(NEEDS_PAIR));
        }
        let paired = self.pair(request.after.as_deref()).await?;
        self.check_intact().await?;
        let wants_erased = request.erased || self.remote.definition.allows_version_deletes;

        let mut candidates = Vec::new();
        for (history, listed) in &paired.keys {
            let key = &history.key;
            let mut absent = absent(&history.versions, listed);
            // A placeholder may stand for any version, so it proves no erasure.
            if !wants_erased || listed.iter().any(|it| it.etag == PLACEHOLDER_ETAG) {
                absent.clear();
            }
            let work = KeyWork::new(key.clone(), SyncReason::Check);
            let task = KeyTask::new(self, &work);
            let kept = task.kept_copies(history, &absent).await?;
            let there: Vec<_> = listed.iter().map(to_entry).collect();
            let present: HashSet<_> = there.iter().map(summary).collect();
            for version in &history.versions {
                // A version whose arrival was never recorded may be an unsent write, so the operator must name it.
                let is_erased = kept.iter().any(|it| it.0.position == version.position)
                    || (request.version_id.is_some() && absent.contains(&version.position));
                let is_named = request.key.iter().all(|it| it == key.as_str())
                    && request
                        .version_id
                        .iter()
                        .all(|it| it == version.id.as_str());
                let entry = VersionEntry::from(version);
                if is_named && (is_erased || present.contains(&summary(&entry))) {
                    candidates.push(Candidate {
                        key,
                        version,
                        is_erased,
                    });
                }
            }
        }

        for chunk in candidates.chunks(ORIGINS_MAX) {
            let name = |it: &Candidate<'_>| (it.key.clone(), it.version.id.as_str().to_owned());
            let names = Vec::from_iter(chunk.iter().map(name));
            // This site is read first. A change that arrives later then stops `accept_labels`, instead of being undone.
            let here = read_labels(&self.objects, &self.bucket, &names).await?;
            let there: Labels = self.call("test", Message::ReadLabels(names), None).await?;
            for ((candidate, here), there) in chunk.iter().zip(here).zip(there) {
                if let Some(here) = here {
                    let change = self.compare_lock(request, candidate, &here, there);
                    page.changes.extend(change.await?);
                }
            }
        }
        page.next.clone_from(&paired.next);
        Ok(page)
    }

    /// Whether a compliance retention at the follower forbids what the leader has left to send for a key.
    #[boxed]
    pub(crate) async fn meets_compliance(&self, work: &KeyWork) -> Result<bool, ReplicationError> {
        let history = self.objects.history(&self.bucket, &work.key);
        let versions = history.newest_versions(ORIGINS_MAX).await?;
        let present = versions.iter().map(|it| it.id.as_str().to_owned());
        let ids = work.removed.keys().cloned().chain(present);
        let names = Vec::from_iter(ids.take(ORIGINS_MAX).map(|id| (work.key.clone(), id)));
        let here = read_labels(&self.objects, &self.bucket, &names).await?;
        let there: Labels = self.call("test", Message::ReadLabels(names), None).await?;
        let lock =
            |it: Option<LeaderLabels>| it.map_or(Lock::default(), |it| it.merge.labels.lock());
        let mut locks = here.into_iter().map(lock).zip(there.into_iter().map(lock));
        Ok(locks.any(|(sent, held)| held.change(sent.retention, self.now_ms(), true).is_err()))
    }

    /// The ids of a key's erased versions that the follower has, without a record of their arrival here. It takes them for unsent
    /// writes, so it unlocks each only by its id. Any key can have a null version, so that id names none.
    #[boxed]
    pub(crate) async fn unrecorded_erasures(
        &self,
        work: &KeyWork,
    ) -> Result<Vec<String>, ReplicationError> {
        let ids = work.removed.keys().filter(|it| *it != "null");
        let names = Vec::from_iter(ids.map(|id| (work.key.clone(), id.clone())));
        let copies = self.inspect(&names).await?.into_iter().zip(names);
        let unrecorded = copies.filter(|it| it.0.as_ref().is_some_and(|it| !it.was_exchanged));
        Ok(unrecorded.map(|(_, (_, id))| id).collect())
    }

    async fn compare_lock(
        &self,
        request: &UnsentRequest,
        candidate: &Candidate<'_>,
        here: &LeaderLabels,
        there: Option<LeaderLabels>,
    ) -> Result<Option<UnsentChange>, OperationError> {
        let Candidate { key, version, .. } = candidate;
        let seen = &here.merge.labels;
        let held = seen.lock();
        let (words, leader) = match there {
            Some(it) if it.merge.labels.lock() != held => (describe(it.merge.labels.lock()), it),
            None if candidate.is_erased && held.removal(self.now_ms()).is_err() => {
                let unlocked = LabelMerge::of(&Extensions::new());
                ("erased".to_owned(), LeaderLabels::new(unlocked, false))
            }
            _ => return Ok(None),
        };
        let locks = format!("here {}; at the leader {words}", describe(held));
        let named = encode(&(key, version.position, &locks));
        let receipt = blake3::hash(&named).to_hex()[..32].to_owned();

        let object = self.objects.object(&System, &self.bucket, key);
        let retention = leader.merge.labels.retention;
        let error = if held.change(retention, self.now_ms(), true).is_err() {
            Some(COMPLIANCE.to_owned())
        } else if !request.discard {
            None
        } else if request.saved.iter().any(|it| !it.contains(&receipt)) {
            Some(NOT_PREVIEWED.to_owned())
        } else {
            match object
                .accept_labels(&version.id, seen, &leader, false)
                .await
            {
                Err(OperationError::Refused(error)) => Some(error.message.into_owned()),
                accepted => accepted.map(|_| None)?,
            }
        };
        Ok(Some(UnsentChange {
            key: key.as_str().to_owned(),
            version_id: version.id.as_str().to_owned(),
            kind: UnsentKind::Labels,
            modified_ms: version.modified_ms,
            size: 0,
            receipt,
            locks: Some(locks),
            error,
        }))
    }
}

/// Reads the labels of each version that is an object.
#[boxed]
pub(crate) async fn read_labels(
    objects: &Objects,
    bucket: &Bucket,
    names: &[(ObjectKey, String)],
) -> Result<Labels, OperationError> {
    let labels = |head: &ObjectHead| LeaderLabels::new(LabelMerge::of(&head.extensions), false);
    describe_heads(objects, bucket, names, labels).await
}

fn describe(lock: Lock) -> String {
    let hold = match lock.legal_hold {
        Some(true) => " and a legal hold",
        Some(false) => " and a released hold",
        None => "",
    };
    match lock.retention {
        Some(it) => format!(
            "{} until {}{hold}",
            mode_name(it.mode),
            iso8601(it.until_ms)
        ),
        None => format!("no retention{hold}"),
    }
}
