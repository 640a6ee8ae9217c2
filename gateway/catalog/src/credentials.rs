//! Seals secret access keys and the cluster's token keys under the master key.
//!
//! A sealed record has an empty secret and an [`ExtensionTag::SEALED_SECRET`]. Gateways seal unsealed records in the background, and seal all
//! of them again after a rotation. The seeds of roles stay as they are: they are useless without the session key.

use super::Catalog;
use super::access_keys;
use super::error::CatalogError;
use super::record::{self, KeyRecord, Record, SecretRecord, read_extension};
use super::registers::{ATTEMPTS_MAX, READS_AT_ONCE, unless_lost};
use super::token_key::is_token_key;
use crate::error::corrupt;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use ringfort_jobs::report;
use ringfort_kms::{Fingerprint, KeyName, SealedSecret};
use ringfort_types::extensions::{Extension, Extensions};
use ringfort_types::form::ExtensionTag;
use ringfort_wire::link::Pulse;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

const SEALED: Extension<SealedSecret> = Extension::new(ExtensionTag::SEALED_SECRET);
const SECRETS: &str = "secret/";
const CHECK_EVERY: Duration = Duration::from_secs(5);
const RETRY_EVERY: Duration = Duration::from_millis(500);
/// Catches a record that a slow request wrote after the last pass.
const RESEAL_EVERY: Duration = Duration::from_secs(3600);

#[cfg(test)]
ringfort_pins::pin!("catalog-sealed-secret", extensions: [SEALED]);

/// A record with a secret.
pub(super) trait Credential: Record {
    /// Puts in another secret, and returns the old one.
    fn replace_secret(&mut self, secret: &[u8]) -> Vec<u8>;
    fn extensions_mut(&mut self) -> &mut Extensions;
}

impl Credential for KeyRecord {
    fn replace_secret(&mut self, secret: &[u8]) -> Vec<u8> {
        // Nothing is lost: only text is ever sealed here.
        let secret = String::from_utf8_lossy(secret).into_owned();
        std::mem::replace(&mut self.secret, secret).into_bytes()
    }

    fn extensions_mut(&mut self) -> &mut Extensions {
        &mut self.extensions
    }
}

impl Credential for SecretRecord {
    fn replace_secret(&mut self, secret: &[u8]) -> Vec<u8> {
        std::mem::replace(&mut self.secret, secret.to_vec())
    }

    fn extensions_mut(&mut self) -> &mut Extensions {
        &mut self.extensions
    }
}

impl Catalog {
    /// Keeps the master key loaded, and all credentials sealed under its current generation. Never returns.
    #[boxed]
    pub async fn keep_credentials_sealed(&self) {
        let pulse = Pulse::new(self.coordinator.environment().now_ms());
        let mut last_pass: Option<(Fingerprint, Instant)> = None;
        loop {
            let pause = match self.kms.prepare().await {
                Ok(master) => {
                    let current = master.fingerprint;
                    if self.has_unsealed.swap(false, Ordering::Relaxed) {
                        last_pass = None;
                    }
                    if last_pass
                        .is_none_or(|(key, at)| key != current || at.elapsed() > RESEAL_EVERY)
                    {
                        match self.reseal_credentials().await {
                            Ok(_) => last_pass = Some((current, Instant::now())),
                            Err(error) => report::error(&error),
                        }
                    }
                    CHECK_EVERY
                }
                Err(error) => {
                    report::error(&error);
                    RETRY_EVERY
                }
            };
            report::pass_finished();
            pulse.wait(pause).await;
        }
    }

    /// Seals every credential under the master key's current generation. Returns the registers that cannot be opened.
    ///
    /// # Errors
    /// If registers or keys cannot be reached now. It is safe to repeat the call.
    #[boxed]
    pub async fn reseal_credentials(&self) -> Result<Vec<String>, CatalogError> {
        let current = self.kms.current(&KeyName::master()).await?.fingerprint;
        let reseal = |register: String| {
            async move {
                let outcome = if register.starts_with(SECRETS) {
                    self.reseal::<SecretRecord>(&register, current).await
                } else {
                    self.reseal::<KeyRecord>(&register, current).await
                };
                (register, outcome)
            }
            .boxed()
        };
        let registers = self.credential_registers().await?;
        let mut outcomes = stream::iter(registers).map(reseal).buffered(READS_AT_ONCE);
        let mut unreadable = Vec::new();
        while let Some((register, outcome)) = outcomes.next().await {
            match outcome {
                Err(error)
                    if error.is_secret_lost() || matches!(error, CatalogError::Record { .. }) =>
                {
                    tracing::error!(%error, register, "cannot open a credential");
                    unreadable.push(register);
                }
                other => unless_lost(other)?,
            }
        }
        Ok(unreadable)
    }

    /// Deletes those of the registers that hold token keys, so that new ones are created. This ends sessions and listings.
    /// Other secrets cannot be drawn again, so they stay in case their key is found.
    ///
    /// # Errors
    /// If a register could not be changed.
    #[boxed]
    pub async fn discard_token_keys(&self, registers: &[String]) -> Result<(), CatalogError> {
        for register in registers.iter().filter(|it| is_token_key(it)) {
            let found = self.registers.read::<SecretRecord>(register).await?;
            // If it has changed, another process could open it.
            found.swap(None).await?;
        }
        Ok(())
    }

    /// How many credentials each generation seals; under `None`, how many are not sealed.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn count_credentials(
        &self,
    ) -> Result<BTreeMap<Option<Fingerprint>, u64>, CatalogError> {
        let read = |register: String| {
            async move {
                let extensions = if register.starts_with(SECRETS) {
                    self.registers
                        .read::<SecretRecord>(&register)
                        .await?
                        .record
                        .map(|it| it.extensions)
                } else {
                    self.registers
                        .read::<KeyRecord>(&register)
                        .await?
                        .record
                        .map(|it| it.extensions)
                };
                extensions
                    .map(|it| sealed_secret(&register, &it))
                    .transpose()
            }
            .boxed()
        };
        let registers = self.credential_registers().await?;
        let mut found = stream::iter(registers).map(read).buffered(READS_AT_ONCE);
        let mut counts = BTreeMap::new();
        while let Some(credential) = found.next().await {
            if let Some(sealed) = unless_lost(credential)? {
                *counts
                    .entry(sealed.map(|it| it.key.fingerprint))
                    .or_default() += 1;
            }
        }
        Ok(counts)
    }

    /// A record with its secret, as it is to be stored.
    pub(super) async fn seal<T: Credential>(
        &self,
        register: &str,
        mut record: T,
    ) -> Result<T, CatalogError> {
        let secret = record.replace_secret(&[]);
        let sealed = self.kms.seal_secret(register, &secret).await?;
        record.extensions_mut().set(SEALED, Some(&sealed));
        Ok(record)
    }

    /// A stored record, with its secret.
    pub(super) async fn unseal<T: Credential>(
        &self,
        register: &str,
        mut record: T,
    ) -> Result<T, CatalogError> {
        if let Some(sealed) = sealed_secret(register, record.extensions())? {
            let secret = self.kms.open_secret(register, &sealed).await?;
            record.replace_secret(&secret);
            record.extensions_mut().set(SEALED, None);
        } else {
            self.has_unsealed.store(true, Ordering::Relaxed);
        }
        Ok(record)
    }

    /// A record for a backup, which must load without this cluster's master key.
    pub(super) async fn unseal_for_backup<T: Credential>(
        &self,
        register: &str,
        stored: &[u8],
    ) -> Result<Vec<u8>, CatalogError> {
        // A backup also keeps records that this release cannot read.
        let Ok(record) = record::decode::<T>(stored) else {
            return Ok(stored.to_vec());
        };
        match self.unseal(register, record).await {
            Err(error) if error.is_secret_lost() => {
                // One lost secret must not stop backups, but a process without the current master key must not make them.
                self.kms.seal_secret(register, &[]).await?;
                Ok(stored.to_vec())
            }
            plain => Ok(record::encode(&plain?)),
        }
    }

    async fn credential_registers(&self) -> Result<Vec<String>, CatalogError> {
        let mut registers = self.registers.all_names(access_keys::PREFIX).await?;
        registers.extend(self.registers.all_names(SECRETS).await?);
        Ok(registers)
    }

    async fn reseal<T: Credential>(
        &self,
        register: &str,
        current: Fingerprint,
    ) -> Result<(), CatalogError> {
        for _ in 0..ATTEMPTS_MAX {
            let found = self.registers.read::<T>(register).await?;
            let Some(record) = found.record.clone() else {
                return Ok(());
            };
            if sealed_secret(register, record.extensions())?
                .is_some_and(|it| it.key.fingerprint == current)
            {
                return Ok(());
            }
            let plain = self.unseal(register, record).await?;
            let record = self.seal(register, plain).await?;
            if found.swap(Some(&record)).await? {
                return Ok(());
            }
        }
        Err(CatalogError::Busy)
    }
}

fn sealed_secret(
    register: &str,
    extensions: &Extensions,
) -> Result<Option<SealedSecret>, CatalogError> {
    let sealed = read_extension(extensions, SEALED, "the sealed secret");
    sealed.map_err(|source| corrupt(register, source))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::registers::Register;
    use crate::testing::OneNode;
    use crate::{BackupEntry, NewKey, Role};

    /// Stores a record again in the form that has its secret in the clear.
    async fn store_unsealed<T: Credential>(catalog: &Catalog, register: &str) {
        let found: Register<T> = catalog.registers.read(register).await.unwrap();
        let plain = catalog
            .unseal(register, found.record.clone().unwrap())
            .await;
        assert!(found.swap(Some(&plain.unwrap())).await.unwrap());
    }

    async fn is_in_the_clear(catalog: &Catalog, secret: &[u8]) -> bool {
        let mut stored = Vec::new();
        for register in catalog.registers.all_names("").await.unwrap() {
            stored.extend(
                catalog
                    .registers
                    .read_raw(&register)
                    .await
                    .unwrap()
                    .unwrap()
                    .1,
            );
        }
        stored.windows(secret.len()).any(|window| window == secret)
    }

    #[tokio::test]
    async fn new_and_stored_credentials_are_sealed() {
        for is_upgraded in [false, true] {
            let node = OneNode::default();
            let first = node.catalog();
            let key = first.create_key(NewKey::drawn(Role::Admin)).await.unwrap();
            let session_key = first.session_key().await.unwrap();
            if is_upgraded {
                store_unsealed::<KeyRecord>(&first, &format!("key/{}", key.id)).await;
                store_unsealed::<SecretRecord>(&first, "secret/session-tokens").await;
            }
            let secrets = [key.secret.as_bytes(), &session_key[..]];
            for secret in secrets {
                assert_eq!(is_in_the_clear(&first, secret).await, is_upgraded);
            }
            assert_eq!(node.catalog().reseal_credentials().await, Ok(Vec::new()));
            for secret in secrets {
                assert!(!is_in_the_clear(&first, secret).await);
            }
            let other = node.catalog();
            assert_eq!(
                other.access_key(&key.id).await.unwrap().unwrap().secret,
                key.secret
            );
            assert_eq!(other.session_key().await.unwrap(), session_key);
        }
    }

    #[tokio::test]
    async fn a_node_without_the_external_master_key_creates_only_the_first_access_key() {
        let node = OneNode::default();
        let gateway = node.catalog_with_keys(&[1]);
        gateway.kms.prepare().await.unwrap();
        let first = NewKey {
            id: Some("first".to_owned()),
            secret: Some("the-first-secret".to_owned()),
            ..NewKey::drawn(Role::Admin)
        };
        assert!(node.catalog().create_key(first.clone()).await.is_err());
        node.catalog()
            .create_first_key(first.clone(), false)
            .await
            .unwrap();
        assert!(gateway.access_key("first").await.unwrap().is_some());
        assert!(gateway.has_unsealed.load(Ordering::Relaxed));
        gateway.reseal_credentials().await.unwrap();
        node.catalog().create_first_key(first, false).await.unwrap();
        assert!(!is_in_the_clear(&gateway, b"the-first-secret").await);
        assert!(node.catalog().save_registers(None, 100).await.is_err());
    }

    #[tokio::test]
    async fn sealing_does_not_bring_back_a_deleted_key() {
        let node = OneNode::default();
        let first = node.catalog();
        let key = first.create_key(NewKey::drawn(Role::Admin)).await.unwrap();
        store_unsealed::<KeyRecord>(&first, &format!("key/{}", key.id)).await;
        let (other, id) = (node.catalog(), key.id.clone());
        node.after_read(&format!("key/{id}"), async move {
            other.forget_key(&id).await.unwrap()
        });
        node.catalog().reseal_credentials().await.unwrap();
        assert!(node.was_interrupted());
        assert_eq!(node.catalog().access_key(&key.id).await, Ok(None));
    }

    #[tokio::test]
    async fn a_backup_loads_without_the_master_key() {
        let catalog = OneNode::default().catalog();
        let key = catalog
            .create_key(NewKey::drawn(Role::Admin))
            .await
            .unwrap();
        let (saved, _) = catalog.save_registers(None, 100).await.unwrap();
        let (name, _, value) = saved.iter().find(|it| it.0.starts_with("key/")).unwrap();
        let Ok(BackupEntry::Key(loaded, ..)) = BackupEntry::read(name, value) else {
            panic!("the record is an access key");
        };
        assert_eq!(loaded.secret, Some(key.secret));
    }
}
