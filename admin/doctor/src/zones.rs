//! The finding for a cluster whose data is in fewer zones than it has replicas.

use crate::advice::{change, inspect, manual, planned_or};
use crate::planner::applied;
use crate::problem;
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_admin_api::step::{Step, StepAction};
use std::collections::BTreeSet;

pub(crate) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let nodes = status.nodes.iter().filter(|it| it.watch.standing != "out");
    let used = nodes.clone().filter(|it| !it.disks.iter().all(is_unused));
    let zones: BTreeSet<&str> = used.map(|it| it.zone.as_str()).collect();
    let replicas = usize::from(status.replicas);
    if zones.len() >= replicas || nodes.clone().all(|it| it.zone.is_empty()) {
        return;
    }

    let can_help =
        |it: &&NodeState| it.is_reachable && !it.disks.is_empty() && !zones.contains(&*it.zone);
    let idle = Vec::from_iter(nodes.filter(can_help).map(|it| it.name.as_str()));
    let steps = match idle.is_empty() {
        true => further_zones(replicas - zones.len()).into(),
        false => vec![use_nodes(status, &idle)],
    };
    let what = format!(
        "There are {} zones for {replicas} replicas. Only zones that hold data count.",
        zones.len()
    );
    let steps = planned_or(status, steps);
    let finding = problem(FindingCode::TooFewZones, "", what, steps);
    findings.push(finding.risking("If a zone fails, some partitions lose more than one replica."));
}

/// Whether a disk has no data and gets none. A disk that is out does not count, because it has a finding of its own.
fn is_unused(disk: &DiskState) -> bool {
    disk.weight_bytes == 0 && disk.partitions == 0 && disk.standing != "out"
}

/// The step that gives data to these nodes, or that shows why the layout refuses.
fn use_nodes(status: &ClusterStatus, names: &[&str]) -> Step {
    let flags = String::from_iter(names.iter().map(|it| format!(" --use {}", quoted(it))));
    let changes = names.iter().map(|it| WantedChange::Use {
        what: (*it).to_owned(),
    });
    let layout = status.layout.as_deref();
    match layout.is_some_and(|it| applied(it, changes.collect()).is_none()) {
        true => inspect(format!(
            "`ringfort layout plan{flags}` says why the other zones cannot be used yet."
        )),
        false => change(format!(
            "Run `ringfort layout apply{flags}` to spread the replicas over the other zones."
        )),
    }
}

fn further_zones(count: usize) -> [Step; 2] {
    let action = StepAction::AddHardware {
        count: count as u64,
        node: None,
        zone: None,
        replaces: None,
    };
    let add = format!(
        "Add nodes in new zones ({count} at least): get a token for each with `ringfort cluster token --role node`, and start it \
         with --join and --zone. `doctor` then prints the command that gives them data."
    );
    let rename = manual("Correct them with `ringfort layout apply --zone NODE=ZONE`.");
    [
        Step::new(action, add),
        rename.only_if("only the names are wrong"),
    ]
}
