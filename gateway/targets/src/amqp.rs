//! AMQP 0-9-1: persistent messages with publisher confirms. A message that reaches no queue counts as undelivered.

use crate::connection::Broker;
use crate::{CLIENT_NAME, Login, Message, Outcome, SendError, Server};
use amqprs::callbacks::ChannelCallback;
use amqprs::channel::{BasicPublishArguments, Channel, ConfirmSelectArguments};
use amqprs::connection::{Connection, OpenConnectionArguments};
use amqprs::error::Error;
use amqprs::tls::TlsAdaptor;
use amqprs::{Ack, BasicProperties, Cancel, CloseChannel, FieldName, FieldTable, Nack, Return};
use futures_util::future::join_all;
use parking_lot::Mutex;
use ringfort_tls::Trust;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Heartbeats tell a dead connection from one that the broker holds back.
const HEARTBEAT_S: u16 = 10;
/// The age of an unconfirmed message that keeps its connection. During an alarm, RabbitMQ reads nothing from a publisher, not even
/// that it has left. So each new connection would stay there, with another copy of the message.
const HELD_BACK: Range<Duration> = Duration::from_secs(5)..Duration::from_mins(10);

/// An exchange of a broker. The protocol limits each name to 255 bytes, and the caller must check that.
pub struct AmqpConfig {
    /// The broker.
    pub server: Server,
    /// Its virtual host.
    pub virtual_host: String,
    /// The exchange; the empty name is the default exchange, which routes to the queue that the routing key names.
    pub exchange: String,
    /// The routing key of all messages.
    pub routing_key: String,
    /// Whom to trust; `None`: no TLS.
    pub trust: Option<Trust>,
    /// How to log in.
    pub login: Login,
}

pub(crate) struct ConfirmedChannel {
    channel: Channel,
    /// The broker numbers a channel's messages from 1, so they must be sent one at a time.
    next_tag: tokio::sync::Mutex<u64>,
    unconfirmed: Arc<Mutex<Unconfirmed>>,
    /// Dropping it closes the channel.
    _connection: Connection,
}

#[derive(Default)]
struct Unconfirmed {
    /// Each message's id, when it was sent, and who waits for it.
    by_tag: BTreeMap<u64, (String, Instant, oneshot::Sender<Outcome>)>,
    /// Why the channel has closed.
    closed: Option<SendError>,
}

impl Broker for AmqpConfig {
    type Connection = ConfirmedChannel;

    async fn connect(&self) -> Result<ConfirmedChannel, SendError> {
        let connection = self.open().await?;
        let channel = connection.open_channel(None).await?;
        let unconfirmed = Arc::default();
        let confirms = Confirms(Arc::clone(&unconfirmed));
        channel.register_callback(confirms).await?;
        let with_reply = ConfirmSelectArguments::new(false);
        channel.confirm_select(with_reply).await?;
        Ok(ConfirmedChannel {
            channel,
            next_tag: 1.into(),
            unconfirmed,
            _connection: connection,
        })
    }

    async fn publish(&self, channel: &ConfirmedChannel, messages: &[Message]) -> Vec<Outcome> {
        let sent = messages.iter().map(|message| self.send(channel, message));
        join_all(sent).await
    }

    fn check_replaceable(channel: &ConfirmedChannel) -> Outcome {
        let unconfirmed = channel.unconfirmed.lock();
        match unconfirmed.by_tag.values().next() {
            Some((_, sent, _)) if HELD_BACK.contains(&sent.elapsed()) => Err(SendError::new(
                "the broker confirms no messages: check it for a memory or disk alarm",
            )),
            _ => Ok(()),
        }
    }
}

impl AmqpConfig {
    /// Tries each of the broker's addresses.
    async fn open(&self) -> Result<Connection, SendError> {
        let mut errors = Vec::new();
        for address in self.server.addresses().await? {
            match Connection::open(&self.arguments(address)).await {
                Ok(connection) => return Ok(connection),
                Err(error) => errors.push(error.to_string()),
            }
        }
        errors.dedup();
        // A broker refuses a password by closing the connection.
        Err(SendError::new(format!(
            "{}; check the address, the virtual host, the user and the password",
            errors.join("; ")
        )))
    }

    fn arguments(&self, address: SocketAddr) -> OpenConnectionArguments {
        let ip = match address {
            SocketAddr::V4(it) => it.ip().to_string(),
            SocketAddr::V6(it) => format!("[{}%{}]", it.ip(), it.scope_id()),
        };
        let Login { user, password } = &self.login;
        let mut arguments = OpenConnectionArguments::new(&ip, address.port(), user, password);
        arguments
            .virtual_host(&self.virtual_host)
            .heartbeat(HEARTBEAT_S)
            .connection_name(CLIENT_NAME);
        if let Some(trust) = &self.trust {
            let name = self.server.host.trim_matches(['[', ']']).to_owned();
            let connector = tokio_rustls::TlsConnector::from(Arc::new(trust.client_config()));
            arguments.tls_adaptor(TlsAdaptor::new(connector, name));
        }
        arguments
    }

    async fn send(&self, to: &ConfirmedChannel, message: &Message) -> Outcome {
        let mut properties = BasicProperties::default()
            .with_content_type("application/json")
            .with_message_id(&message.id)
            .with_persistence(true)
            .finish();
        if !message.headers.is_empty() {
            let mut table = FieldTable::new();
            for (name, value) in &message.headers {
                let name = FieldName::try_from(*name).map_err(SendError::new)?;
                table.insert(name, value.as_str().into());
            }
            properties.with_headers(table);
        }
        let mut arguments = BasicPublishArguments::new(&self.exchange, &self.routing_key);
        arguments.mandatory = true;
        let mut next_tag = to.next_tag.lock().await;
        let confirmed = to.unconfirmed.lock().add(*next_tag, &message.id)?;
        // If this is cancelled, nothing was queued, and the next message takes over the tag.
        let body = message.body.to_vec();
        to.channel
            .basic_publish(properties, body, arguments)
            .await?;
        *next_tag += 1;
        drop(next_tag);
        confirmed.await.unwrap_or_else(|_| Err(connection_lost()))
    }
}

impl Unconfirmed {
    fn add(&mut self, tag: u64, id: &str) -> Result<oneshot::Receiver<Outcome>, SendError> {
        self.closed.clone().map_or(Ok(()), Err)?;
        let (sender, receiver) = oneshot::channel();
        self.by_tag
            .insert(tag, (id.to_owned(), Instant::now(), sender));
        Ok(receiver)
    }

    fn settle(&mut self, applies: impl Fn(u64, &str) -> bool, outcome: &Outcome) {
        let settled = self
            .by_tag
            .extract_if(.., |tag, (id, ..)| applies(*tag, id));
        for (_, (.., waiter)) in settled {
            // A sender that has timed out no longer listens.
            let _ = waiter.send(outcome.clone());
        }
    }

    fn settle_tag(&mut self, last: u64, includes_earlier: bool, outcome: &Outcome) {
        let applies = |tag, _: &str| tag == last || (includes_earlier && tag < last);
        self.settle(applies, outcome);
    }

    fn close(&mut self, why: SendError) {
        let why = self.closed.get_or_insert(why).clone();
        self.settle(|_, _| true, &Err(why));
    }
}

/// Hears the broker's answers. The client drops it when the connection ends.
struct Confirms(Arc<Mutex<Unconfirmed>>);

#[async_trait::async_trait]
impl ChannelCallback for Confirms {
    async fn publish_ack(&mut self, _: &Channel, ack: Ack) {
        let mut unconfirmed = self.0.lock();
        unconfirmed.settle_tag(ack.delivery_tag(), ack.mutiple(), &Ok(()));
    }

    async fn publish_nack(&mut self, _: &Channel, nack: Nack) {
        let refused = Err(SendError::new("the broker refused the message"));
        let mut unconfirmed = self.0.lock();
        unconfirmed.settle_tag(nack.delivery_tag(), nack.multiple(), &refused);
    }

    /// The broker returns a message before it confirms it.
    async fn publish_return(&mut self, _: &Channel, _: Return, sent: BasicProperties, _: Vec<u8>) {
        let unrouted = Err(SendError::new(
            "the message reached no queue: bind one to the exchange and the routing key",
        ));
        let is_returned = |_, id: &str| sent.message_id().is_none_or(|it| it == id);
        self.0.lock().settle(is_returned, &unrouted);
    }

    async fn close(&mut self, _: &Channel, close: CloseChannel) -> Result<(), Error> {
        let why = format!("the broker closed the channel: {}", close.reply_text());
        self.0.lock().close(SendError::new(why));
        Ok(())
    }

    async fn cancel(&mut self, _: &Channel, _: Cancel) -> Result<(), Error> {
        Ok(())
    }

    async fn flow(&mut self, _: &Channel, is_active: bool) -> Result<bool, Error> {
        Ok(is_active)
    }
}

impl Drop for Confirms {
    fn drop(&mut self) {
        self.0.lock().close(connection_lost());
    }
}

fn connection_lost() -> SendError {
    SendError::new("the connection to the broker was lost")
}

impl From<Error> for SendError {
    fn from(error: Error) -> Self {
        Self::new(error)
    }
}
