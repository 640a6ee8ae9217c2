//! What a consumer of the feed implements.

use crate::Gap;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_catalog::Bucket;
use ringfort_types::event::KeyEvent;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Takes the events of all subscriptions of one kind.
///
/// A bucket's settings name its subscriptions, as `KIND/REST`. Each has its own durable cursor and runs in its own task, usually on
/// one gateway at a time. Delivery is at least once, and first deliveries are in order per key.
pub trait Consumer: Send + Sync + 'static {
    /// What the names of its subscriptions begin with, before the slash.
    fn kind(&self) -> &'static str;

    /// Handles events. After `Ok` the cursor moves past them. After an error, which is a sentence for the operator, the same
    /// events come again later. The call may take long; it is dropped if the subscription ends or another gateway takes over.
    fn deliver<'a>(&'a self, delivery: Delivery<'a>) -> BoxFuture<'a, Result<(), String>>;

    /// Called when events may be missing. After `Ok` the subscription goes on with the oldest event that is left, and its status
    /// records the gap. After an error it stays where it is, and this is called again later.
    fn accept_gap<'a>(
        &'a self,
        _bucket: &'a Arc<Bucket>,
        _name: &'a str,
        _gap: Gap,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}

/// Events for one subscription.
#[derive(Clone, Copy)]
pub struct Delivery<'a> {
    /// The bucket, with settings that are at least as new as every event's. It may have been removed since.
    pub bucket: &'a Arc<Bucket>,
    /// The subscription's whole name.
    pub name: &'a str,
    /// 1 to about 1,000 events, in the order of the log.
    pub events: &'a [KeyEvent],
    pub(crate) has_advanced: &'a AtomicBool,
    /// The arguments of [`Delivery::note_stuck`].
    pub(crate) stuck: &'a Mutex<Option<(usize, String, String)>>,
}

impl Delivery<'_> {
    /// Says that some events have arrived and will not be sent again. If the delivery then fails, its backoff starts over.
    pub fn note_progress(&self) {
        self.has_advanced.store(true, Ordering::Relaxed);
    }

    /// Says that the delivery fails at `events[index]`, and that all before it have arrived. The next one begins there. The status
    /// shows the event with this id and name, and an operator may [skip](crate::Feeds::skip) it by the id.
    pub fn note_stuck(&self, index: usize, id: &str, name: &str) {
        *self.stuck.lock() = Some((index, id.to_owned(), name.to_owned()));
    }
}
