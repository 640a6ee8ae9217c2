//! The part of MinIO's admin API that set-up scripts use: users, groups, policies, service accounts, quotas, usage and `info`, and
//! the policies and keys of people from the directory.
//!
//! A call acts on the account of its access key, and needs the rights that IAM asks for the same change. Policies pass through the
//! import's translation. A change is answered once every gateway enforces it, and can be repeated after an error.
//!
//! Left out: HTTP and signatures.

mod attachments;
mod call;
mod cipher;
mod directory;
mod error;
mod groups;
mod info;
mod key_lists;
mod policies;
mod quotas;
mod rights;
mod routes;
mod service_accounts;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod usage;
mod users;

pub use cipher::{HEADER_BYTES, encrypt};
pub use error::AdminError;
pub use policies::create_built_in;
pub use rights::with_current_translations;
pub use routes::Route;

use bytes::Bytes;
use call::Call;
use cipher::KeyDerivations;
use http::HeaderMap;
use ringfort_access::people::People;
use ringfort_catalog::{AccessKey, Catalog};
use ringfort_s3::origin::Origin;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use tokio::time::Instant;

/// The largest body: a group with thousands of members fits.
pub const BODY_BYTES_MAX: usize = 256 << 10;

type AdminResult<T = Reply> = Result<T, AdminError>;

/// Answers the calls of one gateway.
pub struct MinioAdmin {
    catalog: Catalog,
    people: Arc<People>,
    derivations: KeyDerivations,
    started: Instant,
}

/// A request whose signature is right.
pub struct AdminRequest {
    /// The key that signed it.
    pub key: Arc<AccessKey>,
    /// The query, as it was sent.
    pub query: String,
    /// The whole body.
    pub body: Bytes,
    /// Its headers, for the conditions of policies.
    pub headers: HeaderMap,
    /// Where it comes from.
    pub origin: Origin,
    /// Its id in the audit log.
    pub request_id: String,
}

/// An answer.
pub struct Reply {
    /// HTTP's status.
    pub status: u16,
    /// JSON, which may be encrypted, or nothing.
    pub body: Vec<u8>,
}

impl Reply {
    const fn empty(status: u16) -> Self {
        Self {
            status,
            body: Vec::new(),
        }
    }

    fn json(document: &serde_json::Value) -> Self {
        Self {
            status: 200,
            body: document.to_string().into_bytes(),
        }
    }
}

impl MinioAdmin {
    /// A service over this catalog, and the directory of these people.
    pub fn new(catalog: Catalog, people: Arc<People>) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            people,
            derivations: KeyDerivations::new(),
            started: Instant::now(),
        })
    }

    /// Runs a call. A change, made or refused, gets a line in the audit log.
    ///
    /// # Errors
    /// The error to send to the client.
    #[boxed]
    pub async fn run(&self, route: &'static Route, request: AdminRequest) -> AdminResult {
        let mut call = Call::new(self, route, request)?;
        let replied = async {
            call.admit()?;
            if let Some(revokes) = route.revokes(&call.parameter("status")) {
                call.admit_change(revokes).await?;
            }
            (route.handler)(&mut call).await
        };
        let replied = replied.await;
        if route.is_change() {
            call.audit(replied.as_ref().err());
        }
        let local = |it| {
            Err(AdminError::new(
                409,
                "LocalRevocation",
                format!("Done, but {it}"),
            ))
        };
        replied.and_then(|reply| call.warning.map_or(Ok(reply), local))
    }
}
