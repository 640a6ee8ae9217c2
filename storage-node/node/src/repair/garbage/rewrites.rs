//! Finishes what a rewrite has left in a key, because its gateway died or a replica was behind
//! (docs/internals/design/rewrites.md).

use super::pass::Pass;
use ringfort_coordinator::ReadError;
use ringfort_engine::walk::WalkedRow;

impl Pass<'_> {
    /// Ends abandoned rewrites and releases retired bodies. The scan of the chunks then finds both as orphans.
    pub(super) async fn finish_rewrites(&self, row: &WalkedRow) -> Result<(), ReadError> {
        let (coordinator, pace) = (&self.collector.coordinator, &self.collector.pace);
        let rewrites = self.disk.own_state(&row.key).unwrap_or_default().rewrites();
        let (now_ms, age_ms) = (self.collector.environment.now_ms(), pace.orphan_age_ms());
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
