//! What a phase does with one key.
//!
//! After an error that may pass, the key is listed again in both stores. That follows a key that clients are changing, and tells
//! an outage, which interrupts the pass, from a bad object, which is reported.

use crate::attributes;
use crate::diff::VersionSummary;
use crate::error::WorkError;
use crate::job::{Goal, Phase};
use crate::progress::{KeyOutcome, item, item_of_error};
use crate::source::Source;
use crate::volume::StoredKey;
use crate::walk::{BucketWalk, KeyPair};
use parking_lot::Mutex;
use ringfort_admin_api::import::{ImportAmount, ImportItem, ImportSeverity};
use ringfort_catalog::LeadingSlash;
use ringfort_objects::history::{HistoryEntry, HistoryHandle};
use ringfort_remote::{ListedVersion, RemoteError};
use ringfort_s3::storage_class;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::ObjectKey;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const ATTEMPTS_MAX: usize = 3;

pub(crate) struct KeyTask {
    pub(crate) walk: Arc<BucketWalk>,
    pub(crate) key: String,
    pub(crate) source: Vec<ListedVersion>,
    pub(crate) stored: StoredKey,
    pub(crate) local: Vec<HistoryEntry>,
    pub(crate) outcome: Arc<Mutex<KeyOutcome>>,
    pub(crate) is_last_attempt: bool,
    /// Whether the last attempt has reported an error that an outage or a client may have caused.
    is_in_doubt: AtomicBool,
    /// How much of the bucket's budget its attempts have taken.
    pub(crate) losses_allowed: AtomicU64,
}

impl KeyTask {
    pub(crate) fn new(walk: &Arc<BucketWalk>, pair: KeyPair) -> Self {
        Self {
            walk: Arc::clone(walk),
            key: pair.key,
            source: pair.source,
            stored: pair.stored,
            local: pair.local,
            outcome: Arc::default(),
            is_last_attempt: false,
            is_in_doubt: AtomicBool::new(false),
            losses_allowed: AtomicU64::new(0),
        }
    }

    pub(crate) async fn run(mut self) -> Result<KeyOutcome, WorkError> {
        let catalog = self.walk.pass.worker.objects.catalog();
        let is_unreachable = catalog.without_dropped_slash(&self.key).await?.is_some();
        match ObjectKey::parse(&self.key) {
            _ if self.walk.pass.job.phase == Phase::Counting => {}
            // A volume lists what it cannot read, too.
            _ if self.source.is_empty() && self.local.is_empty() => {}
            _ if is_unreachable => self.report(
                None,
                item(ImportSeverity::Skipped, LeadingSlash::UNREACHABLE),
            ),
            Some(key) => self.retry(&key).await?,
            None => self.report(
                None,
                item(ImportSeverity::Skipped, "it is not a valid key here"),
            ),
        }
        for item in &self.stored.items {
            self.report(item.version_id.as_deref(), item.clone());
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
            .local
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
            let listed = self.list_again().await?;
            // The comparison holds on to the bucket's listing: a store may fail to find an odd key by its prefix.
            if walk.pass.job.phase != Phase::Comparing {
                self.source = listed;
            }
            if let Some(history) = history {
                self.local = history.versions().await?;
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
        // A volume must not change. If it does, the comparison notices.
        let Source::Remote(remote) = &self.walk.pass.source else {
            return Ok(self.source.clone());
        };
        let bucket = self.walk.name.as_str();
        match remote.list_history(bucket, &self.key).await {
            // Not every key is a valid prefix.
            Err(RemoteError::Refused { status: 400, .. }) => Ok(self.source.clone()),
            listed => Ok(listed?),
        }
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
        if self.is_versioned() && self.source.iter().any(|it| it.version_id.is_none()) {
            let message = "the source has versioning, but does not list versions: only the current one is copied";
            self.report(None, item(ImportSeverity::Skipped, message));
        }
        self.report_acls().await?;
        match (self.walk.pass.job.phase, history) {
            (Phase::Copying, Some(history)) => self.sync(history).await,
            (Phase::Configuring, Some(history)) => self.apply_locks(history).await,
            (Phase::Comparing, _) => self.compare().await,
            _ => self.copyable().await.map(drop),
        }
    }

    /// It costs a request per version, so only the dry run and the last pass do it.
    async fn report_acls(&self) -> Result<(), WorkError> {
        let job = &self.walk.pass.job;
        if self.walk.features.has_object_acls
            && job.goal != Goal::Sync
            && job.phase != Phase::Configuring
        {
            for version in &self.source {
                if !version.is_delete_marker {
                    self.settle(version.version_id.as_deref(), self.check_acl(version).await)?;
                }
            }
        }
        Ok(())
    }

    async fn compare(&self) -> Result<(), WorkError> {
        let wanted = self.copyable().await?;
        if wanted
            .iter()
            .map(|it| attributes::summary(it))
            .eq(self.local.iter().map(summary))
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

    /// The source's versions that are here, or could be copied. Reports the others.
    async fn copyable(&self) -> Result<Vec<&ListedVersion>, WorkError> {
        let present: HashSet<_> = self.local.iter().map(summary).collect();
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

    /// Reports an error that is final for its version, and returns `None` for it. Any other error ends the attempt.
    pub(crate) fn settle<T>(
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
                self.is_in_doubt.store(true, Ordering::Relaxed);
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

    pub(crate) fn is_versioned(&self) -> bool {
        let local = self.walk.local.as_ref();
        local.map_or(self.source.len() > 1, |it| {
            it.versioning != Versioning::Unversioned
        })
    }

    pub(crate) fn report(&self, id: Option<&str>, item: ImportItem) {
        if self.walk.pass.is_reported(&item) {
            self.outcome.lock().items.push(ImportItem {
                key: Some(self.key.clone()),
                version_id: id.map(str::to_owned),
                ..item
            });
        }
    }
}

pub(crate) fn summary(version: &HistoryEntry) -> VersionSummary<'_> {
    let object = version
        .object
        .as_ref()
        .map(|it| (it.size, it.etag.as_str()));
    VersionSummary::new(version.id.as_str(), version.modified_ms, object)
}

pub(crate) fn amount(version: &ListedVersion) -> ImportAmount {
    ImportAmount {
        versions: 1,
        bytes: version.size,
    }
}
