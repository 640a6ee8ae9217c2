//! The server's end of a new connection.

use crate::{Served, provider};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::Ticketer;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// How much is read and discarded if a client sends a body to the wrong port, so that it can read the error.
const LINGER_BYTES_MAX: usize = 8 << 20;
/// How much rustls encrypts for one write, unless it is told otherwise.
const RUSTLS_BUFFER_BYTES: usize = 64 << 10;

/// Speaks TLS 1.2 and 1.3 with the clients of a listener.
#[derive(Clone)]
pub struct Acceptor(TlsAcceptor);

/// A client that has said something.
pub enum Greeted {
    /// The connection is secure.
    Tls(Box<TlsStream<BufReader<TcpStream>>>),
    /// It speaks plain HTTP, of which nothing has been read.
    Http(TcpStream),
}

impl Acceptor {
    pub(crate) fn new(served: Arc<Served>) -> Result<Self, rustls::Error> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(served);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        config.ticketer = Ticketer::new()?;
        Ok(Self(TlsAcceptor::from(Arc::new(config))))
    }

    /// Waits for the client's first byte and does the handshake. The caller limits the time.
    ///
    /// The connection buffers `buffer_bytes` in each direction, beyond what rustls does. That asks for only 4 KiB at a time.
    ///
    /// # Errors
    /// If there is none: the client has gone, speaks something else, or does not accept the certificate.
    pub async fn greet(&self, stream: TcpStream, buffer_bytes: usize) -> io::Result<Greeted> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // A handshake begins with 22; an HTTP request with its method.
        if first[0].is_ascii_uppercase() {
            return Ok(Greeted::Http(stream));
        }
        let stream = BufReader::with_capacity(buffer_bytes.max(1), stream);
        let limit = Some(RUSTLS_BUFFER_BYTES + buffer_bytes);
        let handshake = self.0.accept_with(stream, |it| it.set_buffer_limit(limit));
        let stream = handshake.await?;
        Ok(Greeted::Tls(Box::new(stream)))
    }
}

/// Answers a client that speaks plain HTTP: 400, with this document. The caller limits the time.
///
/// # Errors
/// The client's end of the connection is gone.
pub async fn refuse_http(mut stream: TcpStream, content_type: &str, body: &str) -> io::Result<()> {
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: {content_type}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing a connection with unread bytes would take the answer away.
    let (mut buffer, mut left) = (vec![0; 16 * 1024], LINGER_BYTES_MAX);
    while left > 0 {
        match stream.read(&mut buffer).await? {
            0 => break,
            count => left = left.saturating_sub(count),
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
