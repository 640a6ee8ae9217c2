//! What a phase does with one key.
//!
//! After an error that may pass, the key is listed again in both stores. That follows a key that clients are changing, and tells
//! an outage, which interrupts the pass, from a bad object, which is reported.

use crate::attributes::{self, NULL_ID};
use crate::diff::{HistoryDiff, VersionSummary};
use crate::error::WorkError;
use crate::job::{Goal, Phase};
use crate::progress::{KeyOutcome, item, item_of_error};
use crate::walk::BucketWalk;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use metrics::counter;
use parking_lot::Mutex;
use ringfort_admin::import::{ImportAmount, ImportItem, ImportSeverity};
use ringfort_objects::history::{HistoryEntry, HistoryHandle};
use ringfort_remote::ListedVersion;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::storage_class;
use ringfort_types::id::ObjectKey;
use ringfort_types::{labels, locks};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const ATTEMPTS_MAX: usize = 3;
/// The tags of a long history are compared so many at once.
const VERSIONS_AT_ONCE: usize = 8;

pub(crate) struct KeyTask {
    pub(crate) walk: Arc<BucketWalk>,
    pub(crate) key: String,
    pub(crate) source: Vec<ListedVersion>,
    target: Vec<HistoryEntry>,
    pub(crate) outcome: Arc<Mutex<KeyOutcome>>,
    is_last_attempt: bool,
    /// Whether the last attempt has reported an error that an outage or a client may have caused.
    is_in_doubt: AtomicBool,
}

impl KeyTask {
    pub(crate) fn new(
        walk: &Arc<BucketWalk>,
        key: String,
        source: Vec<ListedVersion>,
        target: Vec<HistoryEntry>,
    ) -> Self {
        Self {
            walk: Arc::clone(walk),
            key,
            source,
            target,
            outcome: Arc::default(),
            is_last_attempt: false,
            is_in_doubt: AtomicBool::new(false),
        }
    }

    pub(crate) async fn run(mut self) -> Result<KeyOutcome, WorkError> {
        match ObjectKey::parse(&self.key) {
            _ if self.walk.pass.job.phase == Phase::Counting => {}
            Some(key) => self.retry(&key).boxed().await?,
            None => self.report(
                None,
                item(ImportSeverity::Skipped, "it is not a valid key here"),
            ),
        }
        let mut outcome = std::mem::take(&mut *self.outcome.lock());
        for version in &self.source {
            outcome.checked += amount(version);
        }
        outcome.fingerprint = attributes::fingerprint(&self.key, &self.source);
        outcome.key = self.key;
        Ok(outcome)
    }

    async fn retry(&mut self, key: &ObjectKey) -> Result<(), WorkError> {
        let walk = Arc::clone(&self.walk);
        let history = walk
            .target
            .as_ref()
            .map(|bucket| walk.pass.worker.objects.history(bucket, key));
        if let Some(object) = self.source.iter().find(|it| !it.is_delete_marker) {
            walk.labels_are_readable
                .get_or_try_init(|| self.check_labels_are_readable(object))
                .await?;
        }
        for _ in 1..ATTEMPTS_MAX {
            if let outcome @ (Ok(()) | Err(WorkError::Superseded)) = self.attempt(history).await {
                return outcome;
            }
            self.outcome.lock().items.clear();
            self.source = self.list_again().await?;
            if let Some(history) = history {
                self.target = history.versions().boxed().await?;
            }
        }
        self.is_last_attempt = true;
        self.attempt(history).await?;
        if self.is_in_doubt.load(Ordering::Relaxed) {
            let listed = self.list_again().await?;
            let has_changed = !listed
                .iter()
                .map(attributes::summary)
                .eq(self.source.iter().map(attributes::summary));
            if has_changed && !matches!(walk.pass.job.goal, Goal::Finish { .. }) {
                self.outcome.lock().items.clear();
                self.report(
                    None,
                    item(
                        ImportSeverity::Note,
                        "it keeps changing: a later pass copies it",
                    ),
                );
            }
        }
        Ok(())
    }

    async fn list_again(&self) -> Result<Vec<ListedVersion>, WorkError> {
        let mut listing =
            self.walk
                .pass
                .remote
                .list_histories(self.walk.name.as_str(), &self.key, None);
        let page = listing.next_page().boxed().await?.unwrap_or_default();
        Ok(page
            .into_iter()
            .find(|it| it.key == self.key)
            .map(|it| it.versions)
            .unwrap_or_default())
    }

    async fn attempt(&self, history: Option<HistoryHandle<'_>>) -> Result<(), WorkError> {
        for version in &self.source {
            if let Some(class) = version
                .storage_class
                .as_ref()
                .filter(|it| !version.is_delete_marker && storage_class::parse(it).is_err())
            {
                let message =
                    format!("its storage class {class} is unknown here, and becomes STANDARD");
                self.report(
                    version.version_id.as_deref(),
                    item(ImportSeverity::Note, message),
                );
            }
        }
        match (self.walk.pass.job.phase, history) {
            (Phase::Copying, Some(history)) => self.sync(history).boxed().await,
            (Phase::Configuring, Some(history)) => self.apply_locks(history).boxed().await,
            (Phase::Comparing, _) => self.compare().boxed().await,
            _ => self.copyable().boxed().await.map(drop),
        }
    }

    /// Makes the history here equal to the source's.
    async fn sync(&self, history: HistoryHandle<'_>) -> Result<(), WorkError> {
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
        self.outcome.lock().deleted += diff.deleted.len() as u64;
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
                self.outcome.lock().copied += amount(version);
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
                    self.outcome.lock().relabelled += 1;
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

    async fn compare(&self) -> Result<(), WorkError> {
        let wanted = self.copyable().await?;
        if wanted
            .iter()
            .map(|it| attributes::summary(it))
            .eq(self.target.iter().map(summary))
        {
            return Ok(());
        }
        self.report(
            None,
            item(
                ImportSeverity::Failed,
                "it differs between the stores after the last pass",
            ),
        );
        Ok(())
    }

    async fn apply_locks(&self, history: HistoryHandle<'_>) -> Result<(), WorkError> {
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
                let lock = attributes::lock(headers, self.walk.pass.worker.now_ms())?;
                set_lock(history, version.position, lock).await
            };
            self.settle(Some(version.id.as_str()), locking.await)?;
        }
        Ok(())
    }

    /// The source's versions that are here, or could be copied. Reports the others.
    async fn copyable(&self) -> Result<Vec<&ListedVersion>, WorkError> {
        let present: HashSet<_> = self.target.iter().map(summary).collect();
        let mut versions = Vec::with_capacity(self.source.len());
        for version in &self.source {
            if present.contains(&attributes::summary(version))
                || self
                    .settle(version.version_id.as_deref(), self.inspect(version).await)?
                    .is_some()
            {
                versions.push(version);
            }
        }
        Ok(versions)
    }

    fn diff(&self, wanted: &[&ListedVersion]) -> HistoryDiff {
        let source: Vec<_> = wanted.iter().map(|it| attributes::summary(it)).collect();
        HistoryDiff::new(
            &source,
            &self.target.iter().map(summary).collect::<Vec<_>>(),
        )
    }

    /// Reports an error that is final for its version, and returns `None` for it. Any other error ends the attempt.
    fn settle<T>(
        &self,
        id: Option<&str>,
        result: Result<T, WorkError>,
    ) -> Result<Option<T>, WorkError> {
        let Err(error) = result else {
            return result.map(Some);
        };
        match error {
            WorkError::Unsupported(_) | WorkError::Rejected(_) => {}
            WorkError::Inconsistent(_) | WorkError::Source(_) if self.is_last_attempt => {
                self.is_in_doubt.store(true, Ordering::Relaxed)
            }
            _ => return Err(error),
        }
        self.report(id, item_of_error(&error));
        Ok(None)
    }

    pub(crate) fn note_lost_parts(&self, version: &ListedVersion, stored_parts: u16) {
        if stored_parts == 0 && attributes::part_count(&version.etag) > 0 {
            let message = "the source does not serve its parts: it is stored in one piece, and its ETag is not verified";
            self.report(
                version.version_id.as_deref(),
                item(ImportSeverity::Note, message),
            );
        }
    }

    fn has_failed(&self) -> bool {
        self.outcome
            .lock()
            .items
            .iter()
            .any(|it| it.severity == ImportSeverity::Failed)
    }

    fn report(&self, id: Option<&str>, item: ImportItem) {
        if self.walk.pass.is_reported(&item) {
            self.outcome.lock().items.push(ImportItem {
                key: Some(self.key.clone()),
                version_id: id.map(str::to_owned),
                ..item
            });
        }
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

fn summary(version: &HistoryEntry) -> VersionSummary<'_> {
    let object = version
        .object
        .as_ref()
        .map(|it| (it.size, it.etag.as_str()));
    VersionSummary::new(version.id.as_str(), version.modified_ms, object)
}

fn amount(version: &ListedVersion) -> ImportAmount {
    ImportAmount {
        versions: 1,
        bytes: version.size,
    }
}
