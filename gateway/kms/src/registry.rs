//! What the cluster records about each key: its generations, by fingerprint. No record holds a secret.

use crate::error::KmsError;
use crate::name::KeyName;
use crate::secret_key::Fingerprint;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

/// Vault can rotate on a schedule, so a record forgets its oldest generations, the unused and retired ones first.
/// Their envelopes still open.
const VAULT_GENERATIONS_KEPT: usize = 100;
/// Keeps a record small enough for a register.
pub(crate) const GENERATIONS_MAX: usize = 1_000;

/// Linearizable storage for the records of keys.
pub trait Registry: Send + Sync {
    /// A key's record.
    fn read<'a>(&'a self, name: &'a KeyName) -> BoxFuture<'a, Result<Option<NamedKey>, KmsError>>;

    /// Stores `new` if the key's record is still `expected`. Returns whether it did.
    fn swap<'a>(
        &'a self,
        expected: Option<&'a NamedKey>,
        new: &'a NamedKey,
    ) -> BoxFuture<'a, Result<bool, KmsError>>;

    /// All records, by name.
    fn list(&self) -> BoxFuture<'_, Result<Vec<NamedKey>, KmsError>>;
}

/// A key's record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedKey {
    /// What new envelopes use.
    pub current: Generation,
    /// Oldest first.
    pub older: Vec<Generation>,
    /// Whether this is a built-in master key that no gateway has used yet. A node creates one for the first access key, and the
    /// first gateway moves on to its file or Vault, if it has one.
    pub is_provisional: bool,
}

/// One generation in a key's record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// Which one.
    pub key: KeyVersion,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// Whether it has ever wrapped the key of an object.
    pub is_used: bool,
    /// Whether an operator has saved it in a file.
    pub is_exported: bool,
    /// Whether an operator has said that it may be gone. The [`Registry`] stores this beside the record's own bytes.
    #[serde(skip)]
    pub is_retired: bool,
}

/// All that is needed to find a generation's material.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, derive_more::Display)]
#[display("the KMS key {name} (generation {generation}, fingerprint {fingerprint})")]
pub struct KeyVersion {
    /// The key's name.
    pub name: KeyName,
    /// Counts from 1. A recovery can reuse a number, so compare fingerprints.
    pub generation: u32,
    /// Identifies the material.
    pub fingerprint: Fingerprint,
    pub(crate) location: Location,
}

/// Stored by position: add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Location {
    BuiltIn,
    File,
    Vault(VaultWrapped),
}

/// Key material that a transit key has encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct VaultWrapped {
    pub(crate) transit_key: KeyName,
    /// `vault:v<version>:<base64>`.
    pub(crate) ciphertext: String,
}

/// Who keeps a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The nodes.
    BuiltIn,
    /// The key file.
    File,
    /// Vault or OpenBao.
    Vault,
}

impl NamedKey {
    /// The record after `current` has been added to `before`.
    pub(crate) fn with(before: Option<&Self>, current: Generation) -> Result<Self, KmsError> {
        let known = before.into_iter().flat_map(Self::generations);
        let mut older: Vec<Generation> = known.cloned().collect();
        let is_in_vault = |it: &Generation| it.key.source() == Source::Vault;
        let is_spare = |it: &Generation| is_in_vault(it) && (it.is_retired || !it.is_used);
        let spare = older.iter().position(is_spare);
        if older.iter().filter(|it| is_in_vault(it)).count() >= VAULT_GENERATIONS_KEPT
            && let Some(oldest) = spare.or_else(|| older.iter().position(is_in_vault))
        {
            older.remove(oldest);
        }
        if older.len() >= GENERATIONS_MAX {
            let why = format!("a KMS key has at most {GENERATIONS_MAX} generations");
            return Err(KmsError::Invalid(why));
        }
        Ok(Self {
            current,
            older,
            is_provisional: false,
        })
    }

    /// The key's name.
    pub fn name(&self) -> &KeyName {
        &self.current.key.name
    }

    /// All generations, oldest first.
    pub fn generations(&self) -> impl Iterator<Item = &Generation> {
        self.older.iter().chain([&self.current])
    }

    /// All generations, oldest first.
    pub fn generations_mut(&mut self) -> impl Iterator<Item = &mut Generation> {
        self.older.iter_mut().chain([&mut self.current])
    }

    pub(crate) fn next_number(&self) -> u32 {
        self.current.key.generation.saturating_add(1)
    }
}

impl KeyVersion {
    /// Where it was created.
    pub fn source(&self) -> Source {
        match self.location {
            Location::BuiltIn => Source::BuiltIn,
            Location::File => Source::File,
            Location::Vault(_) => Source::Vault,
        }
    }

    /// The transit key that it needs, if it is in Vault.
    pub fn transit_key(&self) -> Option<&KeyName> {
        match &self.location {
            Location::Vault(wrapped) => Some(&wrapped.transit_key),
            Location::BuiltIn | Location::File => None,
        }
    }

    /// The version of the transit key that it needs, if it is in Vault.
    pub fn vault_version(&self) -> Option<u32> {
        let Location::Vault(wrapped) = &self.location else {
            return None;
        };
        let version = wrapped.ciphertext.split(':').nth(1)?;
        version.strip_prefix('v')?.parse().ok()
    }
}
