//! One client connection, from accept to close.

use super::audit::PeerText;
use super::guard::{ConnectionState, GuardedStream, LoadMonitor, Timeouts};
use super::interim::{InterimResponses, InterimStream};
use super::request;
use crate::metrics::InFlight;
use crate::state::Gateway;
use futures_util::FutureExt as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ringfort_catalog::AccessKey;
use ringfort_s3::origin::Peer;
use ringfort_tls::slots::Slot;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::sync::watch;

/// How much to read and discard from a client that is still sending after its response is complete.
const LINGER_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long a client that is still sending gets to read its response. Closing then sends a TCP reset, which may discard the
/// response.
pub(super) const LINGER_MAX: Duration = Duration::from_secs(5);

/// A client that a listener has accepted: its address, and the slot that counts it against the connection limit.
pub(super) struct Client {
    pub(super) peer: Peer,
    pub(super) slot: Arc<Slot>,
}

/// Serves the connection until it ends or is evicted to make room for a new connection. On shutdown, finishes the current request
/// first.
pub(super) async fn serve<S>(
    gateway: Arc<Gateway>,
    stream: S,
    client: Option<Client>,
    shutdown: watch::Receiver<bool>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let _in_flight = InFlight::connection();
    let Some(Client { peer, slot }) = client else {
        return serve_http(gateway, stream, Peer::default(), None, None, shutdown).await;
    };
    let conversation = serve_http(
        gateway,
        stream,
        peer,
        Some(Arc::clone(&slot)),
        None,
        shutdown,
    );
    tokio::select! {
        () = conversation => {}
        () = slot.taken() => tracing::debug!(?peer, "closed a connection to make room for another"),
    }
}

/// The access key for the requests on a connection from [`Gateway::connect_as`].
#[derive(Clone)]
pub(super) struct DelegatedKey(pub(super) Arc<AccessKey>);

impl Gateway {
    /// Opens an in-memory connection for a client that the caller has authenticated. Its requests must be signed with `key`,
    /// which is not looked up again.
    pub fn connect_as(self: Arc<Self>, peer: Peer, key: Arc<AccessKey>) -> DuplexStream {
        let (client, server) = tokio::io::duplex(256 * 1024);
        tokio::spawn(async move {
            // This shutdown signal never fires, because the client closes the connection.
            let (_open, shutdown) = watch::channel(false);
            serve_http(self, server, peer, None, Some(key), shutdown).await;
        });
        client
    }
}

/// Returns the most that hyper may buffer in each direction. Large buffers save system calls, but take too much memory when many
/// connections are open.
fn buffer_bytes(open_connections: usize) -> usize {
    match open_connections {
        ..=32 => 512 << 10,
        33..=128 => 128 << 10,
        _ => 64 << 10,
    }
}

async fn serve_http<S>(
    gateway: Arc<Gateway>,
    stream: S,
    peer: Peer,
    slot: Option<Arc<Slot>>,
    key: Option<Arc<AccessKey>>,
    mut shutdown: watch::Receiver<bool>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let token = hex::encode(gateway.coordinator().environment().random_id());
    let buffer_bytes = buffer_bytes(slot.as_ref().map_or(0, |slot| slot.open_connections()));
    let state = ConnectionState::new(token, slot);
    let load = LoadMonitor {
        requests: Arc::clone(&gateway.occupancy),
        memory_bytes: gateway.coordinator().request_memory_bytes(),
    };
    let timeouts = Timeouts::from(gateway.config());
    let interim = InterimResponses::default();
    let stream = InterimStream::new(stream, interim.clone());
    let guard = GuardedStream::new(stream, Arc::clone(&state), timeouts, load);

    let service_gateway = Arc::clone(&gateway);
    let peer_text = Arc::new(PeerText::of(peer.address));
    let service = service_fn(
        move |mut http_request: http::Request<hyper::body::Incoming>| {
            if let Some(key) = &key {
                http_request
                    .extensions_mut()
                    .insert(DelegatedKey(Arc::clone(key)));
            }
            let gateway = Arc::clone(&service_gateway);
            let state = Arc::clone(&state);
            let text = Arc::clone(&peer_text);
            let interim = interim.of(&http_request);
            let answer = request::run_to_completion(gateway, state, peer, text, http_request);
            match interim {
                Some(interim) => interim.until(answer).boxed(),
                None => answer.boxed(),
            }
        },
    );

    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        // A client may close its side after its last request and still wait for the responses. If it is really gone, writes to it
        // will fail.
        .half_close(true)
        // `GuardedStream` enforces the header and idle timeouts, and passes hyper only complete request heads. So hyper needs no
        // timeout of its own.
        .header_read_timeout(None)
        .max_headers(super::framing::HEADERS_MAX + 10)
        .max_buf_size(buffer_bytes)
        .serve_connection(TokioIo::new(guard), service);

    let mut is_draining = false;
    let ended = loop {
        tokio::select! {
            // Poll the connection to its end, even during shutdown. Only that ensures that hyper flushes the last response.
            ended = &mut connection => break ended,
            _ = shutdown.wait_for(|is_over| *is_over), if !is_draining => {
                is_draining = true;
                Pin::new(&mut connection).graceful_shutdown();
            }
        }
    };

    if let Err(error) = &ended {
        tracing::debug!(%error, "a connection ended early");
    }
    let (stream, is_sending) = connection.into_parts().io.into_inner().into_inner();
    close(stream, ended.is_ok() && is_sending).await;
}

async fn close<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S, is_sending: bool) {
    let end = async {
        // A failed shutdown means that the client has gone already.
        let _ = stream.shutdown().await;
        if !is_sending {
            return;
        }
        let mut buffer = vec![0; 16 * 1024];
        let mut left = LINGER_BYTES_MAX;
        while let Ok(count @ 1..) = stream.read(&mut buffer).await {
            left = left.saturating_sub(count);
            if left == 0 {
                // Stop reading, but stay connected until the timeout. nginx reads the response only once it can send no more.
                // Closing now would send a TCP reset, which nginx would treat as a failure of the gateway.
                std::future::pending::<()>().await;
            }
        }
    };
    // On timeout, the client has had enough time to read the response.
    let _ = tokio::time::timeout(LINGER_MAX, end).await;
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
