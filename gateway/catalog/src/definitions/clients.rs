//! Keeps one client for each definition in use, and replaces it when the definition changes.

use super::{Definition, DefinitionError, DefinitionHead, Definitions};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A process's clients for one kind of definition. All users of a definition share its connections and its limits.
pub struct ClientCache<C> {
    by_name: Arc<Mutex<BTreeMap<String, CachedClient<C>>>>,
    idle_max: Option<Duration>,
}

struct CachedClient<C> {
    client: Arc<C>,
    revision: [u8; 16],
    used: Instant,
}

impl<C> Default for ClientCache<C> {
    fn default() -> Self {
        Self {
            by_name: Arc::default(),
            idle_max: None,
        }
    }
}

impl<C: Send + Sync + 'static> ClientCache<C> {
    /// A cache that drops a client, and so its connections, when nobody has used it for `idle_max`.
    pub fn closing_after(idle_max: Duration) -> Self {
        Self {
            idle_max: Some(idle_max),
            ..Self::default()
        }
    }

    /// The client of a definition as it is now, by a linearizable read. With an `account`, only if that may use it.
    pub async fn current<T: Definition>(
        &self,
        definitions: Definitions<'_, T>,
        name: &str,
        account: Option<&str>,
        connect: impl FnOnce(DefinitionHead, T) -> Result<C, DefinitionError>,
    ) -> Result<Arc<C>, DefinitionError> {
        let Some((head, record)) = definitions.read(name).await? else {
            self.by_name.lock().remove(name);
            return Err(DefinitionError::NotFound(T::KIND, name.to_owned()));
        };
        if let Some(account) = account.filter(|it| !head.accounts.includes(it)) {
            let kind = T::KIND;
            return Err(DefinitionError::NotAllowed(format!(
                "the {kind} {name:?} is not offered to the account {account:?}: offer it with `ringfort {kind} create --replace --account`"
            )));
        }
        let revision = head.revision;
        if let Some(client) = self.find(name, revision) {
            return Ok(client);
        }
        let client = connect(head, definitions.unseal(name, record).await?)?;
        Ok(self.insert(name, revision, client))
    }

    /// The client that was made last for this name. It may be outdated.
    pub fn last_known(&self, name: &str) -> Option<Arc<C>> {
        let by_name = self.by_name.lock();
        by_name.get(name).map(|it| Arc::clone(&it.client))
    }

    fn find(&self, name: &str, revision: [u8; 16]) -> Option<Arc<C>> {
        let mut by_name = self.by_name.lock();
        let cached = by_name.get_mut(name).filter(|it| it.revision == revision)?;
        cached.used = Instant::now();
        Some(Arc::clone(&cached.client))
    }

    /// Returns the client that was stored first for this revision: another task may have been quicker.
    fn insert(&self, name: &str, revision: [u8; 16], client: C) -> Arc<C> {
        let mut by_name = self.by_name.lock();
        by_name.retain(|known, it| known != name || it.revision == revision);
        let cached = by_name.entry(name.to_owned()).or_insert_with(|| {
            if let Some(idle_max) = self.idle_max {
                self.close_when_idle(name.to_owned(), idle_max);
            }
            CachedClient {
                client: Arc::new(client),
                revision,
                used: Instant::now(),
            }
        });
        Arc::clone(&cached.client)
    }

    fn close_when_idle(&self, name: String, idle_max: Duration) {
        let by_name = Arc::clone(&self.by_name);
        let is_busy = move |it: &CachedClient<C>| {
            Arc::strong_count(&it.client) > 1 || it.used.elapsed() < idle_max
        };
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(idle_max).await;
                let mut by_name = by_name.lock();
                if !by_name.get(&name).is_some_and(is_busy) {
                    by_name.remove(&name);
                    return;
                }
            }
        });
    }
}
