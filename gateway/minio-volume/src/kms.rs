//! MinIO's built-in KMS, which wraps data keys under `MINIO_KMS_SECRET_KEY`.
//!
//! ```text
//! wrapped key := ciphertext and tag, IV 16, nonce 12
//! ```
//!
//! Older releases wrote these as JSON, and chose ChaCha20 on processors without AES instructions.

use crate::error::{damaged, unsupported};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ring::aead::{AES_256_GCM, Aad, Algorithm, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Result};

/// The key in `MINIO_KMS_SECRET_KEY`.
#[derive(Clone, derive_more::Debug)]
#[debug("KmsKey {{ .. }}")]
pub struct KmsKey {
    pub secret: [u8; 32],
}

impl KmsKey {
    /// Parses `NAME:BASE64`.
    pub fn parse(text: &str) -> Result<Self> {
        let secret = text.split_once(':').and_then(|it| base64(it.1.trim()).ok());
        let secret = secret.and_then(|it| it.try_into().ok());
        let secret = secret.ok_or_else(|| bad_key("is not NAME:KEY, with 32 bytes in Base64"))?;
        Ok(Self { secret })
    }
}

fn bad_key(why: &str) -> Error {
    let advice = "Give it the value that MinIO had. Ringfort cannot read what KES has encrypted";
    let text = format!("MINIO_KMS_SECRET_KEY {why}. {advice}");
    Error::new(ErrorKind::InvalidInput, text)
}

/// Opens the data key of `path`, which begins with its bucket. `context` is the client's encryption context.
pub(crate) fn unwrap(
    kms: Option<&KmsKey>,
    wrapped: &[u8],
    path: &str,
    mut context: BTreeMap<String, String>,
) -> Result<Vec<u8>> {
    let kms = kms.ok_or_else(|| bad_key(&format!("is not set, but {path} is encrypted")))?;
    let wrong = || bad_key(&format!("does not decrypt {path}"));
    let json: Value = serde_json::from_slice(wrapped).unwrap_or_default();
    let field = |name: &str| base64(json[name].as_str().unwrap_or_default());
    let wrapped = match json {
        Value::Null => wrapped.to_vec(),
        _ => [field("bytes")?, field("iv")?, field("nonce")?].concat(),
    };
    let (rest, nonce) = wrapped.split_last_chunk::<12>().ok_or_else(wrong)?;
    let (sealed, iv) = rest.split_last_chunk::<16>().ok_or_else(wrong)?;
    let cipher = match json["aead"].as_str() {
        None | Some("AES-256-GCM-HMAC-SHA-256") => {
            Cipher::new(&AES_256_GCM, &derive(&kms.secret, iv))
        }
        Some("ChaCha20Poly1305") => Cipher::new(&CHACHA20_POLY1305, &hchacha20(&kms.secret, iv)),
        Some(other) => unsupported(format!("a key that is wrapped with {other}")),
    }?;

    let bucket = path.split('/').next().unwrap_or_default();
    context.entry(bucket.into()).or_insert_with(|| path.into());
    let pairs = context.iter().map(|it| quote(it.0) + ":" + &quote(it.1));
    let associated = format!("{{{}}}", Vec::from_iter(pairs).join(","));
    let opened = cipher.open(nonce, associated.as_bytes(), sealed.to_vec());
    opened.map_err(|_| wrong())
}

/// A JSON string with exactly MinIO's escapes, because its bytes are authenticated.
fn quote(text: &str) -> String {
    let escaped = text.chars().map(|it| match it {
        '"' | '\\' | '\n' | '\r' | '\t' => it.escape_default().to_string(),
        ..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => format!("\\u{:04x}", u32::from(it)),
        _ => it.to_string(),
    });
    format!("\"{}\"", String::from_iter(escaped))
}

/// The key derivation of XChaCha20, which our libraries do not offer: ChaCha20's rounds without the final addition.
fn hchacha20(key: &[u8; 32], nonce: &[u8; 16]) -> Vec<u8> {
    let input = [&b"expand 32-byte k"[..], key, nonce].concat();
    let mut state: [u32; 16] =
        std::array::from_fn(|it| u32::from_le_bytes(input.as_chunks::<4>().0[it]));
    for round in 0..20 {
        for column in 0..4 {
            // Even rounds mix columns, and odd rounds mix diagonals.
            let [a, b, c, d] = [0, 1, 2, 3].map(|row| 4 * row + (column + row * (round % 2)) % 4);
            for (x, y, z, bits) in [(a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7)] {
                state[x] = u32::wrapping_add(state[x], state[y]);
                state[z] = u32::rotate_left(state[z] ^ state[x], bits);
            }
        }
    }
    let words = state[..4].iter().chain(&state[12..]);
    words.flat_map(|it| it.to_le_bytes()).collect()
}

pub(crate) fn derive(key: &[u8], purpose: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    hmac::sign(&key, purpose).as_ref().to_vec()
}

pub(crate) fn base64(text: &str) -> Result<Vec<u8>> {
    BASE64_STANDARD.decode(text).map_err(damaged)
}

pub(crate) struct Cipher(LessSafeKey);

impl Cipher {
    pub(crate) fn new(algorithm: &'static Algorithm, key: &[u8]) -> Result<Self> {
        let key = UnboundKey::new(algorithm, key).map_err(undecryptable)?;
        Ok(Self(LessSafeKey::new(key)))
    }

    pub(crate) fn open(&self, nonce: &[u8], aad: &[u8], mut sealed: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(undecryptable)?;
        let opened = self.0.open_in_place(nonce, Aad::from(aad), &mut sealed);
        let length = opened.map_err(undecryptable)?.len();
        sealed.truncate(length);
        Ok(sealed)
    }

    /// The tag of an empty message.
    pub(crate) fn empty_tag(&self, nonce: &[u8]) -> Result<Vec<u8>> {
        let Self(key) = self;
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(undecryptable)?;
        let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut []);
        Ok(tag.map_err(undecryptable)?.as_ref().to_vec())
    }
}

fn undecryptable(_: ring::error::Unspecified) -> Error {
    damaged("its encrypted bytes are damaged")
}
