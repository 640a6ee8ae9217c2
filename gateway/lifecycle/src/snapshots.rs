//! The shared job that takes scheduled snapshots, and deletes the oldest of them. `pace` says when.

mod pace;

use futures_util::future::BoxFuture;
use pace::{POLL_EVERY, Plan, Watch, after_taking};
use parking_lot::Mutex;
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::{
    Bucket, CachedPoll, Catalog, CatalogError, RoleState, ScheduleProgress, Snapshot,
    SnapshotError, SnapshotSchedule,
};
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step, report,
    schedule,
};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::BucketName;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How often a gateway searches the buckets for schedules that lack their job: a backup or a crash leaves those.
const SEARCH_EVERY: Duration = Duration::from_mins(10);

/// Finds the time before which a bucket lacks no replica.
pub type Completeness = Box<dyn Fn(Bucket) -> BoxFuture<'static, Option<u64>> + Send + Sync>;

/// The site's schedule, and the revisions of the buckets that are known to agree with it.
type Spread = (Option<SnapshotSchedule>, BTreeSet<(BucketName, Ballot)>);

/// Follows the schedules of all buckets. Never returns.
#[boxed]
pub async fn run_snapshot_schedules(catalog: Catalog, completeness: Completeness) {
    let environment = catalog.coordinator().environment().clone();
    let worker = Worker {
        catalog,
        completeness,
        spread: Mutex::default(),
        spreading: CachedPoll::default(),
        listing: CachedPoll::default(),
        watches: Mutex::default(),
        resting_until: Mutex::default(),
        searched_at: Mutex::new(Instant::now()),
    };
    schedule(worker, &environment).await;
}

struct Worker {
    catalog: Catalog,
    completeness: Completeness,
    spread: Mutex<Spread>,
    spreading: CachedPoll<()>,
    listing: CachedPoll<Vec<BucketName>>,
    watches: Mutex<BTreeMap<BucketName, Watch>>,
    resting_until: Mutex<BTreeMap<BucketName, Instant>>,
    searched_at: Mutex<Instant>,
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
        if !self.catalog.supports(ExtensionTag::SNAPSHOT_SCHEDULE) {
            return Ok(Vec::new());
        }
        if let Err(why) = self.add_missing_jobs().await {
            report::error(why);
        }
        let (spread, names) = tokio::join!(
            (self.spreading).get(&self.catalog, self.spread_site_schedule()),
            (self.listing).get(&self.catalog, self.catalog.schedule_jobs()),
        );
        spread.unwrap_or_else(report::error);
        let mut names = names?;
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
        let bucket = catalog.bucket_fresh(name).await?;
        let Some((schedule, bucket)) = bucket.and_then(|it| Some((it.running_schedule()?, it)))
        else {
            catalog.forget_schedule_job(name).await?;
            return Ok(Step::Done);
        };
        if bucket.site_schedule().is_some() {
            let current = catalog.pair_schedule().await?;
            if current != Some(schedule) {
                catalog.apply_site_schedule(&bucket, current).await?;
                return Ok(Step::Done);
            }
        }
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

    /// Reads each bucket once per change. One that fails holds up no other.
    #[boxed]
    async fn spread_site_schedule(&self) -> Result<(), CatalogError> {
        let (catalog, mut outcome) = (&self.catalog, Ok(()));
        let wanted = catalog.pair_schedule().await?;
        let (earlier, known) = self.spread.lock().clone();
        if wanted.or(earlier).is_none() {
            return outcome;
        }
        let mut agreeing = BTreeSet::new();
        for revision in catalog.bucket_revisions().await? {
            let applied = async {
                if (wanted != earlier || !known.contains(&revision))
                    && let Some(bucket) = catalog.bucket_fresh(&revision.0).await?
                {
                    catalog.apply_site_schedule(&bucket, wanted).await?;
                }
                Ok::<_, CatalogError>(())
            };
            let applied = applied.await;
            agreeing.extend(applied.is_ok().then_some(revision));
            outcome = outcome.and(applied);
        }
        *self.spread.lock() = (wanted, agreeing);
        outcome
    }

    #[boxed]
    async fn add_missing_jobs(&self) -> Result<(), SnapshotError> {
        if self.searched_at.lock().elapsed() < SEARCH_EVERY {
            return Ok(());
        }
        *self.searched_at.lock() = Instant::now();
        for bucket in self.catalog.buckets_with_snapshots().await? {
            if bucket.running_schedule().is_some() {
                self.catalog.add_schedule_job(&bucket.name).await?;
            }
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
        let complete_ms = (self.completeness)(bucket.clone()).await;
        let taken = self.catalog.create_snapshot(bucket, &name, true).await;
        if let Ok(snapshot) = &taken {
            audit(bucket, "CreateSnapshot", snapshot);
            *progress = after_taking(*progress, snapshot);
        }
        // Also after a failure, because the surplus may be what leaves no room.
        while prunes && let Some(oldest) = self.catalog.prune_snapshot(bucket).await? {
            audit(bucket, "DeleteSnapshot", &oldest);
        }
        let noted = (self.catalog).note_complete(bucket, taken?.generation, complete_ms);
        noted.await?;
        if prunes {
            progress.pruned_at_ms = progress.running_ms;
        }
        Ok(())
    }
}

fn audit(bucket: &Bucket, action: &str, snapshot: &Snapshot) {
    AuditEvent {
        by: "snapshot schedule",
        account: &bucket.owner,
        action,
        what: bucket.name.as_str(),
        value: &snapshot.name,
        ..AuditEvent::default()
    }
    .write();
}
