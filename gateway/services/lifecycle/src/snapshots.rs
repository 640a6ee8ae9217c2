//! The shared job that takes scheduled snapshots, and deletes the oldest of them. `pace` says when.

mod pace;

use pace::{POLL_EVERY, Plan, Watch, after_taking};
use parking_lot::Mutex;
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::{
    Bucket, CachedPoll, Catalog, RoleState, ScheduleProgress, SnapshotError, SnapshotSchedule,
};
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step, report,
    schedule,
};
use ringfort_replication::Replicator;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How often a gateway searches the buckets for schedules that lack their job: a backup or a crash leaves those.
const SEARCH_EVERY: Duration = Duration::from_mins(10);
/// With a site's schedule, every new bucket lacks one. A search then waits only this many times as long as the last one took.
const SEARCH_PAUSES: u32 = 20;

/// Follows the schedules of all buckets. Never returns.
#[boxed]
pub async fn run_snapshot_schedules(catalog: Catalog, replicator: Replicator) {
    let environment = catalog.coordinator().environment().clone();
    let worker = Worker {
        catalog,
        replicator,
        listing: CachedPoll::default(),
        watches: Mutex::default(),
        resting_until: Mutex::default(),
        last_search: Mutex::new((Instant::now(), Duration::ZERO)),
    };
    schedule(worker, &environment).await;
}

struct Worker {
    catalog: Catalog,
    replicator: Replicator,
    listing: CachedPoll<(Option<SnapshotSchedule>, Vec<BucketName>)>,
    watches: Mutex<BTreeMap<BucketName, Watch>>,
    resting_until: Mutex<BTreeMap<BucketName, Instant>>,
    last_search: Mutex<(Instant, Duration)>,
}

impl SharedJob for Worker {
    type Item = BucketName;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: Some(POLL_EVERY),
            at_once: 4,
            lease: LeaseTerms::lasting(Duration::from_secs(30)),
            recheck_after: POLL_EVERY,
            backoff: Backoff::seconds(5, 60),
        }
    }

    fn describe(&self, name: &BucketName) -> String {
        format!("bucket {name}")
    }

    async fn list(&self) -> Result<Vec<BucketName>, Interrupted> {
        let catalog = &self.catalog;
        let query = async { tokio::try_join!(catalog.site_schedule(), catalog.schedule_jobs()) };
        let (of_site, mut names) = self.listing.get(catalog, query).await?;
        if let Err(why) = self.search_buckets(of_site).await {
            report::error(why);
        }
        let is_listed = |name: &BucketName| names.binary_search(name).is_ok();
        self.watches.lock().retain(|name, _| is_listed(name));
        let (mut resting, now) = (self.resting_until.lock(), Instant::now());
        resting.retain(|name, until| *until > now && is_listed(name));
        names.retain(|name| !resting.contains_key(name));
        Ok(names)
    }

    async fn run(&self, name: &BucketName, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let catalog = &self.catalog;
        // The progress comes first, so that the bucket has every snapshot that it counts.
        let mut register = catalog.schedule_job(name).await?;
        let Some(mut job) = register.record.clone() else {
            return Ok(Step::Done);
        };
        let bucket = catalog.apply_site_schedule(name).await?;
        let Some((schedule, bucket)) = bucket.and_then(|it| Some((it.running_schedule()?, it)))
        else {
            catalog.forget_schedule_job(name).await?;
            return Ok(Step::Done);
        };
        // A new generation would make the failover start again.
        if bucket.role_state() == Some(RoleState::HandingOver) {
            return Ok(Step::Done);
        }
        let (watch, newest) = (
            self.observe(name, job.progress),
            bucket.scheduled_snapshots().next_back(),
        );
        let (mut progress, prunes) =
            match watch.plan(schedule, newest, (Instant::now(), self.now_ms())) {
                Plan::Rest(pause) => {
                    let until = Instant::now() + pause;
                    self.resting_until.lock().insert(name.clone(), until);
                    return Ok(Step::Done);
                }
                Plan::Save(progress) => (progress, None),
                Plan::Take { progress, prunes } => (progress, Some(prunes)),
            };
        let planned_at = Instant::now();
        job.lease = holder.acquire(job.lease)?;
        register.save(job.clone()).await?;
        let outcome = match prunes {
            Some(prunes) => self.take_and_prune(&bucket, prunes, &mut progress).await,
            None => Ok(()),
        };
        // The stopwatch goes on from this save, so it would miss the time that the work has taken.
        let worked_ms = u64::try_from(planned_at.elapsed().as_millis()).unwrap_or(0);
        progress.running_ms = progress.running_ms.saturating_add(worked_ms);
        (job.lease, job.progress) = (Lease::default(), progress);
        register.save(job).await?;
        self.observe(name, progress);
        outcome.map_err(|why| Interrupted::Failed(why.to_string()))?;
        Ok(Step::Done)
    }
}

impl Worker {
    fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }

    fn observe(&self, name: &BucketName, stored: ScheduleProgress) -> Watch {
        let (mut watches, now) = (self.watches.lock(), Instant::now());
        let watch = watches
            .entry(name.clone())
            .or_insert(Watch::new(stored, now));
        watch.observe(stored, now);
        *watch
    }

    #[boxed]
    async fn search_buckets(&self, site: Option<SnapshotSchedule>) -> Result<(), SnapshotError> {
        let (began, (earlier, took)) = (Instant::now(), *self.last_search.lock());
        if began - earlier < site.map_or(SEARCH_EVERY, |_| SEARCH_EVERY.min(took * SEARCH_PAUSES)) {
            return Ok(());
        }
        self.last_search.lock().0 = began;
        for bucket in self.catalog.buckets_with_snapshots().await? {
            if let Err(why) = self.visit_bucket(&bucket, site).await {
                report::error(format_args!("bucket {}: {why}", bucket.name));
            }
        }
        self.last_search.lock().1 = began.elapsed();
        Ok(())
    }

    /// Gives a bucket's schedule its job, and deletes the snapshots of a site's schedule that has ended.
    async fn visit_bucket(
        &self,
        bucket: &Bucket,
        site: Option<SnapshotSchedule>,
    ) -> Result<(), SnapshotError> {
        if bucket.running_schedule().is_some() || (site.is_some() && bucket.follows_site()) {
            self.catalog.add_schedule_job(&bucket.name).await?;
        }
        if !self.catalog.site_snapshots_have_ended(bucket, site).await? {
            return Ok(());
        }
        while let Some(oldest) = self.catalog.prune_snapshot(bucket, true).await? {
            audit(bucket, "DeleteSnapshot", &oldest.name);
        }
        // A kept copy goes at the first visit that finds it without snapshots.
        let is_spent = bucket.kept.is_some() && bucket.snapshots.list.is_empty();
        if is_spent && self.catalog.coordinator().deletion_hold().await.is_none() {
            self.catalog.delete_bucket(bucket).await?;
            audit(bucket, "DeleteBucket", "");
        }
        Ok(())
    }

    #[boxed]
    async fn take_and_prune(
        &self,
        bucket: &Bucket,
        prunes: bool,
        progress: &mut ScheduleProgress,
    ) -> Result<(), SnapshotError> {
        let prefix = bucket.site_schedule().map_or("auto-", |_| "site-");
        let name = bucket.dated_snapshot_name(prefix, self.now_ms());
        let complete_ms = self.replicator.complete_before_ms(bucket).await;
        let taken = self
            .catalog
            .create_snapshot(bucket, &name, true, complete_ms)
            .await;
        if let Ok(snapshot) = &taken {
            audit(bucket, "CreateSnapshot", &snapshot.name);
            *progress = after_taking(*progress, snapshot);
        }
        // Also after a failure, because the surplus may be what leaves no room.
        while prunes && let Some(oldest) = self.catalog.prune_snapshot(bucket, false).await? {
            audit(bucket, "DeleteSnapshot", &oldest.name);
        }
        taken?;
        if prunes {
            progress.pruned_at_ms = progress.running_ms;
        }
        Ok(())
    }
}

fn audit(bucket: &Bucket, action: &str, snapshot: &str) {
    AuditEvent {
        by: "snapshot schedule",
        account: &bucket.owner,
        action,
        what: bucket.name.as_str(),
        value: snapshot,
        ..AuditEvent::default()
    }
    .write();
}
