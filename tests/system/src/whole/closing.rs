//! The checks that end a run: garbage collection has taken nothing that is listed, and takes everything that is deleted.
//!
//! All clocks jump ahead together, which ends every retention and makes all garbage old at no cost. The buckets stay: deleting a
//! bucket removes its rows in another way, which would hide leaks.

use super::cluster::Cluster;
use super::exemption::Exemption;
use super::extraction;
use super::fault::Fault;
use super::network::short;
use super::promise::Promise;
use super::restore;
use super::run::Report;
use super::scattered;
use super::settings::Settings;
use crate::clients::client::{Client, Request, create_bucket};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::inventory::Inventory;
use futures_util::TryStreamExt as _;
use http::Method;
use ringfort_engine::{Engine, EngineError};
use ringfort_gateway::config::GatewayConfig;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_types::id::BucketId;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const DAY_MS: i64 = 86_400_000;
/// Past the end of the clients' retentions.
const FIRST_JUMP_MS: i64 = 75 * 365 * DAY_MS;
/// Longer than a key remembers its uploads.
const JUMP_MS: i64 = 8 * DAY_MS;
/// Far more collections than any garbage needs.
const PASSES_MAX: usize = 100;
/// Longer than a former member's grace period. After a recovery, it may keep its rows for good.
const LEAVES_WITHIN_S: u64 = 40;
/// More than any run stores.
const ROWS_MAX: usize = 100_000;

/// What must be gone from the disks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gone {
    /// Inline bodies and chunks.
    Bodies,
    /// Also all rows, apart from the catalog's and the tiers', and the cursors and marks of feeds.
    Everything,
    /// The rows of one bucket.
    RowsOf(BucketId),
}

pub(super) struct Closing<'a> {
    cluster: &'a Cluster,
    clients: &'a Clients,
    ahead_ms: i64,
}

impl<'a> Closing<'a> {
    pub(super) fn new(cluster: &'a Cluster, clients: &'a Clients) -> Self {
        Self {
            cluster,
            clients,
            ahead_ms: 0,
        }
    }

    /// Whatever the clocks once showed, objects in a new bucket expire and their tombstones are collected.
    pub(super) async fn await_new_expiry(&mut self) -> Result<(), String> {
        const RULE: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>\
                            <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
        create_bucket(self.clients, "later").await?;
        let mut client = Client::new(self.clients, Duration::from_secs(30));
        let rule = Request {
            query: &[("lifecycle", "")],
            body: RULE.into(),
            ..Request::new(Method::PUT, "/later")
        };
        client.insist(rule).await?;
        for path in ["/later/a", "/later/b", "/later/c"] {
            let put = Request {
                body: path.into(),
                ..Request::new(Method::PUT, path)
            };
            client.insist(put).await?;
        }
        let bucket = buckets(self.cluster).await?.remove("later");
        let bucket = bucket.ok_or("a new bucket is not listed")?;
        self.await_gone(Gone::RowsOf(bucket), 0).await
    }

    /// Restarts the gateways with the usual periods of their daily work, whose short ones would cost more than all the closing.
    pub(super) fn quiet_gateways(&self) {
        let usual = GatewayConfig::default();
        for gateway in &self.cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.config.lifecycle_day = usual.lifecycle_day;
            gateway.config.verification.period = usual.verification.period;
            gateway.config.replication_check_every = usual.replication_check_every;
            gateway.crash();
            gateway.start();
        }
    }

    pub(super) async fn run(
        &mut self,
        settings: &Settings,
        report: &mut Report,
    ) -> Result<(), String> {
        let mut inventory = self.inventory().await?;
        inventory.remove_lifecycle_rules().await?;
        // A restart empties the caches, which could spare collection its searches.
        self.cluster.restart_with_clocks(0)?;
        self.jump(FIRST_JUMP_MS);
        let garbage = &self.cluster.world.limits.garbage;
        // The three replicas of a partition take turns.
        sleep(garbage.every * 4 + garbage.delete_grace).await;
        self.await_former_members().await;
        let read = inventory.read_all().await;
        if let Ok(served) = &read {
            if let Some(source) = settings
                .restore
                .filter(|it| it.is_aged() || self.can_restore())
            {
                self.cluster.world.trace.begin("restore");
                let restored =
                    restore::check(self.cluster, self.clients, source, &mut inventory, served);
                let restored = Box::pin(restored).await.map_err(|it| it.to_string());
                report.check(Promise::Restores, restored.clone());
                restored?;
                self.ahead_ms = self.cluster.client_clock.error_ms();
                // Extraction expects a cluster at rest, and the restore's client has just deleted its objects.
                for (name, bucket) in buckets(self.cluster).await? {
                    if name == "restored" || name.starts_with("aged-") {
                        self.await_gone(Gone::RowsOf(bucket), 0).await?;
                    }
                }
                self.cluster.world.trace.begin("closing");
            }
            let breaches = extraction::check(self.cluster, served).await;
            report.check_none(Promise::ExtractMatches, breaches);
            if settings.faults.contains(&Fault::ScatteredDamage) {
                self.cluster.world.trace.begin("damage");
                report.faults.insert(Fault::ScatteredDamage, 1);
                // A restore has added buckets, to which a recovery may bring deleted keys back.
                inventory = self.inventory().await?;
                let survived =
                    scattered::check(self.cluster, self.clients, &mut inventory, served, report);
                let survived = Box::pin(survived).await.map_err(|it| it.to_string());
                report.check(Promise::DamageStaysSmall, survived.clone());
                survived?;
                self.cluster.world.trace.begin("closing");
            }
        }
        report.check(Promise::ReadsBack, read.map(drop));
        let freed = self.delete_all(&mut inventory).await;
        report.check(Promise::SpaceReturns, freed);
        Ok(())
    }

    /// A client for all buckets that exist now.
    async fn inventory(&self) -> Result<Inventory, String> {
        let buckets = buckets(self.cluster).await?.into_keys().collect();
        Ok(Inventory::new(self.clients, buckets))
    }

    fn can_restore(&self) -> bool {
        let harmed = self.cluster.harmed.lock();
        let is_damaged = self
            .engines()
            .iter()
            .any(|(_, it)| harmed.contains(&it.disk_id()));
        !(is_damaged && Exemption::DamagedCopyNotRestored.excuses())
    }

    /// The jump ages tombstones, but does not end the grace period for which a former member keeps the rows that they replaced.
    async fn await_former_members(&self) {
        for _ in 0..LEAVES_WITHIN_S {
            let has_rows = |layout: &Layout| {
                self.engines()
                    .iter()
                    .any(|(_, it)| has_former_rows(it, layout))
            };
            if !self.cluster.layout().is_some_and(|it| has_rows(&it)) {
                return;
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn delete_all(&mut self, inventory: &mut Inventory) -> Result<(), String> {
        inventory.delete_objects().await?;
        self.await_gone(Gone::Bodies, JUMP_MS).await?;
        inventory.delete_markers().await?;
        self.await_gone(Gone::Everything, JUMP_MS).await
    }

    fn jump(&mut self, by_ms: i64) {
        self.ahead_ms += by_ms;
        self.cluster.set_clocks(self.ahead_ms);
    }

    async fn await_gone(&mut self, gone: Gone, jump_ms: i64) -> Result<(), String> {
        let (buckets, mut left) = (buckets(self.cluster).await?, Vec::new());
        for _ in 0..PASSES_MAX {
            left.clear();
            for (node, engine) in self.engines() {
                let found = leftovers(&engine, &buckets, gone).await;
                let found = found.map_err(|error| format!("{node}: {error}"))?;
                left.extend(found.iter().take(2).map(|it| format!("{node} keeps {it}")));
            }
            if left.is_empty() {
                return Ok(());
            }
            self.jump(jump_ms);
            sleep(self.cluster.world.limits.garbage.every).await;
        }
        Err(left.join("; "))
    }

    /// The disks in service, with the names of their nodes. A disk that was given up keeps its data for the operator.
    fn engines(&self) -> Vec<(String, Engine)> {
        let layout = self.cluster.layout();
        let is_in = |engine: &Engine| {
            let entry = layout.as_ref().and_then(|it| it.disk(engine.disk_id()));
            entry.is_some_and(|(_, disk)| disk.standing != DiskStanding::Out)
        };
        let mut engines = Vec::new();
        for machine in &self.cluster.machines {
            let machine = machine.lock();
            let own = machine.running.iter().flat_map(|it| it.node.engines());
            engines.extend(own.filter(is_in).map(|it| (short(machine.id), it)));
        }
        engines
    }
}

/// All buckets that exist now.
pub(super) async fn buckets(cluster: &Cluster) -> Result<BTreeMap<String, BucketId>, String> {
    let machine = &cluster.gateways.0[0];
    let gateway = (machine.lock().running.as_ref()).map(|it| Arc::clone(&it.1));
    let gateway = gateway.ok_or("no gateway runs")?;
    let (catalog, mut buckets) = (gateway.catalog(), BTreeMap::new());
    let names = catalog.bucket_names("", None).try_collect::<Vec<_>>().await;
    for name in names.map_err(|error| error.to_string())? {
        let bucket = catalog.bucket_fresh(&name).await;
        let bucket = bucket.map_err(|error| error.to_string())?;
        buckets.extend(bucket.map(|it| (name.as_str().to_owned(), it.reference.id)));
    }
    Ok(buckets)
}

/// Whether a disk holds rows of a partition that it has left.
fn has_former_rows(engine: &Engine, layout: &Layout) -> bool {
    (0..layout.partition_count())
        .map(PartitionId)
        .any(|partition| {
            let mut members = layout
                .rule(partition)
                .into_iter()
                .flat_map(|it| it.members());
            members.all(|it| it.disk != engine.disk_id())
                && !engine.digest(partition).rows.is_empty()
        })
}

/// Describes what a disk holds although it should be gone.
async fn leftovers(
    engine: &Engine,
    buckets: &BTreeMap<String, BucketId>,
    gone: Gone,
) -> Result<Vec<String>, EngineError> {
    let rows = |bucket| engine.scan_objects(bucket, Bound::Unbounded, ROWS_MAX);
    let mut left = Vec::new();
    for (name, id) in buckets {
        if matches!(gone, Gone::RowsOf(bucket) if bucket != *id) {
            continue;
        }
        for (key, row) in rows(*id)? {
            if gone != Gone::Bodies || !row.body.is_empty() {
                left.push(format!("{key:?} in {name} with {} bytes", row.body.len()));
            }
        }
    }
    if matches!(gone, Gone::RowsOf(_)) {
        return Ok(left);
    }
    if let Some((chunk, _)) = engine.scan_chunks(None, 1)?.pop() {
        let owner = engine.chunk_facts(chunk).await.ok().flatten();
        left.push(format!("a chunk of {:?}", owner.map(|it| it.owner)));
    }
    if gone == Gone::Everything {
        // This also counts parts, and the rows of deleted buckets.
        let stats = engine.stats();
        let mut count = stats.rows + stats.parts - rows(BucketId::SYSTEM)?.len() as u64;
        // The tier's own check sees whether the ledger still names a body.
        count -= rows(BucketId::TIER_LEDGER)?.len() as u64;
        for id in buckets.values() {
            let of_log = rows(id.feed_log())?.into_iter();
            count -= of_log
                .filter(|(key, _)| !key.as_str().starts_with("batch/"))
                .count() as u64;
        }
        left.extend((count > 0).then(|| format!("{count} rows")));
    }
    Ok(left)
}
