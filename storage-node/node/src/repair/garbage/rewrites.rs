//! Cleans up after rewrites, which store an object's body anew, for example to encrypt it (docs/internals/design/rewrites.md). A
//! rewrite leaves garbage behind if its gateway dies, or if a replica lags behind.

use super::pass::Pass;
use ringfort_coordinator::ReadError;
use ringfort_engine::walk::WalkedRow;

impl Pass<'_> {
    /// Cleans up after rewrites of an object. A rewrite stores the object's body anew, for example to encrypt it.
    ///
    /// The key may still refer to an abandoned rewrite, or to a body that was replaced. This removes those references, so that
    /// the chunk scan can delete the chunks.
    pub(super) async fn finish_rewrites(&self, row: &WalkedRow) -> Result<(), ReadError> {
        let coordinator = &self.collector.coordinator;
        let pace = &self.collector.pace;
        let rewrites = self.disk.own_state(&row.key).unwrap_or_default().rewrites();
        let now_ms = self.collector.environment.now_ms();
        let age_ms = pace.orphan_age_ms();
        let bucket = self
            .bucket_of(row.key.bucket, row.partition, &row.key)
            .await?;
        if rewrites.open.iter().any(|it| it.is_expired(now_ms, age_ms)) {
            coordinator
                .expire_rewrites(bucket, &row.key, age_ms)
                .await?;
        }
        if !rewrites.retired.is_empty() {
            Box::pin(coordinator.release_retired(bucket, &row.key)).await?;
        }
        tokio::time::sleep(pace.pause).await;
        Ok(())
    }
}
