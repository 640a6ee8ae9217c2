//! The TLS handshake before a connection's first request, if the listener uses TLS.
//!
//! A handshake has the same timeout as a request head. Meanwhile the connection counts as unauthenticated, and can be evicted to
//! make room for another.

use super::connection::{self, Client, LINGER_MAX};
use crate::metrics;
use crate::state::Gateway;
use ringfort_s3::error::S3Error;
use ringfort_s3::origin::Peer;
use ringfort_tls::slots::Slot;
use ringfort_tls::{Acceptor, Greeted, refuse_http};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::sync::watch;

/// A connection that was just accepted.
pub(super) struct AcceptedConnection {
    pub(super) stream: TcpStream,
    pub(super) peer: SocketAddr,
    pub(super) slot: Arc<Slot>,
}

impl AcceptedConnection {
    /// Serves the connection until it ends. On shutdown, finishes the current request first.
    pub(super) async fn serve(
        self,
        gateway: Arc<Gateway>,
        tls: Option<Acceptor>,
        mut shutdown: watch::Receiver<bool>,
    ) {
        let Self { stream, peer, slot } = self;
        let client = |slot, tls_version| {
            let address = Some(peer);
            let peer = Peer {
                address,
                tls_version,
            };
            Some(Client { peer, slot })
        };
        let Some(tls) = tls else {
            return connection::serve(gateway, stream, client(slot, None), shutdown).await;
        };

        // Large buffers save system calls, but take too much memory when many connections are open.
        let buffer_bytes = match slot.open_connections() {
            ..=32 => 192 << 10,
            33..=256 => 32 << 10,
            _ => 0,
        };
        let greeted = tokio::select! {
            greeted = tokio::time::timeout(gateway.config().head_timeout, tls.greet(stream, buffer_bytes)) => greeted,
            () = slot.taken() => return,
            _ = shutdown.wait_for(|is_over| *is_over) => return,
        };

        match greeted {
            Ok(Ok(Greeted::Tls(stream))) => {
                let version = ringfort_tls::version_name(stream.get_ref().1);
                connection::serve(gateway, *stream, client(slot, Some(version)), shutdown).await;
            }
            Ok(Ok(Greeted::Http(stream))) => {
                metrics::handshake_failed();
                let body = needs_tls(&gateway);
                let refused = refuse_http(stream, "application/xml", &body);
                tokio::select! {
                    // On timeout, the client has had enough time to read the refusal.
                    _ = tokio::time::timeout(LINGER_MAX, refused) => {}
                    () = slot.taken() => {}
                }
            }
            Ok(Err(error)) => {
                metrics::handshake_failed();
                tracing::debug!(%peer, %error, "a TLS handshake failed");
            }
            Err(_) => {
                metrics::handshake_failed();
                tracing::debug!(%peer, "a TLS handshake took too long");
            }
        }
    }
}

fn needs_tls(gateway: &Gateway) -> String {
    let error =
        S3Error::invalid_request("This port speaks TLS. Use an endpoint that begins with https://");
    let random = gateway.coordinator().environment().random_id();
    error.to_xml("/", &hex::encode_upper(&random[..8]), gateway.host_id())
}
