//! What a token says, and whether its provider said so. Pure: keys and time are handed in.
//!
//! The key decides which algorithms count, never the token: RS and PS with 256, 384 or 512 bits for RSA keys, ES256 and ES384 for their curves.

use super::TokenError;
use crate::oidc::Issuer;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm::{PS256, PS384, PS512, RS256, RS384, RS512};
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, crypto};
use ringfort_policy::{POLICY_CLAIMS, SESSION_CLAIMS};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// As AWS has it.
const TOKEN_BYTES_MAX: usize = 20_000;
/// More than any provider has at once.
const KEYS_MAX: usize = 64;
/// How far a provider's clock may be ahead.
const SKEW_S: u64 = 60;
/// The claims that name the client to which a token was issued: by OpenID Connect, by RFC 9068, at Okta and at Entra ID.
const CLIENT_CLAIMS: [&str; 4] = ["azp", "client_id", "cid", "appid"];
/// Lists the claims that a provider keeps elsewhere (OpenID Connect Core 5.6.2).
pub(crate) const DISTRIBUTED_CLAIMS: &str = "_claim_names";

/// The refusal of a token that is meant for somebody else.
pub(crate) const WRONG_AUDIENCE: TokenError = TokenError::Invalid("Incorrect token audience");

/// A public key of a provider.
#[derive(Clone)]
pub(super) struct ProviderKey {
    pub(super) id: Option<String>,
    algorithms: &'static [Algorithm],
    key: DecodingKey,
}

/// What a token claims before anything is proven: good for finding its key, and for nothing else.
pub(super) struct UnverifiedClaims {
    pub(super) key_id: Option<String>,
    pub(super) issuer: String,
}

const MALFORMED: TokenError =
    TokenError::Invalid("The ID Token provided is not a valid JWT signed with RSA or ECDSA");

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
    let algorithms: &[Algorithm] = match &jwk.algorithm {
        AlgorithmParameters::RSA(_) => &[RS256, RS384, RS512, PS256, PS384, PS512],
        AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
            &[Algorithm::ES256]
        }
        AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P384 => {
            &[Algorithm::ES384]
        }
        _ => return None,
    };
    let signs =
        !matches!(&jwk.common.public_key_use, Some(kind) if *kind != PublicKeyUse::Signature);
    Some(ProviderKey {
        key: DecodingKey::from_jwk(&jwk).ok().filter(|_| signs)?,
        id: jwk.common.key_id,
        algorithms,
    })
}

/// What a token says, if this key has signed it.
pub(super) fn verify(token: &str, key: &ProviderKey) -> Result<Map<String, Value>, TokenError> {
    let token = UnverifiedToken::read(token)?;
    if !key.algorithms.contains(&token.algorithm) {
        return Err(MALFORMED);
    }
    match crypto::verify(
        token.signature,
        token.signed.as_bytes(),
        &key.key,
        token.algorithm,
    ) {
        Ok(true) => Ok(token.claims),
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
    // Keycloak's access tokens name the client only in `azp`.
    let (named, client) = (audiences_in(claims), client(claims));
    let mut ours = audiences.iter().map(String::as_str);
    if !ours.any(|it| named.contains(&it) || client == Some(it)) {
        return Err(WRONG_AUDIENCE);
    }
    // Keycloak and Authentik sign the notice of a logout like an ID token (OpenID Connect Back-Channel Logout 2.4).
    if claims.get("events").is_some_and(Value::is_object) {
        return Err(TokenError::Invalid(
            "The token reports an event, such as a logout",
        ));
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

fn audiences_in(claims: &Map<String, Value>) -> Vec<&str> {
    match claims.get("aud") {
        Some(Value::Array(names)) => names.iter().filter_map(Value::as_str).collect(),
        other => Vec::from_iter(other.and_then(Value::as_str)),
    }
}

/// The client to which a token was issued; `None` if the token leaves that open.
///
/// A provider may add every application that a person uses to the audiences, so an audience counts only if it is the only one.
pub(super) fn client(claims: &Map<String, Value>) -> Option<&str> {
    let audiences = audiences_in(claims);
    let mut named = CLIENT_CLAIMS.into_iter();
    match named.find_map(|name| Some((name, claims.get(name)?.as_str()))) {
        // Only Entra ID has `tid`. It gives a person another `sub` for each audience, which would make a second user.
        Some(("azp", client)) if !claims.contains_key("tid") => {
            client.filter(|_| !audiences.is_empty())
        }
        // A token for another service's API must not open this one.
        Some((_, client)) => client.filter(|it| audiences.contains(it)),
        None => audiences.first().copied().filter(|_| audiences.len() == 1),
    }
}

/// The claims that policies know as `jwt:NAME`. As in MinIO, only `groups` can be a list, and only texts count. An empty text would
/// widen a pattern, so it counts as missing.
pub(super) fn policy_claims(claims: &Map<String, Value>) -> Vec<(String, Vec<String>)> {
    let text = |value: &Value| Some(value.as_str().filter(|it| !it.is_empty())?.to_owned());
    let values = |name: &str| -> Option<Vec<String>> {
        match claims.get(name)? {
            Value::Array(values) if name == "groups" => values.iter().map(text).collect(),
            value => Some(vec![text(value)?]),
        }
    };
    let names = POLICY_CLAIMS.into_iter();
    let mut found = Vec::from_iter(names.filter_map(|it| Some((it.to_owned(), values(it)?))));
    // Providers list groups in any order, and a sign-in that changes nothing must write nothing.
    found.iter_mut().for_each(|(_, values)| values.sort());
    found
}

/// What trust policies can ask of a token, by name: texts, numbers and lists of them.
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
            Value::Object(sources) if name == DISTRIBUTED_CLAIMS => {
                sources.keys().cloned().collect()
            }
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
            algorithms: &[Algorithm::ES256],
            key: DecodingKey::from_ec_der(&[4]),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
