//! Changes a key here: its versions, their tags, and in the end their locks.
//!
//! A history grows only at its newest end, and has each id once. So a version that arrives late makes the newer ones move. Each is
//! first copied here to a *spare*, which holds its contents while its id is absent. Moving needs nothing from the source.

use crate::attributes::{self, NULL_ID};
use crate::error::WorkError;
use crate::key::{KeyTask, amount, summary};
use crate::losses::{is_outdated_marker, losses};
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use metrics::counter;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::history::{ForeignVersion, HistoryEntry, HistoryHandle};
use ringfort_remote::ListedVersion;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::names::VersionId;
use ringfort_types::lost::PLACEHOLDER_ETAG;
use ringfort_types::{labels, locks};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::Ordering;

/// The tags of a long history are compared so many at once.
const VERSIONS_AT_ONCE: usize = 8;
/// A spare's id is this, followed by the id of its version.
const SPARE_PREFIX: &str = "ringfort-spare-";

/// The id that the source has for a version here.
pub(crate) fn original_id(id: &str) -> &str {
    id.strip_prefix(SPARE_PREFIX).unwrap_or(id)
}

/// The generation that a null version here was copied from: before its bucket at Google got versioning, or by release 0.4.0.
pub(crate) fn generation_of<'a>(
    here: &HistoryEntry,
    source: &'a [ListedVersion],
) -> Option<&'a str> {
    if here.id != VersionId::Null {
        return None;
    }
    let copied = source.iter().filter(|it| is_copy_of(here, it));
    copied
        .map(attributes::version_id)
        .find(|id| id.parse::<u64>().is_ok())
}

/// Changes a history, and follows which position is the newest.
struct HistoryEditor<'a> {
    task: &'a KeyTask,
    history: HistoryHandle<'a>,
    positions: BTreeSet<Ballot>,
}

/// The labels that a version must get.
struct LabelChange {
    /// `None`: they stay.
    tags: Option<labels::Tags>,
    locked_until_ms: Option<u64>,
}

impl KeyTask {
    /// Makes the history here equal to the source's, as far as the source serves it.
    pub(crate) async fn sync(&self, history: HistoryHandle<'_>) -> Result<(), WorkError> {
        let listed: HashSet<_> = self.source.iter().map(attributes::version_id).collect();
        let (mut present, mut spares, mut gone) = (HashMap::new(), HashMap::new(), Vec::new());
        for here in &self.local {
            let id = here.id.as_str();
            if listed.contains(id) {
                present.insert(id, here);
            } else if listed.contains(original_id(id)) {
                spares.insert(original_id(id), here);
            } else if let Some(generation) = generation_of(here, &self.source) {
                spares.insert(generation, here);
            } else {
                gone.push(here);
            }
        }
        if !self.may_lose_versions() {
            // While deletions wait for consent, the key still gets its new versions, unless one would replace what must stay.
            let budget = &self.walk.budget;
            let lost = losses(&self.source, &self.local, budget.continuity);
            gone.retain(|it| !is_outdated_marker(it, &self.source));
            if budget.refusal.is_none() || lost.len() > gone.len() {
                return Ok(());
            }
            gone.clear();
        }
        // A placeholder has an id of its own, so the only good copy would count as deleted.
        if !gone.is_empty() && self.source.iter().any(|it| it.etag == PLACEHOLDER_ETAG) {
            let why = "the source has lost the metadata of a version: save the copy here, then delete the lost version there";
            let refused = Err(WorkError::Rejected(why.to_owned()));
            return self.settle::<()>(None, refused).map(drop);
        }
        for here in &gone {
            let id = original_id(here.id.as_str());
            if self
                .settle(Some(id), self.confirm_deleted(id).await)?
                .is_none()
            {
                return Ok(());
            }
        }
        let mut editor = HistoryEditor {
            task: self,
            history,
            positions: self.local.iter().map(|it| it.position).collect(),
        };
        for here in gone {
            let removed = editor.remove(here.position).await;
            if self.settle(Some(here.id.as_str()), removed)?.is_none() {
                return Ok(());
            }
            self.walk.pass.progress.lock().job.pass.deleted += 1;
        }
        let (mut last, mut known) = (None, Vec::new());
        for version in &self.source {
            let id = attributes::version_id(version);
            let (here, spare) = (present.get(id).copied(), spares.get(id).copied());
            let placed = editor.place(version, (here, spare), last).await;
            if let Some(position) = self.settle(version.version_id.as_deref(), placed)? {
                last = Some(position);
                if here
                    .into_iter()
                    .chain(spare)
                    .any(|it| is_copy_of(it, version))
                {
                    known.push((version, position));
                }
            }
        }
        self.sync_labels(history, &known).await
    }

    fn may_lose_versions(&self) -> bool {
        let budget = &self.walk.budget;
        let lost = losses(&self.source, &self.local, budget.continuity).len() as u64;
        if self.walk.pass.worker.catalog.coordinator().awaits_release() {
            budget.withdraw();
        }
        let more = lost.saturating_sub(self.losses_allowed.load(Ordering::Relaxed));
        let is_allowed = budget.take(more);
        if is_allowed {
            self.losses_allowed.fetch_add(more, Ordering::Relaxed);
        }
        is_allowed
    }

    async fn sync_labels(
        &self,
        history: HistoryHandle<'_>,
        versions: &[(&ListedVersion, Ballot)],
    ) -> Result<(), WorkError> {
        for batch in versions.chunks(VERSIONS_AT_ONCE) {
            let reads: Vec<_> = batch
                .iter()
                .map(|(version, position)| self.changed_labels(history, version, *position).boxed())
                .collect();
            let changes = try_join_all(reads).await?;
            // One write at a time: the versions of a key share its register.
            for (index, change) in changes.into_iter().enumerate() {
                let Some(change) = change else { continue };
                history
                    .relabel(batch[index].1, |it| {
                        if let Some(tags) = &change.tags {
                            labels::set_tags(it, tags);
                        }
                        if let Some(until_ms) = change.locked_until_ms {
                            attributes::note_source_lock(it, until_ms);
                        }
                    })
                    .await?;
                self.walk.pass.progress.lock().job.pass.relabelled +=
                    u64::from(change.tags.is_some());
            }
        }
        Ok(())
    }

    async fn changed_labels(
        &self,
        history: HistoryHandle<'_>,
        version: &ListedVersion,
        position: Ballot,
    ) -> Result<Option<LabelChange>, WorkError> {
        if version.is_delete_marker {
            return Ok(None);
        }
        let head = history.head(position).await?.ok_or(WorkError::Superseded)?;
        self.note_lost_parts(version, head.part_count);
        let tags = self.settle(version.version_id.as_deref(), self.tags(version).await)?;
        // Only MinIO lists locks. Elsewhere, following them would cost a request per version.
        let headers = version.details.as_ref().map(attributes::listed_headers);
        let change = LabelChange {
            tags: tags.filter(|tags| *tags != labels::tags(&head.extensions)),
            locked_until_ms: headers
                .map(attributes::source_lock_ms)
                .filter(|it| *it != attributes::locked_until_ms(&head.extensions)),
        };
        Ok((change.tags.is_some() || change.locked_until_ms.is_some()).then_some(change))
    }

    pub(crate) async fn apply_locks(&self, history: HistoryHandle<'_>) -> Result<(), WorkError> {
        let listed: HashMap<_, _> = self
            .source
            .iter()
            .map(|it| (attributes::summary(it), it))
            .collect();
        for version in &self.local {
            if version.object.is_none() {
                continue;
            }
            let locking = async {
                let unlisted = || {
                    WorkError::Inconsistent(
                        "the source no longer lists it, so its lock is unknown".to_owned(),
                    )
                };
                let headers = self
                    .headers(listed.get(&summary(version)).ok_or_else(unlisted)?)
                    .await?;
                let lock = attributes::lock(headers)?;
                set_lock(history, version.position, lock).await
            };
            self.settle(Some(version.id.as_str()), locking.await)?;
        }
        Ok(())
    }
}

impl HistoryEditor<'_> {
    /// Gives a version a position above `last`, and returns it. `here` and `spare` have its id, but perhaps other contents.
    async fn place(
        &mut self,
        version: &ListedVersion,
        (here, mut spare): (Option<&HistoryEntry>, Option<&HistoryEntry>),
        last: Option<Ballot>,
    ) -> Result<Ballot, WorkError> {
        let id = attributes::version_id(version);
        let copy = here.filter(|it| is_copy_of(it, version));
        let mut spare_position = spare.map(|it| it.position);
        spare = spare.filter(|it| is_copy_of(it, version));
        let position = match (copy, here) {
            (Some(copy), _) if Some(copy.position) > last => copy.position,
            (_, None) => self.append(version, id, spare.map(|it| &it.id)).await?,
            // Its successor replaces a null version in one step, so an overwritten object is never missing.
            (_, Some(here)) if id == NULL_ID => {
                let appended = self.append(version, id, copy.map(|it| &it.id)).await;
                let position = appended.map_err(keeps_earlier_contents)?;
                self.positions.remove(&here.position);
                position
            }
            (_, Some(here)) => {
                let spare_id = VersionId::Id(format!("{SPARE_PREFIX}{id}"));
                if spare.is_none() && !version.is_delete_marker {
                    if let Some(stale) = spare_position {
                        self.remove(stale).await?;
                    }
                    let staged = self
                        .append(version, spare_id.as_str(), copy.map(|it| &it.id))
                        .await;
                    spare_position = Some(staged.map_err(keeps_earlier_contents)?);
                }
                self.remove(here.position).await?;
                self.append(version, id, Some(&spare_id)).await?
            }
        };
        if let Some(spare) = spare_position {
            self.remove(spare).await?;
        }
        Ok(position)
    }

    /// Appends a version under this id. An object's contents come from the version `local` here, or else from the source.
    async fn append(
        &mut self,
        listed: &ListedVersion,
        id: &str,
        local: Option<&VersionId>,
    ) -> Result<Ballot, WorkError> {
        let version = ForeignVersion {
            id: VersionId::parse(id).map_err(OperationError::from)?,
            modified_ms: listed.modified_ms,
            after: self.positions.last().copied(),
            merge: None,
        };
        let position = if let Some(local) = local.filter(|_| !listed.is_delete_marker) {
            self.history.append_copy(local, &version).await?
        } else {
            let position = self.task.copy(self.history, listed, &version).await?;
            self.task.walk.pass.progress.lock().job.pass.copied += amount(listed);
            counter!(crate::metrics::COPIED).increment(1);
            position
        };
        self.positions.insert(position);
        Ok(position)
    }

    async fn remove(&mut self, position: Ballot) -> Result<(), WorkError> {
        let bucket = self.task.walk.local.as_ref();
        if bucket.is_some_and(|it| it.lock.is_some()) {
            // A `finish` that has not opened the buckets may have locked it.
            set_lock(self.history, position, Lock::default()).await?;
        }
        self.history.remove(position).await?;
        self.positions.remove(&position);
        Ok(())
    }
}

/// Whether a version or a spare here has the date and the contents that the source lists.
fn is_copy_of(here: &HistoryEntry, version: &ListedVersion) -> bool {
    here.modified_ms == version.modified_ms
        && summary(here).has_contents_of(&attributes::summary(version))
}

/// Clients would take the earlier contents for the new, so this is no mere omission.
fn keeps_earlier_contents(error: WorkError) -> WorkError {
    match error {
        WorkError::Unsupported(why) => WorkError::Rejected(format!(
            "the source has overwritten it, and {why}. Its earlier contents stay here: delete it at the source, or keep them with \
             `finish --force`"
        )),
        error => error,
    }
}

async fn set_lock(
    history: HistoryHandle<'_>,
    position: Ballot,
    lock: Lock,
) -> Result<(), WorkError> {
    // A read is much cheaper than a proposal that changes nothing.
    if lock == Lock::default()
        && history
            .head(position)
            .await?
            .is_none_or(|it| locks::lock(&it.extensions) == lock)
    {
        return Ok(());
    }
    Ok(history
        .relabel(position, |it| {
            locks::set_lock(it, &lock);
            attributes::note_source_lock(it, 0);
        })
        .await?)
}
