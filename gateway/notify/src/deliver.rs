//! Consumes the feed: selects events by the bucket's rules, and sends each as one message.

use crate::Notifier;
use futures_util::future::BoxFuture;
use quick_cache::sync::Cache;
use ringfort_catalog::Bucket;
use ringfort_feed::{Consumer, Delivery, s3_record};
use ringfort_s3::event::event_name;
use ringfort_s3::notification::SUBSCRIPTION_KIND;
use ringfort_targets::{Message, Target, Undelivered};
use ringfort_types::event::KeyEvent;
use ringfort_types::extensions::encode;
use ringfort_types::id::BucketId;
use std::collections::BTreeSet;

/// For how many failing subscriptions a process remembers what has arrived. Forgetting only causes duplicates.
const FAILURES_REMEMBERED: usize = 256;

/// The ids of the messages that a target acknowledged during a delivery that failed.
///
/// The feed repeats the whole delivery. Without this, a target that refuses one message in a hundred would never get through a
/// thousand, and one that always refuses a message would get those before it again and again.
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
        let messages = messages(bucket, target, events);
        if messages.is_empty() {
            return Ok(());
        }
        let client = self.client_for(&bucket.owner, target).await;
        let client = client.map_err(|error| error.to_string())?;
        let subscription = (bucket.reference.id, target.to_owned());
        let earlier = self.progress.0.remove(&subscription).map(|(_, ids)| ids);
        let has_arrived = |it: &Message| earlier.as_ref().is_some_and(|ids| ids.contains(&it.id));
        let (arrived, pending): (Vec<_>, Vec<_>) = messages.into_iter().partition(has_arrived);
        let sent = self.send(&client, &pending, earlier.is_some()).await;
        sent.map_err(|Undelivered { delivered, error }| {
            if delivered > 0 {
                delivery.note_progress();
            }
            let acknowledged = arrived
                .into_iter()
                .chain(pending.into_iter().take(delivered));
            let ids = acknowledged.map(|message| message.id).collect();
            self.progress.0.insert(subscription, ids);
            error.to_string()
        })
    }

    /// After a failure the first message goes alone: if it fails again, no others are repeated with it.
    async fn send(
        &self,
        to: &Target,
        messages: &[Message],
        has_failed: bool,
    ) -> Result<(), Undelivered> {
        let mut sent = 0;
        while sent < messages.len() {
            let end = if has_failed && sent == 0 {
                1
            } else {
                messages.len()
            };
            let round = to.send_round(&messages[sent..end], self.now_ms()).await;
            sent += round.map_err(|failure| Undelivered {
                delivered: sent + failure.delivered,
                ..failure
            })?;
        }
        Ok(())
    }
}

/// The messages for one target, in the order of the events.
fn messages(bucket: &Bucket, target: &str, events: &[KeyEvent]) -> Vec<Message> {
    let all_rules = bucket.notifications.rules.iter();
    let rules: Vec<_> = all_rules.filter(|rule| rule.target() == target).collect();
    let message = |event: &KeyEvent| {
        let name = event_name(&event.event);
        let rule = rules
            .iter()
            .find(|it| it.selects(name, event.key.as_str()))?;
        let body = serde_json::json!({ "Records": [s3_record(bucket, &rule.id, event)] });
        Some(Message {
            id: message_id(bucket.reference.id, target, event),
            key: format!("{}/{}", bucket.name.as_str(), event.key.as_str()),
            body: body.to_string().into(),
        })
    };
    events.iter().filter_map(message).collect()
}

/// It includes the target, because two targets may lead to one stream, which drops messages with the same id.
fn message_id(bucket: BucketId, target: &str, event: &KeyEvent) -> String {
    let hash = blake3::hash(&encode(&(bucket, target, &event.key, event.event.id)));
    hex::encode(&hash.as_bytes()[..16])
}
