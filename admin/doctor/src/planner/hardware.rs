//! Finds a place for every partition: on unused disks, on replacements, or on further disks.

use super::faults::{DeadDisk, is_nearly_full, is_replaced, is_slow, lacks_room_with};
use super::trial::{Trial, disk_name};
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::message::NodeState;
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_control::entries::{FoundDisks, NewNode, announce, take_in};
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskEntry, Layout, NodeEntry, NodeStanding, Row};
use std::collections::BTreeSet;

/// How often a plan asks for more room before it gives up. Each round simulates the moves once.
const ROUNDS_MAX: usize = 8;

impl Trial<'_> {
    /// Adds disks and nodes until the moves complete every partition, and keep its replicas as far apart as they were.
    pub(super) fn make_room(&mut self) -> Option<()> {
        for _ in 0..ROUNDS_MAX {
            if self.is_complete(&self.layout) {
                return Some(());
            }
            let preview = self.preview();
            let is_spread = preview.after.nodes >= preview.before.nodes
                && preview.after.zones >= preview.before.zones;
            if self.is_complete(&preview.outcome)
                && (is_spread || self.replaceable_nodes().is_empty())
            {
                return Some(());
            }
            self.grow(Some(&preview.outcome)).then_some(())?;
        }
        None
    }

    /// Takes the cheapest step that gives partitions more places. `outcome` shows where the moves would get stuck.
    pub(super) fn grow(&mut self, outcome: Option<&Layout>) -> bool {
        if self.use_empty_disks() || self.replace_nodes() || self.use_disks(|_| true) {
            return true;
        }

        // A new disk in the same node as the disk that it relieves leaves the spread of the replicas unchanged.
        let layout = outcome.unwrap_or(&self.layout);
        let is_in = |node: &u16| layout.nodes[usize::from(*node)].standing != NodeStanding::Out;
        let holders = layout
            .rows
            .iter()
            .flat_map(Row::holders)
            .map(|it| &layout.disks[usize::from(it.disk)]);
        let stuck = holders.filter(|it| layout.weight_bytes(it) == 0);
        let mut nodes: BTreeSet<u16> = stuck.map(|it| it.node).filter(is_in).collect();
        if nodes.is_empty() {
            let is_open = |it: &&DiskEntry| layout.weight_bytes(it) > 0 && self.is_fit(it.id);
            let open_disks = |node: &u16| {
                layout
                    .disks
                    .iter()
                    .filter(|it| it.node == *node)
                    .filter(is_open)
                    .count()
            };
            nodes.extend(
                (0..=u16::MAX)
                    .take(layout.nodes.len())
                    .filter(is_in)
                    .min_by_key(open_disks),
            );
        }
        self.add_disks(Vec::from_iter(nodes))
    }

    /// Whether a disk works, and is neither nearly full nor slow.
    fn is_fit(&self, disk: DiskId) -> bool {
        let state = self.faults.working.get(&disk);
        self.loss.serving.contains(&disk)
            && state.is_none_or(|it| !is_nearly_full(it) && !is_slow(it))
    }

    pub(super) fn use_empty_disks(&mut self) -> bool {
        let working = &self.faults.working;
        self.use_disks(|disk| working.get(&disk).is_none_or(|it| it.partitions == 0))
    }

    /// Gives a weight to the chosen disks that work, have room, and have none.
    fn use_disks(&mut self, is_chosen: impl Fn(DiskId) -> bool) -> bool {
        let layout = &self.layout;
        let has_room = |id: &DiskId| self.faults.working.get(id).is_none_or(|it| !it.is_full());
        let unused = layout
            .disks
            .iter()
            .filter(|it| it.capacity_bytes == 0 && !layout.is_disk_out(it));
        let unused = unused.filter(|it| {
            self.loss.serving.contains(&it.id) && has_room(&it.id) && is_chosen(it.id)
        });
        let changes = unused.map(|disk| {
            let what = match layout
                .disks
                .iter()
                .filter(|it| it.node == disk.node)
                .count()
            {
                1 => layout.nodes[usize::from(disk.node)].name.clone(),
                _ => disk_name(layout, disk.id),
            };
            WantedChange::Use { what }
        });
        self.change(changes.collect(), "so that what has no weight takes data")
    }

    /// Makes up an empty disk, as large as the largest.
    fn invent_disk(&mut self) -> (DiskId, u64) {
        self.invented += 1;
        let id = DiskId::from_u128(u128::MAX - self.invented);
        self.loss.serving.insert(id);
        let sizes = self.layout.disks.iter().map(|it| it.size_bytes);
        (id, sizes.max().unwrap_or(1))
    }

    /// Restarts a node with its working disks and `count` new ones.
    fn restart_with(&mut self, node: u16, count: usize) -> Option<()> {
        let disks = self.layout.disks.iter();
        let own = disks.filter(|it| it.node == node && self.loss.serving.contains(&it.id));
        let mut open = Vec::from_iter(own.map(|it| (it.id, it.size_bytes)));
        open.extend((0..count).map(|_| self.invent_disk()));
        let id = self.layout.nodes.get(usize::from(node))?.id;
        self.layout = announce(&self.layout, id, &FoundDisks { open, failed: 0 }).next?;
        Some(())
    }

    fn outage_warning(&self, node: u16) -> &'static str {
        match self.access(Some(node)).is_writable() {
            true => "",
            false => " Requests fail while the node is stopped.",
        }
    }

    /// Warns in each step that restarts a running node, if the others cannot serve without it.
    pub(super) fn warn_of_outages(&self, steps: &mut [Step]) {
        for step in steps {
            let (StepAction::Restart { node }
            | StepAction::Reconnect {
                node,
                disk: Some(_),
            }) = &step.action
            else {
                continue;
            };
            let mut nodes = (0..=u16::MAX).zip(&self.layout.nodes);
            if let Some((at, _)) =
                nodes.find(|(_, it)| it.name == *node && !self.loss.takes_node(it.id))
            {
                step.text += self.outage_warning(at);
            }
        }
    }

    /// Gives each node one disk for each time that `nodes` lists it.
    fn add_disks(&mut self, mut nodes: Vec<u16>) -> bool {
        nodes.sort_unstable();
        for same in nodes.chunk_by(u16::eq) {
            let node = same[0];
            let mut step = further_disks(&self.layout.nodes[usize::from(node)].name, same.len());
            step.text += self.outage_warning(node);
            self.push(step);
            if self.restart_with(node, same.len()).is_none() {
                return false;
            }
        }
        // A disk that takes a lost one's place has its weight already.
        let working = &self.faults.working;
        self.use_disks(|it| !working.contains_key(&it));
        !nodes.is_empty()
    }

    /// Puts new disks in the folders of the dead ones. A node gets all of them at once, because a server needs most to start.
    pub(super) fn replace_disks(&mut self) -> Option<()> {
        let faults = self.faults;
        let dead = Vec::from_iter(faults.dead.iter().filter(|it| it.has_folder));
        for disks in dead.chunk_by(|a, b| a.node.id == b.node.id) {
            let name = &disks[0].node.name;
            let node = self.layout.disk(disks[0].id)?.1.node;
            // The node refuses a plain marker while it misses a disk that the others cannot do without.
            let mut missing = faults
                .dead
                .iter()
                .filter(|it| it.node.name == *name && it.state.standing == "in");
            let is_needed = missing.any(|it| {
                !self.layout.can_lose(it.id) || self.layout.single_copies_on(it.id).is_some()
            });

            for (at, disk) in disks.iter().enumerate() {
                let mut text = match at {
                    0 => format!(
                        "Stop {name}.{} {}",
                        self.outage_warning(node),
                        swap(disk, is_needed)
                    ),
                    _ => swap(disk, is_needed),
                };
                if self.lacks_sources() || self.status.may_need_old_disks() {
                    text += " Never empty the old disk: it may hold the last copy of some data.";
                }
                if self.layout.nodes.len() == 1 && faults.working.is_empty() {
                    text += " If the whole --data folder is lost too, create no marker: restore a backup there, or leave it empty \
                             for a new store.";
                }
                if at + 1 == disks.len() {
                    text += &format!(" Then start {name} with its usual command.");
                }
                if disk.state.partitions == 0 && disk.state.standing == "out" {
                    text += " To do without the disk instead, start the node with only its other folders.";
                }
                self.push(add(Some(name), None, Some(&disk.state.id), text));
            }
            self.restart_with(node, disks.len())?;
        }
        Some(())
    }

    fn replaceable_nodes(&self) -> Vec<NodeEntry> {
        let nodes = self.layout.nodes.iter();
        let out = nodes.filter(|it| {
            it.standing == NodeStanding::Out && !is_replaced(&it.name, &it.id.to_string())
        });
        out.cloned().collect()
    }

    /// Lets a new node join under the name of each lost one. It inherits the weight and the zone.
    fn replace_nodes(&mut self) -> bool {
        let lost = self.replaceable_nodes();
        for old in &lost {
            let at = self.layout.node(old.id).map(|(at, _)| at);
            let disks = self.layout.disks.iter();
            let count = disks
                .filter(|it| Some(usize::from(it.node)) == at && it.capacity_bytes > 0)
                .count()
                .max(1);
            let new = NewNode {
                disks: (0..count).map(|_| self.invent_disk()).collect(),
                id: NodeId::from_u128(u128::MAX - self.invented),
                name: old.name.clone(),
                address: old.address.clone(),
                zone: String::new(),
            };
            let Ok(Some(next)) = take_in(&self.layout, &new) else {
                return false;
            };
            self.layout = next;

            let disks = match count {
                1 => String::new(),
                _ => format!(" Give it {count} empty disks, each with --disk."),
            };
            let text = format!(
                "Add another node in the place of {}, because the others cannot take over. Get a token with `ringfort cluster token \
                 --role node` on a node of the control set ({}). Then run `ringfort node --data EMPTY_FOLDER --disk EMPTY_DISK \
                 --name {} --listen {} --join TOKEN`, with the old node's other flags, such as --s3-listen and --admin-listen. \
                 Another address works too.{disks}",
                old.name,
                self.status.control.answering.join(", "),
                quoted(&old.name),
                quoted(&old.address)
            );
            self.push(add(None, Some(&old.zone), Some(&old.name), text));
        }
        !lost.is_empty()
    }

    /// Empties these nodes and disks, if the others can take all their data.
    pub(super) fn drain(&mut self, names: &[&str]) -> bool {
        let changes = names.iter().map(|it| WantedChange::Drain {
            what: (*it).to_owned(),
        });
        self.shift(changes.collect(), &[])
    }

    /// Lowers weights, if all moves can then finish and each of the `relieved` disks loses partitions to a disk that is fit.
    /// Replicas must stay on as many nodes, and in as many zones.
    fn shift(&mut self, changes: Vec<WantedChange>, relieved: &[DiskId]) -> bool {
        let mut trial = self.clone();
        if !trial.change(changes, "to move data to the other disks") {
            return false;
        }
        let preview = trial.preview();
        let helps = preview
            .disks
            .iter()
            .all(|it| match relieved.contains(&it.disk) {
                true => it.partitions_after < it.partitions_before.max(1),
                false => {
                    relieved.is_empty()
                        || it.partitions_after <= it.partitions_before
                        || trial.is_fit(it.disk)
                }
            });
        let is_done = helps
            && preview.after.nodes >= preview.before.nodes
            && preview.after.zones >= preview.before.zones
            && trial.is_complete(&preview.outcome);
        if is_done {
            *self = trial;
            self.wait_for_moves();
        }
        is_done
    }

    /// Moves data off the disks that are nearly full or, if there are none, off a slow one.
    pub(super) fn relieve_disks(&mut self) {
        let working = &self.faults.working;
        let used = working.iter().filter(|(_, it)| it.weight_bytes > 0);
        let full = Vec::from_iter(
            used.clone()
                .filter(|(_, it)| is_nearly_full(it))
                .map(|(id, _)| *id),
        );
        if full.is_empty() {
            if let Some((slow, _)) = used.clone().find(|(_, it)| is_slow(it)) {
                self.drain(&[&disk_name(&self.layout, *slow)]);
            }
            return;
        }

        let mut trial = self.clone();
        trial.use_disks(|disk| self.is_fit(disk));
        let nodes = full
            .iter()
            .filter_map(|it| Some(self.layout.disk(*it)?.1.node));
        if trial.lower_weights(&full)
            || (trial.add_disks(nodes.collect()) && trial.lower_weights(&full))
        {
            *self = trial;
        }
    }

    /// Halves the weights of full disks, or drains those for which that is too little.
    fn lower_weights(&mut self, full: &[DiskId]) -> bool {
        [true, false].into_iter().any(|may_halve| {
            let changes = full.iter().map(|id| {
                let state = self.faults.working[id];
                let disk = disk_name(&self.layout, *id);
                let bytes = (state.weight_bytes / 2) >> 20 << 20;
                match may_halve
                    && bytes > 0
                    && !lacks_room_with(
                        state,
                        state.free_bytes.saturating_add(state.live_bytes / 2),
                    ) {
                    true => WantedChange::Weight { disk, bytes },
                    false => WantedChange::Drain { what: disk },
                }
            });
            self.shift(changes.collect(), full)
        })
    }
}

fn add(node: Option<&str>, zone: Option<&str>, replaces: Option<&str>, text: String) -> Step {
    let action = StepAction::AddHardware {
        count: 1,
        node: node.map(str::to_owned),
        zone: zone.map(str::to_owned),
        replaces: replaces.map(str::to_owned),
    };
    Step::new(action, text)
}

fn swap(disk: &DeadDisk<'_>, is_needed: bool) -> String {
    let folder = quoted(disk.folder.unwrap_or("DISK_FOLDER"));
    let create = if is_needed { "echo lost >" } else { "touch" };
    format!(
        "Mount an empty disk in the place of disk {}, and keep the old one as it is. As the user that runs Ringfort, mark the new \
         one: `mkdir -p {folder} && {create} {folder}/new-disk`.",
        disk.state.short_id()
    )
}

pub(super) fn further_disks(node: &str, count: usize) -> Step {
    let disks = match count {
        1 => "a disk".to_owned(),
        _ => format!("{count} disks"),
    };
    let text = format!(
        "Add {disks} to {node}: mount each at an empty folder, and restart {node} with all its folders, the new ones last. A server \
         takes each with --data, and a node with --disk (its default is `disk1` inside its --data)."
    );
    let action = StepAction::AddHardware {
        count: count as u64,
        node: Some(node.to_owned()),
        zone: None,
        replaces: None,
    };
    Step::new(action, text)
}

pub(super) fn further_node(like: &NodeState) -> Step {
    let text = format!(
        "Add a node with the zone of {}, and as many disks: get a token with `ringfort cluster token --role node`, and start the \
         new node with --join.",
        like.name
    );
    add(None, Some(&like.zone), None, text)
}
