//! Lets a job look for work without reading a catalog that has not changed.

use crate::Catalog;
use parking_lot::Mutex;
use ringfort_coordinator::CatalogDigest;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Jobs that wake within this time share one digest.
const GATHER_FOR: Duration = Duration::from_millis(5);

/// What one query of a job has last found.
pub struct CachedPoll<T>(Mutex<Option<(CatalogDigest, T)>>);

impl<T> Default for CachedPoll<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> CachedPoll<T> {
    /// Returns what `query` would, but runs it only if the catalog may have changed. The query must always be the same, and
    /// depend only on the system bucket and the layout.
    ///
    /// # Errors
    /// The query's.
    pub async fn get<E>(
        &self,
        catalog: &Catalog,
        query: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let digest = catalog.shared_digest().await;
        let known = self.0.lock().take();
        let found = match known {
            Some((seen, found)) if Some(&seen) == digest.as_ref() => found,
            _ => query.await?,
        };
        *self.0.lock() = digest.map(|digest| (digest, found.clone()));
        Ok(found)
    }
}

impl Catalog {
    /// A digest that was asked for after this call began.
    #[boxed]
    async fn shared_digest(&self) -> Option<CatalogDigest> {
        let called = Instant::now();
        let ask = async {
            sleep(GATHER_FOR).await;
            (Instant::now(), self.coordinator.catalog_digest().await)
        };
        self.last_digest.run(|last| last.0 > called, ask).await.1
    }
}
