//! Derives and caches signing keys. Signature Version 4 does not sign with the secret itself, but with a key that is derived from
//! the secret, the day, the region and the service.

use super::parse::SignatureClaim;
use crate::sha256::Hmac;
use aws_sigv4::sign::v4::generate_signing_key;
use quick_cache::sync::Cache;
use std::sync::Arc;

/// The number of signing keys to cache. They take about 1.5 MiB.
const SIGNING_KEYS_MAX: usize = 1024;

pub(super) struct SigningKey {
    pub(super) bytes: [u8; 32],
    /// An HMAC that is already initialised with `bytes`.
    pub(super) hmac: Hmac,
}

/// A cache of signing keys, indexed by a hash of the secret, day, region and service that each is derived from.
pub(super) struct SigningKeys(Cache<[u8; 32], Arc<SigningKey>>);

impl SigningKeys {
    pub(super) fn new() -> Self {
        Self(Cache::new(SIGNING_KEYS_MAX))
    }

    /// Returns the signing key for `secret` and the claim's day, region and service. Derives the key if it is not cached.
    pub(super) fn of(&self, secret: &str, claim: &SignatureClaim) -> Arc<SigningKey> {
        let region = &claim.credential.region;
        let service = claim.credential.service.name();
        let mut hasher = blake3::Hasher::new();
        for field in [claim.time.day(), region.as_str(), service, secret] {
            // The length prefix keeps different lists of fields from producing the same bytes.
            hasher.update(&u64::try_from(field.len()).unwrap_or(u64::MAX).to_le_bytes());
            hasher.update(field.as_bytes());
        }
        let id: [u8; 32] = hasher.finalize().into();
        if let Some(key) = self.0.get(&id) {
            return key;
        }
        let derived = generate_signing_key(secret, claim.time.to_system_time(), region, service);
        let mut bytes = [0; 32];
        bytes.copy_from_slice(derived.as_ref());
        let hmac = Hmac::new(&bytes);
        let key = Arc::new(SigningKey { bytes, hmac });
        self.0.insert(id, Arc::clone(&key));
        key
    }
}
