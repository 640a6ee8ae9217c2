//! What a token says, and whether its provider said so. Pure: keys and time are handed in.
//!
//! The key decides which algorithm counts, never the token: RS256 for RSA keys, ES256 for those on P-256, and nothing else.

use super::TokenError;
use crate::oidc::Issuer;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, crypto};
use ringfort_policy::SESSION_CLAIMS;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// As AWS has it.
const TOKEN_BYTES_MAX: usize = 20_000;
/// More than any provider has at once.
const KEYS_MAX: usize = 64;
/// How far a provider's clock may be ahead.
const SKEW_S: u64 = 60;

/// A public key of a provider.
#[derive(Clone)]
pub(super) struct ProviderKey {
    pub(super) id: Option<String>,
    algorithm: Algorithm,
    key: DecodingKey,
}

/// What a token claims before anything is proven: good for finding its key, and for nothing else.
pub(super) struct UnverifiedClaims {
    pub(super) key_id: Option<String>,
    pub(super) issuer: String,
}

const MALFORMED: TokenError =
    TokenError::Invalid("The ID Token provided is not a valid JWT signed with RS256 or ES256");

/// A token whose signature has not been checked (RFC 7515).
struct UnverifiedToken<'a> {
    algorithm: Algorithm,
    key_id: Option<String>,
    claims: Map<String, Value>,
    signed: &'a str,
    signature: &'a str,
}

impl<'a> UnverifiedToken<'a> {
    fn read(token: &'a str) -> Result<Self, TokenError> {
        /// Other fields are ignored, unless `crit` lists them.
        #[derive(Deserialize)]
        struct Header {
            alg: Algorithm,
            kid: Option<String>,
            crit: Option<Value>,
        }
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Invalid("The ID Token provided is too long"));
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let header: Header = decode_part(header)?;
        if header.crit.is_some() {
            return Err(TokenError::Invalid(
                "The token's header requires an unsupported extension (crit)",
            ));
        }
        Ok(Self {
            algorithm: header.alg,
            key_id: header.kid,
            claims: decode_part(claims)?,
            signed,
            signature,
        })
    }
}

fn decode_part<T: DeserializeOwned>(part: &str) -> Result<T, TokenError> {
    let json = URL_SAFE_NO_PAD.decode(part).map_err(|_| MALFORMED)?;
    serde_json::from_slice(&json).map_err(|_| MALFORMED)
}

impl UnverifiedClaims {
    pub(super) fn read(token: &str) -> Result<Self, TokenError> {
        let token = UnverifiedToken::read(token)?;
        let issuer = token
            .claims
            .get("iss")
            .and_then(Value::as_str)
            .ok_or(MALFORMED)?;
        Ok(Self {
            key_id: token.key_id,
            issuer: issuer.to_owned(),
        })
    }
}

/// The keys of a provider's document that sign tokens by an algorithm that counts. Others are passed over.
pub(super) fn read_keys(document: &[u8]) -> Result<Vec<ProviderKey>, serde_json::Error> {
    #[derive(Deserialize)]
    struct Document {
        keys: Vec<Value>,
    }
    let document: Document = serde_json::from_slice(document)?;
    let keys = document.keys.into_iter().take(KEYS_MAX);
    Ok(keys.filter_map(read_key).collect())
}

fn read_key(value: Value) -> Option<ProviderKey> {
    let jwk: Jwk = serde_json::from_value(value).ok()?;
    let algorithm = match &jwk.algorithm {
        AlgorithmParameters::RSA(_) => Algorithm::RS256,
        AlgorithmParameters::EllipticCurve(curve) if curve.curve == EllipticCurve::P256 => {
            Algorithm::ES256
        }
        _ => return None,
    };
    let signs =
        !matches!(&jwk.common.public_key_use, Some(kind) if *kind != PublicKeyUse::Signature);
    Some(ProviderKey {
        key: DecodingKey::from_jwk(&jwk).ok().filter(|_| signs)?,
        id: jwk.common.key_id,
        algorithm,
    })
}

/// What a token says, if this key has signed it.
pub(super) fn verify(token: &str, key: &ProviderKey) -> Result<Map<String, Value>, TokenError> {
    let token = UnverifiedToken::read(token)?;
    match crypto::verify(
        token.signature,
        token.signed.as_bytes(),
        &key.key,
        key.algorithm,
    ) {
        Ok(true) if token.algorithm == key.algorithm => Ok(token.claims),
        Ok(_) | Err(_) => Err(MALFORMED),
    }
}

/// Whether a proven token is for this cluster, and for now.
pub(super) fn judge(
    claims: &Map<String, Value>,
    issuer: &Issuer,
    audiences: &[String],
    now_s: u64,
) -> Result<(), TokenError> {
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let time = |name: &str| match claims.get(name) {
        None => Ok(None),
        // Some providers write fractions of a second.
        Some(value) => match value.as_f64().filter(|seconds| *seconds >= 0.0) {
            Some(seconds) => Ok(Some(seconds)),
            None => Err(MALFORMED),
        },
    };
    if !text("iss").is_some_and(|url| issuer.is(url)) {
        return Err(TokenError::Invalid("Incorrect token issuer"));
    }
    let is_for_us = |value: &Value| {
        value
            .as_str()
            .is_some_and(|name| audiences.iter().any(|audience| audience == name))
    };
    let is_for_us = match claims.get("aud") {
        Some(Value::Array(names)) => names.iter().any(is_for_us),
        Some(name) => is_for_us(name),
        None => false,
    };
    if !is_for_us {
        return Err(TokenError::Invalid("Incorrect token audience"));
    }
    if text("sub").is_none_or(str::is_empty) {
        return Err(TokenError::Invalid("The token has no subject"));
    }
    let now = std::time::Duration::from_secs(now_s).as_secs_f64();
    let soon = std::time::Duration::from_secs(now_s + SKEW_S).as_secs_f64();
    match time("exp")? {
        None => return Err(TokenError::Invalid("The token has no expiry")),
        Some(expires) if expires <= now => return Err(TokenError::Expired),
        Some(_) => {}
    }
    for name in ["nbf", "iat"] {
        if time(name)?.is_some_and(|begins| begins > soon) {
            return Err(TokenError::Invalid("The token is not valid yet"));
        }
    }
    Ok(())
}

/// What policies can ask of a token, by name: texts, numbers and lists of them.
pub(super) fn texts(claims: &Map<String, Value>) -> Vec<(String, String)> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(truth) => Some(truth.to_string()),
        _ => None,
    };
    let mut found = Vec::new();
    for (name, value) in claims {
        // Condition keys ignore case, so a custom claim `SUB` would pass for the subject.
        if SESSION_CLAIMS
            .iter()
            .any(|known| name != known && name.eq_ignore_ascii_case(known))
        {
            continue;
        }
        let values = match value {
            Value::Array(values) => values.iter().filter_map(text).collect(),
            other => Vec::from_iter(text(other)),
        };
        found.extend(values.into_iter().map(|value| (name.clone(), value)));
    }
    found
}

#[cfg(test)]
impl ProviderKey {
    pub(super) fn for_test(id: &str) -> Self {
        Self {
            id: Some(id.to_owned()),
            algorithm: Algorithm::ES256,
            key: DecodingKey::from_ec_der(&[4]),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
