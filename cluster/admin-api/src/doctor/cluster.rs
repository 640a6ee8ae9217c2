//! Findings about the whole cluster: replicas, moves, the control set, zones, releases, what the process sees.

use super::{note, problem};
use crate::health::Finding;
use crate::message::{ClusterStatus, DiskState, NodeState};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if status.cluster_id.is_none() {
        findings.push(problem(
            "not-formed",
            "",
            "The cluster has not formed yet: not all of the nodes that `ringfort cluster init` was told to expect have \
             joined."
                .to_owned(),
            "Start the missing nodes with their join tokens; `ringfort cluster token --role node` creates more.",
        ));
        return;
    }
    replicas(status, findings);
    places(status, findings);
    moves(status, findings);
    control(status, findings);
    zones(status, findings);
    releases(status, findings);
    views(status, findings);
}

/// Names, separated by commas.
fn names<'a>(nodes: impl Iterator<Item = &'a NodeState>) -> String {
    let names: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
    names.join(", ")
}

fn replicas(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let (replication, partitions) = (&status.replication, &status.partitions);
    let without_quorum = replication.without_quorum.max(partitions.without_quorum);
    if without_quorum > 0 {
        let or_fragments = if replication.has_codes {
            ", or enough fragments"
        } else {
            ""
        };
        let silent = names(status.nodes.iter().filter(|node| !node.is_reachable));
        let remedy = match silent.as_str() {
            "" => "Bring back the disks named below. If a majority of a partition's replicas is lost for good, `ringfort \
                   unsafe-recover` continues with the rest, but what only the lost ones held is gone."
                .to_owned(),
            silent => format!(
                "Start {silent} again first: each node that returns may restore the majority of some partitions."
            ),
        };
        findings.push(
            problem(
                "partitions-without-quorum",
                "",
                format!(
                    "{without_quorum} of {} partitions lack a majority of their replicas{or_fragments}: requests for their keys get 503.",
                    partitions.total
                ),
                remedy,
            )
            .passing(),
        );
    }
    if replication.seen_by.is_none() {
        findings.push(
            problem(
                "replication-unknown",
                "",
                replication.sentence.clone(),
                format!(
                    "Start a node of the control set ({}): until one answers, lost replicas are not rebuilt.",
                    status.control.members.join(", ")
                ),
            )
            .passing(),
        );
    } else if replication.partitions_short > 0 {
        let remedy = match replication.left_s {
            Some(_) => {
                "Nothing, if the replicas are being rebuilt: `ringfort status` shows the progress. If they wait for a node \
                 or disk, see the findings about it."
            }
            None => {
                "See the findings about nodes and disks: the missing replicas are on one of them. If it is out, \
                 `ringfort layout plan` shows whether the other disks have room for them."
            }
        };
        findings
            .push(problem("partitions-short", "", replication.sentence.clone(), remedy).passing());
    } else if partitions.degraded > 0 {
        findings.push(
            problem(
                "views-differ",
                "",
                replication.sentence.clone(),
                "Check the network between this process and the nodes that it does not reach.",
            )
            .passing(),
        );
    } else if !replication.is_whole {
        findings.push(note(
            "replicas-differ",
            "",
            replication.sentence.clone(),
            "Nothing: the next sweep repairs it, usually within a minute. `ringfort repair` does it now. If it lasts, \
             see `ringfort jobs --errors`, and look for unreadable objects with `ringfort verify --objects`.",
        ));
    }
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
    let empty = named(|disk| disk.partitions == 0);
    let needed = usize::from(status.replicas);
    if used.len() < needed {
        // Who is to be emptied may have to stay.
        let to_use = match empty.is_empty() {
            true => named(|_| true),
            false => empty,
        };
        if let Some(name) = to_use.first() {
            findings.push(problem(
                "too-few-disks-used",
                "",
                format!(
                    "Only {} disks have a weight, but {needed} replicas need as many: nothing can be rebuilt or moved. \
                     These are unused because they have no weight: {}.",
                    used.len(),
                    to_use.join(", ")
                ),
                format!("Run `ringfort layout apply --use {name}`."),
            ));
        }
    } else if let Some(name) = empty.first() {
        findings.push(note(
            "disks-unused",
            "",
            format!(
                "These are empty and get no data, because they have no weight: {}.",
                empty.join(", ")
            ),
            format!("Run `ringfort layout apply --use {name}`, or `--remove {name}` if you do not need it."),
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
            "moves-paused",
            "",
            "Moves that only balance or empty nodes are paused; none is waiting.".to_owned(),
            "Run `ringfort layout resume`, so that the next change of the layout is carried out.",
        )),
        waiting => {
            let waiting = waiting.map_or("an unknown number of replicas".to_owned(), |count| {
                format!("{count} replicas")
            });
            findings.push(problem(
                "moves-paused",
                "",
                format!("Moves that only balance or empty nodes are paused. Waiting to be copied: {waiting}."),
                match replication.can_abort {
                    true => "Run `ringfort layout resume` to continue, or `ringfort layout abort` to undo the change.",
                    false => "Run `ringfort layout resume` to continue.",
                },
            ));
        }
    }
}

fn control(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let control = &status.control;
    let (members, answering) = (control.members.len(), control.answering.len());
    let most = members / 2 + 1;
    let is_aside = |name| control.lost.contains(name) || control.recovering.contains(name);
    let silent: Vec<&str> = control
        .members
        .iter()
        .filter(|name| !control.answering.contains(name) && !is_aside(name))
        .map(String::as_str)
        .collect();
    aside(status, findings);
    if answering < most {
        findings.push(
            problem(
                "control-without-majority",
                "",
                format!(
                    "Only {answering} of the {members} nodes of the control set answer and can decide: nothing can join or \
                     move, and lost replicas are not rebuilt."
                ),
                match silent.is_empty() {
                    true => "See the findings about the nodes that cannot decide.".to_owned(),
                    false => format!("Start {} again.", silent.join(", ")),
                },
            )
            .passing(),
        );
    } else if members > 1 && answering == most && !silent.is_empty() {
        let others = match others_for_control(status, members) {
            Some(names) => {
                format!(
                    ", or replace the nodes that do not answer: `ringfort layout apply --control {names}`"
                )
            }
            None => String::new(),
        };
        findings.push(
            problem(
                "control-without-margin",
                "",
                format!(
                    "{} of the {members} nodes of the control set do not answer. If one more fails, nothing can join or \
                     move, and lost replicas are not rebuilt.",
                    members - answering
                ),
                format!("Start {} again{others}.", silent.join(", ")),
            )
            .passing(),
        );
    }
    let able: Vec<&NodeState> = status
        .nodes
        .iter()
        .filter(|node| node.watch.standing != "out")
        .collect();
    if members > 0 && members.is_multiple_of(2) {
        findings.push(problem(
            "control-even",
            "",
            format!("The control set has {members} nodes. One node fewer would survive just as many failures."),
            "Run `ringfort layout apply --control …` with 1, 3 or 5 nodes.",
        ));
    } else if let Some(names) = others_for_control(status, 3).filter(|_| members == 1) {
        findings.push(note(
            "control-alone",
            "",
            format!(
                "{} alone decides the layout: without it, nothing can join or move, and lost replicas are not rebuilt.",
                control.members.join(", ")
            ),
            format!("Run `ringfort layout apply --control {names}`."),
        ));
    }
    let zone_of = |name: &String| {
        let node = status.nodes.iter().find(|node| node.name == *name);
        node.map_or("", |node| node.zone.as_str())
    };
    let zones: BTreeSet<&str> = control.members.iter().map(zone_of).collect();
    let all: BTreeSet<&str> = able.iter().map(|node| node.zone.as_str()).collect();
    if members >= 3 && zones.len() == 1 && all.len() > 1 {
        findings.push(problem(
            "control-in-one-zone",
            "",
            format!(
                "All nodes of the control set are in zone {}: if that zone fails, lost replicas are not rebuilt.",
                zones.first().copied().unwrap_or("")
            ),
            "Run `ringfort layout apply --control …` with nodes of different zones.",
        ));
    }
}

/// So many nodes that could decide the layout: those that do and answer, then others, of further zones first.
fn others_for_control(status: &ClusterStatus, count: usize) -> Option<String> {
    let control = &status.control;
    let mut able: Vec<&NodeState> = status
        .nodes
        .iter()
        .filter(|node| node.is_reachable && node.watch.standing != "out")
        .filter(|node| !control.lost.contains(&node.name))
        .collect();
    let mut chosen: Vec<&NodeState> = Vec::new();
    while chosen.len() < count && !able.is_empty() {
        let is_new = |node: &NodeState| !control.answering.contains(&node.name);
        let is_repeated = |node: &NodeState| chosen.iter().any(|one| one.zone == node.zone);
        let best = (0..able.len()).min_by_key(|at| (is_new(able[*at]), is_repeated(able[*at])))?;
        chosen.push(able.remove(best));
    }
    (chosen.len() == count).then(|| {
        let names: Vec<&str> = chosen.iter().map(|node| node.name.as_str()).collect();
        names.join(",")
    })
}

/// Nodes that answer and decide nothing.
fn aside(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let control = &status.control;
    for name in &control.lost {
        findings.push(problem(
            "control-lost",
            name,
            format!("{name} has lost its `control` file and can no longer take part in decisions about the layout."),
            "Replace it in the control set: `ringfort layout apply --control …`. If too few nodes are left to decide that, \
             run `ringfort unsafe-recover` without --give-up.",
        ));
    }
    if !control.recovering.is_empty() {
        findings.push(
            problem(
                "recovery-pending",
                "",
                format!(
                    "A recovery was started but is not in effect. Until it is finished, these nodes decide nothing: {}.",
                    control.recovering.join(", ")
                ),
                "Run the same `ringfort unsafe-recover` again to finish it. If the lost nodes are back, `ringfort \
                 unsafe-recover --abandon` ends it and gives up nothing; all nodes must answer for that.",
            )
            .passing(),
        );
    }
}

fn zones(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let holding = status
        .nodes
        .iter()
        .filter(|node| node.watch.standing != "out");
    let zones: BTreeSet<&str> = holding.map(|node| node.zone.as_str()).collect();
    let are_named = zones.iter().any(|zone| !zone.is_empty());
    if are_named && zones.len() < usize::from(status.replicas) {
        findings.push(problem(
            "too-few-zones",
            "",
            format!(
                "There are {} zones for {} replicas: if a zone fails, some partitions lose more than one replica.",
                zones.len(),
                status.replicas
            ),
            "Add nodes in other zones, or correct the names: `ringfort layout apply --zone NODE=ZONE`.",
        ));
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
            "releases-mixed",
            "",
            format!(
                "Processes run different releases: {}.",
                mix.collect::<Vec<_>>().join("; ")
            ),
            "Finish the upgrade: only consecutive releases work together.",
        ));
    }
}

/// Where the answering process disagrees with what the nodes report.
fn views(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    if !status.is_ready && status.partitions.without_quorum == 0 {
        findings.push(
            problem(
                "not-ready",
                "",
                format!("The process that answers is not ready: {}.", status.reason),
                "Check its network and its log. Load balancers should not send it requests meanwhile.",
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
                "layout-behind",
                "",
                format!("Some processes use a layout older than version {newest}: {}.", behind.join(", ")),
                "Wait a few seconds. If this persists, check the logs of these processes and their connection to the control set.",
            )
            .passing(),
        );
    }
}
