//! Opens an object's key, and decrypts DARE 2.0, in which MinIO encrypts bodies, keys, ETags and checksums.
//!
//! ```text
//! package := 0x20, cipher 1, length - 1 (2), nonce 12, up to 64 KiB, tag 16
//! ```
//!
//! The nonce's first bit marks the last package, and the package's number is XORed into its last four bytes.

use crate::Version;
use crate::error::{damaged, ensure, unsupported};
use crate::history::FINAL_SLASH;
use crate::kms::{self, Cipher, KmsKey, base64, derive};
use crate::stream::{Stream, from_blocks, read_vec};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{Cursor, Result};

const HEADER_BYTES: u64 = 16;
const PAYLOAD_BYTES: u64 = 64 << 10;
const TAG_BYTES: u64 = 16;
const PREFIX: &str = "server-side-encryption-";

/// SSE-S3, SSE-KMS or SSE-C.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encryption {
    S3,
    Kms,
    /// Also any kind that we do not know, so that its ciphertext never passes for a body.
    Customer,
}

impl Version {
    pub fn encryption(&self) -> Option<Encryption> {
        kind(&self.internal)
    }

    /// An internal field as text. Empty if it is missing.
    pub(crate) fn note(&self, name: &str) -> Cow<'_, str> {
        String::from_utf8_lossy(self.internal.get(name).map_or(&[], Vec::as_slice))
    }
}

pub(crate) fn kind(internal: &BTreeMap<String, Vec<u8>>) -> Option<Encryption> {
    let names = || internal.keys().filter_map(|it| it.strip_prefix(PREFIX));
    let known = names().find_map(|name| match name {
        "s3-sealed-key" => Some(Encryption::S3),
        "kms-sealed-key" => Some(Encryption::Kms),
        _ => None,
    });
    // A plain copy of an encrypted object can keep its context.
    known.or_else(|| {
        names()
            .any(|it| it != "context")
            .then_some(Encryption::Customer)
    })
}

/// The KMS key opens a data key, and that opens the object's key. Both are bound to the object's name.
pub(crate) fn object_key(version: &Version, kms: Option<&KmsKey>) -> Result<Option<Vec<u8>>> {
    let field = |name: &str| base64(&version.note(&format!("{PREFIX}{name}")));
    let (domain, sealed) = match version.encryption() {
        None => return Ok(None),
        Some(Encryption::S3) => ("SSE-S3", field("s3-sealed-key")?),
        Some(Encryption::Kms) => ("SSE-KMS", field("kms-sealed-key")?),
        Some(Encryption::Customer) => return unsupported("a body under a client's key (SSE-C)"),
    };
    let algorithm = version.note("server-side-encryption-seal-algorithm");
    if algorithm != "DAREv2-HMAC-SHA256" {
        return unsupported(format!("a key that is sealed with {algorithm}"));
    }

    let context = match field("context")? {
        json if domain == "SSE-KMS" && !json.is_empty() => serde_json::from_slice(&json)?,
        _ => BTreeMap::new(),
    };
    let folder = version.folder.as_str();
    let path = folder.strip_suffix(FINAL_SLASH).unwrap_or(folder);
    let data_key = kms::unwrap(kms, &field("s3-kms-sealed-key")?, path, context)?;
    let binding = [field("iv")?, format!("{domain}{algorithm}{path}").into()].concat();
    decrypt_value(&derive(&data_key, &binding), sealed).map(Some)
}

pub(crate) fn decrypted_size(stored_size: u64) -> u64 {
    let packages = stored_size.div_ceil(HEADER_BYTES + PAYLOAD_BYTES + TAG_BYTES);
    stored_size.saturating_sub(packages * (HEADER_BYTES + TAG_BYTES))
}

pub(crate) fn decrypt_value(key: &[u8], sealed: Vec<u8>) -> Result<Vec<u8>> {
    let size = sealed.len() as u64;
    let mut stream = decrypt(key.to_vec(), Box::new(Cursor::new(sealed)), size);
    // No sealed value is empty, and reading nothing would verify nothing.
    read_vec(&mut stream, decrypted_size(size).max(1))
}

pub(crate) fn decrypt(key: Vec<u8>, mut input: Stream, stored_size: u64) -> Stream {
    let mut number = 0_u32;
    from_blocks(decrypted_size(stored_size), move |left| {
        let mut header = read_vec(&mut input, HEADER_BYTES)?;
        let (associated, nonce) = header.split_at_mut(4);
        let cipher = match associated[..2] {
            [0x20, 0] => Cipher::new(&ring::aead::AES_256_GCM, &key)?,
            [0x20, 1] => Cipher::new(&ring::aead::CHACHA20_POLY1305, &key)?,
            _ => return Err(damaged("an encrypted package is not in DARE 2.0")),
        };
        let is_last = nonce[0] & 0x80 != 0;
        ensure(is_last == (left <= PAYLOAD_BYTES), "packages are missing")?;
        for (byte, mask) in nonce[8..].iter_mut().zip(number.to_le_bytes()) {
            *byte ^= mask;
        }
        number = number.wrapping_add(1);
        let sealed = read_vec(&mut input, left.min(PAYLOAD_BYTES) + TAG_BYTES)?;
        cipher.open(nonce, associated, sealed)
    })
}
