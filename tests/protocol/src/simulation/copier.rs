//! Brings a new member of a partition up: what it adopts, then copies of what is known to be chosen
//! (docs/internals/design/moves.md).
//!
//! Every step is asked again until it is done.

use super::message::{Answered, Caller, Process, Reply, Request, Shared};
use super::mutation::Mutation;
use super::world::World;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation};
use ringfort_ring::quorum::{QuorumRule, Replica as Identity};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Asking,
    Adopting,
    Reading(usize),
    /// Waits for a row to be made chosen by a gateway.
    Settling(usize),
    Copying(usize),
    Over,
}

/// What a member has to take over before its copy counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Adopts {
    /// It has joined in the epoch of the move, and has all.
    Nothing,
    /// It votes, and has missed what was raised while it was away.
    AsStayer,
    /// It does not vote yet.
    AsNew,
}

/// One member of one partition, in one epoch of its move.
#[derive(Debug)]
pub(super) struct Copier {
    /// Who asks.
    process: Process,
    partition: usize,
    pub(super) epoch: Epoch,
    old: QuorumRule,
    member: Identity,
    adopts: Adopts,
    stage: Stage,
    call: u64,
    heard: Vec<Identity>,
    floor: Ballot,
    horizon: Timestamp,
    bound: Timestamp,
    generations: Vec<Generation>,
    rows: Vec<(Identity, Ballot, Option<Shared>)>,
    copy: Option<(Ballot, Shared)>,
    is_settling: bool,
}

impl Copier {
    /// Copies from `old` to `member`.
    pub(super) fn begin(
        process: Process,
        partition: usize,
        epoch: Epoch,
        (old, member): (QuorumRule, Identity),
        adopts: Adopts,
        world: &mut World,
    ) -> Self {
        let mut copier = Self {
            process,
            partition,
            epoch,
            old,
            member,
            adopts,
            stage: Stage::Asking,
            call: 0,
            heard: Vec::new(),
            floor: Ballot::ZERO,
            horizon: Timestamp::ZERO,
            bound: Timestamp::ZERO,
            generations: Vec::new(),
            rows: Vec::new(),
            copy: None,
            is_settling: false,
        };
        let has_all = match adopts {
            Adopts::Nothing => true,
            Adopts::AsStayer => world.has(Mutation::StayerAdoptsNothing),
            Adopts::AsNew => false,
        };
        if has_all {
            copier.next_key(world, None);
        } else {
            copier.enter(world, Stage::Asking);
        }
        copier
    }

    pub(super) fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Whether it waits for the answers to this call.
    pub(super) fn has_asked(&self, call: u64) -> bool {
        self.call == call
    }

    /// The key that a gateway shall settle now, if one has to: told once.
    pub(super) fn take_settling(&mut self) -> Option<usize> {
        match self.stage {
            Stage::Settling(key) if !self.is_settling => {
                self.is_settling = true;
                Some(key)
            }
            _ => None,
        }
    }

    /// A gateway has come to its end with a row, and has made it chosen in some epoch, if at all. If in that of the move,
    /// a majority of the new members has it: that need not be copied.
    pub(super) fn on_settled(&mut self, world: &mut World, key: usize, chosen: Option<Epoch>) {
        self.is_settling = false;
        if self.stage != Stage::Settling(key) {
            return;
        }
        if chosen == Some(self.epoch) && !world.settings.copies_settled {
            self.next_key(world, Some(key));
        } else {
            self.enter(world, Stage::Reading(key));
        }
    }

    /// Asks again what has not been answered.
    pub(super) fn poll(&mut self, world: &mut World) {
        match self.stage {
            Stage::Reading(key) if self.old.holds(|member| self.has_row(member)) => {
                // A majority has answered, and does not agree.
                self.stage = Stage::Settling(key);
            }
            stage => self.enter(world, stage),
        }
    }

    fn has_row(&self, member: Identity) -> bool {
        self.rows.iter().any(|(from, _, _)| *from == member)
    }

    fn enter(&mut self, world: &mut World, stage: Stage) {
        self.stage = stage;
        self.heard.clear();
        self.rows.clear();
        self.call = world.fresh_call();
        let (partition, epoch, member) = (self.partition, self.epoch, self.member);
        let (request, to) = match stage {
            Stage::Settling(_) | Stage::Over => return,
            Stage::Asking => {
                self.floor = Ballot::ZERO;
                self.horizon = Timestamp::ZERO;
                self.bound = Timestamp::ZERO;
                self.generations = vec![Generation(0); world.settings.keys];
                self.ask(world, member, Request::LearnRow { partition, epoch });
                (Request::ReadGuard { partition, epoch }, self.old.members())
            }
            Stage::Adopting => {
                if self.adopts == Adopts::AsNew {
                    self.ask(world, member, Request::LearnRow { partition, epoch });
                }
                (self.adoption(world), vec![member])
            }
            Stage::Reading(key) => (Request::SyncRead { key, epoch }, self.old.members()),
            Stage::Copying(key) => {
                let Some((ballot, value)) = self.copy.clone() else {
                    return;
                };
                let copy = Request::CopyRow {
                    key,
                    epoch,
                    ballot,
                    value,
                };
                (copy, vec![member])
            }
        };
        for member in to {
            self.ask(world, member, request.clone());
        }
    }

    /// A new member refuses everything up to what old members may have promised, as they might have to.
    fn adoption(&self, world: &World) -> Request {
        let votes = self.adopts != Adopts::AsNew;
        let mut floor = match votes {
            true => self.floor,
            false => self.floor.max(Ballot::last_at(self.horizon)),
        };
        if world.has(Mutation::FloorNotAdopted) {
            floor = Ballot::ZERO;
        }
        Request::Adopt {
            partition: self.partition,
            epoch: self.epoch,
            floor,
            bound: self.bound,
            generations: self.generations.clone(),
            votes,
        }
    }

    fn ask(&self, world: &mut World, to: Identity, request: Request) {
        let caller = Caller {
            process: self.process,
            call: self.call,
        };
        world.ask(caller, to, request);
    }

    pub(super) fn on_answer(&mut self, world: &mut World, call: u64, answered: &Answered) {
        let from = answered.from;
        if call != self.call || self.heard.contains(&from) {
            return;
        }
        match (self.stage, &answered.reply) {
            // A wiped disk may answer as a new member. A real node reports nothing for the replica that it was.
            (
                Stage::Asking,
                Reply::Guard {
                    floor,
                    horizon,
                    bound,
                    generations,
                },
            ) if self.old.contains(from) => {
                self.heard.push(from);
                self.floor = self.floor.max(*floor);
                self.horizon = self.horizon.max(*horizon);
                self.bound = self.bound.max(*bound);
                for (known, generation) in self.generations.iter_mut().zip(generations) {
                    *known = (*known).max(*generation);
                }
                if self.old.holds(|member| self.heard.contains(&member)) {
                    self.enter(world, Stage::Adopting);
                }
            }
            // The first Done may be that of the row it learned: only its vote shows that it has adopted.
            (Stage::Adopting, Reply::Done) if from == self.member && answered.has_adopted => {
                self.next_key(world, None);
            }
            (Stage::Reading(key), Reply::Row(ballot, value)) => {
                self.heard.push(from);
                self.rows.push((from, *ballot, value.clone()));
                self.consider(world, key);
            }
            (Stage::Copying(key), Reply::Done) if from == self.member => {
                self.next_key(world, Some(key));
            }
            _ => {}
        }
    }

    fn next_key(&mut self, world: &mut World, after: Option<usize>) {
        let mut keys = world.keys_of(self.partition);
        let next = keys.find(|key| after.is_none_or(|after| *key > after));
        match next.filter(|_| !world.has(Mutation::StableWithoutSync)) {
            Some(key) => self.enter(world, Stage::Reading(key)),
            None => self.stage = Stage::Over,
        }
    }

    /// Copies a row that a majority of old holds, and above which nobody shows anything.
    fn consider(&mut self, world: &mut World, key: usize) {
        let highest = self
            .rows
            .iter()
            .max_by_key(|(_, ballot, _)| *ballot)
            .cloned();
        let Some((_, ballot, value)) = highest else {
            return;
        };
        let is_same = |member: Identity| {
            self.rows
                .iter()
                .any(|(from, other, _)| *from == member && *other == ballot)
        };
        let is_enough = world.has(Mutation::CopyUnchosen) || self.old.holds(is_same);
        if !is_enough {
            return;
        }
        match value {
            None => self.next_key(world, Some(key)),
            Some(value) => {
                self.copy = Some((ballot, value));
                self.enter(world, Stage::Copying(key));
            }
        }
    }
}
