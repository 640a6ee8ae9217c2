//! Gives up lost data for good. The implementation is passed in: only a storage node can do it.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, Recover};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use ringfort_admin_api::recovery::{
    GetRecoveries, PostRecovery, PostRecoveryPlan, RecoveryDone, RecoveryHistory, RecoveryPlan,
};
use ringfort_wire::task::spawn_boxed;
use std::sync::Arc;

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
