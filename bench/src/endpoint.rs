//! The server that `--endpoint` names, with or without TLS.

use ringfort_bench::connection::{Connect, Tcp};
use ringfort_tls::Trust;
use std::io;
use std::sync::LazyLock;
use tokio::io::{AsyncRead, AsyncWrite};

/// The machine's certificates, which all connections share.
static TRUST: LazyLock<Result<Trust, String>> = LazyLock::new(|| {
    Trust::system_and(None).map_err(|_| "no certificate is trusted: set SSL_CERT_FILE".to_owned())
});

pub(crate) struct Endpoint {
    tcp: Tcp,
    trust: Option<Trust>,
}

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Endpoint {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let (scheme, address) = url.split_once("://").unwrap_or_default();
        let address = address.trim_end_matches('/');
        if !matches!(scheme, "http" | "https") || address.contains('/') {
            return Err(format!(
                "--endpoint {url}: use the form http://HOST:PORT or https://HOST:PORT"
            ));
        }
        Ok(Self {
            tcp: Tcp(address.to_owned()),
            trust: (scheme == "https").then(|| TRUST.clone()).transpose()?,
        })
    }
}

impl Connect for Endpoint {
    type Stream = Box<dyn Stream>;

    fn host(&self) -> String {
        self.tcp.host()
    }

    async fn connect(&self) -> io::Result<Self::Stream> {
        let stream = self.tcp.connect().await?;
        let Some(trust) = &self.trust else {
            return Ok(Box::new(stream));
        };
        let (host, _port) = self.tcp.0.rsplit_once(':').unwrap_or_default();
        Ok(Box::new(trust.connect(host, stream).await?))
    }
}
