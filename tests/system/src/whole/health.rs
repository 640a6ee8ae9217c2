//! Checks the health report against the truth, in both directions: what it confirms is true, and what is true gets confirmed.
//!
//! - `checker`: reads reports, and waits for them; `consistency`: what holds of each;
//! - `census`, `holdings`: the truth about versions and chunks; `periods`: the time within which each loss must show;
//! - `stage`: strikes a green cluster with one fault, so that the truth is known exactly;
//! - `margin`, `moves`, `lost_chunk`, `lost_key`, `unserved`: those faults.

mod census;
mod checker;
mod consistency;
mod holdings;
mod lost_chunk;
mod lost_key;
mod margin;
mod moves;
mod periods;
mod stage;
mod unserved;

pub use census::VersionName;
pub(super) use census::keep_rules_of;
pub use checker::Checker;
pub use unserved::Unserved;

use super::fault::Fault;
use super::feature::Feature;
use super::length::Ending;
use super::part::{Part, Run, Step};
use super::run::Report;
use super::settings::Settings;
use crate::random::{Random, mix};
use crate::whole::exemption::Exemption;
use crate::whole::promise::Promise;
use checker::{has_false_alarm_besides, summary};
pub(super) use lost_key::KEY_FILE_KEYS;
use lost_key::KeyFile;
use ringfort_admin_api::claim::{ClaimKind, ClaimState};
use ringfort_admin_api::health::Diagnosis;
use ringfort_gateway::config::GatewayConfig;
use stage::Stage;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Sets the draw of a staged fault apart from the others of a seed.
const STAGED: u64 = 0x73_7461_6765;

/// Gives some seeds a staged fault, and every staged fault the nodes that it needs.
pub(super) fn draw_staged(settings: &mut Settings, seed: u64, may_add: bool) {
    let mut random = Random::new(mix(seed ^ STAGED));
    if random.chance(650) && may_add {
        let index = random.weighted(&Fault::STAGED.map(|(_, weight)| weight));
        settings.faults.push(Fault::STAGED[index].0);
    } else if random.chance(300) && may_add {
        settings.faults.push(Fault::Unserved);
    }
    let needs_spare = |it: &Fault| matches!(it, Fault::ThinMargin | Fault::Drain | Fault::Reshaped);
    if settings.faults.iter().any(needs_spare) {
        settings.nodes = settings.nodes.max(4);
    }
}

/// Watches the report while clients work, and tests it afterwards.
pub(super) struct Health {
    key_file: Option<KeyFile>,
    repeats_passes: bool,
    /// The first promise that a report broke while clients worked.
    broken: RefCell<Option<(Promise, String)>>,
}

impl Health {
    pub(super) fn new(settings: &Settings, seed: u64) -> Self {
        let has = |fault| settings.faults.contains(&fault);
        // Without passes, the nodes alone must find a chunk that has rotted.
        let permille = if has(Fault::LostChunk) { 350 } else { 150 };
        let is_drawn = Random::new(mix(seed ^ STAGED ^ 2)).chance(permille);
        Self {
            key_file: has(Fault::LostKey).then(KeyFile::new),
            repeats_passes: is_drawn || has(Fault::LostKey),
            broken: RefCell::default(),
        }
    }

    async fn watch(&self, run: Run<'_>) {
        let checker = Checker::new(run.cluster);
        let mut random = Random::new(mix(run.cluster.world.seed ^ STAGED ^ 1));
        while self.broken.borrow().is_none() {
            sleep(Duration::from_millis(random.between(0, 3_000))).await;
            let judged = match checker.unchecked_report().await {
                Ok(report) => judge(run, &checker, &report).await,
                Err(_) if has_faults(run.settings) && Exemption::NoReportAmidFaults.excuses() => {
                    Ok(())
                }
                Err(why) => Err((Promise::ReportConsistent, why)),
            };
            self.broken.replace(judged.err());
        }
    }

    async fn test(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        if run.settings.ending == Ending::Closing {
            return Ok(());
        }
        let mut stage = Stage::new(run, self);
        keep_rules_of(run, &[]).await?;
        report.check(Promise::ReportClears, stage.await_green().await);
        if report.violations.is_empty() {
            let nothing = BTreeSet::new();
            let damage = stage.checker.await_damage(&nothing, Duration::ZERO).await;
            report.check(Promise::NoFalseAlarm, damage);
            let versions = census::versions(run).await?;
            report.check(
                Promise::MarginHolds,
                stage.check_margin(&versions).await.map(drop),
            );
        }
        for fault in run.settings.faults.iter().filter(|it| it.is_staged()) {
            if report.violations.is_empty() {
                *report.faults.entry(*fault).or_default() += 1;
                stage.strike(*fault, report).await?;
            }
        }
        Ok(())
    }
}

impl Part for Health {
    fn configure(&self, config: &mut GatewayConfig) {
        periods::shorten(config, self.repeats_passes);
        config.kms.key_file = self.key_file.as_ref().map(KeyFile::reader);
    }

    fn work<'a>(&'a self, run: Run<'a>, mut stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                () = self.watch(run) => {}
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        if let Some((promise, why)) = self.broken.take() {
            report.check(promise, Err(why));
        }
        Box::pin(async { Ok(()) })
    }

    fn disrupt<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(self.test(run, report))
    }
}

/// Whether anything goes wrong while clients work.
fn has_faults(settings: &Settings) -> bool {
    settings.faults.iter().any(|it| !it.strikes_at_rest())
}

/// Whether a quota may have refused a write. The run's clients do not see the writes of a restore, or of a pair's own clients.
fn has_met_quota(run: Run<'_>) -> bool {
    let has = |feature| run.settings.has(feature);
    run.clients.has_answered("QuotaExceeded")
        || has(Feature::Quotas) && (has(Feature::Snapshots) || has(Feature::TwoSites))
}

/// Judges a report from the time in which clients work. Only another store loses anything then.
async fn judge(
    run: Run<'_>,
    checker: &Checker<'_>,
    report: &Diagnosis,
) -> Result<(), (Promise, String)> {
    let settings = run.settings;
    consistency::check(report).map_err(|why| (Promise::ReportConsistent, why))?;
    let mut broken = (report.claims.iter()).filter(|it| it.state == ClaimState::Broken);
    let is_lost = broken.any(|it| matches!(it.kind, ClaimKind::Readable | ClaimKind::Keys));
    if is_lost
        && !(settings.faults.contains(&Fault::StoreLoses)
            && Exemption::LossAtAnotherStore.excuses())
    {
        return Err((Promise::NoFalseAlarm, summary(report)));
    }
    if has_faults(settings) {
        return Ok(());
    }
    let is_wrong = |it: &Diagnosis| {
        has_false_alarm_besides(it, has_met_quota(run).then_some("quota-exceeded"))
    };
    let checked = checker.check_twice(report, is_wrong).await;
    checked.map_err(|said| (Promise::NoFalseAlarm, said))?;
    Ok(())
}
