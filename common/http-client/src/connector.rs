//! Connects to a server: directly, through a proxy's tunnel for HTTPS, or to the proxy itself for HTTP.

use http::Uri;
use http::uri::Scheme;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use ringfort_dns::{DnsError, LOOKUP_TIMEOUT, Resolver};
use rustls::ClientConfig;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tower::{BoxError, Service, ServiceExt};

/// Makes the connection on which TLS with the server, if any, then runs.
#[derive(Clone)]
pub(crate) struct ProxyConnector {
    tls: Arc<ClientConfig>,
    proxies: Arc<Matcher>,
}

impl ProxyConnector {
    pub(crate) fn with_tls(tls: ClientConfig, proxies: Arc<Matcher>) -> HttpsConnector<Self> {
        let tls = Arc::new(tls);
        let inner = Self {
            tls: Arc::clone(&tls),
            proxies,
        };
        HttpsConnector::from((inner, tls))
    }

    async fn connect(self, server: Uri) -> Result<Transport, BoxError> {
        let mut tcp = HttpConnector::new_with_resolver(SystemResolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let Some(proxy) = self.proxies.intercept(&server) else {
            return Ok(Transport {
                stream: MaybeHttpsStream::Http(tcp.oneshot(server).await?),
                ends_at_proxy: false,
            });
        };
        let to_proxy = HttpsConnector::from((tcp, self.tls));
        let ends_at_proxy = server.scheme() == Some(&Scheme::HTTP);
        let stream = if ends_at_proxy {
            to_proxy.oneshot(proxy.uri().clone()).await?
        } else {
            let mut tunnel = Tunnel::new(proxy.uri().clone(), to_proxy);
            if let Some(credentials) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(credentials.clone());
            }
            tunnel.call(server).await?
        };
        Ok(Transport {
            stream,
            ends_at_proxy,
        })
    }
}

impl Service<Uri> for ProxyConnector {
    type Response = Transport;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Transport, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        Box::pin(self.clone().connect(server))
    }
}

/// Lets hyper use the process's resolver.
#[derive(Clone)]
struct SystemResolver;

impl Service<Name> for SystemResolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = DnsError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, DnsError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), DnsError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move {
            // hyper fills in the port.
            let found = Resolver::system().resolve(name.as_str(), 0, LOOKUP_TIMEOUT);
            Ok(found.await?.into_iter())
        })
    }
}

/// A connection that tells hyper whether its requests need absolute URIs.
pub(crate) struct Transport {
    stream: MaybeHttpsStream<TokioIo<TcpStream>>,
    ends_at_proxy: bool,
}

impl Connection for Transport {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.ends_at_proxy)
    }
}

impl Read for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
