//! Where a request to the admin API comes from, for the audit log.

use crate::audit::Changed;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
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
        Changed {
            by: "admin token",
            client: self.address(),
            account,
            action,
            what,
            value,
            ..Changed::default()
        }
        .write();
    }
}
