//! Snapshots of the main bucket, which an operator and a schedule take and delete under faults.
//!
//! - `writer`: chains of writes, beside the model's keys; `chain`: what a snapshot may show of one; `hidden`: deletes what it holds;
//! - `operator`: takes, inspects and deletes snapshots; `rewind`: restores one; `reader`: looks at them through S3.
//!
//! The check ends by deleting all snapshots, so the later checks see that rules resume and that all space returns.

mod chain;
pub(super) mod hidden;
mod operator;
mod reader;
mod rewind;
mod writer;

use super::admin::Admins;
use super::feature::Feature;
use super::objects::{self, BucketPlan, MAIN};
use super::part::{Part, Run, Step};
use super::run::Report;
use crate::whole::promise::Promise;
use chain::{Link, check_cut};
use futures_util::future::join_all;
use operator::{Operator, Records, Snapshot};
use parking_lot::Mutex;
use reader::{Reader, differences};
use ringfort_admin_api::clone::{CloneState, GetClone, PostClone, StartClone};
use ringfort_admin_api::snapshot::{
    DeleteSnapshot, DeleteSnapshotHold, DeleteSnapshotSchedule, GetSnapshots, PutSnapshotSchedule,
    SnapshotInfo,
};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use writer::Writer;

const CLONE: &str = "cloned";
const WRITERS: usize = 2;
const PATIENCE: Duration = Duration::from_secs(30);
/// How long anything may take at rest, in seconds.
const WITHIN_S: usize = 90;

/// The workload.
#[derive(Default)]
pub(super) struct Snapshots {
    done: Mutex<(Vec<Vec<Link>>, Records)>,
}

impl Part for Snapshots {
    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let writers =
                join_all((0..WRITERS).map(|number| Writer::new(run, number).run(run, &stop)));
            let mut operator = Operator::new(run, Records::default());
            let (scheduled, chains, ()) =
                tokio::join!(set_schedule(run), writers, operator.run(&stop));
            *self.done.lock() = (chains, operator.records);
            scheduled
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let (chains, records) = std::mem::take(&mut *self.done.lock());
            let mut operator = Operator::new(run, records);
            let inspected = operator.inspect_all().await;
            report.check(Promise::SnapshotStays, inspected);
            let (records, admins) = (operator.records, Admins::of(run.cluster));
            if !records.cuts.is_empty() {
                report.check(Promise::SnapshotConsistent, check_cuts(&chains, &records));
            }
            for (promise, why) in records.broken {
                report.check(promise, Err(why));
            }
            if let Some(snapshot) = records.snapshots.iter().rfind(|it| it.contents.is_some()) {
                report.check(
                    Promise::CloneMatches,
                    check_clone(run, &admins, snapshot).await,
                );
                report.check(Promise::RewindMatches, rewind::check(run, &admins).await);
                report.features.insert(Feature::Snapshots);
            }
            report.operations += chains.iter().map(|it| it.len() as u64).sum::<u64>();
            report.asked.insert("snapshot".to_owned(), records.taken);
            insist(async || delete_all(&admins, false).await).await?;
            if BucketPlan::of(run).schedule.is_some() {
                objects::check_lone_markers(run, report).await;
                admins
                    .insist(|| DeleteSnapshotSchedule {
                        name: MAIN.to_owned(),
                    })
                    .await?;
                insist(async || delete_all(&admins, true).await).await?;
            }
            report.check(Promise::SpaceReturns, hidden::await_freed(run).await);
            Ok(())
        })
    }
}

async fn set_schedule(run: Run<'_>) -> Result<(), String> {
    if let Some(body) = BucketPlan::of(run).schedule {
        Admins::of(run.cluster)
            .insist(|| PutSnapshotSchedule {
                name: MAIN.to_owned(),
                body,
            })
            .await?;
    }
    Ok(())
}

fn check_cuts(chains: &[Vec<Link>], records: &Records) -> Result<(), String> {
    for (taken, contents) in &records.cuts {
        for (number, chain) in chains.iter().enumerate() {
            let own = contents
                .iter()
                .filter(|(key, _)| writer::is_of(key, number));
            let shown = own.map(|(key, (id, _))| (key.as_str(), id.as_str()));
            check_cut(chain, *taken, &shown.collect())?;
        }
    }
    Ok(())
}

async fn check_clone(run: Run<'_>, admins: &Admins, snapshot: &Snapshot) -> Result<(), String> {
    let body = StartClone {
        source: MAIN.to_owned(),
        snapshot: snapshot.name.clone(),
        bucket: CLONE.to_owned(),
        prefix: String::new(),
    };
    insist(async || {
        // Repeating the request resumes a clone that has left keys out.
        let info = match admins
            .call(GetClone {
                name: CLONE.to_owned(),
            })
            .await
        {
            Ok(info) if info.state != CloneState::Incomplete => info,
            _ => admins.call(PostClone { body: body.clone() }).await?,
        };
        (info.state == CloneState::Done)
            .then_some(())
            .ok_or_else(|| format!("{info:?}"))
    })
    .await?;
    let mut reader = Reader::new(run);
    let found = insist(async || reader.objects(CLONE, "").await).await?;
    let wanted = insist(async || reader.objects(&snapshot.alias, "").await).await?;
    match differences(&found, &wanted).first() {
        Some(key) => Err(format!("the clone and {} differ in {key}", snapshot.alias)),
        None => Ok(()),
    }
}

async fn list(admins: &Admins) -> Result<Vec<SnapshotInfo>, String> {
    let name = MAIN.to_owned();
    Ok(admins.call(GetSnapshots { name }).await?.snapshots)
}

/// Deletes the schedule's snapshots or the operator's, and releases the hold that a recovery has left.
async fn delete_all(admins: &Admins, is_scheduled: bool) -> Result<(), String> {
    let (name, listed) = (|| MAIN.to_owned(), list(admins).await?);
    for info in listed
        .into_iter()
        .filter(|it| it.is_scheduled == is_scheduled)
    {
        let (name, snapshot) = (name(), info.name);
        admins.call(DeleteSnapshot { name, snapshot }).await?;
    }
    admins
        .call(DeleteSnapshotHold { name: name() })
        .await
        .map(drop)
}

/// Tries once a second.
async fn insist<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> Result<T, String> {
    for _ in 1..WITHIN_S {
        if let Ok(done) = attempt().await {
            return Ok(done);
        }
        sleep(Duration::from_secs(1)).await;
    }
    attempt().await
}
