//! Sends the keys of a link's [transfer queue](crate::send::transfer_queue), each at its own pace.
//!
//! This has a lease of its own, so the link's runs go on beside it, on any gateway. It is safe to cancel at any time, and cheap
//! too, because bodies resume.

use crate::error::shorten;
use crate::link::Link;
use crate::link::key::KeyTask;
use crate::link::mode::{Meter, Mode};
use crate::link::reason::SyncReason;
use crate::plain::upload_record::uploads_folder;
use crate::send::run::ANSWER_AGE_MAX;
use crate::send::transfer_queue::{Ticket, Tickets, TransferQueue, bytes_of, has_failed};
use crate::state::record::{LinkIncarnation, LinkName, LinkRecord, MINUTE_MS};
use crate::state::wakeups::Task;
use crate::{ReplicationError, Replicator, metrics};
use ::metrics::counter;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::skip::MaybeDamage as _;
use ringfort_jobs::{Interrupted, Lease, LeaseHolder, Renew, Step};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Keys up to so many bytes, and how many of them are sent at once. So no key waits for much larger ones.
const SIZE_CLASSES: [(u64, usize); 4] =
    [(1 << 20, 32), (16 << 20, 16), (1 << 30, 4), (u64::MAX, 2)];
/// How often the queue is listed. Each key in it adds a millisecond.
const LIST_EVERY: Duration = Duration::from_millis(100);
/// How often the destination is asked whether it is still there, and still takes replicas.
const WATCH_EVERY: Duration = Duration::from_secs(10);
/// The pace is that of about so long.
const PACE_OVER: Duration = Duration::from_secs(30);

/// What the gateway that sends a link's transfers says about them. It exists only while they run or fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferRecord {
    lease: Lease,
    /// The bytes that have arrived, by the hash of each key that is under way.
    pub(crate) arrived: BTreeMap<String, u64>,
    pub(crate) bytes_per_second: u64,
    /// Why they have all failed.
    pub(crate) error: Option<String>,
}

#[cfg(test)]
ringfort_pins::pin!("replication-transfers", types: [TransferRecord]);

impl TransferRecord {
    /// Whether a gateway has lately renewed the lease. A wrong clock only hides the pace.
    pub(crate) fn is_running(&self, now_ms: u64) -> bool {
        (now_ms..now_ms + MINUTE_MS).contains(&self.lease.until_ms)
    }
}

/// What the keys under way have in common.
struct Transfers<'a> {
    replicator: &'a Replicator,
    name: &'a LinkName,
    incarnation: LinkIncarnation,
    queue: TransferQueue<'a>,
    /// The size class and the meter of each, by its hash.
    running: Mutex<BTreeMap<String, (usize, Arc<Meter>)>>,
    /// What the keys that have ended have sent.
    ended_bytes: Mutex<u64>,
    /// Whether the destination has answered, so that an earlier error is over.
    has_answered: AtomicBool,
}

struct HeldRecord<'a> {
    transfers: &'a Transfers<'a>,
    holder: [u8; 16],
    /// How many bytes had been sent at the last renewals.
    samples: VecDeque<(Instant, u64)>,
}

impl Renew for HeldRecord<'_> {
    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        let (transfers, holder) = (self.transfers, self.holder);
        let (arrived, sent) = transfers.progress();
        while self
            .samples
            .get(1)
            .is_some_and(|it| it.0.elapsed() >= PACE_OVER)
        {
            self.samples.pop_front();
        }
        let pace = self.samples.front().and_then(|(at, before)| {
            (u128::from(sent.saturating_sub(*before)) * 1_000).checked_div(at.elapsed().as_millis())
        });
        let bytes_per_second = pace.and_then(|it| u64::try_from(it).ok()).unwrap_or(0);
        self.samples.push_back((Instant::now(), sent));
        let renew = |slot: &mut Option<TransferRecord>| {
            let record = slot.as_mut().filter(|it| it.lease.holder == holder)?;
            (record.lease, record.bytes_per_second) = (lease, bytes_per_second);
            record.arrived.clone_from(&arrived);
            record
                .error
                .take_if(|_| transfers.has_answered.load(Relaxed));
            Some(())
        };
        let renewed = transfers.replicator.update_transfers(transfers.name, renew);
        renewed.await?.ok_or(Interrupted::Superseded)
    }
}

impl Replicator {
    /// Sends until the queue is empty. `More` means that the link has changed meanwhile.
    #[boxed]
    pub(crate) async fn run_transfers(
        &self,
        name: &LinkName,
        holder: &LeaseHolder,
    ) -> Result<Step, Interrupted> {
        let queue = self.transfer_queue(name);
        // In this order: a link that is set up again adds tickets only once its rules exist.
        let tickets = queue.list().await?;
        let bucket = self.catalog.bucket_fresh(&name.bucket).await?;
        let incarnation = bucket.and_then(|it| LinkIncarnation::of(&it, &name.destination));
        let Some(incarnation) = incarnation else {
            self.abort_uploads(name).await?;
            queue.clear(tickets).await?;
            self.update_transfers(name, |slot| *slot = None).await?;
            return Ok(Step::Done);
        };
        let is_paused = self
            .link_record(name, incarnation)
            .await?
            .is_paused(self.era());
        if is_paused || tickets.0.values().all(has_failed) {
            return Ok(Step::Done);
        }
        let claim = |slot: &mut Option<TransferRecord>| {
            let lease = holder.acquire(slot.as_ref().map(|it| it.lease).unwrap_or_default())?;
            let record = slot.get_or_insert_default();
            record.bytes_per_second = 0;
            Ok::<_, Interrupted>(std::mem::replace(&mut record.lease, lease) != Lease::default())
        };
        if self.update_transfers(name, claim).await?? {
            self.note_doubt(name).await?;
        }
        let transfers = Transfers {
            replicator: self,
            name,
            incarnation,
            queue,
            running: Mutex::default(),
            ended_bytes: Mutex::default(),
            has_answered: AtomicBool::new(false),
        };
        let mut record = HeldRecord {
            transfers: &transfers,
            holder: holder.id(),
            samples: VecDeque::from([(Instant::now(), 0)]),
        };
        let outcome = match holder.hold(&mut record, transfers.run(tickets)).await? {
            Err(ReplicationError::Local(OperationError::BucketChanged)) => Ok(Step::More),
            outcome => outcome,
        };
        let (arrived, _) = transfers.progress();
        if !arrived.is_empty() {
            self.note_doubt(name).await?;
        }
        let release = |slot: &mut Option<TransferRecord>| {
            if let Some(held) = slot.take_if(|it| it.lease.holder == holder.id()) {
                *slot = outcome.as_ref().err().map(|error| TransferRecord {
                    arrived: if arrived.is_empty() {
                        held.arrived
                    } else {
                        arrived.clone()
                    },
                    error: Some(shorten(error)),
                    ..TransferRecord::default()
                });
            }
        };
        self.update_transfers(name, release).await?;
        Ok(outcome.inspect_err(|_| counter!(metrics::FAILED).increment(1))?)
    }

    /// The record, as far as it concerns these tickets.
    pub(crate) async fn transfer_record(
        &self,
        name: &LinkName,
        tickets: &Tickets,
    ) -> Result<TransferRecord, ReplicationError> {
        if tickets.is_empty() {
            return Ok(TransferRecord::default());
        }
        let register = register(name);
        let record = self.catalog.replication_record(&register).await?;
        Ok(record.unwrap_or_default())
    }

    /// Whether the transfers of a link that has ended have left something, here or at the destination.
    #[boxed]
    pub(crate) async fn has_leftovers(&self, name: &LinkName) -> Result<bool, ReplicationError> {
        let (folder, register) = (uploads_folder(name), register(name));
        let record = self.catalog.replication_record::<TransferRecord>(&register);
        Ok(record.await?.is_some()
            || !self.transfer_queue(name).list().await?.is_empty()
            || !self.catalog.replication_records(&folder).await?.is_empty())
    }

    async fn update_transfers<R: Send>(
        &self,
        name: &LinkName,
        change: impl Fn(&mut Option<TransferRecord>) -> R + Send + Sync,
    ) -> Result<R, ReplicationError> {
        let register = register(name);
        Ok(self
            .catalog
            .update_replication_record(&register, change)
            .await?)
    }

    /// Notes that a write may land late.
    #[boxed]
    async fn note_doubt(&self, name: &LinkName) -> Result<(), ReplicationError> {
        self.update(name, |record| record.progress.doubt(self.now_ms()))
            .await
    }
}

impl Transfers<'_> {
    #[boxed]
    async fn run(&self, tickets: Tickets) -> Result<Step, ReplicationError> {
        let (link, _) = self.open(ANSWER_AGE_MAX).await?;
        self.has_answered.store(true, Relaxed);
        tokio::select! {
            biased;
            sent = self.send_all(tickets) => sent.map(|()| Step::Done),
            changed = self.watch(&link) => changed.map(|()| Step::More),
        }
    }

    /// The link as it is now. `BucketChanged` if it has ended or is paused.
    #[boxed]
    async fn open(&self, answer_age: Duration) -> Result<(Link, LinkRecord), ReplicationError> {
        let (replicator, name) = (self.replicator, self.name);
        let is_same =
            |it: &Arc<Bucket>| LinkIncarnation::of(it, &name.destination) == Some(self.incarnation);
        let bucket = replicator.catalog.bucket_fresh(&name.bucket).await?;
        let record = replicator.link_record(name, self.incarnation).await?;
        let bucket = bucket.filter(|it| is_same(it) && !record.is_paused(replicator.era()));
        let bucket = bucket.ok_or(OperationError::BucketChanged)?;
        let opening = replicator.open_for_sending(&bucket, (name, self.incarnation), answer_age);
        let mut link = opening.await?;
        // The run that begins a copy saves that only when it ends.
        let is_unsaved = !record.progress.has_rules_of(&bucket, &name.destination);
        link.is_settling = is_unsaved || record.progress.settling.is_some();
        link.refills = replicator.is_refill(&link, name, self.incarnation).await?;
        Ok((link, record))
    }

    /// Returns once the rules, the remote or the destination are no longer those of `first`. Fails if the line hangs.
    #[boxed]
    async fn watch(&self, first: &Link) -> Result<(), ReplicationError> {
        loop {
            sleep(WATCH_EVERY).await;
            let (link, _) = self.open(Duration::ZERO).await?;
            let is_same = link.rules == first.rules
                && link.incarnation() == first.incarnation()
                && Arc::ptr_eq(&link.remote, &first.remote);
            if !is_same {
                return Ok(());
            }
        }
    }

    #[boxed]
    async fn send_all(&self, tickets: Tickets) -> Result<(), ReplicationError> {
        let mut waiting = oldest_first(tickets);
        let mut listings = stream::unfold(0, move |keys: usize| async move {
            sleep(LIST_EVERY + Duration::from_millis(keys as u64)).await;
            let listed = self.queue.list().await;
            let keys = listed.as_ref().map_or(0, |it| it.0.len());
            Some((listed, keys))
        })
        .boxed();
        let mut sending = FuturesUnordered::new();
        // The keys whose tickets cannot be read. They fail the run only after all others have been sent.
        let mut damaged = BTreeMap::new();
        loop {
            waiting.retain(|(hash, tickets)| {
                let meter = self.start(hash, tickets);
                let is_waiting = meter.is_none();
                sending.extend(meter.map(|it| {
                    let sent = self.send_key(hash.clone(), tickets.clone(), it);
                    let hash = hash.clone();
                    async move { (hash, sent.await) }
                }));
                is_waiting
            });
            tokio::select! {
                biased;
                Some((hash, sent)) = sending.next() => match sent {
                    Err(error) if error.damage().is_some() => {
                        self.running.lock().remove(&hash);
                        damaged.insert(hash, error);
                    }
                    sent => sent?,
                },
                Some(listed) = listings.next() => {
                    waiting = oldest_first(listed?);
                    waiting.retain(|it| !damaged.contains_key(&it.0));
                    if waiting.is_empty() && sending.is_empty() {
                        return damaged.into_values().next().map_or(Ok(()), Err);
                    }
                    // Their tickets may be gone, or have failed, by the time that they end.
                    waiting.retain(|it| !self.running.lock().contains_key(&it.0));
                }
            }
        }
    }

    /// Gives a key a meter, if its size class has room.
    fn start(&self, hash: &str, tickets: &BTreeSet<Ticket>) -> Option<Arc<Meter>> {
        let bytes = bytes_of(tickets);
        let class = SIZE_CLASSES.iter().position(|it| bytes <= it.0)?;
        let mut running = self.running.lock();
        if running.values().filter(|it| it.0 == class).count() >= SIZE_CLASSES[class].1 {
            return None;
        }
        let meter = Arc::<Meter>::default();
        running.insert(hash.to_owned(), (class, Arc::clone(&meter)));
        Some(meter)
    }

    /// An error means that the whole link has failed.
    #[boxed]
    async fn send_key(
        &self,
        hash: String,
        tickets: BTreeSet<Ticket>,
        meter: Arc<Meter>,
    ) -> Result<(), ReplicationError> {
        let (replicator, name) = (self.replicator, self.name);
        let mut tickets = self.queue.confirm(&hash, tickets).await?;
        if has_failed(&tickets) {
            tickets.clear();
        }
        let mut claim = self.queue.read(&tickets, self.incarnation).await?;
        let mut failure = None;
        if let Some(mut work) = claim.work.take() {
            let (link, record) = self.open(ANSWER_AGE_MAX).await?;
            let progress = &record.progress;
            // Older versions go first, so this does the work of a copy that is yet to come.
            if record.wants_copy
                || !progress.has_rules_of(&link.bucket, &name.destination)
                || progress.incarnation.as_deref() != link.incarnation()
                || progress
                    .pass
                    .as_ref()
                    .is_some_and(|it| it.will_copy(work.key.as_str()))
            {
                (work.reason, work.changed) = (SyncReason::Copy, None);
            }
            let (mut task, has_doubt) = (KeyTask::new(&link, &work), AtomicBool::new(false));
            task.mode = Mode::Background(&meter);
            failure = task.attempt(&has_doubt).await?;
            if has_doubt.load(Relaxed) {
                replicator.note_doubt(name).await?;
            }
            if failure.is_none() {
                task.end_needless_upload().await?;
                ringfort_jobs::report::note_progress();
            }
        }
        if let Some(error) = failure {
            if matches!(error, ReplicationError::DeletionRefused(_)) {
                self.queue.note_versions_sent(&claim).await?;
            }
            self.queue.fail(&claim, shorten(&error)).await?;
            replicator.wakeups.add(name, Task::Send);
        } else {
            self.queue.remove(&claim).await?;
            if !claim.error.is_empty() {
                // The key is in the retry queue too, until a run has seen that it has arrived.
                replicator.update(name, |it| it.wants_retry = true).await?;
                replicator.wakeups.add(name, Task::Send);
            }
        }
        self.running.lock().remove(&hash);
        *self.ended_bytes.lock() += meter.sent.load(Relaxed);
        Ok(())
    }

    /// What has arrived of each key under way, and how many bytes have been sent in all.
    fn progress(&self) -> (BTreeMap<String, u64>, u64) {
        let running = self.running.lock();
        let arrived = running
            .iter()
            .map(|(hash, it)| (hash.clone(), it.1.arrived_bytes()));
        let sent: u64 = running.values().map(|it| it.1.sent.load(Relaxed)).sum();
        (arrived.collect(), sent + *self.ended_bytes.lock())
    }
}

fn register(name: &LinkName) -> String {
    format!("transfers/{name}")
}

/// The keys that have not failed.
fn oldest_first(tickets: Tickets) -> Vec<(String, BTreeSet<Ticket>)> {
    let mut keys: Vec<_> = tickets
        .0
        .into_iter()
        .filter(|it| !has_failed(&it.1))
        .collect();
    keys.sort_by_key(|it| it.1.iter().map(|ticket| ticket.since_ms).min());
    keys
}
