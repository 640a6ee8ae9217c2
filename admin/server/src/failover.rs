//! Switches buckets between two sites, and shows what a deposed site never sent.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ringfort_admin_api::failover::{
    BucketRoleList, GetBucketRoles, Handover, HandoverOutcome, PostHandover, PostPromotion,
    PostRoleRemoval, PostStandby, PostUnsentKept, PostUnsentPage, PostUnsentRead, RoleChange,
    UnsentBytes, UnsentPage,
};
use ringfort_admin_api::rights::Right;
use ringfort_admin_api::site::SiteRole;
use ringfort_admin_api::step::{Step, StepAction, StepSite, advised};
use ringfort_doctor::replication::remedy;
use ringfort_replication::SITE_REMOTE;

const LINKS_SHOWN: usize = 10;

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    _: GetBucketRoles,
) -> Result<BucketRoleList, ApiError> {
    let roles = state.replicator.roles().await?;
    Ok(BucketRoleList { roles })
}

pub(crate) async fn stand_by(
    state: AdminState,
    caller: Caller,
    PostStandby { body: request }: PostStandby,
) -> Result<BucketRoleList, ApiError> {
    if request.is_of_site() {
        state.sites.stand_by().await?;
    }
    let roles = state.replicator.stand_by(&request).await;
    audit(&caller, "StandBy", &request, roles.is_ok());
    Ok(BucketRoleList { roles: roles? })
}

pub(crate) async fn hand_over(
    state: AdminState,
    caller: Caller,
    PostHandover { body: mut request }: PostHandover,
) -> Result<Handover, ApiError> {
    name_paired_site(&state, &mut request).await?;
    let mut warnings = Vec::new();
    if let Some(held) = state
        .sites
        .prepare_handover(&request, &mut warnings)
        .await?
    {
        return Ok(held);
    }
    let mut handover = state.replicator.fail_over(&request).await?;
    if handover.paused_ms.is_some() {
        audit(&caller, "FailOver", &request, true);
    }
    if request.is_of_site()
        && handover.outcome == HandoverOutcome::Done
        && let Err(why) = state.sites.hand_over().await
    {
        handover.outcome = HandoverOutcome::Blocked;
        handover.why = Some(format!(
            "the buckets are switched, but identities do not flow back yet, so repeat the command: {why}"
        ));
    }
    if handover.outcome == HandoverOutcome::Done && request.is_of_site() {
        handover.warnings.extend(warnings);
        let left = state.sites.buckets_to_switch().await?;
        let names = Vec::from_iter(left.iter().map(|it| it.name.as_str())).join(", ");
        handover.why = (!left.is_empty()).then(|| format!("the other site leads, but lacks {names}: keep those clients here, or switch back with `ringfort replication failover --all` there"));
    } else if handover.outcome == HandoverOutcome::Blocked && !handover.is_refused {
        handover.steps = steps_for_links(&state, &request).await?;
        handover.why = handover.why.map(|it| advised(&it, &handover.steps));
    }
    Ok(handover)
}

/// What `doctor` advises for the links that hold a switch up.
async fn steps_for_links(state: &AdminState, request: &RoleChange) -> Result<Vec<Step>, ApiError> {
    let remote = request.peer.as_ref().and_then(|it| it.split('/').next());
    let mut links = state.replicator.links().await?;
    links.retain(|it| it.is_blocked() && remote.is_none_or(|name| name == it.remote));
    links.retain(|it| request.all || request.bucket.as_ref() == Some(&it.bucket));
    let mut steps = Vec::from_iter(links.iter().take(LINKS_SHOWN).flat_map(remedy));
    steps.sort_by_key(|it| it.is_fallback);
    if steps.is_empty() {
        let text = "Wait until both sites are healthy, and reach each other.";
        steps.push(Step::new(StepAction::Wait { within_s: None }, text));
    }
    Ok(steps
        .into_iter()
        .map(|it| it.at(StepSite::Leader))
        .collect())
}

pub(crate) async fn promote(
    state: AdminState,
    caller: Caller,
    PostPromotion { body: mut request }: PostPromotion,
) -> Result<BucketRoleList, ApiError> {
    name_paired_site(&state, &mut request).await?;
    if request.is_of_site() {
        state.sites.promote().await?;
    }
    let roles = state.replicator.promote(&request).await;
    audit(&caller, "Promote", &request, roles.is_ok());
    Ok(BucketRoleList { roles: roles? })
}

pub(crate) async fn clear(
    state: AdminState,
    caller: Caller,
    PostRoleRemoval { body: request }: PostRoleRemoval,
) -> Result<BucketRoleList, ApiError> {
    let roles = state.replicator.clear_roles(&request).await;
    audit(&caller, "ClearRole", &request, roles.is_ok());
    Ok(BucketRoleList { roles: roles? })
}

pub(crate) async fn unsent(
    state: AdminState,
    caller: Caller,
    PostUnsentPage { bucket, body }: PostUnsentPage,
) -> Result<UnsentPage, ApiError> {
    if body.discard {
        caller.require(Right::ManageReplication)?;
        caller.require(Right::Recover)?;
    }
    let page = state.replicator.unsent_page(&bucket, &body).await?;
    if body.discard && !page.changes.is_empty() {
        let what = if body.locks { " locks" } else { "" };
        let count = format!("{}{what}", page.changes.len());
        caller.changed("", "DiscardUnsent", &bucket, &count);
    }
    Ok(page)
}

pub(crate) async fn read(
    state: AdminState,
    _: Caller,
    PostUnsentRead { bucket, body }: PostUnsentRead,
) -> Result<UnsentBytes, ApiError> {
    let piece = state.replicator.read_unsent(&bucket, &body).await?;
    let lost = || ApiError::new(StatusCode::GONE, "LossAccepted", "its body is lost");
    let base64 = STANDARD.encode(piece.ok_or_else(lost)?);
    Ok(UnsentBytes { base64 })
}

pub(crate) async fn keep(
    state: AdminState,
    caller: Caller,
    PostUnsentKept { bucket }: PostUnsentKept,
) -> Result<BucketRoleList, ApiError> {
    let roles = state.replicator.keep_unsent(&bucket).await?;
    caller.changed("", "KeepUnsent", &bucket, "");
    Ok(BucketRoleList { roles })
}

/// A paired site switches with its peer. Its links with others, such as a backup store, must not change hands by default.
async fn name_paired_site(state: &AdminState, request: &mut RoleChange) -> Result<(), ApiError> {
    if request.is_of_site()
        && let Some(site) = state.sites.status().await?.site
        && site.role != SiteRole::Invited
    {
        request.peer = Some(SITE_REMOTE.to_owned());
    }
    Ok(())
}

/// A change to all buckets that has failed may have changed some.
fn audit(caller: &Caller, action: &str, request: &RoleChange, has_succeeded: bool) {
    if has_succeeded || request.all {
        let (bucket, peer) = (request.bucket.as_deref(), request.peer.as_deref());
        caller.changed("", action, bucket.unwrap_or("*"), peer.unwrap_or(""));
    }
}
