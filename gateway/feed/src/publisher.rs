//! Moves one bucket's events from outboxes to its log: append, then clear.
//!
//! Any number of publishers may work on a bucket at once, and each may stop or pause anywhere. A failure only leaves events in
//! their outboxes, where the job finds them, so nothing here is retried for long.

use crate::recent::{RecentEvents, Window};
use crate::{Shared, metrics};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{Batch, Bucket, CatalogError, FeedLog, LogPosition};
use ringfort_coordinator::{BucketRef, ReadError, WriteError};
use ringfort_types::event::{Event, EventId, KeyEvent};
use ringfort_types::id::{BucketId, ObjectKey, RowKey};
use ringfort_types::manifest::{Extensions, KeyState};
use ringfort_wire::task::spawn_boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The least time between two appends. Events that arrive meanwhile share a batch.
const APPEND_EVERY: Duration = Duration::from_millis(20);
/// How long published events stay in their outboxes. The key's next write may drop them for free.
const CLEAR_AFTER: Duration = Duration::from_millis(100);
/// How long the read of one outbox may hold up a batch.
const READ_WITHIN: Duration = Duration::from_secs(2);
/// A batch takes no more keys once it has about this many bytes.
const BATCH_BYTES: usize = 64 << 10;
/// About how many bytes an event has, without its key.
const EVENT_BYTES: usize = 200;
/// The most keys that wait in memory to be published, and to be cleared. The job finds the rest.
const QUEUED_MAX: usize = 10_000;
/// How many outboxes are read or cleared at once.
const AT_ONCE: usize = 128;
/// How many batches of others a publisher reads before it skips to the end.
const CATCH_UP_MAX: usize = 64;
/// How many batches before the end it reads after that. Their events may not be cleared yet.
const LOOK_BACK: u64 = 8;
/// How often it may lose the race for the next batch.
const CONFLICTS_MAX: usize = 64;

/// The outbox of a value that was chosen.
pub(crate) struct OutboxSnapshot {
    /// Began before the value was read or written.
    pub(crate) window: Window,
    pub(crate) events: Vec<Event>,
}

impl OutboxSnapshot {
    fn newest(&self) -> Option<EventId> {
        self.events.last().map(|event| event.id)
    }
}

/// Keys to publish. A key without a snapshot is read first.
type KeysToPublish = BTreeMap<ObjectKey, Option<OutboxSnapshot>>;
/// Keys to clear, up to an event.
type KeysToClear = BTreeMap<ObjectKey, EventId>;

pub(crate) struct Publisher {
    shared: Arc<Shared>,
    log: BucketId,
    state: Mutex<State>,
    /// The next batch that `recent` has not seen. Locked during an append.
    tail: tokio::sync::Mutex<Option<LogPosition>>,
    /// Changes when the log may have grown.
    pub(crate) news: watch::Sender<()>,
}

struct State {
    bucket: BucketRef,
    subscriptions: Vec<String>,
    recent: RecentEvents,
    /// `Some` while a task works on it.
    unpublished: Option<KeysToPublish>,
    published: Option<KeysToClear>,
    used: Instant,
}

fn subscriptions_of(bucket: &Bucket) -> Vec<String> {
    bucket
        .feed
        .subscriptions
        .iter()
        .map(|it| it.name.clone())
        .collect()
}

impl Publisher {
    pub(crate) fn new(shared: Arc<Shared>, bucket: &Bucket) -> Arc<Self> {
        Arc::new(Self {
            shared,
            log: bucket.reference.id.feed_log(),
            state: Mutex::new(State {
                bucket: bucket.reference,
                subscriptions: subscriptions_of(bucket),
                recent: RecentEvents::default(),
                unpublished: None,
                published: None,
                used: Instant::now(),
            }),
            tail: tokio::sync::Mutex::default(),
            news: watch::Sender::new(()),
        })
    }

    /// Adopts the bucket's settings, if they are newer.
    pub(crate) fn follow(&self, bucket: &Bucket) {
        let mut state = self.state.lock();
        state.used = Instant::now();
        if bucket.reference.generation > state.bucket.generation {
            (state.bucket, state.subscriptions) = (bucket.reference, subscriptions_of(bucket));
        }
    }

    pub(crate) fn unused_for(&self) -> Duration {
        self.state.lock().used.elapsed()
    }

    pub(crate) fn window(&self) -> Window {
        self.state.lock().recent.window()
    }

    pub(crate) fn published_through(&self, key: &ObjectKey) -> Option<EventId> {
        self.state.lock().recent.published_through(key)
    }

    /// Publishes and clears a key's events in the background.
    pub(crate) fn submit(self: &Arc<Self>, key: ObjectKey, snapshot: Option<OutboxSnapshot>) {
        if snapshot.as_ref().is_some_and(|it| it.events.is_empty()) {
            return;
        }
        let mut state = self.state.lock();
        let queue = state.unpublished.get_or_insert_with(|| {
            spawn_boxed(Arc::clone(self).publish_queue());
            KeysToPublish::new()
        });
        // The newer outbox has every event of the older one that is not published.
        let snapshot = match (queue.remove(&key), snapshot) {
            (Some(Some(one)), Some(other)) => {
                Some(std::cmp::max_by_key(one, other, OutboxSnapshot::newest))
            }
            (Some(_), _) => None,
            (None, snapshot) => snapshot,
        };
        if queue.len() < QUEUED_MAX {
            queue.insert(key, snapshot);
        }
    }

    /// Publishes a key's events, and waits for that. The next write drops them, even if a full disk refuses the clear.
    pub(crate) async fn publish_now(self: &Arc<Self>, key: ObjectKey) -> Result<(), CatalogError> {
        let snapshot = self.read(&key).await?;
        let published = self
            .append(&mut KeysToPublish::from([(key, Some(snapshot))]))
            .await?;
        self.clear_later(published);
        Ok(())
    }

    /// Publishes and clears the events of these keys, and waits for that.
    pub(crate) async fn flush(&self, keys: Vec<ObjectKey>) -> Result<(), CatalogError> {
        self.tail_of(&self.log(), &mut *self.tail.lock().await)
            .await?;
        // Read without the lock, so that a shard that is down keeps no other waiting.
        let reads = stream::iter(keys).map(|key| async { (self.read(&key).await, key) }.boxed());
        let (mut unpublished, mut result) = (KeysToPublish::new(), Ok(()));
        for (read, key) in reads.buffer_unordered(AT_ONCE).collect::<Vec<_>>().await {
            match read {
                Ok(snapshot) => drop(unpublished.insert(key, Some(snapshot))),
                Err(error) => result = Err(error),
            }
        }
        while !unpublished.is_empty() {
            let published = self.append(&mut unpublished).await?;
            result = result.and(self.clear_all(published).await);
        }
        result
    }

    async fn publish_queue(self: Arc<Self>) {
        while let Some(mut unpublished) = self.take(|state| &mut state.unpublished) {
            let next = Instant::now() + APPEND_EVERY;
            while !unpublished.is_empty() {
                match self.append(&mut unpublished).await {
                    Ok(published) => self.clear_later(published),
                    Err(error) => {
                        tracing::debug!(%error, "cannot publish events; the feed's job will");
                        break;
                    }
                }
            }
            sleep_until(next).await;
        }
    }

    fn clear_later(self: &Arc<Self>, published: KeysToClear) {
        let mut state = self.state.lock();
        let queue = state.published.get_or_insert_with(|| {
            spawn_boxed(Arc::clone(self).clear_queue());
            KeysToClear::new()
        });
        let room = QUEUED_MAX.saturating_sub(queue.len());
        queue.extend(published.into_iter().take(room));
    }

    async fn clear_queue(self: Arc<Self>) {
        sleep(CLEAR_AFTER).await;
        while let Some(published) = self.take(|state| &mut state.published) {
            let next = Instant::now() + CLEAR_AFTER;
            if let Err(error) = self.clear_all(published).await {
                tracing::debug!(%error, "cannot clear published events; the feed's job will");
            }
            sleep_until(next).await;
        }
    }

    /// Empties a queue. If it was empty, its task must end.
    fn take<V>(
        &self,
        queue: impl FnOnce(&mut State) -> &mut Option<BTreeMap<ObjectKey, V>>,
    ) -> Option<BTreeMap<ObjectKey, V>> {
        let mut state = self.state.lock();
        let queue = queue(&mut state);
        let taken = queue.take().filter(|it| !it.is_empty())?;
        *queue = Some(BTreeMap::new());
        Some(taken)
    }

    /// Appends one batch, and removes its keys from `unpublished`.
    async fn append(&self, unpublished: &mut KeysToPublish) -> Result<KeysToClear, CatalogError> {
        let mut tail = self.tail.lock().await;
        for _ in 0..CONFLICTS_MAX {
            let log = self.log();
            let number = self.tail_of(&log, &mut tail).await?;
            self.read_outdated(unpublished).await;
            let (batch, published) = self.fill_batch(unpublished);
            if !batch.events.is_empty() {
                if !log.append(number, &batch).await? {
                    self.catch_up(&log, number, &mut tail).await?;
                    continue;
                }
                if number < log.first().await? {
                    // Its place had been trimmed, so no reader would see it.
                    *tail = None;
                    log.delete(number).await?;
                    continue;
                }
                if log.era() != self.log().era() {
                    continue;
                }
                metrics::published(batch.events.len());
                self.note(&log, number, vec![batch], &mut tail);
                self.wake_readers();
            }
            unpublished.retain(|key, _| !published.contains_key(key));
            return Ok(published);
        }
        Err(CatalogError::Busy)
    }

    /// The number of the next batch, as far as this publisher knows.
    async fn tail_of(
        &self,
        log: &FeedLog,
        tail: &mut Option<LogPosition>,
    ) -> Result<u64, CatalogError> {
        for _ in 0..CONFLICTS_MAX {
            if let Some(known) = tail.filter(|it| it.era == log.era()) {
                return Ok(known.batch);
            }
            let (first, end) = log.bounds(0).await?;
            let from = end.batch.saturating_sub(LOOK_BACK).max(first);
            self.state.lock().recent.restart();
            self.catch_up(log, from, tail).await?;
        }
        Err(CatalogError::Busy)
    }

    /// Reads the batches from a number on. Forgets the tail if there are too many, or if they are trimmed.
    async fn catch_up(
        &self,
        log: &FeedLog,
        mut from: u64,
        tail: &mut Option<LogPosition>,
    ) -> Result<(), CatalogError> {
        *tail = None;
        let mut batches = Vec::new();
        loop {
            let number = from + batches.len() as u64;
            match skip_damaged(log.read(number).await)? {
                Some(Some(batch)) => batches.push(batch),
                Some(None) => break,
                None => {
                    // Nobody knows which events that batch held, so every outbox must be read again.
                    self.state.lock().recent.restart();
                    batches.clear();
                    from = number + 1;
                }
            }
            if batches.len() > CATCH_UP_MAX {
                return Ok(());
            }
        }
        if log.first().await? <= from {
            self.note(log, from, batches, tail);
        }
        Ok(())
    }

    fn note(&self, log: &FeedLog, from: u64, batches: Vec<Batch>, tail: &mut Option<LogPosition>) {
        *tail = Some(LogPosition {
            era: log.era(),
            batch: from + batches.len() as u64,
        });
        let mut state = self.state.lock();
        for batch in batches {
            state.recent.note(batch.events);
        }
    }

    /// Reads the outboxes that have no usable snapshot, and drops the keys that have nothing to publish or cannot be read.
    async fn read_outdated(&self, unpublished: &mut KeysToPublish) {
        let outdated: Vec<ObjectKey> = {
            let recent = &self.state.lock().recent;
            let is_usable = |it: &OutboxSnapshot| recent.covers(it.window);
            let outdated = unpublished
                .iter()
                .filter(|(_, it)| !it.as_ref().is_some_and(is_usable));
            outdated.map(|(key, _)| key.clone()).collect()
        };
        let read = |key| async { (timeout(READ_WITHIN, self.read(&key)).await, key) }.boxed();
        let reads = stream::iter(outdated).map(read).buffer_unordered(AT_ONCE);
        for (read, key) in reads.collect::<Vec<_>>().await {
            unpublished.insert(key, read.ok().and_then(Result::ok));
        }
        unpublished.retain(|_, it| it.as_ref().is_some_and(|it| !it.events.is_empty()));
    }

    /// The next batch, and what may be cleared once it is in the log.
    fn fill_batch(&self, unpublished: &KeysToPublish) -> (Batch, KeysToClear) {
        let survey = self.shared.survey.lock().clone();
        let state = self.state.lock();
        let (mut events, mut published, mut bytes) = (Vec::new(), KeysToClear::new(), 0);
        for (key, snapshot) in unpublished {
            let known = state.recent.published_through(key);
            for event in snapshot.iter().flat_map(|it| &it.events) {
                if Some(event.id) > known {
                    bytes += EVENT_BYTES + key.as_bytes().len();
                    events.push(KeyEvent {
                        key: key.clone(),
                        event: event.clone(),
                    });
                }
            }
            published.extend(
                snapshot
                    .as_ref()
                    .and_then(OutboxSnapshot::newest)
                    .map(|id| (key.clone(), id)),
            );
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        let bucket = state.bucket;
        drop(state);
        events.sort_by_key(|it| it.event.id);
        let published_before_ms = survey.and_then(|(_, it)| it.published_before_ms(bucket));
        let batch = Batch {
            published_before_ms: published_before_ms.unwrap_or(0),
            events,
            extensions: Extensions::new(),
        };
        (batch, published)
    }

    fn wake_readers(&self) {
        self.news.send_replace(());
        let names = self.state.lock().subscriptions.clone();
        if !names.is_empty() {
            let keys = names.into_iter().map(|name| (self.log, name));
            self.shared.to_serve.extend(keys);
            self.shared.in_use.notify_one();
        }
    }

    /// A linearizable read, so the events are chosen.
    async fn read(&self, key: &ObjectKey) -> Result<OutboxSnapshot, CatalogError> {
        let (coordinator, window) = (self.shared.catalog.coordinator(), self.window());
        let row = RowKey::object(self.bucket().id, key.clone());
        let mut read = coordinator
            .read::<KeyState>(self.bucket(), &row, false)
            .await;
        if matches!(read, Err(ReadError::BucketChanged)) {
            self.reload().await?;
            read = coordinator.read(self.bucket(), &row, false).await;
        }
        let events = read?.state.unwrap_or_default().outbox();
        Ok(OutboxSnapshot { window, events })
    }

    async fn clear_all(&self, published: KeysToClear) -> Result<(), CatalogError> {
        let clears = stream::iter(published).map(|(key, id)| self.clear(key, id).boxed());
        let results: Vec<_> = clears.buffer_unordered(AT_ONCE).collect().await;
        results.into_iter().collect()
    }

    async fn clear(&self, key: ObjectKey, published: EventId) -> Result<(), CatalogError> {
        let coordinator = self.shared.catalog.coordinator();
        let cleared = coordinator
            .clear_outbox(self.bucket(), key.clone(), published)
            .await;
        if cleared != Err(WriteError::BucketChanged) {
            return Ok(cleared?);
        }
        self.reload().await?;
        Ok(coordinator
            .clear_outbox(self.bucket(), key, published)
            .await?)
    }

    async fn reload(&self) -> Result<(), CatalogError> {
        let owner = self.shared.catalog.feed_owner(self.log).await?;
        self.follow(&owner.ok_or(CatalogError::NoSuchBucket)?.bucket);
        Ok(())
    }

    fn bucket(&self) -> BucketRef {
        self.state.lock().bucket
    }

    fn log(&self) -> FeedLog {
        self.shared.catalog.feed_log(self.log)
    }
}
