//! Findings about the whole cluster: replicas, moves, releases, what the process sees.

use super::{note, problem};
use crate::advice::{change, inspect, planned, planned_or, reconnect, wait};
use crate::planner::{applied, has_damaged_index, needs_operator};
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::claim::{Claim, ClaimKind};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_wire::message::{DiskFault, DiskNote};
use std::collections::BTreeMap;

/// A node of the control set that has run for so long should have looked at the replicas.
const FIRST_LOOK_S: u64 = 30;

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if status.cluster_id.is_none() {
        let finding = problem(
            FindingCode::NotFormed,
            "",
            "The cluster has not formed yet: not all of the nodes that `ringfort cluster init` was told to expect have \
             joined."
                .to_owned(),
            "Start the missing nodes with their join tokens; `ringfort cluster token --role node` creates more.",
        );
        findings.push(finding.risking("Every request gets 503."));
        return;
    }
    findings.extend(stranded(status).or_else(|| quorum(status)));
    findings.extend(room(status));
    findings.extend(replicas(status));
    places(status, findings);
    moves(status, findings);
    super::control::look(status, findings);
    super::zones::look(status, findings);
    releases(status, findings);
    views(status, findings);
}

/// What the nodes' answers confirm. A problem of the same kind breaks it when the report is concluded.
pub(super) fn claims(status: &ClusterStatus) -> Vec<Claim> {
    if status.cluster_id.is_none() {
        return Vec::new();
    }
    let cluster = format!(
        "{} of {} nodes answer, and agree on the time and the release.",
        status.nodes.iter().filter(|node| node.is_reachable).count(),
        status.nodes.len()
    );
    vec![Claim::confirmed(
        ClaimKind::Cluster,
        "",
        cluster,
        status.at_ms,
    )]
}

/// Names, separated by commas.
fn names<'a>(nodes: impl Iterator<Item = &'a NodeState>) -> String {
    let names: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
    names.join(", ")
}

fn without_quorum(status: &ClusterStatus) -> u64 {
    let seen_here = status.partitions.without_quorum;
    status.replication.without_quorum.max(seen_here)
}

/// Whether partitions lack a quorum that this node's return may give them.
pub(super) fn is_missed_for_quorum(status: &ClusterStatus, node: &NodeState) -> bool {
    without_quorum(status) > 0
        && !node.is_reachable
        && node.disks.iter().any(|disk| disk.partitions > 0)
}

/// What the report says of a quorum that nodes which are down may restore, without the last full stop.
pub(crate) fn quorum_obstacle(status: &ClusterStatus) -> Option<String> {
    let mut nodes = status.nodes.iter();
    let is_missed = nodes.any(|node| is_missed_for_quorum(status, node));
    let finding = quorum(status).filter(|_| is_missed)?;
    Some(finding.what.trim_end_matches('.').to_owned())
}

/// A quorum that damage has cost. Nodes that are down and disks that are still opening come first, because they may restore it.
fn stranded(status: &ClusterStatus) -> Option<Finding> {
    let stranded = status.stranded.as_ref()?;
    let is_awaited = status.disks().any(|(node, disk)| {
        let is_missing = stranded.missing.iter().any(|it| it.to_string() == disk.id);
        let is_unheard = !node.is_reachable || (!disk.is_absent && disk.writes_closed.is_none());
        is_missing && (is_unheard || disk.fault == Some(DiskFault::Opening))
    });
    // The planner does not learn which replicas are damaged if their nodes report no backlog.
    let steps = match stranded.missing.is_empty() && !needs_operator(status) {
        true => stranded.finding.steps.clone(),
        false => planned(status),
    };
    (!is_awaited).then(|| stranded.finding.clone().with_steps(steps))
}

/// A lost quorum is one problem, which names all nodes that are down.
fn quorum(status: &ClusterStatus) -> Option<Finding> {
    let (count, total) = (without_quorum(status), status.partitions.total);
    if count == 0 {
        return None;
    }
    let nodes = status.nodes.iter();
    let mut down: Vec<_> = nodes
        .filter(|it| is_missed_for_quorum(status, it))
        .collect();
    down.sort_by_key(|node| &node.name);
    let listed = names(down.iter().copied());
    let because = match down.len() {
        0 => String::new(),
        1 => format!("Node {listed} is down, so "),
        _ => format!("Nodes {listed} are down, so "),
    };
    let members = status.nodes.iter().filter(|it| it.watch.standing != "out");
    let (reached, all) = (
        members.clone().filter(|it| it.is_reachable).count(),
        members.count(),
    );
    let view = match 2 * reached <= all {
        true => format!(
            " This is the view of a minority, {reached} of {all} nodes. If the others run, they may be serving: run `ringfort \
             doctor` there, repair the network, and give up nothing."
        ),
        false => String::new(),
    };
    let finding = problem(
        FindingCode::PartitionsWithoutQuorum,
        "",
        format!("{because}{count} of {total} partitions have no quorum.{view}"),
        planned(status),
    );
    let may_read = status.disks().any(|(_, disk)| has_damaged_index(disk));
    let finding = finding.passing().risking(match count >= total {
        _ if may_read => "Writes to these partitions get 503, and some reads may too.",
        true => "Every request gets 503, or a closed connection.",
        false => "Requests for the keys of these partitions get 503.",
    });
    let mut disks = status.nodes.iter().flat_map(|node| &node.disks);
    let is_dead = |disk: &&DiskState| {
        disk.partitions > 0 && (disk.writes_closed.is_some() || disk.lost_class.is_some())
    };
    Some(match disks.find(is_dead).filter(|_| down.is_empty()) {
        Some(disk) if disk.lost_class.is_some() => {
            finding.caused_by(FindingCode::ClassLost, &disk.id)
        }
        Some(disk) => finding.caused_by(FindingCode::DiskClosed, &disk.id),
        None => finding,
    })
}

fn room(status: &ClusterStatus) -> Option<Finding> {
    let (count, total) = (status.partitions.without_room, status.partitions.total);
    let risk = if super::disks::is_noted(status, DiskNote::NoRoomToDelete) {
        "Writes get 503, and so can deletes. Reads still work."
    } else if super::disks::is_noted(status, DiskNote::DeletesWait) {
        "Writes get 503, and so can deletes until compaction has freed space. Reads still work."
    } else {
        "Writes and new delete markers get 503. Reads and other deletes still work."
    };
    (count > 0).then(|| {
        problem(
            FindingCode::WritesRefused,
            "",
            format!("{count} of {total} partitions take no new objects: too many of their disks are full."),
            super::disks::make_room(status),
        )
        .risking(risk)
    })
}

fn replicas(status: &ClusterStatus) -> Option<Finding> {
    let replication = &status.replication;
    let what = replication.sentence.clone();
    let is_repairing = replication.missing_chunks + replication.hints_waiting > 0
        || !replication.differing.is_empty();
    Some(if replication.seen_by.is_none() {
        unseen_replicas(status)
    } else if replication.partitions_short > 0 {
        problem(FindingCode::PartitionsShort, "", what, planned(status))
            .risking(match status.capacity.weakest().nodes {
                0 => "One more failure can make objects unavailable, or lose them.",
                _ => "Fewer failures are survived than the layout is made for.",
            })
            .passing()
    } else if status.partitions.degraded > 0 {
        let remedy = "Check the network between this process and the nodes that it does not reach.";
        let what = format!(
            "{} of {} partitions have a replica that this process cannot use.",
            status.partitions.degraded, status.partitions.total
        );
        problem(
            FindingCode::ViewsDiffer,
            "",
            what,
            planned_or(status, reconnect("", None, remedy)),
        )
        .passing()
    } else if is_repairing && replication.damage().is_none() {
        note(
            FindingCode::ReplicasDiffer,
            "",
            what,
            "Nothing: the next sweep repairs it, usually within a minute. `ringfort repair` does it now.",
        )
    } else {
        return None;
    })
}

/// No conductor has reported. That is normal just after a start.
fn unseen_replicas(status: &ClusterStatus) -> Finding {
    let code = FindingCode::ReplicationUnknown;
    let what = "No node of the control set reports the state of the replicas.".to_owned();
    let is_starting = |node: &NodeState| {
        status.control.answering.contains(&node.name)
            && node.uptime_s.is_some_and(|up_s| up_s < FIRST_LOOK_S)
    };
    if status.nodes.iter().any(is_starting) {
        return note(code, "", what, "Nothing: the control set has just started.").passing();
    }
    let members = status.control.members.join(", ");
    let remedy = format!("Start or restart a node of the control set ({members}).");
    problem(code, "", what, planned_or(status, remedy))
        .risking("Lost replicas are not rebuilt.")
        .passing()
}

/// Disks that get no partitions: an operator must act if too few disks do.
fn places(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let holding = status
        .nodes
        .iter()
        .filter(|node| node.watch.standing != "out");
    let disks = holding.flat_map(|node| node.disks.iter().map(move |disk| (node, disk)));
    let (used, unused): (Vec<_>, Vec<_>) = disks
        .filter(|(_, disk)| disk.standing == "in" && !disk.is_absent)
        .partition(|(_, disk)| disk.weight_bytes > 0);
    let named = |is_meant: fn(&DiskState) -> bool| {
        let meant = unused
            .iter()
            .filter(|(node, disk)| node.is_reachable && is_meant(disk));
        // A node's name means all its disks.
        let mut names: Vec<&str> = meant
            .map(
                |(node, disk)| match used.iter().any(|(other, _)| other.id == node.id) {
                    true => disk.id.get(..8).unwrap_or(&disk.id),
                    false => node.name.as_str(),
                },
            )
            .collect();
        names.dedup();
        names
    };
    let empty = named(|disk| disk.partitions == 0 && !disk.is_full());
    let needed = usize::from(status.replicas);
    if used.len() < needed {
        // Suggest empty disks. If there are none, suggest the others too: hardware that was to be emptied may have to stay.
        let to_use = match empty.is_empty() {
            true => named(|_| true),
            false => empty,
        };
        if !to_use.is_empty() {
            findings.push(problem(
                FindingCode::TooFewDisksUsed,
                "",
                format!(
                    "Only {} disks have a weight, but {needed} replicas need as many: nothing can be rebuilt or moved. \
                     These are unused because they have no weight: {}.",
                    used.len(),
                    to_use.join(", ")
                ),
                planned(status),
            ));
        }
    } else if let Some(name) = empty.first() {
        let changes = vec![WantedChange::Use {
            what: (*name).to_owned(),
        }];
        let is_refused = status
            .layout
            .as_deref()
            .is_some_and(|it| applied(it, changes).is_none());
        let name = quoted(name);
        let step = if is_refused {
            inspect(format!(
                "`ringfort layout plan --use {name}` says why it cannot be used yet."
            ))
        } else if !needs_operator(status) {
            change(format!(
                "Run `ringfort layout apply --use {name}`, or `--remove {name}` if you do not need it."
            ))
        } else {
            wait(
                None,
                format!(
                    "Keep it until the other steps are done. `--use {name}` then gives it data."
                ),
            )
        };
        findings.push(note(
            FindingCode::DisksUnused,
            "",
            format!(
                "These are empty and get no data, because they have no weight: {}.",
                empty.join(", ")
            ),
            step,
        ));
    }
}

fn moves(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let replication = &status.replication;
    if !replication.is_balancing_paused {
        return;
    }
    match replication.paused_moves {
        Some(0) => findings.push(note(
            FindingCode::MovesPaused,
            "",
            "Moves that only balance or empty nodes are paused; none is waiting.".to_owned(),
            change("Run `ringfort layout resume`, so that the next change of the layout is carried out."),
        )),
        waiting => {
            let waiting = waiting.map_or("an unknown number of replicas".to_owned(), |count| {
                format!("{count} replicas")
            });
            let is_draining = |disk: &DiskState| disk.weight_bytes == 0 && disk.partitions > 0;
            let nodes = status.nodes.iter();
            let draining = match names(nodes.filter(|it| it.disks.iter().any(is_draining))) {
                none if none.is_empty() => none,
                nodes => format!(" Disks of {nodes} are to be emptied."),
            };
            findings.push(problem(
                FindingCode::MovesPaused,
                "",
                format!("Moves that only balance or empty nodes are paused. Waiting to be copied: {waiting}.{draining}"),
                change(match replication.can_abort {
                    true => "Run `ringfort layout resume` to continue, or `ringfort layout abort` to undo the change.",
                    false => "Run `ringfort layout resume` to continue.",
                }),
            ));
        }
    }
}

fn releases(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let mut by_release: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    by_release
        .entry(&status.release)
        .or_default()
        .push("the process that answers");
    for node in &status.nodes {
        if let Some(release) = &node.release {
            by_release.entry(release).or_default().push(&node.name);
        }
    }
    if by_release.len() > 1 {
        let mix = by_release
            .iter()
            .map(|(release, who)| format!("{release} ({})", who.join(", ")));
        findings.push(problem(
            FindingCode::ReleasesMixed,
            "",
            format!(
                "Processes run different releases: {}.",
                mix.collect::<Vec<_>>().join("; ")
            ),
            "Finish the upgrade: restart the others with the new release, one at a time. Only consecutive releases work together.",
        ));
    }
}

/// Where the answering process disagrees with what the nodes report.
fn views(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    for name in &status.cut_off {
        let what = format!("Node {name} answers, but cannot call most of the other nodes.");
        let remedy =
            format!("Check the firewall and the name servers of {name}. The other nodes are up.");
        findings.push(
            problem(
                FindingCode::NodeCutOff,
                name,
                what,
                reconnect(name, None, remedy),
            )
            .passing(),
        );
    }
    if !status.is_ready && status.partitions.without_quorum == 0 {
        findings.push(
            problem(
                FindingCode::NotReady,
                "",
                format!("The process that answers is not ready: {}.", status.reason),
                planned_or(status, wait(Some(30), "If this lasts, check its network and its log. Load balancers should not send it requests meanwhile.")),
            )
            .passing(),
        );
    }
    let versions = status.nodes.iter().filter_map(|node| node.layout_version);
    let newest = versions.max().unwrap_or(0).max(status.layout_version);
    let behind: Vec<&str> = status
        .nodes
        .iter()
        .filter(|node| node.layout_version.is_some_and(|version| version < newest))
        .map(|node| node.name.as_str())
        .chain((status.layout_version < newest).then_some("the process that answers"))
        .collect();
    // While partitions move there is a new version every second.
    if !behind.is_empty() && status.partitions.moving == 0 {
        findings.push(
            problem(
                FindingCode::LayoutBehind,
                "",
                format!("Some processes use a layout older than version {newest}: {}.", behind.join(", ")),
                wait(Some(60), "Wait a few seconds. If this persists, check the logs of these processes and their connection to the control set."),
            )
            .passing(),
        );
    }
}
