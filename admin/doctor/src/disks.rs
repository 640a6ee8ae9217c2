//! Findings about a disk: gone, closed, slow, full or nearly full, damaged.

use super::{note, problem};
use crate::moves::{return_command, serving_out_disk, unused_disk};
use ringfort_admin_api::damage::DamageState;
use ringfort_admin_api::figures::{bytes, moment, quoted};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_wire::message::{DiskFault, ProcessState};

/// A disk with less than so many hundredths of its file system free is nearly full.
const NEARLY_PERCENT: u64 = 10;
const FEWER_COPIES: &str = "Its data has one replica or fragment less until it is back or rebuilt.";
/// How a disk's reason begins if damage to its index has closed it. No [`DiskFault`] tells that case apart.
const INDEX_DAMAGED: &str = "the index may be damaged";

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for (node, disk) in status.disks() {
        findings.extend(writes(status, node, disk));
        findings.extend(room(status, node, disk));
        findings.extend(speed(status, node, disk));
        findings.extend(rot(status, node, disk));
    }
}

/// As people call it: by the first digits of its id.
pub(super) fn name(node: &NodeState, disk: &DiskState) -> String {
    format!("Disk {} of node {}", disk.short_id(), node.name)
}

fn writes(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Option<Finding> {
    let name = name(node, disk);
    if let Some(class) = &disk.lost_class {
        let what = format!(
            "{name} is out. It held the only replicas of objects of the class {class}, which cannot be rebuilt."
        );
        let remedy = format!(
            "{}If the disk is lost, run `ringfort unsafe-recover` to accept the loss of these objects. \
             Everything else is rebuilt without that.",
            way_back(status, node, disk)
        );
        let finding = problem(FindingCode::ClassLost, &disk.id, what, remedy);
        return Some(finding.risking("These objects cannot be read."));
    }
    // The node that has it by mistake reports it.
    let is_elsewhere = |it: &DiskState| it.id == disk.id && it.fault == Some(DiskFault::Misplaced);
    if disk.is_absent && status.disks().any(|(_, it)| is_elsewhere(it)) {
        return None;
    }
    if disk.is_replaced() {
        return Some(gone(status, node, disk));
    }
    if disk.can_return(node) {
        return Some(out_but_working(status, node, disk));
    }
    let (code, what) = match &disk.writes_closed {
        Some(why) => (
            FindingCode::DiskClosed,
            format!("{name} takes no writes: {why}."),
        ),
        // A node that does not answer cannot say that it has replaced this disk.
        None if !node.is_reachable && disk.partitions == 0 => return None,
        None if disk.standing == "out" => (
            FindingCode::DiskOut,
            format!("{name} is out: it gets no new partitions."),
        ),
        None => return None,
    };
    let remedy = remedy_for_intact(status, node, disk);
    let remedy = remedy
        .unwrap_or_else(|| way_back(status, node, disk) + &remedy_for_dead(status, node, disk));
    let mut finding = problem(code, &disk.id, what, remedy);
    if disk.fault == Some(DiskFault::Unconfirmed) {
        let is_stuck =
            |it: &ProcessState| it.report.folder_error.is_some() && !it.report.nodes.is_empty();
        let cause = match status.processes.iter().any(is_stuck) {
            true => FindingCode::FolderUnwritable,
            false => FindingCode::ControlWithoutMajority,
        };
        finding = finding.passing().caused_by(cause, "");
    }
    Some(finding.risking(if disk.partitions > 0 {
        FEWER_COPIES
    } else {
        ""
    }))
}

fn out_but_working(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Finding {
    let name = name(node, disk);
    let (what, risk) = match disk.partitions {
        0 => (
            format!("{name} works, but is out, and has no partitions left."),
            "",
        ),
        count => (
            format!("{name} is out, but still serves reads and writes for {count} partitions."),
            "The cluster does not rely on it, so it may be unable to rebuild another disk that fails.",
        ),
    };
    let is_needed = disk.partitions > 0
        && (status.partitions.whole < status.partitions.total
            || status.capacity.bodies.iter().any(|it| it.members == 1));
    let otherwise = match is_needed {
        true => "Do not empty or replace it: it may hold the last copy of some data.".to_owned(),
        false => remedy_for_dead(status, node, disk),
    };
    let remedy = format!(
        "To check it and bring it back in, run {}. {otherwise}",
        return_command(status, disk)
    );
    problem(FindingCode::DiskOut, &disk.id, what, remedy).risking(risk)
}

/// Returns the sentence to put before the remedy for a disk that does not work, if bringing a disk back in would help.
fn way_back(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> String {
    match serving_out_disk(status) {
        _ if disk.is_given_up => String::new(),
        _ if disk.standing == "out" => format!(
            "If only its cable or its mount has failed, fix that, restart {}, and run {}. ",
            node.name,
            return_command(status, disk)
        ),
        Some(other) if disk.partitions > 0 => format!(
            "First bring disk {} back in, which is out but works: run {}. Then see to this one. ",
            other.short_id(),
            return_command(status, other)
        ),
        _ => String::new(),
    }
}

/// A disk that was replaced or lost. It is needless only once everything is confirmed to be elsewhere.
fn gone(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Finding {
    let name = name(node, disk);
    if status.may_need_old_disks() {
        let what = format!("{name} is gone, but may hold the only good copy of lost data.");
        let remedy = format!(
            "Do not empty or remove it. Mount it in a further folder, and restart {} with that folder added to its --disk list \
             (--data for a server): it hands over what is missing.",
            node.name
        );
        return problem(FindingCode::DiskGone, &disk.id, what, remedy)
            .caused_by(FindingCode::VersionsLost, "");
    }
    if disk.partitions > 0 {
        let successor = node.disks.iter().find(|it| {
            it.standing == "in"
                && it.writes_closed.is_none()
                && it.weight_bytes + it.partitions == 0
        });
        if let Some(new) = successor.map(DiskState::short_id) {
            let what = format!(
                "{name} is gone, and the new disk {new} gets none of its data: it has no weight."
            );
            let remedy = format!("Run `ringfort layout apply --use {new} --wait`.");
            return problem(FindingCode::DiskGone, &disk.id, what, remedy).risking(FEWER_COPIES);
        }
        let what = match status.partitions.moving {
            0 => format!(
                "{name} is gone, and {} of its partitions wait for their rebuild.",
                disk.partitions
            ),
            _ => format!("{name} is gone; its data is being rebuilt."),
        };
        let remedy =
            "Keep it, and replace no other disk, until `ringfort layout apply --wait` succeeds.";
        return note(FindingCode::DiskGone, &disk.id, what, remedy);
    }
    if !is_rebuild_confirmed(status) {
        let what = format!(
            "{name} is gone. Its partitions have moved, but are not confirmed to be complete yet."
        );
        let remedy = "Keep it until `ringfort status` says `replicated YES`. `ringfort repair` compares the replicas now.";
        return note(FindingCode::DiskGone, &disk.id, what, remedy);
    }
    let what = format!("{name} is gone, and no partition needs it any more.");
    let remedy = format!(
        "`ringfort layout apply --remove {}` removes it from the list.",
        disk.short_id()
    );
    note(FindingCode::DiskGone, &disk.id, what, remedy)
}

fn is_rebuild_confirmed(status: &ClusterStatus) -> bool {
    let is_in_doubt = |damage: &DamageState| damage.has_suspicions() || damage.error.is_some();
    status.replication.is_whole && !status.damage.as_ref().is_some_and(is_in_doubt)
}

/// What to do about a disk whose device is not at fault.
fn remedy_for_intact(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Option<String> {
    let node = &node.name;
    let mut own = status.processes.iter().filter(|it| it.name == *node);
    if own.any(|it| it.report.arrival.is_some()) {
        return Some(format!(
            "Keep the disk, and see why {node} has not finished moving."
        ));
    }
    let why = disk.writes_closed.as_deref().unwrap_or_default();
    Some(match disk.fault.filter(|_| disk.standing != "out")? {
        DiskFault::Failed if why.starts_with(INDEX_DAMAGED) => format!(
            "Keep the disk, and restart {node}. It then rebuilds the index, which can take hours on a large disk."
        ),
        DiskFault::Failed | DiskFault::Unresponsive | DiskFault::NotMounted => return None,
        DiskFault::IndexAway => format!(
            "Keep the disk: its objects are intact. Make the --index-dir of {node} usable again, then restart {node}."
        ),
        DiskFault::Opening => {
            format!("Wait, and do not restart {node}: its log shows the progress.")
        }
        DiskFault::Unconfirmed => format!(
            "Leave the disk as it is. It serves once most of the control set ({}) run, reach each other and can write to their \
             --data folders.",
            status.control.members.join(", ")
        ),
        DiskFault::Restored | DiskFault::Merging => return None,
        DiskFault::OldCopy => {
            "Keep the disk. If you restored a backup, stop every node, run `ringfort cluster restore` on each, and start them. A \
             cluster then needs `ringfort unsafe-recover --restored`. Otherwise bring back its newer copy, or the other disks.".to_owned()
        }
        DiskFault::Superseded => format!(
            "Stop the other machine that runs as {node}, then restart this one. Keep both disks until then."
        ),
        DiskFault::Misplaced => {
            let (owner, _) = status
                .disks()
                .find(|(_, it)| it.id == disk.id && it.is_in_layout)?;
            format!(
                "It belongs to node {}. Stop {node}, and move the disk back.",
                owner.name
            )
        }
    })
}

fn remedy_for_dead(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> String {
    let (node, short) = (&node.name, disk.short_id());
    let replace = format!(
        "stop {node}, put an empty disk in its place, create a file named `new-disk` in its folder, and start {node}"
    );
    let is_out = disk.standing == "out";
    match (disk.is_absent, disk.partitions) {
        _ if disk.is_given_up => format!(
            "A recovery gave it up, so it is never used again. Keep it until you have checked your data, then run `ringfort layout \
             apply --remove {short}`."
        ),
        (false, 1..)
            if status.partitions.without_quorum > 0 || (!is_out && status.may_need_old_disks()) =>
        {
            format!(
                "Check the device and its mount, then restart {node}. Do not empty or replace it: it may hold the last copy of some \
             data. If it stays broken, `ringfort unsafe-recover --dry-run` shows what would be lost."
            )
        }
        (false, _) if is_out && status.may_need_old_disks() => format!(
            "Do not empty or remove it while data is lost. If {node} can read it, it hands over what is missing within two minutes."
        ),
        (false, 0) if is_out && is_rebuild_confirmed(status) => format!(
            "To replace it, {replace}. To do without it, restart {node} with only its other folders, and run `ringfort layout \
             apply --remove {short}`."
        ),
        (false, _) if is_out => format!(
            "To replace it, {replace}. Keep the old disk until `ringfort status` says `replicated YES`."
        ),
        (false, _) => format!(
            "Check the device and its mount, then restart {node}. If the disk is broken, {replace}."
        ),
        (true, 0) => format!(
            "It holds nothing. Put it back, or remove it from the layout: `ringfort layout apply --remove {short}`."
        ),
        // It was swapped while the cluster could not do without it.
        (true, _) => format!(
            "If the disk works, stop {node}, put the disk back, and start {node}. If it is lost, give it up with `ringfort \
             layout apply --out {short}`, or with `ringfort unsafe-recover` if that is refused."
        ),
    }
}

/// Whether the other disks can take a disk's partitions: they are enough for the widest one, and one of them has room.
fn can_be_relieved(status: &ClusterStatus, disk: &DiskState) -> bool {
    let others: Vec<_> = status
        .disks()
        .filter(|(node, it)| {
            node.is_reachable && it.id != disk.id && it.standing == "in" && it.weight_bytes > 0
        })
        .collect();
    let widest = status.capacity.bodies.iter().map(|it| it.members).max();
    others.len() >= usize::from(widest.unwrap_or(0).max(status.replicas))
        && others.iter().any(|(_, it)| !is_nearly_full(it))
}

fn is_nearly_full(disk: &DiskState) -> bool {
    let free = disk.free_bytes;
    // Compaction leaves garbage until its space is needed.
    let unused = free.saturating_add(disk.garbage_bytes);
    let is_small_part =
        unused.saturating_mul(100) < disk.total_bytes.saturating_mul(NEARLY_PERCENT);
    let health = disk.health.as_ref();
    health
        .is_some_and(|it| it.is_full || is_small_part || free < it.reserve_bytes.saturating_mul(2))
}

fn room(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Option<Finding> {
    let health = disk.health.as_ref().filter(|_| is_nearly_full(disk))?;
    let other_way = match unused_disk(status).filter(|it| !is_nearly_full(it)) {
        Some(unused) => format!(
            "Or use the empty disk: `ringfort layout apply --use {}`.",
            unused.short_id()
        ),
        None if disk.weight_bytes >= 2 << 20 && can_be_relieved(status, disk) => format!(
            "Or halve its share: `ringfort layout apply --weight {}={}MiB`.",
            disk.short_id(),
            (disk.weight_bytes / 2) >> 20
        ),
        None => "Or add a disk or a node, and run `ringfort doctor` again.".to_owned(),
    };
    let remedy = format!("Free space on its file system, or delete objects. {other_way}");
    let (name, free, reserve) = (
        name(node, disk),
        bytes(disk.free_bytes),
        bytes(health.reserve_bytes),
    );
    Some(if health.is_full {
        let what = format!(
            "{name} is full: {free} are free, but {reserve} are reserved for repairs and deletes."
        );
        problem(FindingCode::DiskFull, &disk.id, what, remedy)
            .risking("New objects lack its replica or fragment. Writes continue while enough other disks have space.")
    } else {
        let what = format!(
            "{name} is nearly full: {free} are free. Below {reserve}, it takes no new bodies."
        );
        problem(FindingCode::DiskNearlyFull, &disk.id, what, remedy)
    })
}

fn speed(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Option<Finding> {
    let health = disk.health.as_ref()?;
    let what = format!(
        "{} has been slow since {}: half of its last {} fsyncs took more than {} ms.",
        name(node, disk),
        moment(health.slow_since_ms?),
        health.syncs,
        health.sync_median_us / 1_000
    );
    let mut remedy =
        "Check the device (SMART, a RAID that is rebuilding) and what else uses it.".to_owned();
    if can_be_relieved(status, disk) {
        remedy += &format!(
            " To empty it: `ringfort layout apply --drain {}`.",
            disk.short_id()
        );
    }
    let finding = problem(FindingCode::DiskSlow, &disk.id, what, remedy);
    Some(finding.risking(
        "Requests wait for it if another disk fails. It is never taken out for being slow.",
    ))
}

fn rot(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Option<Finding> {
    let last = disk.scrub.as_ref()?.last.as_ref()?;
    let left = last.found.saturating_sub(last.mended);
    if left == 0 {
        return None;
    }
    let why = last
        .trouble
        .as_ref()
        .map_or(String::new(), |why| format!(" ({why})"));
    let what = format!(
        "{} has {left} damaged places that are not repaired. The scrub of {} found them{why}.",
        name(node, disk),
        moment(last.started_ms)
    );
    if status.is_rot_accepted(disk) {
        let remedy = "Nothing: the damage of accepted losses goes when their versions are deleted.";
        return Some(note(FindingCode::RotUnmended, &disk.id, what, remedy));
    }
    let scrub = format!("`ringfort scrub --node {} --wait`", quoted(&node.name));
    let remedy = match last.is_mending {
        true => format!(
            "Run {scrub} while all nodes are up. If the index is damaged, restart {} first.",
            node.name
        ),
        false => format!("Run {scrub}: `ringfort verify` only checks and repairs nothing."),
    };
    let finding = problem(FindingCode::RotUnmended, &disk.id, what, remedy)
        .risking("The damaged data has fewer good copies.");
    // While the loss lasts, another scrub would only find it again.
    Some(match last.is_mending && disk.has_rot() {
        true => finding.caused_by(FindingCode::VersionsLost, ""),
        false => finding,
    })
}
