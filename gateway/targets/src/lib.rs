//! Delivers messages to webhooks, Kafka, NATS JetStream and AMQP brokers.
//!
//! A message counts as delivered once the target has acknowledged it.
//! Errors never contain a secret. Left out: order, retries, and what the messages mean.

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
pub use target::{Share, Target};
pub use webhook::{SigningKey, WebhookConfig};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ringfort_dns::{LOOKUP_TIMEOUT, Resolver};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

/// How brokers list this client.
const CLIENT_NAME: &str = "ringfort";
/// How long a target has to connect and acknowledge.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(10);

/// One JSON document for a target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// At most 255 visible ASCII characters. It is the same in each delivery, so that receivers can drop duplicates.
    pub id: String,
    /// Kafka's key, which chooses the partition.
    pub key: String,
    /// AMQP's headers, by which an exchange may route it.
    pub headers: Vec<(&'static str, String)>,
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
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{host}:{port}")]
pub struct Server {
    /// Its name or IP address; IPv6 in brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
}

impl Server {
    async fn addresses(&self) -> Result<Vec<SocketAddr>, SendError> {
        let found = Resolver::system().resolve(&self.host, self.port, LOOKUP_TIMEOUT);
        found.await.map_err(SendError::new)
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

/// Whether a message was acknowledged.
pub type Outcome = Result<(), SendError>;

/// One protocol's client.
trait Publisher: Send + Sync {
    /// Sends messages in any order, and returns the outcome of each.
    fn publish<'a>(&'a self, messages: &'a [Message], now_ms: u64) -> BoxFuture<'a, Vec<Outcome>>;

    /// Connects, and logs in to a broker, without sending a message.
    fn reach(&self) -> BoxFuture<'_, Outcome>;

    /// For how much longer the target has asked for a pause.
    fn throttle(&self) -> Duration {
        Duration::ZERO
    }
}
