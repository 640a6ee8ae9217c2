//! The keys that seal tokens for clients: shared by all gateways, and created by the first that needs them.

use super::Catalog;
use super::error::CatalogError;
use super::key_cache::CacheGeneration;
use super::record::SecretRecord;
use super::registers::{ATTEMPTS_MAX, Register};
use ringfort_wire::task::boxed;
use std::sync::{Arc, OnceLock};

const LISTINGS: &str = "secret/list-tokens";
const SESSIONS: &str = "secret/session-tokens";
const KEY_BYTES: usize = 32;

pub(super) fn is_token_key(register: &str) -> bool {
    [LISTINGS, SESSIONS].contains(&register)
}

impl Catalog {
    /// The key that seals the continuation tokens of listings. Once created, it never changes.
    ///
    /// # Errors
    /// If the register could not be read or written.
    pub async fn token_key(&self) -> Result<Arc<[u8]>, CatalogError> {
        self.secret(LISTINGS, &self.token_key).await
    }

    /// The key that seals the tokens of temporary credentials. Once created, it never changes.
    ///
    /// # Errors
    /// As [`Catalog::token_key`].
    pub async fn session_key(&self) -> Result<Arc<[u8]>, CatalogError> {
        self.secret(SESSIONS, &self.session_key).await
    }

    /// Take this before reading something that will be cached for as long as access keys are.
    pub fn turn(&self) -> CacheGeneration {
        self.keys.turn()
    }

    /// Whether data read after `turn` was taken is still valid.
    pub fn still_holds(&self, turn: CacheGeneration) -> bool {
        self.keys.holds(turn, self.moment())
    }

    async fn secret(
        &self,
        register: &str,
        known: &OnceLock<Arc<[u8]>>,
    ) -> Result<Arc<[u8]>, CatalogError> {
        match known.get() {
            Some(key) => Ok(Arc::clone(key)),
            None => self.read_secret(register, known).await,
        }
    }

    #[boxed]
    async fn read_secret(
        &self,
        register: &str,
        known: &OnceLock<Arc<[u8]>>,
    ) -> Result<Arc<[u8]>, CatalogError> {
        for _ in 0..ATTEMPTS_MAX {
            let found: Register<SecretRecord> = self.registers.read(register).await?;
            if let Some(record) = found.record {
                let key: Arc<[u8]> = self.unseal(register, record).await?.secret.into();
                return Ok(Arc::clone(known.get_or_init(|| key)));
            }
            let mut secret = vec![0; KEY_BYTES];
            self.coordinator.environment().fill(&mut secret);
            let record = SecretRecord {
                secret,
                extensions: Default::default(),
            };
            let record = self.seal(register, record).await?;
            // Read again either way: the register holds the key, whoever wrote it.
            found.swap(Some(&record)).await?;
        }
        Err(CatalogError::Busy)
    }
}
