//! The shared job that fills clones from their snapshots.
//!
//! An outage pauses a clone at its cursor. An object that cannot be copied is named and skipped, and the bucket then stays closed.

use futures_util::{FutureExt as _, StreamExt as _, future, stream};
use ringfort_catalog::failure::{OperationError, RetryScope};
use ringfort_catalog::{
    Bucket, CachedPoll, CatalogError, CloneEnd, CloneJob, CloneProgress, CloneRecord,
};
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step, report,
    schedule,
};
use ringfort_objects::walk::{VersionWalk, WalkedVersion};
use ringfort_objects::{BucketPass, Objects};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::error::ErrorCode;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const POLL_EVERY: Duration = Duration::from_secs(5);
const KEYS_AT_ONCE: usize = 16;
/// A step begins no more keys after this long.
const STEP_BUDGET: Duration = Duration::from_secs(2);
/// They are part of the job's record.
const FAILURES_NAMED: usize = 50;

/// Works on all clones. Never returns.
#[boxed]
pub async fn run_clones(objects: Objects) {
    let environment = objects.coordinator().environment().clone();
    let listing = CachedPoll::default();
    schedule(Worker { objects, listing }, &environment).await;
}

struct Worker {
    objects: Objects,
    listing: CachedPoll<Vec<CloneJob>>,
}

impl SharedJob for Worker {
    /// The new bucket's name.
    type Item = String;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(POLL_EVERY),
            at_once: 2,
            lease: LeaseTerms::lasting(Duration::from_secs(10)),
            recheck_after: POLL_EVERY,
            backoff: Backoff::seconds(2, 10),
        }
    }

    fn describe(&self, bucket: &String) -> String {
        format!("bucket {bucket}")
    }

    async fn changed(&self) {
        self.objects.catalog().clone_started().await;
    }

    async fn list(&self) -> Result<Vec<String>, Interrupted> {
        let catalog = self.objects.catalog();
        let mut jobs = self
            .listing
            .get(catalog, catalog.unfinished_clones())
            .await?;
        jobs.retain(|it| it.record.progress.end.is_none());
        Ok(jobs.into_iter().map(|it| it.bucket).collect())
    }

    async fn run(&self, bucket: &String, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let register = self.objects.catalog().clone_job(bucket).await?;
        let job = register.record.clone();
        let Some(job) = job.filter(|it| it.record.progress.end.is_none()) else {
            return Ok(Step::Done);
        };
        let (objects, mut progress) = (&self.objects, job.record.progress.clone());
        let filler = Filler { objects, job };
        let pass = objects.run_pass(&filler, holder, register, filler.job.clone(), &mut progress);
        let step = pass.await?;
        // An incomplete clone keeps its job until an operator decides.
        if step == Step::Done && progress.end.is_none() {
            objects.catalog().remove_clone_job(&filler.job).await?;
        }
        Ok(step)
    }
}

struct Filler<'a> {
    objects: &'a Objects,
    job: CloneJob,
}

impl BucketPass for Filler<'_> {
    type Cursor = CloneProgress;
    type Record = CloneJob;

    async fn visit(&self, progress: &mut CloneProgress) -> Result<Step, Interrupted> {
        progress.error = None;
        let stepped = self.advance(progress).await;
        let total = progress.is_counted.then_some(progress.objects_total);
        report::progress(progress.objects, total, "objects");
        match stepped {
            Ok(step) => Ok(step),
            // Each snapshot that the source takes changes it.
            Err(OperationError::BucketChanged) => Ok(Step::More),
            Err(error) if exceeds_quota(&error) => {
                progress.stop("it would exceed a quota".to_owned());
                Ok(Step::Done)
            }
            Err(error) => {
                progress.error = Some(error.describe());
                Err(error.into())
            }
        }
    }

    fn lease(record: &mut Self::Record) -> &mut Lease {
        &mut record.lease
    }

    fn store(&self, job: &mut CloneJob, progress: &CloneProgress, _: bool) {
        job.record.progress.clone_from(progress);
    }
}

impl Filler<'_> {
    #[boxed]
    async fn advance(&self, progress: &mut CloneProgress) -> Result<Step, OperationError> {
        let record = &self.job.record;
        let clone = self.bucket(&self.job.bucket, self.job.bucket_id).await?;
        let Some(clone) = clone.filter(|it| it.is_being_cloned()) else {
            return Ok(Step::Done);
        };
        // Deleting the snapshot raises the source's generation, so every read that succeeds below has found it whole.
        let source = self.bucket(&record.source, record.source_id).await?;
        let snapshot =
            source.and_then(|it| Some(it.at_snapshot(it.snapshots.at(record.generation)?)));
        let Some(snapshot) = snapshot else {
            progress.stop("its snapshot has been deleted".to_owned());
            return Ok(Step::Done);
        };
        let (catalog, name) = (self.objects.catalog(), &self.job.bucket);
        let pin = |is_pinned| catalog.pin_snapshot(&snapshot, record.generation, name, is_pinned);
        pin(true).await?;
        let mut walk = VersionWalk::new(self.objects.coordinator(), snapshot.reference, usize::MAX);
        (walk.prefix, walk.as_of) = (record.prefix.as_str(), snapshot.as_of);
        let after = progress.after.clone().map(|key| (key, Ballot::ZERO));
        let (listed, next) = walk.objects(after).await?;
        let is_last = next.is_none();
        if !progress.is_counted {
            count(progress, &listed, is_last);
            return Ok(Step::More);
        }
        let handled = self.copy(&snapshot, &clone, &listed, progress).await?;
        if !is_last || handled < listed.len() {
            return Ok(Step::More);
        }
        if progress.failed > 0 {
            let why = format!("{} of its objects could not be copied", progress.failed);
            progress.stop(why);
            return Ok(Step::Done);
        }
        let progress = CloneProgress {
            end: Some(CloneEnd::Done),
            ..progress.clone()
        };
        let ended = CloneRecord {
            progress,
            ..record.clone()
        };
        self.objects.catalog().open_clone(&clone, ended).await?;
        tracing::info!(bucket = %self.job.bucket, "finished a clone");
        pin(false).await?;
        Ok(Step::Done)
    }

    async fn bucket(&self, name: &str, id: BucketId) -> Result<Option<Arc<Bucket>>, CatalogError> {
        self.objects.catalog().bucket_with_id(name, id).await
    }

    /// Moves the cursor up to the first key that has to wait, whose error it returns. Otherwise it returns how many keys it has handled.
    async fn copy(
        &self,
        snapshot: &Bucket,
        clone: &Bucket,
        listed: &[WalkedVersion],
        progress: &mut CloneProgress,
    ) -> Result<usize, OperationError> {
        let began = Instant::now();
        // Copies that have begun run to their end, so that none leaves a hidden upload behind.
        let results: Vec<_> = stream::iter(0..listed.len())
            .take_while(|index| future::ready(*index == 0 || began.elapsed() < STEP_BUDGET))
            .map(|index| {
                let key = &listed[index].key;
                self.objects.clone_object(snapshot, clone, key).boxed()
            })
            .buffered(KEYS_AT_ONCE)
            .boxed()
            .collect()
            .await;
        let handled = results.len();
        for (object, result) in listed.iter().zip(results) {
            let key = &object.key;
            match result {
                Ok(()) => {
                    progress.objects += 1;
                    progress.bytes = progress.bytes.saturating_add(object.size());
                }
                Err(error)
                    if error.retry_scope() == RetryScope::Never && !exceeds_quota(&error) =>
                {
                    let why = error.describe();
                    tracing::warn!(bucket = %self.job.bucket, %key, %why, "cannot clone an object");
                    progress.failed += 1;
                    if progress.failures.len() < FAILURES_NAMED {
                        progress.failures.push((key.to_string(), why));
                    }
                }
                Err(error) => return Err(error),
            }
            progress.after = Some(key.clone());
        }
        Ok(handled)
    }
}

fn count(progress: &mut CloneProgress, listed: &[WalkedVersion], is_last: bool) {
    for object in listed {
        progress.objects_total += 1;
        progress.bytes_total = progress.bytes_total.saturating_add(object.size());
        progress.after = Some(object.key.clone());
    }
    if is_last {
        (progress.is_counted, progress.after) = (true, None);
    }
}

/// A quota stops the whole clone, because the objects that follow would exceed it too.
fn exceeds_quota(error: &OperationError) -> bool {
    matches!(error, OperationError::Refused(error) if error.code == ErrorCode::QuotaExceeded)
}
