//! Session tokens: claims, signed so that only this cluster can have issued them.
//!
//! The payload is authenticated, not encrypted: the token's holder may read it. The secret key is derived from it with two keys
//! that never leave the cluster: a permanent one shared by all sessions, and one that belongs to the session's access key,
//! role or person. So somebody who has learned the first cannot forge sessions for an access key or a role that was created later.
//!
//! ```text
//! url-safe base64, no padding, of:  version (1) | tag (32) | payload
//! tag    = HMAC-SHA256(key, "ringfort session token 1"  | payload)
//! secret = HMAC-SHA256(key, "ringfort session secret 1" | SHA-256(source's secret) | payload), its first 30 bytes in base64
//! ```

use super::grant::RoleGrant;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use ringfort_catalog::{AccessKey, IdentityRef};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

const VERSION: u8 = 1;
const TAG_BYTES: usize = 32;
const TOKEN: &[u8] = b"ringfort session token 1";
const SECRET: &[u8] = b"ringfort session secret 1";
const FINGERPRINT: &[u8] = b"ringfort key fingerprint 1";
const SECRET_BYTES: usize = 30;

/// Enough for a policy of 2 KB and some names. A token must fit into a request's head.
const TOKEN_BYTES_MAX: usize = 6 * 1024;

/// What a token says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claims {
    pub(super) access_key_id: String,
    /// Milliseconds since 1970.
    pub(super) issued_ms: u64,
    /// Milliseconds since 1970.
    pub(super) expires_ms: u64,
    pub(super) source: SessionSource,
    /// Follows the other claims in the payload. A payload may end before it.
    #[serde(skip)]
    pub(super) trailer: Trailer,
}

/// The second part of a payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Trailer {
    /// The [`fingerprint`] of the access key that started the session.
    pub(super) key_fingerprint: Option<[u8; 32]>,
    /// The claims that the session keeps from an identity provider's token.
    pub(super) provider_claims: Vec<(String, String)>,
    /// The policy of a session without a role.
    pub(super) inline_policy: Option<String>,
    pub(super) managed_policies: Vec<IdentityRef>,
    /// What a role's session rests on. It follows the trailer in the payload. Releases before 0.7.0 neither write nor read it.
    #[serde(skip)]
    pub(super) grants: Vec<RoleGrant>,
}

#[cfg(test)]
ringfort_pins::pin!("session-token", types: [Claims, Trailer, RoleGrant]);

/// Where a session's rights come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SessionSource {
    /// From the access key that asked for it.
    Key(String),
    /// From a role.
    Role(RoleSource),
    /// From the user of a person who has signed in.
    Person { account: String, user: IdentityRef },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RoleSource {
    pub(super) account: String,
    pub(super) name: String,
    /// Distinguishes the role from others that have had the same name.
    pub(super) id: String,
    pub(super) session: String,
    /// The session's own policy.
    pub(super) limit: Option<String>,
    /// The identity provider that vouched for it.
    pub(super) provider: Option<String>,
    /// The access key that requested it, directly or through other sessions. Its rate limit applies, and it must still be valid.
    pub(super) key: Option<String>,
    /// Whether the requesting credentials came from GetSessionToken, had an expiry or a policy, or were derived from such ones.
    pub(super) is_limited: bool,
}

/// A token that this cluster has issued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VerifiedToken {
    pub(super) claims: Claims,
    pub(super) payload: Vec<u8>,
}

impl VerifiedToken {
    /// Decodes a payload whose tag has been verified.
    pub(super) fn read(payload: &[u8]) -> Option<Self> {
        let (mut claims, mut rest): (Claims, _) = postcard::take_from_bytes(payload).ok()?;
        if !rest.is_empty() {
            (claims.trailer, rest) = postcard::take_from_bytes(rest).ok()?;
        }
        if !rest.is_empty() {
            claims.trailer.grants = postcard::from_bytes(rest).ok()?;
        }
        let payload = payload.to_vec();
        Some(Self { claims, payload })
    }

    /// An earlier session that a verified token describes. It has the rights of that session, but not its secret key.
    pub(super) const fn without_secret(claims: Claims) -> Self {
        let payload = Vec::new();
        Self { claims, payload }
    }

    /// The token's secret key. `source`: the secret of the access key or the role that the claims name.
    pub(super) fn secret(&self, key: &[u8], source: &[u8]) -> String {
        secret(key, source, &self.payload)
    }
}

fn mac(key: &[u8], parts: &[&[u8]]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    for part in parts {
        mac.update(part);
    }
    mac
}

fn secret(key: &[u8], source: &[u8], payload: &[u8]) -> String {
    // Hashing gives it a fixed length, so the boundary between it and the payload is unambiguous.
    let source: [u8; 32] = Sha256::digest(source).into();
    let derived = mac(key, &[SECRET, &source, payload]).finalize();
    URL_SAFE_NO_PAD.encode(&derived.into_bytes()[..SECRET_BYTES])
}

/// Tells an access key from any other that has had its id, and reveals nothing about its secret.
pub(super) fn fingerprint(key: &[u8], access_key: &AccessKey) -> [u8; 32] {
    let created = access_key.created_ms.to_be_bytes();
    mac(key, &[FINGERPRINT, &created, access_key.secret.as_bytes()])
        .finalize()
        .into_bytes()
        .into()
}

/// The token and the secret key for these claims; `None`: they are too long. `source`: as for [`VerifiedToken::secret`].
pub(super) fn sign(key: &[u8], source: &[u8], claims: &Claims) -> Option<(String, String)> {
    let payload = postcard::to_vec(&(claims, &claims.trailer, &claims.trailer.grants))
        .expect("serialising plain data to a vector does not fail");
    let mut bytes = vec![VERSION];
    bytes.extend_from_slice(&mac(key, &[TOKEN, &payload]).finalize().into_bytes());
    bytes.extend_from_slice(&payload);
    let token = URL_SAFE_NO_PAD.encode(bytes);
    (token.len() <= TOKEN_BYTES_MAX).then(|| (token, secret(key, source, &payload)))
}

/// Verifies and decodes a token; `None`: this cluster did not issue it.
pub(super) fn open(key: &[u8], token: &str) -> Option<VerifiedToken> {
    if token.len() > TOKEN_BYTES_MAX {
        return None;
    }
    let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
    let (version, rest) = bytes.split_first()?;
    let (tag, payload) = rest.split_at_checked(TAG_BYTES)?;
    if *version != VERSION {
        return None;
    }
    mac(key, &[TOKEN, payload]).verify_slice(tag).ok()?;
    VerifiedToken::read(payload)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn claims() -> Claims {
        Claims {
            access_key_id: "ASIA1".to_owned(),
            issued_ms: 1,
            expires_ms: 2,
            trailer: Trailer {
                key_fingerprint: Some([7; 32]),
                ..Trailer::default()
            },
            source: SessionSource::Role(RoleSource {
                account: "a".to_owned(),
                name: "r".to_owned(),
                id: "AROA1".to_owned(),
                session: "s".to_owned(),
                limit: Some("{}".to_owned()),
                provider: None,
                key: Some("RF1".to_owned()),
                is_limited: false,
            }),
        }
    }

    #[test]
    fn a_token_reads_back_with_its_secret() {
        let (token, secret) = sign(b"key", b"source", &claims()).unwrap();
        let opened = open(b"key", &token).unwrap();
        assert_eq!(opened.claims, claims());
        assert_eq!(opened.secret(b"key", b"source"), secret);
        assert_eq!(secret.len(), 40);
        // The token alone does not reveal the secret.
        assert_ne!(sign(b"yek", b"source", &claims()).unwrap().1, secret);
        assert_eq!(open(b"yek", &token), None);
    }

    /// The cluster's key is in every backup, and cannot be changed.
    #[test]
    fn who_knows_the_clusters_key_alone_cannot_make_up_a_secret() {
        let (token, secret) = sign(b"key", b"source", &claims()).unwrap();
        let opened = open(b"key", &token).unwrap();
        for other in [&b""[..], b"sourc", b"another one"] {
            assert_ne!(opened.secret(b"key", other), secret);
        }
    }

    #[test]
    fn tokens_pass_between_releases_with_and_without_a_trailer() {
        let older = Claims {
            trailer: Trailer::default(),
            ..claims()
        };
        let payload = postcard::to_vec(&older).unwrap();
        let tag = mac(b"key", &[TOKEN, &payload]).finalize().into_bytes();
        let token = URL_SAFE_NO_PAD.encode([&[VERSION][..], &tag[..], &payload].concat());
        assert_eq!(open(b"key", &token).unwrap().claims, older);
        let (token, _) = sign(b"key", b"source", &claims()).unwrap();
        let payload = open(b"key", &token).unwrap().payload;
        assert_eq!(postcard::from_bytes::<Claims>(&payload).unwrap(), older);

        // 0.6.0 ends a payload with the trailer, and ignores what follows that.
        let parts = (older, claims().trailer);
        assert_eq!(
            postcard::from_bytes::<(Claims, Trailer)>(&payload).unwrap(),
            parts
        );
        let without_grants = VerifiedToken::read(&postcard::to_vec(&parts).unwrap());
        assert_eq!(without_grants.unwrap().claims, claims());
    }

    #[test]
    fn fuzz_session_tokens() {
        let (token, _) = sign(b"key", b"source", &claims()).unwrap();
        ringfort_fuzz::fuzz_text("session tokens", &[&token], |text| {
            open(b"key", text)
                .map(|_| assert_eq!(text, token))
                .ok_or(())
        });
    }

    #[test]
    fn every_changed_bit_is_seen() {
        let (token, _) = sign(b"key", b"source", &claims()).unwrap();
        let bytes = URL_SAFE_NO_PAD.decode(token).unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            let token = URL_SAFE_NO_PAD.encode(changed);
            assert_eq!(open(b"key", &token), None, "bit {bit}");
        }
        for wrong in ["", "AQ", "!", &"A".repeat(TOKEN_BYTES_MAX + 1)] {
            assert_eq!(open(b"key", wrong), None);
        }
    }

    #[test]
    fn claims_that_no_request_could_carry_are_not_signed() {
        let mut long = claims();
        long.access_key_id = "A".repeat(TOKEN_BYTES_MAX);
        assert_eq!(sign(b"key", b"source", &long), None);
    }
}
