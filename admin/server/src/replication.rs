//! Defines remotes, and sets up, follows and compares replication. The gateways do the copying.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::StatusCode;
use ringfort_admin_api::message::Deleted;
use ringfort_admin_api::replication::{
    CheckedCopies, ComparePage, DeleteRemote, GetBucketLinks, GetLinks, GetRemotes, GetRetryQueue,
    LinkAction, LinkList, ParkedPage, PostComparison, PostCopyCheck, PostLinkAction,
    PostRemoteTest, PostReplicationRule, PutRemote, RemoteInfo, RemoteList,
};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Catalog, DefinitionKind as _};
use ringfort_import::SourceClient;
use ringfort_replication::{ReplicationError, Replicator};

pub(crate) async fn list_remotes(
    state: AdminState,
    _: Caller,
    _: GetRemotes,
) -> Result<RemoteList, ApiError> {
    let remotes = state.replicator.list_remotes().await?;
    Ok(RemoteList { remotes })
}

pub(crate) async fn add_remote(
    state: AdminState,
    caller: Caller,
    PutRemote { name, body }: PutRemote,
) -> Result<RemoteInfo, ApiError> {
    let replicator = &state.replicator;
    replicator.add_remote(&name, body).await?;
    let info = replicator.remote_info(&name).await?;
    caller.changed("", "AddRemote", &name, &info.endpoint);
    Ok(info)
}

pub(crate) async fn test_remote(
    state: AdminState,
    _: Caller,
    PostRemoteTest { name }: PostRemoteTest,
) -> Result<RemoteInfo, ApiError> {
    let replicator = &state.replicator;
    replicator.test_definition(&name).await?;
    Ok(replicator.remote_info(&name).await?)
}

pub(crate) async fn remove_remote(
    state: AdminState,
    caller: Caller,
    DeleteRemote { name }: DeleteRemote,
) -> Result<Deleted, ApiError> {
    state.replicator.remove_definition(&name).await?;
    caller.changed("", "RemoveRemote", &name, "");
    Ok(Deleted { deleted: name })
}

pub(crate) async fn list(state: AdminState, _: Caller, _: GetLinks) -> Result<LinkList, ApiError> {
    let links = state.replicator.links().await?;
    Ok(LinkList { links })
}

pub(crate) async fn show(
    state: AdminState,
    _: Caller,
    GetBucketLinks { bucket }: GetBucketLinks,
) -> Result<LinkList, ApiError> {
    let links = state.replicator.links_of(&bucket).await?;
    Ok(LinkList { links })
}

pub(crate) async fn add(
    state: AdminState,
    caller: Caller,
    PostReplicationRule { bucket, body }: PostReplicationRule,
) -> Result<LinkList, ApiError> {
    state.replicator.add_rule(&bucket, &body).await?;
    caller.changed("", "AddReplication", &bucket, &body.target);
    show(state, caller, GetBucketLinks { bucket }).await
}

pub(crate) async fn change(
    state: AdminState,
    caller: Caller,
    PostLinkAction { bucket, body }: PostLinkAction,
) -> Result<LinkList, ApiError> {
    let (replicator, action) = (&state.replicator, body.action);
    let (target, rule) = (body.target.as_deref(), body.rule.as_deref());
    match (action, rule) {
        (_, None) => replicator.change_links(&bucket, target, action).await?,
        (LinkAction::Remove, Some(_)) => replicator.remove_rules(&bucket, target, rule).await?,
        (_, Some(_)) => return Err(ApiError::invalid("only `remove` takes a rule")),
    }
    let value = format!("{action:?} {}", rule.unwrap_or_default());
    caller.changed("", "ChangeReplication", &bucket, value.trim_end());
    show(state, caller, GetBucketLinks { bucket }).await
}

pub(crate) async fn parked(
    state: AdminState,
    _: Caller,
    GetRetryQueue { bucket, query }: GetRetryQueue,
) -> Result<ParkedPage, ApiError> {
    let replicator = &state.replicator;
    let page = replicator.parked_keys(&bucket, &query.target, query.after.as_deref());
    Ok(page.await?)
}

pub(crate) async fn compare(
    state: AdminState,
    caller: Caller,
    PostComparison { bucket, body }: PostComparison,
) -> Result<ComparePage, ApiError> {
    if body.accept {
        caller.require(Right::ManageReplication)?;
    }
    let page = state.replicator.compare(&bucket, &body).await?;
    if body.accept && (page.next.is_none() || !page.accepted.is_empty()) {
        caller.changed("", "AcceptReplicationFaults", &bucket, &body.target);
    }
    Ok(page)
}

pub(crate) async fn check(
    state: AdminState,
    _: Caller,
    PostCopyCheck { bucket, body }: PostCopyCheck,
) -> Result<CheckedCopies, ApiError> {
    Ok(state
        .replicator
        .check_copies(&bucket, body.position)
        .await?)
}

/// Starts the replication of a bucket that was loaded from a backup. Returns the reason if that fails.
pub(crate) async fn note_loaded(catalog: &Catalog, bucket: &str) -> Option<String> {
    let replicator = Replicator::new(catalog.clone(), SourceClient::default());
    let noted = replicator.note_loaded(bucket).await;
    noted.err().map(|error| error.to_string())
}

impl From<ReplicationError> for ApiError {
    fn from(error: ReplicationError) -> Self {
        let (status, code) = match error {
            ReplicationError::Local(OperationError::Catalog(error)) => return error.into(),
            ReplicationError::Unready(why, steps) => {
                return Self::from(ReplicationError::Invalid(why)).with_steps(steps);
            }
            ReplicationError::Invalid(_)
            | ReplicationError::Unversioned
            | ReplicationError::Local(OperationError::Refused(_)) => {
                (StatusCode::BAD_REQUEST, "Invalid")
            }
            ReplicationError::NotFound(_) => (StatusCode::NOT_FOUND, "NotFound"),
            ReplicationError::Remote(_)
            | ReplicationError::DeletionRefused(_)
            | ReplicationError::SiteTooOld => (StatusCode::FAILED_DEPENDENCY, "RemoteFailed"),
            ReplicationError::Local(_) | ReplicationError::Deferred => {
                (StatusCode::SERVICE_UNAVAILABLE, "Unavailable")
            }
        };
        Self::new(status, code, error.to_string())
    }
}
