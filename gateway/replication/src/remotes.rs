//! The stores that operators define, and the clients for them.

use crate::record::{LINKS, LinkName};
use crate::{ReplicationError, Replicator};
use ringfort_admin_api::replication::{AddRemote, RemoteDefinition, RemoteInfo};
use ringfort_catalog::{Definition, Destination, Destinations, Offer};
use ringfort_jobs::RateLimiter;
use ringfort_remote::{RemoteConfig, RemoteError, RemoteStore};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// How many keys a gateway sends to one remote at once.
pub(crate) const KEYS_AT_ONCE: usize = 16;
/// With less for so many transfers, their receiver would take them for stalled.
const BANDWIDTH_MIN: u64 = 64 << 10;

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct Stored(RemoteDefinition);

#[cfg(test)]
ringfort_pins::pin_json!(RemoteDefinition);

impl Definition for Stored {
    const KIND: &'static str = "remote";
}

/// A remote that is ready for use.
pub(crate) struct Remote {
    pub(crate) store: RemoteStore,
    pub(crate) definition: RemoteDefinition,
    pub(crate) limiter: Option<RateLimiter>,
    pub(crate) slots: Semaphore,
    revision: [u8; 16],
}

impl Replicator {
    /// Tests a remote, and stores it.
    pub async fn add_remote(
        &self,
        name: &str,
        request: AddRemote,
    ) -> Result<RemoteInfo, ReplicationError> {
        let offer = request.accounts.map_or(Offer::AllAccounts, Offer::Accounts);
        let (stored, definitions) = (Stored(request.definition), self.definitions());
        definitions.check(name, &offer, &stored).await?;
        if stored.0.bandwidth.is_some_and(|it| it < BANDWIDTH_MIN) {
            let why = "the bandwidth must be at least 64 KiB per second";
            return Err(ReplicationError::invalid(why));
        }
        test(&self.connect(&stored.0)?).await?;
        if request.replace {
            // After a change of the master key, the old definition may not open.
            let before = definitions.open(name).await.ok().flatten();
            let is_same_store =
                before.is_some_and(|(_, Stored(it))| has_same_buckets(&it, &stored.0));
            definitions.put(name, &offer, &stored).await?;
            if !is_same_store {
                self.copy_again(name).await?;
            }
        } else if !definitions.create(name, &offer, &stored).await? {
            let why = format!("the remote {name} exists: add --replace to change it");
            return Err(ReplicationError::Invalid(why));
        }
        self.remote_info(name).await
    }

    /// All remotes, without their secrets. One whose definition is lost says so.
    pub async fn list_remotes(&self) -> Result<Vec<RemoteInfo>, ReplicationError> {
        let mut remotes = Vec::new();
        for listed in self.definitions().list().await? {
            let found = self.definitions().inspect(&listed.name).await?;
            remotes.extend(found.map(|(destination, stored)| match stored {
                Ok(stored) => describe((destination, stored)),
                Err(why) => RemoteInfo {
                    definition_error: Some(why),
                    ..describe((destination, Stored(RemoteDefinition::default())))
                },
            }));
        }
        Ok(remotes)
    }

    /// Checks that a remote answers, and accepts its key.
    pub async fn test_remote(&self, name: &str) -> Result<RemoteInfo, ReplicationError> {
        let opened = self.open(name).await?;
        test(&self.connect(&opened.1.0)?).await?;
        Ok(describe(opened))
    }

    /// Removes a remote, unless a bucket is replicated to it.
    pub async fn remove_remote(&self, name: &str) -> Result<(), ReplicationError> {
        let links = self.links().await?;
        if let Some(link) = links.iter().find(|it| it.remote == name) {
            let bucket = &link.bucket;
            return Err(ReplicationError::Invalid(format!(
                "the bucket {bucket} is replicated to it: first run `ringfort replication remove {bucket} --to {name}`"
            )));
        }
        let existed = self.definitions().remove(name).await?;
        existed.then_some(()).ok_or_else(|| no_such_remote(name))
    }

    /// A remote that is offered to `account`. The error does not tell whether any other exists.
    pub(crate) async fn remote(
        &self,
        name: &str,
        account: &str,
    ) -> Result<Arc<Remote>, ReplicationError> {
        let found = self.definitions().get(name).await?;
        let Some(found) = found.filter(|it| it.offer.includes(account)) else {
            let all = self.definitions().list().await?;
            let offered = all.iter().filter(|it| it.offer.includes(account));
            let offered: Vec<_> = offered.map(|it| it.name.as_str()).collect();
            return Err(ReplicationError::Invalid(format!(
                "no remote named {name:?} is offered to the account {account}, which has {offered:?}: an operator defines remotes with `ringfort remote add`"
            )));
        };
        let cached = self.remotes.lock().get(name).cloned();
        if let Some(cached) = cached.filter(|it| it.revision == found.revision) {
            return Ok(cached);
        }
        let (Destination { revision, .. }, Stored(definition)) = self.open(name).await?;
        let remote = Arc::new(Remote {
            store: self.connect(&definition)?,
            limiter: definition.bandwidth.map(RateLimiter::new),
            slots: Semaphore::new(KEYS_AT_ONCE),
            definition,
            revision,
        });
        let mut remotes = self.remotes.lock();
        // Another link may have been quicker, and the limits must be shared.
        remotes.retain(|known, it| known != name || it.revision == revision);
        Ok(Arc::clone(remotes.entry(name.to_owned()).or_insert(remote)))
    }

    /// Whether the remote with this name is `remote`, or reaches the same buckets.
    pub(crate) async fn is_alias(
        &self,
        name: &str,
        remote: &Remote,
    ) -> Result<bool, ReplicationError> {
        let found = self.definitions().open(name).await?;
        Ok(found.is_some_and(|(_, Stored(it))| has_same_buckets(&it, &remote.definition)))
    }

    async fn copy_again(&self, remote: &str) -> Result<(), ReplicationError> {
        for link in self.catalog.replication_records(LINKS).await? {
            if let Some(link) = LinkName::parse(&link).filter(|it| it.target.remote == remote) {
                self.update(&link, |it| it.wants_copy = true).await?;
            }
        }
        Ok(())
    }

    async fn remote_info(&self, name: &str) -> Result<RemoteInfo, ReplicationError> {
        self.open(name).await.map(describe)
    }

    async fn open(&self, name: &str) -> Result<(Destination, Stored), ReplicationError> {
        let opened = self.definitions().open(name).await?;
        opened.ok_or_else(|| no_such_remote(name))
    }

    fn definitions(&self) -> Destinations<'_, Stored> {
        self.catalog.destinations()
    }

    fn connect(&self, definition: &RemoteDefinition) -> Result<RemoteStore, ReplicationError> {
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
        .map_err(|why| ReplicationError::Invalid(why.to_string()))
    }
}

fn has_same_buckets(one: &RemoteDefinition, other: &RemoteDefinition) -> bool {
    let [url, other_url] = [one, other].map(|it| it.endpoint.trim_end_matches('/'));
    url == other_url && one.access_key == other.access_key
}

async fn test(store: &RemoteStore) -> Result<(), RemoteError> {
    match store.list_buckets().await {
        // The signature was right, but the key is limited to some buckets. Garage has this code for a wrong key, too.
        Err(RemoteError::Refused { code, message, .. })
            if code == "AccessDenied" && !message.starts_with("Forbidden") =>
        {
            Ok(())
        }
        outcome => outcome.map(drop),
    }
}

fn describe((destination, Stored(definition)): (Destination, Stored)) -> RemoteInfo {
    RemoteInfo {
        name: destination.name,
        endpoint: definition.endpoint,
        region: definition.region,
        access_key: definition.access_key,
        bandwidth: definition.bandwidth,
        allows_version_deletes: definition.allows_version_deletes,
        accounts: match destination.offer {
            Offer::AllAccounts => None,
            Offer::Accounts(accounts) => Some(accounts),
        },
        definition_error: None,
    }
}

fn no_such_remote(name: &str) -> ReplicationError {
    ReplicationError::NotFound(format!(
        "there is no remote {name:?}: `ringfort remote list` shows them"
    ))
}
