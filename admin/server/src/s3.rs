//! S3 and IAM for callers that hold a session instead of a secret key.

pub(crate) mod proxy;
pub(crate) mod share;
mod signer;

use crate::caller::DEFAULT_ACCOUNT;
use ringfort_catalog::{AccessKey, KeyTerms, RateLimit, Role};
use ringfort_s3::origin::Peer;
use std::sync::Arc;
use tokio::io::DuplexStream;

/// Opens an in-memory connection to the process's gateway, which takes it for one from this peer, and verifies its signatures
/// with this key.
pub type ConnectS3 = Arc<dyn Fn(Peer, Arc<AccessKey>) -> DuplexStream + Send + Sync>;

/// The process's gateway.
#[derive(Clone)]
pub struct S3Backend {
    /// How the admin API reaches it.
    pub connect: ConnectS3,
    /// Its port, if it has a listener.
    pub port: Option<u16>,
    /// Where clients reach S3, if the operator said so.
    pub public_url: Option<Arc<str>>,
}

/// Stands for the admin token, which could create such a key anyway. No stored key can have this id, so it is valid only on a
/// connection from [`ConnectS3`].
pub(crate) fn token_key(account: Option<&str>) -> Arc<AccessKey> {
    Arc::new(AccessKey {
        id: "admin@token".to_owned(),
        secret: "in-memory".to_owned(),
        name: String::new(),
        owner: account.unwrap_or(DEFAULT_ACCOUNT).to_owned(),
        role: Role::Admin,
        buckets: None,
        created_ms: 0,
        rate_limit: RateLimit::default(),
        account_limit: RateLimit::default(),
        terms: KeyTerms::default(),
        principal: None,
        session: None,
    })
}
