//! An identity provider for tests, which needs no network.

use super::{Providers, jwt};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, crypto};
use serde_json::{Value, json};
use tokio::time::Instant;

impl Providers {
    /// Signs a token with a new ES256 key, and makes that the only key of the first provider, and of the cluster.
    pub fn sign_for_test(&self, header: &Value, claims: &Value) -> String {
        let key = EncodingKey::from_ec_der(
            &rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                .unwrap()
                .serialize_der(),
        );
        let document = json!({"keys": [Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap()]});
        for provider in self.providers[..1].iter().chain(&self.cluster) {
            let keys = jwt::read_keys(document.to_string().as_bytes()).unwrap();
            provider.keys.lock().learn(keys, Instant::now());
        }
        let signed = [header, claims]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let signature = crypto::sign(signed.as_bytes(), &key, Algorithm::ES256).unwrap();
        format!("{signed}.{signature}")
    }
}
