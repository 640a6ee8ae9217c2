//! Verifies the signatures of a body's chunks. They form a chain: each covers the previous signature, and the first covers the
//! request's signature.
//!
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html> and `sigv4-streaming-trailers.html`.

use crate::error::{ErrorCode, S3Error};
use crate::sha256::{Hmac, Sha256, from_hex};
use subtle::ConstantTimeEq;

/// Checks the signatures of one body's chunks, in order.
#[derive(Clone, derive_more::Debug)]
// Leaves out the signing key, which is secret.
#[debug("ChunkSigner {{ scope: {scope:?}, time_basic: {time_basic:?}, .. }}")]
pub struct ChunkSigner {
    signing_key: [u8; 32],
    scope: String,
    time_basic: String,
    previous_signature: String,
}

impl ChunkSigner {
    pub(super) fn new(
        signing_key: [u8; 32],
        scope: String,
        time_basic: String,
        seed_signature: &[u8; 32],
    ) -> Self {
        Self {
            signing_key,
            scope,
            time_basic,
            previous_signature: hex::encode(seed_signature),
        }
    }

    /// Verifies the next chunk's signature, given the SHA-256 of the chunk's data.
    ///
    /// # Errors
    /// `SignatureDoesNotMatch`.
    pub fn check_chunk(
        &mut self,
        data_sha256: [u8; 32],
        signature: &[u8; 32],
    ) -> Result<(), S3Error> {
        let string_to_sign = format!(
            "AWS4-HMAC-SHA256-PAYLOAD\n{}\n{}\n{}\n{}\n{}",
            self.time_basic,
            self.scope,
            self.previous_signature,
            hex::encode(Sha256::digest(b"")),
            hex::encode(data_sha256),
        );
        self.check(&string_to_sign, signature)
    }

    /// Verifies the trailer's signature. `canonical_trailer` holds each line of the trailer as `name:value\n`.
    ///
    /// # Errors
    /// `SignatureDoesNotMatch`.
    pub fn check_trailer(
        &mut self,
        canonical_trailer: &[u8],
        signature: &[u8; 32],
    ) -> Result<(), S3Error> {
        let string_to_sign = format!(
            "AWS4-HMAC-SHA256-TRAILER\n{}\n{}\n{}\n{}",
            self.time_basic,
            self.scope,
            self.previous_signature,
            hex::encode(Sha256::digest(canonical_trailer)),
        );
        self.check(&string_to_sign, signature)
    }

    fn check(&mut self, string_to_sign: &str, signature: &[u8; 32]) -> Result<(), S3Error> {
        if !is_signature(&Hmac::new(&self.signing_key), string_to_sign, signature) {
            let message = "The request's signature is correct, but that of a chunk or trailer in its body is not.";
            return Err(
                S3Error::with_message(ErrorCode::SignatureDoesNotMatch, message)
                    .with_extra("StringToSign", string_to_sign)
                    .with_extra("SignatureProvided", hex::encode(signature)),
            );
        }
        self.previous_signature = hex::encode(signature);
        Ok(())
    }
}

/// Returns whether `signature` is the HMAC of `text` under `key`. The comparison takes constant time.
pub(super) fn is_signature(key: &Hmac, text: &str, signature: &[u8; 32]) -> bool {
    key.sign(text.as_bytes()).ct_eq(signature).into()
}

/// Decodes a signature. Returns `None` unless the input is 64 hex digits.
pub(super) fn decode_signature(hex_digits: &[u8]) -> Option<[u8; 32]> {
    from_hex(hex_digits)
}
