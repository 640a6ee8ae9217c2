//! Creates, rotates, exports and imports keys.
//!
//! Material is stored first and recorded second, by compare-and-set. So of two rivals only one is used, and whatever is used is
//! safe. The loser's material stays in the keyring.

use crate::error::KmsError;
use crate::key_file::KeyFile;
use crate::kms::{CURRENT_FOR, Kms};
use crate::name::KeyName;
use crate::registry::{KeyVersion, Location, NamedKey, Source};
use crate::secret_key::SecretKey;
use crate::sources::{entry, needs_line};
use futures_util::FutureExt as _;
use ringfort_wire::message::KeyringEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const ATTEMPTS_MAX: usize = 16;
/// Allows for clocks that run at different rates.
const MARGIN: Duration = Duration::from_millis(100);

/// Why a key is looked up. Its record notes the first use of some kinds.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    Objects,
    Gateway,
    Other,
}

impl Kms {
    /// Creates a named key. Without a `source`, it is kept as this process's settings or the master key suggest.
    ///
    /// # Errors
    /// `KeyExists`, `Invalid`, or why the source cannot be reached.
    pub async fn create(
        &self,
        name: &KeyName,
        source: Option<Source>,
    ) -> Result<KeyVersion, KmsError> {
        let master = self
            .resolve(&KeyName::master(), Purpose::Other)
            .boxed()
            .await?;
        let exists = || KmsError::KeyExists(name.clone());
        if self.registry.read(name).await?.is_some() {
            return Err(exists());
        }
        let source = match (source, self.sources.preferred(name).await?) {
            (Some(source), _) => source,
            // Whoever keeps the master key off the disks does not expect other keys there.
            (None, Source::BuiltIn) => self.sources.keeper(&master).await?,
            (None, preferred) => preferred,
        };
        let record = NamedKey::with(None, self.sources.create(name, 1, source).boxed().await?)?;
        for _ in 0..ATTEMPTS_MAX {
            self.registry.swap(None, &record).await?;
            // A client's request may have discovered the new key first.
            match self.registry.read(name).await? {
                Some(found) if found.current.key == record.current.key => {
                    return Ok(found.current.key);
                }
                Some(_) => return Err(exists()),
                None => {}
            }
        }
        Err(busy())
    }

    /// Adds a generation, by default in the source of the current one. When this returns, all gateways use it for new objects.
    ///
    /// # Errors
    /// `KeyMissing` if the current generation cannot be found, unless `is_forced`; otherwise as [`Kms::create`].
    pub async fn rotate(
        &self,
        name: &KeyName,
        source: Option<Source>,
        is_forced: bool,
    ) -> Result<KeyVersion, KmsError> {
        let old = self.resolve(name, Purpose::Other).boxed().await?;
        let source = match source {
            Some(source) => source,
            None => self.sources.keeper(&old).await?,
        };
        match self.sources.load(&old).boxed().await {
            Err(KmsError::KeyMissing(_)) if is_forced => {}
            Err(error) => return Err(error),
            Ok(_) => {
                if let (Source::Vault, Location::Vault(wrapped)) = (source, &old.location) {
                    self.sources.vault()?.rotate(&wrapped.transit_key).await?;
                }
            }
        }
        for _ in 0..ATTEMPTS_MAX {
            let found = self.record(name).await?;
            let new = self
                .sources
                .create(name, found.next_number(), source)
                .boxed()
                .await?;
            if found
                .generations()
                .any(|it| it.key.fingerprint == new.key.fingerprint)
            {
                return Err(needs_line(name));
            }
            let record = NamedKey::with(Some(&found), new)?;
            if self.registry.swap(Some(&found), &record).await? {
                tokio::time::sleep(CURRENT_FOR + MARGIN).await;
                return Ok(record.current.key);
            }
        }
        Err(busy())
    }

    /// Takes over rotations that were made in Vault itself, without waiting for the cache time.
    ///
    /// # Errors
    /// If Vault or the records cannot be reached.
    pub async fn refresh(&self) -> Result<(), KmsError> {
        if self.sources.vault.is_none() {
            return Ok(());
        }
        for record in self.registry.list().await? {
            match self.follow_vault(record.name()).boxed().await {
                // A key that was deleted in Vault must not hold up the others. Whoever uses it gets the error.
                Ok(()) | Err(KmsError::KeyMissing(_)) => {}
                Err(error) => return Err(error),
            }
        }
        tokio::time::sleep(CURRENT_FOR + MARGIN).await;
        Ok(())
    }

    /// All built-in keys that the reachable nodes have, including generations that no record names.
    ///
    /// # Errors
    /// If a recorded generation may be on a node that does not answer.
    pub async fn export(&self) -> Result<KeyFile, KmsError> {
        self.resolve(&KeyName::master(), Purpose::Other)
            .boxed()
            .await?;
        let records = self.registry.list().await?;
        let keyrings = self.sources.built_in.keyrings().await;
        let entries: BTreeSet<KeyringEntry> =
            keyrings.into_values().flat_map(|it| it.entries).collect();
        let mut keys = Vec::new();
        for entry in entries {
            keys.push((KeyName::parse(&entry.name)?, SecretKey::new(entry.material)));
        }
        let held: BTreeSet<_> = keys.iter().map(|(_, key)| key.fingerprint()).collect();
        for record in &records {
            for key in record.generations().map(|it| &it.key).collect::<Vec<_>>() {
                if key.source() == Source::BuiltIn && !held.contains(&key.fingerprint) {
                    let found = self.sources.built_in.find(key).await?;
                    keys.extend(found.map(|material| (key.name.clone(), material)));
                }
            }
        }
        let current: BTreeSet<_> = records
            .iter()
            .map(|it| it.current.key.fingerprint)
            .collect();
        keys.sort_by_cached_key(|(name, key)| (name.clone(), current.contains(&key.fingerprint())));
        Ok(KeyFile(keys))
    }

    /// Records that an operator has saved the generations with these fingerprints.
    ///
    /// # Errors
    /// If a record cannot be changed.
    pub async fn mark_exported(&self, fingerprints: &BTreeSet<String>) -> Result<(), KmsError> {
        'keys: for mut found in self.registry.list().await? {
            for _ in 0..ATTEMPTS_MAX {
                let mut record = found.clone();
                for generation in record.older.iter_mut().chain([&mut record.current]) {
                    generation.is_exported |=
                        fingerprints.contains(&generation.key.fingerprint.to_string());
                }
                if record == found || self.registry.swap(Some(&found), &record).await? {
                    continue 'keys;
                }
                found = self.record(record.name()).await?;
            }
            return Err(busy());
        }
        Ok(())
    }

    /// Adds keys to the built-in store. A name that exists keeps its current generation. Returns how many were new.
    ///
    /// # Errors
    /// If too few nodes answer. It is safe to repeat the call.
    pub async fn import(&self, file: &KeyFile) -> Result<usize, KmsError> {
        self.check_level()?;
        let mut entries = BTreeMap::new();
        for entry in self.sources.built_in.entries().await? {
            entries.insert((entry.name.clone(), entry.material), entry);
        }
        let before = entries.len();
        let mut numbers = BTreeMap::<&KeyName, u32>::new();
        for (name, material) in &file.0 {
            let number = numbers.entry(name).or_default();
            *number = number.saturating_add(1);
            let new = entry(name, *number, material);
            entries
                .entry((new.name.clone(), new.material))
                .or_insert(new);
        }
        let added = entries.len() - before;
        self.sources
            .built_in
            .store(entries.into_values().collect())
            .await?;
        for name in numbers.into_keys() {
            self.resolve(name, Purpose::Other).boxed().await?;
        }
        let fingerprints = file
            .0
            .iter()
            .map(|(_, key)| key.fingerprint().to_string())
            .collect();
        self.mark_exported(&fingerprints).await?;
        Ok(added)
    }

    /// A key's current generation, from its record. Only a key without a record is discovered or, if it is the master key, created.
    pub(crate) async fn resolve(
        &self,
        name: &KeyName,
        purpose: Purpose,
    ) -> Result<KeyVersion, KmsError> {
        self.check_level()?;
        let mut creating = None;
        for _ in 0..ATTEMPTS_MAX {
            let found = self.registry.read(name).await?;
            if found.is_none() && name.is_master() && creating.is_none() {
                creating = Some(self.creating.lock().await);
                continue;
            }
            let mut record = match &found {
                Some(record) => record.clone(),
                None => self.first_record(name).boxed().await?,
            };
            if record.is_provisional {
                let source = self.sources.preferred(name).await?;
                if source != Source::BuiltIn {
                    let new = self.sources.create(name, record.next_number(), source);
                    record = NamedKey::with(Some(&record), new.boxed().await?)?;
                }
            }
            record.is_provisional &= purpose == Purpose::Other;
            record.current.is_used |= purpose == Purpose::Objects;
            if found.as_ref() == Some(&record)
                || self.registry.swap(found.as_ref(), &record).await?
            {
                return Ok(record.current.key);
            }
        }
        Err(busy())
    }

    async fn first_record(&self, name: &KeyName) -> Result<NamedKey, KmsError> {
        let mut record = match self.sources.discover(name).await? {
            Some(record) => record,
            None if name.is_master() => {
                let source = self.sources.preferred(name).await?;
                NamedKey::with(None, self.sources.create(name, 1, source).await?)?
            }
            None => return Err(KmsError::NoSuchKey(name.clone())),
        };
        record.is_provisional = name.is_master() && record.current.key.source() == Source::BuiltIn;
        Ok(record)
    }

    /// Adds a generation if the key is in Vault, and Vault has a newer version.
    pub(crate) async fn follow_vault(&self, name: &KeyName) -> Result<(), KmsError> {
        for _ in 0..ATTEMPTS_MAX {
            let found = self.record(name).await?;
            let current = &found.current.key;
            let Location::Vault(wrapped) = &current.location else {
                return Ok(());
            };
            // Another Vault, or a key that was created again under the old name, must not take over.
            self.sources.load(current).await?;
            let latest =
                self.sources
                    .derive_from_vault(name, found.next_number(), &wrapped.transit_key);
            let Some(new) = latest
                .await?
                .filter(|it| it.key.vault_version() > current.vault_version())
            else {
                return Ok(());
            };
            let record = NamedKey::with(Some(&found), new)?;
            if self.registry.swap(Some(&found), &record).await? {
                tracing::info!(key = %name, generation = found.next_number(), "Vault has rotated a key");
                return Ok(());
            }
        }
        Err(busy())
    }

    async fn record(&self, name: &KeyName) -> Result<NamedKey, KmsError> {
        let found = self.registry.read(name).await?;
        found.ok_or_else(|| KmsError::NoSuchKey(name.clone()))
    }
}

fn busy() -> KmsError {
    KmsError::Cluster("concurrent changes of a KMS key kept winning; try again".to_owned())
}
