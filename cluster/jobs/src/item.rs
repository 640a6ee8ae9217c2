//! What a process knows of one item of a shared job: its failed attempts, and when its current run last showed life.

use crate::health::JobHealth;
use parking_lot::Mutex;
use ringfort_wire::cause::FailureCause;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A run hangs after this long without a heartbeat. Every request that a job makes gives up much sooner.
const HANGS_AFTER: Duration = Duration::from_mins(15);

tokio::task_local! {
    static CURRENT: Arc<ItemTracker>;
}

#[derive(Debug)]
pub(crate) struct ItemTracker {
    pub(crate) subject: String,
    pub(crate) health: Mutex<Option<JobHealth>>,
    /// `None` between runs.
    last_beat: Mutex<Option<Instant>>,
}

/// Why an item makes no progress.
pub(crate) struct Stall {
    pub(crate) since: Instant,
    pub(crate) cause: String,
    pub(crate) seen: Instant,
}

impl ItemTracker {
    pub(crate) fn new(subject: String) -> Self {
        Self {
            subject,
            health: Mutex::default(),
            last_beat: Mutex::default(),
        }
    }

    /// The item whose run is being polled.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    pub(crate) async fn track<T>(self: Arc<Self>, run: impl Future<Output = T>) -> T {
        *self.last_beat.lock() = Some(Instant::now());
        let outcome = CURRENT.scope(Arc::clone(&self), run).await;
        *self.last_beat.lock() = None;
        outcome
    }

    pub(crate) fn is_failing(&self) -> bool {
        let health = self.health.lock();
        health.as_ref().is_some_and(|it| it.failures > 0)
    }

    pub(crate) fn stall(&self, now: Instant) -> Option<Stall> {
        if let Some(health) = self.health.lock().as_ref().filter(|it| it.is_stalled(now)) {
            return Some(Stall {
                since: health.since,
                cause: health.cause(),
                seen: health.last_attempt,
            });
        }
        let since = self
            .last_beat
            .lock()
            .filter(|it| now - *it >= HANGS_AFTER)?;
        Some(Stall {
            since,
            cause: FailureCause::Hang.to_string(),
            seen: now,
        })
    }
}

/// Shows that a long step still moves data. It can go to another task, as the body of a request does.
#[derive(Clone, Debug)]
pub struct Heartbeat(Option<Arc<ItemTracker>>);

impl Heartbeat {
    /// That of the item whose run is being polled. Outside a shared job, it has no effect.
    pub fn current() -> Self {
        Self(ItemTracker::current())
    }

    /// Keeps the run from counting as hung. Earlier failures still count, because this attempt may fail too.
    pub fn beat(&self) {
        if let Some(item) = &self.0
            && let Some(last_beat) = item.last_beat.lock().as_mut()
        {
            *last_beat = Instant::now();
        }
    }
}
