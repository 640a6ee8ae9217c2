//! Applies the file of `--setup`: before S3 opens, or as soon as that is possible.
//!
//! It never removes anything, and undoes no revocation. At a follower, it leaves alone what comes from the leader.
//! Several processes may do it at once, because every change is safe to repeat.

use crate::failure::Failure;
use crate::input::setup_file::LoadedSetup;
use crate::secrets;
use crate::settings::gateway::GatewayFlags;
use ringfort_access::people::People;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::setup::{Remark, SetupAction, SetupReport};
use ringfort_catalog::skip::MaybeDamage as _;
use ringfort_gateway::Gateway;
use ringfort_jobs::report::{self, STALE_SECRET_JOB};
use ringfort_setup::{Author, PlanOptions, SetupError, Store};
use ringfort_site::Sites;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long a start waits for the first pass.
const APPLIED_WITHIN: Duration = Duration::from_secs(30);
/// The same in a cluster that has not formed, and may be waiting for this process's admin API.
const FORMED_WITHIN: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LAST_PAUSE: Duration = Duration::from_secs(60);

/// How often a start repeats failed changes before it goes on. They may only have lost against another process's.
const PASSES_AWAITED: usize = 3;

/// Reads and checks the file, if there is one.
pub(super) fn load(flags: &GatewayFlags) -> Result<Option<Arc<LoadedSetup>>, Failure> {
    let key_file = flags.setup_key_file.as_deref();
    let read = |path| LoadedSetup::read(path, key_file, &secrets::environment);
    if flags.setup.is_none() && key_file.is_some() {
        return Err(Failure::usage("--setup-key-file needs --setup"));
    }
    let file = flags.setup.as_deref().map(read).transpose()?;
    if let Some(file) = &file {
        for warning in file.explain(&file.doubts().warnings).lines() {
            tracing::warn!("{warning}");
        }
    }
    Ok(file.map(Arc::new))
}

/// Starts the job that applies the file, and waits a while for it.
///
/// # Errors
/// The file has mistakes, and the store has no buckets yet. A store in use must start even if it has drifted from its file.
pub async fn apply(
    file: &Arc<LoadedSetup>,
    gateway: &Gateway,
    stops: &watch::Receiver<bool>,
) -> Result<(), Failure> {
    let store = Store {
        catalog: gateway.catalog().for_start(),
        notifier: gateway.notifier().clone(),
        replicator: gateway.replicator().clone(),
        tiers: gateway.tiers().clone(),
        default_ownership: gateway.config().default_object_ownership,
    };
    let (verdict, mut verdicts) = watch::channel(None);
    let file = Arc::clone(file);
    let (refused, refusals) = watch::channel(Vec::new());
    report_refused(&file, &store, gateway, refusals, stops);
    let people = Arc::clone(&gateway.identities().people);
    let sites = gateway.sites().clone();
    let job = move || {
        until_applied(
            store.clone(),
            Arc::clone(&people),
            sites.clone(),
            Arc::clone(&file),
            verdict.clone(),
            refused.clone(),
        )
    };
    let coordinator = gateway.coordinator();
    coordinator.jobs().spawn("apply-setup", stops, job);
    let patience = coordinator
        .layout()
        .map_or(FORMED_WITHIN, |_| APPLIED_WITHIN);
    if timeout(patience, verdicts.changed()).await.is_err() {
        tracing::warn!("the set-up file is not applied yet; going on in the background");
    }
    verdicts.borrow().clone().map_or(Ok(()), Err)
}

/// Starts the job that shows `doctor` the fields which the latest pass has withheld, for as long as they differ from the store.
fn report_refused(
    file: &Arc<LoadedSetup>,
    store: &Store,
    gateway: &Gateway,
    refusals: watch::Receiver<Vec<Remark>>,
    stops: &watch::Receiver<bool>,
) {
    let path = file.path().display().to_string();
    let jobs = gateway.coordinator().jobs().for_subject(path);
    let (file, store) = (Arc::clone(file), store.clone());
    jobs.spawn(STALE_SECRET_JOB, stops, move || {
        let (file, store, mut refusals) = (Arc::clone(&file), store.clone(), refusals.clone());
        async move {
            loop {
                let refused = refusals.borrow_and_update().clone();
                let is_settled = AtomicBool::new(refused.is_empty());
                let look = || objection(&store, &file, &refused, &is_settled);
                tokio::select! {
                    biased;
                    Ok(()) = refusals.changed() => {}
                    () = store.catalog.report_objection(&look) => {}
                }
            }
        }
    });
}

/// A plan reads the whole store. So `is_settled` is set once no `refused` field differs any more, and then no plan is made.
#[boxed]
async fn objection(
    store: &Store,
    file: &LoadedSetup,
    refused: &[Remark],
    is_settled: &AtomicBool,
) -> Result<Option<String>, SetupError> {
    if is_settled.load(Ordering::Relaxed) {
        return Ok(None);
    }
    let plan = store.plan(file.setup(), plan_options()).await?;
    let fields = match &plan.changed_among(refused)[..] {
        [] => {
            is_settled.store(true, Ordering::Relaxed);
            return Ok(None);
        }
        [only] => only.message.clone(),
        [first, more @ ..] => format!("{} and {} more", first.message, more.len()),
    };
    Ok(Some(format!(
        "A start has not applied {fields}, because that may undo a revocation. If the store is right, correct the set-up file, and \
         restart. If the file is right, run `ringfort apply {}`",
        quoted(&file.path().display().to_string())
    )))
}

fn plan_options() -> PlanOptions {
    PlanOptions {
        appoints_operators: true,
        ..PlanOptions::default()
    }
}

/// Why a pass has not brought the store into line with the file.
enum Setback {
    Unreadable(String),
    Damaged(String),
    Mistakes { why: String, is_store_new: bool },
    Failures(String),
}

impl From<SetupError> for Setback {
    fn from(error: SetupError) -> Self {
        match error {
            SetupError::Catalog(error) if error.damage().is_some() => {
                Self::Damaged(error.to_string())
            }
            error => Self::Unreadable(error.to_string()),
        }
    }
}

/// `verdict` gets a value once the start need not wait any more: the failure that ends it, if any.
async fn until_applied(
    store: Store,
    people: Arc<People>,
    sites: Sites,
    file: Arc<LoadedSetup>,
    verdict: watch::Sender<Option<Failure>>,
    refused: watch::Sender<Vec<Remark>>,
) {
    let (mut pause, mut failed_passes, mut last) = (FIRST_PAUSE, 0, String::new());
    let mut failures = Vec::new();
    while let Err(setback) = pass(&store, &people, &sites, &file, &mut failures, &refused).await {
        let why = match setback {
            Setback::Unreadable(why) => why,
            // Only an operator can end this, and needs a running server for it.
            Setback::Damaged(why) => {
                verdict.send_replace(None);
                why
            }
            Setback::Mistakes { why, is_store_new } => {
                verdict.send_replace(is_store_new.then(|| Failure::usage(&why)));
                why
            }
            Setback::Failures(why) => {
                failed_passes += 1;
                if failed_passes == PASSES_AWAITED {
                    verdict.send_replace(None);
                }
                why
            }
        };
        report::error(&why);
        report::pass_finished();
        if why != last {
            tracing::warn!(%why, "the set-up file is not applied yet; trying again");
            last = why;
        }
        sleep(pause).await;
        pause = LAST_PAUSE.min(pause * 2);
    }
    report::pass_finished();
    verdict.send_replace(None);
}

/// `failures`: those of the last run, if any. Only they are repeated, because a webhook can be down for days.
#[boxed]
async fn pass(
    store: &Store,
    people: &People,
    sites: &Sites,
    file: &LoadedSetup,
    failures: &mut Vec<Remark>,
    refused: &watch::Sender<Vec<Remark>>,
) -> Result<(), Setback> {
    let mut plan = store.plan(file.setup(), plan_options()).await?;
    if let Some(pair) = sites.followed().await.map_err(SetupError::Catalog)? {
        plan.leave_to_leader(&pair);
    }
    plan.check_links(people).await?;
    if !plan.mistakes.is_empty() {
        let buckets = store.catalog.list_buckets().await;
        return Err(Setback::Mistakes {
            why: file.explain(&plan.mistakes),
            is_store_new: buckets.is_ok_and(|it| it.is_empty()),
        });
    }
    let path = file.path().display().to_string();
    let author = Author {
        name: &path,
        user: "",
        address: None,
    };
    // Earlier releases accepted such a file, so it must not keep the rest from being applied.
    let withheld = file.doubts().new_placeholders(&plan.report().changes);
    plan.withhold(&withheld);
    refused.send_replace(store.withhold_revoked(&mut plan, &path).await?);
    match failures.is_empty() {
        true => log_plan(&plan.report(), file),
        false => plan.keep_only(failures),
    }
    *failures = store.apply(&plan, &author).await;
    if !failures.is_empty() {
        return Err(Setback::Failures(file.explain(failures)));
    }
    if !withheld.is_empty() {
        let why = format!("not applied: {}", file.explain(&withheld));
        tracing::error!("{why}");
        report::error(&why);
    }
    let changes = plan.report().changes.len();
    tracing::info!(file = path, changes, "applied the set-up file");
    Ok(())
}

/// A start applies the set-up file without confirmation, so this logs the changes that `apply` would mark for review.
fn log_plan(plan: &SetupReport, file: &LoadedSetup) {
    for risk in plan.risks.iter().flatten() {
        tracing::warn!(item = ?risk.path.join("/"), what = ?risk.to_string(), "the set-up file makes a change to review");
    }
    for change in plan
        .changes
        .iter()
        .filter(|it| it.action == SetupAction::Update)
    {
        if change.fields.iter().any(|it| it.name == "secret") {
            tracing::warn!("the set-up file replaces the secret of the {}", change.item);
        }
    }
    let (others, of_declared): (Vec<_>, Vec<_>) = plan
        .undeclared
        .iter()
        .cloned()
        .partition(|it| it.path.is_empty());
    for line in file.explain(&of_declared).lines() {
        tracing::warn!("stays undeclared: {line}");
    }
    for line in file.explain(&others).lines() {
        tracing::info!("stays undeclared: {line}");
    }
    for note in file.explain(&plan.notes).lines() {
        tracing::info!("{note}");
    }
}
