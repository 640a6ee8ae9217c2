//! NATS JetStream: the stream that holds the subject acknowledges each message, and drops duplicates by their id.

use crate::connection::Broker;
use crate::{ACKNOWLEDGE_TIMEOUT, CLIENT_NAME, Login, Message, Outcome, SendError, Server};
use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::{self, Context};
use async_nats::{ConnectOptions, HeaderMap};
use futures_util::future::join_all;
use ringfort_dns::Resolver;
use ringfort_tls::Trust;
use std::fmt::Display;
use std::time::Duration;

/// Leaves time for a third server after two silent ones.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// A subject of a JetStream stream.
pub struct NatsConfig {
    /// The servers of one cluster.
    pub servers: Vec<Server>,
    /// The subject, which a stream must hold.
    pub subject: String,
    /// Whom to trust; `None`: TLS is not required.
    pub trust: Option<Trust>,
    /// How to log in.
    pub login: Option<NatsLogin>,
}

/// What a NATS server accepts as proof.
pub enum NatsLogin {
    /// A user's password.
    Password(Login),
    /// The server's token.
    Token(String),
}

impl Broker for NatsConfig {
    type Connection = Context;

    async fn connect(&self) -> Result<Context, SendError> {
        // The library makes its own look-ups, without a time limit. So it gets a name only while DNS answers promptly.
        let (mut named, mut attempts) = (Vec::new(), Vec::new());
        let mut failure = SendError::new("the target has no server");
        let found = join_all(self.servers.iter().map(Server::addresses)).await;
        for (server, addresses) in self.servers.iter().zip(found) {
            match addresses {
                Ok(_) if Resolver::system().is_prompt(&server.host) => named.push(url(server)),
                Ok(all) => attempts.push((all.into_iter().map(url).collect(), Some(server))),
                Err(error) => failure = error,
            }
        }
        if !named.is_empty() {
            attempts.insert(0, (named, None));
        }
        for (urls, server) in attempts {
            match self.open(urls, server).await {
                Ok(context) => return Ok(context),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn publish(&self, context: &Context, messages: &[Message]) -> Vec<Outcome> {
        let sent = messages.iter().map(|message| self.send(context, message));
        join_all(sent).await
    }
}

fn url(address: impl Display) -> String {
    format!("nats://{address}")
}

impl NatsConfig {
    /// If the URLs are the IP addresses of one `server`, its certificate is checked against its name.
    async fn open(&self, urls: Vec<String>, server: Option<&Server>) -> Result<Context, SendError> {
        // Each server gets one try. The caller reconnects, so that it learns why a server refuses.
        let mut options = ConnectOptions::new()
            .name(CLIENT_NAME)
            .max_reconnects(urls.len())
            .connection_timeout(CONNECT_TIMEOUT);
        if let Some(trust) = &self.trust {
            let config = trust.client_config();
            options = options.require_tls(true).tls_client_config(config);
            if let Some(server) = server {
                options = options.tls_server_name(&server.host);
            }
        }
        options = match &self.login {
            None => options,
            Some(NatsLogin::Token(token)) => options.token(token.clone()),
            Some(NatsLogin::Password(login)) => {
                options.user_and_password(login.user.clone(), login.password.clone())
            }
        };
        let client = options.connect(urls).await.map_err(SendError::new)?;
        let mut context = jetstream::new(client);
        context.set_timeout(ACKNOWLEDGE_TIMEOUT);
        Ok(context)
    }

    async fn send(&self, context: &Context, message: &Message) -> Result<(), SendError> {
        let explain = |error: PublishError| match error.kind() {
            PublishErrorKind::StreamNotFound => SendError::new(format!(
                "no JetStream stream holds the subject {:?}: create one",
                self.subject
            )),
            _ => SendError::new(error),
        };
        let mut headers = HeaderMap::new();
        headers.insert(NATS_MESSAGE_ID, message.id.as_str());
        let acknowledgement = context
            .publish_with_headers(self.subject.clone(), headers, message.body.clone())
            .await
            .map_err(explain)?;
        acknowledgement.await.map(drop).map_err(explain)
    }
}
