//! What operators define outside the cluster and offer to accounts: event targets, remotes and tiers.
//!
//! All kinds are added, tested and removed in the same steps, which are the provided methods of [`DefinitionKind`]. [`Definitions`]
//! stores them, and a [`ClientCache`] keeps their clients. A new kind implements [`Definition`] and [`DefinitionKind`].

mod backup;
mod clients;
mod error;
mod kind;
mod store;
#[cfg(test)]
mod tests;

pub use backup::DefinitionBackup;
pub use clients::ClientCache;
pub use error::DefinitionError;
pub use kind::DefinitionKind;
pub use store::{DEFINITIONS_PREFIX, Definitions};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How to reach one target, remote or tier, secrets included. It is stored as JSON, so new fields need defaults.
pub trait Definition: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// One lower-case word that names the kind in registers, messages and commands. Each kind has its own names.
    const KIND: &'static str;

    /// Says why an operator may not add this definition under `name`.
    fn validate(&self, _name: &str) -> Result<(), String> {
        Ok(())
    }
}

/// The part of a stored definition that is readable without the master key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefinitionHead {
    /// Its name.
    pub name: String,
    /// Who may use it.
    pub accounts: AllowedAccounts,
    /// When it was last defined, in milliseconds since 1970.
    pub defined_ms: u64,
    /// A random value that changes with each definition. A client is outdated if it was made from another revision.
    pub revision: [u8; 16],
}

/// A definition that is checked, but not stored yet.
pub struct NewDefinition<T> {
    /// Its name.
    pub name: String,
    /// Who may use it.
    pub accounts: AllowedAccounts,
    /// Its settings.
    pub definition: T,
    /// The revision that had this name when the new definition was checked. The write replaces only that revision, so it cannot
    /// give access back to accounts that have lost it since.
    pub replaces: Option<DefinitionHead>,
}

/// The accounts that may use a definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AllowedAccounts {
    /// Every account, including future ones.
    All,
    /// These accounts, by name.
    Only(Vec<String>),
}

impl AllowedAccounts {
    /// From the admin API's form, in which `None` means all.
    pub fn from_names(names: Option<Vec<String>>) -> Self {
        names.map_or(Self::All, Self::Only)
    }

    /// The reverse of [`Self::from_names`].
    pub fn into_names(self) -> Option<Vec<String>> {
        match self {
            Self::All => None,
            Self::Only(names) => Some(names),
        }
    }

    /// Whether `account` is among them.
    pub fn includes(&self, account: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(names) => names.iter().any(|name| name == account),
        }
    }
}
