//! Defines and removes tiers.
//!
//! A transition writes to the ledger and then reads the definition. Whoever takes a store away closes the definition and then lists
//! the ledger. So one of them sees the other.

use super::Tiers;
use super::ledger::bodies_prefix;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{CatalogError, Destination, Destinations, Offer};
use ringfort_objects::tier_store::TierDefinition;
use ringfort_remote::RemoteStore;
use ringfort_s3::lifecycle::TRANSITION_CLASSES;

/// Why an operator's request has failed, as a sentence.
#[derive(Debug, thiserror::Error)]
pub enum TierError {
    /// The request must change.
    #[error("{0}")]
    Invalid(String),
    /// There is no such tier.
    #[error("{0}")]
    NotFound(String),
    /// Versions may need the tier as it is.
    #[error("{0}")]
    InUse(String),
    /// The cluster has failed or refused.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

impl From<OperationError> for TierError {
    fn from(error: OperationError) -> Self {
        Self::Catalog(match error {
            OperationError::Catalog(error) => error,
            OperationError::Read(error) => CatalogError::Read(error),
            OperationError::Write(error) => error.into(),
            OperationError::Refused(_) | OperationError::BucketChanged => CatalogError::Busy,
        })
    }
}

impl Tiers {
    /// A client for a store. Sends nothing.
    pub fn connect(&self, definition: &TierDefinition) -> Result<RemoteStore, TierError> {
        let connected = self.stores().connect(definition);
        connected.map_err(|why| TierError::Invalid(why.to_string()))
    }

    /// Checks that a tier of this name may be defined. Returns whether it would be new.
    pub async fn check_name(&self, name: &str, may_replace: bool) -> Result<bool, TierError> {
        if !TRANSITION_CLASSES.contains(&name) {
            let names = TRANSITION_CLASSES.join(", ");
            let why = format!("a tier is named after a storage class: choose one of {names}");
            return Err(TierError::Invalid(why));
        }
        let is_new = self.definitions().get(name).await?.is_none();
        if !is_new && !may_replace {
            let why = format!("the tier {name} exists: add --replace to change it");
            return Err(TierError::Invalid(why));
        }
        Ok(is_new)
    }

    /// Stores a definition that the caller has tested. Returns whether the tier is new.
    pub async fn define(
        &self,
        name: &str,
        offer: &Offer,
        mut definition: TierDefinition,
        may_replace: bool,
    ) -> Result<bool, TierError> {
        if self.check_name(name, may_replace).await? {
            // A recovery may have lost only the definition.
            self.check_place(name, None, &definition).await?;
            let definitions = self.definitions();
            let is_created = definitions.create(name, offer, &definition).await?;
            return is_created.then_some(true).ok_or(CatalogError::Busy.into());
        }
        let (before, old) = match self.open(name).await {
            Ok((before, old)) => (before, Some(old)),
            // After the loss of a master key, only a new definition helps.
            Err(TierError::Catalog(CatalogError::Kms(_))) => (self.get(name).await?, None),
            Err(error) => return Err(error),
        };
        definition.is_draining = old.as_ref().is_some_and(|it| it.is_draining);
        let new = Some((offer, &definition));
        let is_same = old
            .as_ref()
            .is_some_and(|it| it.place() == definition.place());
        if is_same || self.check_place(name, old.as_ref(), &definition).await? {
            self.swap(&before, new).await?;
        } else {
            let old = old.unwrap_or_else(|| definition.clone());
            self.swap_if_unused(before, old, new).await?;
        }
        Ok(false)
    }

    /// All tiers, by name.
    pub async fn list(&self) -> Result<Vec<Destination>, TierError> {
        Ok(self.definitions().list().await?)
    }

    /// A tier and its definition.
    pub async fn open(&self, name: &str) -> Result<(Destination, TierDefinition), TierError> {
        let opened = self.definitions().open(name).await?;
        opened.ok_or_else(|| no_such_tier(name))
    }

    /// Begins to bring a tier's bodies home, or calls that off. The versions keep their class.
    pub async fn set_draining(&self, name: &str, is_draining: bool) -> Result<(), TierError> {
        let (before, mut definition) = self.open(name).await?;
        definition.is_draining = is_draining;
        self.swap(&before, Some((&before.offer, &definition)))
            .await?;
        self.request_sweep(name).await
    }

    /// Removes a tier, unless a version or a transition may need it.
    pub async fn remove(&self, name: &str) -> Result<(), TierError> {
        let (before, definition) = self.open(name).await?;
        if self.has_bodies(name).await? {
            return Err(in_use(name));
        }
        self.swap_if_unused(before, definition, None).await?;
        Ok(self.forget_work(name).await?)
    }

    pub(super) fn definitions(&self) -> Destinations<'_, TierDefinition> {
        self.catalog.destinations()
    }

    pub(super) async fn get(&self, name: &str) -> Result<Destination, TierError> {
        let found = self.definitions().get(name).await?;
        found.ok_or_else(|| no_such_tier(name))
    }

    async fn has_bodies(&self, name: &str) -> Result<bool, CatalogError> {
        let prefix = bodies_prefix(name);
        let (names, _) = self.catalog.ledger_names(&prefix, None, 1).await?;
        Ok(!names.is_empty())
    }

    async fn swap(
        &self,
        before: &Destination,
        new: Option<(&Offer, &TierDefinition)>,
    ) -> Result<(), TierError> {
        let is_done = self.definitions().swap(before, new).await?;
        is_done.then_some(()).ok_or(CatalogError::Busy.into())
    }

    /// A new place may inherit garbage, but a removal must wait until that is deleted.
    async fn swap_if_unused(
        &self,
        before: Destination,
        old: TierDefinition,
        new: Option<(&Offer, &TierDefinition)>,
    ) -> Result<(), TierError> {
        let name = before.name.as_str();
        if !self.is_ledger_complete(name).await? {
            return Err(TierError::InUse(format!(
                "the cluster was recovered, and the tier {name} has not been swept since: wait for the sweep, then try again"
            )));
        }
        let closing = TierDefinition {
            is_draining: true,
            ..old.clone()
        };
        self.swap(&before, Some((&before.offer, &closing))).await?;
        let (closed, found) = self.open(name).await?;
        if found != closing {
            return Err(CatalogError::Busy.into());
        }
        let is_used = match new {
            Some(_) => self.is_needed(name).await,
            None => self.has_bodies(name).await.map_err(TierError::from),
        };
        if !matches!(is_used, Ok(false)) {
            self.swap(&closed, Some((&before.offer, &old))).await?;
            return Err(is_used.err().unwrap_or_else(|| in_use(name)));
        }
        self.swap(&closed, new).await
    }
}

fn no_such_tier(name: &str) -> TierError {
    TierError::NotFound(format!(
        "there is no tier {name:?}: `ringfort tier list` shows them"
    ))
}

fn in_use(name: &str) -> TierError {
    TierError::InUse(format!(
        "the tier {name} still holds objects: first run `ringfort tier bring-home {name} --wait`"
    ))
}
