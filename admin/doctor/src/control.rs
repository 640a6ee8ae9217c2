//! Findings about the control set: its margin, its shape, and members that decide nothing.

use super::causes::absence_code;
use super::{note, problem};
use crate::advice::{change, inspect, planned, wait};
use crate::planner::{applied, merge_restored, wait_for_merge};
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::control_set::{self, Candidate};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_wire::message::{DiskFault, DiskNote};
use std::collections::BTreeMap;

const NO_DECISIONS: &str = "nothing can join or move, and lost replicas are not rebuilt";

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    aside(status, findings);
    findings.extend(control_margin(status));
    control_shape(status, findings);
}

/// Members of the control set that do not answer.
fn control_margin(status: &ClusterStatus) -> Option<Finding> {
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
    let finding = if answering < most {
        problem(
            FindingCode::ControlWithoutMajority,
            "",
            format!(
                "Only {answering} of the {members} nodes of the control set answer and can decide."
            ),
            planned(status),
        )
        .risking(format!("Until it has a majority, {NO_DECISIONS}."))
    } else if members > 1 && answering == most && !silent.is_empty() {
        problem(
            FindingCode::ControlWithoutMargin,
            "",
            format!("Only {answering} of the {members} nodes of the control set answer."),
            planned(status),
        )
        .risking(format!("If one more fails, {NO_DECISIONS}."))
    } else {
        return None;
    };
    let mut nodes = status.nodes.iter();
    let down = nodes.find(|node| !node.is_reachable && silent.contains(&node.name.as_str()));
    Some(match down {
        Some(node) => finding.passing().caused_by(absence_code(node), &node.name),
        None => finding.passing(),
    })
}

/// A control set that survives less than the cluster would allow.
fn control_shape(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let control = &status.control;
    let members = control.members.len();
    let run = |command: Option<String>| match command {
        Some(command) => vec![change(format!("Run {command}."))],
        None => planned(status),
    };
    if members > 0 && members.is_multiple_of(2) {
        let choose = |count| propose(status, count, count);
        findings.push(problem(
            FindingCode::ControlEven,
            "",
            format!("The control set has {members} nodes. One node fewer would survive just as many failures."),
            run(choose((members + 1).min(5)).or_else(|| choose(members - 1))),
        ));
    } else if members == 1
        && let Some(command) = propose(status, 3, 3)
    {
        findings.push(note(
            FindingCode::ControlAlone,
            "",
            format!(
                "{} alone decides the layout: without it, {NO_DECISIONS}.",
                control.members.join(", ")
            ),
            run(Some(command)),
        ));
    }
    // For each zone: its members, and its nodes that could be members.
    let mut zones: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for node in &status.nodes {
        let (seated, able) = zones.entry(&node.zone).or_default();
        *seated += usize::from(control.members.contains(&node.name));
        *able += usize::from(node.watch.standing != "out");
    }
    let fits = |most: usize| zones.values().map(|it| it.1.min(most)).sum::<usize>() >= members;
    if let Some((zone, (seated, _))) = zones.iter().find(|(_, it)| it.0 > members / 2)
        && (fits(members / 2) || (*seated == members && members >= 3 && fits(members - 1)))
    {
        let finding = problem(
            FindingCode::ControlInOneZone,
            "",
            format!("{seated} of the {members} nodes of the control set are in zone {zone}."),
            run(propose(status, members, *seated - 1)),
        );
        findings.push(finding.risking(format!("If that zone fails, {NO_DECISIONS}.")));
    }
}

/// The command that makes `count` able nodes the control set, with at most `zone_max` in one zone; `None` if it would be refused.
fn propose(status: &ClusterStatus, count: usize, zone_max: usize) -> Option<String> {
    let able = (status.nodes.iter())
        .filter(|node| node.is_reachable && node.watch.standing != "out")
        .filter(|node| !status.control.lost.contains(&node.name))
        .map(|node| Candidate {
            name: &node.name,
            zone: &node.zone,
            rank: u8::from(!status.control.answering.contains(&node.name)),
        });
    let names = control_set::choose(&Vec::from_iter(able), count, zone_max)?;
    let nodes = names.iter().map(|it| (*it).to_owned()).collect();
    if let Some(layout) = &status.layout {
        applied(layout, vec![WantedChange::Control { nodes }])?;
    }
    (status.control.answering.len() > status.control.members.len() / 2)
        .then(|| control_command(&names))
}

fn control_command(names: &[impl std::borrow::Borrow<str>]) -> String {
    format!(
        "`ringfort layout apply --control {}`",
        quoted(&names.join(","))
    )
}

/// Nodes that answer and decide nothing.
fn aside(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let control = &status.control;
    let members = control.members.len();
    for name in &control.lost {
        let choose = |count| propose(status, count, count);
        let remedy = match (choose(members), choose(1)) {
            (Some(command), _) => {
                vec![change(format!("Replace it in the control set: {command}."))]
            }
            // The node has forgotten its promises. Once it has left the control set, they no longer bind it, and it can return.
            (None, Some(command)) if status.nodes.iter().all(|it| it.is_reachable) => vec![
                change(format!("Take it out of the control set: run {command}.")),
                wait(Some(10), "Wait ten seconds."),
                change(format!(
                    "Take it in again: run {}.",
                    control_command(&control.members)
                )),
            ],
            _ => planned(status),
        };
        let what = format!(
            "Node {name} has lost its `control` file: it can no longer take part in decisions about the layout."
        );
        let risk = format!("Without a majority of the control set, {NO_DECISIONS}.");
        findings.push(problem(FindingCode::ControlLost, name, what, remedy).risking(risk));
    }
    if !control.recovering.is_empty() {
        findings.push(
            problem(
                FindingCode::RecoveryPending,
                "",
                format!(
                    "A recovery was started but is not in effect. Until it is finished, these nodes decide nothing: {}.",
                    control.recovering.join(", ")
                ),
                planned(status),
            )
            .passing(),
        );
    }
}

/// Restored copies. It runs last, and replaces the findings whose remedies would mislead.
pub(super) fn restored(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    use FindingCode::*;
    const STUCK: [FindingCode; 3] = [ControlLost, ControlWithoutMajority, PartitionsWithoutQuorum];
    let pending = (
        DiskFault::Restored,
        RestorePending,
        "Restored copies are waiting",
        merge_restored(),
    );
    let merging = (
        DiskFault::Merging,
        RestoreMerging,
        "Copies are being merged",
        wait_for_merge(),
    );
    for (fault, code, state, remedy) in [pending, merging] {
        let disks = Vec::from_iter(status.disks().filter(|(_, it)| it.fault == Some(fault)));
        if !disks.is_empty() {
            findings.retain(|it| it.code != DiskClosed || disks.iter().all(|d| d.1.id != it.about));
            findings.retain(|it| STUCK.iter().all(|code| it.code != *code));
            findings.retain(|it| it.code != RemovedNodeRunning);
            let what = format!("{state}, on {} of the disks.", disks.len());
            let finding = problem(code, "", what, remedy).risking("Requests get 503 meanwhile.");
            findings.push(finding.passing());
        }
    }
    let disk_with = |note: DiskNote| status.disks().find(|it| note.is_in(&it.1.recovery));
    if let Some((node, disk)) = disk_with(DiskNote::CopyNotRestored) {
        let what = super::disks::name(node, disk) + " was copied while it ran, or after a crash.";
        let remedy = "If the store comes from a backup, stop every node, and run `ringfort cluster restore` on each. \
                      If you only moved disks that were not in use, delete their files `member/running`, and restart.";
        let finding = problem(CopyNotRestored, "", what, remedy);
        findings.push(finding.risking("Objects of any age may be missing or unreadable."));
    }
    if disk_with(DiskNote::PerhapsDeleted).is_some() {
        let what = "The merge has found objects, access keys or roles that were perhaps deleted.";
        let remedy = "`ringfort unsafe-recover --restored` lists them.";
        findings.push(note(PerhapsDeleted, "", what.to_owned(), inspect(remedy)));
    }
}
