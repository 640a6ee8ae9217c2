//! Makes snapshots final. One attempt serves all that a bucket has, and any gateway may make it.
//!
//! Nothing searches for such snapshots. A gateway notices them whenever it reads a bucket's record: after taking one, after the
//! next request to that bucket, and in the regular passes of lifecycle rules.

use crate::record::BucketRecord;
use crate::{Bucket, Catalog, CatalogError, SnapshotError};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use ringfort_jobs::report;
use ringfort_s3::names::BucketName;
use ringfort_wire::task::boxed;
use std::time::Duration;

const BUCKETS_AT_ONCE: usize = 4;
/// The pause after a pass. It doubles while a bucket fails, as it does while a node is down.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);

impl Catalog {
    /// Makes the snapshots that this value of the bucket has final.
    ///
    /// # Errors
    /// If a disk that holds the bucket's keys does not answer, or the bucket has changed meanwhile. The gateway's job tries again.
    #[boxed]
    pub async fn finalize_snapshots(&self, bucket: &Bucket) -> Result<(), SnapshotError> {
        if bucket.snapshots.are_final() {
            return Ok(());
        }
        let settled = self.coordinator.settle_earlier_writes(bucket.reference);
        settled.await.map_err(CatalogError::from)?;
        // No request depends on this, so the generation stays.
        self.change_snapshots(bucket, BucketRecord::clone, |_, snapshots| {
            for snapshot in &mut snapshots.list {
                snapshot.is_final |= snapshot.generation <= bucket.reference.generation;
            }
            Ok(())
        })
        .await
    }

    /// Makes every snapshot that this gateway sees final. Never returns.
    #[boxed]
    pub async fn keep_snapshots_final(&self) {
        let (queue, mut pause) = (&self.unfinal, PAUSE_MIN);
        loop {
            queue.added.notified().await;
            let names = std::mem::take(&mut *queue.names.lock());
            let attempts: Vec<_> = names
                .iter()
                .map(|it| self.try_finalize(it).boxed())
                .collect();
            let attempts = stream::iter(attempts).buffer_unordered(BUCKETS_AT_ONCE);
            let are_done: Vec<bool> = attempts.collect().await;
            pause = match are_done.contains(&false) {
                true => PAUSE_MAX.min(pause * 2),
                false => PAUSE_MIN,
            };
            report::pass_finished();
            tokio::time::sleep(pause).await;
        }
    }

    /// Tries once to finalize the bucket's snapshots, and returns `false` on failure. The health report lists snapshots that do
    /// not become final.
    async fn try_finalize(&self, name: &BucketName) -> bool {
        let finalized = match self.bucket_fresh(name).await {
            Ok(Some(bucket)) => self.finalize_snapshots(&bucket).await,
            Ok(None) => Ok(()),
            Err(error) => Err(error.into()),
        };
        let Err(error) = finalized else {
            return true;
        };
        tracing::debug!(bucket = name.as_str(), %error, "cannot make snapshots final yet");
        self.unfinal.add(name);
        matches!(&error, SnapshotError::Catalog(it) if crate::bucket_register::is_changed(it))
    }
}
