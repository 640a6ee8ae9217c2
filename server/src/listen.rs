//! The admin listener: `/admin/v1/…` with credentials; `/console/`, `/metrics` and `/health/*` open. It answers from the start:
//! a process that reads its disks, or waits to be admitted, is alive, and says why it is not ready.
//!
//! hyper is set up by hand, because axum's own server never times out a client with slow headers.

pub(crate) mod admin_api;
pub(crate) mod s3;
pub mod tls;

use crate::failure::Failure;
use crate::listen::tls::Tls;
use crate::machine::MACHINE;
use crate::metrics::Metrics;
use axum::http::{HeaderValue, Request, StatusCode, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::{any_service, get};
use axum::{Json, Router};
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use ringfort_admin_api::message::{Problem, STARTING};
use ringfort_s3::origin::Peer;
use ringfort_tls::slots::{Slot, Slots};
use ringfort_tls::{Acceptor, Greeted, refuse_http};
use ringfort_wire::task::spawn_boxed;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

/// Operators, load balancers and Prometheus together are far below. One more takes the slot of another ([`Slots`]).
const CONNECTIONS_MAX: usize = 128;
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// hyper's least is 8 KiB.
const HEAD_MAX_BYTES: usize = 32 << 10;
/// An older connection closes after its current request, which may be a long transfer.
const CONNECTION_MAX: Duration = Duration::from_secs(120);

/// After an error of accept: out of descriptors, for one; without a pause this would burn a core.
const PAUSE: Duration = Duration::from_millis(50);

/// Marks the answers of a process that is still starting, but has lately made progress.
pub const PROGRESS_HEADER: &str = "x-ringfort-progress";
/// A start that has made no progress for so long counts as stuck.
const STUCK_AFTER: Duration = Duration::from_secs(120);

/// Binds a listener, saying which flag is wrong if it cannot.
pub(crate) async fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        let cause = match error.kind() {
            io::ErrorKind::AddrNotAvailable => "this machine does not have that address.",
            io::ErrorKind::PermissionDenied => "ports below 1024 need CAP_NET_BIND_SERVICE.",
            _ => "is another process using it?",
        };
        // A retry may succeed: the address may appear, or the other process may end.
        Failure::failed(format!(
            "cannot listen on {address} ({error}): {cause} Choose another {flag}"
        ))
    })
}

/// Whether this machine has IPv6, and a listener on `[::]` gets IPv4 connections too.
pub(crate) fn has_dual_stack() -> bool {
    let setting =
        ringfort_control::file::read(std::path::Path::new("/proc/sys/net/ipv6/bindv6only"));
    matches!(setting, Ok(Some(text)) if text.starts_with(b"0"))
}

/// Where a client on this machine reaches the process.
pub(crate) struct Endpoint {
    pub(crate) s3: Option<String>,
    pub(crate) admin: String,
    /// The certificate that clients have to be given.
    pub(crate) authority: Option<PathBuf>,
}

impl Endpoint {
    /// From the addresses as bound (a port of 0 has become one).
    pub(crate) fn new(s3: Option<SocketAddr>, admin: SocketAddr, tls: Option<&Tls>) -> Self {
        let authority = tls.and_then(Tls::authority);
        Self {
            s3: s3.map(|address| local_url(address, tls)),
            admin: local_url(admin, tls),
            authority: authority
                .map(|path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned())),
        }
    }

    pub(crate) fn console(&self) -> String {
        format!("{}/console/", self.admin)
    }
}

fn local_url(mut address: SocketAddr, tls: Option<&Tls>) -> String {
    if address.ip().is_unspecified() {
        address.set_ip([127, 0, 0, 1].into());
    }
    match tls.map(|tls| tls.host(address.ip())) {
        None => format!("http://{address}"),
        Some(None) => format!("https://{address}"),
        Some(Some(host)) => format!("https://{host}:{}", address.port()),
    }
}

/// The address that a flag gives, or else `port` on this machine only.
pub(crate) fn or_loopback(given: Option<SocketAddr>, port: u16) -> SocketAddr {
    given.unwrap_or(SocketAddr::from(([127, 0, 0, 1], port)))
}

/// Rejects two flags that need the same port. Unlike a port that another process holds, no retry can fix that.
pub(crate) fn check_distinct(listeners: &[(&str, Option<SocketAddr>)]) -> Result<(), Failure> {
    let mut fixed = listeners
        .iter()
        .filter_map(|(flag, address)| Some((flag, address.filter(|it| it.port() != 0)?)));
    while let Some((flag, address)) = fixed.next() {
        if let Some((other, _)) = fixed.clone().find(|(_, other)| overlap(address, *other)) {
            return Err(Failure::usage(format!(
                "{flag} and {other} both use port {}: choose another port for one of them",
                address.port()
            )));
        }
    }
    Ok(())
}

fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let has_wildcard = a.ip().is_unspecified() || b.ip().is_unspecified();
    a == b || (has_wildcard && a.port() == b.port() && a.is_ipv4() == b.is_ipv4())
}

/// Holds a port for this process, and closes every connection until the process is ready to serve, so that clients do not hang.
pub(crate) struct ReservedListener {
    turning_away: JoinHandle<TcpListener>,
    open: oneshot::Sender<()>,
}

impl ReservedListener {
    /// Turns connections away from now on.
    pub(crate) fn new(listener: TcpListener) -> Self {
        let (open, mut opens) = oneshot::channel();
        let turning_away = spawn_boxed(async move {
            loop {
                tokio::select! {
                    _ = &mut opens => return listener,
                    accepted = listener.accept() => {
                        if accepted.is_err() {
                            tokio::time::sleep(PAUSE).await;
                        }
                    }
                }
            }
        });
        Self { turning_away, open }
    }

    /// Answers with `routes` meanwhile. Each answer must end its connection.
    fn answering(listener: TcpListener, routes: Router, tls: Option<Acceptor>) -> Self {
        let (open, opens) = oneshot::channel();
        let turning_away = spawn_boxed(async move {
            let (_never, stops) = watch::channel(false);
            tokio::select! {
                _ = opens => {}
                () = serve(&listener, tls, watch::channel(routes).1, stops) => {}
            }
            listener
        });
        Self { turning_away, open }
    }

    /// Stops turning clients away, and returns the listener.
    pub(crate) async fn open(self) -> Result<TcpListener, Failure> {
        // The send cannot fail: the task runs until it receives this signal.
        let _ = self.open.send(());
        self.turning_away.await.map_err(Failure::failed)
    }
}

/// The admin listener of a process that may be starting yet.
#[derive(Clone)]
pub(crate) struct AdminListener {
    routes: watch::Sender<Router>,
}

impl AdminListener {
    /// Serves until `shutdown` turns true. At first it answers only that the process is alive, and what it waits for.
    pub(crate) fn open(
        listener: TcpListener,
        tls: Option<Acceptor>,
        waits: &str,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        let (routes, shown) = watch::channel(starting(waits));
        spawn_boxed(async move { serve(&listener, tls, shown, shutdown).await });
        Self { routes }
    }

    /// It still does not serve, for this.
    pub(crate) fn waits(&self, reason: &str) {
        drop(self.routes.send_replace(starting(reason)));
    }

    /// As [`AdminListener::waits`], for long work that has just made progress. Liveness checks pass for a while.
    pub(crate) fn advances(&self, reason: &str) {
        let stuck_at = tokio::time::Instant::now() + STUCK_AFTER;
        let mark = move |mut answer: Response| async move {
            if tokio::time::Instant::now() < stuck_at {
                let value = HeaderValue::from_static("true");
                answer.headers_mut().insert(PROGRESS_HEADER, value);
            }
            answer
        };
        self.show(starting(reason).layer(map_response(mark)));
    }

    /// As [`AdminListener::waits`], but `routes` answers the requests of `unsafe-recover`.
    pub(crate) fn waits_with_recovery(&self, reason: &str, routes: &Router) {
        let paths = ["/admin/v1/recovery", "/admin/v1/recovery/plan"].into_iter();
        self.show(paths.fold(starting(reason), |shown, path| {
            shown.route(path, any_service(routes.clone()))
        }));
    }

    /// Serves these routes from now on.
    pub(crate) fn show(&self, routes: Router) {
        drop(self.routes.send_replace(routes));
    }
}

/// The routes of a process that is still starting. Each answer closes its connection, so that the client's next request gets the
/// routes that are current by then.
fn starting(reason: &str) -> Router {
    let ends = || [(header::CONNECTION, "close")];
    let text = format!("starting: {reason}\n");
    let problem = Problem {
        code: STARTING.to_owned(),
        message: format!("the process is starting: {reason}"),
        steps: Vec::new(),
    };
    Router::new()
        .route("/health/live", get(async move || (ends(), "alive\n")))
        .route(
            "/health/ready",
            get(async move || (StatusCode::SERVICE_UNAVAILABLE, ends(), text)),
        )
        .fallback(async move || {
            (StatusCode::SERVICE_UNAVAILABLE, ends(), Json(problem)).into_response()
        })
}

/// Whether the process should get traffic, and why.
pub(crate) type ReadinessCheck =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = (bool, String)> + Send>> + Send + Sync>;

/// The routes of the admin listener.
pub(crate) fn routes(admin: Router, metrics: Metrics, ready: ReadinessCheck) -> Router {
    const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
    let open = Router::new()
        .route(
            "/metrics",
            get(move || async move {
                (
                    [(header::CONTENT_TYPE, PROMETHEUS_TEXT)],
                    metrics.render().await,
                )
            }),
        )
        .route("/health/live", get(async || "alive\n"))
        .route(
            "/health/ready",
            get(async move || {
                let (is_ready, reason) = ready().await;
                let status = match is_ready {
                    true => StatusCode::OK,
                    false => StatusCode::SERVICE_UNAVAILABLE,
                };
                (status, format!("{reason}\n"))
            }),
        );
    // The admin routes judge everything else, so that an unknown path without a token is a 401 like any other.
    open.fallback_service(admin)
}

/// Serves until `shutdown` turns true. Each connection keeps the routes that were current when it was accepted.
async fn serve(
    listener: &TcpListener,
    tls: Option<Acceptor>,
    routes: watch::Receiver<Router>,
    mut shutdown: watch::Receiver<bool>,
) {
    let slots = Slots::new(MACHINE.other_connections(CONNECTIONS_MAX));
    loop {
        let accepted = tokio::select! {
            _ = shutdown.wait_for(|is_over| *is_over) => return,
            accepted = listener.accept() => accepted,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an admin connection");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };
        let slot = tokio::select! {
            _ = shutdown.wait_for(|is_over| *is_over) => return,
            slot = slots.take() => slot,
        };
        let routes = routes.borrow().clone();
        let tls = tls.clone();
        spawn_boxed(async move {
            let conversation = greet(stream, tls, routes, Arc::clone(&slot));
            tokio::select! {
                served = conversation => {
                    if let Err(error) = served {
                        tracing::debug!(%error, "an admin connection broke");
                    }
                }
                () = slot.taken() => {}
            }
        });
    }
}

/// Does the handshake first, if the listener speaks TLS.
async fn greet(
    stream: TcpStream,
    tls: Option<Acceptor>,
    routes: Router,
    slot: Arc<Slot>,
) -> io::Result<()> {
    // Streamed responses must not wait for a delayed acknowledgement.
    stream.set_nodelay(true)?;
    let peer = Peer {
        address: stream.peer_addr().ok(),
        tls_version: None,
    };
    let Some(tls) = tls else {
        return serve_connection(stream, routes, slot, peer).await;
    };
    match tokio::time::timeout(HEAD_TIMEOUT, tls.greet(stream, 0)).await?? {
        Greeted::Tls(stream) => {
            let tls_version = Some(ringfort_tls::version_name(stream.get_ref().1));
            serve_connection(
                *stream,
                routes,
                slot,
                Peer {
                    tls_version,
                    ..peer
                },
            )
            .await
        }
        Greeted::Http(stream) => {
            let problem = Problem {
                code: "NeedsTls".to_owned(),
                message: "this port speaks TLS: use an endpoint that begins with https://"
                    .to_owned(),
                steps: Vec::new(),
            };
            let body = serde_json::to_string(&problem)?;
            let refused = refuse_http(stream, "application/json", &body);
            tokio::time::timeout(HEAD_TIMEOUT, refused).await?
        }
    }
}

async fn serve_connection<S>(
    stream: S,
    routes: Router,
    slot: Arc<Slot>,
    peer: Peer,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(move |mut request: Request<Incoming>| {
        let busy = slot.busy();
        // The admin API uses the slot to protect an operator's connection from eviction.
        request.extensions_mut().insert(Arc::clone(&slot));
        request.extensions_mut().insert(peer);
        let answering = routes.call(request);
        async move {
            let answer = answering.await;
            drop(busy);
            answer
        }
    });
    let mut connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(HEAD_MAX_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    if let Ok(ended) = tokio::time::timeout(CONNECTION_MAX, &mut connection).await {
        return ended.map_err(io::Error::other);
    }
    Pin::new(&mut connection).graceful_shutdown();
    connection.await.map_err(io::Error::other)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_admin_api::client::AdminClient;
    use ringfort_admin_api::message::{ClusterStatus, GetStatus};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const ANY_PORT: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

    async fn ask(address: SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn a_process_that_starts_is_alive_and_says_what_it_waits_for() {
        let listener = bind("--admin-listen", ANY_PORT).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (_stop, stops) = watch::channel(false);
        let admin = AdminListener::open(listener, None, "reads its disks", stops);
        assert!(ask(address, "/health/live").await.contains("200 OK"));
        admin.waits("waits to be admitted");
        let ready = ask(address, "/health/ready").await;
        assert!(
            ready.contains("503") && ready.contains("waits to be admitted"),
            "{ready}"
        );
        let client = AdminClient::new(&format!("http://{address}"), "any").unwrap();
        let asked = spawn_boxed(async move { client.call(GetStatus {}).await });
        assert!(ask(address, "/admin/v1/status").await.contains(STARTING));
        admin.show(Router::new().fallback(async || Json(ClusterStatus::default())));
        // The client that asked during the start has waited, and now gets its answer.
        assert_eq!(asked.await.unwrap().unwrap(), ClusterStatus::default());
    }

    #[tokio::test]
    async fn progress_counts_only_for_a_while() {
        let listener = bind("--admin-listen", ANY_PORT).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (_stop, stops) = watch::channel(false);
        let admin = AdminListener::open(listener, None, "reads its disks", stops);
        let is_advancing = async || {
            ask(address, "/health/ready")
                .await
                .contains(PROGRESS_HEADER)
        };
        assert!(!is_advancing().await);
        admin.advances("copies");
        assert!(is_advancing().await);
        tokio::time::pause();
        tokio::time::advance(STUCK_AFTER).await;
        tokio::time::resume();
        assert!(!is_advancing().await);
    }

    /// A liveness probe that gets no answer has the process restarted.
    #[tokio::test]
    async fn strangers_keep_no_health_check_out() {
        let listener = bind("--admin-listen", ANY_PORT).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (_stop, stops) = watch::channel(false);
        let _admin = AdminListener::open(listener, None, "reads its disks", stops);
        let mut silent = Vec::new();
        for _ in 0..CONNECTIONS_MAX + 2 {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        assert!(ask(address, "/health/live").await.contains("200 OK"));
    }

    #[tokio::test]
    async fn nobody_waits_where_nobody_answers_yet() {
        let listener = bind("--listen", ANY_PORT).await.unwrap();
        let address = listener.local_addr().unwrap();
        let refusal = bind("--listen", address).await.unwrap_err().message;
        assert!(refusal.contains("another --listen"), "{refusal}");
        let reserved = ReservedListener::new(listener);
        let mut early = TcpStream::connect(address).await.unwrap();
        assert!(!matches!(early.read(&mut [0]).await, Ok(1..)));
        let listener = reserved.open().await.unwrap();
        let late = TcpStream::connect(address).await.unwrap();
        let (_, from) = listener.accept().await.unwrap();
        assert_eq!(from, late.local_addr().unwrap());
    }
}
