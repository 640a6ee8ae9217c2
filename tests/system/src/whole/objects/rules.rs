//! What lifecycle rules must have done some time after the last fault.

use super::entry::Listed;
use super::key::DEFAULT_RETENTION_MS;
use super::reader::Reader;
use super::{BRIEF, COLD, MAIN, THINNED, TIER, WITHIN_S};
use crate::whole::admin::Admins;
use crate::whole::exemption::Exemption;
use crate::whole::fault::Fault;
use crate::whole::feature::Feature;
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use ringfort_admin_api::replication::GetLinks;
use ringfort_ring::id::Era;
use std::time::Duration;
use tokio::time::sleep;

/// Every version that no lock protects must expire, and every cold one must get the tier's class.
pub(super) async fn check(run: Run<'_>, report: &mut Report) {
    if !has_future_versions(report) {
        for bucket in run.model.buckets() {
            report.check(Promise::RulesWork, await_rules(run, bucket.name).await);
        }
    }
}

/// A delete marker without a version below it must expire, although the main bucket has a schedule.
pub(in crate::whole) async fn check_lone_markers(run: Run<'_>, report: &mut Report) {
    if run.settings.has(Feature::Lifecycle) && !has_future_versions(report) {
        report.check(Promise::RulesWork, await_no_lone_marker(run).await);
    }
}

fn has_future_versions(report: &Report) -> bool {
    let is_far = |it: &Fault| matches!(it, Fault::ClocksFar | Fault::ClockSpike);
    report.faults.keys().any(is_far) && Exemption::FutureVersions.excuses()
}

async fn await_rules(run: Run<'_>, bucket: &'static str) -> Result<(), String> {
    let mut due = None;
    for _ in 0..WITHIN_S {
        let listed = list(run, bucket).await?;
        due = listed
            .iter()
            .find(|it| is_due(run, bucket, it) || is_lone_marker(it, &listed))
            .cloned();
        if due.is_none()
            || awaits_operator(run, bucket).await? && Exemption::ExpiryAwaitsLink.excuses()
        {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
    Err(format!("no rule applies to {due:?} in {bucket}"))
}

fn is_due(run: Run<'_>, bucket: &'static str, row: &Listed) -> bool {
    let place = (bucket, row.key.clone());
    if row.etag.is_none() || !run.model.places().contains(&place) {
        return false;
    }
    if row.key.starts_with(COLD) {
        return run.settings.has(Feature::Tiers) && row.class != TIER;
    }
    let is_locked = run.model.with(&place, |key| {
        let entry = key.known().find(|it| it.id.as_ref() == Some(&row.id));
        entry.is_some_and(|it| it.may_be_locked(run.clients.now_ms() + DEFAULT_RETENTION_MS))
    });
    row.key.starts_with(BRIEF) && !is_locked
}

/// Whether a link of the bucket is blocked, after a fault that can do that. Its operator comes later in the run.
async fn awaits_operator(run: Run<'_>, bucket: &str) -> Result<bool, String> {
    let is_recovered = run.cluster.layout().is_some_and(|it| it.era > Era(0));
    let has_cause = is_recovered || run.settings.faults.contains(&Fault::StoreLoses);
    if !has_cause || !run.settings.has(Feature::Replication) {
        return Ok(false);
    }
    let links = Admins::of(run.cluster).insist(|| GetLinks {}).await?.links;
    Ok(links
        .iter()
        .any(|it| it.bucket == bucket && !it.problems().is_empty()))
}

async fn await_no_lone_marker(run: Run<'_>) -> Result<(), String> {
    let mut markers = list(run, MAIN).await?;
    for _ in 0..WITHIN_S {
        let listed = list(run, MAIN).await?;
        markers.retain(|it| is_lone_marker(it, &listed));
        if markers.is_empty() {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
    Err(format!("with a schedule, these markers stay: {markers:?}"))
}

/// Whether a row is a marker that a rule covers, and all that is listed of its key.
fn is_lone_marker(row: &Listed, listed: &[Listed]) -> bool {
    let ids = listed
        .iter()
        .filter(|it| it.key == row.key)
        .map(|it| &it.id);
    row.etag.is_none()
        && [BRIEF, THINNED].iter().any(|it| row.key.starts_with(it))
        && ids.eq([&row.id])
}

async fn list(run: Run<'_>, bucket: &str) -> Result<Vec<Listed>, String> {
    let mut reader = Reader::new(run.model, run.clients);
    reader.insist(async |it| it.list(bucket, "").await).await
}
