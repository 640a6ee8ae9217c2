//! Applies lifecycle rules. Every gateway polls for work; one of them processes each bucket once a day.
//!
//! - `survey` finds what the rules will remove, without changing anything. Previews use it too;
//! - [`expire`](super::Expiry) checks each finding again and removes it;
//! - [`LifecycleJob`] records who has the job and its progress, so that another gateway can resume it.

use super::Expiry;
use super::{ExpiryCandidate, ExpiryKind, ExpiryScan, ScanCursor};
use crate::expire::{Removable, is_locked};
use crate::metrics;
use crate::record::{LifecycleJob, Removed};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use ringfort_catalog::failure::{OperationError, RetryScope};
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_coordinator::WriteError;
use ringfort_jobs::{
    Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Schedule, SharedJob, Step, report,
    schedule,
};
use ringfort_objects::{BucketPass, Objects};
use ringfort_replication::Replicator;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::lifecycle::{Lifecycle, LifecycleDay};
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_s3::versioning::Versioning;
use ringfort_tiers::Tiers;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How many times a day gateways poll for work.
const POLLS_PER_DAY: u32 = 144;
/// How many keys are processed at once.
const KEYS_AT_ONCE: usize = 8;
/// The minimum polling interval and lease, for tests with short days.
const SHORTEST: Duration = Duration::from_millis(500);

/// Applies the rules of all buckets. Never returns.
#[boxed]
pub async fn apply_rules(objects: Objects, tiers: Tiers, replicator: Replicator, day: Duration) {
    let worker = Worker {
        objects: objects.clone(),
        tiers,
        replicator,
        day: LifecycleDay::lasting(day),
        poll_every: (day / POLLS_PER_DAY).max(SHORTEST),
        known: Mutex::default(),
    };
    schedule(worker, objects.coordinator().environment()).await;
}

struct Worker {
    objects: Objects,
    tiers: Tiers,
    replicator: Replicator,
    day: LifecycleDay,
    poll_every: Duration,
    known: Mutex<KnownBuckets>,
}

/// What the last listing has found. It holds until a bucket changes.
#[derive(Default)]
struct KnownBuckets {
    /// `None` unless every bucket could be read.
    revisions: Option<Vec<(BucketName, Ballot)>>,
    /// The buckets with rules, each with the last day on which no work was left.
    done_on: BTreeMap<BucketName, Option<u64>>,
}

impl KnownBuckets {
    /// The buckets that may have work on this day. `None` if the buckets must be read again.
    fn due(&self, revisions: &[(BucketName, Ballot)], day: u64) -> Option<Vec<BucketName>> {
        let due = self.done_on.iter().filter(|it| *it.1 != Some(day));
        (self.revisions.as_deref()? == revisions).then(|| due.map(|it| it.0.clone()).collect())
    }
}

/// A day's work on one bucket.
struct ExpiryPass<'a> {
    worker: &'a Worker,
    survey: ExpiryScan<'a>,
}

impl BucketPass for ExpiryPass<'_> {
    type Cursor = (ScanCursor, Removed);
    type Record = LifecycleJob;

    /// Removes what is due on one page.
    async fn visit(&self, (scan_cursor, removed): &mut Self::Cursor) -> Result<Step, Interrupted> {
        let mut page = self.survey.page(scan_cursor.clone()).await;
        let is_last = page.as_ref().is_ok_and(|it| it.next.is_none());
        if is_last && self.survey.bucket.snapshots.notes.has_hidden {
            page = self.survey.hidden_page(scan_cursor.clone()).await;
        }
        let page = page.map_err(OperationError::from)?;
        // A hold may have begun during the pass. The cursor stays, so this page is visited again after the release.
        if !page.found.is_empty() && self.survey.coordinator.deletion_hold().await.is_some() {
            return Err(Interrupted::Superseded);
        }
        // An expiration deals with all versions of its key, but a transition only with one.
        let judged = if self.survey.lifecycle.has_transitions() {
            &[]
        } else {
            &page.found[..]
        };
        let next = page.next.map(|next| next.past(judged));
        self.worker
            .remove_all(&self.survey, page.found, removed)
            .await?;
        let count = removed.counts().iter().map(|(_, count)| count).sum();
        report::progress(count, None, "expired");
        let Some(next) = next else {
            return Ok(Step::Done);
        };
        *scan_cursor = next;
        Ok(Step::More)
    }

    fn lease(record: &mut Self::Record) -> &mut Lease {
        &mut record.lease
    }

    fn store(&self, job: &mut LifecycleJob, (cursor, removed): &Self::Cursor, is_done: bool) {
        job.cursor = if is_done { Vec::new() } else { cursor.encode() };
        (job.removed, job.is_done) = (*removed, is_done);
    }
}

impl SharedJob for Worker {
    type Item = BucketName;

    fn schedule(&self) -> Schedule {
        let lease = LeaseTerms::lasting((self.poll_every / 5).max(SHORTEST));
        Schedule {
            list_every: None,
            at_once: 1,
            lease,
            recheck_after: lease.renew_every,
            backoff: Backoff {
                first: lease.length,
                max: self.poll_every,
            },
        }
    }

    fn describe(&self, name: &BucketName) -> String {
        format!("bucket {}", name.as_str())
    }

    /// A listing may read every bucket, so gateways do not list in step with each other.
    async fn changed(&self) {
        sleep(self.poll_every).await;
    }

    async fn list(&self) -> Result<Vec<BucketName>, Interrupted> {
        let catalog = self.objects.catalog();
        let revisions = catalog.bucket_revisions().await?;
        let due = self.known.lock().due(&revisions, self.today());
        if let Some(names) = due {
            return Ok(names);
        }
        let names: Vec<_> = revisions.iter().map(|it| it.0.clone()).collect();
        let found: Vec<BucketLookup> = stream::iter(names)
            .map(|name| async move { (catalog.bucket_fresh(&name).await, name) }.boxed())
            .buffered(KEYS_AT_ONCE)
            .collect()
            .await;
        let (buckets, are_all) = with_rules(found);
        if are_all {
            let ids: BTreeSet<_> = buckets.iter().map(|it| it.reference.id).collect();
            LifecycleJob::forget_others(catalog, &ids).await?;
        }
        *self.known.lock() = KnownBuckets {
            revisions: are_all.then_some(revisions),
            done_on: buckets.iter().map(|it| (it.name.clone(), None)).collect(),
        };
        Ok(buckets.iter().map(|it| it.name.clone()).collect())
    }

    async fn run(&self, name: &BucketName, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let bucket = self.objects.catalog().bucket_fresh(name).await?;
        let Some(bucket) = bucket.filter(|it| it.needs_lifecycle() && it.runs_lifecycle()) else {
            return Ok(Step::Done);
        };
        let lifecycle = bucket.lifecycle.clone().unwrap_or_default();
        let outcome = self.work(&bucket, &lifecycle, holder).await;
        if matches!(outcome, Err(Interrupted::Failed(_))) {
            metrics::lifecycle_failed();
        }
        outcome
    }
}

impl Worker {
    fn today(&self) -> u64 {
        self.day
            .of(self.objects.coordinator().environment().now_ms())
    }

    /// Does some of today's work on a bucket, unless it is done.
    async fn work(
        &self,
        bucket: &Bucket,
        lifecycle: &Lifecycle,
        holder: &LeaseHolder,
    ) -> Result<Step, Interrupted> {
        let now_ms = self.objects.coordinator().environment().now_ms();
        let objects = &self.objects;
        let read = LifecycleJob::read(objects.catalog(), bucket, self.day.of(now_ms));
        let (register, job) = read.await?;
        // Mark the day as done only if no job is left for it. A pass that has ended proves less, because it may belong to an
        // earlier day.
        if let Some(done_on) = self.known.lock().done_on.get_mut(&bucket.name) {
            *done_on = job.is_none().then_some(self.day.of(now_ms));
        }
        let Some(job) = job else {
            return Ok(Step::Done);
        };
        // The day's work stays open, so every poll looks for the release.
        if objects.coordinator().deletion_hold().await.is_some() {
            return Ok(Step::Done);
        }
        let survey = ExpiryScan {
            coordinator: self.objects.coordinator(),
            bucket,
            lifecycle,
            day: self.day,
            until_ms: now_ms,
        };
        let mut cursor = (ScanCursor::decode(&job.cursor), job.removed);
        let pass = ExpiryPass {
            worker: self,
            survey,
        };
        let step = objects.run_pass(&pass, holder, register, job, &mut cursor);
        if step.await? == Step::More {
            return Ok(Step::More);
        }
        let (_, removed) = cursor;
        tracing::info!(
            bucket = bucket.name.as_str(),
            objects = removed.objects,
            older_versions = removed.older_versions,
            delete_markers = removed.delete_markers,
            uploads = removed.uploads,
            bytes = removed.bytes,
            "applied lifecycle rules"
        );
        Ok(Step::Done)
    }

    /// `None` unless the bucket is one of a pair. After a failure, no version may go.
    async fn ask_pair(&self, bucket: &Bucket, found: &[ExpiryCandidate]) -> Option<Removable> {
        let kinds = [ExpiryKind::OlderVersion, ExpiryKind::DeleteMarker];
        let keys: BTreeSet<_> = found
            .iter()
            .filter(|it| kinds.contains(&it.what))
            .map(|it| it.key.clone())
            .collect();
        let replicator = &self.replicator;
        let removable = match bucket.follows_site() {
            _ if keys.is_empty() => return None,
            true => replicator.absent_at_leader(bucket, keys).await,
            false if bucket.settings.replication.is_none() => return None,
            false => (replicator.replaced_at_follower(bucket, keys).await).transpose()?,
        };
        let removable = removable.inspect_err(|error| {
            metrics::lifecycle_failed();
            tracing::warn!(bucket = bucket.name.as_str(), %error, "cannot ask the paired site; older versions stay until tomorrow");
        });
        Some(removable.unwrap_or_default())
    }

    /// Removes what was found, a few keys at a time.
    async fn remove_all(
        &self,
        survey: &ExpiryScan<'_>,
        found: Vec<ExpiryCandidate>,
        removed: &mut Removed,
    ) -> Result<(), Interrupted> {
        let removable = self.ask_pair(survey.bucket, &found).await;
        let expiry = Expiry {
            removable: removable.as_ref(),
            objects: &self.objects,
            bucket: survey.bucket,
            lifecycle: survey.lifecycle,
            day: self.day,
        };
        let mut keys: BTreeMap<ObjectKey, Vec<ExpiryCandidate>> = BTreeMap::new();
        for found in found {
            keys.entry(found.key.clone()).or_default().push(found);
        }
        let mut done = stream::iter(keys)
            .map(|(key, found)| {
                async move { apply(expiry, &self.tiers, &key, &found).await }.boxed()
            })
            .buffer_unordered(KEYS_AT_ONCE);
        let mut passed_over = 0_u64;
        let mut why = None;
        let mut failure = None;
        while let Some(result) = done.next().await {
            match result {
                Ok(of_key) => {
                    metrics::lifecycle_removed(of_key.counts(), of_key.bytes);
                    *removed += of_key;
                }
                // By the replicas' clocks, a lock has not expired yet.
                Err(error) if is_locked(&error) => {}
                Err(error) if concerns_one_key(&error) => {
                    metrics::lifecycle_failed();
                    passed_over += 1;
                    why = Some(error.describe());
                }
                Err(error) => failure = Some(Interrupted::from(error)),
            }
        }
        if let Some(why) = why {
            report::error(&why);
            tracing::warn!(
                bucket = survey.bucket.name.as_str(),
                keys = passed_over,
                %why,
                "lifecycle rules skip some keys until tomorrow"
            );
        }
        failure.map_or(Ok(()), Err)
    }
}

/// The result of looking up a bucket, and its name.
type BucketLookup = (Result<Option<Arc<Bucket>>, CatalogError>, BucketName);

/// The open buckets with rules, and whether the list is complete: buckets that are between two states are left out.
fn with_rules(found: Vec<BucketLookup>) -> (Vec<Arc<Bucket>>, bool) {
    let mut buckets = Vec::new();
    let mut are_all = true;
    for (bucket, name) in found {
        match bucket {
            Ok(bucket) => buckets.extend(
                bucket.filter(|bucket| bucket.needs_lifecycle() && bucket.runs_lifecycle()),
            ),
            Err(error) => {
                are_all = false;
                let bucket = name.as_str();
                tracing::warn!(bucket, %error, "cannot look up the lifecycle rules of a bucket; trying again");
                report::error(format_args!("bucket {bucket}: {error}"));
            }
        }
    }
    (buckets, are_all)
}

/// Whether the key can wait for tomorrow's pass while the others go on. Full disks stop no pass, because its deletions free space.
fn concerns_one_key(failure: &OperationError) -> bool {
    matches!(failure.retry_scope(), RetryScope::Never | RetryScope::Key)
        || matches!(failure, OperationError::Write(WriteError::Full))
}

/// As on S3, a removal comes before a transition, and a transition before a delete marker.
async fn apply(
    expiry: Expiry<'_>,
    tiers: &Tiers,
    key: &ObjectKey,
    found: &[ExpiryCandidate],
) -> Result<Removed, OperationError> {
    // A recovery may have begun a new era since this page was listed.
    if expiry.objects.coordinator().awaits_release() {
        return Err(OperationError::BucketChanged);
    }
    let what: BTreeSet<ExpiryKind> = found.iter().map(|it| it.what).collect();
    let mut removed = Removed::default();
    if what.contains(&ExpiryKind::OlderVersion) || what.contains(&ExpiryKind::DeleteMarker) {
        removed += expiry.expire_versions(key).await?;
    }
    let is_replaced =
        what.contains(&ExpiryKind::Object) && expiry.bucket.versioning != Versioning::Enabled;
    let transitions: Vec<_> = found
        .iter()
        .filter_map(|it| it.transition.as_ref())
        .filter(|it| !(is_replaced && it.version == VersionId::Null))
        .collect();
    for planned in transitions {
        match expiry.begin_transition(tiers, key, planned, true).await {
            Ok(()) => {}
            // A client got in between.
            Err(error) if error.retry_scope() == RetryScope::Key => {}
            Err(error) if error.retry_scope() == RetryScope::Bucket => return Err(error),
            // A class that is full or down must not hold up expirations.
            Err(error) => {
                let why = error.describe();
                metrics::lifecycle_failed();
                tracing::warn!(bucket = expiry.bucket.name.as_str(), %key, %why, "a transition waits until tomorrow");
                report::error(why);
                break;
            }
        }
    }
    if what.contains(&ExpiryKind::Object) {
        removed += expiry.expire_object(key).await?;
    }
    if what.contains(&ExpiryKind::Hidden) {
        let sizes = expiry.object(key).free_hidden().await?;
        removed.older_versions += sizes.len() as u64;
        removed.bytes += sizes.iter().sum::<u64>();
    }
    if what.contains(&ExpiryKind::Upload) {
        removed += expiry.abort_uploads(key).await?;
    }
    Ok(removed)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_catalog::Sharing;
    use ringfort_coordinator::BucketRef;
    use ringfort_ring::id::Generation;
    use ringfort_s3::error::ErrorCode;
    use ringfort_s3::ownership::ObjectOwnership;
    use ringfort_types::id::BucketId;

    #[test]
    fn a_bucket_that_is_between_two_states_does_not_keep_the_others() {
        let name = |text: &str| BucketName::parse(text).unwrap();
        let bucket = |text: &str, lifecycle: Option<Lifecycle>| {
            let bucket = Bucket {
                name: name(text),
                reference: BucketRef {
                    id: BucketId([1; 16]),
                    generation: Generation(1),
                    shard_count: 1,
                    partition: None,
                    latest_snapshot: None,
                    sees_hidden: false,
                },
                owner: String::new(),
                region: String::new(),
                created_ms: 0,
                versioning: Versioning::Unversioned,
                lifecycle: lifecycle.map(Arc::new),
                notifications: Default::default(),
                settings: Default::default(),
                lock: None,
                quota: Default::default(),
                rate_limit: Default::default(),
                policy: None,
                pairing: Default::default(),
                has_replicas: false,
                role: None,
                import: None,
                feed: Default::default(),
                policy_source: None,
                has_unasked_versions: false,
                compression: None,
                handed_over_ms: None,
                kept: None,
                snapshot_schedule: None,
                snapshots: Default::default(),
                as_of: None,
                required_generation: None,
                sharing: Sharing::new(ObjectOwnership::default(), ""),
            };
            (Ok(Some(Arc::new(bucket))), name(text))
        };
        let rules = Some(Lifecycle::default());
        let mut found = vec![
            bucket("plain", None),
            bucket("ruled", rules),
            (Ok(None), name("gone")),
        ];
        let (buckets, are_all) = with_rules(found.clone());
        assert_eq!((buckets.len(), are_all), (1, true));
        found.insert(0, (Err(CatalogError::Busy), name("busy")));
        let (buckets, are_all) = with_rules(found);
        assert_eq!((buckets[0].name.as_str(), are_all), ("ruled", false));
    }

    #[test]
    fn a_key_that_stays_does_not_keep_the_others() {
        assert!(is_locked(&WriteError::Locked.into()));
        assert!(!is_locked(&WriteError::BucketChanged.into()));
        assert!(concerns_one_key(&WriteError::Full.into()));
        assert!(concerns_one_key(&WriteError::Conflict.into()));
        assert!(concerns_one_key(&ErrorCode::InvalidRequest.into()));
        let unreachable = WriteError::NotEnoughReplicas(String::new());
        assert!(!concerns_one_key(&unreachable.into()));
    }
}
