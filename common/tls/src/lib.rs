//! TLS for those outside the cluster: S3 clients and operators.
//!
//! Pure except for the handshake: the caller reads the files and passes in the time. Left out: TLS between the
//! processes of a cluster, which have certificates of their own (`cluster/wire/src/tls.rs`).

mod accept;
mod pair;
mod pem;
mod self_signed;
mod served;
pub mod slots;
mod trust;

pub use accept::{Acceptor, Greeted, refuse_http};
pub use pair::{Lifetime, Pair, Rejected};
pub use pem::Unfit;
pub use self_signed::{SelfSigned, self_signed};
pub use served::Served;
pub use trust::Trust;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use std::sync::Arc;

/// Call this before using a library that asks rustls for the process-wide provider. Two are linked in, so rustls would panic.
pub fn install_default_provider() {
    // This only fails if a default has been installed already.
    let _ = aws_lc_rs::default_provider().install_default();
}

/// No process-wide default is read or set.
fn provider() -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    if ringfort_os::cpu::is_ring_faster() {
        provider.cipher_suites = rustls::crypto::ring::DEFAULT_CIPHER_SUITES.to_vec();
    }
    Arc::new(provider)
}

/// A connection's version of TLS, as policies name it. An [`Acceptor`] offers only these two.
pub fn version_name(connection: &rustls::ServerConnection) -> &'static str {
    match connection.protocol_version() {
        Some(rustls::ProtocolVersion::TLSv1_3) => "1.3",
        _ => "1.2",
    }
}
