//! The authorization code flow with PKCE (OpenID Connect Core 3.1, RFC 7636), by which people sign in to the console. The client
//! id is the first configured audience.

use super::issuer::NEEDS_HTTPS;
use super::{Provider, TokenError, WebIdentity, fetch};
use crate::IdentityService;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::Request;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use ringfort_s3::percent::encoded;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a discovery document is kept, or the failure to get one. Anybody can start a sign-in.
const DISCOVERY_LIFETIME: Duration = Duration::from_secs(10);

/// A sign-in in progress. Keep it secret, and with the browser that started it.
#[derive(Serialize, Deserialize)]
pub struct CodeFlow {
    /// The provider returns this with the code.
    pub state: String,
    issuer: String,
    redirect_uri: String,
    nonce: String,
    verifier: String,
}

/// Why a sign-in failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CodeFlowError {
    /// The provider is not configured here.
    #[error("this process does not know the provider: give it --oidc-issuer and --oidc-audience")]
    UnknownIssuer,
    /// The provider gave no usable response.
    #[error("cannot use the identity provider: see the server's log")]
    Unreachable,
    /// The provider refused the code, or its token is invalid.
    #[error("{0}")]
    Rejected(String),
}

/// The last result of discovery, and its time.
pub(super) type DiscoveryCache =
    tokio::sync::Mutex<Option<(Instant, Result<Arc<Discovery>, CodeFlowError>)>>;

#[derive(Deserialize)]
pub(super) struct Discovery {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    #[serde(default)]
    authorization_response_iss_parameter_supported: bool,
    #[serde(default)]
    scopes_supported: Vec<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

impl Discovery {
    /// The scopes to ask for. An operator's list with `openid` is complete: a provider may offer a scope that it refuses to this client.
    fn scopes<'a>(&self, given: &'a [String]) -> Vec<&'a str> {
        let is_complete = given.iter().any(|it| it == "openid");
        let is_offered = |scope: &&str| self.scopes_supported.iter().any(|it| it == scope);
        let usual = ["email", "profile", "groups"].into_iter();
        let usual = usual.filter(|it| !is_complete && is_offered(it));
        let mut scopes = vec!["openid"];
        for scope in usual.chain(given.iter().map(String::as_str)) {
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        scopes
    }
}

#[derive(Deserialize)]
struct TokenResponse {
    id_token: Option<String>,
    error: Option<String>,
}

impl CodeFlow {
    /// A new flow, and the provider's URL to which the browser must go.
    ///
    /// # Errors
    /// See [`CodeFlowError`].
    pub async fn start(
        service: &IdentityService,
        issuer: String,
        redirect_uri: String,
    ) -> Result<(Self, String), CodeFlowError> {
        let (provider, client_id) = client_at(service, &issuer)?;
        let discovery = provider.discovery().await?;
        let [state, nonce, verifier] = [[0; 32]; 3].map(|mut random| {
            service
                .catalog()
                .coordinator()
                .environment()
                .fill(&mut random);
            URL_SAFE_NO_PAD.encode(random)
        });
        let people = service
            .people
            .openid()
            .filter(|it| it.issuer == provider.issuer);
        let scopes = discovery.scopes(people.map_or(&[][..], |it| &it.scopes));
        let query = encode_form(&[
            ("response_type", "code"),
            ("client_id", client_id),
            ("redirect_uri", &redirect_uri),
            ("scope", &scopes.join(" ")),
            ("state", &state),
            ("nonce", &nonce),
            (
                "code_challenge",
                &URL_SAFE_NO_PAD.encode(Sha256::digest(&verifier)),
            ),
            ("code_challenge_method", "S256"),
        ]);
        let endpoint = &discovery.authorization_endpoint;
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        let url = format!("{endpoint}{separator}{query}");
        Ok((
            Self {
                state,
                issuer,
                redirect_uri,
                nonce,
                verifier,
            },
            url,
        ))
    }

    /// Redeems the code and verifies the ID token. `iss` is the parameter that came with the code.
    ///
    /// # Errors
    /// See [`CodeFlowError`].
    pub async fn finish(
        &self,
        service: &IdentityService,
        code: &str,
        iss: Option<&str>,
        client_secret: Option<&[String]>,
    ) -> Result<WebIdentity, CodeFlowError> {
        let (provider, client_id) = client_at(service, &self.issuer)?;
        // A provider could send the browser on to another one, to receive that one's code (RFC 9207).
        let discovery = provider.discovery().await?;
        let sends_iss = discovery.authorization_response_iss_parameter_supported;
        let own = discovery.issuer.trim_end_matches('/');
        if iss.map_or(sends_iss, |iss| iss.trim_end_matches('/') != own) {
            return Err(CodeFlowError::Rejected(
                "the code comes from another provider".to_owned(),
            ));
        }
        // The secret belongs to the first provider. No other may learn it.
        let is_first = service.oidc_providers.issuers().next() == Some(&provider.issuer);
        let spellings = client_secret.filter(|_| is_first).unwrap_or_default();
        let mut spellings = spellings.iter().map(String::as_str);
        // A provider checks the client before it uses up the code.
        let token = loop {
            let secret = spellings.next();
            match self.redeem(provider, code, client_id, secret).await {
                Err(CodeFlowError::Rejected(_)) if spellings.len() > 0 => {}
                redeemed => break redeemed?,
            }
        };
        let identity = service
            .oidc_providers
            .identify(&token, service.now_ms())
            .await
            .map_err(|refusal| match refusal {
                TokenError::Unreachable => CodeFlowError::Unreachable,
                TokenError::Expired | TokenError::Invalid(_) => {
                    CodeFlowError::Rejected(refusal.to_string())
                }
            })?;
        if identity.client.as_deref() != Some(client_id)
            || identity.verified_by != provider.issuer.name()
            || identity.claim("nonce") != Some(&self.nonce)
        {
            return Err(CodeFlowError::Rejected(
                "the provider's token belongs to another sign-in".to_owned(),
            ));
        }
        Ok(identity)
    }

    async fn redeem(
        &self,
        provider: &Provider,
        code: &str,
        client_id: &str,
        secret: Option<&str>,
    ) -> Result<String, CodeFlowError> {
        let discovery = provider.discovery().await?;
        let mut request = Request::post(&discovery.token_endpoint)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json");
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.redirect_uri),
            ("code_verifier", &self.verifier),
        ];
        let methods = &discovery.token_endpoint_auth_methods_supported;
        let has_basic =
            methods.is_empty() || methods.iter().any(|method| method == "client_secret_basic");
        match secret {
            Some(secret) if has_basic => {
                let credentials =
                    STANDARD.encode(format!("{}:{}", encoded(client_id), encoded(secret)));
                request = request.header(AUTHORIZATION, format!("Basic {credentials}"));
            }
            Some(secret) => form.extend([("client_id", client_id), ("client_secret", secret)]),
            None => form.push(("client_id", client_id)),
        }
        let request = request
            .body(encode_form(&form).into())
            .map_err(|error| provider.unusable(&error))?;
        let response = provider
            .http
            .send(request, fetch::LIMITS)
            .await
            .map_err(|error| provider.unusable(&error))?;
        match serde_json::from_slice(response.body()) {
            Ok(TokenResponse {
                error: Some(error), ..
            }) => Err(CodeFlowError::Rejected(format!(
                "the identity provider refused the sign-in: {error:.100}"
            ))),
            Ok(TokenResponse {
                id_token: Some(token),
                ..
            }) => Ok(token),
            _ => Err(provider.unusable(&format!(
                "its token endpoint answered {} without an ID token",
                response.status()
            ))),
        }
    }
}

impl Provider {
    async fn discovery(&self) -> Result<Arc<Discovery>, CodeFlowError> {
        let mut cache = self.discovery.lock().await;
        if let Some((fetched, result)) = &*cache
            && fetched.elapsed() < DISCOVERY_LIFETIME
        {
            return result.clone();
        }
        let result = self.discover().await.map(Arc::new);
        *cache = Some((Instant::now(), result.clone()));
        result
    }

    async fn discover(&self) -> Result<Discovery, CodeFlowError> {
        let issuer = &self.issuer;
        let document = fetch::document(&*self.http, issuer, &issuer.discovery(), None)
            .await
            .map_err(|error| self.unusable(&error))?;
        let discovery: Discovery =
            serde_json::from_slice(&document).map_err(|error| self.unusable(&error))?;
        let is_safe = |url: &str| url.parse().is_ok_and(|uri| issuer.may_have_keys_at(&uri));
        let named = issuer.accept(&discovery.issuer);
        named.map_err(|why| self.unusable(&why))?;
        for endpoint in [&discovery.authorization_endpoint, &discovery.token_endpoint] {
            if !is_safe(endpoint) {
                return Err(self.unusable(&format!("its endpoint {endpoint:?} {NEEDS_HTTPS}")));
            }
        }
        Ok(discovery)
    }

    fn unusable(&self, error: &dyn std::fmt::Display) -> CodeFlowError {
        tracing::warn!(issuer = %self.issuer, %error, "cannot sign in at an identity provider");
        CodeFlowError::Unreachable
    }
}

/// The provider and the client id.
fn client_at<'a>(
    service: &'a IdentityService,
    issuer: &str,
) -> Result<(&'a Provider, &'a str), CodeFlowError> {
    let provider = service
        .oidc_providers
        .providers
        .iter()
        .find(|provider| provider.issuer.is(issuer));
    provider
        .and_then(|it| Some((it, it.audiences.first()?.as_str())))
        .ok_or(CodeFlowError::UnknownIssuer)
}

pub(crate) fn encode_form(fields: &[(&str, &str)]) -> String {
    let pairs = fields
        .iter()
        .map(|(name, value)| format!("{name}={}", encoded(value)));
    pairs.collect::<Vec<_>>().join("&")
}

#[allow(clippy::unwrap_used, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_with_openid_replace_the_usual_ones() {
        let document = serde_json::json!({
            "issuer": "", "authorization_endpoint": "", "token_endpoint": "", "scopes_supported": ["openid", "email", "groups"],
        });
        let discovery: Discovery = serde_json::from_value(document).unwrap();
        for (given, asked) in [
            ("", "openid email groups"),
            ("s3 email", "openid email groups s3"),
            ("email openid", "openid email"),
        ] {
            let given = Vec::from_iter(given.split_whitespace().map(str::to_owned));
            assert_eq!(discovery.scopes(&given).join(" "), asked);
        }
    }
}
