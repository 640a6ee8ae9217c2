//! An operator who does what the steps say. They repair links and hung disks, and have spare hardware. They can neither revive dead
//! hardware nor free any space.

use crate::checks::{self, Violation, require};
use crate::truth::Truth;
use crate::world::{Condition, DISK_BYTES, World, node_id};
use ringfort_admin_api::change::{ChangeRequest, WantedChange};
use ringfort_admin_api::step::{Step, StepAction};
use ringfort_control::entries::{FoundDisks, NewNode, announce, take_in};
use ringfort_ring::change::apply;
use ringfort_ring::id::{DiskId, Epoch, NodeId};
use ringfort_ring::layout::Row;
use ringfort_ring::readmit::returning;
use ringfort_ring::recover::{self, Deciders, Loss};

pub(crate) struct Operator<'a> {
    pub(crate) world: World,
    /// The node on which the operator runs commands.
    pub(crate) at: NodeId,
    /// What has happened so far, for the report of a failure.
    pub(crate) log: &'a mut Vec<String>,
}

impl Operator<'_> {
    /// Follows the steps, and each fallback until one has helped. Returns whether anything has changed.
    pub(crate) fn follow(&mut self, steps: &[Step]) -> Result<bool, Violation> {
        let before = self.world.fingerprint();
        for alternative in steps.chunk_by(|_, next| !next.is_fallback) {
            let mut is_complete = true;
            for together in alternative.chunk_by(share_a_restart) {
                is_complete = is_complete && self.is_possible(&together[0]);
                if is_complete {
                    self.take(together)?;
                }
            }
            if is_complete && self.world.fingerprint() != before {
                return Ok(true);
            }
        }
        Ok(self.world.fingerprint() != before)
    }

    fn is_possible(&self, step: &Step) -> bool {
        match &step.action {
            StepAction::Manual => false,
            StepAction::Reconnect {
                disk: Some(disk), ..
            } => !self.disk(disk).is_ok_and(|it| self.world.is_dead(it)),
            StepAction::Restart { node } | StepAction::Reconnect { node, .. } => !self
                .node(node)
                .is_ok_and(|it| self.world.dead.contains(&it)),
            _ => true,
        }
    }

    fn take(&mut self, steps: &[Step]) -> Result<(), Violation> {
        let step = &steps[0];
        self.log.extend(steps.iter().map(describe));
        let before = self.world.clone();
        let is_lossy = step.gives_up_data || step.action == StepAction::Recover;
        require(
            !is_lossy || !Truth::of(&before).has_lossless_way(),
            "3: a loss is advised needlessly",
        )?;

        if let Err(refusal) = self.carry_out(steps) {
            self.log.push(format!("refused: {refusal}"));
            return Err("1: a step is refused");
        }
        // In a slow world, the conductor has already reacted to the step before a wait.
        if self.world.is_slow != matches!(step.action, StepAction::Wait { .. }) {
            self.world.wait();
        }
        if step
            .command
            .as_ref()
            .is_some_and(|it| it.ends_with("--wait"))
        {
            if !checks::have_moves_ended(&self.world) {
                self.world.is_slow = true;
                self.world.wait();
            }
            require(
                checks::have_moves_ended(&self.world),
                "1: the wait for the moves never ends",
            )?;
        }
        checks::nothing_is_lost(&before, &self.world, self.at)
    }

    fn carry_out(&mut self, steps: &[Step]) -> Result<(), String> {
        let command = steps[0].command.as_deref().unwrap_or_default();
        let words = Vec::from_iter(command.split(' ').filter(|it| *it != "--wait"));
        match (&steps[0].action, &words[..]) {
            (StepAction::Change, ["ringfort", "layout", "apply", flags @ ..]) => {
                self.change(flags)?
            }
            (StepAction::Recover, ["ringfort", "unsafe-recover", flags @ ..]) => {
                self.recover(flags)?
            }
            (
                StepAction::Reconnect {
                    disk: Some(disk), ..
                },
                _,
            ) => {
                let disk = self.disk(disk)?;
                self.world.disk_mut(disk).condition = Condition::Works;
            }
            (StepAction::Reconnect { node, .. }, _) => {
                let node = self.node(node)?;
                self.world.cuts.retain(|it| it.0 != node && it.1 != node);
            }
            (
                StepAction::AddHardware {
                    node: Some(node), ..
                },
                _,
            ) => self.add_disks(self.node(node)?, steps)?,
            (
                StepAction::AddHardware {
                    count,
                    zone,
                    replaces,
                    ..
                },
                _,
            ) => {
                for _ in 0..*count {
                    self.add_node(replaces.as_deref(), zone.as_deref())?;
                }
            }
            (
                StepAction::Wait { .. }
                | StepAction::Restart { .. }
                | StepAction::Inspect
                | StepAction::Extract,
                _,
            ) => {}
            _ => return Err("the model does not know this step".to_owned()),
        }
        Ok(())
    }

    fn node(&self, name: &str) -> Result<NodeId, String> {
        let node = self.world.layout.nodes.iter().find(|it| it.name == name);
        node.map(|it| it.id)
            .ok_or_else(|| format!("no node is called {name}"))
    }

    fn disk(&self, digits: &str) -> Result<DiskId, String> {
        let id = DiskId::parse(&format!("{digits:0<32}"));
        id.filter(|it| self.world.layout.disk(*it).is_some())
            .ok_or_else(|| format!("no disk is called {digits}"))
    }

    fn need_control(&self, from: NodeId) -> Result<(), String> {
        let world = &self.world;
        let control = world.layout.control_ids().0;
        match control
            .iter()
            .any(|it| world.reaches(from, *it) && world.can_decide(*it))
        {
            true => Ok(()),
            false => Err("the control set cannot decide".to_owned()),
        }
    }

    fn change(&mut self, flags: &[&str]) -> Result<(), String> {
        self.need_control(self.at)?;
        let changes: Option<_> = flags.chunks(2).map(wanted_change).collect();
        let request = ChangeRequest {
            changes: changes.ok_or("the model does not know these flags")?,
            ..ChangeRequest::default()
        };
        let layout = &self.world.layout;
        let next = apply(layout, &request.resolve(layout)?).map_err(|why| why.to_string())?;
        if !returning(layout, &next)
            .iter()
            .all(|it| self.world.serves(self.at, *it))
        {
            return Err("a disk fails its check".to_owned());
        }
        self.world.install(next);
        self.need_control(self.at)
    }

    fn recover(&mut self, flags: &[&str]) -> Result<(), String> {
        let world = &self.world;
        let mut loss = Loss::default();
        for flag in flags.chunks(2) {
            let ["--give-up", name] = flag else {
                return Err("the model does not know these flags".to_owned());
            };
            match self.node(name) {
                Ok(node) => loss.nodes.insert(node),
                Err(_) => loss.disks.insert(self.disk(name)?),
            };
        }
        for disk in world
            .layout
            .disks
            .iter()
            .filter(|it| world.serves(self.at, it.id))
        {
            let joined = |row: &Row| {
                let own = row.holders().find(|it| world.disk_of(it) == disk.id);
                own.map_or(Epoch(0), |it| it.joined)
            };
            loss.serving.insert(disk.id);
            loss.joined
                .insert(disk.id, world.layout.rows.iter().map(joined).collect());
            loss.unwell
                .extend(world.ended.iter().filter(|it| it.1.disk == disk.id));
        }
        let answering = world
            .nodes()
            .filter(|it| world.reaches(self.at, *it))
            .collect();
        let recovery = recover::plan(&world.layout, &loss, &Deciders::default(), &answering);
        self.world
            .install(recovery.map_err(|why| why.to_string())?.layout);
        Ok(())
    }

    fn add_disks(&mut self, node: NodeId, steps: &[Step]) -> Result<(), String> {
        self.need_control(node)?;
        let mut found = FoundDisks::default();
        for step in steps {
            if let StepAction::AddHardware {
                count, replaces, ..
            } = &step.action
            {
                if let Some(old) = replaces {
                    let old = self.disk(old)?;
                    self.world.disk_mut(old).condition = Condition::Missing;
                }
                found
                    .open
                    .extend((0..*count).map(|_| (self.world.new_disk(), DISK_BYTES)));
            }
        }
        let world = &self.world;
        for disk in world
            .layout
            .disks
            .iter()
            .filter(|it| world.node_of(it.id) == node)
        {
            match world.disks[&disk.id].condition {
                Condition::Works => found.open.push((disk.id, DISK_BYTES)),
                Condition::Hangs | Condition::Failed => found.failed += 1,
                Condition::Missing => {}
            }
        }
        let next = announce(&world.layout, node, &found).next;
        self.world
            .install(next.ok_or("the layout does not take the disks")?);
        Ok(())
    }

    fn add_node(&mut self, replaces: Option<&str>, zone: Option<&str>) -> Result<(), String> {
        self.need_control(self.at)?;
        let old = replaces.map(|it| self.node(it)).transpose()?;
        let world = &mut self.world;
        let used = world.layout.disks.iter().filter(|it| it.capacity_bytes > 0);
        let disks = used.filter(|it| Some(world.node_of(it.id)) == old).count();
        let number = 100 + world.disks.len();
        let name = replaces.map_or_else(|| format!("n{number}"), str::to_owned);
        let new = NewNode {
            id: node_id(number),
            address: format!("{name}:9010"),
            zone: zone.unwrap_or(&name).to_owned(),
            disks: (0..disks.max(1))
                .map(|_| (world.new_disk(), DISK_BYTES))
                .collect(),
            name,
        };
        let next = take_in(&world.layout, &new)?;
        world.install(next.ok_or("the node has joined already")?);
        Ok(())
    }
}

fn share_a_restart(one: &Step, next: &Step) -> bool {
    use StepAction::AddHardware;
    matches!(
        (&one.action, &next.action),
        (AddHardware { node: Some(a), .. }, AddHardware { node: Some(b), .. }) if a == b
    )
}

fn wanted_change(flag: &[&str]) -> Option<WantedChange> {
    let what = (*flag.get(1)?).to_owned();
    Some(match flag[0] {
        "--use" => WantedChange::Use { what },
        "--drain" => WantedChange::Drain { what },
        "--out" => WantedChange::Out { what },
        "--remove" => WantedChange::Remove { what },
        "--in" => WantedChange::In { node: what },
        "--replicas" => WantedChange::Replicas {
            count: what.parse().ok()?,
        },
        "--control" => WantedChange::Control {
            nodes: what.split(',').map(str::to_owned).collect(),
        },
        "--weight" => {
            let (disk, mib) = what.strip_suffix("MiB")?.split_once('=')?;
            WantedChange::Weight {
                disk: disk.to_owned(),
                bytes: mib.parse::<u64>().ok()? << 20,
            }
        }
        _ => return None,
    })
}

fn describe(step: &Step) -> String {
    match &step.command {
        Some(command) if !matches!(step.action, StepAction::AddHardware { .. }) => command.clone(),
        _ => format!("{:.70}", step.text),
    }
}
