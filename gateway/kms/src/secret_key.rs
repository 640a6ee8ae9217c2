//! A key of 256 bits, and all the cryptography of this crate.
//!
//! ```text
//! derive(key, label, input) = HMAC-SHA256(key, label | 0x00 | input)
//! fingerprint(key)          = the first 16 bytes of derive(key, "ringfort fingerprint", "")
//! seal(key, context, plain) = salt (16) | AES-256-GCM(derive(key, "ringfort seal", salt), nonce 0, aad context, plain) | tag (16)
//! ```

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ringfort_types::data_key::DataKey;
use ringfort_wire::environment::Environment;
use serde::{Deserialize, Serialize};
use std::fmt;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

const KEY_BYTES: usize = 32;
const SALT_BYTES: usize = 16;
const FINGERPRINT_BYTES: usize = 16;

/// Key material that can seal and derive. Unlike a bare [`DataKey`], it cannot be serialised.
#[derive(Clone, Debug)]
pub struct SecretKey(DataKey);

/// Identifies key material without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint([u8; FINGERPRINT_BYTES]);

impl SecretKey {
    /// A key with these bytes.
    pub fn new(bytes: [u8; KEY_BYTES]) -> Self {
        Self(DataKey::new(bytes))
    }

    /// A new key.
    pub fn random(environment: &Environment) -> Self {
        let mut bytes = Zeroizing::new([0; KEY_BYTES]);
        environment.fill(bytes.as_mut_slice());
        Self::new(*bytes)
    }

    /// Reads 32 bytes in hexadecimal or base64.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = hex::decode(text).or_else(|_| STANDARD.decode(text));
        Self::from_slice(&Zeroizing::new(bytes.ok()?))
    }

    pub(crate) fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self::new)
    }

    pub(crate) fn to_base64(&self) -> String {
        STANDARD.encode(self.as_bytes())
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8; KEY_BYTES] {
        self.0.as_bytes()
    }

    /// Its fingerprint.
    pub fn fingerprint(&self) -> Fingerprint {
        let derived = self.derive("ringfort fingerprint", &[]);
        Fingerprint(std::array::from_fn(|at| derived.as_bytes()[at]))
    }

    /// Encrypts a value that fits in memory. It opens only with the same `context`.
    pub fn seal(&self, context: &[u8], plain: &[u8], environment: &Environment) -> Vec<u8> {
        self.seal_with(environment.random_id(), context, plain)
    }

    /// Like [`SecretKey::seal`], but the same value in the same context always gives the same bytes: the salt is derived from both.
    pub fn seal_repeatably(&self, context: &[u8], plain: &[u8]) -> Vec<u8> {
        let derived = self
            .derive("ringfort salt", context)
            .derive("ringfort salt", plain);
        let salt = std::array::from_fn(|at| derived.as_bytes()[at]);
        self.seal_with(salt, context, plain)
    }

    fn seal_with(&self, salt: [u8; SALT_BYTES], context: &[u8], plain: &[u8]) -> Vec<u8> {
        let (cipher, nonce) = self.cipher(&salt);
        let mut sealed = [&salt[..], plain].concat();
        let tag = cipher
            .seal_in_place_separate_tag(nonce, Aad::from(context), &mut sealed[SALT_BYTES..])
            .expect("the value is far below the limit of AES-GCM");
        sealed.extend_from_slice(tag.as_ref());
        sealed
    }

    /// Decrypts a sealed value; `None` if the key, the context or a byte differs.
    pub fn open(&self, context: &[u8], sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (salt, rest) = sealed.split_first_chunk()?;
        let (cipher, nonce) = self.cipher(salt);
        let mut plain = Zeroizing::new(rest.to_vec());
        let opened = cipher.open_in_place(nonce, Aad::from(context), &mut plain);
        let length = opened.ok()?.len();
        plain.truncate(length);
        Some(plain)
    }

    pub(crate) fn derive(&self, label: &str, input: &[u8]) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.as_bytes());
        let tag = hmac::sign(&key, &[label.as_bytes(), &[0], input].concat());
        Self::from_slice(tag.as_ref()).expect("HMAC-SHA256 yields 32 bytes")
    }

    /// Each salt yields a key that seals once, so the nonce can be fixed.
    fn cipher(&self, salt: &[u8; SALT_BYTES]) -> (LessSafeKey, Nonce) {
        let derived = self.derive("ringfort seal", salt);
        let key = UnboundKey::new(&AES_256_GCM, derived.as_bytes()).expect("the key has 32 bytes");
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        (LessSafeKey::new(key), nonce)
    }
}

impl PartialEq for SecretKey {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes().ct_eq(other.as_bytes()).into()
    }
}

impl Eq for SecretKey {}

impl From<&DataKey> for SecretKey {
    fn from(key: &DataKey) -> Self {
        Self(key.clone())
    }
}

impl From<SecretKey> for DataKey {
    fn from(key: SecretKey) -> Self {
        key.0
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}
