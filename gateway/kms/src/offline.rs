//! Opens envelopes without a cluster, with the keys that an operator has at hand.

use crate::config::VaultConfig;
use crate::envelope::Envelope;
use crate::error::KmsError;
use crate::registry::{KeyVersion, Location};
use crate::secret_key::{Fingerprint, SecretKey};
use crate::vault::Vault;
use std::collections::BTreeMap;

/// Key material of any origin. Vault is asked once for each generation.
#[derive(Default)]
pub struct OfflineKeys {
    generations: BTreeMap<Fingerprint, Result<SecretKey, KmsError>>,
    customer_keys: Vec<SecretKey>,
    vault: Option<Vault>,
}

impl OfflineKeys {
    /// `generations` come from key files, exports or keyrings. `customer_keys` are those of SSE-C.
    pub fn new(
        generations: Vec<SecretKey>,
        customer_keys: Vec<SecretKey>,
        vault: Option<VaultConfig>,
    ) -> Self {
        Self {
            generations: generations
                .into_iter()
                .map(|it| (it.fingerprint(), Ok(it)))
                .collect(),
            customer_keys,
            vault: vault.map(Vault),
        }
    }

    /// The data key in a stored envelope.
    ///
    /// # Errors
    /// `Corrupt`, or why its key is not at hand.
    pub async fn open(&mut self, encoded: &[u8]) -> Result<SecretKey, KmsError> {
        let envelope = Envelope::decode(encoded)?;
        let Some(key) = envelope.key() else {
            let opened = self.customer_keys.iter().find_map(|it| envelope.open(it));
            let why = "it needs its customer's key (SSE-C): add that to --sse-c-key-file";
            return opened.ok_or_else(|| KmsError::KeyMissing(why.to_owned()));
        };
        envelope.open_managed(&self.generation(key).await?)
    }

    /// The material of one generation.
    ///
    /// # Errors
    /// Why it is not at hand.
    pub async fn generation(&mut self, key: &KeyVersion) -> Result<SecretKey, KmsError> {
        let material = match self.generations.get(&key.fingerprint) {
            Some(known) => known.clone(),
            None => self.load(key).await,
        };
        self.generations.insert(key.fingerprint, material.clone());
        material
    }

    async fn load(&self, key: &KeyVersion) -> Result<SecretKey, KmsError> {
        let remedy = match (&key.location, &self.vault) {
            (Location::Vault(wrapped), Some(vault)) => return vault.decrypt(key, wrapped).await,
            (Location::Vault(_), None) => "--vault-address",
            (Location::File, _) => "its --kms-key-file",
            (Location::BuiltIn, _) => "an export as --kms-key-file, or a node's --keyring",
        };
        Err(KmsError::KeyMissing(format!(
            "it needs {key}: give {remedy}"
        )))
    }
}
