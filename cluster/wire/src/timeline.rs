//! Where the time of a client's request goes. Code that waits finds the timeline through its task; outside a request, there is none.

use parking_lot::Mutex;
use ringfort_ring::id::DiskId;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::futures::TaskLocalFuture;
use tokio::time::Instant;

tokio::task_local! {
    static CURRENT: Option<Timeline>;
}

/// What a request waits for, besides storage. While waits overlap, the first in this order gets the time.
#[derive(Clone, Copy)]
pub enum Wait {
    Client,
    RateLimit,
    KeyStore,
    /// Other writes to the same key.
    SameKey,
    Tier,
    /// Memory, or a turn to use the nodes.
    Queue,
    /// The pause after replicas have failed or refused.
    Retry,
}

#[rustfmt::skip]
const NAMES: [&str; 9] = ["client", "rate_limit", "key_store", "same_key", "tier", "queue", "retry", "storage", "gateway"];

impl Wait {
    /// Awaits `work`. Reads no clock if that is ready at once.
    pub async fn on<T>(self, work: impl Future<Output = T>) -> T {
        let (mut work, mut guard) = (pin!(work), None);
        let timed = poll_fn(|context| {
            let polled = work.as_mut().poll(context);
            if polled.is_pending() && guard.is_none() {
                guard = Timeline::current().map(|it| it.begin(self));
            }
            polled
        });
        timed.await
    }
}

/// One request's timeline. Cheap to clone.
#[derive(Clone, Default)]
pub struct Timeline(pub Arc<Mutex<Timings>>);

/// What a request has met so far.
#[derive(Default)]
pub struct Timings {
    waiting: [u32; 7],
    pub waited: [Duration; 7],
    since: Option<Instant>,
    /// The sum of its calls to disks, which may overlap.
    pub called: Duration,
    /// The longest of those calls.
    pub slowest: Option<(Duration, DiskId)>,
    pub failed_disks: BTreeSet<DiskId>,
    /// Why it has failed, for an operator.
    pub cause: Option<String>,
    pub obstacle: Option<Obstacle>,
}

/// Why a request fails although the replicas answer. Clients may see these words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("a rate limit was reached")]
    RateLimit,
    #[error("too many requests wait")]
    Busy,
    #[error("concurrent writes kept winning")]
    Contention,
    #[error("{}", crate::cause::FailureCause::DisksFull)]
    DisksFull,
    #[error("this gateway's clock is ahead of the storage nodes' clocks")]
    ClockAhead,
    #[error("{0}")]
    Other(&'static str),
}

impl Obstacle {
    /// Records that it has ended the current request, and returns its words.
    pub fn record(self) -> String {
        Timeline::current().inspect(|it| it.0.lock().obstacle = Some(self));
        self.to_string()
    }
}

/// Ends a wait when it is dropped.
pub struct WaitGuard(Timeline, Wait);

impl Timeline {
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Makes this the timeline of `work`.
    pub fn scope<F: Future>(self, work: F) -> TaskLocalFuture<Option<Self>, F> {
        CURRENT.scope(Some(self), work)
    }

    /// The same for one poll.
    pub fn enter<T>(self, poll: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(Some(self), poll)
    }

    /// Passes the current timeline on to work that gets its own task.
    pub fn inherit<F: Future>(work: F) -> TaskLocalFuture<Option<Self>, F> {
        CURRENT.scope(Self::current(), work)
    }

    pub fn begin(self, wait: Wait) -> WaitGuard {
        self.0.lock().advance().waiting[wait as usize] += 1;
        WaitGuard(self, wait)
    }
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        let Self(timeline, wait) = self;
        timeline.0.lock().advance().waiting[*wait as usize] -= 1;
    }
}

impl Timings {
    fn advance(&mut self) -> &mut Self {
        let now = Instant::now();
        let first = self.waiting.iter().position(|count| *count > 0);
        if let Some((since, wait)) = self.since.replace(now).zip(first) {
            self.waited[wait] += now - since;
        }
        self
    }

    /// Divides a request's time, in microseconds. What neither a wait nor a call explains is the gateway's own.
    pub fn divide(&mut self, took: Duration) -> BTreeMap<Cow<'static, str>, u64> {
        let waits = self.advance().waited.into_iter();
        let (mut rest, mut parts) = (micros(took), BTreeMap::new());
        for (time, name) in waits.chain([self.called, took]).zip(NAMES) {
            let part = micros(time).min(rest);
            rest -= part;
            parts.extend((part > 0).then(|| (name.into(), part)));
        }
        parts
    }
}

pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn overlapping_waits_count_once() {
        let timeline = Timeline::default();
        let wait = |kind: Wait, ms| kind.on(tokio::time::sleep(Duration::from_millis(ms)));
        let work = async {
            let task = tokio::spawn(Timeline::inherit(wait(Wait::Queue, 50)));
            tokio::join!(wait(Wait::Client, 20), wait(Wait::Client, 10));
            task.await.unwrap();
        };
        timeline.clone().scope(work).await;
        let mut timings = timeline.0.lock();
        timings.called = Duration::from_millis(9);
        let parts = format!("{:?}", timings.divide(Duration::from_millis(60)));
        assert_eq!(
            parts,
            r#"{"client": 20000, "gateway": 1000, "queue": 30000, "storage": 9000}"#
        );
    }
}
