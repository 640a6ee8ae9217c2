//! Delivers a log to one subscription, until it has caught up.
//!
//! A gateway takes the lease only when there is something to deliver, and gives it back when the log has been quiet for a second.
//! So an idle subscription costs nothing, and the gateway that publishes an event can usually deliver it at once.

use crate::reader::{LogContents, POLL_EVERY, read_from};
use crate::status::progress_of;
use crate::{Consumer, Delivery, Feeds, Gap, LEASE, SubscriptionKey, metrics};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_catalog::{Batch, FeedOwner, LogPosition, Progress, Register, StuckEvent};
use ringfort_jobs::{
    Backoff, Interrupted, ItemName, Lease, LeaseHolder, Renew, Schedule, SharedJob, Step,
};
use ringfort_types::event::KeyEvent;
use ringfort_wire::cause::FailureCause::Undelivered;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How long a quiet log keeps the lease.
const QUIET_MAX: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(100),
    max: Duration::from_secs(10),
};
/// How many failures in a row a gateway retries alone.
const FAILURES_BEFORE_HANDOVER: u32 = 2;
/// The holder of the lease during the pause after later failures.
const NOBODY: [u8; 16] = [0; 16];
const ERROR_MAX_CHARS: usize = 400;
const AFTER_PREDECESSOR: &str = "the events of a removed bucket with the same name must go first";

/// The consumer's answer: an error is its sentence.
type ConsumerAnswer<T> = Result<T, String>;

/// The shared job that serves the subscriptions with new events.
pub(crate) struct SubscriptionJob(pub(crate) Feeds);

impl SharedJob for SubscriptionJob {
    type Item = SubscriptionKey;

    const REPORTS_PASSES: bool = false;

    fn schedule(&self) -> Schedule {
        Schedule {
            list_every: None,
            at_once: usize::MAX,
            lease: LEASE,
            recheck_after: Duration::ZERO,
            backoff: BACKOFF,
        }
    }

    fn describe(&self, (log, name): &SubscriptionKey) -> String {
        let log = &log.to_string();
        ItemName::Subscription { name, log }.to_string()
    }

    async fn changed(&self) {
        self.0.shared.to_serve.filled().await;
    }

    async fn list(&self) -> Result<Vec<SubscriptionKey>, Interrupted> {
        Ok(self.0.shared.to_serve.take())
    }

    async fn run(&self, key: &SubscriptionKey, holder: &LeaseHolder) -> Result<Step, Interrupted> {
        let outcome = self.0.serve(key, holder).await;
        match outcome {
            Ok(Step::Done) => drop(self.0.shared.behind.lock().remove(key)),
            // The scheduler would not pause on a busy log, whose every batch lists the subscription again.
            Err(Interrupted::Superseded) => sleep(POLL_EVERY).await,
            Ok(Step::More) | Err(Interrupted::Failed(_)) => {}
        }
        outcome
    }
}

impl Feeds {
    /// `Done` means that the subscription has caught up, or has ended.
    async fn serve(
        &self,
        key: &SubscriptionKey,
        holder: &LeaseHolder,
    ) -> Result<Step, Interrupted> {
        let (log, name) = (self.catalog().feed_log(key.0), &key.1);
        let kind = name.split('/').next();
        let consumers = self.shared.consumers.lock().clone();
        let Some(consumer) = consumers.iter().find(|it| Some(it.kind()) == kind) else {
            return Ok(Step::Done);
        };
        let Some(owner) = self.catalog().feed_owner(key.0).await? else {
            return Ok(Step::Done);
        };
        let Some(subscription) = owner.bucket.feed.subscription(name) else {
            return Ok(Step::Done);
        };
        let publisher = self.publisher(&owner.bucket);
        let mut news = publisher.news.subscribe();
        let stored = log.progress(name).await?;
        if stored
            .record
            .as_ref()
            .is_some_and(|it| it.since > owner.bucket.reference.generation)
        {
            // The name has been taken again since the bucket was read.
            return Err(Interrupted::Superseded);
        }
        let mut progress = progress_of(subscription, stored.record.as_ref());
        let status = self
            .look_ahead(&log, &owner.bucket, name, &progress)
            .await?;
        if status.backlog_batches == 0 {
            return Ok(Step::Done);
        }
        progress.delivered_before_ms = status.delivered_before_ms;
        self.shared.behind.lock().insert(key.clone(), status);
        let Ok(lease) = acquire(holder, &progress) else {
            let remaining = holder.remaining().unwrap_or_default();
            if progress.lease.holder == NOBODY {
                sleep(remaining).await;
            } else {
                let _has_news = timeout(remaining.min(QUIET_MAX), news.changed()).await;
            }
            return Err(Interrupted::Superseded);
        };
        let mut held = HeldSubscription {
            feeds: self,
            key,
            consumer,
            holder,
            owner,
            stored,
            progress,
        };
        held.save(lease).await?;
        held.catch_up(news).await
    }
}

/// Other gateways wait only half of a pause. So they try first, and may reach what one gateway cannot.
fn acquire(holder: &LeaseHolder, progress: &Progress) -> Result<Lease, Interrupted> {
    if progress.lease.holder != NOBODY {
        return holder.acquire(progress.lease);
    }
    let pause = BACKOFF.pause(progress.failures.saturating_sub(1));
    holder.acquire_after(progress.lease, pause / 2)
}

/// A subscription whose lease this gateway holds.
struct HeldSubscription<'a> {
    feeds: &'a Feeds,
    key: &'a SubscriptionKey,
    consumer: &'a Arc<dyn Consumer>,
    holder: &'a LeaseHolder,
    owner: FeedOwner,
    stored: Register<Progress>,
    progress: Progress,
}

impl Renew for HeldSubscription<'_> {
    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        self.save(lease).await?;
        self.reload().await
    }
}

impl HeldSubscription<'_> {
    async fn catch_up(mut self, mut news: watch::Receiver<()>) -> Result<Step, Interrupted> {
        let mut worked = Instant::now();
        loop {
            news.mark_unchanged();
            match self.advance().await? {
                Ok(true) => {
                    worked = Instant::now();
                    self.progress.last_error = None;
                    self.note_progress();
                }
                Ok(false) if worked.elapsed() >= QUIET_MAX => {
                    self.save(Lease::default()).await?;
                    // Another gateway may have appended just now, and have found the lease taken.
                    return Ok(Step::More);
                }
                Ok(false) => {
                    let _has_news = timeout(POLL_EVERY, news.changed()).await;
                }
                Err(why) => return self.fail(&why).await,
            }
            if self.holder.is_renewal_due() {
                self.renew(self.holder.renewal()).await?;
            }
        }
    }

    /// Moves the cursor on, and returns whether there was anything to do.
    async fn advance(&mut self) -> Result<ConsumerAnswer<bool>, Interrupted> {
        let (current, next) = (
            self.feeds.catalog().feed_log(self.key.0),
            self.progress.next,
        );
        if self.progress.accepted_era < current.era() {
            let accepted = self.accept(Gap::Recovered).await?;
            return Ok(accepted
                .map(|()| self.progress.accepted_era = current.era())
                .map(|()| true));
        }
        let (answer, next) = match read_from(&current.in_era(next.era), next.batch).await? {
            LogContents::Missing { gap, next: batch } => {
                (self.accept(gap).await?, LogPosition { batch, ..next })
            }
            LogContents::Batches(batches) if !batches.is_empty() => {
                let batch = next.batch + batches.len() as u64;
                (self.deliver(batches).await?, LogPosition { batch, ..next })
            }
            LogContents::Batches(_) if next.era < current.era() => {
                let later = current.eras().await?.into_iter().find(|it| *it > next.era);
                let era = later.unwrap_or(current.era());
                (Ok(()), LogPosition { era, batch: 0 })
            }
            LogContents::Batches(_) => return Ok(Ok(false)),
        };
        Ok(answer.map(|()| self.progress.next = next).map(|()| true))
    }

    async fn deliver(&mut self, batches: Vec<Batch>) -> Result<ConsumerAnswer<()>, Interrupted> {
        if self.is_behind_predecessor().await? {
            return Ok(Err(AFTER_PREDECESSOR.to_owned()));
        }
        let published_before_ms = batches.iter().map(|it| it.published_before_ms).max();
        let mut events: Vec<_> = batches.into_iter().flat_map(|it| it.events).collect();
        events.retain(|it| it.event.generation >= self.progress.since);
        let stuck = self.progress.stuck_event();
        let done = stuck.map_or(0, |it| it.offset as usize + usize::from(it.is_skipped));
        events.drain(..done.min(events.len()));
        if events
            .iter()
            .any(|it| it.event.generation > self.owner.bucket.reference.generation)
        {
            self.reload().await?;
        }
        if !events.is_empty() {
            let (consumer, owner, name) = (self.consumer, self.owner.clone(), &self.key.1);
            let (has_advanced, stuck) = (&AtomicBool::new(false), &Mutex::default());
            let delivering = consumer.deliver(Delivery {
                bucket: &owner.bucket,
                name,
                events: &events,
                has_advanced,
                stuck,
            });
            if let Err(why) = self.await_consumer(delivering).await? {
                if has_advanced.load(Ordering::Relaxed) {
                    self.note_progress();
                }
                self.record_stuck(&events, done, stuck.lock().take());
                return Ok(Err(why));
            }
            metrics::delivered(name, events.len());
        }
        self.progress.set_stuck_event(None);
        let before_ms = &mut self.progress.delivered_before_ms;
        *before_ms = self
            .feeds
            .later_past(*before_ms, published_before_ms.unwrap_or(0));
        Ok(Ok(()))
    }

    /// Only the first delivery asks: after it, no earlier bucket has events left.
    async fn is_behind_predecessor(&mut self) -> Result<bool, Interrupted> {
        let (feeds, owner, name) = (self.feeds, self.owner.clone(), &self.key.1);
        let start = owner.bucket.feed.subscription(name).map(|it| it.start);
        if start != Some(self.progress.next) || self.progress.stuck_event().is_some() {
            return Ok(false);
        }
        let (holder, asking) = (self.holder, feeds.has_predecessor_behind(&owner, name));
        Ok(holder.hold(self, asking).await??)
    }

    /// `done` events lie between the cursor and `events`.
    fn record_stuck(
        &mut self,
        events: &[KeyEvent],
        done: usize,
        noted: Option<(usize, String, String)>,
    ) {
        if let Some((index, id, name)) = noted
            && let (Some(event), Ok(offset)) = (events.get(index), u32::try_from(done + index))
        {
            let stuck = StuckEvent {
                cursor: self.progress.next,
                offset,
                id,
                name,
                key: event.key.as_str().to_owned(),
                is_skipped: false,
            };
            self.progress.set_stuck_event(Some(&stuck));
        }
    }

    async fn accept(&mut self, gap: Gap) -> Result<ConsumerAnswer<()>, Interrupted> {
        let (consumer, bucket, name) = (self.consumer, Arc::clone(&self.owner.bucket), &self.key.1);
        let accepted = self
            .await_consumer(consumer.accept_gap(&bucket, name, gap))
            .await?;
        if accepted.is_ok() {
            tracing::error!(bucket = bucket.name.as_str(), subscription = name, "{gap}");
            metrics::gap(name);
            self.progress.gaps += 1;
            self.progress.last_gap_ms = Some(self.feeds.now_ms());
        }
        Ok(accepted)
    }

    async fn await_consumer(
        &mut self,
        call: BoxFuture<'_, ConsumerAnswer<()>>,
    ) -> Result<ConsumerAnswer<()>, Interrupted> {
        let holder = self.holder;
        let caught = holder
            .hold(self, AssertUnwindSafe(call).catch_unwind())
            .await?;
        Ok(caught.unwrap_or_else(|_| Err("the consumer has panicked".to_owned())))
    }

    fn note_progress(&mut self) {
        self.progress.failures = 0;
        ringfort_jobs::report::note_progress();
    }

    /// Records a failed delivery. It leaves a lease for the pause, so that other gateways wait too.
    async fn fail(mut self, why: &str) -> Result<Step, Interrupted> {
        metrics::failed(&self.key.1);
        let pause = match self.progress.failures {
            // Another gateway would repeat what has arrived of this delivery.
            ..FAILURES_BEFORE_HANDOVER => self.holder.renewal(),
            failures => Lease {
                holder: NOBODY,
                until_ms: self.feeds.now_ms() + BACKOFF.pause_ms(failures),
            },
        };
        self.progress.failures = self.progress.failures.saturating_add(1);
        self.progress.last_error = Some(why.chars().take(ERROR_MAX_CHARS).collect());
        self.save(pause).await?;
        // This gateway has seen the pause begin, and need not wait for it again after its own backoff.
        let _is_paused = acquire(self.holder, &self.progress);
        let bucket = self.owner.bucket.name.as_str();
        Err(Interrupted::Failed(format!(
            "{Undelivered} {bucket}: {why}"
        )))
    }

    /// Reads the bucket again, and stops if the subscription has ended.
    async fn reload(&mut self) -> Result<(), Interrupted> {
        let owner = self.feeds.catalog().feed_owner(self.key.0).await?;
        let since = |owner: &FeedOwner| Some(owner.bucket.feed.subscription(&self.key.1)?.since);
        self.owner = owner
            .filter(|it| since(it) == Some(self.progress.since))
            .ok_or(Interrupted::Superseded)?;
        Ok(())
    }

    async fn save(&mut self, lease: Lease) -> Result<(), Interrupted> {
        self.progress.lease = lease;
        self.stored.save(self.progress.clone()).await?;
        let status = self
            .feeds
            .status_behind(&self.owner.bucket, &self.key.1, &self.progress);
        self.feeds
            .shared
            .behind
            .lock()
            .insert(self.key.clone(), status);
        Ok(())
    }
}
