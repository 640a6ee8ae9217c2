//! One run at a link, under its lease: a delivery of events, and a step of the retries and of the pass.
//!
//! A run ends well only if each of its keys is up to date or queued, and the link's record says so. Only then does
//! the feed's cursor move, which is why the time in the status is never too late.

use crate::error::shorten;
use crate::link::Link;
use crate::link::key::KeyWork;
use crate::link::reason::SyncReason;
use crate::link::remotes::KEYS_AT_ONCE;
use crate::send::retry_queue::RetryQueue;
use crate::send::settle::{LinkRun, Origin};
use crate::send::transfer_queue::TransferQueue;
use crate::state::check_record::{CheckRecord, REPLACED};
use crate::state::record::{
    LinkIncarnation, LinkName, LinkRecord, MINUTE_MS, Progress, rules_digest,
};
use crate::{ReplicationError, Replicator, metrics};
use ::metrics::counter;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::skip::skip_damaged;
use ringfort_jobs::{Backoff, Interrupted, Lease, LeaseHolder, LeaseTerms, Renew, Step};
use ringfort_objects::history::KeyHistory;
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use ringfort_wire::message::ClusterHealthRequest;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const LEASE: LeaseTerms = LeaseTerms {
    length: Duration::from_secs(15),
    renew_every: Duration::from_secs(4),
};
/// A step begins no more keys after this long. A run with events makes one only if there was none for as long.
const STEP_MS: u64 = 2_000;
/// How old the destination's last answer may be when events are sent.
pub(crate) const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);
/// The pauses between rounds over the retry queue.
const RETRY_BACKOFF: Backoff = Backoff::seconds(5, 600);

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
        let transfers = self.transfer_queue(name);
        let (pass_before, doubt_before_ms) = (progress.pass.clone(), progress.doubt_ms);
        let was_unsettled = progress.is_unsettled();
        let work = async {
            if was_cut || progress.failing_keys > 0 || progress.rules.is_none() {
                retry_queue.load().await?;
            }
            transfers.load().await?;
            let outcome = self.work(
                bucket,
                (name, link_incarnation),
                (&retry_queue, &transfers),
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
        // A snapshot or a new setting interrupts the run. That is no failure of the link, and the next run begins at once.
        let is_interrupted = self.is_interrupted(bucket, &outcome).await;
        if !is_interrupted {
            progress.error = outcome.as_ref().err().map(shorten);
        }
        let release = |record: &mut LinkRecord| {
            record.lease = Lease::default();
            if record.link_incarnation == Some(link_incarnation) {
                // A transfer in the background may have noted a doubt meanwhile.
                let has_doubt = record.progress.doubt_ms != doubt_before_ms;
                let has_settled = was_unsettled && !record.progress.is_unsettled();
                record.progress = progress.clone();
                if has_doubt {
                    record.progress.doubt(self.now_ms());
                }
                if has_settled {
                    record.progress.note_settled(self.now_ms());
                }
            }
        };
        record.change(release).await?;
        transfers.remove_parked().await?;
        if outcome.is_err() && !is_interrupted {
            counter!(metrics::FAILED).increment(1);
        }
        let has_ended_pass = outcome?;
        if has_ended_pass {
            self.note_check(
                bucket,
                (name, link_incarnation),
                CheckRecord::note_pass_ended,
            )
            .await?;
        }
        let has_pass = progress.pass.is_some() || progress.is_completing_copy();
        let has_more = (has_pass && !transfers.is_crowded()) || progress.retry_after.is_some();
        Ok(if has_more { Step::More } else { Step::Done })
    }

    /// Whether work has failed only because its bucket has changed since it was read. Otherwise, the failure may last.
    pub(crate) async fn is_interrupted<T: Sync>(
        &self,
        bucket: &Bucket,
        outcome: &Result<T, ReplicationError>,
    ) -> bool {
        matches!(
            outcome,
            Err(ReplicationError::Local(OperationError::BucketChanged))
        ) && matches!(self.catalog.has_changed(bucket).await, Ok(true))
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

    /// Opens a link, unless something forbids sending. Every run and every transfer in the background begins with this.
    #[boxed]
    pub(crate) async fn open_for_sending(
        &self,
        bucket: &Arc<Bucket>,
        (name, link_incarnation): (&LinkName, LinkIncarnation),
        answer_age: Duration,
    ) -> Result<Link, ReplicationError> {
        let link = self
            .open_link_within(bucket, &name.destination, answer_age)
            .await?;
        if !link.versioning.is_enabled {
            let check = self.check_record(name, link_incarnation).await?;
            link.check_versioning(check.was_versioned)?;
        }
        // A closed gate fails the link, and not each of its keys.
        link.pass_gate().await?;
        Ok(link)
    }

    /// Returns whether a pass has ended.
    #[boxed]
    async fn work(
        &self,
        bucket: &Arc<Bucket>,
        (name, link_incarnation): (&LinkName, LinkIncarnation),
        (retry_queue, transfers): (&RetryQueue<'_>, &TransferQueue<'_>),
        events: &[KeyEvent],
        progress: &mut Progress,
    ) -> Result<bool, ReplicationError> {
        let is_plain_sailing =
            !events.is_empty() && progress.error.is_none() && progress.pass.is_none();
        let age = if is_plain_sailing {
            ANSWER_AGE_MAX
        } else {
            Duration::ZERO
        };
        let link = self
            .open_for_sending(bucket, (name, link_incarnation), age)
            .await?;
        let mut run = LinkRun::new(self, (link, link_incarnation), (retry_queue, transfers));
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
                progress.note_settled(now_ms);
            }
        }
        let rules = rules_digest(bucket, &name.destination);
        if progress.rules != Some(rules) {
            self.update_mirror(name, |it| it.has_acls = true).await?;
        }
        progress.begin_pass(rules, run.link.incarnation(), now_ms);
        run.link.is_settling = progress.settling.is_some();
        if progress.is_copying() || progress.failing_keys > 0 {
            run.link.refills = self.is_refill(&run.link, name, link_incarnation).await?;
        }
        if progress.failing_keys == 0 {
            (progress.retry_ms, progress.retry_rounds) = (now_ms + RETRY_BACKOFF.pause_ms(0), 0);
            progress.retry_after = None;
        }
        let had_pass = progress.pass.is_some();
        run.park_failed_transfers().await?;
        run.deliver(events, progress).await?;
        self.note_erasures(&run.link, events, transfers).await?;
        let is_step_due = events.is_empty() || now_ms.abs_diff(progress.stepped_ms) >= STEP_MS;
        if is_step_due && (progress.pass.is_some() || progress.is_retry_due(now_ms)) {
            if progress.is_retry_due(now_ms) {
                run.retry_step(progress).await?;
            }
            if !transfers.is_crowded() {
                run.pass_step(progress).await?;
            }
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
                EventKind::AclPut => !link.is_pair(),
                EventKind::Transition
                | EventKind::RestorePost
                | EventKind::RestoreCompleted { .. }
                | EventKind::RestoreDelete => true,
                // Any other store needs its current version put right, and cannot send anything back.
                _ if link.is_plain() => false,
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
                .add_event(event, link);
        }
        let versions = events.iter().map(|it| it.event.version).collect();
        link.announce(versions).await?;
        let tasks = keys
            .into_values()
            .map(|it| self.settle(it, Origin::Events).boxed());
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
                let (entry, link) = (self.retry_queue.get(&hash).await?, self.link_incarnation);
                let Some(mut work) = entry.clone().and_then(|it| it.into_work(link)) else {
                    return Ok(self.retry_queue.remove(&hash, entry.as_ref()).await?);
                };
                if pass.will_copy(work.key.as_str()) {
                    work.reason = SyncReason::Copy;
                }
                self.settle(work, Origin::Retry(since_ms)).await
            };
            // A damaged entry stays in the queue, so the link still counts it as failing.
            (name, task.map(|done| skip_damaged(done).map(drop)).boxed())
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
        let (after, is_copy) = (pass.after.as_deref(), pass.is_copy);
        let (reason, (keys, next)) = if is_copy {
            (SyncReason::Copy, link.page(after).await?)
        } else {
            (SyncReason::Check, self.behind(after).await?)
        };
        let versions = keys
            .iter()
            .flat_map(|it| &it.versions)
            .map(|it| it.position)
            .collect();
        link.announce(versions).await?;
        let tasks = keys.into_iter().map(|history| {
            let dates = history.versions.iter().map(|it| it.modified_ms);
            // A date in the future does not tell since when the key is missing.
            let since_ms = dates
                .min()
                .filter(|it| *it <= self.replicator.now_ms() + MINUTE_MS)
                .unwrap_or(0);
            let name = history.key.as_str().to_owned();
            let work = KeyWork::new(history.key, reason);
            (
                name,
                self.settle(work, Origin::Pass { since_ms, is_copy })
                    .boxed(),
            )
        });
        let tasks = tasks.collect();
        if step(tasks, &mut pass.after, &mut pass.keys).await? {
            match next {
                Some(next) => pass.after = Some(next),
                None => progress.end_pass(),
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
            if !link.bucket.has_replicas && link.is_emptied().await? {
                replicator.copy_link_again(&name).await?;
            }
        }
        let (_, behind) = link.compare(&page).await?;
        Ok((behind, page.next))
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
