//! Refuses bodies that exceed a quota before they are read. Passing here decides nothing: the register's round does.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::quota::Growth;

impl RequestContext {
    /// Refuses a write that exceeds a quota. `most` is the most it can add to the bucket's usage. Only near the limit does
    /// `growth` check what it replaces, because a write that makes nothing larger always fits.
    pub(super) async fn check_room(
        &self,
        bucket: &Bucket,
        most: Growth,
        growth: impl Future<Output = Option<Growth>> + Send,
    ) -> Result<(), OperationError> {
        let quotas = self.gateway.quotas();
        if quotas.room(bucket).await.has(most) {
            return Ok(());
        }
        let Some(growth) = growth.await else {
            return Ok(());
        };
        if quotas.room(bucket).await.has(growth) {
            return Ok(());
        }
        // The quota may have been raised, or room made through another gateway.
        let bucket = self.rejudge(bucket, &self.target()).await?;
        Ok(quotas.room_now(&bucket).await.check(growth)?)
    }
}
