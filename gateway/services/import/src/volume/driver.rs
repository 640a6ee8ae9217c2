//! Runs the import of a volume, in the process that was given its folders.
//!
//! The job's record names no folder, and has no sealed request. Gateways find their work by those requests, so none takes this job.
//! Each attempt is a whole pass, which keeps the versions that have arrived. An attempt can outlast its process.

use super::VolumeSource;
use crate::job::{Goal, Job, Phase, VOLUME_SCHEME};
use crate::worker::{LEASE, Worker};
use crate::{ImportError, Imports, SourceClient, buckets, record};
use ringfort_access::people::People;
use ringfort_admin_api::import::{ImportAmount, ImportInfo};
use ringfort_catalog::ROOT_ACCOUNT;
use ringfort_jobs::{LeaseHolder, LeaseTerms};
use ringfort_minio_volume::Volume;
use ringfort_objects::Objects;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;

/// The name under which the admin API shows the import of a volume.
pub const VOLUME_IMPORT: &str = "minio-volume";
/// Each renewal saves the cursor. A supervisor may kill the process soon after each start.
const TERMS: LeaseTerms = LeaseTerms {
    renew_every: Duration::from_millis(100),
    ..LEASE
};

/// The import of MinIO's volume. Each method can be cancelled, and repeated after an [`ImportError`].
pub struct VolumeImport {
    /// The store that receives it.
    pub objects: Objects,
    /// Confirms the people that it brings.
    pub people: Arc<People>,
    /// The volume, which is only read.
    pub volume: Volume,
    /// MinIO's configured root user. The service accounts of former root users do not arrive.
    pub root_user: String,
    /// Whether to read the policies as MinIO's fork Silo does.
    pub is_silo: bool,
    /// What the volume holds, for the estimate of the time left.
    pub total: ImportAmount,
    /// The operator's consent codes, separated by commas.
    pub consent: String,
    /// When this attempt began. A pass of the same attempt continues at its cursor, so the volume must not have changed since.
    /// `None` always begins a pass.
    pub attempt_ms: Option<u64>,
}

/// How a pass over a volume has ended.
#[derive(Clone, Debug)]
pub struct VolumeOutcome {
    /// Its figures.
    pub info: ImportInfo,
    /// The codes that accept the report's skipped and failed items, unless the operator has given them.
    pub missing_consent: Option<String>,
}

impl VolumeImport {
    /// Reports what [`Self::copy`] would, without reading bodies or creating buckets.
    pub async fn inspect(&self) -> Result<VolumeOutcome, ImportError> {
        self.run_pass(Goal::DryRun).await
    }

    /// Copies and compares the objects, then applies locks, settings and identities. The buckets stay closed. Does nothing once
    /// [`Self::open`] has begun.
    pub async fn copy(&self) -> Result<VolumeOutcome, ImportError> {
        self.run_pass(Goal::Finish { force: false }).await
    }

    /// Opens the buckets for good, after a complete [`Self::copy`].
    #[boxed]
    pub async fn open(&self) -> Result<(), ImportError> {
        let (worker, holder) = self.worker();
        let open = |job: Option<Job>, _: &mut _| job.unwrap_or_default().open(worker.now_ms());
        let job = record::update(&worker.catalog, VOLUME_IMPORT, open).await?;
        if job.has_work() {
            worker.run_alone(&holder, &job).await?;
        }
        Ok(())
    }

    #[boxed]
    async fn run_pass(&self, goal: Goal) -> Result<VolumeOutcome, ImportError> {
        let (mut worker, holder) = self.worker();
        let new = Job {
            source: format!("{VOLUME_SCHEME}{}", self.volume.deployment),
            account: ROOT_ACCOUNT.to_owned(),
            started_ms: self.attempt_ms.unwrap_or(worker.now_ms()),
            total: Some(self.total),
            goal,
            ..Job::default()
        };
        let start = |known, _: &mut _| new.clone().start_on_volume(known, self.attempt_ms);
        let mut job = record::update(&worker.catalog, VOLUME_IMPORT, start).await?;

        let mut missing_consent = None;
        if !job.has_opened() {
            worker.prune(&job).await?;
            let mut source = self.read_source().await?;
            source.is_silo = self.is_silo;
            let source = Arc::new(source);
            worker.volume = Some(Arc::clone(&source));
            self.remove_outdated_buckets(&source).await?;
            // The consent also covers what earlier processes have reported in this pass.
            for page in 0..job.pass.report_pages {
                for item in Imports(&worker.catalog)
                    .report(VOLUME_IMPORT, page)
                    .await?
                    .items
                {
                    source.reported.insert(&item);
                }
            }
            loop {
                // Ask before the locks, which cannot be undone, and again if applying them has added an item.
                if !matches!(
                    job.phase,
                    Phase::Inspecting | Phase::Copying | Phase::Comparing
                ) {
                    missing_consent = source.reported.missing_consent(&job.source, &self.consent);
                }
                if !job.has_work() || missing_consent.is_some() {
                    break;
                }
                job = worker.run_alone(&holder, &job).await?;
                if job.error.is_some() {
                    return Err(ImportError::Conflict(
                        "MinIO's files changed while they were copied: stop MinIO, and start again",
                    ));
                }
            }
        }

        if missing_consent.is_some() && goal != Goal::DryRun {
            job.phase = Phase::Ready;
            job.error = Some("the report's items need the operator's consent".to_owned());
            record::update(&worker.catalog, VOLUME_IMPORT, |_, _| Ok(job.clone())).await?;
        }
        Ok(VolumeOutcome {
            info: job.info(VOLUME_IMPORT, worker.now_ms()),
            missing_consent,
        })
    }

    fn worker(&self) -> (Worker, LeaseHolder) {
        let catalog = self.objects.catalog().clone();
        let holder = LeaseHolder::new(catalog.coordinator().environment(), TERMS);
        let worker = Worker {
            name: VOLUME_IMPORT.to_owned(),
            catalog,
            objects: self.objects.clone(),
            client: SourceClient::default(),
            people: Arc::clone(&self.people),
            volume: None,
            holder: holder.id(),
        };
        (worker, holder)
    }

    async fn read_source(&self) -> Result<VolumeSource, ImportError> {
        let (volume, root_user) = (self.volume.clone(), self.root_user.clone());
        spawn_blocking(|| VolumeSource::read(volume, root_user))
            .await
            .map_err(|error| ImportError::Interrupted(error.to_string()))?
            .map_err(|error| ImportError::Invalid(error.to_string()))
    }

    /// Removes the copies of buckets that MinIO has deleted or created again since an earlier attempt. No client has seen them.
    async fn remove_outdated_buckets(&self, source: &VolumeSource) -> Result<(), ImportError> {
        let catalog = self.objects.catalog();
        let dates = source.bucket_dates();
        for bucket in buckets::closed_by(catalog, VOLUME_IMPORT).await? {
            let origin = catalog.bucket_origin(&bucket).await?;
            let before = origin.and_then(|it| it.created_ms);
            let differs = |now: &Option<u64>| before.is_some() && now.is_some() && before != *now;
            // Nor may a copy open without its policy. One that is locked has it already.
            let name = bucket.name.as_str();
            let lacks_policy = source.settings(name).is_err() && bucket.lock.is_none();
            if lacks_policy || dates.get(name).is_none_or(differs) {
                if bucket.lock.is_some() {
                    return Err(ImportError::Conflict(
                        "MinIO has deleted a bucket whose copy is locked by now: remove the unfinished store, and start again",
                    ));
                }
                catalog.abandon_bucket(&bucket).await?;
            }
        }
        Ok(())
    }
}
