//! One phase of a pass: the buckets in order, from the cursor on, and then the identities.
//!
//! An outage of either store interrupts it. Any other error ends the work on its bucket, and becomes an item of the report.

use crate::consent::Consent;
use crate::error::{WorkError, has_code};
use crate::hidden_keys::DataUsage;
use crate::job::{Goal, Job, Phase};
use crate::origin::{Continuity, SourceIdentity};
use crate::progress::{Progress, item, item_of_error, item_of_omission};
use crate::source::Source;
use crate::survey::LossBudget;
use crate::walk::BucketWalk;
use crate::worker::Worker;
use crate::{ImportError, buckets, source};
use parking_lot::Mutex;
use ringfort_admin_api::import::{ImportItem, ImportSeverity, StartImport};
use ringfort_catalog::{Bucket, BucketOrigin};
use ringfort_jobs::RateLimiter;
use ringfort_minio::BucketExport;
use ringfort_remote::RemoteError;
use ringfort_s3::names::BucketName;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Semaphore;

const PARALLEL_DEFAULT: u16 = 32;

pub(crate) struct Pass {
    pub(crate) worker: Worker,
    /// As it was when this process took the phase on.
    pub(crate) job: Job,
    pub(crate) consent: Consent,
    pub(crate) progress: Arc<Mutex<Progress>>,
    pub(crate) request: StartImport,
    pub(crate) source: Source,
    pub(crate) parallel: usize,
    pub(crate) rate: Option<RateLimiter>,
    /// Fewer large bodies are copied at once: each holds several chunks in memory.
    pub(crate) large_bodies: Semaphore,
}

impl Pass {
    pub(crate) async fn new(
        worker: Worker,
        job: Job,
        consent: Consent,
        progress: Arc<Mutex<Progress>>,
    ) -> Result<Self, ImportError> {
        let mut request = StartImport::default();
        let source = if let Some(volume) = &worker.volume {
            request.access_key.clone_from(&volume.root_user);
            Source::Volume(Arc::clone(volume))
        } else {
            let secrets = worker.catalog.import_secrets(&worker.name);
            request = source::load_request(&secrets, job.secrets).await?;
            Source::Remote(worker.client.connect(&worker.catalog, &request)?)
        };
        let parallel = usize::from(request.parallel.unwrap_or(PARALLEL_DEFAULT));
        Ok(Self {
            source,
            rate: request.bytes_per_s.map(RateLimiter::new),
            large_bodies: Semaphore::new(parallel.div_ceil(8)),
            parallel,
            request,
            worker,
            job,
            consent,
            progress,
        })
    }

    pub(crate) async fn run(self: Arc<Self>) -> Result<(), WorkError> {
        let source = SourceIdentity {
            buckets: self.listed_buckets().await?,
            server: self.server_info().await,
        };
        let names = self.bucket_names(&source).await?;
        self.progress.lock().job.pass.buckets = names.len() as u64;
        let mut last_items = Vec::new();
        let export = if matches!(self.job.phase, Phase::Counting | Phase::Comparing) {
            None
        } else {
            self.bucket_export(&mut last_items).await
        };
        let usage = self.data_usage().await;
        let cursor = &self.job.cursor;
        let resumed = cursor.bucket.as_ref().map(|it| &it.0);
        for name in &names {
            if Some(name) <= cursor.after_bucket.as_ref() || Some(name) < resumed {
                continue;
            }
            self.progress
                .lock()
                .job
                .cursor
                .bucket
                .get_or_insert((name.clone(), None));
            let mut items = Vec::new();
            let outcome = self
                .visit(name, &source, export.as_ref(), &usage, &mut items)
                .await;
            items.retain(|it| self.is_reported(it));
            if let Err(error) = outcome {
                items.extend(self.item_of_bucket_error(error)?);
            }
            let mut progress = self.progress.lock();
            progress.report(items);
            progress.job.cursor.after_bucket = progress.job.cursor.bucket.take().map(|it| it.0);
        }
        let question = self.hidden_keys_item();
        // The consent for a volume is asked before the last phase, and must cover the identities.
        if self.is_last_to_read() || self.job.is_from_volume() && self.job.phase == Phase::Copying {
            self.identities(&source, &names, &mut last_items).await?;
            self.progress.lock().report(last_items);
        }
        self.progress.lock().report(question);
        Ok(())
    }

    /// Whether no later phase of this pass reads the source.
    fn is_last_to_read(&self) -> bool {
        matches!(
            (self.job.phase, self.job.goal),
            (Phase::Inspecting | Phase::Configuring, _) | (Phase::Copying, Goal::Sync)
        )
    }

    /// Fails if the error is not about this bucket alone.
    fn item_of_bucket_error(&self, error: WorkError) -> Result<Option<ImportItem>, WorkError> {
        match error {
            WorkError::Cluster(_)
            | WorkError::Superseded
            | WorkError::Source(RemoteError::Unavailable(_)) => Err(error),
            error => Ok(Some(item_of_error(&error)).filter(|it| self.is_reported(it))),
        }
    }

    /// The phases after the copy add only what is new.
    pub(crate) fn is_reported(&self, item: &ImportItem) -> bool {
        match self.job.phase {
            Phase::Inspecting | Phase::Copying => true,
            Phase::Counting => false,
            _ => item.severity == ImportSeverity::Failed,
        }
    }

    /// Any answer also tells whether the source is MinIO.
    async fn listed_buckets(&self) -> Result<BTreeMap<String, Option<u64>>, RemoteError> {
        if let Source::Volume(volume) = &self.source {
            return Ok(volume.bucket_dates());
        }
        match self.source.remote()?.bucket_dates().await {
            Err(RemoteError::Refused { .. }) if !self.request.buckets.is_empty() => {
                Ok(BTreeMap::new())
            }
            listed => listed,
        }
    }

    /// A bucket that the import has created stays part of it, whatever the source lists.
    async fn bucket_names(&self, source: &SourceIdentity) -> Result<BTreeSet<String>, WorkError> {
        let mut names: BTreeSet<_> = self.request.buckets.iter().cloned().collect();
        if names.is_empty() {
            names.extend(source.buckets.keys().cloned());
        }
        let created = buckets::closed_by(&self.worker.catalog, &self.worker.name).await?;
        names.extend(created.iter().map(|it| it.name.as_str().to_owned()));
        names.extend(self.job.cursor.bucket.iter().map(|it| it.0.clone()));
        Ok(names)
    }

    async fn visit(
        self: &Arc<Self>,
        name: &str,
        source: &SourceIdentity,
        export: Option<&BucketExport>,
        usage: &DataUsage,
        items: &mut Vec<ImportItem>,
    ) -> Result<(), WorkError> {
        let name = BucketName::parse(name)
            .map_err(|_| WorkError::Unsupported("its name is not a valid bucket name here"))?;
        let existing = self.own_bucket(&name).await?;
        match &self.source {
            Source::Volume(volume) => volume.settings(name.as_str()).map(drop)?,
            // Only this request tells that a bucket is gone. Later on, the same answer is a failure.
            Source::Remote(remote) => {
                match remote.bucket_setting(name.as_str(), "versioning").await {
                    Err(error) if has_code(&error, &["NoSuchBucket"]) => {
                        return Err(missing_bucket(existing.is_some()));
                    }
                    answer => drop(answer?),
                }
            }
        }
        let seen = self.origin_of(source, name.as_str());
        let walk =
            |local, features| BucketWalk::new(self, &name, local, features, LossBudget::default());
        match (self.job.phase, existing) {
            (Phase::Counting, _) => walk(None, Default::default()).run().await.map(drop),
            (Phase::Inspecting | Phase::Copying, existing) => {
                let (plan, features) = self.plan_bucket(&name, export, items).await?;
                items.extend(plan.omissions.iter().map(item_of_omission));
                let walk = if self.job.phase == Phase::Copying {
                    let (bucket, budget) =
                        self.prepare_bucket(&name, existing, &plan, seen).await?;
                    BucketWalk::new(self, &name, Some(bucket), features, budget)
                } else {
                    walk(None, features)
                };
                let listed = Arc::clone(&walk).run().await?;
                items.extend(walk.budget.item(self.job.goal));
                items.extend(
                    listed.and_then(|keys| usage.check(name.as_str(), keys, self.job.goal)),
                );
                self.report_uploads(&name, items).await
            }
            (_, None) => Err(WorkError::Inconsistent(
                "the last pass has not copied it".to_owned(),
            )),
            (Phase::Comparing, local) => walk(local, Default::default()).run().await.map(drop),
            (_, Some(bucket)) => {
                self.worker.confirm(&self.job).await?;
                let (plan, features) = self.plan_bucket(&name, export, items).await?;
                self.check_is_original(&bucket, seen, plan.has_lock).await?;
                let bucket = self.worker.catalog.fence_import(&bucket).await?;
                plan.finish(&self.worker.catalog, &bucket).await?;
                if plan.has_lock {
                    walk(Some(self.reload(&name).await?), features)
                        .run()
                        .await?;
                }
                Ok(())
            }
        }
    }

    /// A copy must not get the policy or the lifecycle rules of a bucket that has only taken its original's name.
    async fn check_is_original(
        self: &Arc<Self>,
        bucket: &Arc<Bucket>,
        seen: BucketOrigin,
        has_lock: bool,
    ) -> Result<(), WorkError> {
        let continuity = Continuity::new(self.worker.catalog.bucket_origin(bucket).await?, seen);
        if continuity == Continuity::Same {
            return Ok(());
        }
        match self.survey(bucket, continuity, has_lock).await {
            Err(WorkError::Rejected(_)) => Err(WorkError::Rejected(
                "it gets no locks and no settings, because the source's bucket may not be the one that was copied".to_owned(),
            )),
            outcome => outcome.map(drop),
        }
    }

    async fn report_uploads(
        &self,
        bucket: &BucketName,
        items: &mut Vec<ImportItem>,
    ) -> Result<(), WorkError> {
        // Until the last pass, an upload may still be completed and copied.
        let severity = if self.job.goal == Goal::Sync {
            ImportSeverity::Note
        } else {
            ImportSeverity::Skipped
        };
        let Source::Remote(remote) = &self.source else {
            return Ok(());
        };
        let mut uploads = remote.list_uploads(bucket.as_str());
        loop {
            match uploads.next_page().await {
                Ok(Some(page)) => items.extend(page.into_iter().map(|upload| ImportItem {
                    key: Some(upload.key),
                    ..item(
                        severity,
                        format!(
                            "the open multipart upload {} is not copied",
                            upload.upload_id
                        ),
                    )
                })),
                Ok(None) => return Ok(()),
                Err(error @ RemoteError::Unavailable(_)) => return Err(error.into()),
                Err(error) => {
                    items.push(item(
                        ImportSeverity::Note,
                        format!("cannot list open uploads, which are never copied: {error}"),
                    ));
                    return Ok(());
                }
            }
        }
    }
}

/// A copy must not open unprotected only because the source has started on the wrong volume.
fn missing_bucket(has_copy: bool) -> WorkError {
    if !has_copy {
        return WorkError::Unsupported("the source has no such bucket");
    }
    let why = "the source no longer has this bucket, so its locks and settings are unknown. \
        To drop the copied objects, create an empty bucket of this name there, and allow the deletions. To keep them unprotected, use `finish --force`";
    WorkError::Rejected(why.to_owned())
}
