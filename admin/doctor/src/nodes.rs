//! Findings about a node: whether it is up, its standing, its clock, garbage that it cannot collect.

use super::causes::absence_code;
use super::cluster::is_missed_for_quorum;
use super::processes::running;
use super::{note, problem};
use crate::advice::{planned, reconnect, wait};
use ringfort_admin_api::figures::{moment, span};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::{ClusterStatus, NodeState};

/// An upgrade and its rollback restart a node twice, which is no fault.
const FLAPS_MIN: u64 = 3;
/// What happens to a node that is out but answers.
pub(crate) const COMES_BACK_IN: &str =
    "it comes back in by itself when it has been up for long enough";

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for node in &status.nodes {
        let finding = presence(status, node);
        findings.extend(finding.map(|it| match is_missed_for_quorum(status, node) {
            true => it.caused_by(FindingCode::PartitionsWithoutQuorum, ""),
            false => it,
        }));
    }
    clocks(status, findings);
    horizons(status, findings);
    garbage(status, findings);
}

pub(super) fn moving(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    findings.extend(status.processes.iter().filter_map(|process| {
        let (name, advice) = (&process.name, process.report.arrival.as_ref()?);
        let what = format!("Node {name} has moved or was reinstalled, and does not serve yet.");
        Some(
            problem(
                FindingCode::NodeMoving,
                name,
                what,
                format!("Node {advice}."),
            )
            .passing(),
        )
    }));
}

fn presence(status: &ClusterStatus, node: &NodeState) -> Option<Finding> {
    let name = &node.name;
    let what = match node.watch.standing.as_str() {
        "out" => out(node),
        "maintenance" => {
            let state = if node.is_reachable {
                "is in"
            } else {
                "is down for"
            };
            format!(
                "Node {name} {state} maintenance: its data is not rebuilt elsewhere, however long it is down."
            )
        }
        _ if node.is_reachable => return heard(status, node),
        _ => return Some(silent(status, node)),
    };
    Some(problem(absence_code(node), name, what, planned(status)))
}

fn out(node: &NodeState) -> String {
    let state = if node.is_reachable {
        "out"
    } else {
        "down and out"
    };
    let follows = match node.disks.iter().map(|it| it.partitions).sum::<u64>() {
        _ if crate::planner::is_given_up(node) => {
            "a recovery gave it up, so it never votes again, and must stay stopped".to_owned()
        }
        0 => "it has no partitions left".to_owned(),
        count => format!("{count} of its partitions are not rebuilt elsewhere yet"),
    };
    format!("Node {} is {state}: {follows}.", node.name)
}

fn silent(status: &ClusterStatus, node: &NodeState) -> Finding {
    let (name, watch) = (node.name.as_str(), &node.watch);
    let is_down = watch.condition.as_deref() == Some("down");
    let since = match is_down && watch.since_ms > 0 {
        true => format!(" since {}", moment(watch.since_ms)),
        false => String::new(),
    };
    let why = node.error.as_deref().map_or(String::new(), |why| {
        let repeated = format!("unreachable: {}: ", node.address);
        format!(" ({})", why.strip_prefix(&repeated).unwrap_or(why))
    });
    let follows = match (&watch.held, watch.due_ms.filter(|_| is_down)) {
        (Some(held), _) => format!(" Its data is not rebuilt elsewhere: {held}."),
        (None, Some(due_ms)) => format!(" If it stays down, it goes out at {}.", moment(due_ms)),
        (None, None) => String::new(),
    };
    let state = match watch.condition.as_deref() {
        Some("up") => "is down, or cut off from this process",
        _ => "is down",
    };
    problem(
        FindingCode::NodeSilent,
        name,
        format!(
            "Node {name} {state}: {} has not answered{since}{why}.{follows}",
            node.address
        ),
        planned(status),
    )
    .passing()
}

/// The node answers here, but the others may not agree.
fn heard(status: &ClusterStatus, node: &NodeState) -> Option<Finding> {
    let (name, watch) = (node.name.as_str(), &node.watch);
    let repair = reconnect(
        name,
        None,
        "Check the network between the nodes. If the node was paused or has just started, wait a few seconds.",
    );
    let has_broken_link = status.steps.iter().any(|it| it.action == repair.action);
    if has_broken_link || matches!(watch.condition.as_deref(), Some("down" | "suspect")) {
        let what = format!("Node {name} answers this process, but not other nodes.");
        let steps = if has_broken_link {
            planned(status)
        } else {
            vec![repair]
        };
        return Some(problem(FindingCode::NodeMissed, name, what, steps).passing());
    }
    match watch.condition.as_deref()? {
        "returning" => {
            let until = watch
                .due_ms
                .map_or(String::new(), |due_ms| format!(" until {}", moment(due_ms)));
            let flaps = watch.flaps;
            Some(match flaps < FLAPS_MIN {
                true => note(
                    FindingCode::NodeReturning,
                    name,
                    format!("Node {name} is back and is being watched{until}."),
                    "Nothing.",
                ),
                false => problem(
                    FindingCode::NodeFlaps,
                    name,
                    format!(
                        "Node {name} went down {flaps} times recently. It is back and is being watched{until}, each time for \
                         twice as long."
                    ),
                    wait(
                        Some(3_600),
                        "Wait until then. Meanwhile, find out why it keeps failing: check its log, its memory and its network.",
                    ),
                ),
            })
        }
        _ => None,
    }
}

/// Reports clocks that differ by more than half of the tolerated skew. They matter because gateways date ballots by their clocks.
fn clocks(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let borne = status
        .nodes
        .iter()
        .filter_map(|node| node.watch.max_clock_skew_ms);
    let Some(borne_ms) = borne.min() else {
        return;
    };
    // The offsets are relative to the process that answers, so its own clock is at 0.
    let mut clocks: Vec<(i64, &str)> = vec![(0, "the process that answers")];
    for node in &status.nodes {
        if let Some(ahead_ms) = node.watch.clock_ahead_ms {
            // The round trip makes the offset uncertain. Take the smallest offset that the measurement allows.
            let error_ms = i64::try_from(node.watch.clock_error_ms).unwrap_or(i64::MAX);
            let nearest = ahead_ms
                .signum()
                .saturating_mul((ahead_ms.saturating_abs() - error_ms).max(0));
            clocks.push((nearest, &node.name));
        }
    }
    // A gateway has compared its clock with those of most nodes.
    clocks[1..].sort_unstable();
    let usual_ms = clocks[clocks.len() / 2].0;
    for it in
        running(status).filter(|it| it.report.nodes.is_empty() && it.report.clock_ahead_ms != 0)
    {
        clocks.push((usual_ms.saturating_add(it.report.clock_ahead_ms), &it.name));
    }
    let (Some(first), Some(last)) = (clocks.iter().min(), clocks.iter().max()) else {
        return;
    };
    let apart_ms = u64::try_from(last.0.saturating_sub(first.0)).unwrap_or(u64::MAX);
    if apart_ms <= borne_ms / 2 {
        return;
    }
    let risk = match apart_ms > borne_ms {
        true => "Writes are refused or delayed.",
        false => "That is close to the limit, beyond which writes are refused or delayed.",
    };
    findings.push(
        problem(
            FindingCode::ClocksAstray,
            "",
            format!(
                "Clocks differ by {apart_ms} ms: {} is ahead of {}. Up to {borne_ms} ms are allowed.",
                last.1, first.1
            ),
            "Synchronise all machines with the same time servers (chrony or systemd-timesyncd), and check that it works.",
        )
        .risking(risk)
        .passing(),
    );
}

fn horizons(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    /// Far more than any restart leaves behind.
    const FAR_MS: u64 = 60_000;
    let ahead_ms = |node: &NodeState| node.watch.horizon_ahead_ms;
    let nodes = || status.nodes.iter().filter(|node| ahead_ms(node) > FAR_MS);
    let Some(furthest_ms) = nodes().map(ahead_ms).max() else {
        return;
    };
    let names: Vec<_> = nodes().map(|node| node.name.as_str()).collect();
    findings.push(note(
        FindingCode::HorizonAhead,
        "",
        format!(
            "The promise horizon of {} is {} ahead of the clock: a clock was that far ahead, or is that far behind now. Until \
             then, writes need an extra round, and objects that were written under a later date keep it.",
            names.join(", "),
            span(furthest_ms / 1_000)
        ),
        "Check the date on all machines, and start Ringfort only after their clocks are synchronised. If the date is right, \
         nothing: expiry and garbage collection go on.",
    ));
}

fn garbage(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let waiting = status.nodes.iter().filter_map(|node| {
        let garbage = node.garbage.as_ref()?;
        Some(garbage.partitions_waiting)
    });
    let waiting: u64 = waiting.sum();
    if waiting == 0 {
        return;
    }
    let is_away = |node: &NodeState| {
        !node.is_reachable
            || node
                .disks
                .iter()
                .any(|disk| disk.writes_closed.is_some() && !disk.is_forgotten())
    };
    let what = format!(
        "{waiting} partitions still keep their deleted rows, which are dropped only when all replicas are available."
    );
    findings.push(if !status.nodes.iter().any(is_away) {
        note(
            FindingCode::GarbageWaits,
            "",
            what,
            "Nothing: a replica was away or behind during the last collection, and the next one tries again.",
        )
    } else {
        problem(
            FindingCode::GarbageWaits,
            "",
            what,
            planned(status),
        )
    });
}
