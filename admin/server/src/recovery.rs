//! Gives up lost data for good. The implementation is passed in: only a storage node can do it.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use ringfort_admin_api::recovery::{
    GetRecoveries, PostRecovery, PostRecoveryPlan, RecoveryDone, RecoveryHistory, RecoveryPlan,
    RecoveryRequest,
};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::BoxFuture;
use std::sync::Arc;

/// Gives up lost data, on a surviving node.
pub trait Recover: Send + Sync {
    /// What the recovery would do, or why that cannot be determined.
    fn plan(&self, request: RecoveryRequest) -> BoxFuture<Result<RecoveryPlan, String>>;
    /// Performs a recovery that has been confirmed, or returns why it cannot.
    fn carry_out(&self, request: RecoveryRequest) -> BoxFuture<Result<RecoveryDone, String>>;
    /// What was given up before.
    fn history(&self) -> RecoveryHistory;
    /// The cluster's id, which an operator must give to confirm a recovery.
    fn cluster_id(&self) -> String;
}

/// The process's [`Recover`].
pub(crate) struct Recoverer(Arc<dyn Recover>);

impl FromRequestParts<AdminState> for Recoverer {
    type Rejection = ApiError;

    async fn from_request_parts(_: &mut Parts, state: &AdminState) -> Result<Self, ApiError> {
        state
            .recover
            .clone()
            .map(Self)
            .ok_or_else(ApiError::no_part_in_recovery)
    }
}

pub(crate) async fn history(
    Recoverer(recover): Recoverer,
    _: Caller,
    _: GetRecoveries,
) -> Result<RecoveryHistory, ApiError> {
    Ok(recover.history())
}

pub(crate) async fn plan(
    Recoverer(recover): Recoverer,
    _: Caller,
    PostRecoveryPlan { body: request }: PostRecoveryPlan,
) -> Result<RecoveryPlan, ApiError> {
    recover.plan(request).await.map_err(ApiError::refused)
}

pub(crate) async fn carry_out(
    Recoverer(recover): Recoverer,
    _: Caller,
    PostRecovery { body: request }: PostRecovery,
) -> Result<RecoveryDone, ApiError> {
    if request.confirm.as_deref() != Some(recover.cluster_id().as_str()) {
        return Err(ApiError::refused(
            "giving up is final: confirm it with the cluster's id (--confirm)",
        ));
    }
    // Runs to completion even if the caller disconnects. If it is interrupted, repeating the request finishes it.
    let doing = spawn_boxed(async move { recover.carry_out(request).await });
    let done = doing.await.unwrap_or_else(|_| {
        Err("the recovery was interrupted: run the same command again to finish it".to_owned())
    });
    done.map_err(ApiError::refused)
}
