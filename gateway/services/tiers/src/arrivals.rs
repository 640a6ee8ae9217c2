//! Queues the move of each version that this process has just stored in the class of a tier. The scan finds what this misses.

use crate::{TaskKind, Tiers};
use futures_util::{StreamExt as _, stream};
use ringfort_catalog::failure::OperationError;
use ringfort_objects::System;
use ringfort_objects::tier_store::Arrival;

/// Queueing a move takes more rounds than the write before it, so it needs more concurrency than the writers have.
const AT_ONCE: usize = 512;

impl Tiers {
    /// Never returns.
    pub(super) async fn queue_arrivals(&self) {
        let arrivals = stream::unfold(self.stores().clone(), |stores| async move {
            let next = stores.arrivals().next().await;
            next.map(|arrival| (arrival, stores))
        });
        let queued = arrivals.for_each_concurrent(AT_ONCE, |arrival| async move {
            if let Err(error) = self.queue_move(&arrival).await {
                tracing::debug!(?error, "cannot queue a move to a tier; the scan will");
            }
        });
        queued.await;
    }

    async fn queue_move(&self, arrival: &Arrival) -> Result<(), OperationError> {
        let Arrival {
            tier,
            bucket,
            key,
            head,
        } = arrival;
        if self
            .stores()
            .accepting(tier, &bucket.owner)
            .await?
            .is_none()
        {
            return Ok(());
        }
        let object = self.objects.object(&System, bucket, key);
        self.handle(object)
            .queue(tier, head, None, TaskKind::Reconcile)
            .await
    }
}
