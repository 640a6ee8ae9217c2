//! The client for real networks, on hyper.

use crate::connector::ProxyConnector;
use crate::{BodyStream, HttpClient, HttpError, Limits, ResponseFuture, read_body};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use http::header::{PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use parking_lot::Mutex;
use ringfort_dns::{LOOKUP_TIMEOUT, Resolver};
use ringfort_tls::Trust;
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Below the five seconds after which common servers close an idle connection: a request that crossed the close would fail.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// A pool is replaced after this long, so that changes to the machine's authorities take effect.
const POOL_LIFETIME: Duration = Duration::from_secs(60);
/// A pool's lifetime once a server was not trusted. Reading the authorities is too slow to do for each request.
const POOL_LIFETIME_UNTRUSTED: Duration = Duration::from_secs(1);
/// Each entry of an S3 object's metadata is a header.
const HEADERS_MAX: usize = 2048;
/// For each connection. A gateway has one for every client that reads from a tier.
const BUFFER_BYTES_MAX: usize = 128 << 10;
const AGENT: &str = concat!("ringfort/", env!("CARGO_PKG_VERSION"));

type RequestBody = UnsyncBoxBody<Bytes, HttpError>;
type HyperClient = Client<HttpsConnector<ProxyConnector>, RequestBody>;

/// Whether requests go through a proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Proxies {
    /// As `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY` say, but never for this machine.
    #[default]
    FromEnvironment,
    /// Always connect directly.
    Never,
}

/// A client that reuses its connections.
pub struct PooledClient {
    trust: Option<Trust>,
    pub(crate) proxies: Arc<Matcher>,
    pools: Mutex<BTreeMap<Route, Pool>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    is_direct: bool,
    is_secure: bool,
}

struct Pool {
    client: HyperClient,
    created: Instant,
    lifetime: Duration,
}

impl HttpClient for PooledClient {
    fn send(&self, request: Request<Bytes>, limits: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            self.learn_address(request.uri(), limits.timeout).await?;
            let exchange = async {
                let (head, body) = self.start(request.map(whole)).await?.into_parts();
                let body = read_body(body, limits.body_bytes_max).await?;
                Ok(Response::from_parts(head, body))
            };
            timeout(limits.timeout, exchange)
                .await
                .map_err(|_| HttpError::TimedOut)?
        })
    }

    fn open(
        &self,
        request: Request<Bytes>,
        head_timeout: Duration,
    ) -> ResponseFuture<'_, BodyStream> {
        Box::pin(async move {
            self.learn_address(request.uri(), head_timeout).await?;
            timeout(head_timeout, self.start(request.map(whole)))
                .await
                .map_err(|_| HttpError::TimedOut)?
        })
    }

    fn upload(&self, request: Request<BodyStream>) -> ResponseFuture<'_, BodyStream> {
        let request =
            request.map(|body| RequestBody::new(StreamBody::new(body.map_ok(Frame::data))));
        Box::pin(self.start(request))
    }
}

fn whole(body: Bytes) -> RequestBody {
    RequestBody::new(Full::new(body).map_err(|never| match never {}))
}

impl Default for PooledClient {
    fn default() -> Self {
        Self::new(None, Proxies::default())
    }
}

impl PooledClient {
    /// A client that trusts the given authorities, or else the machine's.
    pub fn new(trust: Option<Trust>, proxies: Proxies) -> Self {
        Self {
            trust,
            proxies: match proxies {
                Proxies::FromEnvironment => Arc::new(Matcher::from_env()),
                Proxies::Never => no_proxies(),
            },
            pools: Mutex::default(),
        }
    }

    fn proxy_for(&self, uri: &Uri) -> Option<Intercept> {
        let proxy = self.proxies.intercept(uri);
        proxy.filter(|_| !uri.host().is_some_and(is_this_machine))
    }

    /// Looks a new name up before the request's time starts, which may be shorter than the wait for a second name server.
    async fn learn_address(&self, uri: &Uri, request_timeout: Duration) -> Result<(), HttpError> {
        let (resolver, proxy) = (Resolver::system(), self.proxy_for(uri));
        let next_hop = proxy.as_ref().map_or(uri, Intercept::uri);
        if matches!(uri.scheme_str(), Some("http" | "https"))
            && let Some(host) = next_hop.host().filter(|host| !resolver.knows(host))
        {
            // A patient caller also outlasts several silent name servers.
            let timeout = LOOKUP_TIMEOUT.max(request_timeout / 2);
            let found = resolver.resolve(host, 0, timeout).await;
            found.map_err(|error| HttpError::Unreachable(error.to_string()))?;
        }
        Ok(())
    }

    async fn start(
        &self,
        mut request: Request<RequestBody>,
    ) -> Result<Response<BodyStream>, HttpError> {
        let uri = request.uri();
        let (Some(scheme @ ("http" | "https")), Some(_)) = (uri.scheme_str(), uri.host()) else {
            let why = "the URL must start with http:// or https://";
            return Err(HttpError::InvalidRequest(why.to_owned()));
        };
        let proxy = self.proxy_for(uri);
        let route = Route {
            is_direct: proxy.is_none(),
            is_secure: scheme == "https",
        };
        let headers = request.headers_mut();
        headers
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(AGENT));
        // Inside a tunnel, the header would reach the server.
        if !route.is_secure
            && let Some(credentials) = proxy.as_ref().and_then(|it| it.basic_auth())
        {
            headers.insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        let response = self.pool(route)?.request(request).await;
        let response = response.map_err(|error| classify(&error, error.is_connect()));
        if matches!(response, Err(HttpError::Untrusted(_)))
            && let Some(pool) = self.pools.lock().get_mut(&route)
        {
            pool.lifetime = POOL_LIFETIME_UNTRUSTED;
        }
        Ok(response?.map(|body| {
            let chunks =
                TryStreamExt::map_err(body.into_data_stream(), |error| classify(&error, false));
            StreamExt::boxed(chunks)
        }))
    }

    fn pool(&self, route: Route) -> Result<HyperClient, HttpError> {
        let mut pools = self.pools.lock();
        if let Some(pool) = pools
            .get(&route)
            .filter(|it| it.created.elapsed() < it.lifetime)
        {
            return Ok(pool.client.clone());
        }
        let proxies = if route.is_direct {
            no_proxies()
        } else {
            Arc::clone(&self.proxies)
        };
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .http1_max_headers(HEADERS_MAX)
            .http1_max_buf_size(BUFFER_BYTES_MAX)
            .build(ProxyConnector::with_tls(self.tls_config(route)?, proxies));
        let pool = Pool {
            client: client.clone(),
            created: Instant::now(),
            lifetime: POOL_LIFETIME,
        };
        pools.insert(route, pool);
        Ok(client)
    }

    fn tls_config(&self, route: Route) -> Result<ClientConfig, HttpError> {
        // A proxy may speak TLS even if the server does not.
        let may_use_tls = route.is_secure || !route.is_direct;
        let system = || may_use_tls.then(|| Trust::system_and(None).ok()).flatten();
        if let Some(trust) = self.trust.clone().or_else(system) {
            return Ok(trust.client_config());
        }
        if route.is_secure {
            let why = "this machine trusts no certificate authority";
            return Err(HttpError::Untrusted(why.to_owned()));
        }
        let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| HttpError::Untrusted(error.to_string()))?;
        Ok(builder
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth())
    }
}

fn no_proxies() -> Arc<Matcher> {
    Arc::new(Matcher::builder().build_lossy())
}

pub(crate) fn is_this_machine(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok_and(|ip| ip.to_canonical().is_loopback() || ip.is_unspecified())
        || host
            .to_ascii_lowercase()
            .trim_end_matches('.')
            .rsplit('.')
            .next()
            == Some("localhost")
}

/// Reports the innermost cause: the outer ones only say that a request failed.
fn classify(mut cause: &(dyn Error + 'static), is_connecting: bool) -> HttpError {
    let mut is_tls = false;
    loop {
        let io = cause.downcast_ref::<io::Error>();
        is_tls |= cause.is::<rustls::Error>()
            || io.is_some_and(|it| it.kind() == io::ErrorKind::UnexpectedEof);
        // The `source` of an I/O error skips the error that it wraps.
        cause = match (io.and_then(io::Error::get_ref), cause.source()) {
            (Some(wrapped), _) => wrapped,
            (None, Some(source)) => source,
            (None, None) => break,
        };
    }
    if is_connecting && is_tls {
        HttpError::Untrusted(cause.to_string())
    } else {
        HttpError::Unreachable(cause.to_string())
    }
}
