//! Changes one member of the one row: `Joint`, a copy, `Stable`.
//!
//! The layout register is an oracle here: a row is committed at once. Every step is asked again until it is done.

use super::copier::{Adopts, Copier};
use super::message::{Answered, Caller, Process, Reply, Request};
use super::settings::Plan;
use super::world::{RowVersion, World, identity};
use ringfort_ring::id::Epoch;
use ringfort_ring::quorum::{QuorumRule, Replica as Identity};

/// The one partition.
const ROW: usize = 0;

#[derive(Debug)]
enum Stage {
    Idle,
    Announcing,
    Copying(Box<Copier>),
    Closing,
    Over,
}

#[derive(Debug)]
pub(super) struct Mover {
    stage: Stage,
    epoch: Epoch,
    old: QuorumRule,
    newcomer: Identity,
    call: u64,
    heard: Vec<Identity>,
    /// Whether the first of two moves is over.
    has_moved: bool,
    polls: u32,
}

impl Mover {
    pub(super) fn new() -> Self {
        Self {
            stage: Stage::Idle,
            epoch: Epoch(1),
            old: QuorumRule::stable(Vec::new()),
            newcomer: identity(0, 0),
            call: 0,
            heard: Vec::new(),
            has_moved: false,
            polls: 0,
        }
    }

    /// Commits `Joint`. A wipe has happened before.
    pub(super) fn begin(&mut self, world: &mut World) {
        let newest = world.newest_epoch(ROW);
        let row = world.row(ROW, newest).clone();
        self.epoch = Epoch(newest.0 + 1);
        let replicas = world.settings.replicas;
        let index = match world.settings.plan {
            Plan::Stay => return,
            Plan::Return if self.has_moved => replicas - 1,
            Plan::Replace | Plan::Return => replicas,
            Plan::Wipe | Plan::Rejoin => replicas - 1,
        };
        self.newcomer = identity(index, self.epoch.0);
        let mut new = row.old.clone();
        new.pop();
        new.push(self.newcomer);
        self.old = QuorumRule::stable(row.old.clone());
        let joint = RowVersion {
            old: row.old,
            new: Some(new),
        };
        world.rows[ROW].push((self.epoch, joint));
        self.stage = Stage::Announcing;
        self.tell(world);
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle)
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Over)
    }

    /// The key that a gateway shall settle now, if one has to: told once.
    pub(super) fn take_settling(&mut self) -> Option<usize> {
        match &mut self.stage {
            Stage::Copying(copier) => copier.take_settling(),
            _ => None,
        }
    }

    pub(super) fn on_settled(&mut self, world: &mut World, key: usize, chosen: Option<Epoch>) {
        if let Stage::Copying(copier) = &mut self.stage {
            copier.on_settled(world, key, chosen);
        }
        self.close(world);
    }

    /// Asks again what has not been answered.
    pub(super) fn poll(&mut self, world: &mut World) {
        self.polls += 1;
        match &mut self.stage {
            Stage::Copying(copier) => copier.poll(world),
            Stage::Closing if self.polls > 6 => {
                let has_more = world.settings.plan == Plan::Return && !self.has_moved;
                self.stage = if has_more { Stage::Idle } else { Stage::Over };
                self.has_moved = true;
            }
            Stage::Announcing | Stage::Closing => self.tell(world),
            Stage::Idle | Stage::Over => {}
        }
    }

    /// Tells everybody of the newest row.
    fn tell(&mut self, world: &mut World) {
        self.heard.clear();
        self.call = world.fresh_call();
        let caller = Caller {
            process: Process::Mover,
            call: self.call,
        };
        let epoch = world.newest_epoch(ROW);
        let rule = QuorumRule::joint(self.old.members(), vec![self.newcomer]);
        for member in rule.members() {
            let partition = ROW;
            world.ask(caller, member, Request::LearnRow { partition, epoch });
        }
    }

    pub(super) fn on_answer(&mut self, world: &mut World, call: u64, answered: &Answered) {
        let from = answered.from;
        match &mut self.stage {
            Stage::Copying(copier) => {
                copier.on_answer(world, call, answered);
                self.close(world);
            }
            Stage::Announcing
                if call == self.call
                    && !self.heard.contains(&from)
                    && matches!(answered.reply, Reply::Done) =>
            {
                self.heard.push(from);
                if self.old.holds(|member| self.heard.contains(&member)) {
                    let who = (self.old.clone(), self.newcomer);
                    let (process, adopts) = (Process::Mover, Adopts::AsNew);
                    let copier = Copier::begin(process, ROW, self.epoch, who, adopts, world);
                    self.stage = Stage::Copying(Box::new(copier));
                }
            }
            _ => {}
        }
    }

    /// Commits `Stable` when everything is copied.
    fn close(&mut self, world: &mut World) {
        if !matches!(&self.stage, Stage::Copying(copier) if copier.is_over()) {
            return;
        }
        let joint = world.row(ROW, self.epoch).clone();
        let stable = RowVersion {
            old: joint.new.unwrap_or(joint.old),
            new: None,
        };
        let epoch = Epoch(world.newest_epoch(ROW).0 + 1);
        world.rows[ROW].push((epoch, stable));
        self.stage = Stage::Closing;
        self.polls = 0;
        self.tell(world);
    }
}
