//! What operators define outside the cluster and offer to accounts: event targets, remotes and tiers.
//!
//! All kinds are added, tested and removed in the same steps, which are the provided methods of [`DefinitionKind`]. [`Definitions`]
//! stores them, and a [`ClientCache`] keeps their clients. A new kind implements [`Definition`] and [`DefinitionKind`].

mod backup;
mod clients;
mod error;
mod store;
#[cfg(test)]
mod tests;

pub use backup::DefinitionBackup;
pub use clients::ClientCache;
pub use error::DefinitionError;
pub use store::{DEFINITIONS_PREFIX, Definitions};

use ringfort_wire::task::boxed;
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

/// The service that owns one kind of definition.
pub trait DefinitionKind: Sync {
    /// What it stores.
    type Definition: Definition;

    /// The stored definitions.
    fn definitions(&self) -> Definitions<'_, Self::Definition>;

    /// Tries a definition over a new connection. Returns a warning if a check could not run.
    fn probe(
        &self,
        definition: &Self::Definition,
    ) -> impl Future<Output = Result<Option<String>, DefinitionError>> + Send;

    /// Stores a definition that has passed its probe, unless that would endanger data.
    fn commit(
        &self,
        new: NewDefinition<Self::Definition>,
    ) -> impl Future<Output = Result<(), DefinitionError>> + Send {
        async move { self.definitions().store(&new).await }
    }

    /// Removes a definition, unless something needs it.
    fn remove_unused(
        &self,
        head: DefinitionHead,
    ) -> impl Future<Output = Result<(), DefinitionError>> + Send;

    /// Checks, probes and stores a definition. Returns the probe's warning. See [`Definitions::prepare`] for the arguments.
    #[boxed]
    async fn add_definition(
        &self,
        name: &str,
        definition: Self::Definition,
        accounts: Option<AllowedAccounts>,
        may_replace: bool,
    ) -> Result<Option<String>, DefinitionError> {
        let definitions = self.definitions();
        let new = definitions.prepare(name, definition, accounts, may_replace);
        let new = new.await?;
        let warning = self.probe(&new.definition).await?;
        self.commit(new).await?;
        Ok(warning)
    }

    /// Probes a stored definition. Returns the probe's warning.
    #[boxed]
    async fn test_definition(&self, name: &str) -> Result<Option<String>, DefinitionError> {
        let (_, definition) = self.definitions().open(name).await?;
        self.probe(&definition).await
    }

    /// Removes a definition that nothing needs.
    #[boxed]
    async fn remove_definition(&self, name: &str) -> Result<(), DefinitionError> {
        let head = self.definitions().require(name).await?;
        self.remove_unused(head).await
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
    /// What had this name when it was checked. It replaces no other revision, so it never brings back withdrawn accounts.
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
    #[must_use]
    pub fn from_names(names: Option<Vec<String>>) -> Self {
        names.map_or(Self::All, Self::Only)
    }

    /// The reverse of [`Self::from_names`].
    #[must_use]
    pub fn into_names(self) -> Option<Vec<String>> {
        match self {
            Self::All => None,
            Self::Only(names) => Some(names),
        }
    }

    /// Whether `account` is among them.
    #[must_use]
    pub fn includes(&self, account: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(names) => names.iter().any(|name| name == account),
        }
    }
}
