//! The steps that add, test and remove a definition of any kind.

use super::{
    AllowedAccounts, Definition, DefinitionError, DefinitionHead, Definitions, NewDefinition,
};
use ringfort_wire::task::boxed;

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
