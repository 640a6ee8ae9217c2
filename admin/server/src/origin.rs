//! Where a request to the admin API comes from, for the audit log.

use axum::extract::{FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use ringfort_catalog::audit::{AuditEvent, shortened};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};

/// The other end of the connection. The listener puts it into each request's extensions.
#[derive(Clone, Copy, Debug, Default)]
pub struct AdminPeer(pub Option<SocketAddr>);

impl<S: Send + Sync> FromRequestParts<S> for AdminPeer {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().copied().unwrap_or_default())
    }
}

impl AdminPeer {
    fn address(self) -> Option<IpAddr> {
        self.0.map(|peer| peer.ip().to_canonical())
    }

    /// Writes a change to the audit log.
    pub(super) fn changed(self, account: &str, action: &str, what: &str, value: &str) {
        AuditEvent {
            by: "admin token",
            client: self.address(),
            account,
            action,
            what,
            value,
            ..AuditEvent::default()
        }
        .write();
    }
}

/// Logs requests with a wrong token, and those of backups, which export every secret. Changes have lines of their own.
pub(super) async fn audit_request(peer: AdminPeer, request: Request, next: Next) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let response = next.run(request).await;
    if response.status() == StatusCode::UNAUTHORIZED || uri.path().starts_with("/admin/v1/backup/")
    {
        tracing::info!(
            target: "ringfort::audit",
            client = peer.address().map(|address| address.to_string()).unwrap_or_default(),
            method = shortened(method.as_str()),
            path = shortened(uri.path()),
            status = response.status().as_u16(),
            "admin"
        );
    }
    response
}
