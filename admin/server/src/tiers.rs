//! Defines, tests and removes tiers, and brings them home. The gateways move the bodies.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use ringfort_admin_api::change::{ChangeRequest, WantedChange};
use ringfort_admin_api::damage::CLOCK_TOLERANCE_MS;
use ringfort_admin_api::message::Deleted;
use ringfort_admin_api::tier::{
    AddTier, ChangeTier, DeleteTier, GetTier, GetTiers, PostTierAction, PutTier, TierAction,
    TierInfo, TierList, TierSettings,
};
use ringfort_catalog::{AllowedAccounts, DefinitionError, DefinitionHead, DefinitionKind as _};
use ringfort_objects::tier_store::TierDefinition;
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use std::time::Duration;

/// A scan is due once a day.
const SCAN_OVERDUE_DAYS: u32 = 3;

pub(crate) async fn list(state: AdminState, _: Caller, _: GetTiers) -> Result<TierList, ApiError> {
    let tiers = describe_all(&state).await?;
    Ok(TierList { tiers })
}

pub(crate) async fn show(
    state: AdminState,
    _: Caller,
    GetTier { name }: GetTier,
) -> Result<TierInfo, ApiError> {
    Ok(describe(&state, name).await?)
}

pub(crate) async fn add(
    state: AdminState,
    caller: Caller,
    PutTier { name, mut body }: PutTier,
) -> Result<TierInfo, ApiError> {
    if state.tiers.definitions().get(&name).await?.is_none() {
        refuse_local_class(&state, &name)?;
    }
    let accounts = body.accounts.take().map(AllowedAccounts::from_names);
    let may_replace = body.replace;
    let definition = definition_of(body)?;
    let place = format!(
        "{} {}/{}",
        definition.endpoint, definition.bucket, definition.prefix
    );
    let warning = state
        .tiers
        .add_definition(&name, definition, accounts, may_replace)
        .await?;
    caller.changed("", "AddTier", &name, &place);
    show_with(&state, name, warning).await
}

pub(crate) async fn change(
    state: AdminState,
    caller: Caller,
    PostTierAction {
        name,
        body: ChangeTier { action },
    }: PostTierAction,
) -> Result<TierInfo, ApiError> {
    let (tiers, mut warning) = (&state.tiers, None);
    match action {
        TierAction::Test => warning = tiers.test_definition(&name).await?,
        TierAction::Sweep => tiers.request_scan(&name).await?,
        TierAction::BringHome | TierAction::Resume => {
            let is_coming_home = action == TierAction::BringHome;
            if !is_coming_home {
                refuse_local_class(&state, &name)?;
            }
            tiers.set_draining(&name, is_coming_home).await?;
            caller.changed("", "ChangeTier", &name, &format!("{action:?}"));
        }
    }
    show_with(&state, name, warning).await
}

async fn show_with(
    state: &AdminState,
    name: String,
    warning: Option<String>,
) -> Result<TierInfo, ApiError> {
    let mut info = describe(state, name).await?;
    info.warnings.extend(warning);
    Ok(info)
}

pub(crate) async fn remove(
    state: AdminState,
    caller: Caller,
    DeleteTier { name }: DeleteTier,
) -> Result<Deleted, ApiError> {
    state.tiers.remove_definition(&name).await?;
    caller.changed("", "RemoveTier", &name, "");
    Ok(Deleted { deleted: name })
}

/// Refuses to give replicas, zones or a code to a class that is a tier, unless it is coming home.
pub(crate) async fn check_layout_change(
    state: &AdminState,
    request: &ChangeRequest,
) -> Result<(), ApiError> {
    for change in &request.changes {
        let WantedChange::Class {
            name,
            replicas,
            code,
            zones,
        } = change
        else {
            continue;
        };
        let has_code = code.as_deref().is_some_and(|code| code != "none");
        let is_local = replicas.is_some() || has_code || !zones.is_empty();
        if !is_local || !TRANSITION_CLASSES.contains(&name.as_str()) {
            continue;
        }
        match state.tiers.definitions().open(name).await {
            Ok((_, tier)) if !tier.is_draining => {
                return Err(ApiError::invalid(format!(
                    "{name} is a tier in another store: choose another class, or first run `ringfort tier bring-home {name}`"
                )));
            }
            Ok(_) | Err(DefinitionError::NotFound(..)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Says so if the cluster has kept a tier of its own with the name of one in a backup, and it leads to other bodies.
pub(crate) async fn why_elsewhere(
    state: &AdminState,
    name: &str,
    saved: &TierDefinition,
) -> Option<String> {
    match state.tiers.definitions().open(name).await {
        Ok((_, tier)) if (&tier.bucket, &tier.prefix) == (&saved.bucket, &saved.prefix) => None,
        Ok(_) => Some(format!(
            "this cluster has a tier {name} with another bucket or prefix: remove it, and repeat this"
        )),
        Err(error) => Some(error.to_string()),
    }
}

fn refuse_local_class(state: &AdminState, name: &str) -> Result<(), ApiError> {
    let layout = state.coordinator.layout();
    let layout = layout.ok_or_else(ApiError::not_formed)?;
    ringfort_tiers::refuse_local_class(&layout, name).map_err(ApiError::invalid)
}

fn definition_of(request: AddTier) -> Result<TierDefinition, ApiError> {
    let settings = request.settings;
    let prefix = ringfort_tiers::checked_prefix(&settings.bucket, &settings.prefix);
    let prefix = prefix.map_err(ApiError::invalid)?;
    Ok(TierDefinition {
        endpoint: settings.endpoint,
        region: settings.region,
        access_key: settings.access_key,
        secret_key: request.secret_key,
        ca_pem: request.ca_pem,
        bucket: settings.bucket,
        prefix,
        storage_class: settings.storage_class,
        requires_restore: settings.requires_restore,
        is_draining: false,
        purges_versions: true,
    })
}

pub(crate) async fn describe_all(state: &AdminState) -> Result<Vec<TierInfo>, DefinitionError> {
    let known = state.tiers.list().await?;
    let described: Vec<_> = known
        .into_iter()
        .map(|it| describe_listed(state, it.name).boxed())
        .collect();
    let described = try_join_all(described).await?;
    Ok(described.into_iter().flatten().collect())
}

/// A lost definition must not hide the other tiers. `None` if the tier was removed meanwhile.
async fn describe_listed(
    state: &AdminState,
    name: String,
) -> Result<Option<TierInfo>, DefinitionError> {
    let Some((head, tier)) = state.tiers.definitions().inspect(&name).await? else {
        return Ok(None);
    };
    let definition_error = tier.as_ref().err().cloned();
    let info = info_of(state, head, tier.unwrap_or_default()).await?;
    Ok(Some(TierInfo {
        definition_error,
        ..info
    }))
}

async fn describe(state: &AdminState, name: String) -> Result<TierInfo, DefinitionError> {
    let (head, tier) = state.tiers.definitions().open(&name).await?;
    info_of(state, head, tier).await
}

async fn info_of(
    state: &AdminState,
    head: DefinitionHead,
    tier: TierDefinition,
) -> Result<TierInfo, DefinitionError> {
    let name = head.name;
    let status = state.tiers.status(&name).await?;
    let now_ms = state.now_ms();
    let is_past = |at_ms: &u64| *at_ms <= now_ms.saturating_add(CLOCK_TOLERANCE_MS);
    // A scan with a date in the future does not count as recent. Still report it if it found something missing.
    let is_dated = status.scanned_ms.as_ref().is_some_and(is_past);
    let check = status.check.filter(|it| is_dated || it.missing > 0);
    let unscanned_ms = match status.scanned_ms.unwrap_or(head.defined_ms) {
        since_ms if is_past(&since_ms) => now_ms.saturating_sub(since_ms),
        _ if status.is_scanning => 0,
        since_ms => since_ms - now_ms,
    };
    let unscanned = Duration::from_millis(unscanned_ms);
    // The short days of tests would make every slow scan overdue.
    let day = state.lifecycle_day.max(Duration::from_hours(1));
    Ok(TierInfo {
        name,
        settings: TierSettings {
            endpoint: tier.endpoint,
            region: tier.region,
            access_key: tier.access_key,
            bucket: tier.bucket,
            prefix: tier.prefix,
            storage_class: tier.storage_class,
            requires_restore: tier.requires_restore,
        },
        accounts: head.accounts.into_names(),
        is_coming_home: tier.is_draining,
        bodies: status.bodies,
        bytes: status.bytes,
        moves_waiting: status.moves_waiting,
        restores_waiting: status.restores_waiting,
        is_sweeping: status.is_scanning,
        swept_ms: status.scanned_ms,
        is_sweep_overdue: unscanned > day * SCAN_OVERDUE_DAYS,
        stranded: status.stranded,
        failed: status.failed,
        last_error: status.last_error,
        definition_error: None,
        unsaved_buckets: status.unsaved_buckets,
        warnings: Vec::new(),
        check,
        compares_bodies: true,
    })
}
