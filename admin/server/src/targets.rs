//! Defines, lists, tests and removes the targets of event notifications.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::StatusCode;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::target::{
    AddedTarget, DeleteTarget, GetTargets, PostTargetTest, PutTarget, TargetList, TargetName,
};
use ringfort_catalog::{DefinitionError, DefinitionKind as _};

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    _: GetTargets,
) -> Result<TargetList, ApiError> {
    let targets = state.notifier.list(&state.feeds).await?;
    Ok(TargetList { targets })
}

pub(crate) async fn add(
    state: AdminState,
    caller: Caller,
    PutTarget {
        name,
        body: request,
    }: PutTarget,
) -> Result<AddedTarget, ApiError> {
    let added = state.notifier.add(&name, request).await.map_err(refusal)?;
    caller.changed(OPERATORS_ACCOUNT, "AddTarget", &name, &added.address);
    Ok(added)
}

pub(crate) async fn test(
    state: AdminState,
    _: Caller,
    PostTargetTest { name }: PostTargetTest,
) -> Result<TargetName, ApiError> {
    state
        .notifier
        .test_definition(&name)
        .await
        .map_err(refusal)?;
    Ok(TargetName { name })
}

pub(crate) async fn remove(
    state: AdminState,
    caller: Caller,
    DeleteTarget { name, query }: DeleteTarget,
) -> Result<TargetName, ApiError> {
    let force = query.force.unwrap_or(false);
    state.notifier.remove(&name, force).await.map_err(refusal)?;
    caller.changed(OPERATORS_ACCOUNT, "RemoveTarget", &name, "");
    Ok(TargetName { name })
}

/// Targets have error codes of their own.
fn refusal(error: DefinitionError) -> ApiError {
    let (status, code) = match error {
        DefinitionError::NotFound(..) => (StatusCode::NOT_FOUND, "NoSuchTarget"),
        DefinitionError::Exists(..) | DefinitionError::InUse(_) => {
            (StatusCode::CONFLICT, "TargetConflict")
        }
        DefinitionError::ProbeFailed(_) => (StatusCode::FAILED_DEPENDENCY, "TargetFailed"),
        _ => return error.into(),
    };
    ApiError::new(status, code, error.to_string())
}
