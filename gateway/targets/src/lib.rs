//! Delivers messages to webhooks, Kafka, NATS JetStream and AMQP brokers.
//!
//! A message counts as delivered once the target has acknowledged it, and messages with the same key are never in flight together.
//! Errors never contain a secret. Left out: retries, and what the messages mean.

mod amqp;
mod connection;
mod kafka;
mod nats;
mod target;
#[cfg(test)]
mod tests;
mod webhook;

pub use amqp::AmqpConfig;
pub use kafka::{KafkaConfig, SaslMechanism};
pub use nats::{NatsConfig, NatsLogin};
pub use target::Target;
pub use webhook::{SigningKey, WebhookConfig};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::fmt;

/// How brokers list this client.
const CLIENT_NAME: &str = "ringfort";

/// One JSON document for a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// At most 255 visible ASCII characters. It is the same in each delivery, so that receivers can drop duplicates.
    pub id: String,
    /// Messages with the same key arrive in order.
    pub key: String,
    /// The document.
    pub body: Bytes,
}

/// Where a target is, and how to log in. It has no `Debug`, because it holds secrets.
pub enum TargetConfig {
    /// An HTTP endpoint.
    Webhook(WebhookConfig),
    /// A Kafka topic.
    Kafka(KafkaConfig),
    /// A subject of a JetStream stream.
    Nats(NatsConfig),
    /// An exchange of an AMQP 0-9-1 broker.
    Amqp(AmqpConfig),
}

/// A user's name and password.
#[derive(Clone)]
pub struct Login {
    /// The name.
    pub user: String,
    /// The password.
    pub password: String,
}

/// A broker's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Its name or IP address; IPv6 in brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Why a message was not acknowledged. It may have arrived all the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SendError(String);

impl SendError {
    fn new(why: impl fmt::Display) -> Self {
        Self(why.to_string())
    }
}

/// A delivery that stopped early.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error}")]
pub struct Undelivered {
    /// How many messages, from the first one on, were acknowledged.
    pub delivered: usize,
    /// Why the next one was not.
    pub error: SendError,
}

impl From<SendError> for Undelivered {
    fn from(error: SendError) -> Self {
        Self {
            delivered: 0,
            error,
        }
    }
}

/// One protocol's client.
trait Publisher: Send + Sync {
    /// Sends messages in any order, and waits for their acknowledgements.
    fn publish<'a>(
        &'a self,
        messages: &'a [Message],
        now_ms: u64,
    ) -> BoxFuture<'a, Result<(), Undelivered>>;
}

/// Finds the first failure among the outcomes of consecutive messages.
fn first_failure(
    outcomes: impl IntoIterator<Item = Result<(), SendError>>,
) -> Result<(), Undelivered> {
    outcomes
        .into_iter()
        .enumerate()
        .try_for_each(|(delivered, outcome)| {
            outcome.map_err(|error| Undelivered { delivered, error })
        })
}
