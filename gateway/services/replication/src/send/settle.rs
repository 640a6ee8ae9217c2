//! What a link's run does with one key: it sends it, leaves it to the background, or queues it for a retry.
//!
//! The feed's cursor waits for the run, so the run waits for no key that is large or slow.

use crate::error::shorten;
use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::mode::Mode;
use crate::send::retry_queue::{RetryEntry, RetryQueue};
use crate::send::transfer_queue::{Ticket, TransferQueue};
use crate::state::line::promptly;
use crate::state::record::{LinkIncarnation, LinkName, hash_of, to_position};
use crate::state::wakeups::Task;
use crate::{ReplicationError, Replicator, metrics};
use ::metrics::counter;
use parking_lot::Mutex;
use ringfort_admin_api::feed::FeedPosition;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::skip::skip_damaged;
use ringfort_remote::RemoteError;
use ringfort_ring::ballot::Ballot;
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, sleep_until};

const ATTEMPTS_MAX: usize = 3;
/// A key is slow once the run has finished no key for this long. Its own age would say so of all keys of a busy run.
const PATIENCE: Duration = Duration::from_secs(2);
/// Keys that share a slow line or a slow disk all end late, and cancelling them would only add to its load.
const PATIENCE_PER_KEY: Duration = Duration::from_millis(50);
/// How much longer a slow key may wait for a store that is no Ringfort, where a cancelled write may land late.
const GRACE: Duration = Duration::from_secs(3);
/// Before the log's first batch.
pub(super) const NO_POSITION: FeedPosition = FeedPosition { era: 0, batch: 0 };

/// Why a run looks at a key. The times are those of the oldest change in question.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Events,
    Pass { since_ms: u64, is_copy: bool },
    Retry(u64),
}

pub(crate) struct LinkRun<'a> {
    pub(crate) replicator: &'a Replicator,
    pub(crate) link: Link,
    pub(crate) link_incarnation: LinkIncarnation,
    pub(crate) retry_queue: &'a RetryQueue<'a>,
    transfers: &'a TransferQueue<'a>,
    /// The feed's time and position before this run's events. Unlike their own dates, these do not depend on the writers' clocks.
    cursor: OnceCell<(u64, FeedPosition)>,
    /// When it last finished a key.
    advanced: Mutex<Instant>,
    /// How many keys it is sending.
    sending: AtomicU32,
    /// Whether a write had an unknown outcome.
    pub(crate) has_doubt: AtomicBool,
}

impl<'a> LinkRun<'a> {
    pub(crate) fn new(
        replicator: &'a Replicator,
        (link, link_incarnation): (Link, LinkIncarnation),
        (retry_queue, transfers): (&'a RetryQueue<'a>, &'a TransferQueue<'a>),
    ) -> Self {
        Self {
            replicator,
            link,
            link_incarnation,
            retry_queue,
            transfers,
            cursor: OnceCell::new(),
            advanced: Mutex::new(Instant::now()),
            sending: AtomicU32::new(0),
            has_doubt: AtomicBool::new(false),
        }
    }
}

impl LinkRun<'_> {
    /// Brings a key up to date, or queues it.
    #[boxed]
    pub(crate) async fn settle(
        &self,
        mut work: KeyWork,
        origin: Origin,
    ) -> Result<(), ReplicationError> {
        let hash = hash_of(&work.key);
        let is_under_way = self.transfers.has(&hash);
        if is_under_way && matches!(origin, Origin::Retry(_)) {
            return Ok(());
        }
        let first_new = work.first_new;
        let earlier = self.add_earlier(&mut work).await?;
        // A key that has failed stays in the retry queue until it has arrived.
        let last_error = earlier.as_ref().map_or("", |it| it.error.as_str());
        if is_under_way {
            // The key's versions go in order, so only its transfer may send them.
            return self.defer(&work, origin, (first_new, last_error)).await;
        }
        let mut task = KeyTask::new(&self.link, &work);
        match self.attempt_briefly(&mut task).await? {
            None => Ok(self.retry_queue.remove(&hash, earlier.as_ref()).await?),
            Some(ReplicationError::Deferred) => {
                let first = task.sending.or(work.first_new);
                self.defer(&work, origin, (first, last_error)).await
            }
            Some(error) => {
                let since_ms = self.ticket(&work, origin).await?.since_ms;
                let has_arrived = matches!(error, ReplicationError::DeletionRefused(_));
                work.changed = has_arrived.then(BTreeSet::new);
                self.park(work, shorten(&error), since_ms).await
            }
        }
    }

    /// Moves the keys whose transfers have failed into the retry queue.
    #[boxed]
    pub(crate) async fn park_failed_transfers(&self) -> Result<(), ReplicationError> {
        for tickets in self.transfers.failed() {
            let link = self.link_incarnation;
            let Some(mut claim) = skip_damaged(self.transfers.read(&tickets, link).await)? else {
                continue;
            };
            if let Some(mut work) = claim.work.take() {
                let has_arrived = work.has_only_deletions();
                self.add_earlier(&mut work).await?;
                work.changed = has_arrived.then(BTreeSet::new);
                self.park(work, claim.error.clone(), claim.since_ms).await?;
            }
            self.transfers.note_parked(claim);
        }
        Ok(())
    }

    /// Adds what the retry queue has for the key, and returns its entry there.
    async fn add_earlier(
        &self,
        work: &mut KeyWork,
    ) -> Result<Option<RetryEntry>, ReplicationError> {
        let earlier = self.retry_queue.get(&hash_of(&work.key)).await?;
        if let Some(mut entry) = earlier.clone() {
            entry.work = self.retry_queue.work_of(&entry).await?;
            if let Some(queued) = entry.into_work(self.link_incarnation) {
                work.add_queued(queued);
            }
        }
        Ok(earlier)
    }

    #[boxed]
    async fn park(
        &self,
        work: KeyWork,
        error: String,
        since_ms: u64,
    ) -> Result<(), ReplicationError> {
        counter!(metrics::FAILED).increment(1);
        let key = self.entry(work, error);
        self.retry_queue.enqueue(key, since_ms).await
    }

    /// Leaves a key to the background. `first` is its first version that is known to be unsent.
    #[boxed]
    async fn defer(
        &self,
        work: &KeyWork,
        origin: Origin,
        (first, error): (Option<Ballot>, &str),
    ) -> Result<(), ReplicationError> {
        let mut ticket = self.ticket(work, origin).await?;
        if let Some(first) = first {
            let task = KeyTask::new(&self.link, work);
            let versions = match task.window(false).await {
                // The transfer fails for the same reason, and reports it.
                Err(ReplicationError::Invalid(_)) => Vec::new(),
                window => skip_damaged(window)?.map_or_else(Vec::new, |it| it.0),
            };
            let unsent = versions
                .iter()
                .filter(|it| it.position >= first && task.has_changed(it.position));
            ticket.bytes = unsent.flat_map(|it| &it.object).map(|it| it.size).sum();
        }
        let entry = self.entry(work.clone(), error.to_owned());
        self.transfers.add(ticket, entry).await?;
        let name = LinkName::new(&self.link.bucket, &self.link.destination);
        self.replicator.wakeups.add(&name, Task::Transfer);
        Ok(())
    }

    fn entry(&self, work: KeyWork, error: String) -> RetryEntry {
        RetryEntry {
            link_incarnation: self.link_incarnation,
            work,
            error,
            failed_ms: self.replicator.now_ms(),
        }
    }

    async fn ticket(&self, work: &KeyWork, origin: Origin) -> Result<Ticket, ReplicationError> {
        let read_cursor = || async {
            let link = &self.link;
            let (feed, _) = self
                .replicator
                .feed_status(&link.bucket, &link.destination)
                .await?;
            Ok::<_, ReplicationError>((feed.delivered_before_ms, to_position(feed.next)))
        };
        let (since_ms, position) = match origin {
            Origin::Events => *self.cursor.get_or_try_init(read_cursor).await?,
            Origin::Pass { since_ms, .. } | Origin::Retry(since_ms) => (since_ms, NO_POSITION),
        };
        let is_copy = matches!(origin, Origin::Pass { is_copy: true, .. });
        Ok(Ticket::new(&work.key, (since_ms, position), is_copy))
    }

    /// As [`KeyTask::attempt`], but a key that is large or slow ends with `Deferred`.
    #[boxed]
    async fn attempt_briefly(
        &self,
        task: &mut KeyTask<'_>,
    ) -> Result<Option<ReplicationError>, ReplicationError> {
        let _slot = self.link.remote.slots.acquire().await;
        if !self.transfers.has_room() {
            return task.attempt(&self.has_doubt).await;
        }
        let is_slow = AtomicBool::new(false);
        let mut brief = KeyTask::new(task.link, task.work);
        brief.mode = Mode::Brief(&is_slow);
        self.sending.fetch_add(1, Ordering::Relaxed);
        let outcome = tokio::select! {
            biased;
            outcome = brief.attempt(&self.has_doubt) => outcome,
            // Every step for a key is safe to repeat, so it is safe to cancel.
            () = self.lose_patience(&is_slow) => Ok(Some(ReplicationError::Deferred)),
        };
        self.sending.fetch_sub(1, Ordering::Relaxed);
        task.sending = brief.sending;
        if !is_slow.load(Ordering::Relaxed) && !matches!(outcome, Ok(Some(_))) {
            *self.advanced.lock() = Instant::now();
        }
        outcome
    }

    async fn lose_patience(&self, is_slow: &AtomicBool) {
        let began = Instant::now();
        loop {
            let patience = PATIENCE + PATIENCE_PER_KEY * self.sending.load(Ordering::Relaxed);
            let end = began.max(*self.advanced.lock()) + patience;
            if end <= Instant::now() {
                break;
            }
            sleep_until(end.min(Instant::now() + PATIENCE)).await;
        }
        is_slow.store(true, Ordering::Relaxed);
        if self.link.is_plain() {
            sleep(GRACE).await;
            self.has_doubt.store(true, Ordering::Relaxed);
        }
    }
}

impl KeyTask<'_> {
    /// Tries to bring the key up to date, and returns why it is not. An error means that the whole link has failed.
    #[boxed]
    pub(crate) async fn attempt(
        &mut self,
        has_doubt: &AtomicBool,
    ) -> Result<Option<ReplicationError>, ReplicationError> {
        let link = self.link;
        if link.rules_of(self.key()).next().is_none() {
            return Ok(None);
        }
        let mut attempts = 0;
        let error = loop {
            let Err(error) = self.sync(attempts > 0).await else {
                return Ok(None);
            };
            match &error {
                ReplicationError::Deferred => return Ok(Some(error)),
                ReplicationError::Local(OperationError::BucketChanged)
                | ReplicationError::SiteTooOld => return Err(error),
                ReplicationError::Remote(RemoteError::Refused { status: 412, .. })
                | ReplicationError::Local(_) => {}
                ReplicationError::Remote(remote) | ReplicationError::DeletionRefused(remote) => {
                    // Only if the bucket still answers is the key to blame.
                    let probe = link.store().bucket_versioning(&link.destination.bucket);
                    promptly(async { Ok(probe.await?) }).await?;
                    if matches!(remote, RemoteError::Refused { .. }) {
                        break error;
                    }
                    has_doubt.store(true, Ordering::Relaxed);
                }
                ReplicationError::Invalid(_)
                | ReplicationError::Unready(..)
                | ReplicationError::Unversioned
                | ReplicationError::NotFound(_) => break error,
            }
            attempts += 1;
            if attempts == ATTEMPTS_MAX {
                break error;
            }
        };
        if let Some(position) = self.sending
            && let Err(error) = self.record(position, |it| it.has_failed = true).await
        {
            tracing::debug!(%error, "cannot mark a version as failed; its key is queued for a retry all the same");
        }
        Ok(Some(error))
    }

    /// `is_whole`: compare all versions, not only the newest.
    async fn sync(&mut self, is_whole: bool) -> Result<(), ReplicationError> {
        // If the newest version is damaged, the older ones still need their copies.
        skip_damaged(self.decide_earlier_write().await)?;
        if self.link.is_plain() {
            self.sync_plain().await
        } else {
            self.sync_ringfort(is_whole).await
        }
    }
}
