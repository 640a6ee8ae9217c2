//! Findings about a node: whether it is up, its standing, its clock, garbage that it cannot collect.

use super::{note, problem};
use crate::figures::{moment, span};
use crate::health::Finding;
use crate::message::{ClusterStatus, DiskState, NodeState};

/// What helps where too few nodes are left.
const ADD_A_NODE: &str = "add another node with the same name or address (`ringfort cluster token --role node` on a storage \
                          node, then `ringfort node --join TOKEN`)";

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for node in &status.nodes {
        presence(node, can_spare(status, node), findings);
    }
    clocks(status, findings);
    horizons(status, findings);
    garbage(status, findings);
}

/// Whether enough disks of other nodes are there to take what a node holds.
fn can_spare(status: &ClusterStatus, node: &NodeState) -> bool {
    let others = status
        .nodes
        .iter()
        .filter(|other| other.id != node.id && other.is_reachable && other.watch.standing != "out");
    let disks = others.flat_map(|other| &other.disks);
    let is_place = |disk: &&DiskState| {
        disk.standing == "in" && disk.weight_bytes > 0 && disk.writes_closed.is_none()
    };
    let places = disks.filter(is_place);
    places.count() >= usize::from(status.replicas)
}

fn presence(node: &NodeState, can_spare: bool, findings: &mut Vec<Finding>) {
    let (name, watch) = (node.name.as_str(), &node.watch);
    let condition = watch.condition.as_deref();
    match watch.standing.as_str() {
        "out" => {
            let remedy = if node.is_reachable {
                "Nothing: it comes back in by itself when it has been up for long enough."
                    .to_owned()
            } else if can_spare && name.ends_with(&format!("-replaced-{:.8}", node.id)) {
                "Wait: another node has replaced it, and it is removed when its data is rebuilt."
                    .to_owned()
            } else if !can_spare {
                format!(
                    "Start it: it comes back in by itself and is filled again. If it is lost for good, {ADD_A_NODE}: too \
                     few are left to take its data."
                )
            } else {
                format!(
                    "Start it: it comes back in by itself and is filled again. If it is lost for good, run `ringfort layout \
                     apply --drain {name}`, and `--remove {name}` when it holds nothing."
                )
            };
            findings.push(problem(
                "node-out",
                name,
                match can_spare {
                    true => format!("Node {name} is out: its data is rebuilt on other nodes."),
                    false => format!(
                        "Node {name} is out, but too few other nodes are left to take its data."
                    ),
                },
                remedy,
            ));
            return;
        }
        "maintenance" => {
            let silent = if node.is_reachable {
                ""
            } else {
                " and does not answer"
            };
            findings.push(problem(
                "node-in-maintenance",
                name,
                format!("Node {name} is in maintenance{silent}: its data is not rebuilt elsewhere, however long it is down."),
                format!("When you have finished, run `ringfort layout apply --in {name}`."),
            ));
            return;
        }
        _ => {}
    }
    if node.is_reachable {
        heard(node, condition, findings);
        return;
    }
    let since = if condition == Some("down") && watch.since_ms > 0 {
        format!(" (since {})", moment(watch.since_ms))
    } else {
        String::new()
    };
    let why = node.error.as_deref().unwrap_or("it does not answer");
    let follows = match (
        &watch.held,
        watch.due_ms.filter(|_| condition == Some("down")),
    ) {
        (Some(held), _) => format!(" Its data is not rebuilt elsewhere: {held}."),
        (None, Some(due_ms)) => format!(
            " If it stays down, its data is rebuilt elsewhere starting at {}.",
            moment(due_ms)
        ),
        (None, None) => String::new(),
    };
    let state = match condition {
        Some("down") => "is down",
        Some("suspect") => "does not answer other nodes either",
        Some("up") => "answers other nodes, but not this process",
        _ => "does not answer",
    };
    let finding = problem(
        "node-silent",
        name,
        format!(
            "Node {name} ({}) {state}{since}: {why}.{follows}",
            node.address
        ),
        match can_spare {
            true => format!(
                "Start it, or check its log and its network. If it is lost for good, do not wait: `ringfort layout apply \
                 --out {name}`. If you are working on it: `ringfort layout apply --maintenance {name}`."
            ),
            false => format!(
                "Start it, or check its log and its network. If it is lost for good, give it up (`ringfort layout apply --out \
                 NODE`) and {ADD_A_NODE}: too few are left to take its data."
            ),
        },
    );
    findings.push(finding.passing());
}

/// It answers here; what do the others say?
fn heard(node: &NodeState, condition: Option<&str>, findings: &mut Vec<Finding>) {
    let (name, watch) = (node.name.as_str(), &node.watch);
    match condition {
        Some("down" | "suspect") => findings.push(
            problem(
                "node-missed",
                name,
                format!("Node {name} answers this process, but not other nodes."),
                "Check the network between the nodes. If the node was paused or has just started, wait a few seconds.",
            )
            .passing(),
        ),
        Some("returning") => {
            let until = watch.due_ms.map_or(String::new(), |due_ms| {
                format!(" until {}", moment(due_ms))
            });
            let often = match watch.flaps {
                0 | 1 => String::new(),
                flaps => format!(" It went down {flaps} times recently, and each time it is watched for twice as long."),
            };
            let what = format!("Node {name} is back and is being watched{until}.{often}");
            findings.push(match watch.flaps {
                0 | 1 => note("node-returning", name, what, "Nothing."),
                _ => problem(
                    "node-flaps",
                    name,
                    what,
                    format!("Find out why it keeps failing: check its log, its memory and its network. Meanwhile, `ringfort \
                             layout apply --out {name}` takes it out."),
                ),
            });
        }
        _ => {}
    }
}

/// Clocks that differ by more than half of what is borne are astray: gateways' ballots are by their clocks.
fn clocks(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let borne = status
        .nodes
        .iter()
        .filter_map(|node| node.watch.max_clock_skew_ms);
    let Some(borne_ms) = borne.min() else {
        return;
    };
    // The process that answers is one of them.
    let mut clocks: Vec<(i64, &str)> = vec![(0, "the process that answers")];
    for node in &status.nodes {
        if let Some(ahead_ms) = node.watch.clock_ahead_ms {
            // As near as the time that the answer took allows.
            let error_ms = i64::try_from(node.watch.clock_error_ms).unwrap_or(i64::MAX);
            let nearest = ahead_ms
                .signum()
                .saturating_mul((ahead_ms.saturating_abs() - error_ms).max(0));
            clocks.push((nearest, &node.name));
        }
    }
    let (Some(first), Some(last)) = (clocks.iter().min(), clocks.iter().max()) else {
        return;
    };
    let apart_ms = u64::try_from(last.0.saturating_sub(first.0)).unwrap_or(u64::MAX);
    if apart_ms <= borne_ms / 2 {
        return;
    }
    let follows = if apart_ms > borne_ms {
        "beyond that, writes are refused or delayed"
    } else {
        "that is close to the limit"
    };
    findings.push(
        problem(
            "clocks-astray",
            "",
            format!(
                "Clocks differ by {apart_ms} ms: {} is ahead of {}. Up to {borne_ms} ms are allowed; {follows}.",
                last.1, first.1
            ),
            "Synchronise all machines with the same time servers (chrony or systemd-timesyncd), and check that it works.",
        )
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
        "horizon-ahead",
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
    let is_away = |node: &&NodeState| {
        !node.is_reachable || node.disks.iter().any(|disk| disk.writes_closed.is_some())
    };
    let away: Vec<&str> = status
        .nodes
        .iter()
        .filter(is_away)
        .map(|node| node.name.as_str())
        .collect();
    let what = format!(
        "{waiting} partitions still keep their deleted rows, which are dropped only when all replicas are available."
    );
    findings.push(if away.is_empty() {
        note(
            "garbage-waits",
            "",
            what,
            "Nothing: a replica was away or behind during the last collection, and the next one tries again.",
        )
    } else {
        problem(
            "garbage-waits",
            "",
            what,
            format!(
                "Bring {} back, or remove lost nodes and disks from the layout.",
                away.join(", ")
            ),
        )
    });
}
