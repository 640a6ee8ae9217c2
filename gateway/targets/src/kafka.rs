//! Kafka: a hash of the key chooses the partition, and all in-sync replicas acknowledge.

use crate::connection::Broker;
use crate::{CLIENT_NAME, Login, Message, SendError, Server, Undelivered};
use futures_util::future::{select_ok, try_join_all};
use ringfort_tls::Trust;
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// How long the client retries by itself, which covers a change of leaders. After that, the caller hears the reason.
const RETRY_FOR: Duration = Duration::from_secs(1);

/// A Kafka topic.
pub struct KafkaConfig {
    /// The brokers to ask for the others; at least one.
    pub servers: Vec<Server>,
    /// The topic, which must exist.
    pub topic: String,
    /// Whom to trust; `None`: no TLS.
    pub trust: Option<Trust>,
    /// How to log in.
    pub login: Option<(SaslMechanism, Login)>,
}

/// How a password is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    /// `PLAIN`.
    Plain,
    /// `SCRAM-SHA-256`.
    ScramSha256,
    /// `SCRAM-SHA-512`.
    ScramSha512,
}

pub(crate) struct Producer {
    client: Client,
    /// Not empty. A partition's client is made when it is first needed.
    partitions: Vec<(i32, OnceCell<PartitionClient>)>,
}

impl Broker for KafkaConfig {
    type Connection = Producer;

    async fn connect(&self) -> Result<Producer, SendError> {
        // The library would ask one server after the other, and wait for a silent one without a limit.
        let attempts: Vec<_> = self
            .servers
            .iter()
            .map(|it| Box::pin(self.builder(it).build()))
            .collect();
        let (client, _) = select_ok(attempts).await.map_err(SendError::new)?;
        let topics = client.list_topics().await.map_err(SendError::new)?;
        let topic = topics
            .into_iter()
            .find(|it| it.name == self.topic && !it.partitions.is_empty())
            .ok_or_else(|| {
                SendError::new(format!(
                    "Kafka shows no topic {:?}: create it, and let the user write to it",
                    self.topic
                ))
            })?;
        let partitions = topic.partitions.into_iter();
        Ok(Producer {
            client,
            partitions: partitions.map(|id| (id, OnceCell::new())).collect(),
        })
    }

    async fn publish(
        &self,
        producer: &Producer,
        messages: &[Message],
        now_ms: u64,
    ) -> Result<(), Undelivered> {
        let timestamp = DateTime::from_timestamp_millis(now_ms.cast_signed()).unwrap_or_default();
        let mut batches = BTreeMap::<usize, Vec<Record>>::new();
        for message in messages {
            let index = crc32c::crc32c(message.key.as_bytes()) as usize % producer.partitions.len();
            batches.entry(index).or_default().push(Record {
                key: Some(message.key.clone().into()),
                value: Some(message.body.to_vec()),
                headers: [("id".to_owned(), message.id.clone().into())].into(),
                timestamp,
            });
        }
        let produce = |(index, records)| producer.produce(&self.topic, index, records);
        try_join_all(batches.into_iter().map(produce)).await?;
        Ok(())
    }
}

impl KafkaConfig {
    fn builder(&self, server: &Server) -> ClientBuilder {
        let backoff = BackoffConfig {
            deadline: Some(RETRY_FOR),
            ..BackoffConfig::default()
        };
        let mut builder = ClientBuilder::new(vec![server.to_string()])
            .client_id(CLIENT_NAME)
            .backoff_config(backoff);
        if let Some(trust) = &self.trust {
            builder = builder.tls_config(Arc::new(trust.client_config()));
        }
        if let Some((mechanism, login)) = &self.login {
            let credentials = Credentials::new(login.user.clone(), login.password.clone());
            builder = builder.sasl_config(match mechanism {
                SaslMechanism::Plain => SaslConfig::Plain(credentials),
                SaslMechanism::ScramSha256 => SaslConfig::ScramSha256(credentials),
                SaslMechanism::ScramSha512 => SaslConfig::ScramSha512(credentials),
            });
        }
        builder
    }
}

impl Producer {
    async fn produce(
        &self,
        topic: &str,
        index: usize,
        records: Vec<Record>,
    ) -> Result<(), SendError> {
        let (id, known) = &self.partitions[index];
        let connect = || {
            let unknown = UnknownTopicHandling::Error;
            Box::pin(self.client.partition_client(topic.to_owned(), *id, unknown))
        };
        let partition = known.get_or_try_init(connect).await;
        let produced = partition
            .map_err(SendError::new)?
            .produce(records, Compression::NoCompression);
        produced.await.map(drop).map_err(SendError::new)
    }
}
