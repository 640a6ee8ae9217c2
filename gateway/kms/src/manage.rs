//! Creates and rotates keys.
//!
//! Material is stored first and recorded second, by compare-and-set. So of two rivals only one is used, and whatever is used is
//! safe. The loser's material stays in the keyring.

use crate::error::KmsError;
use crate::kms::{CURRENT_FOR, Kms};
use crate::name::KeyName;
use crate::registry::{Generation, KeyVersion, Location, NamedKey, Source};
use crate::sources::needs_line;
use ringfort_wire::task::boxed;
use std::time::Duration;

pub(crate) const ATTEMPTS_MAX: usize = 16;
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
    #[boxed]
    pub async fn create(
        &self,
        name: &KeyName,
        source: Option<Source>,
    ) -> Result<KeyVersion, KmsError> {
        let master = self.resolve(&KeyName::master(), Purpose::Other).await?;
        let exists = || KmsError::KeyExists(name.clone());
        if self.registry.read(name).await?.is_some() {
            return Err(exists());
        }
        let source = match (source, self.sources.preferred(name).await?) {
            (Some(source), _) => source,
            // Keep the new key where the master key is. An operator who keeps the master key off the disks does not expect other
            // keys on them.
            (None, Source::BuiltIn) => self.sources.keeper(&master).await?,
            (None, preferred) => preferred,
        };
        let record = NamedKey::with(None, self.new_generation(name, 1, source).await?)?;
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
    #[boxed]
    pub async fn rotate(
        &self,
        name: &KeyName,
        source: Option<Source>,
        is_forced: bool,
    ) -> Result<KeyVersion, KmsError> {
        let source = self.next_source(name, source).await?;
        let old = self.record(name).await?.current.key;
        match self.sources.load(&old).await {
            Err(KmsError::KeyMissing(_)) if is_forced => {}
            loaded => drop(loaded?),
        }
        let transit_key = match source {
            Source::Vault => self.advance_transit_key(&old).await?,
            Source::BuiltIn | Source::File => None,
        };
        for _ in 0..ATTEMPTS_MAX {
            let found = self.record(name).await?;
            let number = found.next_number();
            let new = match &transit_key {
                Some(transit_key) => self.derive_from(name, number, transit_key).await?,
                None => self.new_generation(name, number, source).await?,
            };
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

    /// Who would keep the generation that [`Kms::rotate`] adds.
    ///
    /// # Errors
    /// If the key's record or the key file cannot be read.
    #[boxed]
    pub async fn next_source(
        &self,
        name: &KeyName,
        wanted: Option<Source>,
    ) -> Result<Source, KmsError> {
        let current = self.resolve(name, Purpose::Other).await?;
        match wanted {
            Some(source) => Ok(source),
            None => self.sources.keeper(&current).await,
        }
    }

    /// Takes over rotations that were made in Vault itself, without waiting for the cache time. Returns the keys that Vault
    /// refuses: they must not hold up the others.
    ///
    /// # Errors
    /// If Vault or the records cannot be reached.
    #[boxed]
    pub async fn refresh(&self) -> Result<Vec<(KeyName, KmsError)>, KmsError> {
        let mut refused = Vec::new();
        let Some(vault) = &self.sources.vault else {
            return Ok(refused);
        };
        for record in self.registry.list().await? {
            if let Err(error) = self.follow_vault(record.name()).await {
                let is_of_vault =
                    matches!(error, KmsError::Unavailable(_) | KmsError::KeyMissing(_));
                if !is_of_vault || !vault.accepts_token().await {
                    return Err(error);
                }
                refused.push((record.name().clone(), error));
            }
        }
        tokio::time::sleep(CURRENT_FOR + MARGIN).await;
        Ok(refused)
    }

    /// A key's current generation, from its record. Only a key without a record is discovered or, if it is the master key, created.
    pub(crate) async fn resolve(
        &self,
        name: &KeyName,
        purpose: Purpose,
    ) -> Result<KeyVersion, KmsError> {
        let mut creating = None;
        for _ in 0..ATTEMPTS_MAX {
            let found = self.registry.read(name).await?;
            if found.is_none() && name.is_master() && creating.is_none() {
                creating = Some(self.creating.lock().await);
                continue;
            }
            let mut record = match &found {
                Some(record) => record.clone(),
                None => self.first_record(name).await?,
            };
            if record.is_provisional {
                let source = self.sources.preferred(name).await?;
                if source != Source::BuiltIn {
                    let new = self.new_generation(name, record.next_number(), source);
                    record = NamedKey::with(Some(&record), new.await?)?;
                }
            }
            // Nobody checks a retired generation, so nothing new may depend on it.
            if record.current.is_retired && purpose == Purpose::Objects {
                return Err(KmsError::KeyMissing(format!(
                    "the KMS key {name} is retired: use another, or give it a new generation with `ringfort kms rotate {name} --force`"
                )));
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
                NamedKey::with(None, self.new_generation(name, 1, source).await?)?
            }
            None => return Err(KmsError::NoSuchKey(name.clone())),
        };
        record.is_provisional = name.is_master() && record.current.key.source() == Source::BuiltIn;
        Ok(record)
    }

    /// A new generation. Its material is safe in `source` when this returns.
    #[boxed]
    async fn new_generation(
        &self,
        name: &KeyName,
        number: u32,
        source: Source,
    ) -> Result<Generation, KmsError> {
        match source {
            Source::BuiltIn => self.sources.create_built_in(name, number).await,
            Source::File => self.sources.take_from_file(name, number).await,
            Source::Vault => self.create_in_vault(name, number).await,
        }
    }

    /// Adds a generation if the key is in Vault, and Vault has a newer version.
    pub(crate) async fn follow_vault(&self, name: &KeyName) -> Result<(), KmsError> {
        for _ in 0..ATTEMPTS_MAX {
            let found = self.record(name).await?;
            let current = &found.current.key;
            let (Location::Vault(wrapped), false) = (&current.location, found.current.is_retired)
            else {
                return Ok(());
            };
            // Another Vault, or a key that was created again under the old name, must not take over.
            if !self.sources.vault()?.is_in_place(current, wrapped).await? {
                return Ok(());
            }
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

    pub(crate) async fn record(&self, name: &KeyName) -> Result<NamedKey, KmsError> {
        let found = self.registry.read(name).await?;
        found.ok_or_else(|| KmsError::NoSuchKey(name.clone()))
    }
}

pub(crate) fn busy() -> KmsError {
    KmsError::Cluster("concurrent changes of a KMS key kept winning; try again".to_owned())
}
