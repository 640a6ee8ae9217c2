//! A cache that loads each value once, however many requests wait for it.

use crate::error::KmsError;
use futures_util::future::BoxFuture;
use quick_cache::sync::Cache;
use ringfort_wire::timeline::Wait;
use std::convert::Infallible;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

const CAPACITY: usize = 4_096;
/// How long a source counts as down after a load has found it unavailable.
const DOWN_FOR: Duration = Duration::from_secs(5);
/// How long a caller waits for another's load while the source counts as down.
const WAIT_WHILE_DOWN: Duration = Duration::from_millis(50);

pub(crate) struct LoadingCache<K, V>(Cache<K, Arc<Slot<V>>>);

struct Slot<V> {
    /// Locked during a load.
    loaded: Mutex<Option<Loaded<V>>>,
    /// When and why the last load found its source unavailable, if it did.
    outage: parking_lot::Mutex<Option<(Instant, KmsError)>>,
}

struct Loaded<V> {
    began: Instant,
    ended: Instant,
    result: Result<V, KmsError>,
}

impl<V> Slot<V> {
    fn new() -> Self {
        Self {
            loaded: Mutex::new(None),
            outage: parking_lot::Mutex::new(None),
        }
    }

    /// If all callers waited for a source that hangs, they would use up the gateway's limit on concurrent requests, and shut out
    /// those that need no key. So only one waits for long.
    async fn lock(&self) -> Result<MutexGuard<'_, Option<Loaded<V>>>, KmsError> {
        if let Ok(loaded) = self.loaded.try_lock() {
            return Ok(loaded);
        }
        let outage = self.outage.lock().clone();
        match outage.filter(|(at, _)| at.elapsed() < DOWN_FOR) {
            Some((_, error)) => Box::pin(timeout(WAIT_WHILE_DOWN, self.loaded.lock()))
                .await
                .map_err(|_| error),
            None => Ok(Wait::KeyStore.on(self.loaded.lock()).await),
        }
    }
}

impl<K: Clone + Eq + Hash, V: Clone> LoadingCache<K, V> {
    pub(crate) fn new() -> Self {
        Self(Cache::new(CAPACITY))
    }

    /// A value younger than `max_age`, or the result of a load. Callers that waited for a load share its failure too, so they do
    /// not time out one after another.
    pub(crate) async fn get<'a>(
        &self,
        key: &K,
        max_age: Duration,
        load: impl FnOnce() -> BoxFuture<'a, Result<V, KmsError>>,
    ) -> Result<V, KmsError> {
        let asked = Instant::now();
        let Ok(slot) = self
            .0
            .get_or_insert_with(key, || Ok::<_, Infallible>(Arc::new(Slot::new())));
        let mut last = slot.lock().await?;
        if let Some(loaded) = &*last {
            let is_fresh = loaded.result.is_ok() && loaded.began.elapsed() < max_age;
            if is_fresh || loaded.ended > asked {
                return loaded.result.clone();
            }
        }
        let began = Instant::now();
        // If this caller leaves, the next one loads.
        let result = load().await;
        let ended = Instant::now();
        *slot.outage.lock() = match &result {
            Err(error @ KmsError::Unavailable(_)) => Some((ended, error.clone())),
            _ => None,
        };
        *last = Some(Loaded {
            began,
            ended,
            result: result.clone(),
        });
        result
    }
}
