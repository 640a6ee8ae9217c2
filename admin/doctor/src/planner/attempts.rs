//! The steps that bring nodes, links and disks back as they are. They change no layout, so they need no trial.

use super::faults::{DeadDisk, Missed, has_damaged_index};
use crate::advice::{look_again, manual, reconnect, restart, wait};
use crate::processes::running;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_ring::id::NodeId;
use ringfort_wire::message::DiskFault;

/// How many nodes, disks or links get steps of their own. Many findings repeat the plan, so it must stay short.
const LISTED_MAX: usize = 8;
/// In the reason of a disk that cannot open, although its data may be intact.
const IDENTITY_LOST: &str = "the identity of this disk is lost";

/// One attempt for each node and disk. Each is a fallback of the one before, so that a failure skips none of the others.
pub(super) fn revivals(missed: &Missed<'_>, can_join: bool) -> Vec<Step> {
    let mut steps = Vec::new();
    for node in missed.nodes.iter().take(LISTED_MAX) {
        let name = &node.name;
        steps.push(restart(name, format!("Start {name} again, with its usual command. If it does not start, its log says why.")));
        let repair = format!(
            "If {name} runs, repair the network to {}. If it has a new address, restart this process with `--peer HOST:PORT`.",
            node.address
        );
        steps.push(reconnect(name, None, repair));
        let rejoin = format!(
            "If {name} has lost only its --data folder, let it join with its disks: run `ringfort cluster token --role node \
             --replace {}`, and start {name} with its usual command and `--join TOKEN`.",
            quoted(name)
        );
        steps.extend(can_join.then(|| manual(rejoin)));
    }
    steps.extend(
        missed
            .disks
            .iter()
            .take(LISTED_MAX)
            .map(|it| revive_disk(it)),
    );
    if missed.nodes.len().max(missed.disks.len()) > LISTED_MAX {
        steps.push(manual(
            "Do the same for the other nodes and disks that this report names.",
        ));
    }
    for step in steps.iter_mut().skip(1) {
        step.is_fallback = true;
    }
    steps
}

/// The attempt for nodes that have their disks but not their own files, while no join is possible. The steps are manual, because
/// only the operator knows whether they apply, and with which folders.
pub(super) fn rebuild_folders(status: &ClusterStatus, has_control: bool) -> [Step; 5] {
    let lacking = match has_control {
        true => "the catalog, which records join tokens,",
        false => "the control set",
    };
    [
        manual(format!(
            "If a silent node has lost only its --data folder, keep its disks. It cannot join while {lacking} lacks a quorum, \
             but these steps keep all its data. First find authority.key and authority.crt (in the --data of one of {}) and \
             admin-token (in that of the cluster's first node), or a recovery kit.",
            status.control.members.join(", ")
        ))
        .fallback(),
        manual("Stop every node. If that node has tried to join, empty its --data folder but for its disks."),
        manual("Copy the three files into its --data folder, with mode 0600. With a kit, add `--kit FILE` to its next command instead."),
        manual(
            "On every node, run `ringfort cluster restore --atomic --data FOLDER --disk DISK`, with its own --data, and a --disk for \
             each of its disks that works. Then start them all as usual, without --join. Skip any node that has no working disk.",
        ),
        manual(
            "Run `ringfort unsafe-recover --restored` with the --data of a running node. Add `--give-up NAME` for each skipped node \
             and each other dead disk, if it is lost for good. The command shows what would be lost with those, and asks first.",
        ),
    ]
}

fn revive_disk(disk: &DeadDisk<'_>) -> Step {
    let node = &disk.node.name;
    let short = disk.state.short_id();
    let place = disk.folder.map_or(String::new(), |it| format!(" ({it})"));
    let text = match disk.has_folder {
        true => format!(
            "Bring disk {short}{place} back with its data: stop {node}, check the device and its cable, mount it again, and \
             start {node}."
        ),
        false => format!(
            "If disk {short} still works, put the disk back: mount it in a further folder, and restart {node} with that folder \
             added to its --disk list (--data for a server)."
        ),
    };
    reconnect(node, Some(&disk.state.id), text)
}

/// The condition under which the rest of the plan applies.
pub(super) fn all_are_lost(missed: &Missed<'_>) -> String {
    let nodes = missed.nodes.iter().map(|it| it.name.clone());
    let disks = missed
        .disks
        .iter()
        .map(|it| format!("disk {}", it.state.short_id()));
    match &Vec::from_iter(nodes.chain(disks))[..] {
        [one] => format!("{one} is lost for good"),
        all => format!(
            "none of {} can come back (if one does, run `doctor` again instead)",
            all.join(", ")
        ),
    }
}

/// Returns the whole plan while some hardware is intact but does not serve. Until it serves, nobody can tell what is lost.
pub(super) fn while_undecided(
    status: &ClusterStatus,
    attempts: &[Step],
    lacks_sources: bool,
) -> Option<Vec<Step>> {
    let arrivals = status
        .processes
        .iter()
        .filter_map(|it| it.report.arrival.as_ref());
    let mut steps =
        Vec::from_iter(arrivals.map(|it| manual(format!("Give up nothing. Node {it}."))));
    let resort = last_resort(status, lacks_sources).filter(|_| steps.is_empty());
    steps.extend(
        status
            .disks()
            .filter_map(|(node, disk)| cure(status, node, disk)),
    );
    steps.extend(broken_links(status).take(LISTED_MAX));
    steps.dedup();
    steps.truncate(LISTED_MAX);
    if steps.is_empty() && resort.is_none() {
        return None;
    }

    let is_cured = !steps.is_empty();
    steps.extend(is_cured.then(look_again));
    steps.extend(attempts.iter().map(|it| Step {
        is_fallback: it.is_fallback || is_cured,
        ..it.clone()
    }));
    steps.extend(resort.filter(|_| !is_cured).map(|step| match attempts {
        [] => step,
        _ => step.only_if("that does not help"),
    }));
    Some(steps)
}

/// What to do about a disk whose device is not at fault.
fn cure(status: &ClusterStatus, node: &NodeState, disk: &DiskState) -> Option<Step> {
    let name = &node.name;
    Some(match disk.fault.filter(|_| !disk.is_given_up)? {
        DiskFault::Failed if has_damaged_index(disk) => restart(
            name,
            format!(
                "Keep the disk, and restart {name}. It then rebuilds the index, which can take hours on a large disk."
            ),
        ),
        DiskFault::IndexAway => reconnect(
            name,
            Some(&disk.id),
            format!(
                "Keep the disk: its objects are intact. Make the --index-dir of {name} usable again, then restart {name}. If you \
             replace that device, first create an empty file `new-disk` in that folder."
            ),
        ),
        DiskFault::Opening => wait(
            None,
            format!("Wait, and do not restart {name}: its log shows the progress."),
        ),
        DiskFault::Superseded => restart(
            name,
            format!(
                "Stop the other machine that runs as {name}, then restart this one. Keep both disks until then."
            ),
        ),
        DiskFault::Misplaced => {
            let mut disks = status.disks();
            let (owner, _) = disks.find(|(_, it)| it.id == disk.id && it.is_in_layout)?;
            let text = format!(
                "Disk {} belongs to node {}. Stop {name}, and move the disk back.",
                disk.short_id(),
                owner.name
            );
            reconnect(&owner.name, Some(&disk.id), text)
        }
        DiskFault::Failed
        | DiskFault::Unresponsive
        | DiskFault::NotMounted
        | DiskFault::Unconfirmed
        | DiskFault::OldCopy
        | DiskFault::Restored
        | DiskFault::Merging => return None,
    })
}

/// One step for each node that some nodes hear and others do not. Such a node runs, so it is not lost.
fn broken_links(status: &ClusterStatus) -> impl Iterator<Item = Step> {
    let counts = |node: &NodeState| node.is_reachable && node.watch.standing != "out";
    let witnesses =
        Vec::from_iter(running(status).filter(|process| {
            (status.nodes.iter()).any(|it| it.name == process.name && counts(it))
        }));
    let nodes = status
        .nodes
        .iter()
        .filter(move |it| counts(it) || !it.is_reachable);
    nodes.filter_map(move |node| {
        let id = NodeId::parse(&node.id)?;
        let mut others = witnesses.iter().filter(|it| !it.report.nodes.contains(&id));
        let other = &others.find(|it| it.report.unheard.contains(&id) == node.is_reachable)?.name;
        let name = &node.name;
        let text = match node.is_reachable {
            true => format!("Repair the network from {other} to {name} ({}): check firewalls, routes and name servers.", node.address),
            false => format!("Repair the network between this process and {name}, which {other} has heard from in the last seconds. If {name} has only just stopped, ask again in a minute."),
        };
        Some(reconnect(name, None, text))
    })
}

/// The command that finishes what an operator has begun with a recovery or a backup, or that saves a disk which is needed.
fn last_resort(status: &ClusterStatus, lacks_sources: bool) -> Option<Step> {
    let mut reasons = status
        .disks()
        .filter_map(|(_, it)| it.writes_closed.as_ref());
    let has = |fault| {
        status
            .disks()
            .any(|(_, it)| it.fault == Some(fault) && it.standing != "out")
    };
    if has(DiskFault::Restored) {
        Some(merge_restored())
    } else if !status.control.recovering.is_empty() {
        Some(manual(
            "Run the same `ringfort unsafe-recover` again to finish it. If the lost nodes are back, `ringfort unsafe-recover \
             --abandon` ends it and gives up nothing; all nodes must answer for that.",
        ))
    } else if has(DiskFault::OldCopy)
        || (lacks_sources && reasons.any(|it| it.contains(IDENTITY_LOST)))
    {
        let text = "Keep the disk. Unless you have a newer, complete copy of it, stop every node, run `ringfort cluster restore` \
                    with the --data of each, and do what it prints. On the original disks, add --pin none.";
        Some(Step::new(StepAction::Restore, text).giving_up_data())
    } else {
        None
    }
}

pub(crate) fn merge_restored() -> Step {
    let text = "Run `ringfort unsafe-recover --restored`, once every node has had its `cluster restore` and runs again.";
    Step::new(StepAction::Recover, text)
}

pub(crate) fn wait_for_merge() -> Step {
    wait(
        None,
        "Keep all nodes running. If it lasts, `ringfort jobs --errors` names the disk that the merge waits for.",
    )
}

/// The wait for disks that are about to serve. The rest of the plan counts on them.
pub(super) fn wait_for_disks(status: &ClusterStatus) -> Option<Step> {
    let mut disks = status.disks().filter(|(_, it)| !it.is_given_up);
    disks.find_map(|(_, disk)| match disk.fault? {
        DiskFault::Merging => Some(wait_for_merge()),
        DiskFault::Unconfirmed => Some(wait(Some(60), format!(
            "Leave disk {} as it is. It serves once most of the control set ({}) run, reach each other and can write to their \
             --data folders.",
            disk.short_id(),
            status.control.members.join(", ")
        ))),
        _ => None,
    })
}
