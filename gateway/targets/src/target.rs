//! What all protocols share: the order per key, and the limits on time and on messages in flight.

use crate::connection::Reconnecting;
use crate::webhook::Webhook;
use crate::{Message, Publisher, SendError, TargetConfig, Undelivered};
use ringfort_http_client::HttpClient;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long a target has to connect and acknowledge.
pub(crate) const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The messages in flight to one webhook, each on a connection of its own.
const WEBHOOK_WINDOW: u32 = 32;
/// The messages in flight to one broker.
const BROKER_WINDOW: u32 = 1024;

/// The client for one target. It connects on demand, and again after an error.
pub struct Target {
    publisher: Box<dyn Publisher>,
    window: Semaphore,
    round_max: u32,
}

impl Target {
    /// A client that has not connected yet. Only a webhook uses `http`.
    #[must_use]
    pub fn new(config: TargetConfig, http: Arc<dyn HttpClient>) -> Self {
        // The Kafka client links a second provider. A library that then asks rustls for its default would panic without this.
        // The call only fails if a default has been installed already.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let (publisher, window): (Box<dyn Publisher>, _) = match config {
            TargetConfig::Webhook(config) => (Box::new(Webhook { config, http }), WEBHOOK_WINDOW),
            TargetConfig::Kafka(config) => (Box::new(Reconnecting::new(config)), BROKER_WINDOW),
            TargetConfig::Nats(config) => (Box::new(Reconnecting::new(config)), BROKER_WINDOW),
            TargetConfig::Amqp(config) => (Box::new(Reconnecting::new(config)), BROKER_WINDOW),
        };
        Self {
            publisher,
            window: Semaphore::new(window as usize),
            round_max: window / 4,
        }
    }

    /// Sends the first of the messages, and as many of the next as can be in flight with it. Returns how many that were.
    ///
    /// # Errors
    /// If one of them was not acknowledged in time.
    pub async fn send_round(
        &self,
        messages: &[Message],
        now_ms: u64,
    ) -> Result<usize, Undelivered> {
        let mut keys = BTreeSet::new();
        // If two messages of a key were in flight, the second could succeed while the first fails.
        let distinct = messages.iter().take_while(|it| keys.insert(&it.key));
        let count: u32 = distinct.take(self.round_max as usize).map(|_| 1).sum();
        let round = &messages[..count as usize];
        // This wait is not the target's failure. It ends, because those who hold the permits have a time limit.
        let _permits = self.window.acquire_many(count).await;
        self.publish(round, now_ms).await?;
        Ok(round.len())
    }

    /// Sends one message without waiting for those in flight.
    ///
    /// # Errors
    /// If it was not acknowledged in time.
    pub async fn send_now(&self, message: Message, now_ms: u64) -> Result<(), Undelivered> {
        self.publish(&[message], now_ms).await
    }

    async fn publish(&self, messages: &[Message], now_ms: u64) -> Result<(), Undelivered> {
        let published = timeout(
            ACKNOWLEDGE_TIMEOUT,
            self.publisher.publish(messages, now_ms),
        );
        published.await.map_err(|_| {
            let seconds = ACKNOWLEDGE_TIMEOUT.as_secs();
            SendError::new(format!("the target did not answer within {seconds} s"))
        })?
    }
}
