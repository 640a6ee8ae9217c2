//! Findings about a disk: gone, closed, slow, full or nearly full, damaged.

use super::{note, problem};
use crate::advice::{
    OR_ENLARGE, before_plan, change, manual, planned, planned_or, reconnect, run, wait,
};
use crate::planner::{
    applied, disk_name, folder_of, is_nearly_full, is_rebuild_confirmed, is_slow, needs_operator,
};
use ringfort_admin_api::capacity::counted;
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::figures::{bytes, moment, quoted};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_admin_api::step::Step;
use ringfort_ring::id::DiskId;
use ringfort_wire::message::{DiskFault, DiskNote, PinState, ProcessState};
use ringfort_wire::scrub_trouble::is_beyond_repair;

const FEWER_COPIES: &str = "Its data has one replica or fragment less until it is back or rebuilt.";
/// How many disks get advice whose cost grows with the layout. All disks of a large cluster can be full, or have a small weight.
const ADVISED_MAX: usize = 8;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let mut full = Vec::new();
    for (node, disk) in status.disks() {
        findings.extend(writes(status, node, disk));
        // Nothing depends on a disk that has been drained.
        if disk.is_in_layout && disk.weight_bytes == 0 && disk.partitions == 0 {
            findings.extend(too_full_to_empty(status, node, disk));
            continue;
        }
        if is_nearly_full(disk) {
            full.push(disk.short_id());
            let remedy = match full.len() <= ADVISED_MAX {
                true => make_room(status),
                false => vec![manual(format!("Follow the steps for disk {}.", full[0]))],
            };
            findings.extend(room(node, disk, remedy));
        }
        findings.extend(speed(status, node, disk));
        findings.extend(rot(status, node, disk));
    }

    let light = status
        .disks()
        .filter_map(|(node, disk)| underweight(status, node, disk));
    findings.extend(light.take(ADVISED_MAX));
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
        let finding = problem(FindingCode::ClassLost, &disk.id, what, planned(status));
        return Some(finding.risking("These objects cannot be read."));
    }
    // If the disk was put into another node, that node's finding covers it.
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
        None if !node.is_reachable && (disk.partitions == 0 || disk.is_given_up) => return None,
        None if disk.is_given_up => (
            FindingCode::DiskOut,
            format!("{name} is out: a recovery gave it up, so it is never used again."),
        ),
        None if disk.standing == "out" => (
            FindingCode::DiskOut,
            format!("{name} is out: it gets no new partitions."),
        ),
        None => return None,
    };
    let remedy = match disk.is_in_layout {
        true => planned(status),
        false => planned_or(
            status,
            format!(
                "Make that folder usable, or restart {} with only its other folders.",
                node.name
            ),
        ),
    };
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
    let failure = disk.scrub_failure();
    let (mut what, risk) = match disk.partitions {
        0 if failure.is_some() => (format!("{name} is out, and has no partitions left."), ""),
        0 => (
            format!("{name} works, but is out, and has no partitions left."),
            "",
        ),
        count => (
            format!("{name} is out, but still serves reads and writes for {count} partitions."),
            "The cluster does not rely on it, so it may be unable to rebuild another disk that fails.",
        ),
    };
    if let Some(why) = failure {
        what += &format!(" Its last scrub could not read all of it: {why}.");
    }
    problem(FindingCode::DiskOut, &disk.id, what, planned(status)).risking(risk)
}

/// A disk that was replaced or lost. It is needless only once everything is confirmed to be elsewhere.
fn gone(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Finding {
    let name = name(node, disk);
    // The cluster copies nothing from a disk that a recovery has given up.
    if !disk.is_given_up && status.may_need_old_disks() {
        let what = format!("{name} is gone, but may hold the only good copy of lost data.");
        let remedy = format!(
            "Do not empty or remove it. Mount it in a further folder, and restart {} with that folder added to its --disk list \
             (--data for a server): it hands over what is missing.",
            node.name
        );
        let remedy = before_plan(reconnect(&node.name, Some(&disk.id), remedy), status);
        return problem(FindingCode::DiskGone, &disk.id, what, remedy)
            .caused_by(FindingCode::VersionsLost, "");
    }
    if disk.partitions > 0 {
        let what = match status.partitions.moving {
            0 => format!(
                "{name} is gone, and {} of its partitions wait for their rebuild.",
                disk.partitions
            ),
            _ => format!("{name} is gone; its data is being rebuilt."),
        };
        return match status.partitions.moving == 0 && needs_operator(status) {
            true => problem(FindingCode::DiskGone, &disk.id, what, planned(status))
                .risking(FEWER_COPIES),
            false => note(FindingCode::DiskGone, &disk.id, what, planned(status)),
        };
    }
    if !is_rebuild_confirmed(status) {
        let what = format!(
            "{name} is gone. Its partitions have moved, but are not confirmed to be complete yet."
        );
        let remedy = "Keep it until `ringfort status` says `replicated YES`. `ringfort repair` compares the replicas now.";
        return note(FindingCode::DiskGone, &disk.id, what, wait(None, remedy));
    }
    let what = format!("{name} is gone, and no partition needs it any more.");
    let remedy = format!(
        "`ringfort layout apply --remove {}` removes it from the list.",
        disk.short_id()
    );
    note(FindingCode::DiskGone, &disk.id, what, change(remedy))
}

/// Whether any disk that holds data has this note.
pub(super) fn is_noted(status: &ClusterStatus, note: DiskNote) -> bool {
    let mut disks = status.disks();
    disks.any(|(_, disk)| disk.partitions > 0 && note.is_in(&disk.recovery))
}

/// What helps against full disks. Deleting, restarting with a further disk and draining all need some room themselves.
pub(super) fn make_room(status: &ClusterStatus) -> Vec<Step> {
    const FREE: &str = "Free space on each full file system (see `df`)";
    const DELETE: &str = "or delete objects. In a bucket with versioning, delete versions by their ids: a delete marker frees nothing.";
    if is_noted(status, DiskNote::NoRoomToDelete) {
        return vec![manual(format!("{FREE}. {OR_ENLARGE}"))];
    }
    let pinned = match status.pins.iter().any(|it| it.state == PinState::Held) {
        true => " No delete frees space until the backup's pin ends: see that finding.",
        false => "",
    };
    if super::processes::running(status)
        .any(|it| it.report.folder_error.is_some() && !it.report.nodes.is_empty())
    {
        return vec![manual(format!("{FREE}, {DELETE}{pinned} {OR_ENLARGE}"))];
    }
    before_plan(manual(format!("{FREE}, {DELETE}{pinned}")), status)
}

/// A replacement inherits the weight of the old disk, however large it is.
fn underweight(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Option<Finding> {
    let is_small = |size_bytes: u64| (1..size_bytes / 10 * 9).contains(&disk.weight_bytes);
    if !is_small(disk.total_bytes)
        || !status.steps.is_empty()
        || is_nearly_full(disk)
        || is_slow(disk)
    {
        return None;
    }
    let layout = status.layout.as_deref()?;
    let (_, entry) = layout.disk(DiskId::parse(&disk.id)?)?;
    // An operator has lowered this weight on purpose.
    if entry.capacity_before_bytes > entry.capacity_bytes || !is_small(entry.size_bytes) {
        return None;
    }

    let short = disk_name(layout, entry.id);
    let step = change(format!(
        "Unless you chose that weight, run `ringfort layout apply --use {short}` to give it its full share."
    ));
    applied(layout, vec![WantedChange::Use { what: short }])?;
    let what = format!(
        "{} has {}, but a weight of only {}. A replacement keeps the weight of the old disk.",
        name(node, disk),
        bytes(entry.size_bytes),
        bytes(disk.weight_bytes)
    );
    Some(note(FindingCode::DiskUnderweight, &disk.id, what, step))
}

fn room(node: &NodeState, disk: &DiskState, remedy: Vec<Step>) -> Option<Finding> {
    let health = disk.health.as_ref()?;
    let name = name(node, disk);
    let free = bytes(disk.free_bytes);
    let reserve = bytes(health.reserve_bytes);
    let place = folder_of(disk).map_or(String::new(), |it| format!(" in {it}"));
    Some(if health.is_full {
        let what = match DiskNote::NoRoomToDelete.is_in(&disk.recovery) {
            true => format!(
                "{name} is full: {free} are free{place}, which is too little even for deletes."
            ),
            false => format!(
                "{name} is full: {free} are free{place}, but {reserve} are reserved for repairs and deletes."
            ),
        };
        problem(FindingCode::DiskFull, &disk.id, what, remedy)
            .risking("New objects lack its replica or fragment. Writes continue while enough other disks have space.")
    } else {
        let what = format!(
            "{name} is nearly full: {free} are free{place}. Below {reserve}, it takes no new bodies."
        );
        problem(FindingCode::DiskNearlyFull, &disk.id, what, remedy)
    })
}

/// Even deleting takes some space. A drained disk that has none keeps its old rows, and its jobs keep failing.
fn too_full_to_empty(
    status: &ClusterStatus,
    node: &NodeState,
    disk: &DiskState,
) -> Option<Finding> {
    let mut processes = super::processes::running(status).filter(|it| it.name == node.name);
    let is_stuck =
        disk.missing_chunks > 0 || processes.any(|it| !it.report.failing_jobs.is_empty());
    let has_no_room = disk.free_bytes < disk.health.as_ref()?.reserve_bytes / 2;
    let what = format!(
        "{} is drained, but too full to delete its old data.",
        name(node, disk)
    );
    let remedy = manual(format!(
        "Free space on its file system (see `df`). {OR_ENLARGE}"
    ));
    (is_stuck && has_no_room).then(|| problem(FindingCode::DiskFull, &disk.id, what, remedy))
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
    let check =
        manual("Check the device (SMART, a RAID that is rebuilding) and what else uses it.");
    let remedy = before_plan(check, status);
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
        "{} has {} awaiting repair. The scrub of {} found the damage{why}.",
        name(node, disk),
        counted(left, "damaged place"),
        moment(last.started_ms)
    );
    if status.is_rot_accepted(disk) {
        let remedy = "Nothing: the damage of accepted losses goes when their versions are deleted.";
        return Some(note(FindingCode::RotUnmended, &disk.id, what, remedy));
    }
    let is_needed_by_none = disk.backlog.as_ref().is_some_and(|it| it.lost_chunks == 0);
    if is_needed_by_none && (last.trouble.as_ref()).is_some_and(|it| is_beyond_repair(it, left)) {
        let remedy = "Wait: no object is known to need these chunks, and another scrub cannot repair them. Garbage collection deletes \
                      them once they are older than --orphan-age, and their upload has ended.";
        let finding = problem(FindingCode::RotUnmended, &disk.id, what, wait(None, remedy));
        return Some(finding.caused_by(FindingCode::VersionsLost, ""));
    }
    let scrub = format!("`ringfort scrub --node {} --wait`", quoted(&node.name));
    let remedy = match last.is_mending {
        true => format!(
            "Run {scrub} while all nodes are up. If the index is damaged, restart {} first.",
            node.name
        ),
        false => format!("Run {scrub}: `ringfort verify` only checks and repairs nothing."),
    };
    let finding = problem(FindingCode::RotUnmended, &disk.id, what, run(remedy))
        .risking("The damaged data has fewer good copies.");
    // While the loss lasts, another scrub would only find it again.
    Some(match last.is_mending && disk.has_rot() {
        true => finding.caused_by(FindingCode::VersionsLost, ""),
        false => finding,
    })
}
