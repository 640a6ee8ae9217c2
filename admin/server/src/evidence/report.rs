//! All the evidence for the health report.

use super::{jobs, status};
use crate::AdminState;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_kms::Freshness;
use ringfort_wire::foreign::ForeignCalls;

/// The status, with the evidence that only the health report needs.
pub(crate) async fn gather(
    state: &AdminState,
    foreign: Option<&ForeignCalls>,
    freshness: Freshness,
) -> ClusterStatus {
    let (mut status, jobs) = tokio::join!(status::gather(state), jobs::gather(state));
    // Jobs are unknown only without a layout.
    status.jobs = jobs.ok();
    // The records of keys and buckets need a quorum, and its loss is reported already.
    if status.partitions.total > 0 && status.partitions.without_quorum == 0 {
        let keys = crate::kms::evidence(state, status.jobs.as_ref(), freshness);
        let (keys, snapshots) = tokio::join!(keys, crate::snapshots::evidence(state));
        (status.keys, status.snapshots) = (Some(keys), Some(snapshots));
    }
    status.foreign_caller = foreign.and_then(|calls| calls.caller(tokio::time::Instant::now()));
    status
}
