//! What all protocols share: the limits on time and on messages in flight.

use crate::connection::Reconnecting;
use crate::kafka::Producer;
use crate::webhook::Webhook;
use crate::{ACKNOWLEDGE_TIMEOUT, Message, Outcome, Publisher, SendError, TargetConfig};
use ringfort_http_client::HttpClient;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// A webhook answers each message on a connection of its own, so a slow answer holds up no other.
const WEBHOOK_SHARE: Share = Share {
    rounds: 8,
    round_max: 1,
};
const BROKER_SHARE: Share = Share {
    rounds: 1,
    round_max: 256,
};
/// How many senders can use their whole share at once.
const SHARES: usize = 4;

/// How much one sender may have in flight.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    /// Its calls of [`Target::send_round`] at once.
    pub rounds: usize,
    /// The messages in each.
    pub round_max: usize,
}

/// The client for one target. It connects on demand, and again after an error.
pub struct Target {
    publisher: Box<dyn Publisher>,
    window: Semaphore,
    share: Share,
}

impl Target {
    /// A client that has not connected yet. Only a webhook uses `http`.
    pub fn new(config: TargetConfig, http: Arc<dyn HttpClient>) -> Self {
        ringfort_tls::install_default_provider();
        let (publisher, share): (Box<dyn Publisher>, _) = match config {
            TargetConfig::Webhook(config) => (Box::new(Webhook { config, http }), WEBHOOK_SHARE),
            TargetConfig::Kafka(config) => (Box::new(Producer::new(config)), BROKER_SHARE),
            TargetConfig::Nats(config) => (Box::new(Reconnecting::new(config)), BROKER_SHARE),
            TargetConfig::Amqp(config) => (Box::new(Reconnecting::new(config)), BROKER_SHARE),
        };
        Self {
            publisher,
            window: Semaphore::new(SHARES * share.rounds * share.round_max),
            share,
        }
    }

    /// How much one sender may have in flight.
    pub fn share(&self) -> Share {
        self.share
    }

    /// Sends messages in any order, and returns the outcome of each.
    pub async fn send_round(&self, messages: &[Message], now_ms: u64) -> Vec<Outcome> {
        // These waits are not the target's failure. The first ends, because those who hold the permits have a time limit.
        let count = messages.len().min(self.share.round_max);
        let _permits = self
            .window
            .acquire_many(count.try_into().unwrap_or(1))
            .await;
        let throttle = self.publisher.throttle();
        if !throttle.is_zero() {
            sleep(throttle).await;
        }
        let published = in_time(self.publisher.publish(messages, now_ms)).await;
        published.unwrap_or_else(|late| vec![Err(late); messages.len()])
    }

    /// Sends one message without waiting for those in flight.
    ///
    /// # Errors
    /// If it was not acknowledged in time.
    pub async fn send_now(&self, message: Message, now_ms: u64) -> Outcome {
        let outcomes = in_time(self.publisher.publish(&[message], now_ms)).await?;
        outcomes.into_iter().collect()
    }

    /// Checks the address, and a broker's login, without sending a message.
    ///
    /// # Errors
    /// If the target does not answer in time.
    pub async fn reach(&self) -> Outcome {
        in_time(self.publisher.reach()).await?
    }
}

async fn in_time<T>(answer: impl Future<Output = T>) -> Result<T, SendError> {
    timeout(ACKNOWLEDGE_TIMEOUT, answer).await.map_err(|_| {
        let seconds = ACKNOWLEDGE_TIMEOUT.as_secs();
        SendError::new(format!("the target did not answer within {seconds} s"))
    })
}
