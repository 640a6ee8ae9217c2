//! The order in which a plan does without the nodes and disks that are lost.

use super::faults::{is_given_up, is_rebuild_confirmed, is_replaced};
use super::trial::{Trial, applied, disk_name};
use crate::COMES_BACK_IN;
use crate::advice::{OR_ENLARGE, manual, wait};
use crate::disks::is_noted;
use crate::redundancy::moves_stalled_s;
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::message::DiskState;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_ring::capacity::Access;
use ringfort_ring::layout::{DiskStanding, Layout, NodeStanding, Row};
use ringfort_ring::recover::{self, Deciders};
use ringfort_ring::salvage::stranded;
use ringfort_wire::message::DiskNote;

impl Trial<'_> {
    /// Adds the steps that lead to health. Returns `None` if there are none.
    pub(super) fn heal(&mut self) -> Option<()> {
        // A server keeps its layout on its disks, so it needs the new ones before it can record a recovery.
        if self.layout.nodes.len() > 1 || !self.has_control() {
            self.recover();
        }
        if !self.has_control() {
            return None;
        }

        self.settle_nodes()?;
        if self.return_disks() {
            self.cut();
        }
        self.replace_disks()?;
        // A recovery needs a disk for the partitions that start empty.
        if !(self.recover() || (self.grow(None) && self.recover())) {
            return None;
        }
        self.take_disks_out()?;

        let is_moving = self.layout.rows.iter().any(Row::is_joint);
        if is_moving || !self.is_complete(&self.layout) || self.access(None) != Access::Whole {
            self.make_room()?;
            self.free_sources();
            self.wait_for_moves();
        }
        if self.steps.is_empty() {
            self.remove_nodes();
        }
        if self.steps.is_empty() {
            self.relieve_disks();
        }
        Some(())
    }

    /// Adds a recovery if nothing else can help. Returns `false` if one is needed, but would be refused.
    fn recover(&mut self) -> bool {
        if !self.needs_recovery() {
            return true;
        }
        let loses_data = self.lacks_sources();
        let mut loss = self.loss.clone();
        // Also take out the lost hardware that the layout still uses. Otherwise it would get the partitions that start empty.
        if self.has_control() {
            let is_in = |id| {
                self.layout
                    .node(id)
                    .is_some_and(|(_, it)| it.standing != NodeStanding::Out)
            };
            loss.nodes
                .retain(|it| is_in(*it) || self.layout.is_holder(*it));
        }
        let dead = self
            .faults
            .dead
            .iter()
            .filter(|it| loses_data && !it.state.is_given_up);
        let dead = dead.filter(|it| it.state.partitions > 0 || it.state.standing == "in");
        loss.disks.extend(dead.map(|it| it.id));

        let layout = self.layout.clone();
        let nodes = layout.nodes.iter().filter(|it| loss.takes_node(it.id));
        let names = nodes.map(|it| quoted(&it.name));
        let names = names.chain(loss.disks.iter().map(|it| disk_name(&layout, *it)));
        let flags = String::from_iter(names.map(|it| format!(" --give-up {it}")));
        let damaged = stranded(&layout, &loss);
        let mut step = match damaged.is_empty() {
            true => give_up(&flags, loses_data),
            false => salvage(&layout, &flags),
        };
        if !loss.nodes.is_empty() {
            step.text += " Silence proves no loss: first make sure, at each of these machines, that it will never run again.";
        }

        let nodes = layout.nodes.iter().map(|it| it.id);
        let answering = nodes.filter(|it| !self.loss.takes_node(*it)).collect();
        let Ok(recovery) = recover::plan(&layout, &loss, &self.deciders, &answering) else {
            return false;
        };
        self.layout = recovery.layout;
        self.deciders = Deciders::default();
        self.push(step);
        self.cut();
        true
    }

    /// Brings in the nodes that answer, and takes out the others.
    fn settle_nodes(&mut self) -> Option<()> {
        let mut lost = Vec::new();
        for node in &self.status.nodes {
            let name = node.name.clone();
            let entry = self.layout.nodes.iter().find(|it| it.name == name)?;
            let back = vec![WantedChange::In { node: name.clone() }];
            match (entry.standing, node.is_reachable) {
                (NodeStanding::In | NodeStanding::Maintenance, false) => {
                    lost.push(WantedChange::Out { what: name })
                }
                (NodeStanding::Maintenance, true) => {
                    self.change(back, &format!("when you have finished your work on {name}"))
                        .then_some(())?;
                }
                (NodeStanding::Out, true) if !is_given_up(node) => {
                    self.layout = applied(&self.layout, back)?;
                    self.push(wait(None, format!("Wait for {name}: {COMES_BACK_IN}.")));
                    self.cut();
                }
                (NodeStanding::In, true) | (NodeStanding::Out, _) => {}
            }
        }
        (lost.is_empty() || self.change(lost, "so that the cluster stops waiting")).then_some(())
    }

    /// Brings back the disks that are out but work. No move copies from them until then. Returns whether there are any.
    pub(super) fn return_disks(&mut self) -> bool {
        let disks = self.layout.disks.iter();
        let out = disks
            .filter(|it| it.standing == DiskStanding::Out && self.loss.serving.contains(&it.id));
        let changes = Vec::from_iter(out.map(|it| WantedChange::Use {
            what: disk_name(&self.layout, it.id),
        }));
        if changes.is_empty() {
            return false;
        }

        self.restart_after_failed_checks();
        let is_spare = self.access(None) == Access::Whole
            && self.status.capacity.bodies.iter().all(|it| it.members > 1)
            && !self.status.may_need_old_disks()
            && changes.len() == 1;
        let otherwise = match is_spare {
            true => {
                "To replace it instead, restart its node with an empty disk in its place and a file `new-disk` in its folder. \
                     Keep the old disk until the rebuild is done"
            }
            false => "Do not empty or replace it: it may hold the last copy of some data",
        };
        self.change(
            changes,
            &format!("to check and bring back in each disk that is out but works. {otherwise}"),
        )
    }

    /// A disk that is out may get no writes, so a failed read does not close it. If it is broken, it stays closed after a restart.
    fn restart_after_failed_checks(&mut self) {
        for node in &self.status.nodes {
            let has_failed = |it: &&DiskState| it.can_return(node) && it.scrub_failure().is_some();
            let failed = node.disks.iter().filter(has_failed);
            let ids = Vec::from_iter(failed.map(DiskState::short_id)).join(" and ");
            if ids.is_empty() {
                continue;
            }

            let name = node.name.clone();
            let text = format!(
                "The last scrub of disk {ids} has failed. Unless you have done so since, check the device and its mount, and restart {name}."
            );
            let mut restart = [Step::new(StepAction::Restart { node: name }, text)];
            self.warn_of_outages(&mut restart);
            restart.into_iter().for_each(|it| self.push(it));
        }
    }

    /// Takes out the lost disks that no new disk has replaced.
    fn take_disks_out(&mut self) -> Option<()> {
        let dead = self
            .faults
            .dead
            .iter()
            .filter_map(|it| self.layout.disk(it.id));
        let counted = dead.filter(|(_, it)| it.standing == DiskStanding::In);
        let changes = Vec::from_iter(counted.map(|(_, it)| WantedChange::Out {
            what: disk_name(&self.layout, it.id),
        }));
        (changes.is_empty()
            || self.change(changes, "so that the data is rebuilt from the other disks"))
        .then_some(())
    }

    /// A disk with less than half its reserve refuses even the writes of a repair. No hardware helps if a move needs its vote.
    /// Another program can leave a disk too full to record a new layout. That stalls the moves of its fragments, even if they have
    /// other sources.
    fn free_sources(&mut self) {
        let mut without = self.clone();
        let mut may_stall = false;
        for (id, disk) in &self.faults.working {
            if disk
                .health
                .as_ref()
                .is_some_and(|it| disk.free_bytes < it.reserve_bytes / 2)
            {
                without.loss.serving.remove(id);
                may_stall |= disk.partitions > 0;
            }
        }
        // A sole replica needs no repairs, only the room to record the move.
        let is_stuck = self.layout.replicas > 1 || is_noted(self.status, DiskNote::NoRoomToDelete);
        if (is_stuck && without.lacks_sources())
            || (may_stall && moves_stalled_s(self.status).is_some())
        {
            self.push(manual(format!("Free space on each full file system (see `df`): the data cannot be copied until then. {OR_ENLARGE}")));
        }
    }

    pub(super) fn wait_for_moves(&mut self) {
        if std::mem::take(&mut self.layout.is_balancing_paused) {
            self.push(Step::new(
                StepAction::Change,
                "Run `ringfort layout resume`, so that all data can move.",
            ));
        }
        self.push(wait(None, "Wait for the data to be copied: `ringfort layout apply --wait` returns when that is done. Keep every old disk until `ringfort status` says `replicated YES`."));
    }

    /// Removes the lost nodes that hold nothing any more. The cluster itself removes those that were replaced.
    fn remove_nodes(&mut self) {
        let nodes = self.status.nodes.iter();
        let lost = nodes.filter(|it| it.watch.standing == "out" && !is_replaced(&it.name, &it.id));
        let changes = Vec::from_iter(lost.map(|it| WantedChange::Remove {
            what: it.name.clone(),
        }));
        let rest = "once you have checked your data. Keep the old disks until then";
        if !(changes.is_empty()
            || (is_rebuild_confirmed(self.status) && self.change(changes, rest)))
        {
            let text = "Keep the old disks until `ringfort status` says `replicated YES`: they may hold what could not be rebuilt.";
            self.push(wait(None, text));
        }
    }
}

fn give_up(flags: &str, loses_data: bool) -> Step {
    let effect = match (flags, loses_data) {
        (_, true) => {
            "New hardware cannot rebuild this data. The command shows what would be lost, and asks first. Keep the old \
                      disks: the command `extract` can save what they still hold"
        }
        ("", false) => "That loses nothing, and lets the control set decide again",
        (_, false) => {
            "That lets the control set decide again. The command shows its effect, and asks first"
        }
    };
    let text = format!(
        "Run `ringfort unsafe-recover{flags}` with the --data of a running server or node. {effect}."
    );
    Step {
        gives_up_data: loses_data || !flags.is_empty(),
        ..Step::new(StepAction::Recover, text)
    }
}

/// The step that merges the copies of damaged disks. `flags` give up the members that are lost.
pub(crate) fn salvage(layout: &Layout, flags: &str) -> Step {
    let command = format!(
        "run `ringfort unsafe-recover{flags}` with the --data of a running server or node (in a script, add --confirm {})",
        layout.cluster
    );
    let text = format!(
        "Keep the disks. If a node's log names missing segment files, put back any that you still have, and restart it before you \
         go on. Then {command}. That salvages all that the disks can still read, but the keys of the damaged records may roll back."
    );
    Step::new(StepAction::Recover, text).giving_up_data()
}
