//! The steps for damaged versions. Everything that may bring them back comes before the step that accepts their loss.

use crate::advice::{accept, inspect, manual, planned, reconnect, restart, run};
use crate::planner::{still_planning, warn_of_outages};
use ringfort_admin_api::damage::{CATALOG, DamageCause, DamageGroup};
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_wire::message::DiskFault;

pub(crate) const EXTRACT: &str = "Stop every node, and run `ringfort extract --versions --disk FOLDER --to EMPTY_FOLDER` with a --disk for every \
                       disk, old ones too. Then start the nodes, and upload the missing objects. Upload a noncurrent version under \
                       another key, or it would replace newer data.";

pub(super) fn steps(status: &ClusterStatus, group: &DamageGroup) -> Vec<Step> {
    let mut steps = vec![inspect("`ringfort damage list` names them.")];
    let check = run("`ringfort damage check` reads them again, and confirms a repair.");
    let replace = manual(group.cause.remedy(&group.subject, &[], &group.remotes));
    if group.cause == DamageCause::BodyLost {
        if is_too_early(status) {
            steps.extend(planned(status));
            return steps;
        }
        if status.replicas == 1 {
            steps.push(run("Run `ringfort scrub --wait`: it retries bad sectors."));
        }
        steps.push(check);
        steps.extend(from_disks(status, group));
        steps.push(replace.only_if("they stay unreadable"));
    } else {
        steps.extend([replace, check]);
    }
    steps.extend(give_up(group));
    steps
}

/// Whether the plan is not ready, or a disk that may hold the versions is about to serve.
fn is_too_early(status: &ClusterStatus) -> bool {
    let mut disks = status.disks().filter(|(_, it)| !it.is_given_up);
    status.steps == [still_planning()] || disks.any(|(_, it)| it.fault == Some(DiskFault::Opening))
}

/// Returns the plan's attempts to bring nodes and disks back, then the steps of `others` that the plan lacks. The order matters
/// because a loss is printed above the plan.
fn after_attempts(status: &ClusterStatus, mut others: Vec<Step>) -> Vec<Step> {
    others.retain(|other| status.steps.iter().all(|it| it.action != other.action));
    warn_of_outages(status, &mut others);
    let attempts = status.steps.iter().filter(|it| {
        matches!(
            it.action,
            StepAction::Restart { .. } | StepAction::Reconnect { .. }
        )
    });
    attempts
        .cloned()
        .map(Step::fallback)
        .chain(others)
        .collect()
}

/// A check does not wait for nodes and disks that are out, so they may still hold what it calls lost.
fn from_disks(status: &ClusterStatus, group: &DamageGroup) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut has_old_disks = !group.disks.is_empty();
    for node in &status.nodes {
        let name = &node.name;
        if !node.is_reachable && node.watch.standing == "out" {
            has_old_disks = true;
            if node.disks.iter().any(|it| !is_given_up(status, &it.id)) {
                let text = format!("If you can, start {name}: it may hold them.");
                steps.push(restart(name, text).fallback());
            }
        }
        let closed = node
            .disks
            .iter()
            .filter(|it| it.is_absent || it.writes_closed.is_some());
        for disk in closed {
            let id = &disk.id;
            if (group.disks.contains(id) || disk.is_replaced()) && !is_given_up(status, id) {
                let text = format!(
                    "If you still have disk {id} of {name}, mount it unchanged, and restart {name}. If another disk has its folder, add a further one to --disk (a server: to --data)."
                );
                steps.push(reconnect(name, Some(id), text).fallback());
            }
        }
    }
    let mut steps = after_attempts(status, steps);
    let extract = Step::new(StepAction::Extract, EXTRACT);
    if group.subject == CATALOG {
        steps.push(extract.only_if("a bucket's record stays unreadable"));
    } else if has_old_disks {
        steps.push(
            extract.only_if(
                "they stay unreadable, and you still have a disk that has failed or is out",
            ),
        );
    }
    steps
}

/// The cluster never again reads a disk that a recovery has given up.
fn is_given_up(status: &ClusterStatus, id: &str) -> bool {
    let mut disks = status.layout.iter().flat_map(|layout| &layout.disks);
    disks.any(|disk| disk.is_given_up() && disk.id.to_string() == id)
}

fn give_up(group: &DamageGroup) -> Vec<Step> {
    let command = format!("`ringfort damage accept {}`", selection(group));
    let effect = match group.subject.as_str() {
        CATALOG => "deletes that record",
        _ => "deletes nothing",
    };
    let accept = accept(format!("{command} ends this problem and {effect}."));
    vec![accept.only_if("they are lost for good")]
}

fn selection(group: &DamageGroup) -> String {
    match &group.examples[..] {
        examples if group.subject == CATALOG => {
            let key = examples.first().map_or("RECORD", |it| &it.key);
            format!("--bucket {CATALOG} --key={}", quoted(key))
        }
        [only] if group.versions == 1 && !only.key.contains(char::is_control) => format!(
            "--bucket {} --key={} --version-id={}",
            quoted(&only.bucket),
            quoted(&only.key),
            quoted(&only.version_id)
        ),
        _ => "--all".to_owned(),
    }
}
