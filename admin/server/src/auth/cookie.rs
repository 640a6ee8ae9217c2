//! Cookies that only the cluster can read or write.
//!
//! ```text
//! value = url-safe base64 of:  key (1) | salt (16) | AES-256-GCM of the postcard payload, bound to the cookie's name
//! ```

use crate::AdminState;
use crate::caller::Client;
use crate::error::ApiError;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use axum::http::HeaderName;
use axum::http::header::{COOKIE, ORIGIN, SET_COOKIE};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

const SALT_BYTES: usize = 16;
/// Browsers drop a larger cookie silently (RFC 6265, 6.1).
const VALUE_BYTES_MAX: usize = 3_900;

/// A `Set-Cookie` header.
pub(crate) type SetCookie = [(HeaderName, String); 1];

/// The secret that seals a cookie.
#[derive(Clone, Copy)]
pub(super) enum SealingKey {
    /// The cluster's key for sessions.
    Cluster = 1,
    /// The admin token's hash, which needs no quorum. Only for holders of the token: anybody else could test guesses against it.
    AdminToken = 2,
}

/// A cookie, by its purpose.
#[derive(Clone, Copy)]
pub(super) struct Cookie(pub(super) &'static str);

impl Cookie {
    pub(super) async fn seal(
        self,
        state: &AdminState,
        client: &Client,
        key: SealingKey,
        payload: &(impl Serialize + Sync),
    ) -> Result<SetCookie, ApiError> {
        let salt: [u8; SALT_BYTES] = state.coordinator.environment().random_id();
        let (cipher, nonce) = cipher(state, key, &salt).await?;
        let mut sealed =
            postcard::to_vec(payload).expect("serialising plain data to a vector does not fail");
        cipher
            .seal_in_place_append_tag(nonce, Aad::from(self.name(state)), &mut sealed)
            .expect("a cookie is far below the size limit of AES-GCM");
        let value = URL_SAFE_NO_PAD.encode([&[key as u8][..], &salt, &sealed].concat());
        if value.len() > VALUE_BYTES_MAX {
            return Err(ApiError::invalid(
                "the credentials are too long for a cookie",
            ));
        }
        Ok(self.header(state, client, &value))
    }

    pub(super) fn clear(self, state: &AdminState, client: &Client) -> SetCookie {
        self.header(state, client, "; Max-Age=0")
    }

    /// The cookie's value. Two count as none: a page on another port of the host may have added one.
    pub(super) fn find<'a>(self, state: &AdminState, client: &'a Client) -> Option<&'a [u8]> {
        let prefix = format!("{}=", self.name(state));
        let lines = client.headers.get_all(COOKIE).iter();
        let mut values = lines
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
            .filter_map(|pair| pair.trim_ascii().strip_prefix(prefix.as_bytes()));
        values.next().filter(|_| values.next().is_none())
    }

    /// The payload; `None` if this cluster did not seal the value.
    pub(super) async fn open<T: DeserializeOwned>(
        self,
        state: &AdminState,
        value: &[u8],
    ) -> Result<Option<T>, ApiError> {
        let mut bytes = URL_SAFE_NO_PAD.decode(value).unwrap_or_default();
        let Some(([tag, salt @ ..], sealed)) = bytes.split_at_mut_checked(1 + SALT_BYTES) else {
            return Ok(None);
        };
        let Some(key) = [SealingKey::Cluster, SealingKey::AdminToken]
            .into_iter()
            .find(|key| *key as u8 == *tag)
        else {
            return Ok(None);
        };
        let (cipher, nonce) = cipher(state, key, salt).await?;
        let payload = cipher.open_in_place(nonce, Aad::from(self.name(state)), sealed);
        Ok(payload
            .ok()
            .and_then(|payload| postcard::from_bytes(payload).ok()))
    }

    /// Browsers ignore ports, so each cluster on a host needs its own name. The S3 port drops these cookies by their names.
    fn name(self, state: &AdminState) -> String {
        let cluster = state
            .coordinator
            .layout()
            .map(|layout| layout.cluster.to_string());
        format!("ringfort-{}-{:.8}", self.0, cluster.unwrap_or_default())
    }

    /// Without `Path`, the cookie covers the folder of the request's URL: `/admin/v1` under whatever prefix a proxy adds.
    fn header(self, state: &AdminState, client: &Client, value: &str) -> SetCookie {
        let page = client.headers.get(ORIGIN);
        let is_secure = page.map_or(client.origin.is_secure, |page| {
            page.as_bytes().starts_with(b"https://")
        });
        let secure = if is_secure { "; Secure" } else { "" };
        [(
            SET_COOKIE,
            format!(
                "{}={value}; HttpOnly; SameSite=Strict{secure}",
                self.name(state)
            ),
        )]
    }
}

async fn cipher(
    state: &AdminState,
    key: SealingKey,
    salt: &[u8],
) -> Result<(LessSafeKey, Nonce), ApiError> {
    let secret = match key {
        SealingKey::Cluster => state.catalog.session_key().await?.to_vec(),
        SealingKey::AdminToken => state.access.token_hash.to_vec(),
    };
    let derived = blake3::derive_key("ringfort admin cookie 1", &[salt, &secret].concat());
    let key = UnboundKey::new(&AES_256_GCM, &derived).expect("the key has 32 bytes");
    // The salt gives every cookie its own key.
    Ok((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12])))
}
