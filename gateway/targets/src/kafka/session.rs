//! A connection to one Kafka broker, with its TLS and its login.

use super::scram::{self, Hash, Scram};
use super::wire::{self, Answer};
use super::{KafkaConfig, SaslMechanism};
use crate::{Login, SendError, Server};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Enough for a topic with tens of thousands of partitions.
const ANSWER_BYTES_MAX: usize = 4 << 20;
const NONCE_BYTES: usize = 24;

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
        let (name, hash) = match mechanism {
            SaslMechanism::Plain => ("PLAIN", None),
            SaslMechanism::ScramSha256 => ("SCRAM-SHA-256", Some(scram::SHA_256)),
            SaslMechanism::ScramSha512 => ("SCRAM-SHA-512", Some(scram::SHA_512)),
        };
        wire::read_handshake(self.call(&wire::handshake_request(name)).await?)?;
        if let Some(hash) = hash {
            return self.scram(hash, login).await;
        }
        let token = format!("\0{}\0{}", login.user, login.password);
        self.authenticate(&token).await.map(drop)
    }

    async fn scram(&mut self, hash: Hash, login: &Login) -> Result<(), SendError> {
        let mut nonce = [0; NONCE_BYTES];
        aws_lc_rs::rand::fill(&mut nonce).map_err(|_| SendError::new("no random numbers"))?;
        let nonce = BASE64_STANDARD.encode(nonce);
        let scram = Scram { hash, login, nonce };
        let challenge = self.authenticate(&scram.first_message()).await?;
        let (answer, proof) = scram.final_message(&challenge)?;
        proof.check(&self.authenticate(&answer).await?)
    }

    async fn authenticate(&mut self, token: &str) -> Result<String, SendError> {
        wire::read_authenticate(self.call(&wire::authenticate_request(token)).await?)
    }
}

async fn connect(config: &KafkaConfig, server: &Server) -> io::Result<Box<dyn Stream>> {
    let host = server.host.trim_matches(['[', ']']);
    let stream = TcpStream::connect((host, server.port)).await?;
    stream.set_nodelay(true)?;
    Ok(match &config.trust {
        Some(trust) => Box::new(trust.connect(host, stream).await?),
        None => Box::new(stream),
    })
}
