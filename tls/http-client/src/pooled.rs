//! The client for real networks, on reqwest.

use crate::{HttpClient, HttpError, Limits, ResponseFuture};
use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use parking_lot::Mutex;
use reqwest::redirect::Policy;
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
/// The same once a server was not trusted. Reading the authorities is too slow to do for each request.
const POOL_LIFETIME_UNTRUSTED: Duration = Duration::from_secs(1);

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
#[derive(Default)]
pub struct PooledClient {
    trust: Option<Trust>,
    proxies: Proxies,
    pools: Mutex<BTreeMap<Route, Pool>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    is_direct: bool,
    is_secure: bool,
}

struct Pool {
    client: reqwest::Client,
    created: Instant,
    lifetime: Duration,
}

impl HttpClient for PooledClient {
    fn send(&self, request: Request<Bytes>, limits: Limits) -> ResponseFuture<'_> {
        Box::pin(async move {
            let exchange = self.exchange(request, limits.body_bytes_max);
            timeout(limits.timeout, exchange)
                .await
                .map_err(|_| HttpError::TimedOut)?
        })
    }
}

impl PooledClient {
    /// A client that trusts the given authorities, or else the machine's.
    #[must_use]
    pub fn new(trust: Option<Trust>, proxies: Proxies) -> Self {
        Self {
            trust,
            proxies,
            pools: Mutex::default(),
        }
    }

    async fn exchange(
        &self,
        request: Request<Bytes>,
        bytes_max: usize,
    ) -> Result<Response<Bytes>, HttpError> {
        check_path(request.uri().path())?;
        let request = reqwest::Request::try_from(request).map_err(classify)?;
        let url = request.url();
        let route = Route {
            is_direct: self.proxies == Proxies::Never
                || url.host_str().is_some_and(is_this_machine),
            is_secure: url.scheme() == "https",
        };
        let response = self.pool(route)?.execute(request).await.map_err(classify);
        if matches!(response, Err(HttpError::Untrusted(_)))
            && let Some(pool) = self.pools.lock().get_mut(&route)
        {
            pool.lifetime = POOL_LIFETIME_UNTRUSTED;
        }
        read(response?, bytes_max).await
    }

    fn pool(&self, route: Route) -> Result<reqwest::Client, HttpError> {
        let mut pools = self.pools.lock();
        if let Some(pool) = pools
            .get(&route)
            .filter(|it| it.created.elapsed() < it.lifetime)
        {
            return Ok(pool.client.clone());
        }
        let mut builder = reqwest::Client::builder()
            .tls_backend_preconfigured(self.tls_config(route)?)
            .redirect(Policy::none())
            .pool_idle_timeout(IDLE_MAX)
            .user_agent(concat!("ringfort/", env!("CARGO_PKG_VERSION")));
        if route.is_direct {
            builder = builder.no_proxy();
        }
        let client = builder.build().map_err(classify)?;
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

/// reqwest resolves `.` and `..`, even if they are percent-encoded. The request would then act on another resource.
fn check_path(path: &str) -> Result<(), HttpError> {
    let path = path.replace("%2e", ".").replace("%2E", ".");
    if path
        .split(['/', '\\'])
        .any(|segment| matches!(segment, "." | ".."))
    {
        let why = "`.` and `..` cannot be names in a URL";
        return Err(HttpError::InvalidRequest(why.to_owned()));
    }
    Ok(())
}

pub(crate) fn is_this_machine(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok_and(|ip| ip.to_canonical().is_loopback() || ip.is_unspecified())
        || host.trim_end_matches('.').rsplit('.').next() == Some("localhost")
}

async fn read(
    mut incoming: reqwest::Response,
    bytes_max: usize,
) -> Result<Response<Bytes>, HttpError> {
    let mut body = BytesMut::new();
    while let Some(chunk) = incoming.chunk().await.map_err(classify)? {
        if chunk.len() > bytes_max - body.len() {
            return Err(HttpError::TooLarge(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    let mut response = Response::new(body.freeze());
    *response.status_mut() = incoming.status();
    *response.headers_mut() = std::mem::take(incoming.headers_mut());
    Ok(response)
}

/// Reports the innermost cause: the outer ones only say that a request failed.
fn classify(error: reqwest::Error) -> HttpError {
    let error = error.without_url();
    let mut cause: &(dyn Error + 'static) = &error;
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
    if error.is_builder() {
        HttpError::InvalidRequest(cause.to_string())
    } else if error.is_connect() && is_tls {
        HttpError::Untrusted(cause.to_string())
    } else {
        HttpError::Unreachable(cause.to_string())
    }
}
