//! SHA-256 and its HMAC, for the hot path of every request and body.
//!
//! They come from aws-lc, whose code is twice as fast as `sha2` on processors without SHA instructions.

use aws_lc_rs::{digest, hmac};

/// An incremental hash.
#[derive(Clone)]
pub(crate) struct Sha256(digest::Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(digest::Context::new(&digest::SHA256))
    }
}

impl std::fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sha256")
    }
}

impl Sha256 {
    pub(crate) fn digest(bytes: &[u8]) -> [u8; 32] {
        array(digest::digest(&digest::SHA256, bytes).as_ref())
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finalize(self) -> [u8; 32] {
        array(self.0.finish().as_ref())
    }
}

/// A key for HMAC-SHA256. Setting it up costs a third of signing a short text.
pub(crate) struct Hmac(hmac::Key);

impl Hmac {
    pub(crate) fn new(key: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    pub(crate) fn sign(&self, bytes: &[u8]) -> [u8; 32] {
        array(hmac::sign(&self.0, bytes).as_ref())
    }
}

fn array(hash: &[u8]) -> [u8; 32] {
    hash.try_into().expect("SHA-256 has 32 bytes")
}
