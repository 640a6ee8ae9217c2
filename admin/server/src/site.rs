//! Pairs two sites, and shows how far one follows the other.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::evidence::deadline::in_time;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use ringfort_admin_api::client::WARNING_HEADER;
use ringfort_admin_api::rights::Right;
use ringfort_admin_api::site::{
    DeleteSite, DeleteSiteMirror, DeleteSiteSchedule, GetSite, PostSiteInvitation, PostSiteSync,
    PutSite, PutSiteMirror, PutSiteSchedule, SiteInvitation, SiteStatus,
};
use ringfort_site::SiteError;

pub(crate) async fn show(state: AdminState, _: Caller, _: GetSite) -> Result<SiteStatus, ApiError> {
    Ok(state.sites.status().await?)
}

/// The other site can then write any key, as loading a backup can.
pub(crate) async fn invite(
    state: AdminState,
    caller: Caller,
    PostSiteInvitation { body }: PostSiteInvitation,
) -> Result<SiteInvitation, ApiError> {
    caller.require(Right::Restore)?;
    let invitation = state.sites.invite(&body).await?;
    let existing = body.existing.map(|it| format!("{it:?}"));
    caller.changed("", "InviteSite", "", &existing.unwrap_or_default());
    Ok(invitation)
}

/// The other site gets every secret, as a backup does. After a switch, it can write any key here.
pub(crate) async fn add(
    state: AdminState,
    caller: Caller,
    PutSite { body }: PutSite,
) -> Result<SiteStatus, ApiError> {
    caller.require(Right::Backup)?;
    caller.require(Right::Restore)?;
    let peer_url = state.sites.add(&body).await?;
    caller.changed("", "AddSite", &peer_url, "");
    Ok(state.sites.status().await?)
}

pub(crate) async fn sync(
    state: AdminState,
    caller: Caller,
    PostSiteSync { body }: PostSiteSync,
) -> Result<SiteStatus, ApiError> {
    if !body.overwrite && !body.revive.is_empty() {
        return Err(ApiError::invalid("`revive` needs `overwrite`"));
    }
    if let Some(bucket) = &body.move_aside {
        caller.require(Right::Restore)?;
        if body.overwrite {
            let why = "only the leader overwrites, and only the follower moves a bucket aside";
            return Err(SiteError::Invalid(why.to_owned()).into());
        }
        if let Some(new_name) = state.sites.move_aside(bucket).await? {
            caller.changed("", "MoveBucketAside", bucket, &new_name);
        }
        return Ok(state.sites.status().await?);
    }
    if body.overwrite {
        caller.require(Right::ManageAccounts)?;
        // A comparison that fails may have overwritten some items.
        caller.changed("", "OverwriteSite", "", &body.revive.join(" "));
        state.sites.overwrite(&body.revive).await?;
    } else {
        state.sites.sync().await?;
    }
    Ok(state.sites.status().await?)
}

pub(crate) async fn remove(
    state: AdminState,
    caller: Caller,
    _: DeleteSite,
) -> Result<SiteStatus, ApiError> {
    state.sites.remove().await?;
    caller.changed("", "RemoveSite", "", "");
    if let Some(why) = state.catalog.skipped_bucket_warning().await? {
        return Err(ApiError::failed(format!("ended the pairing, but {why}")));
    }
    Ok(state.sites.status().await?)
}

pub(crate) async fn set_schedule(
    state: AdminState,
    caller: Caller,
    PutSiteSchedule { body }: PutSiteSchedule,
) -> Result<SiteStatus, ApiError> {
    body.check().map_err(ApiError::invalid)?;
    let (every_seconds, keep) = (body.every_seconds, body.keep);
    let schedule = ringfort_catalog::SnapshotSchedule {
        every_seconds,
        keep,
    };
    state.catalog.set_site_schedule(Some(schedule)).await?;
    let value = format!("every {every_seconds} s, keep {keep}");
    caller.changed("", "PutSiteSchedule", "", &value);
    Ok(state.sites.status().await?)
}

pub(crate) async fn end_schedule(
    state: AdminState,
    caller: Caller,
    _: DeleteSiteSchedule,
) -> Result<SiteStatus, ApiError> {
    state.catalog.set_site_schedule(None).await?;
    caller.changed("", "DeleteSiteSchedule", "", "");
    Ok(state.sites.status().await?)
}

/// The other site can then erase locked versions, so this needs the same right as discarding them.
pub(crate) async fn start_mirror(
    state: AdminState,
    caller: Caller,
    _: PutSiteMirror,
) -> Result<SiteStatus, ApiError> {
    caller.require(Right::Recover)?;
    state.sites.consent_to_mirror().await?;
    caller.changed("", "PutSiteMirror", "", "");
    Ok(state.sites.status().await?)
}

pub(crate) async fn end_mirror(
    state: AdminState,
    caller: Caller,
    _: DeleteSiteMirror,
) -> Result<SiteStatus, ApiError> {
    state.catalog.set_site_mirror(None).await?;
    caller.changed("", "DeleteSiteMirror", "", "");
    Ok(state.sites.status().await?)
}

/// Warns whoever has changed an identity or a bucket at a follower.
pub(crate) async fn warn(State(state): State<AdminState>, mut response: Response) -> Response {
    if !response.status().is_success() {
        return response;
    }
    let warning = match in_time(state.sites.admit_change("", true)).await {
        Ok(None) => return response,
        Ok(Some(warning)) => HeaderValue::try_from(warning).ok(),
        Err(_) => None,
    };
    let unknown = "cannot check whether this site follows another: see `ringfort site show`";
    let warning = warning.unwrap_or(HeaderValue::from_static(unknown));
    response.headers_mut().insert(WARNING_HEADER, warning);
    response
}

impl From<SiteError> for ApiError {
    fn from(error: SiteError) -> Self {
        let (status, code) = match error {
            SiteError::Catalog(error) => return error.into(),
            SiteError::Invalid(_) => (StatusCode::BAD_REQUEST, "Invalid"),
            SiteError::Peer(_) => (StatusCode::FAILED_DEPENDENCY, "RemoteFailed"),
            SiteError::Failed(_) | SiteError::Busy => {
                (StatusCode::SERVICE_UNAVAILABLE, "Unavailable")
            }
        };
        Self::new(status, code, error.to_string())
    }
}
