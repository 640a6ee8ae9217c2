//! Drives rustls through the handshake, and takes over the keys.
//!
//! It reads one record at a time, so everything after the handshake is still in the socket when it ends.

use super::peer_name;
use super::record::{HEADER_BYTES, body_len};
use super::stream::{TlsStream, invalid};
use crate::identity::Name;
use crate::socket::Duplex;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, UnbufferedConnectionCommon, UnbufferedStatus,
};
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::ServerName;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// The most that a peer may send during the handshake. Our own take about 3 KiB.
const RECEIVED_MAX_BYTES: usize = 64 * 1024;
/// The same in records. rustls scans those that it has skipped again for each new one.
const RECORDS_MAX: usize = 128;

/// The client's side. Also returns the server's authenticated name. Cancelling drops the socket.
pub(crate) async fn connect<S: Duplex>(
    mut socket: S,
    config: Arc<ClientConfig>,
    server: ServerName<'static>,
) -> io::Result<(TlsStream<S>, Option<Name>)> {
    let mut tls = UnbufferedClientConnection::new(config, server).map_err(invalid)?;
    let process = UnbufferedConnectionCommon::<ClientConnectionData>::process_tls_records;
    let name = shake_hands(&mut socket, &mut tls, process).await?;
    let keys = tls.dangerous_into_kernel_connection().map_err(invalid)?;
    Ok((TlsStream::new(socket, keys)?, name))
}

/// The server's side. Also returns the client's authenticated name, if it has one. Cancelling drops the socket.
pub(crate) async fn accept<S: Duplex>(
    mut socket: S,
    config: Arc<ServerConfig>,
) -> io::Result<(TlsStream<S>, Option<Name>)> {
    let mut tls = UnbufferedServerConnection::new(config).map_err(invalid)?;
    let process = UnbufferedConnectionCommon::<ServerConnectionData>::process_tls_records;
    let name = shake_hands(&mut socket, &mut tls, process).await?;
    let keys = tls.dangerous_into_kernel_connection().map_err(invalid)?;
    Ok((TlsStream::new(socket, keys)?, name))
}

/// rustls has this method once for each side.
type Process<Side> = for<'c, 'i> fn(
    &'c mut UnbufferedConnectionCommon<Side>,
    &'i mut [u8],
) -> UnbufferedStatus<'c, 'i, Side>;

async fn shake_hands<Side>(
    socket: &mut impl Duplex,
    tls: &mut UnbufferedConnectionCommon<Side>,
    process: Process<Side>,
) -> io::Result<Option<Name>> {
    let mut received = Received::default();
    loop {
        let mut reply = Vec::new();
        let advanced = advance(tls, process, &mut received.unprocessed, &mut reply);
        // After an error, the reply is an alert that tells the peer why.
        let sent = socket.write_all(&reply).await;
        advanced.and(sent)?;
        if !tls.is_handshaking() {
            return peer_name(tls.peer_certificates()).map_err(invalid);
        }
        received.read_more(socket).await?;
    }
}

/// Lets rustls work until it needs more input, and appends what it wants to send.
fn advance<Side>(
    tls: &mut UnbufferedConnectionCommon<Side>,
    process: Process<Side>,
    unprocessed: &mut Vec<u8>,
    reply: &mut Vec<u8>,
) -> io::Result<()> {
    let mut ended = None;
    loop {
        let UnbufferedStatus { discard, state } = process(tls, unprocessed);
        match state {
            Ok(ConnectionState::EncodeTlsData(data)) => append(data, reply)?,
            Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
            Ok(ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_)) => {
                ended = Some(Ok(()))
            }
            Ok(_) => return Err(invalid("the peer broke off the handshake")),
            Err(error) => ended = Some(Err(invalid(error))),
        }
        unprocessed.drain(..discard);
        if let Some(result) = ended.take_if(|_| !tls.wants_write()) {
            return result;
        }
    }
}

fn append<Side>(mut data: EncodeTlsData<'_, Side>, reply: &mut Vec<u8>) -> io::Result<()> {
    let start = reply.len();
    if let Err(EncodeError::InsufficientSize(needed)) = data.encode(&mut []) {
        reply.resize(start + needed.required_size, 0);
    }
    data.encode(&mut reply[start..]).map(drop).map_err(invalid)
}

#[derive(Default)]
struct Received {
    unprocessed: Vec<u8>,
    /// Set between a record's header and its body.
    body_len: Option<usize>,
    total_bytes: usize,
    records: usize,
}

impl Received {
    /// Reads a header or a body. rustls sees each header first, so it refuses other protocols at once.
    async fn read_more(&mut self, socket: &mut impl Duplex) -> io::Result<()> {
        let body = self.body_len.take();
        let (start, len) = (self.unprocessed.len(), body.unwrap_or(HEADER_BYTES));
        self.total_bytes += len;
        self.records += usize::from(body.is_none());
        if self.total_bytes > RECEIVED_MAX_BYTES || self.records > RECORDS_MAX {
            return Err(invalid("the handshake is too long"));
        }
        self.unprocessed.resize(start + len, 0);
        let read = socket.read_exact(&mut self.unprocessed[start..]).await;
        read.map_err(|error| io::Error::new(error.kind(), format!("TLS handshake: {error}")))?;
        if body.is_none() {
            self.body_len = self.unprocessed.last_chunk().copied().map(body_len);
        }
        Ok(())
    }
}
