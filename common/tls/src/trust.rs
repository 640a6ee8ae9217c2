//! The client's end: which servers it trusts.

use crate::pem::{self, Unfit};
use crate::provider;
use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The authorities that this process counts among the machine's.
static ADDED_TO_SYSTEM: Mutex<Vec<CertificateDer<'static>>> = Mutex::new(Vec::new());

/// Which servers a client believes.
#[derive(Clone)]
pub struct Trust(TlsConnector);

impl Trust {
    /// Trusts servers that show a certificate of one of these authorities, or one of these certificates itself.
    ///
    /// # Errors
    /// Nothing in the file can be trusted.
    pub fn only(pem: &[u8]) -> Result<Self, Unfit> {
        Self::of(pem::certificates(pem)?, false)
    }

    /// Trusts servers that show one of these very certificates, whatever its names and dates: for a server whose own files these are.
    ///
    /// # Errors
    /// Nothing in the file can be trusted.
    pub fn pinned(pem: &[u8]) -> Result<Self, Unfit> {
        Self::of(pem::certificates(pem)?, true)
    }

    /// Counts these certificates among the machine's authorities, in every later [`Trust::system_and`] of this process.
    ///
    /// # Errors
    /// Nothing in the file can be trusted.
    pub fn add_to_system(pem: &[u8]) -> Result<(), Unfit> {
        let certificates = pem::certificates(pem)?;
        ADDED_TO_SYSTEM.lock().extend(certificates);
        Ok(())
    }

    /// Trusts the machine's authorities, and the given certificates.
    ///
    /// # Errors
    /// There is nothing to trust, neither on the machine nor in the file.
    pub fn system_and(pem: Option<&[u8]>) -> Result<Self, Unfit> {
        let mut trusted = rustls_native_certs::load_native_certs().certs;
        trusted.extend_from_slice(&ADDED_TO_SYSTEM.lock());
        if let Some(pem) = pem {
            // The stored definition of a remote or a target can hold UTF-16 that was appended to UTF-8.
            let pem: Vec<u8> = pem.iter().copied().filter(|byte| *byte != 0).collect();
            trusted.extend(pem::certificates(&pem)?);
        }
        Self::of(trusted, false)
    }

    pub(crate) fn of(
        trusted: Vec<CertificateDer<'static>>,
        is_pinned: bool,
    ) -> Result<Self, Unfit> {
        let mut roots = RootCertStore::empty();
        // A machine's list may have some that no library reads.
        let (added, _) = roots.add_parsable_certificates(trusted.iter().cloned());
        if added == 0 {
            return Err(Unfit::NoCertificate);
        }
        let damaged = |error: String| Unfit::Damaged(error);
        let authorities = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider())
            .build()
            .map_err(|error| damaged(error.to_string()))?;
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| damaged(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier {
                authorities,
                trusted,
                is_pinned,
            }))
            .with_no_client_auth();
        Ok(Self(TlsConnector::from(Arc::new(config))))
    }

    /// The configuration, for a client that opens its own connections.
    pub fn client_config(&self) -> ClientConfig {
        ClientConfig::clone(self.0.config())
    }

    /// Makes sure that the other end is `host`, a name or an address (IPv6 in brackets or without).
    ///
    /// # Errors
    /// It is not, or the connection broke.
    pub async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let bare = host
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_owned();
        let name = ServerName::try_from(bare).map_err(io::Error::other)?;
        self.0.connect(name, stream).await
    }
}

/// As any client judges; but it also believes a server that shows a trusted certificate itself. `openssl req -x509` makes
/// such: the certificate of an authority, which cannot be a server's by the book.
#[derive(Debug)]
struct Verifier {
    authorities: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    is_pinned: bool,
}

impl Verifier {
    fn is_trusted_itself(&self, shown: &CertificateDer<'_>) -> bool {
        self.trusted.iter().any(|trusted| trusted == shown)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.is_pinned {
            let verified = self
                .is_trusted_itself(end_entity)
                .then(ServerCertVerified::assertion);
            return verified.ok_or_else(|| CertificateError::UnknownIssuer.into());
        }
        if !self.is_trusted_itself(end_entity) {
            return self.authorities.verify_server_cert(
                end_entity,
                intermediates,
                server_name,
                ocsp_response,
                now,
            );
        }
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(end_entity)
            .map_err(|_| CertificateError::BadEncoding)?;
        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        match parsed.validity() {
            valid if now_s < valid.not_before.timestamp() => {
                Err(CertificateError::NotValidYet.into())
            }
            valid if now_s > valid.not_after.timestamp() => Err(CertificateError::Expired.into()),
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
