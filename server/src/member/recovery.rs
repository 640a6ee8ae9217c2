//! The node's side of `ringfort unsafe-recover`.

use ringfort_admin_api::effect::PartitionEffect;
use ringfort_admin_api::recovery::{
    RecoveryDone, RecoveryEntry, RecoveryHistory, RecoveryPlan, RecoveryRequest, RestoreReport,
    SurvivorCount,
};
use ringfort_admin_api::redundancy::Stranded;
use ringfort_admin_server::{Recover, find_stranded};
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::recover::{Recoverer, RecoveryForecast, RecoveryOptions, name};
use ringfort_control::recovery::RecoveryStore;
use ringfort_control::restored::{short_partitions, warnings};
use ringfort_coordinator::Coordinator;
use ringfort_ring::id::{NodeId, PartitionId, Shard};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_ring::placement::partition_of_shard;
use ringfort_ring::recover::Fate;
use ringfort_ring::restore::is_restored;
use ringfort_storage_node::node::Node;
use ringfort_types::catalog::set_aside;
use ringfort_types::id::BucketId;
use ringfort_wire::message::{RecoveryAccount, RestoreMark};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Carries out recoveries for a storage node's admin API.
pub struct NodeRecovery {
    pub recoverer: Arc<Recoverer>,
    pub catalog: Catalog,
    pub store: Arc<RecoveryStore>,
}

impl Recover for NodeRecovery {
    fn plan(&self, wanted: RecoveryRequest) -> BoxFuture<Result<RecoveryPlan, String>> {
        let (recoverer, catalog) = (Arc::clone(&self.recoverer), self.catalog.clone());
        Box::pin(async move {
            let resolved = resolve(&recoverer, &wanted)?;
            let outlook = recoverer.look(&resolved).await?;
            let mut plan = plan_of(&outlook, &wanted);
            if wanted.restored {
                let report = restore_report(&outlook, &catalog).await;
                plan.restore = Some(report.map_err(|it| format!("{it}: wait for the merge"))?);
            }
            Ok(plan)
        })
    }

    fn carry_out(&self, wanted: RecoveryRequest) -> BoxFuture<Result<RecoveryDone, String>> {
        let recoverer = Arc::clone(&self.recoverer);
        let catalog = self.catalog.clone();
        Box::pin(async move {
            let resolved = resolve(&recoverer, &wanted)?;
            for name in &wanted.keep {
                catalog.confirm(name).await.map_err(|it| it.to_string())?;
            }
            let era_before = recoverer.layouts.current().map(|it| it.era.0);
            let done = recoverer.carry_out(&resolved).await?;
            // A salvage skips eras like a restore, and every node raises its buckets. They need no second raise.
            let skips_eras = era_before.is_some_and(|it| done.account.era.saturating_sub(it) > 1);
            spawn_boxed(raise_generations(catalog, wanted.restored || skips_eras));
            let layout = recoverer
                .layouts
                .current()
                .ok_or("the cluster has no layout yet")?;
            let names = |nodes: &[NodeId]| nodes.iter().map(|node| name(&layout, *node)).collect();
            Ok(RecoveryDone {
                account: entry(&done.account),
                told: names(&done.told),
                untold: names(&done.untold),
                access_keys: done.access_keys,
            })
        })
    }

    fn history(&self) -> RecoveryHistory {
        let accounts = self.store.accounts();
        let recoveries = accounts.iter().map(entry).collect();
        RecoveryHistory { recoveries }
    }

    fn cluster_id(&self) -> String {
        self.recoverer.layouts.cluster().to_string()
    }
}

/// Moves every bucket's rules past what nodes may hold of them, once there is a quorum of everything. The same command again
/// does it again, should this process end before.
async fn raise_generations(catalog: Catalog, is_restore: bool) {
    while let Err(error) = catalog.raise_generations(is_restore).await {
        tracing::debug!(%error, "cannot raise the generations of all buckets yet");
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    tracing::info!("raised the generations of all buckets after the recovery");
}

/// The same at each start of a restored cluster: a merge may outlast the process that began it.
pub async fn raise_after_restores(catalog: Catalog, layouts: Arc<LayoutStore>) {
    let is_due = |layout: &Option<Arc<Layout>>| layout.as_deref().is_some_and(is_restored);
    if layouts.subscribe().wait_for(is_due).await.is_ok() {
        raise_generations(catalog, true).await;
    }
}

/// Logs the command that helps if a damaged disk of these nodes leaves partitions without a majority. Each start of a disk changes
/// the layout, so this sleeps until then unless a disk is damaged.
pub(crate) async fn report_stranded(
    coordinator: Arc<Coordinator>,
    nodes: Vec<Arc<Node>>,
    layouts: Arc<LayoutStore>,
) {
    let mut changes = layouts.subscribe();
    loop {
        while let Some(layout) = layouts.current()
            && nodes.iter().any(|it| has_lost_replicas(it, &layout))
        {
            let stranded = find_stranded(&coordinator, &layout).await;
            // A missing disk may only be slow to start.
            if let Some(Stranded { finding, .. }) = stranded.filter(|it| it.missing.is_empty()) {
                return tracing::error!("{} {}", finding.what, finding.remedy);
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Whether the layout still wants a replica that a disk of this node has lost.
pub(crate) fn has_lost_replicas(node: &Node, layout: &Layout) -> bool {
    node.engines().iter().any(|engine| {
        let own = layout.disk(engine.disk_id()).map(|(at, _)| at);
        (0..).map(PartitionId).zip(&layout.rows).any(|(id, row)| {
            let member = row
                .wanted()
                .iter()
                .find(|it| Some(usize::from(it.disk)) == own);
            member.is_some_and(|it| engine.lost_up_to(id) >= Some(it.joined))
        })
    })
}

async fn restore_report(
    outlook: &RecoveryForecast,
    catalog: &Catalog,
) -> Result<RestoreReport, CatalogError> {
    let (base, copies) = (&outlook.base, &outlook.copies);
    let mut report = RestoreReport::default();
    let mut buckets = BTreeMap::from([(BucketId::SYSTEM, String::new())]);
    if outlook.is_done {
        report.unconfirmed = catalog.unconfirmed().await?;
        for bucket in catalog.list_buckets().await? {
            buckets.insert(bucket.reference.id, format!("s3://{}/", bucket.name));
        }
    } else {
        report.incomplete = short_partitions(base, &outlook.marks());
        report.warnings = warnings(base, &outlook.marks());
    }
    for disk in &base.disks {
        let Some((copy, node)) = copies.get(&disk.id).zip(base.node_of(disk.id)) else {
            report.is_partial |= disk.standing == DiskStanding::In;
            continue;
        };
        (report.copies).insert(format!("{}/{}", node.name, disk.id), copy.horizon.ms());
        report.is_partial |=
            copy.is_merging || copy.mark.perhaps_deleted.len() >= RestoreMark::LISTED_MAX;
        let rows = (copy.mark.perhaps_deleted.iter()).filter(|it| set_aside(it).is_none());
        let names = rows.filter_map(|it| Some(buckets.get(&it.bucket)?.clone() + it.key.as_str()));
        report.perhaps_deleted.extend(names);
    }
    Ok(report)
}

fn resolve(recoverer: &Recoverer, wanted: &RecoveryRequest) -> Result<RecoveryOptions, String> {
    let layout = recoverer
        .layouts
        .current()
        .ok_or("the cluster has no layout yet: there is nothing to give up")?;
    let (nodes, disks, control) = wanted.resolve(&layout)?;
    Ok(RecoveryOptions {
        nodes: nodes.into_iter().collect(),
        disks: disks.into_iter().collect(),
        control,
        abandons: wanted.abandon,
        is_restore: wanted.restored,
        preview: wanted.preview.clone(),
    })
}

fn entry(account: &RecoveryAccount) -> RecoveryEntry {
    RecoveryEntry {
        era: account.era,
        version: account.version,
        at_ms: account.at_ms,
        what: account.what.clone(),
    }
}

fn plan_of(outlook: &RecoveryForecast, wanted: &RecoveryRequest) -> RecoveryPlan {
    let base = &outlook.base;
    let next = &outlook.recovery.layout;
    let fates = &outlook.recovery.fates;
    let names = |nodes: &[NodeId]| nodes.iter().map(|node| name(base, *node)).collect();
    let count = |wanted: Fate| fates.iter().filter(|fate| **fate == wanted).count() as u64;
    let mut survivors: BTreeMap<(u64, u64), u64> = BTreeMap::new();
    let mut newcomers = 0;
    let mut too_few_fragments = 0;
    let mut empty = Vec::new();
    for ((number, row), fate) in (0_u32..).zip(&base.rows).zip(fates) {
        match fate {
            Fate::Survivors(left) => {
                let of = row.deciders().len() as u64;
                *survivors.entry((*left as u64, of)).or_default() += 1;
            }
            Fate::Newcomers(_) => newcomers += 1,
            Fate::Fragments(_) => too_few_fragments += 1,
            Fate::Empty => empty.push(number),
            Fate::Untouched | Fate::TurnedBack | Fate::Salvaged => {}
        }
    }
    let short = outlook.at_risk().filter(|(_, it)| *it != Fate::Salvaged);
    // `None` stands for the standard partitions.
    let class_name = |at| {
        let of_pool = base.pool_of(at).map(|pool| pool.class_name());
        of_pool.or_else(|| Some(base.class_of(at)?.name.as_str()))
    };
    let classes: std::collections::BTreeSet<_> = short.map(|(at, _)| class_name(at)).collect();
    let retired = base
        .pools
        .iter()
        .zip(&next.pools)
        .filter(|(was, is)| was.state != is.state);
    let effect = PartitionEffect::new(&outlook.before, &outlook.after, outlook.preview_id());
    RecoveryPlan {
        classes: classes.iter().flatten().map(ToString::to_string).collect(),
        are_keys_kept: !classes.contains(&None)
            && outlook.salvaged().all(|it| class_name(it).is_some()),
        disks_given_up: outlook.disks_given_up(),
        disks_taken_back: outlook.disks_taken_back(),
        salvaged: count(Fate::Salvaged),
        salvage_warnings: outlook.salvage_warnings(),
        access_keys: outlook.access_keys.clone(),
        too_few_fragments,
        codes_retired: retired
            .map(|(pool, _)| pool.class_name().to_owned())
            .collect(),
        cluster_id: base.cluster.to_string(),
        era: next.era.0,
        version: next.version,
        given_up: wanted.give_up.clone(),
        is_by_control: outlook.is_by_control,
        control: names(&next.control_ids().0),
        partitions: base.rows.len() as u64,
        untouched: count(Fate::Untouched),
        turned_back: count(Fate::TurnedBack),
        survivors: survivors
            .into_iter()
            .map(|((left, of), partitions)| SurvivorCount {
                left,
                of,
                partitions,
            })
            .collect(),
        newcomers,
        empty,
        system: describe_system_bucket(base, fates),
        silent: names(&outlook.silent),
        obstacles: outlook.obstacles.clone(),
        resumes: outlook.resumes,
        is_done: outlook.is_done,
        restore: None,
        at_risk: outlook.at_risk().map(|(it, _)| it.0).collect(),
        effect: Some(effect),
    }
}

/// What becomes of the system bucket: without it there are no buckets and no keys.
fn describe_system_bucket(base: &Layout, fates: &[Fate]) -> String {
    let PartitionId(number) = partition_of_shard([0; 16], Shard(0), base.standard_partitions());
    let fate = usize::try_from(number).ok().and_then(|at| fates.get(at));
    match fate {
        Some(Fate::Untouched | Fate::TurnedBack) => "all are kept".to_owned(),
        Some(Fate::Survivors(_)) => {
            "kept as the remaining replicas have them; the newest changes may be lost".to_owned()
        }
        Some(Fate::Salvaged) => "kept, except for what only damaged records held".to_owned(),
        Some(Fate::Newcomers(_)) => {
            "only what had been copied is left, and much may be LOST: check them, and restore them from a backup (`ringfort \
             backup restore`)"
                .to_owned()
        }
        Some(Fate::Empty | Fate::Fragments(_)) | None => {
            "ALL LOST: restore them from a backup (`ringfort backup restore`) afterwards".to_owned()
        }
    }
}
