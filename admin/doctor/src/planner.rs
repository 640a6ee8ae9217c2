//! Plans the way from a cluster's faults back to health (docs/internals/design/health.md). Pure.
//!
//! A status has one plan, and all findings about nodes and disks share it. The plan first tries to bring back what is away. Its
//! fallback assumes that all of that is lost, and is printed only if it has led to health on a copy of the layout.

mod attempts;
mod faults;
mod hardware;
mod repair;
mod trial;

pub(crate) use attempts::{merge_restored, wait_for_merge};
pub(crate) use faults::{
    folder_of, has_damaged_index, is_given_up, is_nearly_full, is_rebuild_confirmed, is_slow,
};
pub(crate) use repair::salvage;
pub(crate) use trial::{applied, disk_name};

use crate::advice::{inspect, look_again, manual};
use faults::Faults;
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};
use std::hash::{DefaultHasher, Hash, Hasher};
use trial::Trial;

/// Returns the steps that bring the nodes and disks of `status` back to health, or none if they need nothing.
///
/// This simulates moves, which takes seconds for the largest layouts. A healthy cluster needs no simulation.
pub fn plan(status: &ClusterStatus) -> Vec<Step> {
    let Some(layout) = status.layout.as_deref() else {
        return Vec::new();
    };
    let faults = Faults::of(status, layout);
    let mut trial = Trial::new(status, layout, &faults);
    let missed = faults.missed(status, trial.needs_recovery());
    let can_join = missed.nodes.is_empty() || trial.can_join();
    let mut attempts = attempts::revivals(&missed, can_join);
    if let Some(mut steps) = attempts::while_undecided(status, &attempts, trial.lacks_sources()) {
        trial.warn_of_outages(&mut steps);
        return steps;
    }
    trial.warn_of_outages(&mut attempts);
    if !can_join {
        attempts.extend(attempts::rebuild_folders(status, trial.has_control()));
    }

    let mut steps = Vec::new();
    if trial.has_control() {
        steps.extend(attempts::wait_for_disks(status));
        // The check of a disk can take hours, so in an outage the attempts come first.
        if !attempts.is_empty() && trial.is_available() && trial.return_disks() {
            steps.append(&mut trial.steps);
            steps.push(look_again());
            attempts[0].is_fallback = true;
        }
    }

    let mut rest = match trial.heal() {
        Some(()) => trial.steps,
        None if faults.working.is_empty() => vec![Step::new(StepAction::Restore,
            "Create a new store, because no disk is left. Or put a backup in place, and run `ringfort cluster restore` with the \
             --data of each node.").giving_up_data()],
        None => vec![manual(
            "Keep all disks, and give up nothing: Ringfort has found no steps that end in health. Add nodes or disks, and look \
             again. Otherwise stop the store, and restore a backup or save the objects with the command `extract`.",
        )],
    };
    if !attempts.is_empty() && !rest.is_empty() {
        rest[0] = rest[0].clone().only_if(&attempts::all_are_lost(&missed));
    }
    steps.extend(attempts.into_iter().chain(rest));
    steps
}

/// The step that stands in for a plan that is not ready.
pub fn still_planning() -> Step {
    inspect(
        "Give up nothing yet: the steps are not ready. Run `ringfort doctor` again in a minute, on the same node.",
    )
}

/// A hash of the faults and settings that shape a plan. It ignores the progress of moves, and small changes of free space.
pub fn fingerprint(status: &ClusterStatus) -> u64 {
    let mut hasher = DefaultHasher::new();
    let control = &status.control;
    (
        &control.members,
        &control.answering,
        &control.lost,
        &control.recovering,
    )
        .hash(&mut hasher);
    (
        status.replicas,
        status.features.level,
        status.may_need_old_disks(),
    )
        .hash(&mut hasher);
    is_rebuild_confirmed(status).hash(&mut hasher);
    if let Some(layout) = &status.layout {
        (
            layout.era.0,
            layout.partition_count(),
            layout.is_balancing_paused,
        )
            .hash(&mut hasher);
    }
    for process in &status.processes {
        (&process.report.unheard, process.report.arrival.is_some()).hash(&mut hasher);
    }
    for node in &status.nodes {
        (&node.id, node.is_reachable, &node.watch.standing).hash(&mut hasher);
    }
    for (_, disk) in status.disks() {
        let fault = disk.fault.as_ref().map(std::mem::discriminant);
        let ended = disk.backlog.as_ref().map_or(0, |it| it.ended_in.len());
        (&disk.id, &disk.standing, disk.weight_bytes, fault, ended).hash(&mut hasher);
        (
            disk.writes_closed.is_some(),
            disk.is_absent,
            is_nearly_full(disk),
            is_slow(disk),
            disk.scrub_failure().is_some(),
        )
            .hash(&mut hasher);
    }
    hasher.finish()
}

/// Adds the plan's warnings about outages to steps that are not part of it.
pub(crate) fn warn_of_outages(status: &ClusterStatus, steps: &mut [Step]) {
    if let Some(layout) = status.layout.as_deref().filter(|_| !steps.is_empty()) {
        Trial::new(status, layout, &Faults::of(status, layout)).warn_of_outages(steps);
    }
}

/// Returns what to do about `changes` if the layout refuses to give up, drain or remove something. Faults come first. A healthy
/// cluster gets the steps that empty that node or disk.
pub fn after_refusal(status: &ClusterStatus, changes: &[WantedChange]) -> Vec<Step> {
    let leaving = Vec::from_iter(changes.iter().filter_map(leaving));
    let Some(layout) = status.layout.as_deref().filter(|_| !leaving.is_empty()) else {
        return Vec::new();
    };
    // The refusal may have another reason, such as a mistake in another flag.
    let alone = changes.iter().filter(|it| self::leaving(it).is_some());
    if applied(layout, alone.cloned().collect()).is_some() {
        return Vec::new();
    }
    let is_leaving = |node: &str, disk: &str| {
        (leaving.iter()).any(|it| *it == node || (it.len() >= 8 && disk.starts_with(it)))
    };
    let mut disks = status.disks();
    let Some((node, _)) =
        disks.find(|(node, disk)| disk.partitions > 0 && is_leaving(&node.name, &disk.id))
    else {
        return Vec::new();
    };
    if !status.steps.is_empty() {
        return status.steps.clone();
    }

    let faults = Faults::of(status, layout);
    let mut trial = Trial::new(status, layout, &faults);
    if trial.drain(&leaving) || (trial.use_empty_disks() && trial.drain(&leaving)) {
        return trial.steps;
    }
    let add = match leaving.contains(&node.name.as_str()) {
        true => hardware::further_node(node),
        false => hardware::further_disks(&node.name, 1),
    };
    vec![add, manual("Then repeat this command for the next steps.")]
}

/// The node or disk that a change takes out of use.
pub fn leaving(change: &WantedChange) -> Option<&str> {
    use WantedChange::{Drain, Out, Remove};
    match change {
        Drain { what } | Out { what } | Remove { what } => Some(what),
        _ => None,
    }
}

/// Whether the plan asks for more than patience.
pub(crate) fn needs_operator(status: &ClusterStatus) -> bool {
    let mut steps = status.steps.iter();
    steps.any(|it| !matches!(it.action, StepAction::Wait { .. }))
}
