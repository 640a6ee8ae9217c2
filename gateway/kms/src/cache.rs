//! A cache that loads each value once, however many requests wait for it.

use crate::error::KmsError;
use futures_util::future::BoxFuture;
use quick_cache::sync::Cache;
use std::convert::Infallible;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

const CAPACITY: usize = 4_096;

type Slot<V> = Arc<Mutex<Option<Loaded<V>>>>;

pub(crate) struct LoadingCache<K, V>(Cache<K, Slot<V>>);

struct Loaded<V> {
    began: Instant,
    ended: Instant,
    result: Result<V, KmsError>,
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
            .get_or_insert_with(key, || Ok::<_, Infallible>(Slot::default()));
        let mut slot = slot.lock().await;
        if let Some(loaded) = &*slot {
            let is_fresh = loaded.result.is_ok() && loaded.began.elapsed() < max_age;
            if is_fresh || loaded.ended > asked {
                return loaded.result.clone();
            }
        }
        let began = Instant::now();
        // If this caller leaves, the next one loads.
        let result = load().await;
        *slot = Some(Loaded {
            began,
            ended: Instant::now(),
            result: result.clone(),
        });
        result
    }
}
