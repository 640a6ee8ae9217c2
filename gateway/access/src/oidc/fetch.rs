//! Fetches a provider's keys: two small documents, bounded in size and time. Redirects are not followed.

use super::issuer::NEEDS_HTTPS;
use super::jwt::{ProviderKey, read_keys};
use crate::oidc::Issuer;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION};
use http::{Request, StatusCode, Uri};
use ringfort_http_client::{HttpClient, Limits};
use serde::Deserialize;
use std::error::Error;
use std::time::Duration;

pub(super) const LIMITS: Limits = Limits {
    timeout: Duration::from_secs(5),
    body_bytes_max: 256 * 1024,
};

pub(super) type Failed = Box<dyn Error + Send + Sync>;

/// The issuer that the provider's tokens name, and the keys that it signs them with now.
pub(super) async fn keys(
    http: &dyn HttpClient,
    issuer: &Issuer,
) -> Result<(Issuer, Vec<ProviderKey>), Failed> {
    let about = document(http, issuer, &issuer.discovery(), None).await?;
    let (named, keys_url) = read_discovery(issuer, &about)?;
    let keys = document(http, issuer, &keys_url, None).await?;
    Ok((named, keys_in(issuer, &keys)?))
}

/// The issuer that a discovery document names, and the URL of its keys, if the document is this provider's.
pub(super) fn read_discovery(issuer: &Issuer, about: &[u8]) -> Result<(Issuer, String), Failed> {
    #[derive(Deserialize)]
    struct Discovery {
        issuer: String,
        jwks_uri: String,
    }
    let about: Discovery = serde_json::from_slice(about)?;
    Ok((issuer.accept(&about.issuer)?, about.jwks_uri))
}

pub(super) fn keys_in(issuer: &Issuer, document: &[u8]) -> Result<Vec<ProviderKey>, Failed> {
    let keys = read_keys(document)?;
    // An empty list is an answer, not an outage: the provider has withdrawn its keys.
    if keys.is_empty() {
        tracing::warn!(%issuer, "an identity provider has no key for RSA, P-256 or P-384");
    }
    Ok(keys)
}

pub(super) async fn document(
    http: &dyn HttpClient,
    issuer: &Issuer,
    url: &str,
    token: Option<&str>,
) -> Result<Bytes, Failed> {
    let read = get(http, issuer, url, token).await;
    read.map_err(|why| format!("{url}: {why}").into())
}

async fn get(
    http: &dyn HttpClient,
    issuer: &Issuer,
    url: &str,
    token: Option<&str>,
) -> Result<Bytes, Failed> {
    let uri: Uri = url.parse()?;
    if !issuer.may_have_keys_at(&uri) {
        return Err(format!("it {NEEDS_HTTPS}").into());
    }
    let mut request =
        Request::get(uri).header(ACCEPT, "application/json, application/jwk-set+json");
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, format!("Bearer {token}"));
    }
    let response = http.send(request.body(Bytes::new())?, LIMITS).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("it answers {}", response.status()).into());
    }
    Ok(response.into_body())
}
