//! Gives up lost data for good. The implementation is passed in: only a storage node can do it.

use super::access::{self, AdminAccess};
use super::problem::{Body, ProblemAnswer};
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use ringfort_admin::recovery::{
    RECOVERY_PATH, RECOVERY_PLAN_PATH, RecoveryDone, RecoveryHistory, RecoveryPlan, RecoveryRequest,
};
use ringfort_wire::transport::BoxFuture;
use std::sync::Arc;

/// Gives up lost data, on a surviving node.
pub trait Recover: Send + Sync {
    /// What the recovery would do, or why that cannot be determined.
    fn plan(&self, wanted: RecoveryRequest) -> BoxFuture<Result<RecoveryPlan, String>>;
    /// Performs a recovery that has been confirmed, or returns why it cannot.
    fn carry_out(&self, wanted: RecoveryRequest) -> BoxFuture<Result<RecoveryDone, String>>;
    /// What was given up before.
    fn history(&self) -> RecoveryHistory;
    /// The cluster's id, which an operator must give to confirm a recovery.
    fn cluster_id(&self) -> String;
}

/// The recovery routes, to be mounted alongside those of [`super::router`], behind the same token.
pub fn recovery_router(access: AdminAccess, recover: Arc<dyn Recover>) -> Router {
    Router::new()
        .route(RECOVERY_PATH, get(history).post(carry_out))
        .route(RECOVERY_PLAN_PATH, post(plan))
        .layer(middleware::from_fn_with_state(access, access::check_token))
        .layer(middleware::from_fn(super::origin::audit_request))
        .with_state(recover)
}

async fn history(State(recover): State<Arc<dyn Recover>>) -> Json<RecoveryHistory> {
    Json(recover.history())
}

async fn plan(
    State(recover): State<Arc<dyn Recover>>,
    Body(wanted): Body<RecoveryRequest>,
) -> Result<Json<RecoveryPlan>, ProblemAnswer> {
    recover.plan(wanted).await.map(Json).map_err(refused)
}

async fn carry_out(
    State(recover): State<Arc<dyn Recover>>,
    Body(wanted): Body<RecoveryRequest>,
) -> Result<Json<RecoveryDone>, ProblemAnswer> {
    if wanted.confirm.as_deref() != Some(recover.cluster_id().as_str()) {
        return Err(refused(
            "giving up is final: confirm it with the cluster's id (--confirm)".to_owned(),
        ));
    }
    // Runs to completion even if the caller disconnects. If it is interrupted, repeating the request finishes it.
    let doing = tokio::spawn(async move { recover.carry_out(wanted).await });
    let done = doing.await.unwrap_or_else(|_| {
        Err("the recovery was interrupted: run the same command again to finish it".to_owned())
    });
    done.map(Json).map_err(refused)
}

fn refused(why: String) -> ProblemAnswer {
    ProblemAnswer::new(StatusCode::CONFLICT, "Refused", why)
}
