//! Snapshots that are taken and deleted under faults, of the model's main bucket and of one with chains of writes.
//!
//! - `writer`: the chains; `chain`: what a snapshot may show of one;
//! - `operator`: takes, inspects and deletes snapshots; `reader`: looks at them through S3.
//!
//! The check ends by deleting all snapshots, so the later checks see that rules resume and that all space returns.

mod chain;
mod operator;
mod reader;
mod writer;

use super::admin::Admins;
use super::feature::Feature;
use super::objects::{self, MAIN};
use super::part::{Part, Run, Step};
use super::run::Report;
use crate::whole::promise::Promise;
use bytes::Bytes;
use chain::{Link, check_cut};
use futures_util::future::join_all;
use operator::{Operator, Records, Snapshot};
use parking_lot::Mutex;
use reader::Reader;
use ringfort_admin_api::bucket_restore::{BucketRestoreRequest, PostBucketRewind};
use ringfort_admin_api::clone::{CloneState, GetClone, PostClone, StartClone};
use ringfort_admin_api::snapshot::{DeleteSnapshot, DeleteSnapshotHold, GetSnapshots};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use writer::Writer;

/// The bucket of the chains.
const BUCKET: &str = "chains";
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
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>brief/</Prefix></Filter>\
            <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
            <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule></LifecycleConfiguration>";
        Box::pin(async move {
            let bucket = objects::Bucket {
                name: BUCKET,
                is_versioned: true,
                has_locks: false,
            };
            objects::create(run, bucket).await?;
            if run.settings.has(Feature::Lifecycle) {
                objects::configure(run, BUCKET, "lifecycle", Some(RULES)).await?;
            }
            Ok(())
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let writers = join_all((0..WRITERS).map(|number| Writer::new(run, number).run(&stop)));
            let mut operator = Operator::new(run, Records::default());
            let (chains, ()) = tokio::join!(writers, operator.run(&stop));
            *self.done.lock() = (chains, operator.records);
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let (chains, records) = std::mem::take(&mut *self.done.lock());
            let mut operator = Operator::new(run, records);
            let inspected = operator.inspect_all().await;
            report.check(Promise::SnapshotStays, inspected);
            let (records, admins) = (operator.records, Admins::of(run.cluster));
            report.check(Promise::SnapshotConsistent, check_cuts(&chains, &records));
            for (promise, why) in records.broken {
                report.check(promise, Err(why));
            }
            let mut finals = records.snapshots.iter().filter(|it| it.contents.is_some());
            if let Some(snapshot) = finals.clone().next_back() {
                let cloned = check_clone(run, &admins, snapshot).await;
                report.check(Promise::CloneMatches, cloned);
                report.features.insert(Feature::Snapshots);
            }
            if let Some(snapshot) = finals.find(|it| it.bucket == BUCKET) {
                let rewound = check_rewind(run, &admins, snapshot).await;
                report.check(Promise::RewindMatches, rewound);
            }
            report.operations += chains.iter().map(|it| it.len() as u64).sum::<u64>();
            report.asked.insert("snapshot".to_owned(), records.taken);
            for bucket in [BUCKET, MAIN] {
                insist(async || delete_all(&admins, bucket).await).await?;
            }
            Ok(())
        })
    }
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
        source: snapshot.bucket.to_owned(),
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
    check_equal(run, CLONE, snapshot).await
}

async fn check_rewind(run: Run<'_>, admins: &Admins, snapshot: &Snapshot) -> Result<(), String> {
    let mut request = BucketRestoreRequest {
        bucket: BUCKET.to_owned(),
        snapshot: Some(snapshot.name.clone()),
        ..BucketRestoreRequest::default()
    };
    loop {
        let page = insist(async || {
            let page = admins
                .call(PostBucketRewind {
                    body: request.clone(),
                })
                .await?;
            match page.failures.is_empty() {
                true => Ok(page),
                false => Err(format!("{:?}", page.failures)),
            }
        });
        let next = page.await?.next;
        if next.is_none() {
            return check_equal(run, BUCKET, snapshot).await;
        }
        request.after = next;
    }
}

/// Compares the keys and bodies of a bucket with those of a snapshot.
async fn check_equal(run: Run<'_>, bucket: &str, snapshot: &Snapshot) -> Result<(), String> {
    let mut reader = Reader::new(run);
    let found = insist(async || bodies(&mut reader, bucket).await).await?;
    let wanted = insist(async || bodies(&mut reader, &snapshot.alias).await).await?;
    let mut keys = found.keys().chain(wanted.keys());
    match keys.find(|key| found.get(*key) != wanted.get(*key)) {
        Some(key) => Err(format!("{bucket} and {} differ in {key}", snapshot.alias)),
        None => Ok(()),
    }
}

async fn bodies(reader: &mut Reader, bucket: &str) -> Result<BTreeMap<String, Bytes>, String> {
    let mut bodies = BTreeMap::new();
    for key in reader.contents(bucket).await?.into_keys() {
        let read = reader.get(bucket, &key).await?;
        bodies.extend(read.map(|(_, body)| (key, body)));
    }
    Ok(bodies)
}

/// Also deletes those whose requests had no answer, and releases the hold that a recovery has left.
async fn delete_all(admins: &Admins, bucket: &str) -> Result<(), String> {
    let name = || bucket.to_owned();
    let list = admins.call(GetSnapshots { name: name() }).await?;
    for info in list.snapshots {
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
