//! The claim that all replicas and fragments exist, and the findings about the work that confirms or restores that.
//!
//! Every problem of this kind breaks the claim when the report is concluded. This file decides between confirmed and unknown.

use super::{note, problem};
use crate::advice::{inspect, planned, run};
use crate::planner::needs_operator;
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::{moment, quoted, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::{Finding, pieces};
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_wire::message::DiskNote;

/// A scrub that should have begun so long ago is late, in milliseconds. A node looks at its clock once a minute.
const SCRUB_LATE_MS: u64 = 10 * 60_000;
const SCRUB_OVERDUE_MS: u64 = 24 * 3_600_000;
/// How long a scrub may wait for a disk to be used.
const RESTING_GRACE_MS: u64 = 7 * 24 * 3_600_000;
const LESS_MARGIN: &str = "Fewer failures are survived than the layout is made for.";
const UNNOTICED: &str = "Missing or damaged replicas go unnoticed.";

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    findings.extend(lost_chunks(status));
    findings.extend(stalled_moves(status));
    findings.extend(
        status
            .disks()
            .filter_map(|(node, disk)| owed_chunks(node, disk)),
    );
    findings.extend(late_checks(status));
    findings.extend(slow_scrubs(status).filter(|it| !it.is_problem));
    for (node, disk) in status.disks().filter(|(_, disk)| is_resting(disk)) {
        let name = super::disks::name(node, disk);
        let what = format!("{name} may have spun down, so nothing checks that it works.");
        let remedy = "`ringfort scrub` wakes and checks it.";
        findings.push(note(FindingCode::DiskResting, &disk.id, what, run(remedy)));
    }
}

pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    if status.cluster_id.is_none() {
        return Vec::new();
    }
    let (kind, replication) = (ClaimKind::Redundant, &status.replication);
    // The date is by another node's clock.
    let compared_ms = replication.compared_ms.filter(|it| *it <= status.at_ms);
    let late = late_checks(status)
        .into_iter()
        .max_by_key(|it| it.is_problem);
    let is_short = replication.partitions_short > 0 || replication.damage().is_some();
    vec![match late.filter(|_| !is_short) {
        Some(late) => Claim::unknown(kind, "", late.what, compared_ms, late.is_problem),
        None if replication.is_whole => {
            let at_ms = compared_ms.unwrap_or(status.at_ms);
            Claim::confirmed(kind, "", replication.sentence.clone(), at_ms)
        }
        None => Claim::unknown(kind, "", replication.sentence.clone(), compared_ms, false),
    }]
}

fn lost_chunks(status: &ClusterStatus) -> Option<Finding> {
    let count = status.replication.lost_chunks;
    (count > 0).then(|| {
        problem(
            FindingCode::ChunksLost,
            "",
            format!("{} cannot be rebuilt: too few others are intact.", pieces(count)),
            run("Run `ringfort verify --objects` to find their objects. Until then, keep every disk that was replaced."),
        )
        .risking("Their objects cannot be read.")
        .caused_by(FindingCode::VersionsLost, "")
        .passing()
    })
}

/// Moves have stalled if no node has seen any progress.
fn stalled_moves(status: &ClusterStatus) -> Option<Finding> {
    let what = format!(
        "Partitions have to move, but none has advanced for {}.",
        span(moves_stalled_s(status)?)
    );
    let remedy = match needs_operator(status) {
        true => planned(status),
        false => vec![inspect(
            "`ringfort jobs --errors` shows why the copies fail.",
        )],
    };
    let finding = problem(FindingCode::MovesStalled, "", what, remedy);
    Some(finding.risking("Lost replicas are not rebuilt, and drained disks do not become empty."))
}

/// For how many seconds no node has advanced a move, if that is long enough to be a stall.
pub(super) fn moves_stalled_s(status: &ClusterStatus) -> Option<u64> {
    let mut idle_min_s = None;
    for repair in status.nodes.iter().filter_map(|node| node.repair.as_ref()) {
        let idle_s = repair
            .moves_idle_s
            .filter(|it| *it >= repair.stalled_after_s())?;
        idle_min_s = Some(idle_s.min(idle_min_s.unwrap_or(u64::MAX)));
    }
    idle_min_s
}

fn owed_chunks(node: &NodeState, disk: &DiskState) -> Option<Finding> {
    let name = super::disks::name(node, disk);
    if let Some((repair, backlog)) = node.repair.as_ref().zip(disk.backlog.as_ref())
        && backlog.idle_s >= repair.stalled_after_s()
    {
        let what = format!(
            "{name} lacks {} chunks, and has repaired none for {}.",
            backlog.owed_chunks,
            span(backlog.idle_s)
        );
        let remedy = format!(
            "Run `ringfort jobs --errors` to see why, and check the connections of {} to the other nodes.",
            node.name
        );
        let finding = problem(FindingCode::RepairStalled, &disk.id, what, inspect(remedy))
            .risking(LESS_MARGIN);
        return Some(finding.caused_by(FindingCode::DiskFull, &disk.id));
    }
    let (count, remedy) = match &disk.backlog {
        Some(backlog) => (
            backlog.owed_chunks,
            "Nothing: it becomes a problem if it stalls.",
        ),
        None => (
            disk.missing_chunks,
            "Nothing, if the number falls. If it does not, run `ringfort verify --objects`.",
        ),
    };
    let what = format!("{name} lacks {count} chunks and is fetching them.");
    (count > 0).then(|| note(FindingCode::ChunksMissing, &disk.id, what, remedy))
}

/// Sweeps and scrubs that should have run: a note at first, and a problem once they are overdue.
fn late_checks(status: &ClusterStatus) -> Vec<Finding> {
    let nodes = || {
        status
            .nodes
            .iter()
            .filter(|node| node.watch.standing != "out")
    };
    let sweeps = nodes().filter_map(|node| late_sweep(status, node));
    let scrubs = nodes().flat_map(|node| late_scrubs(status.at_ms, node));
    let slow = slow_scrubs(status).filter(|it| it.is_problem);
    sweeps.chain(scrubs).chain(slow).collect()
}

fn is_resting(disk: &DiskState) -> bool {
    DiskNote::Resting.is_in(&disk.recovery)
}

/// Passes that will not end before the next is due. One that has taken two periods is a problem.
fn slow_scrubs(status: &ClusterStatus) -> impl Iterator<Item = Finding> {
    status.disks().filter_map(|(node, disk)| {
        let scrub = disk.scrub.as_ref()?;
        let pass = scrub.current.as_ref().filter(|it| it.is_mending)?;
        let period_ms = scrub
            .next_ms
            .checked_sub(pass.started_ms)
            .filter(|it| *it > 0)?;
        let age_ms = status.at_ms.saturating_sub(pass.started_ms);
        let watched_ms = age_ms.min(node.uptime_s?.saturating_mul(1_000));
        let percent = (pass.bytes / (pass.bytes_expected / 100).max(1)).min(100);
        let is_slow = age_ms > period_ms / 100 * (percent + 1);
        let (name, age) = (super::disks::name(node, disk), span(age_ms / 1_000));
        let period = span(period_ms / 1_000);
        let what =
            format!("{name} is not scrubbed within {period}: {percent} % of its data took {age}.");
        let remedy = match percent {
            100 => "Its index takes the time: put that on an SSD with --index-dir.",
            _ => "Raise --background-floor-mib if clients are active, or else --scrub-interval.",
        };
        (is_slow && watched_ms > SCRUB_LATE_MS.max(period_ms / 10)).then(|| Finding {
            is_problem: watched_ms > SCRUB_OVERDUE_MS && age_ms / 2 > period_ms,
            ..note(FindingCode::ScrubTooSlow, &disk.id, what, remedy).risking(UNNOTICED)
        })
    })
}

fn late_sweep(status: &ClusterStatus, node: &NodeState) -> Option<Finding> {
    let repair = node.repair.as_ref()?;
    let sweeps_s = |count: u64, min_s: u64| repair.sweep_every_s.saturating_mul(count).max(min_s);
    // Sweeps fail while a neighbour is away. `differing` says that one has failed since all were back.
    let is_failing = status.replication.differing.contains(&node.name)
        && repair.sweeps_failing_s >= sweeps_s(10, 120);
    let (age_s, is_overdue) = match is_failing {
        true => (repair.sweeps_failing_s, true),
        false if repair.unswept_s < sweeps_s(5, 60) => return None,
        // One sweep may have to repair everything that a node has missed.
        false => (repair.unswept_s, repair.unswept_s >= sweeps_s(60, 300)),
    };
    let what = format!(
        "Node {} has not completed a comparison with the other replicas for {}.",
        node.name,
        span(age_s)
    );
    let remedy = format!(
        "Run `ringfort repair`. If that fails, check the disks of {} and its connections to the other nodes.",
        node.name
    );
    let finding = note(FindingCode::SweepOverdue, &node.name, what, run(remedy));
    Some(Finding {
        is_problem: is_overdue,
        ..finding.risking(UNNOTICED)
    })
}

/// The disks of a node may be read one after the other: while one is, the others wait rightly.
fn late_scrubs(at_ms: u64, node: &NodeState) -> Vec<Finding> {
    let scrubs = node
        .disks
        .iter()
        .filter_map(|disk| Some((disk, disk.scrub.as_ref()?)));
    if scrubs.clone().any(|(_, scrub)| scrub.current.is_some()) {
        return Vec::new();
    }
    let now_ms = at_ms.saturating_add_signed(node.watch.clock_ahead_ms.unwrap_or(0));
    let late = scrubs.filter_map(|(disk, scrub)| {
        let grace_ms = RESTING_GRACE_MS * u64::from(is_resting(disk));
        let late_ms = now_ms.saturating_sub(scrub.next_ms.saturating_add(grace_ms));
        if scrub.next_ms == 0 || late_ms <= SCRUB_LATE_MS {
            return None;
        }
        let what = format!(
            "{} was due for a scrub at {}, but has not been scrubbed.",
            super::disks::name(node, disk),
            moment(scrub.next_ms)
        );
        let remedy = format!(
            "Run `ringfort scrub --node {} --wait`, and check the log of this node.",
            quoted(&node.name)
        );
        let finding = note(FindingCode::ScrubOverdue, &disk.id, what, run(remedy));
        Some(Finding {
            is_problem: late_ms > SCRUB_OVERDUE_MS,
            ..finding.risking(UNNOTICED)
        })
    });
    late.collect()
}
