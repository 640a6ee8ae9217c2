//! A client for the transit engine of Vault and OpenBao.
//!
//! It never calls `encrypt`, which would create a missing key. See <https://developer.hashicorp.com/vault/api-docs/secret/transit>.

use crate::config::VaultConfig;
use crate::error::KmsError;
use crate::name::KeyName;
use crate::registry::{KeyVersion, VaultWrapped};
use crate::secret_key::SecretKey;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode};
use ringfort_http_client::Limits;
use ringfort_jobs::report;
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
const TOKEN: &str = "the Vault token";

pub(crate) struct Vault(pub(crate) VaultConfig);

enum VaultError {
    /// Status 400, with Vault's reason.
    Rejected(String),
    Other(KmsError),
}

impl From<VaultError> for KmsError {
    fn from(error: VaultError) -> Self {
        match error {
            VaultError::Rejected(why) => {
                Self::Unavailable(format!("Vault rejects the request: {why}"))
            }
            VaultError::Other(error) => error,
        }
    }
}

impl Vault {
    /// The transit key for new generations of a key.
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
            Err(VaultError::Rejected(why)) if why.contains("not found") => return Ok(None),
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

    pub(crate) async fn decrypt(
        &self,
        key: &KeyVersion,
        wrapped: &VaultWrapped,
    ) -> Result<SecretKey, KmsError> {
        let transit_key = &wrapped.transit_key;
        let body = json!({ "ciphertext": wrapped.ciphertext });
        let why = match self.transit(&format!("decrypt/{transit_key}"), body).await {
            Err(VaultError::Rejected(why)) => why,
            reply => {
                let material = plaintext(&reply?)?;
                if material.fingerprint() == key.fingerprint {
                    return Ok(material);
                }
                "it returns another key".to_owned()
            }
        };
        Err(KmsError::KeyMissing(format!(
            "Vault cannot decrypt {key}: {why}. Restore version {} of the transit key {transit_key}",
            key.vault_version().unwrap_or_default()
        )))
    }

    /// Creates a transit key. Vault leaves an existing one alone.
    pub(crate) async fn create(&self, transit_key: &KeyName) -> Result<(), KmsError> {
        self.transit(&format!("keys/{transit_key}"), json!({}))
            .await?;
        Ok(())
    }

    pub(crate) async fn rotate(&self, transit_key: &KeyName) -> Result<(), KmsError> {
        self.transit(&format!("keys/{transit_key}/rotate"), json!({}))
            .await?;
        Ok(())
    }

    /// Renews the token after a third of its lease, and a replaced token at once. Never returns.
    pub(crate) async fn keep_token_alive(&self) {
        let (mut known, mut due, mut last_error) = (None, Instant::now(), None);
        loop {
            // The renewal reports an unreadable token.
            let token = self.0.token.read(TOKEN).await.ok();
            if token != known || due <= Instant::now() {
                known = token;
                let renewed = self.renew().await;
                due = Instant::now() + renewed.clone().unwrap_or_default();
                if let Err(error) = &renewed
                    && last_error.as_ref() != Some(error)
                {
                    tracing::warn!(%error, "cannot renew the Vault token; trying again");
                }
                last_error = renewed.err();
                if let Some(error) = &last_error {
                    report::error(error);
                }
                report::pass_finished();
            }
            sleep(TOKEN_TICK).await;
        }
    }

    /// Returns the time until the next renewal.
    async fn renew(&self) -> Result<Duration, KmsError> {
        let about = self.call("auth/token/lookup-self", None).await?;
        if about["data"]["renewable"].as_bool() != Some(true) {
            if let Some(ttl_s @ 1..) = about["data"]["ttl"].as_u64() {
                tracing::warn!(
                    ttl_s,
                    "the Vault token is not renewable: replace it in time"
                );
            }
            return Ok(RENEW_AT_LEAST_EVERY);
        }
        let reply = self.call("auth/token/renew-self", Some(json!({}))).await?;
        let lease_s = reply["auth"]["lease_duration"]
            .as_u64()
            .ok_or_else(malformed)?;
        if Some(lease_s) < about["data"]["creation_ttl"].as_u64() {
            tracing::warn!(lease_s, "the Vault token nears its maximum age: replace it");
        }
        Ok(RENEW_AT_LEAST_EVERY.min(Duration::from_secs(lease_s / 3)))
    }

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
        let response = self.0.http.send(request, LIMITS).await;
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
            StatusCode::FORBIDDEN => Err(unavailable(format!(
                "Vault refuses the token for {path}: replace it if it has expired, or extend its policy"
            ))),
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
        let mut token = HeaderValue::from_str(token)?;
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
            request = request.header("x-vault-namespace", namespace);
        }
        request.body(body.map_or_else(Bytes::new, |body| body.to_string().into()))
    }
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
