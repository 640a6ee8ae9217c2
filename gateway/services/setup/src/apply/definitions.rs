//! Adds, replaces and removes targets, remotes and tiers. Their services test each one before they store it.

use crate::Store;
use crate::definition::allowed_accounts;
use crate::error::{At as _, SetupError};
use crate::item::{Item, Kind, typed};
use crate::model::{Remote, Target, Tier};
use crate::plan::Change;
use ringfort_admin_api::replication::AddRemote;
use ringfort_admin_api::setup::{Remark, SetupAction};
use ringfort_admin_api::target::AddTarget;
use ringfort_catalog::{DefinitionError, DefinitionKind as _};
use ringfort_objects::tier_store::TierDefinition;
use ringfort_wire::task::boxed;

impl Store {
    /// The checks of a remote or a tier that need this process or its layout, but no connection.
    pub(super) fn check_definition(&self, change: &Change) -> Result<(), Remark> {
        let store = match (change.action, change.item.kind) {
            (SetupAction::Remove, _) => return Ok(()),
            (_, Kind::Tier) => typed::<Tier>(&change.goal)?.stored()?,
            (_, Kind::Remote) => {
                let remote = typed::<Remote>(&change.goal)?.stored()?;
                TierDefinition {
                    endpoint: remote.endpoint,
                    region: remote.region,
                    access_key: remote.access_key,
                    secret_key: remote.secret_key,
                    ca_pem: remote.ca_pem,
                    ..TierDefinition::default()
                }
            }
            _ => return Ok(()),
        };
        self.tiers.stores().connect(&store).at(&["endpoint"])?;
        match self.catalog.coordinator().layout() {
            Some(layout)
                if (change.action, change.item.kind) == (SetupAction::Create, Kind::Tier) =>
            {
                ringfort_tiers::refuse_local_class(&layout, &change.item.name).at(&[])
            }
            _ => Ok(()),
        }
    }

    #[boxed]
    pub(super) async fn put_definition(&self, change: &Change) -> Result<(), SetupError> {
        let (name, accounts) = (&change.item.name, allowed_accounts(&change.goal)?);
        match change.item.kind {
            Kind::Target => {
                let accounts = accounts.into_names();
                let request = AddTarget {
                    definition: typed::<Target>(&change.goal)?.stored()?,
                    all_accounts: accounts.is_none(),
                    accounts: accounts.unwrap_or_default(),
                    replace: true,
                };
                self.notifier.add(name, request).await?;
            }
            Kind::Remote => {
                let request = AddRemote {
                    definition: typed::<Remote>(&change.goal)?.stored()?,
                    accounts: Some(accounts.into_names()),
                    replace: true,
                };
                self.replicator.add_remote(name, request).await?;
            }
            _ => {
                let tier = typed::<Tier>(&change.goal)?.stored()?;
                self.tiers
                    .add_definition(name, tier, Some(accounts), true)
                    .await?;
            }
        }
        Ok(())
    }

    #[boxed]
    pub(super) async fn remove_definition(&self, item: &Item) -> Result<(), DefinitionError> {
        let removed = match item.kind {
            Kind::Target => self.notifier.remove_definition(&item.name).await,
            Kind::Remote => self.replicator.remove_definition(&item.name).await,
            _ => self.tiers.remove_definition(&item.name).await,
        };
        match removed {
            Err(DefinitionError::NotFound(..)) => Ok(()),
            other => other,
        }
    }
}
