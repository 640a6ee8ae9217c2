//! OpenID Connect providers: who has the token that one of them signed
//! (<https://openid.net/specs/openid-connect-core-1_0.html#IDTokenValidation>).
//!
//! Only providers that the operator has configured are ever asked, and a token says no more than which of them to take. Their keys
//! are kept (`keys`) and fetched within bounds (`fetch`); what a token says is judged in `jwt`.

mod code_flow;
mod fetch;
mod issuer;
mod jwt;
mod keys;
mod kubernetes;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod testing;

pub(crate) use code_flow::encode_form;
pub use code_flow::{CodeFlow, CodeFlowError};
pub use issuer::Issuer;
pub(crate) use jwt::{DISTRIBUTED_CLAIMS, WRONG_AUDIENCE};
use jwt::{ProviderKey, UnverifiedClaims};
use keys::{KeyLookup, KeySetCache};
pub use kubernetes::Kubernetes;
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, PooledClient};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How many requests may wait for a provider. A small share of the gateway's requests: they are still unauthenticated.
const WAITING_MAX: usize = 64;

/// A user whom a provider vouches for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebIdentity {
    /// The URL of the token's issuer, without the scheme.
    pub provider: String,
    /// The name of the configured provider whose key has signed it. Only that of a located provider can differ from `provider`.
    pub verified_by: String,
    /// The client to which the token was issued, if it says so. The console and STS act for a person only if that is their own.
    pub client: Option<String>,
    /// The claims that policies know as `jwt:NAME`.
    pub policy_claims: Vec<(String, Vec<String>)>,
    /// Those of the token's audiences that the gateway accepts.
    pub audiences: Vec<String>,
    /// The other claims by name; a list has an entry for each value.
    pub claims: Vec<(String, String)>,
    /// The claims that are empty lists, which `claims` cannot tell from omitted ones.
    pub empty_claims: Vec<String>,
}

impl WebIdentity {
    /// All values of a claim; `None` if the token omits it.
    pub(crate) fn values(&self, name: &str) -> Option<Vec<String>> {
        let named = self.claims.iter().filter(|(known, _)| known == name);
        let values = Vec::from_iter(named.map(|(_, value)| value.clone()));
        (!values.is_empty() || self.empty_claims.iter().any(|it| it == name)).then_some(values)
    }

    /// The first value of a claim.
    pub(crate) fn claim(&self, name: &str) -> Option<&str> {
        let found = self.claims.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// Why a token is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("Token expired")]
    Expired,
    #[error(
        "Couldn't retrieve the verification keys of the identity provider; see the gateway's log"
    )]
    Unreachable,
    #[error("{0}")]
    Invalid(&'static str),
}

/// The configured providers.
pub struct Providers {
    /// Those at which people can sign in.
    providers: Vec<Provider>,
    /// The Kubernetes cluster, whose tokens only workloads have.
    cluster: Option<Provider>,
}

struct Provider {
    issuer: Issuer,
    /// The issuer that its tokens must name, as the discovery document that led to its keys has it.
    named_issuer: Mutex<Issuer>,
    /// Its tokens must name one of these.
    audiences: Vec<String>,
    /// Where its keys come from instead of the issuer's URL.
    kubernetes: Option<Kubernetes>,
    http: Arc<dyn HttpClient>,
    keys: Mutex<KeySetCache>,
    /// Held while the provider is queried: other callers wait for the result.
    asking: tokio::sync::Mutex<()>,
    waiting: Semaphore,
    discovery: code_flow::DiscoveryCache,
}

impl Providers {
    pub fn new(issuers: &[Issuer], audiences: &[String]) -> Self {
        Self {
            providers: issuers
                .iter()
                .map(|it| Provider::new(it, audiences))
                .collect(),
            cluster: None,
        }
    }

    /// Also accepts the tokens of this cluster's service accounts.
    #[must_use]
    pub fn with_kubernetes(mut self, kubernetes: Option<Kubernetes>) -> Self {
        self.cluster = kubernetes.map(|it| {
            let mut provider = Provider::new(&it.issuer, std::slice::from_ref(&it.audience));
            provider.kubernetes = Some(it);
            provider
        });
        self
    }

    /// The issuers at which people can sign in, in their order.
    pub fn issuers(&self) -> impl ExactSizeIterator<Item = &Issuer> {
        self.providers.iter().map(|provider| &provider.issuer)
    }

    /// Every issuer whose tokens count, with its audiences.
    pub(crate) fn trusted(&self) -> impl Iterator<Item = (&Issuer, &[String])> {
        self.all().map(|it| (&it.issuer, &it.audiences[..]))
    }

    fn all(&self) -> impl Iterator<Item = &Provider> {
        self.providers.iter().chain(&self.cluster)
    }

    /// Verifies a token and returns its identity.
    ///
    /// # Errors
    /// See [`TokenError`].
    pub(crate) async fn identify(
        &self,
        token: &str,
        now_ms: u64,
    ) -> Result<WebIdentity, TokenError> {
        // Clients send a token file as it is.
        let token = token.trim_start_matches('\u{feff}').trim();
        let hint = UnverifiedClaims::read(token)?;
        let provider = self.all().find(|provider| provider.issuer.is(&hint.issuer));
        let provider = provider.or_else(|| self.all().find(|it| it.issuer.is_located()));
        let provider = provider.ok_or(TokenError::Invalid(
            "No OpenIDConnect provider is configured for the issuer of the token",
        ))?;
        let key = provider.key(hint.key_id.as_deref()).await?;
        let key = key.ok_or(TokenError::Invalid(
            "The identity provider has no key with the token's kid",
        ))?;
        let claims = jwt::verify(token, &key)?;
        let issuer = provider.named_issuer.lock().clone();
        jwt::judge(&claims, &issuer, &provider.audiences, now_ms / 1_000)?;
        let is_empty = |value: &serde_json::Value| value.as_array().is_some_and(Vec::is_empty);
        let empty = claims.iter().filter(|(_, value)| is_empty(value));
        let empty_claims = empty.map(|(name, _)| name.clone()).collect();
        let (named, texts): (Vec<_>, Vec<_>) = jwt::texts(&claims)
            .into_iter()
            .partition(|(name, _)| name == "aud");
        let mut audiences = provider.audiences.clone();
        audiences.retain(|audience| named.iter().any(|(_, value)| value == audience));
        Ok(WebIdentity {
            provider: issuer.name().to_owned(),
            verified_by: provider.issuer.name().to_owned(),
            client: jwt::client(&claims).map(str::to_owned),
            policy_claims: jwt::policy_claims(&claims),
            audiences,
            claims: texts,
            empty_claims,
        })
    }
}

impl Provider {
    fn new(issuer: &Issuer, audiences: &[String]) -> Self {
        Self {
            issuer: issuer.clone(),
            named_issuer: Mutex::new(issuer.clone()),
            audiences: audiences.to_vec(),
            kubernetes: None,
            http: Arc::new(PooledClient::default()),
            keys: Mutex::default(),
            asking: tokio::sync::Mutex::default(),
            waiting: Semaphore::new(WAITING_MAX),
            discovery: code_flow::DiscoveryCache::default(),
        }
    }

    /// Returns the provider's signing key with this id, or `None` if the provider has no such key.
    async fn key(&self, id: Option<&str>) -> Result<Option<ProviderKey>, TokenError> {
        let came = Instant::now();
        let found = self.keys.lock().find(id, came);
        let (_waiting, _asking) = match found {
            KeyLookup::Fresh(key) => return Ok(Some(key)),
            // Use the stale key while another request refreshes it.
            KeyLookup::Old(key) => match self.asking.try_lock() {
                Ok(asking) => (None, asking),
                Err(_) => return Ok(Some(key)),
            },
            KeyLookup::Nothing => {
                let waiting = self.waiting.try_acquire();
                let waiting = waiting.map_err(|_| TokenError::Unreachable)?;
                (Some(waiting), self.asking.lock().await)
            }
        };

        // The request that held the lock before us may have fetched the key.
        let known = match self.keys.lock().find(id, Instant::now()) {
            KeyLookup::Fresh(key) => return Ok(Some(key)),
            KeyLookup::Old(key) => Some(key),
            KeyLookup::Nothing => None,
        };

        // A fetch serves all requests that arrived before it began. They do not fetch again, even if it failed.
        let (is_answered, began) = (self.keys.lock().is_answered_since(came), Instant::now());
        if is_answered || !self.keys.lock().may_ask(began) {
            return self.without_asking(known);
        }

        let answer = match &self.kubernetes {
            Some(cluster) => cluster.keys().await,
            None => self.fetch_keys().await,
        };
        self.keys.lock().note_answer(began);
        match answer {
            Ok(found) => {
                let mut keys = self.keys.lock();
                keys.learn(found, Instant::now());
                Ok(keys.find(id, Instant::now()).key())
            }
            Err(error) => {
                tracing::warn!(issuer = %self.issuer, %error, "cannot fetch the keys of an identity provider");
                self.without_asking(known)
            }
        }
    }

    async fn fetch_keys(&self) -> Result<Vec<ProviderKey>, fetch::Failed> {
        let (named, keys) = fetch::keys(self.http.as_ref(), &self.issuer).await?;
        *self.named_issuer.lock() = named;
        Ok(keys)
    }

    fn without_asking(
        &self,
        known: Option<ProviderKey>,
    ) -> Result<Option<ProviderKey>, TokenError> {
        match known.is_some() || self.keys.lock().are_known() {
            true => Ok(known),
            false => Err(TokenError::Unreachable),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use tokio::net::TcpListener;

    async fn provider() -> (TcpListener, Provider) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let provider = Provider::new(&url.parse().unwrap(), &[]);
        (listener, provider)
    }

    /// Ends each connection without a word, and counts them until the logins are over.
    async fn hang_up_on<T>(listener: &TcpListener, logins: impl Future<Output = T>) -> (usize, T) {
        let mut asked = 0;
        let mut logins = std::pin::pin!(logins);
        loop {
            tokio::select! {
                biased;
                answers = &mut logins => return (asked, answers),
                accepted = listener.accept() => {
                    drop(accepted);
                    asked += 1;
                }
            }
        }
    }

    #[tokio::test]
    async fn keys_that_the_provider_withdraws_stop_working() {
        use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
        let (listener, provider) = provider().await;
        provider
            .keys
            .lock()
            .learn(vec![ProviderKey::for_test("a")], Instant::now());
        let url = provider.issuer.to_string();
        let document = serde_json::json!({"issuer": url, "jwks_uri": url, "keys": []});
        let serve = async {
            for _ in 0..2 {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                while !lines.next_line().await.unwrap().unwrap().is_empty() {}
                let answer = format!("HTTP/1.0 200 OK\r\n\r\n{document}");
                lines.get_mut().write_all(answer.as_bytes()).await.unwrap();
            }
        };
        let (unknown, ()) = tokio::join!(provider.key(Some("b")), serve);
        assert!(matches!(unknown, Ok(None)));
        assert!(
            provider
                .keys
                .lock()
                .find(Some("a"), Instant::now())
                .key()
                .is_none()
        );
    }

    #[tokio::test]
    async fn one_question_answers_all_who_wait() {
        let (listener, provider) = provider().await;
        let ids: Vec<String> = (0..WAITING_MAX + 10).map(|n| n.to_string()).collect();
        let logins = join_all(ids.iter().map(|id| provider.key(Some(id))));
        let (asked, answers) = hang_up_on(&listener, logins).await;
        // The second one is for those who came while the first was asked.
        assert_eq!(asked, 2);
        assert!(answers.iter().all(Result::is_err));
    }

    #[tokio::test]
    async fn few_wait_for_a_provider_and_the_rest_are_told_at_once() {
        let (_listener, provider) = provider().await;
        let _asking = provider.asking.lock().await;
        let mut waiting: Vec<_> = (0..WAITING_MAX)
            .map(|_| Box::pin(provider.key(Some("made-up"))))
            .collect();
        for login in &mut waiting {
            assert!(login.now_or_never().is_none());
        }
        let refused = provider.key(Some("made-up")).now_or_never();
        assert!(matches!(refused, Some(Err(TokenError::Unreachable))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_known_key_does_not_wait_for_what_others_ask() {
        let (_listener, provider) = provider().await;
        let learned = vec![ProviderKey::for_test("a")];
        provider.keys.lock().learn(learned, Instant::now());
        tokio::time::advance(keys::FRESH_FOR).await;
        let _asking = provider.asking.lock().await;
        let known = provider.key(Some("a")).now_or_never();
        assert!(matches!(known, Some(Ok(Some(_)))));
    }
}
