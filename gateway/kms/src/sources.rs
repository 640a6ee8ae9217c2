//! Finds and creates key material in the three places that keep it. Nothing is cached or recorded here.

use crate::built_in::{BUILT_IN_MAX, BuiltInStore, store_is_full};
use crate::config::SecretText;
use crate::error::KmsError;
use crate::key_file::KeyFile;
use crate::name::KeyName;
use crate::registry::{GENERATIONS_MAX, Generation, KeyVersion, Location, NamedKey, Source};
use crate::secret_key::SecretKey;
use crate::vault::Vault;
use ringfort_wire::environment::Environment;
use ringfort_wire::message::KeyringEntry;

const KEY_FILE: &str = "the key file";

pub(crate) struct Sources {
    pub(crate) built_in: BuiltInStore,
    pub(crate) key_file: Option<SecretText>,
    pub(crate) vault: Option<Vault>,
    pub(crate) environment: Environment,
}

impl Sources {
    /// A generation's material, checked against its fingerprint.
    pub(crate) async fn load(&self, key: &KeyVersion) -> Result<SecretKey, KmsError> {
        if let Location::Vault(wrapped) = &key.location {
            let vault = self.vault.as_ref().ok_or_else(|| self.missing(key))?;
            return vault.decrypt(key, wrapped).await;
        }
        // Exports and imports move keys between the file and the nodes, so either may have it.
        let file = self.file().await;
        if let Some(found) = file.as_ref().ok().and_then(|it| it.find(key.fingerprint)) {
            return Ok(found.clone());
        }
        match self.built_in.find(key).await {
            Ok(Some(found)) => Ok(found),
            Err(error) if key.source() == Source::BuiltIn => Err(error),
            Ok(None) | Err(_) => Err(file.err().unwrap_or_else(|| self.missing(key))),
        }
    }

    /// Whether this process has the settings for a source.
    pub(crate) fn is_configured(&self, source: Source) -> bool {
        match source {
            Source::BuiltIn => true,
            Source::File => self.key_file.is_some(),
            Source::Vault => self.vault.is_some(),
        }
    }

    pub(crate) fn missing(&self, key: &KeyVersion) -> KmsError {
        KmsError::KeyMissing(match key.source() {
            Source::BuiltIn => format!("no node has {key}: restore it with `ringfort kms import`"),
            Source::File if self.key_file.is_some() => {
                format!("the key file does not contain {key}: put its line back")
            }
            Source::File => {
                format!("{key} is in a key file, but this process has no --kms-key-file")
            }
            Source::Vault => format!("{key} is in Vault, but this process has no --vault-address"),
        })
    }

    /// The key file; empty if none is set.
    pub(crate) async fn file(&self) -> Result<KeyFile, KmsError> {
        let Some(file) = &self.key_file else {
            return Ok(KeyFile::default());
        };
        KeyFile::parse(&file.read(KEY_FILE).await?)
            .map_err(|why| KmsError::Unavailable(format!("cannot use {KEY_FILE}: {why}")))
    }

    pub(crate) fn vault(&self) -> Result<&Vault, KmsError> {
        let unset = || KmsError::Invalid("this process has no --vault-address".to_owned());
        self.vault.as_ref().ok_or_else(unset)
    }

    /// Where this process's settings put a new key of this name.
    pub(crate) async fn preferred(&self, name: &KeyName) -> Result<Source, KmsError> {
        Ok(if self.file().await?.newest(name).is_some() {
            Source::File
        } else if self.vault.is_some() {
            Source::Vault
        } else {
            Source::BuiltIn
        })
    }

    /// Who keeps a generation now. An operator may have moved a built-in one into the key file.
    pub(crate) async fn keeper(&self, key: &KeyVersion) -> Result<Source, KmsError> {
        let is_moved =
            key.source() == Source::BuiltIn && self.file().await?.find(key.fingerprint).is_some();
        Ok(if is_moved { Source::File } else { key.source() })
    }

    /// The record for a key that has none, if a source already has the key: an operator has put it there, or a recovery has lost
    /// its record.
    pub(crate) async fn discover(&self, name: &KeyName) -> Result<Option<NamedKey>, KmsError> {
        if let Some(record) = self.discover_external(name).await? {
            return Ok(Some(record));
        }
        let mut entries = Vec::from_iter(self.built_in.entries().await?);
        entries.retain(|entry| entry.name == name.as_str());
        let record = self.record_of(name, &entries)?;
        if record.is_some() {
            // An interrupted creation may have left them on a single node.
            self.built_in.store(entries).await?;
        }
        Ok(record)
    }

    /// Like `discover`, but only from the key file or Vault.
    pub(crate) async fn discover_external(
        &self,
        name: &KeyName,
    ) -> Result<Option<NamedKey>, KmsError> {
        let external = match self.preferred(name).await? {
            Source::File => Some(self.take_from_file(name, 1).await?),
            Source::Vault => {
                self.derive_from_vault(name, 1, self.vault()?.transit_key(name))
                    .await?
            }
            Source::BuiltIn => None,
        };
        external.map(|it| NamedKey::with(None, it)).transpose()
    }

    /// The record for a key's built-in entries, oldest first. Races and imports can leave more of them than a record holds; the
    /// envelopes of the oldest open without it.
    pub(crate) fn record_of(
        &self,
        name: &KeyName,
        entries: &[KeyringEntry],
    ) -> Result<Option<NamedKey>, KmsError> {
        let mut record = None;
        for entry in &entries[entries.len().saturating_sub(GENERATIONS_MAX)..] {
            let material = SecretKey::new(entry.material);
            let generation = self.generation(name, entry.generation, &material, Location::BuiltIn);
            record = Some(NamedKey::with(record.as_ref(), generation)?);
        }
        Ok(record)
    }

    /// A new generation. Its material is safe on the nodes when this returns.
    pub(crate) async fn create_built_in(
        &self,
        name: &KeyName,
        number: u32,
    ) -> Result<Generation, KmsError> {
        // A store needs its first master key, whatever it has imported.
        let is_needed = name.is_master() && number == 1;
        if !is_needed && self.built_in.entries().await?.len() >= BUILT_IN_MAX {
            return Err(store_is_full());
        }
        let material = SecretKey::random(&self.environment);
        self.built_in
            .store(vec![entry(name, number, &material)])
            .await?;
        Ok(self.generation(name, number, &material, Location::BuiltIn))
    }

    /// A new generation from the name's last line in the key file.
    pub(crate) async fn take_from_file(
        &self,
        name: &KeyName,
        number: u32,
    ) -> Result<Generation, KmsError> {
        let file = self.file().await?;
        let material = file.newest(name).ok_or_else(|| needs_line(name))?;
        Ok(self.generation(name, number, material, Location::File))
    }

    /// A new generation under the latest version of a transit key, if that exists.
    pub(crate) async fn derive_from_vault(
        &self,
        name: &KeyName,
        number: u32,
        transit_key: &KeyName,
    ) -> Result<Option<Generation>, KmsError> {
        let Some((material, wrapped)) = self.vault()?.generate(transit_key).await? else {
            return Ok(None);
        };
        let generation = self.generation(name, number, &material, Location::Vault(wrapped));
        // Never record what this token cannot get back.
        self.load(&generation.key).await?;
        Ok(Some(generation))
    }

    fn generation(
        &self,
        name: &KeyName,
        number: u32,
        material: &SecretKey,
        location: Location,
    ) -> Generation {
        Generation {
            key: KeyVersion {
                name: name.clone(),
                generation: number,
                fingerprint: material.fingerprint(),
                location,
            },
            created_ms: self.environment.now_ms(),
            is_used: false,
            is_exported: false,
            is_retired: false,
        }
    }
}

pub(crate) fn entry(name: &KeyName, generation: u32, material: &SecretKey) -> KeyringEntry {
    KeyringEntry {
        name: name.to_string(),
        generation,
        material: *material.as_bytes(),
    }
}

pub(crate) fn needs_line(name: &KeyName) -> KmsError {
    KmsError::Invalid(format!(
        "first append the same line `{name}:KEY` to the --kms-key-file of every process, with one new key from `openssl rand -base64 32`"
    ))
}
