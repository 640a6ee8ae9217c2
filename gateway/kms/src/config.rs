//! Where a process finds keys besides the built-in ones.

use crate::error::KmsError;
use crate::name::KeyName;
use ringfort_http_client::HttpClient;
use ringfort_wire::blocking::spawn_blocking;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use zeroize::Zeroizing;

const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The settings of a [`Kms`](crate::Kms).
#[derive(Clone, Debug)]
pub struct KmsConfig {
    /// The text of a [`KeyFile`](crate::KeyFile).
    pub key_file: Option<SecretText>,
    /// Vault or OpenBao.
    pub vault: Option<VaultConfig>,
    /// How long a key from either is used for objects before it is fetched again.
    pub cache_time: Duration,
}

impl KmsConfig {
    /// Whether a key file or Vault is set.
    pub fn is_external(&self) -> bool {
        self.key_file.is_some() || self.vault.is_some()
    }
}

impl Default for KmsConfig {
    fn default() -> Self {
        Self {
            key_file: None,
            vault: None,
            cache_time: Duration::from_secs(300),
        }
    }
}

/// How to reach a transit engine.
#[derive(Clone, derive_more::Debug)]
#[debug("VaultConfig({address}, {mount})")]
pub struct VaultConfig {
    /// The server's URL, without a trailing slash.
    pub address: String,
    /// The path at which the engine is mounted.
    pub mount: String,
    /// The namespace, if the server has any.
    pub namespace: Option<String>,
    /// The transit key behind the master key. Other keys have the same name in Vault.
    pub master_key: KeyName,
    /// The token.
    pub token: SecretText,
    /// Carries the requests.
    pub http: Arc<dyn HttpClient>,
}

type ReadText = dyn Fn() -> Result<String, String> + Send;

/// A secret that is read again for each use, so an operator can replace it without a restart.
#[derive(Clone, derive_more::Debug)]
#[debug("SecretText(..)")]
pub struct SecretText(Arc<Mutex<ReadText>>);

impl SecretText {
    /// `read` may block.
    pub fn new(read: impl Fn() -> Result<String, String> + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(read)))
    }

    /// The secret as it is now. `what` names it in errors.
    ///
    /// # Errors
    /// If it cannot be read in time.
    pub async fn read(&self, what: &str) -> Result<Zeroizing<String>, KmsError> {
        let reading = async {
            // With the lock, a hung file system takes only one thread.
            let read = Arc::clone(&self.0).lock_owned().await;
            spawn_blocking(move || (*read)()).await
        };
        let why = match tokio::time::timeout(READ_TIMEOUT, reading).await {
            Ok(Ok(Ok(text))) => return Ok(Zeroizing::new(text)),
            Ok(Ok(Err(why))) => why,
            Ok(Err(_)) | Err(_) => "reading it takes too long".to_owned(),
        };
        Err(KmsError::Unavailable(format!("cannot use {what}: {why}")))
    }
}
