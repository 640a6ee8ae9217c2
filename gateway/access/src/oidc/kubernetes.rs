//! The Kubernetes cluster in which this process runs, as a provider of its service accounts' tokens.
//!
//! Many API servers refuse anonymous requests, so the keys are fetched with the pod's own token. That token goes only to the API
//! server: the `jwks_uri` of the discovery document is never used.

use super::Issuer;
use super::fetch::{self, Failed};
use super::jwt::{ProviderKey, UnverifiedClaims};
use ringfort_http_client::HttpClient;
use ringfort_kms::SecretText;
use std::sync::Arc;

/// How to reach the API server, and which of its tokens count.
#[derive(Clone, derive_more::Debug)]
#[debug("Kubernetes({issuer})")]
pub struct Kubernetes {
    /// The issuer that the cluster's tokens name. It need not be reachable.
    pub issuer: Issuer,
    /// The audience that they must name. It counts for no other issuer.
    pub audience: String,
    /// The API server's URL, without a trailing slash.
    pub api_server: String,
    /// The pod's own token, which Kubernetes replaces regularly.
    pub token: SecretText,
    /// Trusts the cluster's authority.
    pub http: Arc<dyn HttpClient>,
}

impl Kubernetes {
    /// The issuer that the pod's own token names.
    ///
    /// # Errors
    /// Why it names none.
    pub fn issuer_of(token: &str) -> Result<Issuer, String> {
        let claims = UnverifiedClaims::read(token).map_err(|error| error.to_string())?;
        claims.issuer.parse()
    }

    /// The keys that the cluster signs with now.
    pub(super) async fn keys(&self) -> Result<Vec<ProviderKey>, Failed> {
        let token = self.token.read("the pod's token").await?;
        let [about, keys] = ["/.well-known/openid-configuration", "/openid/v1/jwks"]
            .map(|path| format!("{}{path}", self.api_server));
        let about = fetch::document(&*self.http, &self.issuer, &about, Some(&token)).await?;
        fetch::read_discovery(&self.issuer, &about)?;
        let keys = fetch::document(&*self.http, &self.issuer, &keys, Some(&token)).await?;
        fetch::keys_in(&self.issuer, &keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oidc::{Providers, TokenError};
    use bytes::Bytes;
    use http::header::AUTHORIZATION;
    use http::{Request, Response};
    use parking_lot::Mutex;
    use ringfort_http_client::{Limits, ResponseFuture};
    use serde_json::json;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const CLUSTER: &str = "https://cluster.invalid";

    /// Records the URL and the credentials of each request.
    #[derive(Default)]
    struct ApiServer(Mutex<Vec<String>>);

    impl HttpClient for ApiServer {
        fn send(&self, request: Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
            let credentials = request.headers()[AUTHORIZATION].to_str().unwrap();
            self.0
                .lock()
                .push(format!("{} {credentials}", request.uri()));
            let document = json!({"issuer": CLUSTER, "jwks_uri": "https://elsewhere.invalid/keys", "keys": []});
            Box::pin(async move { Ok(Response::new(document.to_string().into())) })
        }
    }

    fn cluster(http: Arc<ApiServer>) -> Kubernetes {
        let reads = AtomicUsize::new(0);
        Kubernetes {
            issuer: CLUSTER.parse().unwrap(),
            audience: "pods".to_owned(),
            api_server: "https://api.invalid".to_owned(),
            token: SecretText::new(move || Ok(reads.fetch_add(1, Ordering::Relaxed).to_string())),
            http,
        }
    }

    #[tokio::test]
    async fn the_current_token_goes_only_to_the_api_server() {
        let server = Arc::new(ApiServer::default());
        let cluster = cluster(Arc::clone(&server));
        for token in 0..2 {
            cluster.keys().await.unwrap();
            let expected = [".well-known/openid-configuration", "openid/v1/jwks"];
            let expected =
                expected.map(|path| format!("https://api.invalid/{path} Bearer {token}"));
            assert_eq!(std::mem::take(&mut *server.0.lock()), expected);
        }
    }

    #[tokio::test]
    async fn an_audience_counts_only_for_its_own_issuer() {
        let company = "https://company.invalid";
        let providers = Providers::new(&[company.parse().unwrap()], &["people".to_owned()]);
        let providers = providers.with_kubernetes(Some(cluster(Arc::default())));
        assert_eq!(
            providers.issuers().len(),
            1,
            "nobody signs in to the console with a pod's token"
        );
        for (issuer, audience, is_accepted) in [
            (CLUSTER, "pods", true),
            (CLUSTER, "people", false),
            (company, "people", true),
            (company, "pods", false),
        ] {
            let claims = json!({"iss": issuer, "aud": audience, "sub": "a", "exp": 2});
            let token = providers.sign_for_test(&json!({"alg": "ES256"}), &claims);
            let expected =
                (!is_accepted).then_some(TokenError::Invalid("Incorrect token audience"));
            assert_eq!(
                providers.identify(&token, 1_000).await.err(),
                expected,
                "{issuer} {audience}"
            );
        }
    }
}
