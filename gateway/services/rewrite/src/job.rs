//! The shared job that carries out rewrites.
//!
//! An outage, a busy key or a lack of room pauses a rewrite at its cursor. A version that cannot be rewritten is counted and skipped.

use super::{RoomBudget, rewrite_version};
use crate::record::{RewriteJob, RewriteProgress, Rewrites};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ringfort_catalog::failure::{OperationError, RetryScope};
use ringfort_catalog::{Bucket, CachedPoll};
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step, report,
    schedule,
};
use ringfort_objects::swap::{RewriteOutcome, SWAP_COST_BYTES};
use ringfort_objects::walk::{VersionWalk, WalkedVersion};
use ringfort_objects::{BucketPass, Objects, System};
use ringfort_s3::versioning::Versioning;
use ringfort_wire::task::boxed;
use std::time::Duration;

const POLL_EVERY: Duration = Duration::from_secs(5);
const KEYS_AT_ONCE: usize = 8;
const VERSIONS_PER_STEP: usize = 128;
/// A step ends with the version that takes it past this size.
const BYTES_PER_STEP: u64 = 256 << 20;

type VersionResult = Result<RewriteOutcome, OperationError>;

/// Works on the rewrites of all buckets. Never returns.
#[boxed]
pub async fn run_rewrites(objects: Objects) {
    let environment = objects.coordinator().environment().clone();
    let listing = CachedPoll::default();
    schedule(Worker { objects, listing }, &environment).await;
}

struct Worker {
    objects: Objects,
    listing: CachedPoll<Vec<String>>,
}

impl SharedJob for Worker {
    /// A bucket's name.
    type Item = String;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(POLL_EVERY),
            at_once: 1,
            lease: LeaseTerms::lasting(Duration::from_secs(20)),
            recheck_after: POLL_EVERY,
            backoff: Backoff::seconds(2, 10),
        }
    }

    fn describe(&self, bucket: &String) -> String {
        format!("bucket {bucket}")
    }

    async fn list(&self) -> Result<Vec<String>, Interrupted> {
        let catalog = self.objects.catalog();
        Ok(self
            .listing
            .get(catalog, Rewrites(catalog).unfinished())
            .await?)
    }

    async fn run(&self, bucket: &String, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let rewrites = Rewrites(self.objects.catalog());
        let register = rewrites.register(bucket).await?;
        let Some(job) = register.record.clone() else {
            return Ok(Step::Done);
        };
        let (objects, mut progress) = (&self.objects, job.progress.clone());
        let rewrite = BucketRewrite {
            objects,
            job: job.clone(),
        };
        let pass = objects.run_pass(&rewrite, holder, register, job, &mut progress);
        let step = pass.await?;
        if step == Step::Done {
            rewrites.archive(bucket).await?;
            tracing::info!(
                bucket,
                rewritten = progress.rewritten,
                failed = progress.failed,
                "finished a rewrite"
            );
        }
        Ok(step)
    }
}

struct BucketRewrite<'a> {
    objects: &'a Objects,
    job: RewriteJob,
}

impl BucketPass for BucketRewrite<'_> {
    type Cursor = RewriteProgress;
    type Record = RewriteJob;

    /// It gives way within its pages, which may take hours.
    const RESTS: bool = false;

    async fn visit(&self, progress: &mut RewriteProgress) -> Result<Step, Interrupted> {
        report_progress(progress);
        let stepped = self.rewrite_page(progress).await;
        report_progress(progress);
        match stepped {
            Ok(step) => {
                progress.last_error.take_if(|_| progress.failed == 0);
                Ok(step)
            }
            Err(OperationError::BucketChanged) => Err(Interrupted::Superseded),
            Err(error) => {
                progress.last_error = Some(error.describe());
                Err(error.into())
            }
        }
    }

    fn lease(record: &mut Self::Record) -> &mut Lease {
        &mut record.lease
    }

    fn store(&self, record: &mut RewriteJob, progress: &RewriteProgress, is_done: bool) {
        (record.progress, record.is_done) = (progress.clone(), is_done);
    }
}

impl BucketRewrite<'_> {
    async fn rewrite_page(&self, progress: &mut RewriteProgress) -> Result<Step, OperationError> {
        let catalog = self.objects.catalog();
        let coordinator = self.objects.coordinator();
        let bucket = catalog.bucket_named(&self.job.bucket).await?;
        let Some(bucket) =
            bucket.filter(|it| it.reference.id == self.job.bucket_id && !self.job.is_done)
        else {
            return Ok(Step::Done);
        };
        if progress.after.is_none() {
            let usage = coordinator.usage(&[bucket.reference]).await.pop().flatten();
            progress.total = usage.map(|it| it.objects);
        }
        let is_first_step = progress.after == self.job.progress.after;
        if is_first_step && self.job.action.relocates() {
            // By an older layout, versions would seem to be in place already.
            coordinator.refresh_layout().await?;
        }
        // The last run may have stopped at this version. Try it alone, or each retry would encrypt those after it again.
        let limit = if is_first_step { 1 } else { VERSIONS_PER_STEP };
        let walk = VersionWalk::new(coordinator, bucket.reference.with_hidden(), limit);
        let (listed, next) = walk.objects(progress.after.clone()).await?;
        let batch = first_batch(&listed);
        if let Some(first) = batch.first()
            && self.job.action.encrypts()
        {
            // Without the default key every version would fail. Wait for it, or for a gateway that has it.
            let object = self.objects.object(&System, &bucket, &first.key);
            object.check_default_key().await?;
        }
        let room = RoomBudget::default();
        let keys: Vec<_> = batch
            .chunk_by(|one, other| one.key == other.key)
            .map(|versions| self.rewrite_key(&bucket, versions, &room).boxed())
            .collect();
        let results = stream::iter(keys).buffered(KEYS_AT_ONCE).concat().await;
        self.record(progress, results)?;
        if batch.len() == listed.len() {
            let Some(next) = next else {
                return Ok(Step::Done);
            };
            progress.after = Some(next);
        }
        Ok(Step::More)
    }

    /// One at a time, because the versions of a key share its register. Stops at one that must wait.
    async fn rewrite_key<'v>(
        &self,
        bucket: &Bucket,
        versions: &'v [WalkedVersion],
        room: &RoomBudget,
    ) -> Vec<(&'v WalkedVersion, VersionResult)> {
        let mut results = Vec::new();
        let limiter = self.objects.coordinator().rewrite_limiter();
        for listed in versions {
            let result = self.rewrite_listed(bucket, listed, room).await;
            let must_stop = result.as_ref().is_err_and(must_wait);
            let is_unchanged = matches!(result, Ok(RewriteOutcome::Unchanged));
            limiter
                .give_way(if is_unchanged { 0 } else { SWAP_COST_BYTES })
                .await;
            results.push((listed, result));
            if must_stop {
                break;
            }
        }
        results
    }

    async fn rewrite_listed(
        &self,
        bucket: &Bucket,
        listed: &WalkedVersion,
        room: &RoomBudget,
    ) -> VersionResult {
        let object = self.objects.object(&System, bucket, &listed.key);
        // Without versioning, a copy onto itself gives the same bytes another position.
        let stays = bucket.versioning == Versioning::Enabled || listed.stamp.is_hidden;
        let position = stays.then_some(listed.version.id);
        match rewrite_version(object, &listed.id(), position, self.job.action, room).await {
            // A key that clients keep overwriting would hold up the rewrite for ever. Wait only for the version that was listed.
            Err(error) if error.retry_scope() == RetryScope::Key => {
                let read = object.find_at(listed.version.id, false);
                read.await?
                    .map_or(Ok(RewriteOutcome::Unchanged), |_| Err(error))
            }
            result => result,
        }
    }

    /// Counts the results, and moves the cursor up to the first version that must wait, whose error it returns.
    fn record(
        &self,
        progress: &mut RewriteProgress,
        results: Vec<(&WalkedVersion, VersionResult)>,
    ) -> Result<(), OperationError> {
        for (listed, result) in &results {
            if let Ok(outcome @ (RewriteOutcome::Rewritten | RewriteOutcome::OldBodyRetained)) =
                result
            {
                progress.rewritten += 1;
                progress.rewritten_bytes = progress.rewritten_bytes.saturating_add(listed.size());
                progress.retained += u64::from(*outcome == RewriteOutcome::OldBodyRetained);
            }
        }
        for (listed, result) in results {
            match result {
                Ok(_) => {}
                Err(error) if must_wait(&error) => return Err(error),
                Err(error) => {
                    // Only the log names the key: the right to see jobs does not cover the names of objects.
                    let why = error.describe();
                    tracing::warn!(bucket = %self.job.bucket, key = %listed.key, version = listed.id().as_str(), %why, "cannot rewrite a version");
                    report::error(&why);
                    progress.failed += 1;
                    progress.last_error = Some(why);
                }
            }
            progress.scanned += 1;
            progress.after = Some((listed.key.clone(), listed.version.id));
        }
        Ok(())
    }
}

fn first_batch(listed: &[WalkedVersion]) -> &[WalkedVersion] {
    let mut bytes = 0_u64;
    let last = listed.iter().position(|it| {
        bytes = bytes.saturating_add(it.size());
        bytes > BYTES_PER_STEP
    });
    last.map_or(listed, |last| &listed[..=last])
}

fn report_progress(progress: &RewriteProgress) {
    report::progress(
        progress.scanned,
        progress.total.map(|total| total.max(progress.scanned)),
        "versions",
    );
}

fn must_wait(error: &OperationError) -> bool {
    error.retry_scope() != RetryScope::Never
}
