//! The state that authentication, IAM and STS share.

use crate::oidc::Providers;
use crate::people::People;
use quick_cache::sync::Cache;
use ringfort_catalog::{AccessKey, CacheGeneration, Catalog};
use std::sync::Arc;

/// How many sessions a gateway caches.
const SESSIONS_CACHED: usize = 10_000;

/// Resolves credentials, and backs the IAM and STS APIs.
pub struct IdentityService {
    catalog: Catalog,
    /// Sessions of temporary credentials, by the hash of their token. An entry is valid for as long as a cached access key.
    pub(crate) sessions: Cache<[u8; 32], (CacheGeneration, Arc<AccessKey>)>,
    /// Verifies web identity tokens.
    pub oidc_providers: Providers,
    /// Signs people in as users.
    pub people: Arc<People>,
}

impl IdentityService {
    /// A service that knows no provider.
    #[must_use]
    pub fn new(catalog: Catalog) -> Arc<Self> {
        let people = People::off(catalog.clone());
        Self::with_providers(catalog, Providers::new(&[], &[]), people)
    }

    /// A service that accepts the web identity tokens of these providers, and signs these people in.
    #[must_use]
    pub fn with_providers(
        catalog: Catalog,
        oidc_providers: Providers,
        people: People,
    ) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            sessions: Cache::new(SESSIONS_CACHED),
            oidc_providers,
            people: Arc::new(people),
        })
    }

    /// Where keys, users and roles are stored.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }
}
