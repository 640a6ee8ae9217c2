//! The ports of a gateway, in whichever process it runs: S3 and static websites.

use crate::failure::Failure;
use crate::listen::{self, ReadinessCheck, ReservedListener};
use crate::settings::check_domains;
use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use ringfort_gateway::Gateway;
use ringfort_tls::Acceptor;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Refuses settings that would have no effect.
pub(crate) fn check_websites(at: Option<SocketAddr>, domains: &[String]) -> Result<(), Failure> {
    check_domains("--website-domain", domains)?;
    match at.is_none() && !domains.is_empty() {
        true => Err(Failure::usage(
            "--website-domain needs --website-listen, the address where websites are served",
        )),
        false => Ok(()),
    }
}

/// The bound ports for S3 and websites.
pub(crate) struct S3Listeners {
    address: SocketAddr,
    s3: ReservedListener,
    /// With the domains below which buckets are names.
    websites: Option<(TcpListener, Vec<String>)>,
}

impl S3Listeners {
    /// Binds S3 to the `address` that `flag` has set, and websites if they have an address.
    pub(crate) async fn bind(
        flag: &str,
        address: SocketAddr,
        websites_at: Option<SocketAddr>,
        domains: &[String],
    ) -> Result<Self, Failure> {
        let s3 = listen::bind(flag, address).await?;
        let websites = match websites_at {
            Some(at) => Some((
                listen::bind("--website-listen", at).await?,
                domains.to_vec(),
            )),
            None => None,
        };
        Ok(Self {
            address: s3.local_addr().unwrap_or(address),
            s3: ReservedListener::new(s3),
            websites,
        })
    }

    /// Answers 503 until S3 is served, but passes liveness checks: a takeover can take hours.
    pub(crate) async fn announce_takeover(
        mut self,
        tls: Option<Acceptor>,
    ) -> Result<Self, Failure> {
        const ERROR: &str = "<Error><Code>ServiceUnavailable</Code><Message>The server is reading MinIO's volume. Its log shows the progress.</Message></Error>";
        let answer = async |uri: Uri, headers: HeaderMap| {
            // A signed request for such a path means an object.
            let is_check = uri.query().is_none() && !headers.contains_key("authorization");
            let (status, kind, body) = match uri.path() {
                "/health/live" | "/minio/health/live" if is_check => {
                    (StatusCode::OK, "text/plain", "alive\n")
                }
                _ => (StatusCode::SERVICE_UNAVAILABLE, "application/xml", ERROR),
            };
            (
                status,
                [("connection", "close"), ("content-type", kind)],
                body,
            )
        };
        let routes = Router::new().fallback(answer);
        self.s3 = ReservedListener::answering(self.s3.open().await?, routes, tls);
        Ok(self)
    }

    /// Where S3 is served.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts to serve both, over TLS if there is any.
    pub(crate) async fn serve(
        self,
        gateway: &Arc<Gateway>,
        tls: Option<Acceptor>,
    ) -> Result<S3Server, Failure> {
        let (stop, stops) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let s3 = self.s3.open().await?;
        if let Some((listener, domains)) = self.websites {
            tasks.spawn(
                gateway
                    .websites(domains)
                    .serve(listener, tls.clone(), stops.clone()),
            );
        }
        tasks.spawn(Arc::clone(gateway).serve(s3, tls, stops));
        Ok(S3Server { stop, tasks })
    }
}

/// The tasks that serve S3 and websites.
pub(crate) struct S3Server {
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl S3Server {
    /// Closes the ports, and waits for requests in progress until the grace period ends.
    pub(crate) async fn shutdown(mut self) {
        self.stop.send_replace(true);
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended {
                tracing::error!(%error, "serving S3 failed");
            }
        }
    }
}

/// A gateway's own view of whether it should get traffic.
pub(crate) fn gateway_ready(gateway: &Arc<Gateway>) -> ReadinessCheck {
    let gateway = Arc::clone(gateway);
    Arc::new(move || Box::pin(std::future::ready(gateway.takes_traffic())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_of_websites_needs_their_listener() {
        let at = Some(SocketAddr::from(([127, 0, 0, 1], 80)));
        let domains = ["web.example.net".to_owned()];
        assert!(
            check_websites(at, &domains).is_ok()
                && check_websites(None, &[]).is_ok()
                && check_websites(at, &[]).is_ok()
        );
        let refused = check_websites(None, &domains).unwrap_err();
        assert!(refused.message.contains("--website-listen"));
        let refused = check_websites(at, &["*.x".to_owned()]).unwrap_err();
        assert!(refused.message.contains("--website-domain"));
    }
}
