//! The websites that a gateway serves besides S3.

use crate::failure::Failure;
use crate::listen;
use crate::settings::check_domains;
use ringfort_gateway::Gateway;
use ringfort_tls::Acceptor;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// A listener, and the domains below which buckets are names.
pub(crate) type Websites = Option<(TcpListener, Vec<String>)>;

/// Refuses settings that would have no effect.
pub(crate) fn check(at: Option<SocketAddr>, domains: &[String]) -> Result<(), Failure> {
    check_domains("--website-domain", domains)?;
    match at.is_none() && !domains.is_empty() {
        true => Err(Failure::usage(
            "--website-domain needs --website-listen, the address where websites are served",
        )),
        false => Ok(()),
    }
}

/// Binds the listener, if there is to be one.
pub(crate) async fn bind(at: Option<SocketAddr>, domains: &[String]) -> Result<Websites, Failure> {
    let Some(at) = at else {
        return Ok(None);
    };
    let listener = listen::bind("--website-listen", at).await?;
    Ok(Some((listener, domains.to_vec())))
}

/// Serves S3 and websites, both over TLS if there is any, until `stops` turns true.
pub(crate) async fn serve(
    gateway: Arc<Gateway>,
    s3: TcpListener,
    websites: Websites,
    tls: Option<Acceptor>,
    stops: watch::Receiver<bool>,
) {
    let Some((listener, domains)) = websites else {
        return gateway.serve(s3, tls, stops).await;
    };
    let sites = gateway.websites(domains);
    let sites = sites.serve(listener, tls.clone(), stops.clone());
    tokio::join!(gateway.serve(s3, tls, stops), sites);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_of_websites_needs_their_listener() {
        let at = Some(SocketAddr::from(([127, 0, 0, 1], 80)));
        let domains = ["web.example.net".to_owned()];
        assert!(check(at, &domains).is_ok() && check(None, &[]).is_ok() && check(at, &[]).is_ok());
        let refused = check(None, &domains).unwrap_err();
        assert!(refused.message.contains("--website-listen"));
        let refused = check(at, &["*.x".to_owned()]).unwrap_err();
        assert!(refused.message.contains("--website-domain"));
    }
}
