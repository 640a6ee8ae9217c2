//! A connection to one Kafka broker, with its TLS and its login.

use super::wire::{self, Answer};
use super::{KafkaConfig, SaslMechanism};
use crate::{Login, SendError, Server};
use bytes::Bytes;
use rsasl::prelude::{Mechname, SASLClient, SASLConfig};
use std::fmt;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Enough for a topic with tens of thousands of partitions.
const ANSWER_BYTES_MAX: usize = 4 << 20;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// It must not be used again after a call has failed or was cancelled.
pub(super) struct Session {
    stream: Box<dyn Stream>,
    server: Server,
}

impl Session {
    pub(super) async fn open(config: &KafkaConfig, server: &Server) -> Result<Self, SendError> {
        let stream = connect(config, server).await;
        let mut session = Self {
            stream: stream
                .map_err(|error| SendError::new(format!("cannot connect to {server}: {error}")))?,
            server: server.clone(),
        };
        if let Some((mechanism, login)) = &config.login {
            session.log_in(*mechanism, login).await?;
        }
        Ok(session)
    }

    pub(super) async fn call(&mut self, request: &[u8]) -> Result<Answer, SendError> {
        let content = self.exchange(request).await.map_err(|error| {
            // A broker closes the connection if it expects TLS or a login.
            SendError::new(format!(
                "the connection to {} was lost ({error}): if this lasts, check whether it needs kafka+tls:// or --user",
                self.server
            ))
        })?;
        Answer::new(content.ok_or_else(wire::malformed)?.into())
    }

    /// `None` if the answer is too long to be Kafka's.
    async fn exchange(&mut self, request: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.stream.write_all(request).await?;
        self.stream.flush().await?;
        let length = self.stream.read_u32().await? as usize;
        if length > ANSWER_BYTES_MAX {
            return Ok(None);
        }
        let mut content = vec![0; length];
        self.stream.read_exact(&mut content).await?;
        Ok(Some(content))
    }

    async fn log_in(&mut self, mechanism: SaslMechanism, login: &Login) -> Result<(), SendError> {
        let name = match mechanism {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::ScramSha256 => "SCRAM-SHA-256",
            SaslMechanism::ScramSha512 => "SCRAM-SHA-512",
        };
        wire::read_handshake(self.call(&wire::handshake_request(name)).await?)?;
        let Login { user, password } = login.clone();
        let config = SASLConfig::with_credentials(None, user, password).map_err(login_failed)?;
        let name = Mechname::parse(name.as_bytes()).map_err(login_failed)?;
        let client = SASLClient::new(config);
        let mut exchange = client.start_suggested(&[name]).map_err(login_failed)?;
        let mut challenge: Option<Bytes> = None;
        loop {
            let mut token = Vec::new();
            let state = exchange
                .step(challenge.as_deref(), &mut token)
                .map_err(login_failed)?;
            if state.has_sent_message() {
                let answer = self.call(&wire::authenticate_request(&token)).await?;
                challenge = Some(wire::read_authenticate(answer)?);
            }
            if state.is_finished() {
                return Ok(());
            }
        }
    }
}

fn login_failed(why: impl fmt::Display) -> SendError {
    SendError::new(format!("the SASL authentication has failed: {why}"))
}

async fn connect(config: &KafkaConfig, server: &Server) -> io::Result<Box<dyn Stream>> {
    let host = server.host.trim_matches(['[', ']']);
    let addresses = server.addresses().await.map_err(io::Error::other)?;
    let stream = TcpStream::connect(&addresses[..]).await?;
    stream.set_nodelay(true)?;
    Ok(match &config.trust {
        Some(trust) => Box::new(trust.connect(host, stream).await?),
        None => Box::new(stream),
    })
}
