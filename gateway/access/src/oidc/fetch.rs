//! Fetches a provider's keys: two small documents, one connection each, bounded in size and time. Redirects are not followed.

use super::jwt::{ProviderKey, read_keys};
use crate::oidc::Issuer;
use bytes::Bytes;
use http::header::{ACCEPT, HOST};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use ringfort_tls::Trust;
use serde::Deserialize;
use std::error::Error;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

const DOCUMENT_BYTES_MAX: usize = 256 * 1024;
const TAKES_MAX: Duration = Duration::from_secs(5);

type Failed = Box<dyn Error + Send + Sync>;

/// The keys that the provider signs with now.
pub(super) async fn keys(issuer: &Issuer) -> Result<Vec<ProviderKey>, Failed> {
    #[derive(Deserialize)]
    struct Discovery {
        issuer: String,
        jwks_uri: String,
    }
    let about = document(issuer, &issuer.discovery()).await?;
    let about: Discovery = serde_json::from_slice(&about)?;
    if !issuer.is(&about.issuer) {
        return Err(format!(
            "its discovery document names another issuer, {:?}",
            about.issuer
        )
        .into());
    }
    let keys = read_keys(&document(issuer, &about.jwks_uri).await?)?;
    // An empty list is an answer, not an outage: the provider has withdrawn its keys.
    if keys.is_empty() {
        tracing::warn!(%issuer, "an identity provider has no key for RS256 or ES256");
    }
    Ok(keys)
}

async fn document(issuer: &Issuer, url: &str) -> Result<Bytes, Failed> {
    let failed = |why: Failed| -> Failed { format!("{url}: {why}").into() };
    match timeout(TAKES_MAX, get(issuer, url)).await {
        Ok(read) => read.map_err(failed),
        Err(_) => Err(failed("the request timed out".into())),
    }
}

async fn get(issuer: &Issuer, url: &str) -> Result<Bytes, Failed> {
    let uri: Uri = url.parse()?;
    if !issuer.may_have_keys_at(&uri) {
        return Err("it does not begin with https://".into());
    }
    let is_secure = uri.scheme_str() == Some("https");
    let host = uri.host().unwrap_or_default();
    let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
    let stream = TcpStream::connect(format!("{host}:{port}")).await?;
    if !is_secure {
        return converse(stream, &uri).await;
    }
    // What the machine trusts is read each time: it may have changed, and this is rare.
    let stream = Trust::system_and(None)?.connect(host, stream).await?;
    converse(stream, &uri).await
}

async fn converse<S>(stream: S, uri: &Uri) -> Result<Bytes, Failed>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let request = Request::get(target)
        .header(HOST, authority)
        .header(ACCEPT, "application/json, application/jwk-set+json")
        .body(Empty::<Bytes>::new())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let exchange = async move {
        let response = sender.send_request(request).await?;
        if response.status() != StatusCode::OK {
            return Err(format!("it answers {}", response.status()).into());
        }
        let body = Limited::new(response.into_body(), DOCUMENT_BYTES_MAX);
        Ok::<Bytes, Failed>(body.collect().await?.to_bytes())
    };
    // The connection has to be driven while its answer is read, and ends with it.
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! {
        biased;
        answer = &mut exchange => answer,
        ended = connection => {
            ended?;
            exchange.await
        }
    }
}
