//! The stores that operators define, and the clients for them.

use crate::state::line::Line;
use crate::state::record::{LINKS, LinkName};
use crate::state::remote::Remote;
use crate::{ReplicationError, Replicator, SITE_REMOTE, site_destination};
use parking_lot::Mutex;
use ringfort_admin_api::failover::{BucketRoleInfo, BucketRoleKind};
use ringfort_admin_api::replication::{AddRemote, RemoteDefinition, RemoteInfo};
use ringfort_catalog::{
    AllowedAccounts, Bucket, CatalogError, Definition, DefinitionError, DefinitionHead,
    DefinitionKind, Definitions, NewDefinition,
};
use ringfort_jobs::RateLimiter;
use ringfort_remote::{RemoteConfig, RemoteError, RemoteStore};
use ringfort_s3::replication::ReplicationDestination;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// How many keys a gateway sends to one remote at once. A small object takes a round trip or two, so this is its pace on a long line.
pub(crate) const KEYS_AT_ONCE: usize = 256;
/// With less for each key, its receiver would take it for stalled.
const KEY_BANDWIDTH_MIN: u64 = 4 << 10;
const BANDWIDTH_MIN: u64 = 16 * KEY_BANDWIDTH_MIN;

/// A remote in the catalog.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoredRemote(pub RemoteDefinition);

#[cfg(test)]
ringfort_pins::pin_json!(RemoteDefinition);

impl Definition for StoredRemote {
    const KIND: &'static str = "remote";

    fn validate(&self, _name: &str) -> Result<(), String> {
        if self.0.bandwidth.is_some_and(|it| it < BANDWIDTH_MIN) {
            return Err("the bandwidth must be at least 64 KiB per second".to_owned());
        }
        Ok(())
    }
}

impl DefinitionKind for Replicator {
    type Definition = StoredRemote;

    fn definitions(&self) -> Definitions<'_, StoredRemote> {
        self.catalog.definitions()
    }

    async fn probe(&self, remote: &StoredRemote) -> Result<Option<String>, DefinitionError> {
        let store = self.connect(&remote.0)?;
        match store.list_buckets().await {
            Ok(_) => Ok(None),
            // The signature was right, but the key is limited to some buckets. Garage has this code for a wrong key, too.
            Err(RemoteError::Refused { code, message, .. })
                if code == "AccessDenied" && !message.starts_with("Forbidden") =>
            {
                Ok(None)
            }
            Err(error) => Err(DefinitionError::ProbeFailed(error.to_string())),
        }
    }

    /// The links to a remote start a new copy if it may lead to other buckets now.
    async fn commit(&self, new: NewDefinition<StoredRemote>) -> Result<(), DefinitionError> {
        // After a change of the master key, the old definition may not open.
        let old = self.definitions().open(&new.name).await;
        let is_same_store = old.is_ok_and(|(_, old)| has_same_buckets(&old.0, &new.definition.0));
        self.definitions().store(&new).await?;
        if !is_same_store {
            self.copy_again(&new.name).await?;
        }
        Ok(())
    }

    async fn remove_unused(&self, head: DefinitionHead) -> Result<(), DefinitionError> {
        let links = self.links().await?;
        if let Some(link) = links.iter().find(|it| it.remote == head.name) {
            // The admin API has no code for a remote that is in use.
            return Err(DefinitionError::Invalid(format!(
                "the bucket {0} is replicated to it: first run `ringfort replication delete {0} --to {1}`",
                link.bucket, head.name
            )));
        }
        let prefix = format!("{}/", head.name);
        let roles = self.roles().await?;
        let follows = |it: &&BucketRoleInfo| {
            matches!(it.role, BucketRoleKind::Secondary | BucketRoleKind::Deposed)
                && it
                    .peer
                    .as_ref()
                    .is_some_and(|peer| peer.starts_with(&prefix))
        };
        if let Some(BucketRoleInfo { bucket, .. }) = roles.iter().find(follows) {
            return Err(DefinitionError::Invalid(format!(
                "it is the leader of the bucket {bucket}: first run `ringfort replication role {bucket} --clear`"
            )));
        }
        for link in self.catalog.replication_records(LINKS).await? {
            let link = LinkName::parse(&link).filter(|it| it.destination.remote == head.name);
            if let Some(link) = link
                && let Err(error) = crate::state::line::promptly(self.abort_uploads(&link)).await
            {
                tracing::warn!(%link, %error, "uploads stay open at a remote that is removed");
                break;
            }
        }
        self.definitions().swap(&head, None).await
    }
}

impl Replicator {
    /// Tests a remote, and stores it.
    pub async fn add_remote(&self, name: &str, request: AddRemote) -> Result<(), DefinitionError> {
        if name == SITE_REMOTE {
            let why = "this name is reserved for `ringfort site create`: choose another";
            return Err(DefinitionError::Invalid(why.to_owned()));
        }
        let accounts = request.accounts.map(AllowedAccounts::from_names);
        let remote = StoredRemote(request.definition);
        let added = self.add_definition(name, remote, accounts, request.replace);
        added.await.map(drop)
    }

    /// A remote, without its secret.
    pub async fn remote_info(&self, name: &str) -> Result<RemoteInfo, DefinitionError> {
        let (head, remote) = self.definitions().open(name).await?;
        Ok(describe(head, Ok(remote)))
    }

    /// All remotes, without their secrets. One whose definition is lost says so.
    pub async fn list_remotes(&self) -> Result<Vec<RemoteInfo>, CatalogError> {
        let mut remotes = Vec::new();
        for listed in self.definitions().list().await? {
            let found = self.definitions().inspect(&listed.name).await?;
            remotes.extend(found.map(|(head, remote)| describe(head, remote)));
        }
        Ok(remotes)
    }

    /// The destination's remote, if the bucket may use it. The error does not tell whether any other exists.
    pub(crate) async fn remote(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
    ) -> Result<Arc<Remote>, ReplicationError> {
        let account = bucket.owner.as_str();
        let user = (*destination != site_destination(bucket)).then_some(account);
        self.remote_for(&destination.remote, user).await
    }

    /// A remote that is offered to `user`, or without one any remote.
    pub(crate) async fn remote_for(
        &self,
        name: &str,
        user: Option<&str>,
    ) -> Result<Arc<Remote>, ReplicationError> {
        let account = user.unwrap_or("root");
        let connect = |_, StoredRemote(definition)| {
            let keys = definition
                .bandwidth
                .map(|it| it.max(BANDWIDTH_MIN) / KEY_BANDWIDTH_MIN);
            let keys = keys.and_then(|it| usize::try_from(it).ok());
            Ok(Remote {
                store: self.connect(&definition)?,
                limiter: definition.bandwidth.map(RateLimiter::new),
                slots: Semaphore::new(keys.map_or(KEYS_AT_ONCE, |it| it.min(KEYS_AT_ONCE))),
                line: Line::new(definition.bandwidth),
                answers: Mutex::default(),
                definition,
            })
        };
        let remote = self
            .remotes
            .current(self.definitions(), name, user, connect);
        match remote.await {
            Ok(remote) => Ok(remote),
            Err(DefinitionError::Catalog(error)) => Err(error.into()),
            Err(DefinitionError::NotFound(..) | DefinitionError::NotAllowed(_)) => {
                let all = self.definitions().list().await?;
                let offered = all.iter().filter(|it| it.accounts.includes(account));
                let offered: Vec<_> = offered.map(|it| it.name.as_str()).collect();
                Err(ReplicationError::Invalid(format!(
                    "no remote named {name:?} is offered to the account {account}, which has {offered:?}: an operator defines remotes with `ringfort remote create`"
                )))
            }
            Err(error) => Err(ReplicationError::Invalid(error.to_string())),
        }
    }

    /// Whether the remote with this name is `remote`, or reaches the same buckets.
    pub(crate) async fn is_alias(
        &self,
        name: &str,
        remote: &Remote,
    ) -> Result<bool, ReplicationError> {
        match self.definitions().open(name).await {
            Err(DefinitionError::Catalog(error)) => Err(error.into()),
            opened => Ok(opened.is_ok_and(|(_, it)| has_same_buckets(&it.0, &remote.definition))),
        }
    }

    async fn copy_again(&self, remote: &str) -> Result<(), ReplicationError> {
        for link in self.catalog.replication_records(LINKS).await? {
            if let Some(link) = LinkName::parse(&link).filter(|it| it.destination.remote == remote)
            {
                let Some(bucket) = self.catalog.bucket_fresh(&link.bucket).await? else {
                    continue;
                };
                self.start_over(&bucket, &link.destination).await?;
            }
        }
        Ok(())
    }

    /// A client for a remote. It sends nothing yet.
    pub fn connect(&self, definition: &RemoteDefinition) -> Result<RemoteStore, DefinitionError> {
        let config = RemoteConfig::new(
            &definition.endpoint,
            definition.region.as_deref(),
            &definition.access_key,
            &definition.secret_key,
        );
        let environment = self.catalog.coordinator().environment().clone();
        let clock = Arc::new(move || environment.now_ms());
        RemoteStore::connect(
            config,
            definition.ca_pem.as_deref(),
            self.client.0.clone(),
            clock,
        )
        .map_err(|why| DefinitionError::Invalid(why.to_string()))
    }
}

fn has_same_buckets(one: &RemoteDefinition, other: &RemoteDefinition) -> bool {
    let [url, other_url] = [one, other].map(|it| it.endpoint.trim_end_matches('/'));
    url == other_url && one.access_key == other.access_key
}

fn describe(head: DefinitionHead, remote: Result<StoredRemote, String>) -> RemoteInfo {
    let definition_error = remote.as_ref().err().cloned();
    let definition = remote.map(|it| it.0).unwrap_or_default();
    RemoteInfo {
        name: head.name,
        endpoint: definition.endpoint,
        region: definition.region,
        access_key: definition.access_key,
        bandwidth: definition.bandwidth,
        allows_version_deletes: definition.allows_version_deletes,
        accounts: head.accounts.into_names(),
        definition_error,
    }
}
