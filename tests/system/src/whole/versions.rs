//! Clients that race for the versions of a key, under locks and lifecycle rules.

use super::exemption::Exemption;
use super::fault::Fault;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use super::settings::Settings;
use super::theme::Theme;
use super::workload::workload;
use crate::clients::cluster::Cluster;
use crate::clients::register::Workload;
use crate::clients::versioned::contest::{Contest, build_history};
use crate::clients::versioned::{self, Versioned};
use crate::random::mix;
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::watch;

/// What those clients have seen.
#[derive(Default)]
pub(super) struct VersionRaces {
    versions: Cell<Option<Versioned>>,
    contests: Cell<Vec<Contest>>,
}

impl Part for VersionRaces {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move { versioned::prepare(run.clients).await })
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let seed = run.cluster.world.seed;
            let (versions, contests) = tokio::join!(
                Box::pin(versions(run.clients, run.settings, seed, stop.clone())),
                contests(run.clients, run.settings, seed, stop)
            );
            self.versions.set(versions);
            self.contests.set(contests);
            Ok(())
        })
    }

    fn judge<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let checked = match self.versions.take() {
                Some(versions) => check_versions(run.clients, versions, report).await,
                None => Ok(()),
            };
            for contest in self.contests.take() {
                let judged = contest.finish().await;
                report.count_asked("older versions", judged.operations);
                report.take_in(Promise::VersionsStay, judged);
            }
            checked
        })
    }
}

/// Runs the workloads on versions until they are stopped, if the seed has them.
async fn versions(
    clients: &Cluster,
    settings: &Settings,
    seed: u64,
    stop: watch::Receiver<bool>,
) -> Option<Versioned> {
    if !settings.has_versions {
        return None;
    }
    let workload = Workload {
        pause: Duration::from_millis(settings.versions_pause_ms),
        ..workload(settings, seed ^ 7)
    };
    let history = async {
        if settings.theme == Theme::Clocks {
            build_history(clients, &workload, stop.clone()).await;
        }
    };
    Some(tokio::join!(Versioned::run(clients, &workload, stop.clone()), history).0)
}

/// Runs the seed's contests for older versions until they are stopped.
async fn contests(
    clients: &Cluster,
    settings: &Settings,
    seed: u64,
    stop: watch::Receiver<bool>,
) -> Vec<Contest> {
    let contests = (0..settings.contested_keys).map(|key| {
        let workload = Workload {
            pause: Duration::from_millis(2 * settings.versions_pause_ms),
            ..workload(settings, mix(seed) ^ key)
        };
        Contest::new(clients, &workload).run(stop.clone())
    });
    futures_util::future::join_all(contests).await
}

async fn check_versions(
    clients: &Cluster,
    mut versions: Versioned,
    report: &mut Report,
) -> Result<(), String> {
    let mut faults = report.faults.keys();
    let was_ahead = faults.any(|it| matches!(it, Fault::ClocksFar | Fault::ClockSpike));
    if !(was_ahead && Exemption::FutureVersions.excuses()) {
        report.check(Promise::RulesWork, versions.await_expiry(clients).await);
    }
    let judged = versions.check(clients).await?;
    report.count_asked("versions", judged.operations);
    report.take_in(Promise::VersionsStay, judged);
    Ok(())
}
