//! Wraps and opens data keys and credentials.

use crate::built_in::BuiltInStore;
use crate::cache::LoadingCache;
use crate::check::Checks;
use crate::config::KmsConfig;
use crate::envelope::{Encryption, Envelope, Header, SealedSecret};
use crate::error::KmsError;
use crate::manage::Purpose;
use crate::metrics;
use crate::name::KeyName;
use crate::registry::{KeyVersion, Registry, Source};
use crate::secret_key::SecretKey;
use crate::sources::Sources;
use crate::vault::Vault;
use futures_util::{FutureExt as _, TryFutureExt as _};
use parking_lot::Mutex;
use ringfort_coordinator::Coordinator;
use ringfort_types::id::BucketId;
use ringfort_wire::environment::Environment;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

/// How long a process goes on using a generation for new objects before it reads the key's record again.
pub(crate) const CURRENT_FOR: Duration = Duration::from_secs(1);

/// The keys of a cluster, as one process can reach them. Cheap to clone.
#[derive(Clone)]
pub struct Kms {
    pub(crate) sources: Arc<Sources>,
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) cache_time: Duration,
    /// Held while the master key is created, so that a process does not race itself and leave an unused key behind.
    pub(crate) creating: Arc<tokio::sync::Mutex<()>>,
    pub(crate) checks: Arc<Checks>,
    caches: Arc<Caches>,
    master_key: Arc<Mutex<MasterKeyState>>,
}

/// What [`Kms::prepare`] has found.
#[derive(Clone, PartialEq, Eq)]
enum MasterKeyState {
    Unchecked,
    Usable,
    Unusable(String),
}

struct Caches {
    current: LoadingCache<(KeyName, Purpose), KeyVersion>,
    /// When Vault was last asked for a newer version.
    rotation_checks: LoadingCache<KeyName, ()>,
    materials: LoadingCache<KeyVersion, SecretKey>,
    /// These never expire: an outage of Vault must not stop requests for unencrypted objects.
    credential_keys: LoadingCache<KeyVersion, SecretKey>,
}

impl Kms {
    /// The keys of the coordinator's cluster.
    pub fn new(
        coordinator: Arc<Coordinator>,
        registry: Arc<dyn Registry>,
        config: KmsConfig,
    ) -> Self {
        Self {
            sources: Arc::new(Sources {
                environment: coordinator.environment().clone(),
                built_in: BuiltInStore(coordinator),
                key_file: config.key_file,
                vault: config.vault.map(Vault),
            }),
            registry,
            cache_time: config.cache_time,
            creating: Arc::default(),
            checks: Arc::default(),
            caches: Arc::new(Caches {
                current: LoadingCache::new(),
                rotation_checks: LoadingCache::new(),
                materials: LoadingCache::new(),
                credential_keys: LoadingCache::new(),
            }),
            master_key: Arc::new(Mutex::new(MasterKeyState::Unchecked)),
        }
    }

    /// Wraps the data key of an object in `bucket`.
    ///
    /// # Errors
    /// `NoSuchKey`, or why the key cannot be reached.
    #[boxed]
    pub async fn wrap(
        &self,
        data_key: &[u8; 32],
        how: &Encryption,
        bucket: BucketId,
    ) -> Result<Envelope, KmsError> {
        let (key, header) = match how {
            Encryption::Customer(key) => (key.clone(), Header::Customer),
            Encryption::S3 => {
                let key = self
                    .current_for(&KeyName::master(), Purpose::Objects)
                    .await?;
                (self.material(&key).await?, Header::S3(key, bucket.0))
            }
            Encryption::Kms { key, context } => {
                let key = self.current_for(key, Purpose::Objects).await?;
                (
                    self.material(&key).await?,
                    Header::Kms(key, bucket.0, context.clone()),
                )
            }
        };
        Ok(Envelope::seal(header, &key, data_key, self.environment()))
    }

    /// The data key in an envelope.
    ///
    /// # Errors
    /// If `customer` does not fit the envelope, or why its key cannot be reached.
    #[boxed]
    pub async fn open(
        &self,
        envelope: &Envelope,
        customer: Option<&SecretKey>,
    ) -> Result<SecretKey, KmsError> {
        match (envelope.key(), customer) {
            (None, None) => Err(KmsError::CustomerKeyRequired),
            (Some(_), Some(_)) => Err(KmsError::CustomerKeyNotApplicable),
            (None, Some(key)) => envelope.open(key).ok_or(KmsError::WrongCustomerKey),
            (Some(key), None) => envelope.open_managed(&self.material(key).await?),
        }
    }

    /// The same data key under the current generation; `None` if it already is, or if a customer has the key.
    ///
    /// # Errors
    /// As [`Kms::open`] and [`Kms::wrap`].
    #[boxed]
    pub async fn rewrap(
        &self,
        envelope: &Envelope,
        bucket: BucketId,
    ) -> Result<Option<Envelope>, KmsError> {
        let Some((key, how)) = envelope.key().zip(envelope.encryption()) else {
            return Ok(None);
        };
        let current = self.current_for(&key.name, Purpose::Objects).await?;
        if current.fingerprint == key.fingerprint {
            return Ok(None);
        }
        let data_key = self.open(envelope, None).await?;
        self.wrap(data_key.as_bytes(), &how, bucket).await.map(Some)
    }

    /// The generation that new envelopes use.
    ///
    /// # Errors
    /// As [`Kms::wrap`].
    pub async fn current(&self, name: &KeyName) -> Result<KeyVersion, KmsError> {
        self.current_for(name, Purpose::Other).await
    }

    /// Seals a credential under the master key. It opens only for the same `owner`.
    ///
    /// # Errors
    /// As [`Kms::wrap`].
    #[boxed]
    pub async fn seal_secret(&self, owner: &str, secret: &[u8]) -> Result<SealedSecret, KmsError> {
        let key = self.resolve(&KeyName::master(), Purpose::Other).await?;
        let sealing = self.credential_key(&key).await?;
        let sealed = sealing.seal(owner.as_bytes(), secret, self.environment());
        Ok(SealedSecret { key, sealed })
    }

    /// Opens a credential.
    ///
    /// # Errors
    /// `Corrupt`, or why its key cannot be reached.
    pub async fn open_secret(
        &self,
        owner: &str,
        secret: &SealedSecret,
    ) -> Result<Zeroizing<Vec<u8>>, KmsError> {
        let key = self.credential_key(&secret.key).await?;
        key.open(owner.as_bytes(), &secret.sealed)
            .ok_or_else(|| KmsError::Corrupt(format!("the sealed secret of {owner} is damaged")))
    }

    /// Loads what a gateway needs to check signatures, and updates [`Kms::why_unready`]. Returns the master key's generation.
    ///
    /// # Errors
    /// As [`Kms::wrap`].
    #[boxed]
    pub async fn prepare(&self) -> Result<KeyVersion, KmsError> {
        let loading = async {
            let key = self
                .current_for(&KeyName::master(), Purpose::Gateway)
                .await?;
            self.credential_key(&key).await?;
            Ok(key)
        };
        let loaded = loading.await;
        let state = match &loaded {
            Ok(_) => MasterKeyState::Usable,
            Err(KmsError::KeyMissing(why) | KmsError::Unavailable(why)) => {
                MasterKeyState::Unusable(why.clone())
            }
            // The coordinator's readiness covers missing nodes.
            Err(_) => return loaded,
        };
        let before = std::mem::replace(&mut *self.master_key.lock(), state.clone());
        if before != state
            && let Some(why) = self.why_unready()
        {
            tracing::warn!(why, "not ready");
        }
        loaded
    }

    /// Why this gateway cannot check signatures, if it cannot.
    pub fn why_unready(&self) -> Option<String> {
        let origin = match &*self.master_key.lock() {
            MasterKeyState::Unusable(why) => {
                return Some(format!("waiting for the master key: {why}"));
            }
            MasterKeyState::Unchecked if self.sources.vault.is_some() => "Vault",
            MasterKeyState::Unchecked if self.sources.key_file.is_some() => "the key file",
            MasterKeyState::Unchecked | MasterKeyState::Usable => return None,
        };
        Some(format!("waiting for the master key from {origin}"))
    }

    /// Why [`Kms::prepare`] could not load or create the master key. A node that serves no S3 never tries.
    pub fn master_key_error(&self) -> Option<String> {
        match &*self.master_key.lock() {
            MasterKeyState::Unusable(why) => Some(why.clone()),
            MasterKeyState::Unchecked | MasterKeyState::Usable => None,
        }
    }

    /// Renews the Vault token for as long as it is polled. Returns at once without Vault.
    pub async fn keep_token_alive(&self) {
        if let Some(vault) = &self.sources.vault {
            vault.keep_token_alive(self.environment()).await;
        }
    }

    /// Whether this process has a key file or Vault.
    pub fn is_external(&self) -> bool {
        self.sources.key_file.is_some() || self.sources.vault.is_some()
    }

    async fn current_for(&self, name: &KeyName, purpose: Purpose) -> Result<KeyVersion, KmsError> {
        let load = || self.load_current(name, purpose).boxed();
        self.caches
            .current
            .get(&(name.clone(), purpose), CURRENT_FOR, load)
            .await
    }

    async fn load_current(&self, name: &KeyName, purpose: Purpose) -> Result<KeyVersion, KmsError> {
        let key = self.resolve(name, purpose).await?;
        if key.source() != Source::Vault || self.sources.vault.is_none() {
            return Ok(key);
        }
        let check = async {
            // The cached generation stays in use during an outage.
            if let Err(error) = self.follow_vault(name).await {
                tracing::warn!(%error, key = %name, "cannot check whether Vault has rotated a key");
            }
            Ok(())
        };
        self.caches
            .rotation_checks
            .get(name, self.cache_time, || check.boxed())
            .await?;
        self.resolve(name, purpose).await
    }

    async fn material(&self, key: &KeyVersion) -> Result<SecretKey, KmsError> {
        let max_age = match key.source() {
            Source::BuiltIn => Duration::MAX,
            Source::File | Source::Vault => self.cache_time,
        };
        let load = || {
            let loading = self.sources.load(key);
            loading.inspect_err(|_| metrics::load_failed()).boxed()
        };
        self.caches.materials.get(key, max_age, load).await
    }

    async fn credential_key(&self, key: &KeyVersion) -> Result<SecretKey, KmsError> {
        let load = || {
            async {
                Ok(self
                    .material(key)
                    .await?
                    .derive("ringfort credentials", &[]))
            }
            .boxed()
        };
        self.caches
            .credential_keys
            .get(key, Duration::MAX, load)
            .await
    }

    fn environment(&self) -> &Environment {
        &self.sources.environment
    }
}
