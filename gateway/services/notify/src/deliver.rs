//! Consumes the feed: sends the selected events of a delivery to their target, and says which one holds up the rest.

use crate::Notifier;
use crate::message::{SelectedEvent, select};
use crate::queue::{Round, SendQueue};
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use quick_cache::sync::Cache;
use ringfort_catalog::Bucket;
use ringfort_feed::{Consumer, Delivery};
use ringfort_s3::event::Dialect;
use ringfort_s3::notification::SUBSCRIPTION_KIND;
use ringfort_targets::Target;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// For how many failing subscriptions a process remembers what has arrived. Forgetting only causes duplicates.
const FAILURES_REMEMBERED: usize = 256;

/// The ids of the messages that a target acknowledged during a delivery that failed.
///
/// The feed repeats the delivery. Without this, a target that always refuses a message would get those that have passed it again
/// and again.
pub(crate) struct Progress(Cache<(BucketId, String), BTreeSet<String>>);

impl Default for Progress {
    fn default() -> Self {
        Self(Cache::new(FAILURES_REMEMBERED))
    }
}

impl Consumer for Notifier {
    fn kind(&self) -> &'static str {
        SUBSCRIPTION_KIND
    }

    fn deliver<'a>(&'a self, delivery: Delivery<'a>) -> BoxFuture<'a, Result<(), String>> {
        let (_, target) = delivery.name.split_once('/').unwrap_or_default();
        Box::pin(self.notify(delivery, target))
    }
}

impl Notifier {
    async fn notify(&self, delivery: Delivery<'_>, target: &str) -> Result<(), String> {
        let Delivery { bucket, events, .. } = delivery;
        // The target's definition decides the dialect, and is not read for events that no rule could select.
        let is_idle = |dialect| {
            select(bucket, target, events, move |_| dialect)
                .next()
                .is_none()
        };
        if is_idle(Dialect::Aws) && is_idle(Dialect::Minio) {
            return Ok(());
        }
        let client = self.client_for(&bucket.owner, target).await;
        let client = client.map_err(|error| error.to_string())?;
        let selected = select(bucket, target, events, |rule| client.dialect_of(rule));
        let subscription = (bucket.reference.id, target.to_owned());
        let earlier = self.progress.0.remove(&subscription).map(|(_, ids)| ids);
        let (mut arrived, pending): (Vec<_>, Vec<_>) =
            selected.partition(|it| earlier.as_ref().is_some_and(|ids| ids.contains(&it.id)));
        let queue = (self.send(&client.target, bucket, &pending, earlier.is_some())).await;
        let Some((place, why)) = queue.first_failure() else {
            return Ok(());
        };
        let failed = &pending[place];
        let key = failed.event.key.as_str();
        let why = format!("{why} (event {}: {} of {key:?})", failed.id, failed.name);
        if (0..place).all(|it| queue.has_arrived(it)) {
            delivery.note_stuck(failed.index, &failed.id, failed.name);
        }
        for (place, event) in pending.into_iter().enumerate() {
            if queue.has_arrived(place) {
                delivery.note_progress();
                arrived.push(event);
            }
        }
        let ids = arrived.into_iter().map(|it| it.id).collect();
        self.progress.0.insert(subscription, ids);
        Err(why)
    }

    /// Returns the queue when it has nothing more to send.
    async fn send(
        &self,
        to: &Target,
        bucket: &Bucket,
        events: &[SelectedEvent<'_>],
        has_failed: bool,
    ) -> SendQueue {
        let keys: Vec<&str> = events.iter().map(|it| it.event.key.as_str()).collect();
        let mut queue = SendQueue::new(&keys, to.share(), has_failed);
        let mut in_flight = FuturesUnordered::new();
        loop {
            while let Some(round) = queue.poll_round() {
                in_flight.push(self.send_round(to, bucket, events, round));
            }
            let Some((outcomes, took)) = in_flight.next().await else {
                return queue;
            };
            queue.handle_outcomes(outcomes, took);
        }
    }

    #[boxed]
    async fn send_round(
        &self,
        to: &Target,
        bucket: &Bucket,
        events: &[SelectedEvent<'_>],
        round: Round,
    ) -> (Vec<(usize, Result<(), String>)>, Duration) {
        let Round { places, pause } = round;
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let began = Instant::now();
        let writing = Vec::from_iter(places.iter().map(|it| self.message(bucket, &events[*it])));
        let written = join_all(writing).await;
        let (mut outcomes, mut sent, mut messages) = (Vec::new(), Vec::new(), Vec::new());
        for (place, message) in places.into_iter().zip(written) {
            match message {
                Ok(message) => {
                    sent.push(place);
                    messages.push(message);
                }
                Err(why) => outcomes.push((place, Err(format!("cannot read the object: {why}")))),
            }
        }
        let answers = to.send_round(&messages, self.now_ms()).await.into_iter();
        let answers = answers.map(|it| it.map_err(|error| error.to_string()));
        outcomes.extend(sent.into_iter().zip(answers));
        (outcomes, began.elapsed())
    }
}
