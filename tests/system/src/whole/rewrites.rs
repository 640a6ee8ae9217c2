//! Rewrites random versions while clients use them. Clients must notice nothing, so their own checkers judge the result, and the
//! closing checks find lost and leaked chunks.

use super::cluster::Cluster;
use super::part::{Part, Run, Step};
use super::run::Report;
use crate::random::{Random, mix};
use futures_util::TryStreamExt as _;
use futures_util::future::join_all;
use ringfort_catalog::Bucket;
use ringfort_coordinator::{AfterVersion, FoundVersion, VersionQuery};
use ringfort_kms::KeyName;
use ringfort_objects::swap::RewriteOutcome;
use ringfort_objects::{Objects, System};
use ringfort_rewrite::{RewriteAction, Rewrites, RoomBudget, rewrite_version};
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_wire::message::After;
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const REWRITERS: u64 = 3;

/// Rewrites versions of all buckets, and counts them.
#[derive(Default)]
pub(super) struct Rewriters(Cell<u64>);

impl Part for Rewriters {
    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let count = if run.settings.features.is_empty() {
                REWRITERS
            } else {
                1
            };
            let rewriters = (0..count).map(|number| rewrite(run.cluster, number, "", 100, &stop));
            self.0.set(join_all(rewriters).await.into_iter().sum());
            Ok(())
        })
    }

    fn after_faults<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            report.asked.insert("rewrite".to_owned(), self.0.get());
            Ok(())
        })
    }
}

/// Rewrites versions of one bucket, at a slower pace.
pub(super) async fn run_in(cluster: &Cluster, bucket: &str, stop: &watch::Receiver<bool>) -> u64 {
    rewrite(cluster, REWRITERS, bucket, 600, stop).await
}

/// One rewriter, in the buckets whose names begin with `prefix`.
async fn rewrite(
    cluster: &Cluster,
    number: u64,
    prefix: &str,
    pause_max_ms: u64,
    stop: &watch::Receiver<bool>,
) -> u64 {
    let (mut random, mut rewritten) = (Random::new(mix(mix(cluster.world.seed) ^ number)), 0);
    while !*stop.borrow() {
        sleep(Duration::from_millis(random.between(1, pause_max_ms))).await;
        let Some(gateway) = cluster
            .gateways
            .running(random.index(cluster.gateways.0.len()))
        else {
            continue;
        };
        // Faults make many attempts fail, which is no broken promise.
        let attempt = Box::pin(rewrite_some(
            gateway.objects(),
            prefix,
            &mut random,
            &mut rewritten,
        ));
        timeout(Duration::from_secs(3), attempt).await.ok();
    }
    rewritten
}

async fn rewrite_some(
    objects: &Objects,
    prefix: &str,
    random: &mut Random,
    rewritten: &mut u64,
) -> Option<()> {
    use RewriteAction::{Encrypt, Reencrypt, Relocate, Rewrap};
    let catalog = objects.catalog();
    if random.chance(30) {
        catalog
            .kms()
            .rotate(&KeyName::master(), None, false)
            .await
            .ok()?;
    }
    let bucket = draw_bucket(objects, prefix, random).await?;
    if random.chance(50) {
        Rewrites(catalog).start(&bucket, Encrypt).await.ok()?;
    }
    let listed = first_versions(objects, &bucket).await?;
    for _ in 0..listed.len().min(4) {
        let version = &listed[random.index(listed.len())];
        let action = random.pick(&[Rewrap, Encrypt, Reencrypt, Reencrypt, Relocate]);
        *rewritten += u64::from(rewrite_listed(objects, &bucket, version, action, random).await?);
    }
    Some(())
}

/// One of the buckets whose names begin with `prefix`.
pub(super) async fn draw_bucket(
    objects: &Objects,
    prefix: &str,
    random: &mut Random,
) -> Option<Arc<Bucket>> {
    let catalog = objects.catalog();
    let names: Vec<_> = catalog
        .bucket_names(prefix, None)
        .try_collect()
        .await
        .ok()?;
    catalog
        .bucket_fresh(names.get(random.index(names.len().max(1)))?)
        .await
        .ok()?
}

/// The first page of a bucket's versions, including those that only snapshots see.
pub(super) async fn first_versions(
    objects: &Objects,
    bucket: &Bucket,
) -> Option<Vec<FoundVersion>> {
    let query = VersionQuery {
        prefix: String::new(),
        after: AfterVersion::Key(After::Start),
        delimiter: None,
        limit: 50,
    };
    let page = objects
        .coordinator()
        .list_versions(bucket.reference.with_hidden(), &query);
    Some(page.await.ok()?.take_versions().collect())
}

/// Returns whether the version is known to have changed.
pub(super) async fn rewrite_listed(
    objects: &Objects,
    bucket: &Bucket,
    found: &FoundVersion,
    action: RewriteAction,
    random: &mut Random,
) -> Option<bool> {
    let key = ObjectKey::parse(&found.key)?;
    let id = VersionId::of(found.version, None);
    let position = found.stamp.is_hidden.then_some(found.version.id);
    let room = RoomBudget::default();
    let rewrite = rewrite_version(
        objects.object(&System, bucket, &key),
        &id,
        position,
        action,
        &room,
    );
    // Some stop halfway, as when a lease is lost.
    let limit_ms = if random.chance(200) {
        random.between(1, 100)
    } else {
        3_000
    };
    let outcome = timeout(Duration::from_millis(limit_ms), rewrite).await;
    Some(matches!(outcome, Ok(Ok(outcome)) if outcome != RewriteOutcome::Unchanged))
}
