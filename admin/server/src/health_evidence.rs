//! All the evidence for the health report.

use crate::AdminState;
use crate::evidence::deadline::{STATUS_TIMEOUT, TOO_SLOW, in_time};
use crate::evidence::{jobs, limits, status};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_kms::Freshness;
use ringfort_wire::foreign::ForeignCalls;
use ringfort_wire::task::boxed;
use tokio::time::{Instant, timeout_at};

/// The status, with the evidence that only the health report needs.
pub(crate) async fn gather(
    state: &AdminState,
    foreign: Option<&ForeignCalls>,
    freshness: Freshness,
) -> ClusterStatus {
    let pins = crate::backup::pin::evidence(state);
    let hold = crate::hold::evidence(state, freshness);
    let (mut status, jobs, pins, hold) =
        tokio::join!(status::gather(state), jobs::gather(state), pins, hold);
    status.deletion_hold = hold;
    status.pins = pins;
    // Jobs are unknown only without a layout.
    status.jobs = jobs.ok();
    complete(state, &mut status, foreign, freshness).await;
    status
}

/// The status, and whether the rest of the evidence has arrived by the deadline.
#[boxed]
pub(crate) async fn gather_until(
    state: &AdminState,
    foreign: Option<&ForeignCalls>,
    deadline: Instant,
) -> (ClusterStatus, bool) {
    let jobs = timeout_at(deadline, jobs::gather(state));
    let pins = timeout_at(deadline, crate::backup::pin::evidence(state));
    let hold = timeout_at(deadline, crate::hold::evidence(state, Freshness::Now));
    let (mut status, jobs, pins, hold) = tokio::join!(
        status::gather_planning_for(state, STATUS_TIMEOUT),
        jobs,
        pins,
        hold
    );
    let (Ok(jobs), Ok(pins), Ok(hold)) = (jobs, pins, hold) else {
        return (status, false);
    };
    status.deletion_hold = hold;
    (status.jobs, status.pins) = (jobs.ok(), pins);
    let rest = complete(state, &mut status, foreign, Freshness::Now);
    let is_complete = timeout_at(deadline, rest).await.is_ok();
    (status, is_complete)
}

#[boxed]
async fn complete(
    state: &AdminState,
    status: &mut ClusterStatus,
    foreign: Option<&ForeignCalls>,
    freshness: Freshness,
) {
    // The records of keys and buckets need a quorum, and its loss is reported already.
    let has_quorum = status.partitions.total > 0 && status.partitions.without_quorum == 0;
    if has_quorum && is_catalog_silent(status) {
        status.snapshots = Some(Err(TOO_SLOW.to_owned()));
        status.limits = Some(Err(TOO_SLOW.to_owned()));
    } else if has_quorum {
        let keys = crate::kms::evidence(state, status.jobs.as_ref(), freshness);
        let people = crate::people::evidence(state);
        let limits = in_time(Box::pin(limits::gather(&state.catalog)));
        let (keys, snapshots, people, limits) =
            tokio::join!(keys, crate::snapshots::evidence(state), people, limits);
        (status.people, status.limits) = (Some(people), Some(limits));
        (status.keys, status.snapshots) = (Some(keys), Some(snapshots));
    }
    status.foreign_caller = foreign.and_then(|calls| calls.caller(Instant::now()));
}

/// Whether two unrelated reads of the catalog have just failed, so that further ones would only wait for their timeouts.
fn is_catalog_silent(status: &ClusterStatus) -> bool {
    let is_log_unread = status.damage.as_ref().is_some_and(|it| it.error.is_some());
    is_log_unread && status.imports_error.as_deref() == Some(TOO_SLOW)
}
