//! Whether a bucket has a change feed, and who subscribes to it.

use ringfort_ring::id::{Era, Generation};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long events are kept, unless an operator has said otherwise.
const RETENTION: Duration = Duration::from_hours(7 * 24);

/// How long events are kept if only watchers need the feed, or nobody does.
const RETENTION_UNSUBSCRIBED: Duration = Duration::from_hours(1);

/// How long a watcher keeps a feed on. It renews this when half is over.
pub(crate) const WATCH_MS: u64 = 10 * 60 * 1_000;

/// A bucket's feed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedState {
    /// Whether an operator has turned it on.
    pub is_enabled: bool,
    /// How long an operator wants events to be kept, in seconds.
    pub retention_s: Option<u64>,
    /// Until when a watcher needs it, in milliseconds since 1970. Writers ignore the time: a job ends the watch.
    pub watched_until_ms: Option<u64>,
    /// The subscriptions that were asked for by name, and not by a setting.
    pub requested: Vec<String>,
    /// The generation since which every change has had an event. `None`: the feed is off.
    pub since: Option<Generation>,
    /// Its subscriptions, by name.
    pub subscriptions: Vec<Subscription>,
}

/// A consumer's interest in one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The consumer's kind, a slash, and the rest.
    pub name: String,
    /// It gets the changes that were checked against this generation or a later one.
    pub since: Generation,
    /// None of them is before this place in the log.
    pub start: LogPosition,
    /// When it began, in milliseconds since 1970.
    pub began_ms: u64,
}

impl FeedState {
    /// How long events stay in the log.
    pub fn retention(&self) -> Duration {
        match self.retention_s {
            Some(seconds) => Duration::from_secs(seconds),
            None if self.is_permanent() => RETENTION,
            None => RETENTION_UNSUBSCRIBED,
        }
    }

    /// The subscription with this name.
    pub fn subscription(&self, name: &str) -> Option<&Subscription> {
        self.subscriptions.iter().find(|it| it.name == name)
    }

    pub(crate) fn is_permanent(&self) -> bool {
        self.is_enabled || !self.subscriptions.is_empty()
    }

    pub(crate) fn needs_watch(&self, now_ms: u64) -> bool {
        !self.is_permanent() && self.watched_until_ms < Some(now_ms + WATCH_MS / 2)
    }
}

/// A batch's place in a feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    /// The era of its log.
    pub era: Era,
    /// Its number there.
    pub batch: u64,
}
