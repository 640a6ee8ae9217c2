//! Webhooks: one POST per message, signed as in <https://www.standardwebhooks.com>. Any 2xx status acknowledges it.

use crate::{ACKNOWLEDGE_TIMEOUT, Message, Outcome, Publisher, SendError};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request, Uri};
use ringfort_http_client::{BodyStream, HttpClient, read_body};
use sha2::Sha256;
use std::sync::Arc;
use std::time::Duration;

const SECRET_PREFIX: &str = "whsec_";
const SECRET_BYTES_MIN: usize = 16;
/// A response's body is only read so that its connection can be used again.
const DRAIN_BYTES_MAX: usize = 64 << 10;
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// An HTTP endpoint.
pub struct WebhookConfig {
    /// Its URL, which may contain a secret.
    pub url: Uri,
    /// The key of the signatures.
    pub signing_key: SigningKey,
    /// The `Authorization` header.
    pub authorization: Option<HeaderValue>,
}

/// The secret that a webhook's sender and receiver share.
pub struct SigningKey(Vec<u8>);

impl SigningKey {
    /// Reads `whsec_` and a key in Base64, or any other text, which is the key itself.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(secret: &str) -> Result<Self, &'static str> {
        let key = match secret.strip_prefix(SECRET_PREFIX) {
            Some(encoded) => BASE64_STANDARD
                .decode(encoded)
                .map_err(|_| "a signing secret that starts with whsec_ must continue in Base64")?,
            None => secret.into(),
        };
        if key.len() < SECRET_BYTES_MIN {
            return Err("the signing secret must have at least 16 bytes");
        }
        Ok(Self(key))
    }

    /// The text that [`SigningKey::parse`] reads as this key.
    pub fn to_secret(key: &[u8]) -> String {
        format!("{SECRET_PREFIX}{}", BASE64_STANDARD.encode(key))
    }

    pub(crate) fn sign(&self, message: &Message, timestamp_s: u64) -> String {
        let mac = Hmac::<Sha256>::new_from_slice(&self.0)
            .expect("HMAC takes keys of any length")
            .chain_update(format!("{}.{timestamp_s}.", message.id))
            .chain_update(&message.body);
        format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()))
    }
}

pub(crate) struct Webhook {
    pub(crate) config: WebhookConfig,
    pub(crate) http: Arc<dyn HttpClient>,
}

impl Publisher for Webhook {
    fn publish<'a>(&'a self, messages: &'a [Message], now_ms: u64) -> BoxFuture<'a, Vec<Outcome>> {
        let posts = join_all(messages.iter().map(|it| self.post(it, now_ms / 1000)));
        Box::pin(posts)
    }

    /// Any status will do: most receivers know only POST.
    fn reach(&self) -> BoxFuture<'_, Outcome> {
        Box::pin(async {
            let request = Request::head(&self.config.url).body(Bytes::new());
            let request = request.map_err(SendError::new)?;
            let response = self.http.open(request, ACKNOWLEDGE_TIMEOUT).await;
            response.map(drop).map_err(SendError::new)
        })
    }
}

impl Webhook {
    async fn post(&self, message: &Message, timestamp_s: u64) -> Result<(), SendError> {
        let signature = self.config.signing_key.sign(message, timestamp_s);
        let mut request = Request::post(&self.config.url)
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", &message.id)
            .header("webhook-timestamp", timestamp_s)
            .header("webhook-signature", signature);
        if let Some(authorization) = &self.config.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(message.body.clone()).map_err(SendError::new)?;
        let response = self.http.open(request, ACKNOWLEDGE_TIMEOUT).await;
        let (head, body) = response.map_err(SendError::new)?.into_parts();
        drain(body).await;
        match head.status {
            status if status.is_success() => Ok(()),
            status if status.is_redirection() => Err(SendError::new(format!(
                "the webhook answered {status}, and redirects are not followed"
            ))),
            status => Err(SendError::new(format!("the webhook answered {status}"))),
        }
    }
}

/// The status has decided already, so a body that is long, slow or broken only costs the connection.
async fn drain(body: BodyStream) {
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, read_body(body, DRAIN_BYTES_MAX)).await;
}
