//! The gateways' certificates, and clients that verify them.

use super::network::Place;
use super::sandbox::ROOT;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use ringfort_tests::clients::reach::{Connecting, Reach, Stream};
use ringfort_tls::Trust;
use std::net::SocketAddr;
use std::time::Duration;
use time::OffsetDateTime;
use tokio::net::TcpStream;

/// Longer than any run.
pub(super) const YEAR: Duration = Duration::from_hours(365 * 24);

/// A certificate authority.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(super) pem: String,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl Authority {
    pub(super) fn new() -> Result<Self, String> {
        let (mut params, key) = (
            CertificateParams::default(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(text)?,
        );
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "chaos");
        let pem = params.self_signed(&key).map_err(text)?.pem();
        Ok(Self {
            issuer: Issuer::new(params, key),
            pem,
        })
    }

    /// Writes a machine's certificate and key to one file, and returns its path.
    pub(super) fn issue(&self, to: &Place, lasts: Duration) -> Result<String, String> {
        let mut params = CertificateParams::new([to.address.to_string()]).map_err(text)?;
        let (now, key) = (
            OffsetDateTime::now_utc(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(text)?,
        );
        (params.not_before, params.not_after) = (now - YEAR / 12, now + lasts);
        let certificate = params.signed_by(&key, &self.issuer).map_err(text)?;
        let (next, path) = (
            format!("{ROOT}/next.pem"),
            format!("{ROOT}/{}.pem", to.name),
        );
        std::fs::write(&next, certificate.pem() + &key.serialize_pem()).map_err(text)?;
        std::fs::rename(next, &path).map_err(text)?;
        Ok(path)
    }
}

/// Ports that speak TLS if an authority's certificate is given.
pub(super) struct Ports(pub(super) Vec<SocketAddr>, pub(super) Option<String>);

impl Reach for Ports {
    fn gateways(&self) -> usize {
        self.0.len()
    }

    fn host(&self, gateway: usize) -> String {
        self.0[gateway].to_string()
    }

    fn connect(&self, gateway: usize) -> Connecting {
        let (address, pem) = (self.0[gateway], self.1.clone());
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let host = address.ip().to_string();
            // Each connection has its own, because a resumed session checks no certificate.
            let trust = pem.map(|it| Trust::only(it.as_bytes()).map_err(text));
            Ok(match trust.transpose().map_err(std::io::Error::other)? {
                Some(trust) => Box::new(trust.connect(&host, stream).await?) as Box<dyn Stream>,
                None => Box::new(stream) as Box<dyn Stream>,
            })
        })
    }
}
