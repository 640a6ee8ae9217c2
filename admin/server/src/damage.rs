//! The damage log: listing it, checking it again, and accepting losses.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::damage::{
    DamagePage, DamageState, DamagedVersion, PostDamageAccept, PostDamageCheck, PostDamageList,
};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::rights::Right;

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    PostDamageList { body: query }: PostDamageList,
) -> Result<DamagePage, ApiError> {
    Ok(state.damage.list(&query).await?)
}

pub(crate) async fn check(
    state: AdminState,
    _: Caller,
    PostDamageCheck { body: query }: PostDamageCheck,
) -> Result<DamagePage, ApiError> {
    Ok(state.damage.check(&query).await?)
}

pub(crate) async fn accept(
    state: AdminState,
    caller: Caller,
    PostDamageAccept { body: query }: PostDamageAccept,
) -> Result<DamagePage, ApiError> {
    let audit = |it: &DamagedVersion| {
        let what = format!("{}/{}", it.bucket, it.key);
        caller.changed("", "AcceptLoss", &what, &it.version_id);
    };
    let mut page = state.damage.accept(&query, &audit).await?;
    if !caller.has(Right::InspectObjects) {
        for version in &mut page.versions {
            version.key.clear();
        }
    }
    Ok(page)
}

/// The summary of the log, without the names of objects.
pub(crate) async fn for_status(state: &AdminState) -> DamageState {
    let mut damage = state.damage.summary().await;
    for group in &mut damage.groups {
        group.examples.clear();
    }
    damage
}

/// Adds the first names of damaged objects, if the caller may see them.
pub(crate) async fn add_names(state: &AdminState, caller: &Caller, status: &mut ClusterStatus) {
    let known = status.damage.as_mut();
    if let Some(damage) = known.filter(|it| it.losses().next().is_some())
        && caller.has(Right::InspectObjects)
    {
        let named = state.damage.summary().await;
        if named.error.is_none() || damage.error.is_some() {
            *damage = named;
        }
    }
}
