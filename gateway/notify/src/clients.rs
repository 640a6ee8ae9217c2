//! Keeps one client for each target in use, and replaces it when the target's definition changes.

use crate::definition::{StoredTarget, to_config, trust};
use crate::{Notifier, TargetError};
use parking_lot::Mutex;
use ringfort_admin_api::target::TargetDefinition;
use ringfort_http_client::{HttpClient, PooledClient, Proxies};
use ringfort_targets::Target;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// After this long without a delivery, a client and its connection are dropped.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The HTTP client for webhooks. By default each target gets its own, with its certificate authorities.
#[derive(Clone, Default)]
pub struct WebhookClient(pub Option<Arc<dyn HttpClient>>);

impl fmt::Debug for WebhookClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookClient").finish_non_exhaustive()
    }
}

/// A client, and the time of its last use.
type OpenClient = (Arc<Target>, Instant);

pub(crate) struct Clients {
    webhook_client: WebhookClient,
    /// By the revision of their definitions.
    open: Mutex<BTreeMap<[u8; 16], OpenClient>>,
}

impl Clients {
    pub(crate) fn new(webhook_client: WebhookClient) -> Self {
        Self {
            webhook_client,
            open: Mutex::default(),
        }
    }

    /// A client that shares nothing with the others.
    pub(crate) fn create(&self, definition: &TargetDefinition) -> Result<Target, TargetError> {
        let config = to_config(definition).map_err(TargetError::Invalid)?;
        // Without a `Trust` of its own, the pool follows changes to the machine's authorities.
        let trust = definition.ca_pem.as_ref().map(|_| trust(definition));
        let trust = trust.transpose().map_err(TargetError::Invalid)?;
        let http = self
            .webhook_client
            .0
            .clone()
            .unwrap_or_else(|| Arc::new(PooledClient::new(trust, Proxies::FromEnvironment)));
        Ok(Target::new(config, http))
    }

    fn find(&self, revision: [u8; 16]) -> Option<Arc<Target>> {
        let mut open = self.open.lock();
        let (client, used) = open.get_mut(&revision)?;
        *used = Instant::now();
        Some(Arc::clone(client))
    }

    /// Returns the client that was stored first.
    fn insert(self: &Arc<Self>, revision: [u8; 16], client: Target) -> Arc<Target> {
        let mut open = self.open.lock();
        let (client, _) = open.entry(revision).or_insert_with(|| {
            tokio::spawn(Arc::clone(self).close_when_idle(revision));
            (Arc::new(client), Instant::now())
        });
        Arc::clone(client)
    }

    async fn close_when_idle(self: Arc<Self>, revision: [u8; 16]) {
        loop {
            tokio::time::sleep(IDLE_MAX).await;
            let mut open = self.open.lock();
            let is_busy = |(client, used): &OpenClient| {
                Arc::strong_count(client) > 1 || used.elapsed() < IDLE_MAX
            };
            if !open.get(&revision).is_some_and(is_busy) {
                open.remove(&revision);
                return;
            }
        }
    }
}

impl Notifier {
    /// The client for a target as it is defined now, if `account` may use it.
    ///
    /// # Errors
    /// `NotFound`, `NotOffered`; or if the definition cannot be read.
    pub async fn client_for(&self, account: &str, name: &str) -> Result<Arc<Target>, TargetError> {
        let targets = self.catalog.destinations::<StoredTarget>();
        let found = Box::pin(targets.open(name)).await?;
        let (target, StoredTarget(definition)) =
            found.ok_or_else(|| TargetError::NotFound(name.to_owned()))?;
        if !target.offer.includes(account) {
            return Err(TargetError::NotOffered {
                name: target.name,
                account: account.to_owned(),
            });
        }
        if let Some(client) = self.clients.find(target.revision) {
            return Ok(client);
        }
        let client = self.clients.create(&definition)?;
        Ok(self.clients.insert(target.revision, client))
    }
}
