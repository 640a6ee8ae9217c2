//! Sorts the nodes and disks of a status by what is wrong with them.

use ringfort_admin_api::damage::DamageState;
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::{Deciders, Loss};
use ringfort_ring::space::{DiskReport, DiskSpace};
use ringfort_wire::message::DiskFault;
use std::collections::BTreeMap;

/// How a disk's reason begins if damage to its index has closed it. No [`DiskFault`] tells that case apart.
const INDEX_DAMAGED: &str = "the index may be damaged";

/// What is observed, in the terms of the code that changes layouts.
#[derive(Default)]
pub(super) struct Faults<'a> {
    /// The nodes that do not answer, the disks that serve, and the replicas that damage has ended.
    pub(super) loss: Loss,
    pub(super) deciders: Deciders,
    /// The disks that do not serve, although their nodes answer.
    pub(super) dead: Vec<DeadDisk<'a>>,
    /// The disks that serve.
    pub(super) working: BTreeMap<DiskId, &'a DiskState>,
}

/// A disk that has failed, hangs, is missing, or was given up.
pub(super) struct DeadDisk<'a> {
    pub(super) id: DiskId,
    pub(super) node: &'a NodeState,
    pub(super) state: &'a DiskState,
    /// Whether the node still has a folder for it, in which a new disk can take its place.
    pub(super) has_folder: bool,
    /// That folder, if the node has named it.
    pub(super) folder: Option<&'a str>,
}

/// The nodes and disks that are worth bringing back.
pub(super) struct Missed<'a> {
    pub(super) nodes: Vec<&'a NodeState>,
    pub(super) disks: Vec<&'a DeadDisk<'a>>,
}

impl<'a> Faults<'a> {
    pub(super) fn of(status: &'a ClusterStatus, layout: &Layout) -> Self {
        let mut faults = Self::default();
        for node in &status.nodes {
            if !node.is_reachable {
                faults.loss.nodes.extend(NodeId::parse(&node.id));
            } else if !is_given_up(node) {
                faults.add_disks(node);
            }
        }
        let nodes = layout.nodes.iter();
        let aside = nodes.filter(|it| status.control.lost.contains(&it.name));
        faults.deciders.aside.extend(aside.map(|it| it.id));
        faults.loss.serving.extend(faults.working.keys());
        faults
    }

    fn add_disks(&mut self, node: &'a NodeState) {
        // A folder that cannot be opened has no id. It most likely holds a disk that nothing has replaced yet.
        let is_nameless = |it: &&DiskState| DiskId::parse(&it.id) == Some(DiskId::default());
        let mut nameless = node.disks.iter().filter(is_nameless);
        let has_nameless = nameless.clone().next().is_some();
        let mut disks = Vec::from_iter(node.disks.iter().filter(|it| it.is_in_layout));
        disks.sort_by_key(|it| (it.standing == "out", it.weight_bytes == 0));

        for state in disks {
            let Some(id) = DiskId::parse(&state.id) else {
                continue;
            };
            let is_starting = matches!(
                state.fault,
                Some(DiskFault::Unconfirmed | DiskFault::Merging)
            );
            if (state.writes_closed.is_none() || is_starting) && !state.is_given_up {
                self.working.insert(id, state);
                let ended = state.backlog.iter().flat_map(|it| &it.ended_in);
                let ended =
                    ended.map(|&(partition, joined)| (partition, Replica { disk: id, joined }));
                self.loss.unwell.extend(ended);
                continue;
            }

            let report =
                match has_nameless && state.fault.is_none() && state.writes_closed.is_some() {
                    true => nameless.next(),
                    false => Some(state).filter(|it| !it.is_absent),
                };
            self.dead.push(DeadDisk {
                id,
                node,
                state,
                has_folder: report.is_some(),
                folder: report.and_then(folder_of),
            });
        }
    }

    /// The nodes and disks to bring back. Replaced ones count only if the cluster may need their data.
    pub(super) fn missed(&'a self, status: &'a ClusterStatus, needs_recovery: bool) -> Missed<'a> {
        let nodes = status.nodes.iter().filter(|node| {
            let is_wanted =
                !is_replaced(&node.name, &node.id) || needs_recovery || status.may_need_old_disks();
            !node.is_reachable && !is_given_up(node) && is_wanted
        });
        let disks = self.dead.iter().filter(|disk| {
            let is_wanted = disk.has_folder
                || disk.state.standing == "in"
                || (needs_recovery && disk.state.partitions > 0);
            !disk.state.is_given_up && !has_damaged_index(disk.state) && is_wanted
        });
        Missed {
            nodes: nodes.collect(),
            disks: disks.collect(),
        }
    }

    /// The space on each disk that has reported it.
    pub(super) fn reports(&self) -> BTreeMap<DiskId, DiskReport> {
        let reports = self.working.iter().filter_map(|(id, disk)| {
            let report = DiskReport {
                space: DiskSpace {
                    free_bytes: disk.free_bytes,
                    garbage_bytes: disk.garbage_bytes,
                    reserve_bytes: disk.health.as_ref()?.reserve_bytes,
                },
                live_bytes: Some(disk.live_bytes),
                partition_bytes: None,
            };
            Some((*id, report))
        });
        reports.collect()
    }
}

/// A node ends the reason for a closed disk with its folder, and also its note about a lack of space.
pub(crate) fn folder_of(disk: &DiskState) -> Option<&str> {
    let mut lines = disk.writes_closed.iter().chain(&disk.recovery);
    lines.find_map(|it| it.rsplit_once(" (folder: ")?.1.strip_suffix(')'))
}

/// Whether a recovery has given the node up.
pub(crate) fn is_given_up(node: &NodeState) -> bool {
    node.watch.standing == "out"
        && !node.disks.is_empty()
        && node.disks.iter().all(|it| it.is_given_up)
}

/// Whether another node has joined in this one's place.
pub(super) fn is_replaced(name: &str, id: &str) -> bool {
    name.ends_with(&format!("-replaced-{id:.8}"))
}

/// Such a disk takes no writes, but still answers the reads that avoid the damage.
pub(crate) fn has_damaged_index(disk: &DiskState) -> bool {
    let why = disk.writes_closed.as_deref().unwrap_or_default();
    disk.fault == Some(DiskFault::Failed) && why.starts_with(INDEX_DAMAGED)
}

pub(crate) fn is_slow(disk: &DiskState) -> bool {
    disk.health
        .as_ref()
        .is_some_and(|it| it.slow_since_ms.is_some())
}

pub(crate) fn is_nearly_full(disk: &DiskState) -> bool {
    let health = disk.health.as_ref();
    health.is_some_and(|it| it.is_full || lacks_room_with(disk, disk.free_bytes))
}

/// Whether the disk would be nearly full with so many free bytes.
pub(super) fn lacks_room_with(disk: &DiskState, free_bytes: u64) -> bool {
    let space = DiskSpace {
        free_bytes,
        garbage_bytes: disk.garbage_bytes,
        reserve_bytes: disk.health.as_ref().map_or(0, |it| it.reserve_bytes),
    };
    space.spare_bytes(disk.total_bytes).is_none()
}

/// Whether everything is known to be on the disks that are in use, so that no old disk is needed.
pub(crate) fn is_rebuild_confirmed(status: &ClusterStatus) -> bool {
    let is_in_doubt = |damage: &DamageState| damage.has_suspicions() || damage.error.is_some();
    status.replication.is_whole && !status.damage.as_ref().is_some_and(is_in_doubt)
}
