//! The steps that an operator takes in the machine room. Each fails where the hardware is dead for good.

use super::terminal;
use crate::whole::cluster::Cluster;
use crate::whole::network::short;
use crate::whole::node::{Machine, disk_name};
use crate::whole::settings::DISK_BYTES;
use parking_lot::Mutex;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_engine::Engine;

const SLOTS_MAX: usize = 8;

/// A node that a step asks for.
struct NewNode<'a> {
    /// The command that issues its join token.
    command: Option<&'a str>,
    zone: Option<&'a str>,
    /// The node whose name it takes.
    replaces: Option<&'a str>,
}

/// Returns `None` if the step is not physical. Consecutive steps that add disks to one node share a restart.
pub(super) fn carry_out(
    cluster: &Cluster,
    step: &Step,
    next: Option<&Step>,
) -> Option<Result<(), String>> {
    Some(match &step.action {
        StepAction::Restart { node } => restart(cluster, node),
        StepAction::Reconnect { node, disk: None } => reconnect_node(cluster, node),
        StepAction::Reconnect {
            node,
            disk: Some(disk),
        } => reconnect_disk(cluster, node, disk, &step.text),
        StepAction::AddHardware {
            count,
            node: Some(node),
            replaces,
            ..
        } => {
            let added = (0..*count).try_for_each(|_| add_disk(cluster, node, replaces.as_deref()));
            match next.map(|it| &it.action) {
                Some(StepAction::AddHardware {
                    node: Some(same), ..
                }) if same == node => added,
                _ => added.and_then(|()| restart(cluster, node)),
            }
        }
        StepAction::AddHardware {
            count,
            node: None,
            zone,
            replaces,
        } => {
            let new = NewNode {
                command: step.command.as_deref(),
                zone: zone.as_deref(),
                replaces: replaces.as_deref(),
            };
            (0..*count).try_for_each(|_| add_node(cluster, &new))
        }
        StepAction::Manual if offers_larger_disk(step) => {
            free_space(cluster).or_else(|_| enlarge_full_disks(cluster))
        }
        StepAction::Manual if asks_for_space(&step.text) => free_space(cluster),
        _ => return None,
    })
}

/// The steps that the node of a failed step has printed at its start. They name the node and its disks as `doctor` would.
pub(super) fn take_start_advice(cluster: &Cluster, failed: &Step) -> Vec<Step> {
    let mut failed = failed.action.clone();
    let Some(machine) = node_of(&mut failed).and_then(|it| living(cluster, it).ok()) else {
        return Vec::new();
    };
    let mut machine = machine.lock();
    let mut steps = std::mem::take(&mut machine.start_advice);
    for step in &mut steps {
        if let Some(node) = node_of(&mut step.action) {
            *node = short(machine.id);
        }
        if let StepAction::Reconnect {
            disk: Some(folder), ..
        }
        | StepAction::AddHardware {
            replaces: Some(folder),
            ..
        } = &mut step.action
        {
            let slot = (0..machine.slots()).find(|it| folder.ends_with(&disk_name(*it)));
            *folder = slot.and_then(|it| id_at(&machine, it)).unwrap_or_default();
        }
    }
    steps
}

fn node_of(action: &mut StepAction) -> Option<&mut String> {
    match action {
        StepAction::Restart { node } | StepAction::Reconnect { node, .. } => Some(node),
        StepAction::AddHardware { node, .. } => node.as_mut(),
        _ => None,
    }
}

pub(super) fn offers_larger_disk(step: &Step) -> bool {
    step.text.contains("copy the disk to a larger file system")
}

fn asks_for_space(text: &str) -> bool {
    let text = text.to_lowercase();
    text.contains("free space") || text.contains("lack of space")
}

fn free_space(cluster: &Cluster) -> Result<(), String> {
    let mut has_freed = false;
    for bay in cluster.bays() {
        has_freed |= cluster.disk_in(bay).clear_clutter();
    }
    has_freed
        .then_some(())
        .ok_or_else(|| "nothing can be deleted".to_owned())
}

/// Moves each full disk to a larger file system, while its node is stopped.
fn enlarge_full_disks(cluster: &Cluster) -> Result<(), String> {
    let reserve_bytes = cluster.world.engine.reserve_bytes;
    for bay in cluster.bays() {
        if cluster
            .engine_in(bay)
            .is_some_and(|it| it.stats().free_bytes < reserve_bytes)
        {
            let disk = cluster.disk_in(bay);
            let mut machine = cluster.machines[bay.machine].lock();
            machine.crash(false);
            disk.leave_free(DISK_BYTES);
            machine.start()?;
        }
    }
    Ok(())
}

/// Starts or restarts a node or a gateway.
fn restart(cluster: &Cluster, name: &str) -> Result<(), String> {
    let mut gateways = cluster.gateways.0.iter();
    if let Some(gateway) = gateways.find(|it| short(it.lock().id()) == name) {
        let mut gateway = gateway.lock();
        gateway.crash();
        gateway.start();
        return Ok(());
    }
    let mut machine = living(cluster, name)?.lock();
    machine.crash(false);
    machine.start()
}

fn reconnect_node(cluster: &Cluster, name: &str) -> Result<(), String> {
    let node = living(cluster, name)?.lock().id;
    cluster.world.network.reconnect(node);
    Ok(())
}

fn reconnect_disk(cluster: &Cluster, name: &str, disk: &str, text: &str) -> Result<(), String> {
    let mut machine = living(cluster, name)?.lock();
    let slot = slot_of(&machine, disk).ok_or("the disk is gone")?;
    if machine.disk_at(slot).is_dead() {
        return Err("the disk is dead".to_owned());
    }
    machine.crash(true);
    machine.disk_at(slot).plug_in();
    if asks_for_space(text) {
        machine.disk_at(slot).clear_clutter();
    }
    machine.start()
}

/// Stops a node, and gives it an empty disk.
fn add_disk(cluster: &Cluster, name: &str, replaces: Option<&str>) -> Result<(), String> {
    let mut machine = living(cluster, name)?.lock();
    let slot = replaces.and_then(|disk| slot_of(&machine, disk));
    if slot.is_none() && machine.slots() == SLOTS_MAX {
        return Err("the machine has no free slot".to_owned());
    }
    machine.crash(false);
    match slot {
        Some(slot) => machine.exchange_disk_at(slot),
        None => machine.add_disk(),
    }
    Ok(())
}

/// Starts a machine with empty disks, which asks to join.
fn add_node(cluster: &Cluster, new: &NewNode<'_>) -> Result<(), String> {
    let line = terminal::parse(new.command.ok_or("the step gives no join token")?)?;
    let token = line.matches().subcommand_matches("cluster");
    let token = token.and_then(|it| it.subcommand_matches("token"));
    let replaced = token
        .ok_or("the step gives no join token")?
        .get_one::<String>("replace");
    let secret = cluster.node_token(replaced.map(String::as_str));
    let secret = secret.ok_or("no node issues a join token")?;

    let peers = cluster.addresses();
    let machine = match new.replaces {
        Some(name) => named(cluster, name)?,
        None => cluster.machines.install().ok_or("no machine is left")?,
    };
    let mut machine = machine.lock();
    machine.renew(secret);
    machine.zone = new.zone.map_or(short(machine.id), str::to_owned);
    machine.peers = peers;
    machine.start()
}

fn named<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Mutex<Machine>, String> {
    let mut machines = cluster.machines.iter();
    let machine = machines.find(|it| short(it.lock().id) == name);
    machine.ok_or_else(|| format!("no machine is called `{name}`"))
}

fn living<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Mutex<Machine>, String> {
    let machine = named(cluster, name)?;
    if machine.lock().is_dead {
        return Err("the machine is dead".to_owned());
    }
    Ok(machine)
}

fn slot_of(machine: &Machine, disk: &str) -> Option<usize> {
    (0..machine.slots()).find(|it| id_at(machine, *it).as_deref() == Some(disk))
}

fn id_at(machine: &Machine, slot: usize) -> Option<String> {
    Some(Engine::id_in(&machine.disk_at(slot).platter.copy_of_synced())?.to_string())
}
