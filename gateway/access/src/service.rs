//! The state that authentication, IAM and STS share.

use crate::authorization::minio_users::{has_minio_policy, is_from_minio};
use crate::oidc::Providers;
use crate::people::People;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use ringfort_catalog::{AccessKey, CacheGeneration, Catalog};
use ringfort_s3::origin::Origin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How many sessions a gateway caches.
const SESSIONS_CACHED: usize = 10_000;

/// How often the log mentions denied requests whose client is unknown. Anybody can send those.
const UNKNOWN_CLIENT_LOG_EVERY: Duration = Duration::from_secs(60);

/// Resolves credentials, and backs the IAM and STS APIs.
pub struct IdentityService {
    catalog: Catalog,
    /// Sessions of temporary credentials, by the hash of their token. An entry is valid for as long as a cached access key.
    pub(crate) sessions: Cache<[u8; 32], (CacheGeneration, Arc<AccessKey>)>,
    /// Verifies web identity tokens.
    pub oidc_providers: Providers,
    /// Signs people in as users.
    pub people: Arc<People>,
    minio: Option<MinioSessions>,
    unknown_client_logged: Mutex<Option<Instant>>,
}

/// How a session without a role gets MinIO's meaning of its policy. Only MinIO has the calls that give such a session a policy.
#[derive(Clone, Copy)]
pub struct MinioSessions {
    /// Translates a session's policy.
    pub translate: fn(&str) -> String,
    /// Whether that applies to every key, and not only to those whose user or policies came from MinIO.
    pub is_for_all: bool,
}

impl IdentityService {
    /// A service that knows no provider.
    pub fn new(catalog: Catalog) -> Arc<Self> {
        let people = People::off(catalog.clone());
        Self::with_providers(catalog, Providers::new(&[], &[]), people, None)
    }

    /// A service that accepts the web identity tokens of these providers, and signs these people in.
    pub fn with_providers(
        catalog: Catalog,
        oidc_providers: Providers,
        people: People,
        minio: Option<MinioSessions>,
    ) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            sessions: Cache::new(SESSIONS_CACHED),
            oidc_providers,
            people: Arc::new(people),
            minio,
            unknown_client_logged: Mutex::default(),
        })
    }

    /// Where keys, users and roles are stored.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Tells the operator if a request may have been denied because policies did not know its client's address.
    ///
    /// The client's error does not say so, because it must reveal nothing about the policies or the object.
    pub fn note_denial(&self, origin: Origin) {
        if !origin.is_address_unknown {
            return;
        }
        let mut logged = self.unknown_client_logged.lock();
        if logged.is_none_or(|at| at.elapsed() >= UNKNOWN_CLIENT_LOG_EVERY) {
            *logged = Some(Instant::now());
            tracing::info!(
                forwarded_by = origin.address.map(tracing::field::display),
                "denied a forwarded request whose client is unknown. If a policy depends on aws:SourceIp or TLS, name each of \
                 your proxies with --trusted-proxy, and make them send X-Forwarded-For"
            );
        }
    }

    /// How the key's sessions follow MinIO; `None`: they follow AWS.
    pub(crate) fn minio_sessions(&self, key: &AccessKey) -> Option<MinioSessions> {
        self.minio
            .filter(|it| it.is_for_all || is_from_minio(key) || has_minio_policy(key))
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }
}
