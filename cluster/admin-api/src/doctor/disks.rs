//! Findings about a disk: closed, slow, full or nearly full, damaged, scrub overdue.

use super::{note, problem};
use crate::figures::{bytes, moment};
use crate::health::Finding;
use crate::message::{ClusterStatus, DiskState, NodeState};

/// A scrub that was to begin so long ago is overdue, in milliseconds.
const OVERDUE_MS: u64 = 24 * 3_600_000;
/// A disk with less than so many hundredths of its file system free is nearly full.
const NEARLY_PERCENT: u64 = 10;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for node in &status.nodes {
        for disk in &node.disks {
            writes(node, disk, findings);
            room(node, disk, findings);
            speed(node, disk, findings);
            rot(node, disk, findings);
        }
        overdue(status.at_ms, node, findings);
    }
}

/// As people call it: by the first digits of its id.
fn name(node: &NodeState, disk: &DiskState) -> String {
    let id = disk.id.get(..8).unwrap_or(&disk.id);
    format!("Disk {id} of node {}", node.name)
}

fn writes(node: &NodeState, disk: &DiskState, findings: &mut Vec<Finding>) {
    let short = disk.id.get(..8).unwrap_or(&disk.id);
    if let Some(class) = &disk.lost_class {
        findings.push(problem(
            "class-lost",
            &disk.id,
            format!(
                "{} is out. It held the only replicas of objects of the class {class}, which cannot be rebuilt.",
                name(node, disk)
            ),
            "Run `ringfort unsafe-recover` to accept the loss of these objects. Everything else is rebuilt without that.",
        ));
        return;
    }
    if disk.is_forgotten() {
        findings.push(note(
            "disk-gone",
            &disk.id,
            format!(
                "{} is gone, and no partition needs it any more.",
                name(node, disk)
            ),
            format!("`ringfort layout apply --remove {short}` removes it from the list."),
        ));
        return;
    }
    if disk.is_replaced() {
        findings.push(note(
            "disk-gone",
            &disk.id,
            format!(
                "{} is gone; its data is being rebuilt, also on the disk that replaces it.",
                name(node, disk)
            ),
            "Nothing, but do not replace another disk before that is finished.",
        ));
        return;
    }
    let Some(why) = &disk.writes_closed else {
        if disk.standing == "out" {
            findings.push(problem(
                "disk-out",
                &disk.id,
                format!("{} is out: its data is rebuilt elsewhere.", name(node, disk)),
                format!(
                    "Replace it: stop the node, put an empty disk in its place, create a file named `new-disk` in its \
                     folder, and start the node. Or remove it from the layout once it holds nothing: `ringfort layout apply \
                     --remove {short}`."
                ),
            ));
        }
        return;
    };
    findings.push(problem(
        "disk-closed",
        &disk.id,
        format!("{} takes no writes: {why}.", name(node, disk)),
        remedy_for_closed(node, disk, short),
    ));
}

fn remedy_for_closed(node: &NodeState, disk: &DiskState, short: &str) -> String {
    let node = &node.name;
    match (disk.is_absent, disk.partitions) {
        (false, _) if disk.standing == "out" => format!(
            "It is out, and its data is rebuilt on other disks. To replace it, stop {node}, put an empty disk in its place, \
             create a file named `new-disk` in its folder, and start the node. Or start {node} without its folder."
        ),
        (false, _) => format!(
            "If the reason mentions a restart, restart {node}. Otherwise check the device, its mount and the log of {node}. A \
             disk that hangs or is missing serves again when it returns; after --out-after, its data is rebuilt if other disks \
             can take its place. If the disk is \
             broken, stop the node, put an empty disk in its place, create a file named `new-disk` in its folder, and start \
             the node: the data is copied from the other replicas."
        ),
        (true, 0) => format!(
            "It holds nothing. Put it back, or remove it from the layout: `ringfort layout apply --remove {short}`."
        ),
        // It was swapped while the cluster could not do without it.
        (true, _) => format!(
            "The cluster still counts on its data. If the disk works, stop {node}, put the disk back, and start {node}. If it \
             is lost, give it up with `ringfort layout apply --out {short}`, or with `ringfort unsafe-recover` if too few \
             other replicas are left."
        ),
    }
}

fn room(node: &NodeState, disk: &DiskState, findings: &mut Vec<Finding>) {
    let Some(health) = &disk.health else {
        return;
    };
    let free = disk.free_bytes;
    let remedy = format!(
        "Delete objects, add a disk or a node (`ringfort layout apply --use`), or lower the weight of this disk: `ringfort \
         layout apply --weight {}=SIZE`.",
        disk.id.get(..8).unwrap_or(&disk.id)
    );
    if health.is_full {
        findings.push(problem(
            "disk-full",
            &disk.id,
            format!(
                "{} is full: {} are free, but {} are reserved for repairs and deletes. It takes no new bodies; writes \
                 continue while a majority of the replicas has space.",
                name(node, disk),
                bytes(free),
                bytes(health.reserve_bytes)
            ),
            remedy,
        ));
        return;
    }
    let is_near_reserve = free < health.reserve_bytes.saturating_mul(2);
    let is_small_part = disk.total_bytes > 0
        && free.saturating_mul(100) < disk.total_bytes.saturating_mul(NEARLY_PERCENT);
    if is_near_reserve || is_small_part {
        findings.push(problem(
            "disk-nearly-full",
            &disk.id,
            format!(
                "{} is nearly full: {} are free. Below {}, it takes no new bodies.",
                name(node, disk),
                bytes(free),
                bytes(health.reserve_bytes)
            ),
            remedy,
        ));
    }
}

fn speed(node: &NodeState, disk: &DiskState, findings: &mut Vec<Finding>) {
    let slow = disk
        .health
        .as_ref()
        .and_then(|health| Some((health, health.slow_since_ms?)));
    let Some((health, since_ms)) = slow else {
        return;
    };
    findings.push(problem(
        "disk-slow",
        &disk.id,
        format!(
            "{} has been slow since {}: half of its last {} fsyncs took more than {} ms. Reads use other disks first, and \
             writes do not wait for it. It is never taken out for that.",
            name(node, disk),
            moment(since_ms),
            health.syncs,
            health.sync_median_us / 1_000
        ),
        format!(
            "Check the device (SMART, a RAID that is rebuilding) and what else uses it. To empty it: `ringfort layout apply \
             --drain {}`.",
            disk.id.get(..8).unwrap_or(&disk.id)
        ),
    ));
}

fn rot(node: &NodeState, disk: &DiskState, findings: &mut Vec<Finding>) {
    if disk.missing_chunks > 0 {
        findings.push(note(
            "chunks-missing",
            &disk.id,
            format!(
                "{} lacks {} chunks and is fetching them.",
                name(node, disk),
                disk.missing_chunks
            ),
            "Nothing, unless the number does not fall: then no other replica has them, or none answers.",
        ));
    }
    let Some(last) = disk.scrub.as_ref().and_then(|scrub| scrub.last.as_ref()) else {
        return;
    };
    let left = last.found.saturating_sub(last.mended);
    if left == 0 {
        return;
    }
    let why = last
        .trouble
        .as_ref()
        .map_or(String::new(), |why| format!(" ({why})"));
    let remedy = if last.is_mending {
        "Bring back the other replicas, then run `ringfort scrub --wait`. If the index is damaged, restart the node: it \
         rebuilds the index."
    } else {
        "Run `ringfort scrub --wait`: `ringfort verify` only checks and repairs nothing."
    };
    findings.push(problem(
        "rot-unmended",
        &disk.id,
        format!(
            "{} has {left} damaged places that are not repaired. The scrub of {} found them{why}.",
            name(node, disk),
            moment(last.started_ms)
        ),
        remedy,
    ));
}

/// The disks of a node are read one after the other: while one is, the others wait rightly.
fn overdue(at_ms: u64, node: &NodeState, findings: &mut Vec<Finding>) {
    let scrubs = node
        .disks
        .iter()
        .filter_map(|disk| Some((disk, disk.scrub.as_ref()?)));
    if scrubs.clone().any(|(_, scrub)| scrub.current.is_some()) {
        return;
    }
    for (disk, scrub) in scrubs {
        if scrub.next_ms > 0 && at_ms > scrub.next_ms.saturating_add(OVERDUE_MS) {
            findings.push(problem(
                "scrub-overdue",
                &disk.id,
                format!(
                    "{} was due for a scrub at {}, but has not been scrubbed.",
                    name(node, disk),
                    moment(scrub.next_ms)
                ),
                format!(
                    "Run `ringfort scrub --node {} --wait`, and check the log of this node.",
                    node.name
                ),
            ));
        }
    }
}
