//! Completes a full copy for `--wait`.
//!
//! A write that failed on a minority before a link began can take effect after the copy has passed its key. It has no event, so no
//! position in the feed covers it. Only a comparison finds it, once all such writes are decided.

use super::settle::NO_POSITION;
use crate::state::wakeups::Task;
use crate::status::SurveyedLink;
use crate::{ReplicationError, Replicator};
use futures_util::TryFutureExt as _;
use ringfort_catalog::failure::OperationError;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::timeout;

/// How long one request tries to decide the writes. A call to a member that does not answer fails sooner.
const SETTLE_MAX: Duration = Duration::from_secs(15);

impl Replicator {
    /// Starts that comparison without waiting for the nodes' sweeps. Returns whether it has ended, or cannot start.
    #[boxed]
    pub(crate) async fn complete_copy(
        &self,
        link: &SurveyedLink,
    ) -> Result<bool, ReplicationError> {
        let progress = &link.record.progress;
        if !progress.is_unsettled() {
            // A comparison's transfers hold up every position but the feed's first.
            let is_sending = link.tickets.position() == Some(NO_POSITION);
            return Ok(!progress.is_completing_copy() && !is_sending);
        }
        let coordinator = self.catalog.coordinator();
        let settled = coordinator.settle_earlier_writes(link.bucket.reference);
        match timeout(SETTLE_MAX, settled.err_into()).await {
            Ok(Ok(())) => {}
            Ok(Err(OperationError::BucketChanged)) | Err(_) => return Ok(false),
            // Nobody has acknowledged these writes, so a member that is down does not prevent an evacuation.
            Ok(Err(error)) => {
                tracing::warn!(link = %link.name, error = error.describe(), "cannot decide the half-done writes from before a link");
                return Ok(true);
            }
        }
        let now_ms = self.now_ms();
        self.update(&link.name, |record| record.progress.note_settled(now_ms))
            .await?;
        self.wakeups.add(&link.name, Task::Send);
        Ok(false)
    }
}
