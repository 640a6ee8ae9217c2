//! Fetches a provider's keys: two small documents, bounded in size and time. Redirects are not followed.

use super::jwt::{ProviderKey, read_keys};
use crate::oidc::Issuer;
use bytes::Bytes;
use http::header::ACCEPT;
use http::{Request, StatusCode, Uri};
use ringfort_http_client::{HttpClient, Limits};
use serde::Deserialize;
use std::error::Error;
use std::time::Duration;

pub(super) const LIMITS: Limits = Limits {
    timeout: Duration::from_secs(5),
    body_bytes_max: 256 * 1024,
};

type Failed = Box<dyn Error + Send + Sync>;

/// The keys that the provider signs with now.
pub(super) async fn keys(
    http: &dyn HttpClient,
    issuer: &Issuer,
) -> Result<Vec<ProviderKey>, Failed> {
    #[derive(Deserialize)]
    struct Discovery {
        issuer: String,
        jwks_uri: String,
    }
    let about = document(http, issuer, &issuer.discovery()).await?;
    let about: Discovery = serde_json::from_slice(&about)?;
    if !issuer.is(&about.issuer) {
        return Err(format!(
            "its discovery document names another issuer, {:?}",
            about.issuer
        )
        .into());
    }
    let keys = read_keys(&document(http, issuer, &about.jwks_uri).await?)?;
    // An empty list is an answer, not an outage: the provider has withdrawn its keys.
    if keys.is_empty() {
        tracing::warn!(%issuer, "an identity provider has no key for RS256 or ES256");
    }
    Ok(keys)
}

pub(super) async fn document(
    http: &dyn HttpClient,
    issuer: &Issuer,
    url: &str,
) -> Result<Bytes, Failed> {
    let read = get(http, issuer, url).await;
    read.map_err(|why| format!("{url}: {why}").into())
}

async fn get(http: &dyn HttpClient, issuer: &Issuer, url: &str) -> Result<Bytes, Failed> {
    let uri: Uri = url.parse()?;
    if !issuer.may_have_keys_at(&uri) {
        return Err("it does not begin with https://".into());
    }
    let request = Request::get(uri)
        .header(ACCEPT, "application/json, application/jwk-set+json")
        .body(Bytes::new())?;
    let response = http.send(request, LIMITS).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("it answers {}", response.status()).into());
    }
    Ok(response.into_body())
}
