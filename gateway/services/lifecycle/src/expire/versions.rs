//! Removes the older versions of a key that have expired, and a delete marker that is its only version.
//!
//! A listing finds the candidates. The proposal that removes them reads their tags and locks again, and checks that the newer
//! versions which made them expire still exist. New versions make nothing expire later, so writers do not disturb it.

use super::{Expiry, is_due, is_removable};
use crate::record::Removed;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Edited, IfHeld, Missing, REMOVALS_MAX, VersionEdit, WriteError};
use ringfort_objects::ATTEMPTS_MAX;
use ringfort_objects::history::awaits_replication;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::Version;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::lifecycle::{NoncurrentPosition, RuleSubject, ScheduledExpiry};
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;
use ringfort_types::labels::Tags;
use ringfort_types::locks::lock;
use ringfort_types::manifest::KeyState;
use std::collections::VecDeque;
use tokio::time::{Instant, sleep};

/// Versions asked for at once.
const VERSIONS_PER_PAGE: usize = 1_000;

/// A version as it was listed.
#[derive(Clone, Copy)]
struct ScannedVersion {
    version: Version,
    /// `None` for a delete marker.
    size: Option<u64>,
    /// Since when the versions below it have been noncurrent.
    since_ms: u64,
    /// Whether it stays for a snapshot, or for the paired site.
    is_held: bool,
}

/// A position in the walk from a key's newest version to its oldest.
#[derive(Clone)]
struct ScanPosition {
    newest: ScannedVersion,
    behind: NoncurrentPosition,
    /// The nearest noncurrent versions above that stay: as many as any rule counts, and at least one.
    kept: VecDeque<Ballot>,
    kept_max: usize,
}

impl ScanPosition {
    fn pass(&mut self, listed: &ScannedVersion, stays: bool) {
        self.behind = self.behind.next(listed.since_ms, stays);
        if stays {
            self.kept.push_front(listed.version.id);
            self.kept.truncate(self.kept_max);
        }
    }

    /// Whether the versions below have been noncurrent ever since the listing, and still have enough newer ones.
    fn is_valid(&self, edit: &mut VersionEdit<'_>) -> Result<bool, Missing> {
        for id in &self.kept {
            if edit.is_newest(*id) || edit.version(*id)?.is_none() {
                return Ok(false);
            }
        }
        // A null version inherits this time from the one that it overwrites.
        let replaced_ms = edit.state().predecessor().map(|it| it.replaced_ms);
        Ok(!self.kept.is_empty()
            || (self.newest.version.is_null && replaced_ms == Some(self.newest.since_ms))
            || edit.version(self.newest.version.id)?.is_some())
    }
}

/// What a proposal did with the first versions of a batch.
struct BatchProgress<'a> {
    examined: usize,
    position: ScanPosition,
    expired: Vec<(ScannedVersion, VersionId, ScheduledExpiry<'a>)>,
}

impl Expiry<'_> {
    /// Removes a key's expired older versions, and a delete marker that is its only version.
    pub(crate) async fn expire_versions(&self, key: &ObjectKey) -> Result<Removed, OperationError> {
        let mut removed = Removed::default();
        let mut attempts = 0;
        while attempts < ATTEMPTS_MAX {
            let before = removed.older_versions;
            if self.walk_versions(key, &mut removed).await? {
                return Ok(removed);
            }
            attempts = if removed.older_versions == before {
                attempts + 1
            } else {
                0
            };
        }
        Err(WriteError::Conflict.into())
    }

    /// Returns `false` if it has to start over, because somebody removed a version that it relied on.
    async fn walk_versions(
        &self,
        key: &ObjectKey,
        removed: &mut Removed,
    ) -> Result<bool, OperationError> {
        let state = self.object(key).state().await?;
        let Some(newest) = state.versions().newest else {
            return Ok(true);
        };
        let mut position = self.start(&state, newest);
        let mut last = newest.id;
        loop {
            let began = Instant::now();
            let page = self.page_below(key, last).await?;
            if !self.expire_page(key, &page, &mut position, removed).await? {
                return Ok(false);
            }
            last = page.last().map_or(last, |listed| listed.version.id);
            if page.len() < VERSIONS_PER_PAGE {
                break;
            }
            // The job rests only between pages of keys, and one key may have millions of versions.
            if self.objects.coordinator().clients().should_yield() {
                sleep(began.elapsed()).await;
            }
        }
        if last == newest.id && state.is_marked() {
            let id = VersionId::of(newest, state.original_id());
            removed.delete_markers += u64::from(self.expire_marker(key, newest, &id).await?);
        }
        Ok(true)
    }

    fn is_needed_by_pair(&self, key: &ObjectKey, id: Ballot) -> bool {
        self.removable
            .is_some_and(|all| all.get(key).is_none_or(|it| !it.contains(&id)))
    }

    fn start(&self, state: &KeyState, version: Version) -> ScanPosition {
        let since_ms = state
            .predecessor()
            .map_or(version.made_ms, |it| it.replaced_ms);
        let size = state.head.as_ref().map(|head| head.size);
        let counted = self
            .lifecycle
            .rules
            .iter()
            .filter_map(|rule| rule.older?.newer);
        ScanPosition {
            newest: ScannedVersion {
                version,
                size,
                since_ms,
                is_held: false,
            },
            behind: NoncurrentPosition::newest(since_ms),
            kept: VecDeque::new(),
            kept_max: counted.fold(1, u32::max) as usize,
        }
    }

    async fn page_below(
        &self,
        key: &ObjectKey,
        id: Ballot,
    ) -> Result<Vec<ScannedVersion>, OperationError> {
        let coordinator = self.objects.coordinator();
        let reference = self.bucket.reference;
        let found = coordinator.older_versions(reference, key, id, VERSIONS_PER_PAGE);
        let mut page = Vec::new();
        for listed in found.await? {
            let (version, stamp) = (listed.version, listed.stamp);
            let since_ms = coordinator
                .noncurrent_since_ms(reference, key, version)
                .await?;
            let size = listed.object.map(|(summary, _)| summary.size);
            page.push(ScannedVersion {
                version,
                size,
                since_ms,
                is_held: self.bucket.snapshots.prevent_expiry(stamp)
                    || self.is_needed_by_pair(key, version.id),
            });
        }
        Ok(page)
    }

    /// Returns whether `position` was valid throughout.
    async fn expire_page(
        &self,
        key: &ObjectKey,
        mut page: &[ScannedVersion],
        position: &mut ScanPosition,
        removed: &mut Removed,
    ) -> Result<bool, OperationError> {
        let object = self.object(key);
        let mut batch_max = REMOVALS_MAX;
        while let Some((first, rest)) = page.split_first() {
            if self.is_candidate(key, first, position.behind).await? {
                let batch = &page[..page.len().min(batch_max)];
                let operation = self.objects.coordinator().operation(None);
                let from = &*position;
                let edited = object.commit_edit(operation, &WriteCondition::None, |edit| {
                    self.expire_batch(edit, key, batch, from.clone())
                });
                match edited.await {
                    Ok(Edited::Done(Some(progress))) => {
                        for (listed, id, expiry) in progress.expired {
                            self.audit_version(key, &id, expiry);
                            removed.older_versions += 1;
                            removed.bytes += listed.size.unwrap_or(0);
                        }
                        (*position, page) = (progress.position, &page[progress.examined..]);
                        continue;
                    }
                    Ok(Edited::Done(None) | Edited::Repeated(_)) => return Ok(false),
                    // By the replicas' clocks a lock has not ended yet. Find out which.
                    Err(error) if is_locked(&error) && batch.len() > 1 => {
                        batch_max = 1;
                        continue;
                    }
                    Err(error) if is_locked(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            position.pass(first, true);
            page = rest;
        }
        Ok(true)
    }

    /// Whether a version is worth a proposal, which would hold up the key's writers. One that is gone is, because it does not
    /// count as a newer version for those below.
    async fn is_candidate(
        &self,
        key: &ObjectKey,
        listed: &ScannedVersion,
        behind: NoncurrentPosition,
    ) -> Result<bool, OperationError> {
        let now_ms = self.now_ms();
        let expiry = self.noncurrent_expiry(key, listed, None, behind);
        if listed.is_held || expiry.is_none_or(|expiry| expiry.at_ms > now_ms) {
            return Ok(false);
        }
        let found =
            self.objects
                .coordinator()
                .read_version(self.bucket.reference, key, listed.version.id);
        Ok(found
            .await?
            .and_then(|state| state.head)
            .is_none_or(|head| {
                let tags = labels::tags(&head.extensions);
                let expiry = self.noncurrent_expiry(key, listed, Some(&tags), behind);
                is_removable(expiry, &lock(&head.extensions), now_ms)
            }))
    }

    /// Removes the expired ones among the first versions of `batch`. `None` if the position is no longer valid.
    fn expire_batch(
        &self,
        edit: &mut VersionEdit<'_>,
        key: &ObjectKey,
        batch: &[ScannedVersion],
        mut position: ScanPosition,
    ) -> Result<Option<BatchProgress<'_>>, Missing> {
        let batch = &batch[..batch.len().min(edit.removals_max())];
        let ids = batch
            .iter()
            .chain([&position.newest])
            .map(|it| it.version.id);
        edit.prefetch(ids.chain(position.kept.iter().copied()))?;
        if !position.is_valid(edit)? || batch.iter().any(|it| edit.is_newest(it.version.id)) {
            return Ok(None);
        }
        let mut expired = Vec::new();
        for listed in batch {
            let Some(found) = edit.version(listed.version.id)? else {
                position.pass(listed, false);
                continue;
            };
            let id = VersionId::of(listed.version, found.original_id());
            let head = found.head.as_deref();
            if listed.is_held
                || head.is_some_and(|head| awaits_replication(self.bucket, key.as_str(), head))
            {
                position.pass(listed, true);
                continue;
            }
            let tags = found.head.map(|head| labels::tags(&head.extensions));
            let expiry = self.noncurrent_expiry(key, listed, tags.as_ref(), position.behind);
            let is_removed = is_due(expiry, edit.seen()) && edit.remove(listed.version.id)?.is_ok();
            expired.extend(
                expiry
                    .filter(|_| is_removed)
                    .map(|expiry| (*listed, id, expiry)),
            );
            position.pass(listed, !is_removed);
        }
        Ok(Some(BatchProgress {
            examined: batch.len(),
            position,
            expired,
        }))
    }

    /// When an older version expires. Without `tags`, the earliest time that any tags would give.
    fn noncurrent_expiry(
        &self,
        key: &ObjectKey,
        listed: &ScannedVersion,
        tags: Option<&Tags>,
        behind: NoncurrentPosition,
    ) -> Option<ScheduledExpiry<'_>> {
        let key = key.as_str();
        let subject = match listed.size {
            Some(size) => RuleSubject { key, size, tags },
            None => RuleSubject::marker(key),
        };
        self.lifecycle.older_expires(self.day, subject, behind)
    }

    /// Removes a delete marker that has expired, if it is still the key's only version. Returns whether it did.
    async fn expire_marker(
        &self,
        key: &ObjectKey,
        marker: Version,
        id: &VersionId,
    ) -> Result<bool, OperationError> {
        let expiry = self
            .lifecycle
            .lone_marker_expires(self.day, key.as_str(), marker.made_ms);
        let expiry = expiry.filter(|_| !self.is_needed_by_pair(key, marker.id));
        let Some(expiry) = expiry.filter(|expiry| expiry.at_ms <= self.now_ms()) else {
            return Ok(false);
        };
        let object = self.object(key);
        let operation = self.objects.coordinator().operation(None);
        let edited = object.commit_edit(operation, &WriteCondition::None, |edit| {
            Ok(is_due(Some(expiry), edit.seen())
                && edit.is_lone_marker(marker.id)?
                && edit.remove_or(marker.id, IfHeld::DropLoneMarker)?.is_ok())
        });
        let is_removed = edited.await? == Edited::Done(true);
        if is_removed {
            self.audit_version(key, id, expiry);
        }
        Ok(is_removed)
    }

    fn audit_version(&self, key: &ObjectKey, id: &VersionId, expiry: ScheduledExpiry<'_>) {
        let version = format!("?versionId={}", id.as_str());
        self.audit("ExpireVersion", Some(&expiry.rule.id), key, &version);
    }
}

pub(crate) fn is_locked(failure: &OperationError) -> bool {
    matches!(failure, OperationError::Refused(error) if error.code == ErrorCode::AccessDenied)
}
