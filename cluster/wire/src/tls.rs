//! TLS between processes: rustls with aws-lc-rs, version 1.3 only, both ends certified by the cluster's authority.
//!
//! No process-wide default is read or set. No session is resumed: each handshake authenticates both ends again.

mod demux;
mod stream;

pub(crate) use stream::{TlsStream, accept, connect};

use crate::authority::fingerprint;
use crate::identity::{Identity, Name};
use crate::message::Role;
use ringfort_ring::id::ClusterId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::server::WebPkiClientVerifier;
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig,
    SignatureScheme, version,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq as _;

/// Names our protocol in the handshake, so that a connection meant for something else never gets here.
pub(crate) const ALPN: &[u8] = b"ringfort/1";

/// The key, certificate or authority is unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("TLS: {0}")]
pub struct TlsError(String);

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        Self(error.to_string())
    }
}

/// The date at which certificates are verified. They are meant to be valid always, but begin in 1975, and a machine whose clock has
/// no battery boots in 1970.
#[derive(Debug)]
struct FixedDate;

impl FixedDate {
    fn get() -> UnixTime {
        const YEAR_2000: Duration = Duration::from_secs(946_684_800);
        UnixTime::since_unix_epoch(YEAR_2000)
    }
}

impl TimeProvider for FixedDate {
    fn current_time(&self) -> Option<UnixTime> {
        Some(Self::get())
    }
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, error)
}

fn provider() -> Arc<CryptoProvider> {
    use aws_lc_rs::cipher_suite::{
        TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384, TLS13_CHACHA20_POLY1305_SHA256,
    };
    // Inline bodies and repair go through here, and AES-128 takes 10 rounds where AES-256 takes 14.
    Arc::new(CryptoProvider {
        cipher_suites: vec![
            TLS13_AES_128_GCM_SHA256,
            TLS13_AES_256_GCM_SHA384,
            TLS13_CHACHA20_POLY1305_SHA256,
        ],
        ..aws_lc_rs::default_provider()
    })
}

fn roots(authority: &CertificateDer<'static>) -> Result<Arc<RootCertStore>, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add(authority.clone())?;
    Ok(Arc::new(roots))
}

fn chain(identity: &Identity) -> Vec<CertificateDer<'static>> {
    // Include the authority, because a joining process knows only its fingerprint.
    vec![identity.certificate().clone(), identity.authority().clone()]
}

/// Checks that an identity's parts belong together.
pub(crate) fn check(identity: &Identity) -> Result<(), TlsError> {
    // Building the configuration compares the key with the certificate; the verifier checks the signature. A
    // gateway's certificate is for clients only, so it is verified as one.
    client_config(identity)?;
    client_verifier(identity)?
        .verify_client_cert(identity.certificate(), &[], FixedDate::get())
        .map_err(TlsError::from)?;
    Ok(())
}

fn client_verifier(
    identity: &Identity,
) -> Result<Arc<dyn rustls::server::danger::ClientCertVerifier>, TlsError> {
    WebPkiClientVerifier::builder_with_provider(roots(identity.authority())?, provider())
        .allow_unauthenticated()
        .build()
        .map_err(|error| TlsError(error.to_string()))
}

/// The server configuration: it accepts members by their certificate, and strangers without one.
pub(crate) fn server_config(identity: &Identity) -> Result<Arc<ServerConfig>, TlsError> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])?
        .with_client_cert_verifier(client_verifier(identity)?)
        .with_single_cert(chain(identity), identity.key().der())?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.time_provider = Arc::new(FixedDate);
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// A member's client configuration, for calling a known node or whichever node is at an address.
pub(crate) fn client_config(identity: &Identity) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider();
    let inner = WebPkiServerVerifier::builder_with_provider(
        roots(identity.authority())?,
        Arc::clone(&provider),
    )
    .build()
    .map_err(|error| TlsError(error.to_string()))?;
    let verifier = NodeVerifier {
        trust: Trust::Member(inner, identity.name().cluster),
        provider: Arc::clone(&provider),
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(chain(identity), identity.key().der())?;
    Ok(finish(config))
}

/// A stranger's client configuration: it presents no certificate, and trusts the authority whose fingerprint is in its token.
pub(crate) fn stranger_config(authority: [u8; 32]) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider();
    let verifier = NodeVerifier {
        trust: Trust::Fingerprint(authority),
        provider: Arc::clone(&provider),
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(finish(config))
}

fn finish(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config.time_provider = Arc::new(FixedDate);
    config.enable_sni = false;
    Arc::new(config)
}

/// The name to ask for if any node of the cluster will do.
pub(crate) fn any_node() -> ServerName<'static> {
    ServerName::try_from("any.ringfort").expect("a literal DNS name")
}

/// The peer's authenticated name, or `None` if it presented no certificate.
///
/// # Errors
/// If a certificate of our own authority carries no well-formed name.
fn peer_name(certificates: Option<&[CertificateDer<'_>]>) -> Result<Option<Name>, TlsError> {
    certificates
        .and_then(|chain| chain.first())
        .map(|certificate| {
            Name::of_certificate(certificate)
                .ok_or_else(|| TlsError("the peer's certificate has no member name".to_owned()))
        })
        .transpose()
}

/// Decides whether a server is a node of the cluster.
#[derive(Debug)]
struct NodeVerifier {
    trust: Trust,
    provider: Arc<CryptoProvider>,
}

#[derive(Debug)]
enum Trust {
    /// Accepts the intended node or, for [`any_node`], any node of the cluster.
    Member(Arc<WebPkiServerVerifier>, ClusterId),
    /// Accepts any node of the cluster whose authority has this fingerprint.
    Fingerprint([u8; 32]),
}

impl NodeVerifier {
    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.provider.signature_verification_algorithms
    }
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match &self.trust {
            Trust::Member(verifier, cluster) => {
                let meant = if *server_name == any_node() {
                    let name = name_of_node(end_entity)?;
                    if name.cluster != *cluster {
                        return Err(CertificateError::UnknownIssuer.into());
                    }
                    name.server_name()
                } else {
                    server_name.to_owned()
                };
                verifier.verify_server_cert(end_entity, intermediates, &meant, ocsp_response, now)
            }
            Trust::Fingerprint(trusted) => {
                let authority = intermediates
                    .iter()
                    .find(|certificate| bool::from(fingerprint(certificate).ct_eq(trusted)))
                    .ok_or(CertificateError::UnknownIssuer)?;
                let verifier = WebPkiServerVerifier::builder_with_provider(
                    roots(&authority.clone().into_owned())?,
                    Arc::clone(&self.provider),
                )
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
                let meant = name_of_node(end_entity)?.server_name();
                verifier.verify_server_cert(end_entity, &[], &meant, ocsp_response, now)
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, cert, dss, self.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, self.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}

fn name_of_node(certificate: &CertificateDer<'_>) -> Result<Name, rustls::Error> {
    Name::of_certificate(certificate)
        .filter(|name| name.role == Role::Node)
        .ok_or_else(|| CertificateError::NotValidForName.into())
}
