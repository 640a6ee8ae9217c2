//! Shows the status, the health report and the jobs.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, evidence, health_evidence};
use axum::extract::Extension;
use ringfort_admin_api::health::{Diagnosis, GetDiagnosis, GetOverview, Overview, REPORT_TIMEOUT};
use ringfort_admin_api::jobs::{GetJobs, JobList};
use ringfort_admin_api::message::{ClusterStatus, GetStatus};
use ringfort_doctor::report;
use ringfort_kms::Freshness;
use ringfort_wire::foreign::ForeignCalls;
use std::sync::Arc;

pub(crate) async fn status(
    state: AdminState,
    caller: Caller,
    _: GetStatus,
) -> Result<ClusterStatus, ApiError> {
    let mut status = evidence::status::gather(&state).await;
    crate::damage::add_names(&state, &caller, &mut status).await;
    Ok(status)
}

pub(crate) async fn doctor(
    (state, foreign): (AdminState, Option<Extension<Arc<ForeignCalls>>>),
    caller: Caller,
    _: GetDiagnosis,
) -> Result<Diagnosis, ApiError> {
    let foreign = foreign.as_ref().map(|calls| &*calls.0);
    let mut status = health_evidence::gather(&state, foreign, Freshness::Now).await;
    crate::damage::add_names(&state, &caller, &mut status).await;
    Ok(report(&status))
}

pub(crate) async fn overview(
    (state, foreign): (AdminState, Option<Extension<Arc<ForeignCalls>>>),
    caller: Caller,
    _: GetOverview,
) -> Result<Overview, ApiError> {
    let foreign = foreign.as_ref().map(|calls| &*calls.0);
    let deadline = tokio::time::Instant::now() + REPORT_TIMEOUT;
    let (mut status, is_complete) = health_evidence::gather_until(&state, foreign, deadline).await;
    crate::damage::add_names(&state, &caller, &mut status).await;
    let report = is_complete.then(|| report(&status));
    Ok(Overview { status, report })
}

pub(crate) async fn jobs(state: AdminState, _: Caller, _: GetJobs) -> Result<JobList, ApiError> {
    evidence::jobs::gather(&state).await
}
