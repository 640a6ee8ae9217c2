//! Exports and applies the store's set-up. A caller needs every right that the single commands would need.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::rights::{OPERATORS_ACCOUNT, Right};
use ringfort_admin_api::setup::{ExportedSetup, GetSetup, PostSetup, SetupReport};
use ringfort_setup::{Author, PlanOptions, Setup, SetupError, Store};
use serde_json::Value;

pub(crate) async fn export(
    state: AdminState,
    caller: Caller,
    GetSetup { query }: GetSetup,
) -> Result<ExportedSetup, ApiError> {
    let with_secrets = query.secrets.unwrap_or(false);
    if with_secrets {
        caller.require(Right::Backup)?;
    }
    let mut snapshot = store(&state).read().await?;
    if !snapshot.namesakes.is_empty() {
        return Err(ApiError::refused(format!(
            "{}. An export would give those rights to whoever has that name now: take the name out of the policy, or set the \
             policy again if you mean that",
            snapshot.namesakes.join("; ")
        )));
    }
    if query.operator != Some(true) {
        let accounts = snapshot.setup.accounts.values_mut();
        accounts
            .flat_map(|it| it.keys.values_mut())
            .for_each(|it| it.operator = None);
    }
    let setup = &snapshot.setup;
    if !(setup.kms_keys.is_empty()
        && setup.targets.is_empty()
        && setup.remotes.is_empty()
        && setup.tiers.is_empty())
    {
        caller.require(Right::ReadCluster)?;
    }
    if with_secrets {
        caller.changed("", "ExportSetup", "", "with secrets");
    }
    Ok(ExportedSetup {
        setup: setup.to_json(|_, secret| with_secrets.then(|| Value::from(secret))),
        warnings: snapshot.warnings,
    })
}

pub(crate) async fn apply(
    state: AdminState,
    caller: Caller,
    PostSetup { body: request }: PostSetup,
) -> Result<SetupReport, ApiError> {
    caller.require(Right::ReadCluster)?;
    let wanted: Setup = serde_json::from_value(request.setup).map_err(|error| {
        ApiError::invalid(format!("this release cannot read the set-up: {error}"))
    })?;
    require_all(&caller, wanted.rights_to_compare())?;
    if request.prune && state.sites.is_following().await? {
        return Err(ApiError::invalid(
            "this site follows another, so --prune would remove what came from there: run it at the leading site",
        ));
    }
    let store = store(&state);
    let mut plan = store.plan(&wanted, options(&caller, request.prune)).await?;
    plan.check_links(&state.identities.people).await?;
    let mut report = plan.report();
    if request.dry_run || !report.mistakes.is_empty() {
        return Ok(report);
    }
    require_all(&caller, plan.rights())?;
    for account in plan.granting_accounts() {
        state.sites.admit_change(account, false).await?;
    }
    if request.agreed.is_some_and(|it| it != report.changes) {
        let why = "the store has changed since the plan was shown, so nothing was changed: repeat the command";
        return Err(ApiError::conflict("PlanChanged", why));
    }
    report.is_applied = true;
    // Even an empty plan makes the gateways reload their keys, which a read-only operator must not cause.
    if !report.changes.is_empty() || caller.has(Right::ManageAccounts) {
        let author = Author {
            name: &caller.audit_name(),
            user: &caller.audit_user(""),
            address: caller.client.origin.address,
        };
        report.failures = store.apply(&plan, &author).await;
    }
    Ok(report)
}

fn store(state: &AdminState) -> Store {
    Store {
        catalog: state.catalog.clone(),
        notifier: state.notifier.clone(),
        replicator: state.replicator.clone(),
        tiers: state.tiers.clone(),
        default_ownership: state.default_object_ownership,
    }
}

fn options(caller: &Caller, prunes: bool) -> PlanOptions {
    let key = caller.key.as_deref();
    let key = key.filter(|it| it.owner == OPERATORS_ACCOUNT || it.is_operator());
    let role = key.and_then(|it| it.session.as_ref()?.role.as_ref());
    PlanOptions {
        prunes,
        appoints_operators: caller.appoints_operators(),
        own_key: key.and_then(|it| it.limited_key()).map(str::to_owned),
        own_role: role.map(|it| it.name.clone()),
        ..PlanOptions::default()
    }
}

fn require_all(caller: &Caller, rights: Vec<Right>) -> Result<(), ApiError> {
    rights.into_iter().try_for_each(|it| caller.require(it))
}

impl From<SetupError> for ApiError {
    fn from(error: SetupError) -> Self {
        match error {
            SetupError::Refused(why) => Self::invalid(why),
            SetupError::Catalog(error) => error.into(),
        }
    }
}
