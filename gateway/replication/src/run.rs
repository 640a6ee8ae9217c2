//! One run at a link, under its lease: a delivery of events, and a step of the retries and of the pass.
//!
//! A run ends well only if each of its keys is up to date or in the retry queue, and the link's record says so. Only then does
//! the feed's cursor move, which is why the time in the status is never too late.

use crate::check::REPLACED;
use crate::check_record::CheckRecord;
use crate::key::{KeyTask, KeyWork};
use crate::link::Link;
use crate::plan::SyncReason;
use crate::record::{LinkIncarnation, LinkName, LinkRecord, MINUTE_MS, Progress, rules_digest};
use crate::remotes::KEYS_AT_ONCE;
use crate::retry_queue::{RetryEntry, RetryQueue, hash_of};
use crate::{ReplicationError, Replicator, metrics};
use ::metrics::counter;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_jobs::{Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Renew, Step};
use ringfort_objects::history::KeyHistory;
use ringfort_remote::RemoteError;
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use ringfort_wire::message::ClusterHealthRequest;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

pub(crate) const LEASE: LeaseTerms = LeaseTerms {
    length: Duration::from_secs(15),
    renew_every: Duration::from_secs(4),
};
/// A step begins no more keys after this long. A run with events makes one only if there was none for as long.
const STEP_MS: u64 = 2_000;
const ATTEMPTS_MAX: usize = 3;
/// The pauses between rounds over the retry queue.
const RETRY_BACKOFF: Backoff = Backoff::seconds(5, 600);
const ERROR_CHARS_MAX: usize = 500;

pub(crate) const PAUSED: &str = "it is paused, because a recovery may have lost versions that the destination still has: see `ringfort replication compare`, then run `ringfort replication resume`";

/// A link's record, as the holder of its lease changes it. Operators change it too, so no write depends on an earlier read.
struct HeldRecord<'a> {
    replicator: &'a Replicator,
    name: &'a LinkName,
    holder: [u8; 16],
}

impl HeldRecord<'_> {
    async fn change(
        &self,
        change: impl Fn(&mut LinkRecord) + Send + Sync,
    ) -> Result<(), Interrupted> {
        let changed = self.replicator.update(self.name, |record| {
            (record.lease.holder == self.holder).then(|| change(record))
        });
        changed.await?.ok_or(Interrupted::Superseded)
    }
}

impl Renew for HeldRecord<'_> {
    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        self.change(|record| record.lease = lease).await
    }
}

impl Replicator {
    /// Runs a link of this bucket once. `More` means that a pass or a round of retries goes on.
    pub(crate) async fn run_link(
        &self,
        bucket: &Arc<Bucket>,
        name: &LinkName,
        events: &[KeyEvent],
        holder: &LeaseHolder,
    ) -> Result<Step, Interrupted> {
        let Some(link_incarnation) = LinkIncarnation::of(bucket, &name.destination) else {
            return Ok(Step::Done);
        };
        let (mut progress, was_cut) = self.claim(name, link_incarnation, holder).await?;
        let retry_queue = self.retry_queue(name);
        let pass_before = progress.pass.clone();
        let work = async {
            if was_cut || progress.failing_keys > 0 || progress.rules.is_none() {
                retry_queue.load().await?;
            }
            let outcome = self.work(
                bucket,
                (name, link_incarnation),
                &retry_queue,
                events,
                &mut progress,
            );
            let outcome = outcome.await;
            (progress.failing_keys, progress.failing_since_ms) = retry_queue.summary();
            outcome
        };
        let mut record = HeldRecord {
            replicator: self,
            name,
            holder: holder.id(),
        };
        // If a lost lease cancels the work on a key, the next look at that key settles it.
        let outcome = holder.hold(&mut record, work).await?;
        if progress.pass != pass_before {
            ringfort_jobs::report::note_progress();
        }
        if was_cut || outcome.is_err() {
            progress.doubt(self.now_ms());
        }
        progress.error = outcome.as_ref().err().map(shorten);
        let release = |record: &mut LinkRecord| {
            record.lease = Lease::default();
            if record.link_incarnation == Some(link_incarnation) {
                record.progress = progress.clone();
            }
        };
        record.change(release).await?;
        let has_ended_pass = outcome.inspect_err(|_| counter!(metrics::FAILED).increment(1))?;
        if has_ended_pass {
            self.note_check(
                bucket,
                (name, link_incarnation),
                CheckRecord::note_pass_ended,
            )
            .await?;
        }
        let has_more = progress.pass.is_some() || progress.retry_after.is_some();
        Ok(if has_more { Step::More } else { Step::Done })
    }

    /// Returns the progress, and whether the last run ended without saving it.
    async fn claim(
        &self,
        name: &LinkName,
        link_incarnation: LinkIncarnation,
        holder: &LeaseHolder,
    ) -> Result<(Progress, bool), Interrupted> {
        let era = self.era();
        self.update(name, |record| {
            record.enter(link_incarnation, era);
            if record.is_paused(era) {
                return Err(Interrupted::Failed(PAUSED.to_owned()));
            }
            let lease = holder.acquire(record.lease)?;
            if std::mem::take(&mut record.wants_copy) {
                record.progress.rules = None;
            }
            if std::mem::take(&mut record.wants_retry) {
                let progress = &mut record.progress;
                (progress.retry_ms, progress.retry_rounds) = (0, 0);
                progress.retry_after = None;
            }
            let last = std::mem::replace(&mut record.lease, lease);
            Ok((record.progress.clone(), last != Lease::default()))
        })
        .await?
    }

    /// Changes a link's record, which it creates if necessary.
    pub(crate) async fn update<R: Send>(
        &self,
        name: &LinkName,
        change: impl Fn(&mut LinkRecord) -> R + Send + Sync,
    ) -> Result<R, ReplicationError> {
        let register = name.register();
        let change = |slot: &mut Option<LinkRecord>| change(slot.get_or_insert_default());
        let updated = self.catalog.update_replication_record(&register, change);
        Ok(updated.await?)
    }

    /// Tells the link's checks something, with the nodes' time.
    async fn note_check(
        &self,
        bucket: &Bucket,
        (name, link_incarnation): (&LinkName, LinkIncarnation),
        note: impl Fn(&mut CheckRecord, u64) + Send + Sync,
    ) -> Result<(), ReplicationError> {
        let (_, clock_ms) = self.feed_status(bucket, &name.destination).await?;
        let noted = self.update_check(name, link_incarnation, |record| note(record, clock_ms));
        noted.await
    }

    /// Returns whether a pass has ended.
    #[boxed]
    async fn work(
        &self,
        bucket: &Arc<Bucket>,
        (name, link_incarnation): (&LinkName, LinkIncarnation),
        retry_queue: &RetryQueue<'_>,
        events: &[KeyEvent],
        progress: &mut Progress,
    ) -> Result<bool, ReplicationError> {
        let mut run = LinkRun {
            replicator: self,
            link: self.open_link(bucket, &name.destination).await?,
            link_incarnation,
            retry_queue,
            delivered_before_ms: OnceCell::new(),
            has_doubt: AtomicBool::new(false),
        };
        if !run.link.versioning.is_enabled {
            let check = self.check_record(name, link_incarnation).await?;
            run.link.check_versioning(check.was_versioned)?;
        }
        if progress.incarnation.is_some()
            && progress.incarnation.as_deref() != run.link.incarnation()
        {
            let note = |record: &mut CheckRecord, now_ms| record.note_faults(REPLACED, now_ms);
            self.note_check(bucket, (name, link_incarnation), note)
                .await?;
        }
        let now_ms = self.now_ms();
        if let Some((since_ms, _)) = progress
            .settling
            .filter(|_| progress.is_settling_due(now_ms))
        {
            progress.settling = Some((since_ms, now_ms + 5 * MINUTE_MS));
            if self.has_settled_since(since_ms).await {
                (progress.settling, progress.check_ms) = (None, now_ms);
            }
        }
        let rules = rules_digest(bucket, &name.destination);
        progress.begin_pass(rules, run.link.incarnation(), now_ms);
        run.link.is_settling = progress.settling.is_some();
        if progress.failing_keys == 0 {
            (progress.retry_ms, progress.retry_rounds) = (now_ms + RETRY_BACKOFF.pause_ms(0), 0);
            progress.retry_after = None;
        }
        let had_pass = progress.pass.is_some();
        run.deliver(events, progress).await?;
        let is_step_due = events.is_empty() || now_ms.abs_diff(progress.stepped_ms) >= STEP_MS;
        if is_step_due && (progress.pass.is_some() || progress.is_retry_due(now_ms)) {
            if progress.is_retry_due(now_ms) {
                run.retry_step(progress).await?;
            }
            run.pass_step(progress).await?;
            progress.stepped_ms = self.now_ms();
        }
        if run.has_doubt.load(Ordering::Relaxed) {
            progress.doubt(self.now_ms());
        }
        Ok(had_pass && progress.pass.is_none())
    }

    /// Whether all nodes have compared their rows since this time, and agree. Until then, a write that failed before the feed began
    /// may still be chosen, without an event.
    async fn has_settled_since(&self, since_ms: u64) -> bool {
        let coordinator = self.catalog.coordinator();
        let Some(layout) = coordinator.layout() else {
            return false;
        };
        for node in layout.control_ids().0 {
            let reply = coordinator.ask_node(node, ClusterHealthRequest {}).await;
            if let Some(health) = reply.ok().and_then(|it| it.seen) {
                let seen = health.replication;
                return seen.partitions_short == 0
                    && seen.uncompared.is_empty()
                    && seen.differing.is_empty()
                    && seen.compared_ms > Some(since_ms);
            }
        }
        false
    }
}

struct LinkRun<'a> {
    replicator: &'a Replicator,
    link: Link,
    link_incarnation: LinkIncarnation,
    retry_queue: &'a RetryQueue<'a>,
    delivered_before_ms: OnceCell<u64>,
    /// Whether a write had an unknown outcome.
    has_doubt: AtomicBool,
}

type StepOutcome<'a> = BoxFuture<'a, Result<(), ReplicationError>>;

impl LinkRun<'_> {
    async fn deliver(
        &self,
        events: &[KeyEvent],
        progress: &Progress,
    ) -> Result<(), ReplicationError> {
        let (link, mut keys) = (&self.link, BTreeMap::new());
        for KeyEvent { key, event } in events {
            let replicates_deletes =
                link.replicates_deletes(key.as_str()) && event.source.cause != Cause::Lifecycle;
            let is_ignored = match event.kind {
                EventKind::AclPut
                | EventKind::Transition
                | EventKind::RestorePost
                | EventKind::RestoreCompleted { .. }
                | EventKind::RestoreDelete => true,
                // Any other store needs its current version put right, and cannot send anything back.
                _ if !link.is_exact() => false,
                _ if event.source.cause == Cause::Replication => true,
                kind => kind == EventKind::Delete && !replicates_deletes,
            };
            if is_ignored || link.rules_of(key.as_str()).next().is_none() {
                continue;
            }
            let reason = match &progress.pass {
                Some(pass) if pass.will_copy(key.as_str()) => SyncReason::Copy,
                _ => SyncReason::Change,
            };
            keys.entry(key.as_str())
                .or_insert_with(|| KeyWork::new(key.clone(), reason))
                .add_event(event, replicates_deletes && link.is_exact());
        }
        let tasks = keys.into_values().map(|it| self.settle(it, None).boxed());
        let tasks: Vec<StepOutcome<'_>> = tasks.collect();
        let done = stream::iter(tasks).buffer_unordered(KEYS_AT_ONCE);
        done.try_collect::<()>().await
    }

    async fn retry_step(&self, progress: &mut Progress) -> Result<(), ReplicationError> {
        let hashes = self.retry_queue.after(progress.retry_after.as_deref());
        let pass = &progress.pass.clone().unwrap_or_default();
        let tasks = hashes.into_iter().map(|(hash, since_ms)| {
            let name = hash.clone();
            let task = async move {
                match self.retry_queue.get(&hash).await? {
                    Some(mut key)
                        if key.link_incarnation.bucket == self.link_incarnation.bucket =>
                    {
                        if pass.will_copy(key.work.key.as_str()) {
                            key.work.reason = SyncReason::Copy;
                        }
                        self.settle(key.work, Some(since_ms)).await
                    }
                    stale => Ok(self.retry_queue.remove(&hash, stale.as_ref()).await?),
                }
            };
            (name, task.boxed())
        });
        let tasks = tasks.collect();
        if step(tasks, &mut progress.retry_after, &mut 0).await? {
            let delay_ms = RETRY_BACKOFF.pause_ms(progress.retry_rounds);
            progress.retry_ms = self.replicator.now_ms() + delay_ms;
            progress.retry_rounds = progress.retry_rounds.saturating_add(1);
            progress.retry_after = None;
        }
        Ok(())
    }

    async fn pass_step(&self, progress: &mut Progress) -> Result<(), ReplicationError> {
        let (link, Some(pass)) = (&self.link, &mut progress.pass) else {
            return Ok(());
        };
        let after = pass.after.as_deref();
        let (reason, (keys, next)) = if pass.is_copy {
            (SyncReason::Copy, link.page(after).await?)
        } else {
            (SyncReason::Check, self.behind(after).await?)
        };
        let tasks = keys.into_iter().map(|history| {
            let dates = history.versions.iter().map(|it| it.modified_ms);
            // A date in the future does not tell since when the key is missing.
            let since_ms = dates
                .min()
                .filter(|it| *it <= self.replicator.now_ms() + MINUTE_MS)
                .unwrap_or(0);
            let name = history.key.as_str().to_owned();
            // Sending only the current object of a lost key would leave its older versions out for good.
            let is_shown = history
                .versions
                .last()
                .is_some_and(|it| it.object.is_some());
            let is_own = history.versions.iter().all(|it| !it.has_original_id);
            let reason = if is_shown && is_own {
                SyncReason::Copy
            } else {
                reason
            };
            let work = KeyWork::new(history.key, reason);
            (name, self.settle(work, Some(since_ms)).boxed())
        });
        let tasks = tasks.collect();
        if step(tasks, &mut pass.after, &mut pass.keys).await? {
            match next {
                Some(next) => pass.after = Some(next),
                None => progress.pass = None,
            }
        }
        Ok(())
    }

    /// The next keys of which the destination lacks something. What it has lost stays on record until a later round passes.
    #[boxed]
    async fn behind(
        &self,
        after: Option<&str>,
    ) -> Result<(Vec<KeyHistory>, Option<String>), ReplicationError> {
        let (replicator, link) = (self.replicator, &self.link);
        let page = link.pair(after).await?;
        let faults = replicator
            .confirm_faults(link, &page, false)
            .await?
            .findings()
            .faults;
        if !faults.is_empty() {
            let name = LinkName::new(&link.bucket, &link.destination);
            let note = |record: &mut CheckRecord, now_ms| record.note_faults(faults, now_ms);
            replicator
                .note_check(&link.bucket, (&name, self.link_incarnation), note)
                .await?;
        }
        let (_, behind) = link.compare(&page).await?;
        Ok((behind, page.next))
    }

    /// Brings a key up to date, or puts it in the retry queue. `since_ms` is the time of the oldest change in question, unless
    /// those are events.
    async fn settle(
        &self,
        mut work: KeyWork,
        since_ms: Option<u64>,
    ) -> Result<(), ReplicationError> {
        let hash = hash_of(&work.key);
        let earlier = self.retry_queue.get(&hash).await?;
        if let Some(earlier) = earlier
            .as_ref()
            .filter(|it| it.link_incarnation.bucket == self.link_incarnation.bucket)
        {
            work.add_queued(earlier.work.clone());
        }
        let Some(error) = self.attempt(&work).await? else {
            return Ok(self.retry_queue.remove(&hash, earlier.as_ref()).await?);
        };
        counter!(metrics::FAILED).increment(1);
        let since_ms = match since_ms {
            Some(since_ms) => since_ms,
            None => self.delivered_before_ms().await?,
        };
        work.changed = None;
        let key = RetryEntry {
            link_incarnation: self.link_incarnation,
            work,
            error: shorten(&error),
            failed_ms: self.replicator.now_ms(),
        };
        self.retry_queue.enqueue(key, since_ms).await
    }

    /// Returns why the key has failed, if it has. An error means that the whole link has.
    async fn attempt(&self, work: &KeyWork) -> Result<Option<ReplicationError>, ReplicationError> {
        let link = &self.link;
        if link.rules_of(work.key.as_str()).next().is_none() {
            return Ok(None);
        }
        let _slot = link.remote.slots.acquire().await;
        let (mut task, mut attempts) = (KeyTask::new(link, work), 0);
        let error = loop {
            let outcome = if link.is_exact() {
                task.sync_exact(attempts > 0).await
            } else {
                task.sync_plain().await
            };
            let Err(error) = outcome else {
                return Ok(None);
            };
            match &error {
                ReplicationError::Local(OperationError::BucketChanged) => return Err(error),
                ReplicationError::Remote(RemoteError::Refused { status: 412, .. })
                | ReplicationError::Local(_) => {}
                ReplicationError::Remote(remote) => {
                    // Only if the bucket still answers is the key to blame.
                    let probe = link.store().bucket_versioning(&link.destination.bucket);
                    probe.await?;
                    if matches!(remote, RemoteError::Refused { .. }) {
                        break error;
                    }
                    self.has_doubt.store(true, Ordering::Relaxed);
                }
                ReplicationError::Invalid(_) | ReplicationError::NotFound(_) => break error,
            }
            attempts += 1;
            if attempts == ATTEMPTS_MAX {
                break error;
            }
        };
        if let Some(position) = task.sending
            && let Err(error) = task.record(position, |it| it.has_failed = true).await
        {
            tracing::debug!(%error, "cannot mark a version as failed; its key is queued for a retry all the same");
        }
        Ok(Some(error))
    }

    /// The feed's time before this run's events. Unlike their own dates, it does not depend on the writers' clocks.
    async fn delivered_before_ms(&self) -> Result<u64, ReplicationError> {
        let read = || async {
            let status = self
                .replicator
                .feed_status(&self.link.bucket, &self.link.destination);
            Ok::<_, ReplicationError>(status.await?.0.delivered_before_ms)
        };
        self.delivered_before_ms
            .get_or_try_init(read)
            .await
            .copied()
    }
}

/// Runs tasks for a while, and moves the cursor past them in order. Returns whether it has run all.
async fn step(
    tasks: Vec<(String, StepOutcome<'_>)>,
    cursor: &mut Option<String>,
    count: &mut u64,
) -> Result<bool, ReplicationError> {
    let (names, tasks): (Vec<String>, Vec<StepOutcome<'_>>) = tasks.into_iter().unzip();
    let (mut names, end) = (
        names.into_iter(),
        Instant::now() + Duration::from_millis(STEP_MS),
    );
    let begun = stream::iter(tasks).take_while(move |_| ready(Instant::now() < end));
    let mut done = begun.buffered(KEYS_AT_ONCE).boxed();
    while done.try_next().await?.is_some() {
        *cursor = names.next();
        *count += 1;
    }
    Ok(names.len() == 0)
}

pub(crate) fn shorten(error: &ReplicationError) -> String {
    error.to_string().chars().take(ERROR_CHARS_MAX).collect()
}
