//! Tokens, good and bad, and what is made of them.

use super::*;
use jsonwebtoken::{EncodingKey, Header, encode};
use rcgen::KeyPair;
use serde_json::json;

const NOW_S: u64 = 1_800_000_000;

struct Signer {
    key: EncodingKey,
    jwk: Value,
}

/// A provider's key pair, and the public one as its document shows it.
fn signer(id: &str) -> Signer {
    let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let key = EncodingKey::from_ec_der(&pair.serialize_der());
    let jwk = Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap();
    let mut jwk = serde_json::to_value(jwk).unwrap();
    jwk["kid"] = json!(id);
    Signer { key, jwk }
}

impl Signer {
    fn public(&self) -> ProviderKey {
        let document = json!({ "keys": [self.jwk] }).to_string();
        read_keys(document.as_bytes()).unwrap().remove(0)
    }

    fn sign(&self, claims: &Value) -> String {
        let mut header = Header::new(Algorithm::ES256);
        header.kid = Some("k1".to_owned());
        encode(&header, claims, &self.key).unwrap()
    }
}

fn claims() -> Value {
    json!({"iss": "https://idp.example", "aud": "store", "sub": "ann", "iat": NOW_S, "exp": NOW_S + 60})
}

/// The outcome for a token whose claims are changed so.
fn judged(change: impl Fn(&mut Value)) -> Result<(), TokenError> {
    let signer = signer("k1");
    let mut claims = claims();
    change(&mut claims);
    let read = verify(&signer.sign(&claims), &signer.public())?;
    let issuer = "https://idp.example".parse().unwrap();
    judge(
        &read,
        &issuer,
        &["other".to_owned(), "store".to_owned()],
        NOW_S,
    )
}

#[test]
fn a_token_counts_for_its_audience_and_its_time() {
    assert_eq!(judged(|_| {}), Ok(()));
    assert_eq!(judged(|it| it["aud"] = json!(["x", "store"])), Ok(()));
    assert_eq!(judged(|it| it["nbf"] = json!(NOW_S + SKEW_S)), Ok(()));
    assert_eq!(
        judged(|it| it["exp"] = json!(NOW_S)),
        Err(TokenError::Expired)
    );
    let invalid = |change: fn(&mut Value)| match judged(change) {
        Err(TokenError::Invalid(why)) => why,
        other => panic!("{other:?}"),
    };
    assert!(invalid(|it| it["aud"] = json!("shop")).contains("audience"));
    assert!(invalid(|it| it["aud"] = json!(null)).contains("audience"));
    assert!(invalid(|it| it["iss"] = json!("https://evil.example")).contains("issuer"));
    assert!(invalid(|it| it["nbf"] = json!(NOW_S + SKEW_S + 1)).contains("not valid yet"));
    assert!(invalid(|it| it["iat"] = json!(NOW_S + SKEW_S + 1)).contains("not valid yet"));
    assert!(invalid(|it| it["sub"] = json!("")).contains("subject"));
    assert!(invalid(|it| drop(it.as_object_mut().unwrap().remove("exp"))).contains("expiry"));
    assert_eq!(judged(|it| it["exp"] = json!("soon")), Err(MALFORMED));
}

#[test]
fn only_the_providers_key_signs_and_only_by_its_own_algorithm() {
    let (own, other) = (signer("k1"), signer("k1"));
    assert!(verify(&own.sign(&claims()), &own.public()).is_ok());
    assert_eq!(
        verify(&other.sign(&claims()), &own.public()),
        Err(MALFORMED)
    );
    // Whoever knows the public key could sign so, if the token had a say in the algorithm.
    let public = own.jwk.to_string();
    let x = own.jwk["x"].as_str().unwrap();
    for secret in [public.as_bytes(), x.as_bytes()] {
        let key = EncodingKey::from_secret(secret).unwrap();
        let forged = encode(&Header::new(Algorithm::HS256), &claims(), &key).unwrap();
        assert_eq!(verify(&forged, &own.public()), Err(MALFORMED));
    }
    let good = own.sign(&claims());
    let (_, payload) = good.split_once('.').unwrap();
    // {"alg":"none"}
    for none in [
        format!("eyJhbGciOiJub25lIn0.{payload}"),
        format!(
            "eyJhbGciOiJub25lIn0.{}.",
            payload.split_once('.').unwrap().0
        ),
    ] {
        assert!(UnverifiedClaims::read(&none).is_err() && verify(&none, &own.public()).is_err());
    }
}

#[test]
fn a_token_says_which_key_it_wants_and_no_more_than_fits() {
    let hint = UnverifiedClaims::read(&signer("k1").sign(&claims())).unwrap();
    assert_eq!(hint.key_id.as_deref(), Some("k1"));
    assert_eq!(hint.issuer, "https://idp.example");
    for wrong in ["", "a.b.c", "..", &"a".repeat(TOKEN_BYTES_MAX + 1)] {
        assert!(UnverifiedClaims::read(wrong).is_err());
    }
}

#[test]
fn keys_that_sign_nothing_that_counts_are_passed_over() {
    let mut encrypts = signer("enc").jwk;
    encrypts["use"] = json!("enc");
    let document = json!({"keys": [
        encrypts,
        {"kty": "oct", "kid": "secret", "k": "c2VjcmV0"},
        {"kty": "new"},
        7,
        signer("good").jwk,
    ]});
    let keys = read_keys(document.to_string().as_bytes()).unwrap();
    let ids: Vec<Option<&str>> = keys.iter().map(|key| key.id.as_deref()).collect();
    assert_eq!(ids, [Some("good")]);
    assert!(read_keys(b"{}").is_err());
}

#[test]
fn policies_can_ask_for_texts_numbers_and_lists() {
    let claims = json!({"sub": "ann", "groups": ["a", "b", {}], "n": 7, "address": {}});
    let found = texts(claims.as_object().unwrap());
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let expected = [
        pair("groups", "a"),
        pair("groups", "b"),
        pair("n", "7"),
        pair("sub", "ann"),
    ];
    assert_eq!(found, expected);
}

#[test]
fn fuzz_identity_tokens_and_provider_keys() {
    let signer = signer("k1");
    let (token, key) = (signer.sign(&claims()), signer.public());
    ringfort_fuzz::fuzz_text("JWTs", &[&token], |text| {
        UnverifiedClaims::read(text)?;
        verify(text, &key).map(|read| assert_eq!(Value::Object(read), claims()))
    });
    let issuer = "https://idp.example".parse().unwrap();
    ringfort_fuzz::fuzz("JWT claims", &[claims().to_string()], |input| {
        let read = serde_json::from_slice(input).map_err(|_| MALFORMED)?;
        judge(&read, &issuer, &["store".to_owned()], NOW_S).map(|()| texts(&read))
    });
    let document =
        json!({"keys": [signer.jwk, {"kty": "RSA", "use": "sig", "n": "AQAB", "e": "AQAB"}]});
    ringfort_fuzz::fuzz("provider keys", &[document.to_string()], |input| {
        read_keys(input).map(|keys| keys.iter().any(|key| verify(&token, key).is_ok()))
    });
}
