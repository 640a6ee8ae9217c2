//! S3 and IAM for callers that hold a session instead of a secret key.

pub(crate) mod proxy;
pub(crate) mod share;
mod signer;

use ringfort_catalog::AccessKey;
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
