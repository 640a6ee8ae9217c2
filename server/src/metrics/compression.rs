//! What compression saves in the whole store. The endpoint is anonymous, so no series names a bucket.

use metrics::{Unit, describe_gauge, gauge};
use parking_lot::Mutex;
use ringfort_catalog::Catalog;
use ringfort_wire::task::spawn_boxed;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const SAVED_BYTES: &str = "ringfort_compression_saved_bytes";
/// A count asks every node about every bucket.
const COUNT_EVERY: Duration = Duration::from_secs(60);
/// A count that takes longer goes on, and shows in a later scrape.
const SCRAPE_WAITS: Duration = Duration::from_millis(500);

pub(super) fn describe() {
    describe_gauge!(
        SAVED_BYTES,
        Unit::Bytes,
        "What compression saves in all buckets, before redundancy; renewed once a minute. Every process reports the whole store."
    );
}

/// Counts only when a scrape asks, so that an idle store stays idle.
pub(super) struct SavingsGauge {
    catalog: Catalog,
    due: Mutex<Instant>,
}

impl SavingsGauge {
    pub(super) fn new(catalog: Catalog) -> Self {
        let due = Mutex::new(Instant::now());
        Self { catalog, due }
    }

    pub(super) async fn renew(&self) {
        {
            let mut due = self.due.lock();
            if Instant::now() < *due {
                return;
            }
            *due = Instant::now() + COUNT_EVERY;
        }
        let catalog = self.catalog.clone();
        let counting = spawn_boxed(async move {
            // The health report shows an outage. The gauge keeps its last value meanwhile.
            if let Some(saved) = count(&catalog).await {
                gauge!(SAVED_BYTES).set(super::float(saved));
            }
        });
        drop(timeout(SCRAPE_WAITS, counting).await);
    }
}

async fn count(catalog: &Catalog) -> Option<u64> {
    let buckets = catalog.list_recorded_buckets().await.ok()?;
    let references = Vec::from_iter(buckets.iter().map(|it| it.reference));
    let saved = catalog.coordinator().saved_bytes(&references).await;
    saved.into_iter().sum()
}
