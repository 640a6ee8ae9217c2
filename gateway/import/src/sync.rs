//! Changes a key here: its versions, their tags, and in the end their locks.

use crate::attributes::{self, NULL_ID};
use crate::diff::HistoryDiff;
use crate::error::WorkError;
use crate::key::{KeyTask, amount, summary};
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use metrics::counter;
use ringfort_admin::import::ImportSeverity;
use ringfort_objects::history::{HistoryEntry, HistoryHandle};
use ringfort_remote::ListedVersion;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::Lock;
use ringfort_types::{labels, locks};
use std::collections::HashMap;

/// The tags of a long history are compared so many at once.
const VERSIONS_AT_ONCE: usize = 8;

impl KeyTask {
    /// Makes the history here equal to the source's.
    pub(crate) async fn sync(&self, history: HistoryHandle<'_>) -> Result<(), WorkError> {
        let mut wanted: Vec<_> = self.source.iter().collect();
        let mut diff = self.diff(&wanted);
        if diff
            .displaced
            .iter()
            .any(|index| self.target[*index].id.as_str() != NULL_ID)
        {
            // A version that cannot be copied must not displace the newer ones in every pass.
            wanted = self.copyable().await?;
            let narrowed = self.diff(&wanted);
            diff.displaced = [narrowed.displaced, narrowed.deleted].concat();
            diff.displaced
                .retain(|index| diff.deleted.binary_search(index).is_err());
            diff.kept = narrowed.kept;
        }
        for index in &diff.deleted {
            let id = self.target[*index].id.as_str();
            if self
                .settle(Some(id), self.confirm_deleted(id).await)?
                .is_none()
            {
                return Ok(());
            }
        }
        // The null version stays until its successor replaces it, so an overwritten object is never missing.
        let (null, displaced): (Vec<usize>, Vec<usize>) = diff
            .displaced
            .iter()
            .partition(|index| self.target[**index].id.as_str() == NULL_ID);
        for index in diff.deleted.iter().chain(&displaced) {
            if !self.remove(history, &self.target[*index]).await? {
                return Ok(());
            }
        }
        self.walk.pass.progress.lock().job.pass.deleted += diff.deleted.len() as u64;
        let (present, missing) = wanted.split_at(diff.kept.len());
        self.sync_tags(history, present, &diff.kept).await?;
        let newest = diff
            .kept
            .last()
            .max(null.first())
            .map(|index| self.target[*index].position);
        let has_new_null = self.append(history, missing, newest).await?;
        if let Some(index) = null.first().filter(|_| !has_new_null && !self.has_failed()) {
            // Its successor was skipped. Clients must not take the old contents for the new.
            self.remove(history, &self.target[*index]).await?;
        }
        Ok(())
    }

    /// Returns whether a null version was among those that it could copy.
    async fn append(
        &self,
        history: HistoryHandle<'_>,
        versions: &[&ListedVersion],
        mut newest: Option<Ballot>,
    ) -> Result<bool, WorkError> {
        let mut has_null = false;
        for version in versions {
            let copied = self.copy(history, version, newest).boxed().await;
            if let Some(position) = self.settle(version.version_id.as_deref(), copied)? {
                newest = Some(position);
                has_null |= attributes::version_id(version) == NULL_ID;
                self.walk.pass.progress.lock().job.pass.copied += amount(version);
                counter!(crate::metrics::COPIED).increment(1);
            }
        }
        Ok(has_null)
    }

    /// Returns whether the version is gone.
    async fn remove(
        &self,
        history: HistoryHandle<'_>,
        version: &HistoryEntry,
    ) -> Result<bool, WorkError> {
        let removal = async {
            if version.object.is_some()
                && self
                    .walk
                    .target
                    .as_ref()
                    .is_some_and(|it| it.lock.is_some())
            {
                // A `finish` that has not opened the buckets may have locked it.
                set_lock(history, version.position, Lock::default()).await?;
            }
            Ok(history.remove(version.position).boxed().await?)
        };
        Ok(self
            .settle(Some(version.id.as_str()), removal.await)?
            .is_some())
    }

    async fn sync_tags(
        &self,
        history: HistoryHandle<'_>,
        versions: &[&ListedVersion],
        indices: &[usize],
    ) -> Result<(), WorkError> {
        for (versions, indices) in versions
            .chunks(VERSIONS_AT_ONCE)
            .zip(indices.chunks(VERSIONS_AT_ONCE))
        {
            let reads: Vec<_> = versions
                .iter()
                .zip(indices)
                .map(|(version, index)| {
                    self.changed_tags(history, version, self.target[*index].position)
                        .boxed()
                })
                .collect();
            // One write at a time: the versions of a key share its register.
            for (tags, index) in try_join_all(reads).await?.into_iter().zip(indices) {
                if let Some(tags) = tags {
                    history
                        .relabel(self.target[*index].position, |it| {
                            labels::set_tags(it, &tags)
                        })
                        .boxed()
                        .await?;
                    self.walk.pass.progress.lock().job.pass.relabelled += 1;
                }
            }
        }
        Ok(())
    }

    async fn changed_tags(
        &self,
        history: HistoryHandle<'_>,
        version: &ListedVersion,
        position: Ballot,
    ) -> Result<Option<labels::Tags>, WorkError> {
        if version.is_delete_marker {
            return Ok(None);
        }
        let head = history
            .head(position)
            .boxed()
            .await?
            .ok_or(WorkError::Superseded)?;
        self.note_lost_parts(version, head.part_count);
        let tags = self.settle(version.version_id.as_deref(), self.tags(version).await)?;
        Ok(tags.filter(|tags| *tags != labels::tags(&head.extensions)))
    }

    pub(crate) async fn apply_locks(&self, history: HistoryHandle<'_>) -> Result<(), WorkError> {
        let listed: HashMap<_, _> = self
            .source
            .iter()
            .map(|it| (attributes::summary(it), it))
            .collect();
        for version in &self.target {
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

    fn diff(&self, wanted: &[&ListedVersion]) -> HistoryDiff {
        let source: Vec<_> = wanted.iter().map(|it| attributes::summary(it)).collect();
        HistoryDiff::new(
            &source,
            &self.target.iter().map(summary).collect::<Vec<_>>(),
        )
    }

    fn has_failed(&self) -> bool {
        self.outcome
            .lock()
            .items
            .iter()
            .any(|it| it.severity == ImportSeverity::Failed)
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
            .boxed()
            .await?
            .is_none_or(|it| locks::lock(&it.extensions) == lock)
    {
        return Ok(());
    }
    Ok(history
        .relabel(position, |it| locks::set_lock(it, &lock))
        .boxed()
        .await?)
}
