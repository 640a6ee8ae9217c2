//! A client for the transit engine of Vault and OpenBao.
//!
//! It never calls `encrypt`, which would create a missing key. See <https://developer.hashicorp.com/vault/api-docs/secret/transit>.

use crate::config::VaultConfig;
use crate::error::KmsError;
use crate::metrics;
use crate::name::KeyName;
use crate::registry::{KeyVersion, VaultWrapped};
use crate::secret_key::SecretKey;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode};
use ringfort_http_client::Limits;
use ringfort_jobs::report;
use ringfort_wire::environment::Environment;
use ringfort_wire::task::boxed;
use ringfort_wire::timeline::Wait;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LIMITS: Limits = Limits {
    timeout: Duration::from_secs(3),
    body_bytes_max: 1 << 20,
};
/// Every envelope carries the ciphertext. That of an RSA-4096 key has about 700 characters.
const CIPHERTEXT_BYTES_MAX: usize = 800;
const MESSAGE_CHARS_MAX: usize = 200;
/// How often the token is checked for a replacement or a due renewal.
const TOKEN_TICK: Duration = Duration::from_secs(1);
const RENEW_AT_LEAST_EVERY: Duration = Duration::from_secs(3600);
/// The earliest that an operator hears of a token's end.
const TOKEN_ENDS_SOON: Duration = Duration::from_hours(7 * 24);
/// Under how many other names a transit key is looked for.
const RESTORED_NAMES: usize = 4;
const TOKEN: &str = "the Vault token";

pub(crate) struct Vault(pub(crate) VaultConfig);

pub(crate) enum VaultError {
    /// Status 400, with Vault's reason.
    Rejected(String),
    /// Status 403, with the path.
    Denied(String),
    Other(KmsError),
}

impl From<VaultError> for KmsError {
    fn from(error: VaultError) -> Self {
        match error {
            VaultError::Rejected(why) => {
                Self::Unavailable(format!("Vault rejects the request: {why}"))
            }
            VaultError::Denied(path) => Self::Unavailable(format!(
                "Vault refuses the token for {path}: replace it if it has expired, or extend its policy"
            )),
            VaultError::Other(error) => error,
        }
    }
}

/// How long the token lasts.
struct Lease {
    /// `None`: for ever.
    left: Option<Duration>,
    /// The time beyond which no renewal can extend it, if that is known.
    left_max: Option<Duration>,
    /// With less time than this, the token needs an operator.
    notice: Duration,
}

impl Vault {
    /// The usual name of a key's transit key.
    pub(crate) fn transit_key<'a>(&'a self, name: &'a KeyName) -> &'a KeyName {
        if name.is_master() {
            &self.0.master_key
        } else {
            name
        }
    }

    /// New material under the transit key's latest version; `None` if Vault has no such key.
    pub(crate) async fn generate(
        &self,
        transit_key: &KeyName,
    ) -> Result<Option<(SecretKey, VaultWrapped)>, KmsError> {
        let path = format!("datakey/plaintext/{transit_key}");
        let reply = match self.transit(&path, json!({ "bits": 256 })).await {
            Err(VaultError::Rejected(why)) if is_not_found(&why) => return Ok(None),
            reply => reply?,
        };
        let ciphertext = reply["data"]["ciphertext"].as_str();
        let ciphertext = ciphertext.filter(|it| it.len() <= CIPHERTEXT_BYTES_MAX);
        let wrapped = VaultWrapped {
            transit_key: transit_key.clone(),
            ciphertext: ciphertext.ok_or_else(malformed)?.to_owned(),
        };
        Ok(Some((plaintext(&reply)?, wrapped)))
    }

    /// A generation's material. If another key has taken the name of its transit key, an operator can restore that beside it.
    pub(crate) async fn decrypt(
        &self,
        key: &KeyVersion,
        wrapped: &VaultWrapped,
    ) -> Result<SecretKey, KmsError> {
        let transit_key = wrapped.transit_key.as_str();
        let why = match self.decrypt_with(transit_key, key, wrapped).await {
            Err(VaultError::Rejected(why)) => why,
            decrypted => return Ok(decrypted?),
        };
        let mut free = None;
        for number in 1..=RESTORED_NAMES {
            let name = restored_name(transit_key, number);
            match self.decrypt_with(&name, key, wrapped).await {
                Err(VaultError::Rejected(why)) if is_not_found(&why) => free = free.or(Some(name)),
                // A policy may list the transit keys by name.
                Err(VaultError::Rejected(_) | VaultError::Denied(_)) => {}
                decrypted => return Ok(decrypted?),
            }
        }
        Err(KmsError::KeyMissing(format!(
            "Vault cannot decrypt {key}: {why}. It needs version {} of the transit key {transit_key}: lower its \
             min_decryption_version, or restore its backup, never with force. If that name is taken, restore it as {}",
            key.vault_version().unwrap_or_default(),
            free.unwrap_or_else(|| restored_name(transit_key, 1)),
        )))
    }

    /// Whether the transit key that a generation names is still the one that has encrypted it.
    pub(crate) async fn is_in_place(
        &self,
        key: &KeyVersion,
        wrapped: &VaultWrapped,
    ) -> Result<bool, KmsError> {
        let transit_key = wrapped.transit_key.as_str();
        match self.decrypt_with(transit_key, key, wrapped).await {
            Ok(_) => Ok(true),
            Err(VaultError::Rejected(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn decrypt_with(
        &self,
        transit_key: &str,
        key: &KeyVersion,
        wrapped: &VaultWrapped,
    ) -> Result<SecretKey, VaultError> {
        let body = json!({ "ciphertext": wrapped.ciphertext });
        let reply = self
            .transit(&format!("decrypt/{transit_key}"), body)
            .await?;
        let material = plaintext(&reply).map_err(VaultError::Other)?;
        if material.fingerprint() != key.fingerprint {
            return Err(VaultError::Rejected("it returns another key".to_owned()));
        }
        Ok(material)
    }

    /// Creates a transit key. Vault leaves an existing one alone.
    pub(crate) async fn create(&self, transit_key: &str) -> Result<(), VaultError> {
        self.transit(&format!("keys/{transit_key}"), json!({}))
            .await?;
        Ok(())
    }

    /// Leaves a marker that outlasts the transit key, unless the token's policy forbids that.
    pub(crate) async fn mark_used(&self, transit_key: &KeyName) -> Result<(), KmsError> {
        match self.create(&marker_name(transit_key)).await {
            Ok(()) | Err(VaultError::Denied(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether some cluster has left that marker.
    pub(crate) async fn is_marked_used(&self, transit_key: &KeyName) -> Result<bool, KmsError> {
        let path = format!("datakey/plaintext/{}", marker_name(transit_key));
        match self.transit(&path, json!({ "bits": 256 })).await {
            Ok(_) => Ok(true),
            Err(VaultError::Rejected(why)) if is_not_found(&why) => Ok(false),
            // Such a policy allows no other name than the usual one anyway.
            Err(VaultError::Denied(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether Vault answers, and knows the token.
    pub(crate) async fn accepts_token(&self) -> bool {
        self.call("auth/token/lookup-self", None).await.is_ok()
    }

    pub(crate) async fn rotate(&self, transit_key: &KeyName) -> Result<(), KmsError> {
        self.transit(&format!("keys/{transit_key}/rotate"), json!({}))
            .await?;
        Ok(())
    }

    /// Renews the token after a third of its lease, and a replaced token at once. The job fails while the token needs an
    /// operator. Never returns.
    pub(crate) async fn keep_token_alive(&self, environment: &Environment) {
        let (mut known, mut due, mut last_trouble) = (None, Instant::now(), None);
        let mut expires = None;
        loop {
            // The renewal reports an unreadable token.
            let token = self.0.token.read(TOKEN).await.ok();
            if token != known || due <= Instant::now() {
                known = token;
                let trouble = match self.renew(environment.now_ms() / 1000).await {
                    Ok(lease) => {
                        let pause = lease.left.map_or(Duration::MAX, |left| left / 3);
                        due = Instant::now() + pause.min(RENEW_AT_LEAST_EVERY);
                        expires = lease.left.and_then(|it| Instant::now().checked_add(it));
                        lease.trouble()
                    }
                    Err(error) => {
                        due = Instant::now();
                        Some(format!("the Vault token cannot be renewed: {error}"))
                    }
                };
                if let Some(why) = &trouble {
                    if trouble != last_trouble {
                        tracing::warn!("{why}");
                    }
                    report::error(why);
                }
                last_trouble = trouble;
                report::pass_finished();
            }
            metrics::token_expires_in(expires.map(|at| at.duration_since(Instant::now())));
            sleep(TOKEN_TICK).await;
        }
    }

    async fn renew(&self, now_s: u64) -> Result<Lease, KmsError> {
        let about = self.call("auth/token/lookup-self", None).await?;
        if about["data"]["renewable"].as_bool() != Some(true) {
            // The TTL is 0 for a token that never expires, but also in the last second of any other.
            let expires = about["data"]["expire_time"].is_string();
            let ttl_s = about["data"]["ttl"]
                .as_u64()
                .filter(|it| *it > 0 || expires);
            let left = ttl_s.map(Duration::from_secs);
            return Ok(Lease {
                left,
                left_max: left,
                notice: notice(&about["data"], now_s, ttl_s),
            });
        }
        let reply = self.call("auth/token/renew-self", Some(json!({}))).await?;
        let lease_s = reply["auth"]["lease_duration"]
            .as_u64()
            .ok_or_else(malformed)?;
        let number = |name: &str| about["data"][name].as_u64().filter(|it| *it > 0);
        // A maximum age that Vault's own settings impose shows only once it shortens a lease.
        let left_max_s = if Some(lease_s) < number("creation_ttl") {
            Some(lease_s)
        } else {
            let life = number("creation_time").zip(number("explicit_max_ttl"));
            life.map(|(born_s, age_s)| {
                born_s
                    .saturating_add(age_s)
                    .saturating_sub(now_s)
                    .max(lease_s)
            })
        };
        Ok(Lease {
            left: Some(Duration::from_secs(lease_s)),
            left_max: left_max_s.map(Duration::from_secs),
            notice: notice(&about["data"], now_s, left_max_s),
        })
    }

    #[boxed]
    async fn transit(&self, path: &str, body: Value) -> Result<Value, VaultError> {
        self.call(&format!("{}/{path}", self.0.mount), Some(body))
            .await
    }

    /// A POST if there is a body, otherwise a GET.
    async fn call(&self, path: &str, body: Option<Value>) -> Result<Value, VaultError> {
        let unavailable = |why| VaultError::Other(KmsError::Unavailable(why));
        let token = self.0.token.read(TOKEN).await.map_err(VaultError::Other)?;
        let request = self
            .request(path, &token, body)
            .map_err(|error| unavailable(format!("{TOKEN} or address is invalid: {error}")))?;
        let response = Wait::KeyStore.on(self.0.http.send(request, LIMITS)).await;
        let response =
            response.map_err(|error| unavailable(format!("Vault does not answer: {error}")))?;
        // Some answers are empty, and a proxy's are not JSON. Callers check the fields that they need.
        let reply: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        match response.status() {
            status if status.is_success() => Ok(reply),
            // Only Vault's own refusal says anything about a key.
            StatusCode::BAD_REQUEST if reply["errors"][0].is_string() => {
                Err(VaultError::Rejected(reason(&reply)))
            }
            StatusCode::BAD_REQUEST => Err(VaultError::Other(malformed())),
            status if status.is_redirection() => Err(unavailable(
                "Vault redirects the request: set --vault-address to its active node".to_owned(),
            )),
            StatusCode::FORBIDDEN => Err(VaultError::Denied(path.to_owned())),
            StatusCode::NOT_FOUND => Err(unavailable(format!(
                "Vault has no path {path}: enable the transit engine, or correct --vault-mount"
            ))),
            status => Err(unavailable(format!(
                "Vault answers {status}: {}",
                reason(&reply)
            ))),
        }
    }

    fn request(
        &self,
        path: &str,
        token: &str,
        body: Option<Value>,
    ) -> http::Result<Request<Bytes>> {
        let mut token = HeaderValue::from_bytes(token.as_bytes())?;
        token.set_sensitive(true);
        let mut request = Request::builder()
            .method(if body.is_some() {
                Method::POST
            } else {
                Method::GET
            })
            .uri(format!("{}/v1/{path}", self.0.address))
            .header("content-type", "application/json")
            .header("x-vault-request", "true")
            .header("x-vault-token", token);
        if let Some(namespace) = &self.0.namespace {
            request = request.header("x-vault-namespace", namespace.as_bytes());
        }
        request.body(body.map_or_else(Bytes::new, |body| body.to_string().into()))
    }
}

impl Lease {
    fn trouble(&self) -> Option<String> {
        let left = self.left_max.filter(|it| *it < self.notice)?;
        let (count, unit) = match left.as_secs() {
            left_s @ ..7_200 => (left_s.div_ceil(60), "min"),
            left_s => (left_s.div_ceil(3_600), "h"),
        };
        Some(format!(
            "the Vault token expires within {count} {unit}, and cannot be renewed beyond that"
        ))
    }
}

/// How long before its end a token should have been replaced: a tenth of its life.
///
/// Vault Agent gets its tokens by a login, and replaces them when a tenth of the last lease is left, however long they have lived.
fn notice(token: &Value, now_s: u64, left_max_s: Option<u64>) -> Duration {
    let lease_s = token["creation_ttl"].as_u64().unwrap_or_default();
    let path = token["path"].as_str();
    let notice_s = if path.is_some_and(|it| !it.starts_with("auth/token/")) {
        lease_s / 20
    } else {
        let age_s = now_s.saturating_sub(token["creation_time"].as_u64().unwrap_or(now_s));
        let life_s = age_s.saturating_add(left_max_s.unwrap_or_default());
        life_s.max(lease_s) / 10
    };
    Duration::from_secs(notice_s).min(TOKEN_ENDS_SOON)
}

/// This name and that of a marker are no [`KeyName`]s, so no client can ask for them.
pub(crate) fn restored_name(transit_key: &str, number: usize) -> String {
    format!("_restored-{number}.{transit_key}")
}

fn marker_name(transit_key: &KeyName) -> String {
    format!("_used.{transit_key}")
}

fn is_not_found(why: &str) -> bool {
    why.contains("not found")
}

fn plaintext(reply: &Value) -> Result<SecretKey, KmsError> {
    let text = reply["data"]["plaintext"].as_str();
    text.and_then(SecretKey::parse).ok_or_else(malformed)
}

fn reason(reply: &Value) -> String {
    let text = reply["errors"][0].as_str().unwrap_or("no reason given");
    let printable = text.chars().filter(|c| !c.is_control());
    printable.take(MESSAGE_CHARS_MAX).collect()
}

fn malformed() -> KmsError {
    KmsError::Unavailable("Vault's answer is malformed: check --vault-address".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_needs_an_operator_only_after_the_time_to_replace_it() {
        const HOUR: u64 = 3_600;
        const DAY: u64 = 24 * HOUR;
        let (by_hand, by_agent) = ("auth/token/create", "auth/approle/login");
        for (path, life_s, left_s, is_trouble) in [
            (by_hand, HOUR, HOUR, false),
            (by_hand, HOUR, 360, false),
            (by_hand, HOUR, 359, true),
            (by_hand, DAY, 3 * HOUR, false),
            (by_hand, DAY, 2 * HOUR, true),
            (by_hand, 365 * DAY, 8 * DAY, false),
            (by_hand, 365 * DAY, 6 * DAY, true),
            (by_agent, DAY, 350, false),
            (by_agent, DAY, 100, true),
        ] {
            let token = json!({ "path": path, "creation_time": DAY, "creation_ttl": HOUR });
            let lease = Lease {
                left: None,
                left_max: Some(Duration::from_secs(left_s)),
                notice: notice(&token, DAY + life_s - left_s, Some(left_s)),
            };
            let found = lease.trouble().is_some();
            assert_eq!(found, is_trouble, "{path}: {left_s} of {life_s}");
        }
    }
}
