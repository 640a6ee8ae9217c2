//! Delivers a log to one subscription, until it has caught up.
//!
//! A gateway takes the lease only when there is something to deliver, and gives it back when the log has been quiet for a second.
//! So an idle subscription costs nothing, and the gateway that publishes an event can usually deliver it at once.

use crate::reader::{Found, POLL_EVERY, read_from};
use crate::status::progress_of;
use crate::{Consumer, Delivery, Feeds, Gap, SubscriptionKey, metrics};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_catalog::{Batch, FeedOwner, LogPosition, Progress, StoredProgress};
use ringfort_jobs::{Interrupted, Lease};
use ringfort_ring::id::Era;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How often the cursor is saved and the lease renewed. It is also how long a quiet log keeps the lease.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The pause after a first failure. It doubles with each further one.
const BACKOFF_MIN_MS: u64 = 100;
const BACKOFF_MAX_MS: u64 = 10_000;
const ERROR_MAX_CHARS: usize = 400;

/// What to do after looking at a subscription.
enum Next {
    /// Nothing, until its log changes.
    Rest,
    /// Look again after this time.
    Wait(Duration),
}

/// The consumer's answer: an error is its sentence.
type Answer<T> = Result<T, String>;

impl Feeds {
    /// Returns once the subscription has caught up, or has ended.
    pub(crate) async fn serve(&self, key: &SubscriptionKey) {
        let kind = key.1.split('/').next();
        let consumers = self.shared.consumers.lock().clone();
        let Some(consumer) = consumers.into_iter().find(|it| Some(it.kind()) == kind) else {
            return;
        };
        loop {
            match self.take_turn(key, &consumer).await {
                Ok(Next::Rest) => break,
                Ok(Next::Wait(pause)) => sleep(pause).await,
                Err(Interrupted::Superseded) => sleep(POLL_EVERY).await,
                Err(Interrupted::Failed(error)) => {
                    tracing::debug!(%error, subscription = key.1, "cannot read a feed");
                    sleep(SAVE_EVERY).await;
                }
            }
        }
        self.shared.behind.lock().remove(key);
    }

    async fn take_turn(
        &self,
        key: &SubscriptionKey,
        consumer: &Arc<dyn Consumer>,
    ) -> Result<Next, Interrupted> {
        let (log, name) = (self.catalog().feed_log(key.0), &key.1);
        let Some(owner) = self.catalog().feed_owner(key.0).await? else {
            return Ok(Next::Rest);
        };
        let Some(subscription) = owner.bucket.feed.subscription(name) else {
            return Ok(Next::Rest);
        };
        let publisher = self.publisher(&owner.bucket);
        let mut news = publisher.news.subscribe();
        let stored = log.progress(name).await?;
        if stored
            .get()
            .is_some_and(|it| it.since > owner.bucket.reference.generation)
        {
            // The name has been taken again since the bucket was read.
            return Err(Interrupted::Superseded);
        }
        let mut progress = progress_of(subscription, stored.get());
        let status = self
            .look_ahead(&log, &owner.bucket, name, &progress)
            .await?;
        if status.backlog_batches == 0 {
            return Ok(Next::Rest);
        }
        progress.delivered_before_ms = status.delivered_before_ms;
        self.shared.behind.lock().insert(key.clone(), status);
        let claimant = self.claimant();
        if claimant.is_blocked_by(progress.lease) {
            let left = Duration::from_millis(progress.lease.until_ms - claimant.now_ms);
            // If it has just failed, its holder is backing off.
            if progress.last_error.is_some() {
                return Ok(Next::Wait(left));
            }
            let _has_news = timeout(left, news.changed()).await;
            return Ok(Next::Wait(POLL_EVERY));
        }
        let turn = Turn {
            feeds: self,
            key,
            consumer,
            owner,
            stored,
            progress,
            saved: Instant::now(),
        };
        turn.run(news).await
    }
}

/// The time for which this gateway holds a subscription's lease.
struct Turn<'a> {
    feeds: &'a Feeds,
    key: &'a SubscriptionKey,
    consumer: &'a Arc<dyn Consumer>,
    owner: FeedOwner,
    stored: StoredProgress,
    progress: Progress,
    saved: Instant,
}

impl Turn<'_> {
    async fn run(mut self, mut news: watch::Receiver<()>) -> Result<Next, Interrupted> {
        self.save(self.feeds.claimant().lease()).await?;
        let mut worked = Instant::now();
        loop {
            news.mark_unchanged();
            match self.advance().await? {
                Ok(true) => {
                    worked = Instant::now();
                    (self.progress.last_error, self.progress.failures) = (None, 0);
                }
                Ok(false) if worked.elapsed() >= SAVE_EVERY => {
                    self.save(Lease::default()).await?;
                    // Another gateway may have appended just now, and have found the lease taken.
                    return Ok(Next::Wait(Duration::ZERO));
                }
                Ok(false) => {
                    let _has_news = timeout(POLL_EVERY, news.changed()).await;
                }
                Err(why) => return self.back_off(&why).await,
            }
            if self.saved.elapsed() >= SAVE_EVERY {
                self.renew().await?;
            }
        }
    }

    /// Moves the cursor on, and returns whether there was anything to do.
    async fn advance(&mut self) -> Result<Answer<bool>, Interrupted> {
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
            Found::Trimmed(batch) => (
                self.accept(Gap::Expired).await?,
                LogPosition { batch, ..next },
            ),
            Found::Batches(batches) if !batches.is_empty() => {
                let batch = next.batch + batches.len() as u64;
                (self.deliver(batches).await?, LogPosition { batch, ..next })
            }
            Found::Batches(_) if next.era < current.era() => (
                Ok(()),
                LogPosition {
                    era: Era(next.era.0 + 1),
                    batch: 0,
                },
            ),
            Found::Batches(_) => return Ok(Ok(false)),
        };
        Ok(answer.map(|()| self.progress.next = next).map(|()| true))
    }

    async fn deliver(&mut self, batches: Vec<Batch>) -> Result<Answer<()>, Interrupted> {
        let published_before_ms = batches.iter().map(|it| it.published_before_ms).max();
        let mut events: Vec<_> = batches.into_iter().flat_map(|it| it.events).collect();
        events.retain(|it| it.event.generation >= self.progress.since);
        if events
            .iter()
            .any(|it| it.event.generation > self.owner.bucket.reference.generation)
        {
            self.reload().await?;
        }
        if !events.is_empty() {
            let (consumer, owner, name) = (self.consumer, self.owner.clone(), &self.key.1);
            let delivering = consumer.deliver(Delivery {
                bucket: &owner.bucket,
                name,
                events: &events,
            });
            if let Err(why) = self.while_leased(delivering).await? {
                return Ok(Err(why));
            }
            metrics::delivered(name, events.len());
        }
        let before_ms = &mut self.progress.delivered_before_ms;
        *before_ms = published_before_ms.unwrap_or(0).max(*before_ms);
        Ok(Ok(()))
    }

    async fn accept(&mut self, gap: Gap) -> Result<Answer<()>, Interrupted> {
        let (consumer, bucket, name) = (self.consumer, Arc::clone(&self.owner.bucket), &self.key.1);
        let accepted = self
            .while_leased(consumer.accept_gap(&bucket, name, gap))
            .await?;
        if accepted.is_ok() {
            tracing::error!(bucket = bucket.name.as_str(), subscription = name, "{gap}");
            metrics::gap(name);
            self.progress.gaps += 1;
            self.progress.last_gap_ms = Some(self.feeds.now_ms());
        }
        Ok(accepted)
    }

    /// Awaits the consumer while renewing the lease. A renewal is never cancelled, which would leave `stored` out of date.
    async fn while_leased(
        &mut self,
        call: BoxFuture<'_, Answer<()>>,
    ) -> Result<Answer<()>, Interrupted> {
        let caught = AssertUnwindSafe(call).catch_unwind();
        let mut call = pin!(
            caught.map(|it| it.unwrap_or_else(|_| Err("the consumer has panicked".to_owned())))
        );
        loop {
            tokio::select! {
                biased;
                answer = &mut call => return Ok(answer),
                () = sleep_until(self.saved + SAVE_EVERY) => {}
            }
            let mut renewal = self.renew().boxed();
            tokio::select! {
                biased;
                renewed = &mut renewal => renewed?,
                answer = &mut call => return renewal.await.map(|()| answer),
            }
        }
    }

    /// Keeps the lease for the pause, so that other gateways wait too.
    async fn back_off(mut self, why: &str) -> Result<Next, Interrupted> {
        metrics::failed(&self.key.1);
        if self.progress.failures == 0 {
            let bucket = self.owner.bucket.name.as_str();
            tracing::warn!(
                bucket,
                subscription = self.key.1,
                why,
                "cannot deliver events"
            );
        }
        let pause_ms = (BACKOFF_MIN_MS << self.progress.failures.min(16)).min(BACKOFF_MAX_MS);
        self.progress.failures = self.progress.failures.saturating_add(1);
        self.progress.last_error = Some(why.chars().take(ERROR_MAX_CHARS).collect());
        let claimant = self.feeds.claimant();
        self.save(Lease {
            holder: claimant.holder,
            until_ms: claimant.now_ms + pause_ms,
        })
        .await?;
        Ok(Next::Wait(Duration::from_millis(pause_ms)))
    }

    async fn renew(&mut self) -> Result<(), Interrupted> {
        self.save(self.feeds.claimant().lease()).await?;
        self.reload().await
    }

    /// Reads the bucket again, and ends the turn if the subscription has ended.
    async fn reload(&mut self) -> Result<(), Interrupted> {
        let owner = self.feeds.catalog().feed_owner(self.key.0).await?;
        let since = |owner: &FeedOwner| Some(owner.bucket.feed.subscription(&self.key.1)?.since);
        self.owner = owner
            .filter(|it| since(it) == Some(self.progress.since))
            .ok_or(Interrupted::Superseded)?;
        Ok(())
    }

    async fn save(&mut self, lease: Lease) -> Result<(), Interrupted> {
        (self.progress.lease, self.saved) = (lease, Instant::now());
        let log = self.feeds.catalog().feed_log(self.key.0);
        let saved = log
            .save_progress(&mut self.stored, self.progress.clone())
            .await;
        if !saved? {
            return Err(Interrupted::Superseded);
        }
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
