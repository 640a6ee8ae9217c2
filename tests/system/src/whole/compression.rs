//! An operator who turns compression on and off, and converts versions while clients use them.
//!
//! Clients must notice nothing, so their own checkers judge the result. This part only counts what was really compressed.

use super::admin::Admins;
use super::cluster::Cluster;
use super::feature::Feature;
use super::objects::MAIN;
use super::part::{Part, Run, Step};
use super::rewrites::{draw_bucket, first_versions, rewrite_listed};
use super::run::Report;
use crate::random::{Random, mix};
use ringfort_admin_api::compression::{CompressionSetting, PutBucketCompression};
use ringfort_catalog::{Bucket, Compression};
use ringfort_coordinator::FoundVersion;
use ringfort_objects::{Objects, System};
use ringfort_rewrite::RewriteAction;
use ringfort_ring::level;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::ObjectHead;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Sets the draws about compression apart from the others of a seed.
const COMPRESSION: u64 = 0x7061_636b;

/// How often each kind of compressed version, and each kind of conversion, was seen.
type Sightings = BTreeMap<&'static str, u64>;

/// The operator.
#[derive(Default)]
pub(super) struct Compressor(RefCell<Sightings>);

impl Part for Compressor {
    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let own = run.model.buckets().iter().map(|it| it.name);
            let prefixes = Vec::from_iter(own.chain([MAIN, "copies-", "register"]));
            self.0
                .replace(vary(run.cluster, &prefixes, 400, &stop).await);
            Ok(())
        })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let mut seen = self.0.take();
            let gateway = run.cluster.gateways.running(0).ok_or("no gateway runs")?;
            for bucket in run.model.buckets() {
                let bucket = run.cluster.gateways.bucket(bucket.name).await?;
                let listed = first_versions(gateway.objects(), &bucket).await;
                for found in listed.iter().flatten() {
                    look_at(gateway.objects(), &bucket, found, &mut seen).await;
                }
            }
            if !seen.is_empty() {
                report.features.insert(Feature::Compression);
            }
            for (kind, count) in seen {
                *report.asked.entry(kind.to_owned()).or_default() += count;
            }
            Ok(())
        })
    }
}

/// Gives a bucket the seed's first setting, unless the feature level forbids that.
pub(super) async fn turn_on(run: Run<'_>, bucket: &str) -> Result<(), String> {
    if run.settings.level < level::COMPRESSION {
        return Ok(());
    }
    let mut random = Random::new(mix(run.cluster.world.seed ^ COMPRESSION));
    let setting = random.pick(&[Compression::On, Compression::EncryptedToo]);
    let admins = Admins::of(run.cluster);
    admins.insist(|| put(bucket, setting)).await.map(drop)
}

fn put(bucket: &str, setting: Compression) -> PutBucketCompression {
    PutBucketCompression {
        name: bucket.to_owned(),
        body: CompressionSetting {
            compression: setting.to_string(),
        },
    }
}

/// Works on the buckets whose names begin with one of `prefixes`, until it is stopped.
async fn vary(
    cluster: &Cluster,
    prefixes: &[&str],
    pause_max_ms: u64,
    stop: &watch::Receiver<bool>,
) -> Sightings {
    let mut random = Random::new(mix(cluster.world.seed ^ COMPRESSION ^ 1));
    let (admins, mut seen) = (Admins::of(cluster), Sightings::new());
    while !*stop.borrow() {
        sleep(Duration::from_millis(random.between(1, pause_max_ms))).await;
        let number = random.index(cluster.gateways.0.len());
        let Some(gateway) = cluster.gateways.running(number) else {
            continue;
        };
        let (objects, prefix) = (gateway.objects(), random.pick(prefixes));
        // Faults and the feature level make many attempts fail, which is no broken promise.
        let attempt = convert_some(&admins, objects, prefix, &mut random, &mut seen);
        timeout(Duration::from_secs(3), Box::pin(attempt))
            .await
            .ok();
    }
    seen
}

async fn convert_some(
    admins: &Admins,
    objects: &Objects,
    prefix: &str,
    random: &mut Random,
    seen: &mut Sightings,
) -> Option<()> {
    use Compression::{EncryptedToo, Off, On};
    objects.catalog().require_compression().ok()?;
    let mut bucket = draw_bucket(objects, prefix, random).await?;
    // A bucket is seldom left without compression for long.
    let compresses = bucket.compresses(false);
    if random.chance(if compresses { 400 } else { 800 }) {
        let setting = random.pick(&[Off, Off, On, EncryptedToo, EncryptedToo]);
        admins.call(put(bucket.name.as_str(), setting)).await.ok()?;
        bucket = objects.catalog().bucket_fresh(&bucket.name).await.ok()??;
    }

    let listed = first_versions(objects, &bucket).await?;
    for _ in 0..listed.len().min(4) {
        let found = &listed[random.index(listed.len())];
        let before = look_at(objects, &bucket, found, seen).await;
        if rewrite_listed(objects, &bucket, found, RewriteAction::Recompress, random).await? {
            match (before, look_at(objects, &bucket, found, seen).await) {
                (Some(false), Some(true)) => *seen.entry("compressed by rewrite").or_default() += 1,
                (Some(true), Some(false)) => *seen.entry("unpacked by rewrite").or_default() += 1,
                _ => {}
            }
        }
    }
    Some(())
}

/// Returns whether a version is compressed, and if so counts it.
async fn look_at(
    objects: &Objects,
    bucket: &Bucket,
    found: &FoundVersion,
    seen: &mut Sightings,
) -> Option<bool> {
    found.object.as_ref()?;
    let key = ObjectKey::parse(&found.key)?;
    let object = objects.object(&System, bucket, &key);
    let version = match found.stamp.is_hidden {
        true => object.find_at(found.version.id, false).await,
        false => {
            let id = VersionId::of(found.version, None);
            object.find_if_present(&id, false).await
        }
    };
    let head = version.ok()??.head;
    let is_compressed = head.packed_size().is_some();
    for kind in kinds_of(&head, found.stamp.is_hidden).filter(|_| is_compressed) {
        *seen.entry(kind).or_default() += 1;
    }
    Some(is_compressed)
}

fn kinds_of(head: &ObjectHead, is_hidden: bool) -> impl Iterator<Item = &'static str> {
    let is_tiered = head.tiered().is_some();
    let kinds = [
        ("compressed", true),
        ("compressed and encrypted", head.body.envelope().is_some()),
        ("compressed in a snapshot", is_hidden),
        ("compressed in a tier", is_tiered),
        ("compressed in parts", head.part_count > 0),
        ("compressed inline", head.body.is_inline() && !is_tiered),
    ];
    kinds
        .into_iter()
        .filter_map(|(kind, is)| is.then_some(kind))
}
