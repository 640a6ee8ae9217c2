//! What must hold some time after the last fault: every partition is on all its replicas, they are equal, and what rots is
//! found and mended.

use super::closing;
use super::cluster::Cluster;
use super::exemption::Exemption;
use super::faults::NOT_STARTED;
use super::network::short;
use super::obedient::Obedient;
use super::operator::undo_changes;
use super::pieces;
use super::promise::Promise;
use super::settings;
use crate::clients::inventory::Inventory;
use ringfort_admin_api::finding::FindingCode::{DiskClosed, DiskGone, DiskOut};
use ringfort_ring::id::{DiskId, NodeId, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout, Members};
use ringfort_types::id::Payload;
use ringfort_wire::message::{
    DigestsRequest, PartitionDigest, Request, Response, StartScrubRequest,
};
use ringfort_wire::transport::{Peer, Service};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

/// How long a cluster without faults may take: some sweeps, some collections of garbage, and what waits for them.
const WITHIN_S: u64 = 400;

/// Waits until the cluster is at rest. `has_operator`: whether somebody follows the advice about its disks meanwhile.
///
/// # Errors
/// What keeps it from that, in a sentence.
pub async fn await_rest(cluster: &Cluster, has_operator: bool) -> Result<(), String> {
    Promise::Heals.checked();
    // Replicas may differ in an orphan until it is old enough to be collected. Seeds with slow uploads set a far higher age.
    let orphan_age = cluster.world.limits.garbage.orphan_age;
    let extra = orphan_age.saturating_sub(settings::garbage().orphan_age);
    // Lies may keep replicas repairing each other for ever, and what they break shows without rest.
    let within_s = match cluster.lie {
        None => WITHIN_S + extra.as_secs(),
        Some(_) => 5,
    };
    let mut why = String::new();
    let mut operator = Obedient::new(cluster);
    for second in 0..within_s {
        if second == within_s / 2 && cluster.lie.is_none() {
            end_rotten_uploads(cluster).await?;
        }
        // Replicas differ in their orphans, which stay for as long as deletions are held.
        let mut returned = super::hold::end(cluster).await;
        if has_operator {
            undo_changes(cluster).await;
            look_after_disks(cluster, &mut operator).await?;
            returned = returned.and(check_disks(cluster));
        }
        match returned.and(look(cluster, true).await) {
            Ok(()) => return Ok(()),
            Err(found) => why = found,
        }
        sleep(Duration::from_secs(1)).await;
    }
    Err(format!("not at rest after {within_s} s: {why}"))
}

/// Aborts the open uploads if a scrub cannot mend something. They keep the chunks of failed parts, which may be on one disk alone.
async fn end_rotten_uploads(cluster: &Cluster) -> Result<(), String> {
    let names = Vec::from_iter(cluster.machines.iter().map(|it| short(it.lock().id)));
    let is_rotten = names.iter().any(|it| is_clean(cluster, it, &[]).is_err());
    if !(is_rotten && Exemption::FailedPartRots.excuses()) {
        return Ok(());
    }
    let buckets = closing::buckets(cluster).await?.into_keys().collect();
    let mut inventory = Inventory::new(&cluster.clients(cluster.world.seed), buckets);
    Box::pin(inventory.abort_uploads()).await
}

/// These faults stay within the margin, so no step may give up data.
async fn look_after_disks(cluster: &Cluster, operator: &mut Obedient<'_>) -> Result<(), String> {
    let are_open = cluster
        .machines
        .iter()
        .all(|it| it.lock().check_disks_open().is_ok());
    // A disk that does not open breaks a promise, which its replacement would hide.
    if are_open && check_disks(cluster).is_err() {
        operator.obey(&[DiskClosed, DiskOut, DiskGone]).await?;
    }
    match operator.done.iter().find(|it| it.gives_up_data) {
        Some(step) => Err(format!("the advice gives up data: {}", step.text)),
        None => Ok(()),
    }
}

/// Fails unless the disks in the machines are those in service, and take writes.
fn check_disks(cluster: &Cluster) -> Result<(), String> {
    let layout = cluster.layout().ok_or("there is no layout")?;
    let engines = Vec::from_iter(cluster.engines());
    for disk in &layout.disks {
        let engine = engines.iter().find(|it| it.disk_id() == disk.id);
        if engine.is_some() != (disk.standing == DiskStanding::In) {
            return Err(format!("disk {} is still {:?}", disk.id, disk.standing));
        }
        if let Some(why) = engine.and_then(|it| it.stats().writes_closed) {
            return Err(format!("disk {} is closed: {why:?}", disk.id));
        }
    }
    Ok(())
}

/// Reads everything on all disks back until nothing rotten is left. What nothing names any more may be on one disk alone:
/// it cannot be mended, and goes with the garbage.
///
/// # Errors
/// What stays rotten, in a sentence.
pub async fn await_scrubbed(cluster: &Cluster) -> Result<(), String> {
    const TRIES: usize = 12;
    let mut why = String::new();
    for tried in 0..TRIES {
        if tried == TRIES / 2 {
            end_rotten_uploads(cluster).await?;
        }
        match scrub(cluster).await {
            Ok(()) => return Ok(()),
            Err(found) => why = found,
        }
        sleep(Duration::from_secs(20)).await;
        await_rest(cluster, true).await?;
    }
    Err(format!("after {TRIES} scrubs: {why}"))
}

async fn scrub(cluster: &Cluster) -> Result<(), String> {
    const WITHIN_S: u64 = 120;
    let layout = cluster.layout().ok_or("there is no layout")?;
    for (name, service) in services(cluster, &layout)? {
        let order = StartScrubRequest {
            bytes_per_s: 1 << 30,
            is_mending: true,
        };
        let peer = Peer::Node(NodeId::from_u128(0));
        let ordered = service.handle(peer, Request::StartScrub(order), Payload::new());
        let ordered = match ordered.await {
            Ok((Response::StartScrub(reply), _)) => reply.passes,
            _ => return Err(format!("{name} does not scrub")),
        };
        let mut seconds = 0;
        while !is_clean(cluster, &name, &ordered)? {
            if seconds == WITHIN_S {
                return Err(format!("a scrub of {name} does not end"));
            }
            seconds += 1;
            sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

/// Whether these passes of a node have ended.
///
/// # Errors
/// They have, and left something rotten.
fn is_clean(cluster: &Cluster, name: &str, ordered: &[(DiskId, u64)]) -> Result<bool, String> {
    let mut machines = cluster.machines.iter();
    let machine = machines.find(|machine| short(machine.lock().id) == name);
    let status = machine.and_then(|machine| {
        let machine = machine.lock();
        let running = machine.running.as_ref()?;
        Some(running.node.scrub_status())
    });
    for disk in status.into_iter().flatten() {
        let wanted = ordered.iter().find(|(id, _)| *id == disk.disk);
        let wanted = wanted.map(|(_, number)| *number);
        let last = disk.last.filter(|last| Some(last.number) >= wanted);
        let Some(last) = last else { return Ok(false) };
        if last.counts.unmended() > 0 || last.trouble.is_some() {
            return Err(format!("{name}: {:?}, {:?}", last.counts, last.trouble));
        }
    }
    Ok(true)
}

/// Whether every partition is on all its replicas, and, where that is asked, whether they are equal.
pub(super) async fn look(cluster: &Cluster, is_compared: bool) -> Result<(), String> {
    let layout = cluster.layout().ok_or("there is no layout")?;
    let services = services(cluster, &layout)?;
    cluster.check_listed(&layout)?;
    look_at_control(cluster, &layout)?;
    let has_late_garbage = is_compared
        && cluster.has_late_garbage.load(Ordering::Relaxed)
        && Exemption::FutureGarbage.excuses();
    for number in 0..layout.partition_count() {
        // A dropped pool has no rows.
        let Some(row) = layout.row(PartitionId(number)) else {
            continue;
        };
        let Members::Stable(members) = &row.members else {
            return Err(format!("partition {number} moves"));
        };
        // A disk that was given up still votes, and has to be replaced.
        if !members.iter().all(|member| layout.takes_part(member)) {
            return Err(format!("partition {number} is on a disk that is out"));
        }
        let partition = PartitionId(number);
        let rule = layout.rule(partition).ok_or("a partition has no rule")?;
        let mut first: Option<(String, PartitionDigest)> = None;
        if members.len() != usize::from(layout.replicas_wanted(partition)) {
            return Err(format!("partition {number} has {} replicas", members.len()));
        }
        for replica in rule.members() {
            let node = layout.node_of(replica.disk).ok_or("a disk has no node")?;
            let request = DigestsRequest {
                replicas: vec![(replica, partition, row.epoch)],
            };
            let service = &services[&node.name];
            let peer = Peer::Node(node.id);
            let asked = service.handle(peer, Request::Digests(request), Payload::new());
            let digest = match asked.await {
                Ok((Response::Digests(reply), _)) => reply.digests.into_iter().next().flatten(),
                _ => None,
            };
            let Some(mut digest) = digest else {
                return Err(format!("{} does not vote in partition {number}", node.name));
            };
            if has_late_garbage || layout.code_of(partition).is_some() {
                digest.chunks.clear();
            }
            match &first {
                None => first = Some((node.name.clone(), digest)),
                Some((_, other)) if !is_compared || *other == digest => {}
                Some((name, other)) => {
                    let what = if other.rows == digest.rows {
                        "chunks"
                    } else {
                        "rows"
                    };
                    return Err(format!(
                        "{name} and {} hold other {what} of partition {number}",
                        node.name
                    ));
                }
            }
        }
    }
    if is_compared && !has_late_garbage && !layout.pools.is_empty() {
        pieces::check(cluster, &layout)?;
    }
    Ok(())
}

/// Whether all who decide the layout can admit members.
pub(super) fn look_at_control(cluster: &Cluster, layout: &Layout) -> Result<(), String> {
    let (control, _) = layout.control_ids();
    for machine in &cluster.machines {
        let machine = machine.lock();
        let running = machine.running.as_ref();
        let admission = running.and_then(|running| running.admission.as_ref());
        let is_holder = admission.is_some_and(|admission| admission.held.get().is_some());
        if control.contains(&machine.id) && !is_holder {
            let name = short(machine.id);
            return Err(format!("{name} does not hold the cluster's authority"));
        }
    }
    Ok(())
}

/// All nodes' services by name, where all of them act by the layout.
fn services(
    cluster: &Cluster,
    layout: &Layout,
) -> Result<BTreeMap<String, Arc<dyn Service>>, String> {
    let mut services = BTreeMap::new();
    for machine in &cluster.machines {
        let machine = machine.lock();
        let name = short(machine.id);
        if let Some(why) = machine.refusal.get() {
            return Err(format!("{name} has exited: {why}"));
        }
        let running = machine.running.as_ref().filter(|_| machine.is_up());
        let running = running.ok_or_else(|| format!("{name} does not run"))?;
        machine
            .check_disks_open()
            .map_err(|why| format!("a disk of {name} {NOT_STARTED}: {why}"))?;
        let known = running.process.layouts.current();
        if known.is_none_or(|known| known.version != layout.version) {
            return Err(format!("{name} has an older layout"));
        }
        services.insert(name, Arc::clone(&running.service));
    }
    Ok(services)
}
