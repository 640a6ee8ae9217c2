//! Defines, lists, tests and removes the targets of event notifications.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::StatusCode;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::target::{
    AddedTarget, DeleteTarget, GetTargets, PostTargetSkip, PostTargetTest, PutTarget, SkippedEvent,
    TargetList, TargetName, TestedTarget,
};
use ringfort_catalog::DefinitionError;
use ringfort_notify::stuck_event_info;
use ringfort_s3::notification::subscription_name;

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
    PutTarget { name, body }: PutTarget,
) -> Result<AddedTarget, ApiError> {
    let added = state.notifier.add(&name, body).await.map_err(refusal)?;
    caller.changed(OPERATORS_ACCOUNT, "AddTarget", &name, &added.address);
    Ok(added)
}

pub(crate) async fn test(
    state: AdminState,
    _: Caller,
    PostTargetTest { name }: PostTargetTest,
) -> Result<TestedTarget, ApiError> {
    let check = state.notifier.test(&name).await.map_err(refusal)?;
    Ok(TestedTarget { name, check })
}

pub(crate) async fn skip(
    state: AdminState,
    caller: Caller,
    PostTargetSkip { name, body }: PostTargetSkip,
) -> Result<SkippedEvent, ApiError> {
    let Some((bucket, event)) = state
        .feeds
        .skip(&subscription_name(&name), &body.id)
        .await?
    else {
        let why = format!(
            "the target {name:?} is not stuck at an event with this id: `ringfort target list` shows where it is stuck now"
        );
        return Err(ApiError::not_found("NoSuchEvent", why));
    };
    let what = format!("{} {} of {bucket}/{}", event.id, event.name, event.key);
    caller.changed(OPERATORS_ACCOUNT, "SkipEvent", &name, &what);
    let event = stuck_event_info(event);
    Ok(SkippedEvent { bucket, event })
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
