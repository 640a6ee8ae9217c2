//! A `tokio-rustls` connection that shares its socket with sealed payloads.

use super::demux::Demux;
use super::{invalid, peer_name};
use crate::file_range::FileRange;
use crate::identity::Name;
use crate::socket::{Bypass, Duplex, Encrypted};
use parking_lot::Mutex;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::ServerName;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

type Session<S> = tokio_rustls::TlsStream<Demux<S>>;

/// A handle on a connection. All handles of one connection belong to the same task, so the lock is never contended.
pub(crate) struct TlsStream<S = TcpStream> {
    session: Arc<Mutex<Session<S>>>,
    /// Whether this handle reads and writes the socket below TLS.
    is_bypass: bool,
}

/// The client's side. Also returns the server's authenticated name. Cancelling drops the socket.
pub(crate) async fn connect<S: Duplex>(
    socket: S,
    config: Arc<ClientConfig>,
    server: ServerName<'static>,
) -> io::Result<(TlsStream<S>, Option<Name>)> {
    let handshake = TlsConnector::from(config).connect(server, Demux::new(socket));
    established(Box::pin(handshake).await?.into())
}

/// The server's side. Also returns the client's authenticated name, if it has one. Cancelling drops the socket.
pub(crate) async fn accept<S: Duplex>(
    socket: S,
    config: Arc<ServerConfig>,
) -> io::Result<(TlsStream<S>, Option<Name>)> {
    let handshake = TlsAcceptor::from(config).accept(Demux::new(socket));
    established(Box::pin(handshake).await?.into())
}

fn established<S>(mut session: Session<S>) -> io::Result<(TlsStream<S>, Option<Name>)> {
    let (demux, state) = session.get_mut();
    demux.is_handshaking = false;
    let name = peer_name(state.peer_certificates()).map_err(invalid)?;
    let stream = TlsStream {
        session: Arc::new(Mutex::new(session)),
        is_bypass: false,
    };
    Ok((stream, name))
}

impl<S: Duplex> TlsStream<S> {
    fn below_tls(&self) -> Self {
        Self {
            session: Arc::clone(&self.session),
            is_bypass: true,
        }
    }

    fn poll_skip_marker(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut session = self.session.lock();
        // A key update may come first.
        if Pin::new(&mut *session)
            .poll_read(cx, &mut ReadBuf::new(&mut [0]))?
            .is_ready()
        {
            return Poll::Ready(Err(invalid("a sealed payload is missing")));
        }
        let (demux, _) = session.get_mut();
        if !demux.is_at_marker() {
            return Poll::Pending;
        }
        Pin::new(&mut demux.socket).consume(1);
        Poll::Ready(Ok(()))
    }

    fn with_layer<T>(&self, io: impl FnOnce(Pin<&mut (dyn Duplex + '_)>) -> T) -> T {
        let mut session = self.session.lock();
        if self.is_bypass {
            io(Pin::new(&mut session.get_mut().0.socket))
        } else {
            io(Pin::new(&mut *session))
        }
    }
}

impl Encrypted for TlsStream {
    fn bypass(&self) -> Option<Box<dyn Bypass>> {
        Some(Box::new(self.below_tls()))
    }
}

impl Bypass for TlsStream {
    fn poll_marker(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_skip_marker(cx)
    }

    fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        file: &mut FileRange,
    ) -> Poll<io::Result<()>> {
        file.poll_send(cx, self.session.lock().get_ref().0.socket.get_ref())
    }
}

impl<S: Duplex> AsyncRead for TlsStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.with_layer(|layer| layer.poll_read(cx, out));
        if read.is_pending() && self.session.lock().get_ref().0.is_at_marker() {
            return Poll::Ready(Err(invalid("unexpected bytes outside TLS")));
        }
        read
    }
}

impl<S: Duplex> AsyncWrite for TlsStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.with_layer(|layer| layer.poll_write(cx, data))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.with_layer(|layer| layer.poll_write_vectored(cx, data))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with_layer(|layer| layer.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with_layer(|layer| layer.poll_shutdown(cx))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
