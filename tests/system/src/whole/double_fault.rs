//! Two faults strike a healthy cluster, also beyond its margin, and the [obedient operator](super::obedient) takes over.
//!
//! Machines may be dead afterwards, and objects lost. So nothing follows this in a run.

mod ledger;
mod strike;

pub use strike::{Breakage, Strike};

use super::cluster::Cluster;
use super::extraction::{self, all_keys};
use super::fault::Fault;
use super::feature::Feature;
use super::length::Ending;
use super::obedient::{OVERDUE, Obedient};
use super::promise::Promise;
use super::run::Report;
use super::settings::{Bias, Settings};
use super::theme::Theme;
use crate::clients::body;
use crate::random::{Random, mix};
use bytes::Bytes;
use ledger::{Item, Ledger, Value};
use ringfort_admin_api::step::Step;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Members;
use ringfort_wire::task::boxed;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Sets these draws apart from the others of a seed.
const ADVICE: u64 = 0x6164_7669_6365;
/// The stores of [`Theme::Advice`]: nodes, the disks of each, and the code.
const STORES: [(u8, u8, &str); 11] = [
    (1, 1, ""),
    (1, 3, ""),
    (1, 3, "2+1"),
    (1, 4, "2+1"),
    (3, 1, ""),
    (3, 1, "2+1"),
    (3, 2, ""),
    (3, 2, "2+1"),
    (4, 1, ""),
    (4, 1, "2+1"),
    (6, 1, "4+2"),
];
/// How long `doctor` may find no problem while a partition lacks a member.
const WHOLE_WITHIN_S: u64 = 120;
/// How often a real node writes to a disk that is idle.
const PROBE_EVERY_S: u64 = 14;

/// The settings of a seed that does nothing else.
pub(super) fn alone(seed: u64, bias: &Bias) -> Settings {
    let (nodes, disks, code) = STORES[usize::try_from(seed % STORES.len() as u64).unwrap_or(0)];
    Settings {
        theme: Theme::Advice,
        nodes,
        disks: bias.disks.unwrap_or(disks).max(disks),
        code: code.parse().ok(),
        has_zones: nodes > 1 && Random::new(mix(seed ^ ADVICE ^ 2)).chance(300),
        gateways: 1,
        faults: vec![Fault::DoubleFault],
        ..Settings::calm()
    }
}

/// Adds the fault to the ordinary seeds that end with a green report.
pub(super) fn draw(settings: &mut Settings) {
    if settings.ending == Ending::Health && !settings.has(Feature::TwoSites) {
        settings.faults.push(Fault::DoubleFault);
    }
}

/// Draws two faults, and checks the advice for them.
#[boxed(?Send)]
pub(super) async fn check_drawn(cluster: &Cluster, report: &mut Report) -> Result<(), String> {
    cluster.world.trace.begin("advice");
    let mut random = Random::new(mix(cluster.world.seed ^ ADVICE));
    let strikes = Strike::draw_pair(cluster, &mut random);
    report.faults.insert(Fault::DoubleFault, 1);
    check(cluster, &strikes, report).await;
    Ok(())
}

/// Lets these faults strike, follows the advice, and judges the outcome. Returns the steps that were carried out.
#[boxed(?Send)]
pub async fn check(cluster: &Cluster, strikes: &[Strike], report: &mut Report) -> Vec<Step> {
    let mut operator = Obedient::new(cluster);
    let outcome = strike_and_obey(cluster, strikes, &mut operator, report).await;
    let promise = match &outcome {
        Err(why) if why.contains(OVERDUE) => Promise::WaitsEnd,
        _ => Promise::AdviceHeals,
    };
    report.check(promise, outcome);
    for (_, excerpt) in &mut report.violations {
        excerpt.push(format!("after {strikes:?}"));
    }
    operator.done
}

async fn strike_and_obey(
    cluster: &Cluster,
    strikes: &[Strike],
    operator: &mut Obedient<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let mut random = Random::new(mix(cluster.world.seed ^ ADVICE ^ 1));
    let mut ledger = Ledger::fill(cluster, &mut random).await?;
    for strike in strikes {
        let struck = strike.apply(cluster, &mut ledger, &mut random).await;
        struck.map_err(|why| why.to_string())?;
    }
    // Nodes measure their free space only now and then.
    sleep(Duration::from_secs(2)).await;
    let survivors = surviving_disks(cluster);

    heal(cluster, operator).await?;
    let mut read = ledger.read_all().await;
    if read.iter().any(Result::is_err) {
        // These reads may be the first to meet a loss.
        sleep(Duration::from_secs(10)).await;
        heal(cluster, operator).await?;
        read = ledger.read_all().await;
    }

    let items = ledger.items.iter().zip(&read);
    let lost = Vec::from_iter(items.filter(|(item, read)| !is_kept(item, read)));
    let saved = match lost.is_empty() {
        true => Vec::new(),
        false => extract(cluster, &survivors).await?,
    };
    let is_saved = |item: &Item| item.live.as_ref().is_some_and(|it| saved.contains(it));
    let needless = lost.iter().filter(|(item, _)| is_saved(item));
    report.check_none(
        Promise::AdviceSaves,
        needless.map(|(item, read)| describe(item, read)).collect(),
    );
    let unannounced = lost
        .iter()
        .filter(|(item, read)| !is_previewed(item, read, operator));
    report.check_none(
        Promise::LossPreviewed,
        unannounced
            .map(|(item, read)| describe(item, read))
            .collect(),
    );
    report.count_asked("read after a loss", lost.len());

    let written = ledger.check_writable(cluster, &mut random).await;
    report.operations += ledger.operations;
    written
}

/// Obeys until `doctor` finds no problem, and is right.
async fn heal(cluster: &Cluster, operator: &mut Obedient<'_>) -> Result<(), String> {
    tokio::select! {
        biased;
        healed = obey(cluster, operator) => healed,
        never = probe_disconnected(cluster) => match never {},
    }
}

async fn obey(cluster: &Cluster, operator: &mut Obedient<'_>) -> Result<(), String> {
    let mut why = String::new();
    for _ in (2..=WHOLE_WITHIN_S).step_by(2) {
        operator.heal().await?;
        match check_whole(cluster) {
            Ok(()) => return Ok(()),
            Err(found) => why = found,
        }
        sleep(Duration::from_secs(2)).await;
    }
    Err(format!("`doctor` finds no problem, but {why}"))
}

/// Stands in for the small write by which a real node finds that an idle disk is gone. A simulated engine makes none, because it
/// could use up a fault that is meant for another write.
async fn probe_disconnected(cluster: &Cluster) -> Infallible {
    loop {
        sleep(Duration::from_secs(PROBE_EVERY_S)).await;
        for bay in cluster.bays() {
            if !cluster.disk_in(bay).is_connected()
                && let Some(engine) = cluster.engine_in(bay)
            {
                let write = engine.record_horizon(engine.horizon_recorded().plus_ms(1));
                drop(timeout(Duration::from_secs(1), write).await);
            }
        }
    }
}

/// Fails unless every partition has all its members, on disks that really work.
fn check_whole(cluster: &Cluster) -> Result<(), String> {
    let layout = cluster.layout().ok_or("no node runs")?;
    let bays = cluster
        .bays()
        .into_iter()
        .filter(|it| cluster.disk_in(*it).works());
    let working: Vec<DiskId> = bays
        .filter_map(|it| Some(cluster.engine_in(it)?.disk_id()))
        .collect();
    for partition in (0..layout.partition_count()).map(PartitionId) {
        // A dropped pool has no rows.
        let Some(row) = layout.row(partition) else {
            continue;
        };
        let Members::Stable(members) = &row.members else {
            return Err(format!("{partition:?} moves"));
        };
        let members = members.iter().filter(|it| {
            layout.takes_part(it) && working.contains(&layout.disks[usize::from(it.disk)].id)
        });
        if members.count() < usize::from(layout.replicas_wanted(partition)) {
            return Err(format!("{partition:?} lacks a member"));
        }
    }
    Ok(())
}

/// Copies every disk that is not dead for good, whether it is in, out or unplugged.
fn surviving_disks(cluster: &Cluster) -> Vec<SimulatedDisk> {
    let disks = cluster.bays().into_iter().map(|it| cluster.disk_in(it));
    disks
        .filter(|it| !it.is_dead())
        .map(|it| it.platter.copy_of_synced())
        .collect()
}

async fn extract(cluster: &Cluster, disks: &[SimulatedDisk]) -> Result<Vec<Bytes>, String> {
    let objects = extraction::run(cluster, disks, all_keys(cluster))
        .await?
        .objects;
    Ok(objects
        .into_iter()
        .filter_map(|(_, body)| body.map(Bytes::from))
        .collect())
}

fn is_kept(item: &Item, read: &Result<Value, String>) -> bool {
    read.as_ref()
        .is_ok_and(|it| *it == item.live || item.in_doubt.contains(it))
}

/// A recovery previews the partitions that may roll back, and `damage accept` names what cannot be read.
fn is_previewed(item: &Item, read: &Result<Value, String>, operator: &Obedient<'_>) -> bool {
    let is_accepted = operator.accepted.contains(&format!("s3:/{} ", item.path));
    let is_at_risk = operator
        .previews
        .iter()
        .any(|it| it.at_risk.contains(&item.partition));
    match read {
        Ok(None) => is_at_risk || is_accepted,
        Ok(value) => is_at_risk && item.earlier.contains(value),
        Err(_) => is_accepted,
    }
}

fn describe(item: &Item, read: &Result<Value, String>) -> String {
    let id = |value: &Value| value.as_deref().map(body::id_of);
    format!(
        "{} in partition {} was {:?}, and reads as {:?}",
        item.path,
        item.partition,
        id(&item.live),
        read.as_ref().map(id)
    )
}
