//! A simulated disk with its replicas: what drives `ring`'s acceptor and horizon.
//!
//! Records become durable by fsyncs that are events. A crash keeps some beginning of what was not synced, as a page
//! cache may. Promises live in memory only.

use super::disk::{Disk, Record, Row};
use super::message::{Answered, Caller, Process, Reply, Request, Shared};
use super::mutation::Mutation;
use super::world::{Event, World};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation};
use ringfort_ring::register::acceptor::{self, Accepting, Claim, Guard, Reason, Refusal, Slot};
use ringfort_ring::register::horizon::Horizon;
use ringfort_ring::register::proposer::Promise;

/// An answer that waits for a record to be durable.
#[derive(Clone, Copy)]
struct Acknowledgement {
    caller: Caller,
    partition: usize,
    epoch: Epoch,
}

struct WaitingPrepare {
    caller: Caller,
    key: usize,
    claim: Claim,
    /// The Accept that was on its way to disk when the Prepare came.
    until: Ballot,
}

pub(super) struct Replica {
    index: usize,
    is_alive: bool,
    /// A failed sync: it takes and tells nothing any more.
    is_closed: bool,
    life: u64,
    offset_ms: i64,
    /// How far ahead its clock has ever been.
    most_ahead_ms: i64,
    pub(super) disk: Disk,
    slots: Vec<Slot>,
    /// The newest accepted value that is not durable.
    unsynced: Vec<Row>,
    /// By partition: raised before that is durable.
    floors: Vec<Ballot>,
    horizon: Horizon,
    horizon_asked: Timestamp,
    queued: Vec<(Record, Option<Acknowledgement>)>,
    syncing: Vec<(Record, Option<Acknowledgement>)>,
    is_syncing: bool,
    waiting: Vec<WaitingPrepare>,
    /// Accepts behind another one of their register that is on its way to disk.
    behind: Vec<(Caller, usize, Claim, Shared)>,
    /// By key: the highest generation that it was shown, durable or not.
    shown: Vec<Generation>,
    /// Requests that show one which is on its way to disk.
    raising: Vec<(Caller, Request)>,
    /// Prepares whose birth bound is on its way to disk.
    binding: Vec<(Caller, usize, Claim, Timestamp)>,
    /// A bound that only memory knows; a mutation's.
    bound_in_memory: Timestamp,
}

impl Replica {
    pub(super) fn new(index: usize, world: &mut World) -> Self {
        let keys = world.settings.keys;
        let offset_ms = world.draw_offset_ms();
        Self {
            index,
            is_alive: true,
            is_closed: false,
            life: 0,
            offset_ms,
            most_ahead_ms: offset_ms,
            disk: Disk::new(index, world),
            slots: vec![Slot::default(); keys],
            unsynced: vec![None; keys],
            floors: vec![Ballot::ZERO; world.settings.partitions],
            horizon: Horizon::after_start(Timestamp::ZERO),
            horizon_asked: Timestamp::ZERO,
            queued: Vec::new(),
            syncing: Vec::new(),
            is_syncing: false,
            waiting: Vec::new(),
            behind: Vec::new(),
            shown: vec![Generation(0); keys],
            raising: Vec::new(),
            binding: Vec::new(),
            bound_in_memory: Timestamp::ZERO,
        }
    }

    /// Its clock is off by so much from now on.
    pub(super) fn set_clock(&mut self, offset_ms: i64) {
        self.offset_ms = offset_ms;
        self.most_ahead_ms = offset_ms.max(self.most_ahead_ms);
    }

    pub(super) fn most_ahead_ms(&self) -> i64 {
        self.most_ahead_ms
    }

    /// A sync has failed: what was on its way may or may not be there.
    pub(super) fn close(&mut self, world: &mut World) {
        self.crash(world);
        self.is_closed = true;
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Nothing is on its way to disk.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_syncing && self.queued.is_empty()
    }

    pub(super) fn note(&mut self, world: &mut World, record: Record) {
        self.append(world, record, None);
    }

    pub(super) fn is_alive(&self) -> bool {
        self.is_alive
    }

    /// A row for a neighbour that may lack it: the Accept as it came, never anew.
    pub(super) fn durable_row(&self, world: &World, key: usize) -> Option<(Epoch, Ballot, Shared)> {
        let (ballot, value) = self.disk.rows[key].clone()?;
        let membership = &self.disk.memberships[world.partition_of(key)];
        (self.is_alive && membership.may_vote).then_some((membership.epoch, ballot, value))
    }

    pub(super) fn crash(&mut self, world: &mut World) {
        if !self.is_alive {
            return;
        }
        self.is_alive = false;
        self.life += 1;
        self.is_syncing = false;
        self.waiting.clear();
        self.behind.clear();
        self.binding.clear();
        self.raising.clear();
        self.shown.fill(Generation(0));
        self.bound_in_memory = Timestamp::ZERO;
        let mut records: Vec<Record> = Vec::new();
        records.extend(self.syncing.drain(..).map(|(record, _)| record));
        records.extend(self.queued.drain(..).map(|(record, _)| record));
        let kept = if world.random.chance(600) {
            0
        } else {
            world.random.index(records.len() + 1)
        };
        for record in records.into_iter().take(kept) {
            self.disk.write(record, world);
        }
    }

    pub(super) fn restart(&mut self, world: &World) {
        if self.is_closed {
            return;
        }
        self.is_alive = true;
        let forgets = world.has(Mutation::PromiseForgotten);
        let found = if forgets {
            Timestamp::ZERO
        } else {
            self.disk.horizon
        };
        self.horizon = Horizon::after_start(found);
        self.horizon_asked = found;
        for partition in 0..self.floors.len() {
            self.load(partition, world);
        }
    }

    /// The disk is gone: nothing of it may vote again before it joins anew.
    pub(super) fn wipe(&mut self, world: &mut World) {
        self.crash(world);
        if world.has(Mutation::WipedVotes) {
            self.disk.rows.fill(None);
        } else {
            self.disk.wipe(world.newest_of_all());
        }
        self.restart(world);
    }

    /// Brings what memory has of a partition to what the disk has.
    fn load(&mut self, partition: usize, world: &World) {
        self.floors[partition] = self.disk.memberships[partition].floor;
        for key in world.keys_of(partition) {
            let ballot = self.disk.ballot(key);
            self.slots[key] = Slot {
                promised: ballot,
                accepted: ballot,
                durable: ballot,
            };
            self.unsynced[key] = None;
        }
    }

    fn guard(&self, world: &World, partition: usize) -> Guard {
        let membership = &self.disk.memberships[partition];
        Guard {
            epoch: membership.epoch,
            generation: Generation(0),
            floor: self.floors[partition],
            bound: membership.bound.max(self.bound_in_memory),
            horizon: self.horizon.refused_up_to(),
            now_ms: world.wall_ms(self.offset_ms),
            max_skew_ms: world.settings.max_skew_ms,
        }
    }

    /// The same with the generation of a key's bucket.
    fn guard_of(&self, world: &World, key: usize) -> Guard {
        Guard {
            generation: self.generation(key),
            ..self.guard(world, world.partition_of(key))
        }
    }

    fn generation(&self, key: usize) -> Generation {
        self.shown[key].max(self.disk.generations[key])
    }

    fn reply(&self, world: &mut World, caller: Caller, partition: usize, reply: Reply) {
        let answered = Answered {
            from: self.disk.identity(partition),
            has_adopted: self.disk.memberships[partition].may_vote,
            reply,
        };
        world.answer(self.index, caller, answered);
    }

    fn refuse(&self, world: &mut World, caller: Caller, partition: usize, refusal: Refusal) {
        self.reply(world, caller, partition, Reply::Refused(refusal));
    }

    pub(super) fn on_request(&mut self, world: &mut World, caller: Caller, request: Request) {
        if !self.is_alive || self.is_closed {
            return;
        }
        if let Some((key, generation)) = request.shown()
            && generation > self.disk.generations[key]
        {
            self.raising.push((caller, request));
            return self.on_newer_rules(world, key, generation);
        }
        let partition = request.partition(world);
        let membership = self.disk.memberships[partition];
        match request {
            Request::LearnRow { epoch, .. } => self.on_learn_row(world, caller, partition, epoch),
            Request::Adopt {
                epoch,
                floor,
                bound,
                generations,
                votes,
                ..
            } => {
                if epoch == membership.epoch {
                    for (shown, generation) in self.shown.iter_mut().zip(&generations) {
                        *shown = (*shown).max(*generation);
                    }
                    let record = Record::Adopt {
                        partition,
                        epoch,
                        floor,
                        bound,
                        generations,
                        votes,
                    };
                    self.append_for(world, record, caller, partition, epoch);
                }
            }
            Request::CopyRow {
                key,
                epoch,
                ballot,
                value,
            } => {
                if epoch == membership.epoch && membership.may_vote {
                    self.on_copy(world, caller, key, epoch, ballot, value);
                }
            }
            _ if !membership.may_vote => {
                if request.epoch() < membership.epoch && world.is_cluster() {
                    let refusal = self.refusal(world, partition, Reason::Epoch);
                    self.refuse(world, caller, partition, refusal);
                }
            }
            Request::Digest { epoch, .. } => {
                if self.admits(world, caller, partition, epoch) {
                    let digest = Box::new(self.disk.digest(partition, world));
                    self.reply(world, caller, partition, Reply::Digest(digest));
                }
            }
            Request::Scan { epoch, leaves, .. } => {
                if self.admits(world, caller, partition, epoch) {
                    let keys = self.disk.scan(partition, leaves, world);
                    self.reply(world, caller, partition, Reply::Keys(keys));
                }
            }
            Request::Prepare { key, claim, bound } => match bound {
                None => self.on_prepare(world, caller, key, claim),
                Some(bound) => self.on_bound(world, caller, key, claim, bound),
            },
            Request::Accept { key, claim, value } => {
                self.on_accept(world, caller, key, claim, value);
            }
            Request::Read {
                key,
                epoch,
                generation,
            } => {
                if self.admits_in(world, caller, key, epoch, generation) {
                    self.reply_row(world, caller, key);
                }
            }
            Request::Raise {
                key,
                epoch,
                generation,
            } => {
                if self.admits_in(world, caller, key, epoch, generation) {
                    self.reply(world, caller, partition, Reply::Done);
                }
            }
            Request::ReadGuard { epoch, .. } => {
                if self.admits(world, caller, partition, epoch) {
                    let reply = Reply::Guard {
                        floor: self.floors[partition],
                        horizon: self.disk.horizon,
                        bound: membership.bound,
                        generations: self.disk.generations.clone(),
                    };
                    self.reply(world, caller, partition, reply);
                }
            }
            Request::SyncRead { key, epoch } => {
                if self.admits(world, caller, key, epoch) && self.is_quiet(key) {
                    self.reply_row(world, caller, key);
                }
            }
            Request::HasTombstone { key, epoch } => {
                if self.admits(world, caller, key, epoch) && self.is_quiet(key) {
                    let row = self.disk.rows[key].as_ref();
                    let held = row.filter(|(_, value)| value.is_collectable(world));
                    let ballot = held.map(|(ballot, _)| *ballot);
                    self.reply(world, caller, partition, Reply::Tombstone(ballot));
                }
            }
            Request::RaiseFloor { epoch, floor, .. } => {
                if self.admits(world, caller, partition, epoch) {
                    let floor = self.floors[partition].max(floor);
                    self.floors[partition] = floor;
                    let record = Record::Floor { partition, floor };
                    self.append_for(world, record, caller, partition, epoch);
                }
            }
            Request::Drop { key, epoch, ballot } => {
                let is_exact = self.slots[key].accepted == ballot && self.is_quiet(key);
                if self.admits(world, caller, key, epoch) && is_exact {
                    let record = Record::Drop { key, ballot };
                    self.append_for(world, record, caller, partition, epoch);
                }
            }
        }
    }

    /// Nothing of a register is on its way to disk.
    fn is_quiet(&self, key: usize) -> bool {
        self.slots[key].accepted == self.slots[key].durable
    }

    /// What names no generation is asked in the replica's own.
    fn admits(&self, world: &mut World, caller: Caller, key: usize, epoch: Epoch) -> bool {
        self.admits_in(world, caller, key, epoch, self.generation(key))
    }

    fn admits_in(
        &self,
        world: &mut World,
        caller: Caller,
        key: usize,
        epoch: Epoch,
        generation: Generation,
    ) -> bool {
        let partition = world.partition_of(key);
        let epoch = self.seen_epoch(world, partition, epoch);
        let guard = self.guard_of(world, key);
        match acceptor::admit(&self.slots[key], &guard, epoch, generation) {
            Ok(()) => true,
            Err(refusal) => {
                self.refuse(world, caller, partition, refusal);
                false
            }
        }
    }

    fn seen_epoch(&self, world: &World, partition: usize, claimed: Epoch) -> Epoch {
        if world.has(Mutation::StaleEpoch) {
            self.disk.memberships[partition].epoch
        } else {
            claimed
        }
    }

    /// A generation is durable before anything is answered in it; what is older is refused from now on.
    fn on_newer_rules(&mut self, world: &mut World, key: usize, generation: Generation) {
        if self.shown[key] < generation {
            self.shown[key] = generation;
            self.append(world, Record::Generation { key, generation }, None);
        }
    }

    /// A birth bound is durable before anything is promised.
    fn on_bound(
        &mut self,
        world: &mut World,
        caller: Caller,
        key: usize,
        claim: Claim,
        bound: Timestamp,
    ) {
        if !self.admits(world, caller, key, claim.epoch) {
            return;
        }
        if world.has(Mutation::BoundForgotten) {
            self.bound_in_memory = self.bound_in_memory.max(bound);
        }
        let partition = world.partition_of(key);
        if self.guard(world, partition).bound >= bound {
            return self.on_prepare(world, caller, key, claim);
        }
        self.binding.push((caller, key, claim, bound));
        self.append(world, Record::Bound { partition, bound }, None);
    }

    fn on_prepare(&mut self, world: &mut World, caller: Caller, key: usize, mut claim: Claim) {
        let partition = world.partition_of(key);
        claim.epoch = self.seen_epoch(world, partition, claim.epoch);
        let mut guard = self.guard_of(world, key);
        if world.has(Mutation::BoundOnAcceptOnly) {
            guard.bound = Timestamp::ZERO;
        }
        if let Err(refusal) = acceptor::prepare(&self.slots[key], &guard, &claim) {
            return self.refuse(world, caller, partition, refusal);
        }
        self.slots[key].promised = claim.ballot;
        let until = self.slots[key].accepted;
        self.waiting.push(WaitingPrepare {
            caller,
            key,
            claim,
            until,
        });
        if !self.horizon.covers(claim.ballot.time) && self.horizon_asked < claim.ballot.time {
            let wanted = self.horizon.next(claim.ballot.time);
            self.horizon_asked = wanted;
            self.append(world, Record::Horizon(wanted), None);
        }
        self.grant(world);
    }

    /// Answers the Prepares that need wait no longer.
    fn grant(&mut self, world: &mut World) {
        let mut index = 0;
        while index < self.waiting.len() {
            let WaitingPrepare {
                caller,
                key,
                claim,
                until,
            } = self.waiting[index];
            // One that was refused is not waited for.
            let until = until.min(self.slots[key].accepted);
            let waits_for_value = self.slots[key].durable < until
                && !world.has(Mutation::UnsyncedHidden)
                && !world.has(Mutation::UnsyncedPromised);
            if waits_for_value || !self.horizon.covers(claim.ballot.time) {
                index += 1;
                continue;
            }
            self.waiting.remove(index);
            let partition = world.partition_of(key);
            let guard = self.guard_of(world, key);
            let admitted = acceptor::admit(&self.slots[key], &guard, claim.epoch, claim.generation);
            if let Err(refusal) = admitted {
                self.refuse(world, caller, partition, refusal);
                continue;
            }
            if world.settings.refuses_overtaken && self.slots[key].promised > claim.ballot {
                let refusal = self.refusal(world, key, Reason::Promised);
                self.refuse(world, caller, partition, refusal);
                continue;
            }
            let mut row = self.disk.rows[key].as_ref();
            if world.has(Mutation::UnsyncedPromised) {
                row = self.unsynced[key].as_ref().or(row);
            }
            let promise = Promise {
                accepted: row.map_or(Ballot::ZERO, |(ballot, _)| *ballot),
                state: row.map(|(_, value)| value.clone()),
                floor: self.floors[partition],
            };
            self.reply(world, caller, partition, Reply::Promised(promise));
        }
    }

    fn refusal(&self, world: &World, key: usize, reason: Reason) -> Refusal {
        let guard = self.guard_of(world, key);
        Refusal {
            reason,
            past: self.slots[key].promised,
            floor: guard.floor,
            bound: guard.bound,
            epoch: guard.epoch,
            generation: guard.generation,
            clock_ms: guard.now_ms,
        }
    }

    fn on_accept(
        &mut self,
        world: &mut World,
        caller: Caller,
        key: usize,
        mut claim: Claim,
        value: Shared,
    ) {
        let partition = world.partition_of(key);
        claim.epoch = self.seen_epoch(world, partition, claim.epoch);
        let mut guard = self.guard_of(world, key);
        if world.has(Mutation::FloorLetsAccept) {
            guard.floor = Ballot::ZERO;
        }
        let mut slot = self.slots[key];
        if world.has(Mutation::SweepMerges) && caller.call == 0 {
            // Whatever is higher wins.
            guard.floor = Ballot::ZERO;
            guard.horizon = Timestamp::ZERO;
            slot.promised = slot.accepted;
        }
        let acknowledgement = Acknowledgement {
            caller,
            partition,
            epoch: claim.epoch,
        };
        let not_before_ms = match world.has(Mutation::LockNotAwaited) {
            true => 0,
            false => value.not_before_ms,
        };
        let accepting = acceptor::accept(&slot, &guard, &claim).and_then(|accepting| {
            if accepting == Accepting::Append {
                let stored = self.disk.rows[key].as_ref();
                let reached_ms = stored.map_or(0, |(_, it)| it.not_before_ms);
                acceptor::await_time(&slot, &guard, not_before_ms, reached_ms)?;
            }
            Ok(accepting)
        });
        match accepting {
            Err(refusal) => self.refuse(world, caller, partition, refusal),
            Ok(Accepting::AlreadyDurable) => {
                self.reply(world, caller, partition, Reply::Accepted);
            }
            Ok(Accepting::AlreadyQueued) => {
                let is_same = |record: &Record| {
                    matches!(record, Record::Accept { key: other, ballot, .. }
                        if *other == key && *ballot == claim.ballot)
                };
                let queued = self.queued.iter().find(|(record, _)| is_same(record));
                // The same again, after it: durable no earlier than the first.
                let again = queued
                    .or_else(|| self.syncing.iter().find(|(record, _)| is_same(record)))
                    .map(|(record, _)| record.clone());
                if let Some(record) = again {
                    self.append(world, record, Some(acknowledgement));
                }
            }
            Ok(Accepting::Append) if !self.is_quiet(key) => {
                self.behind.push((caller, key, claim, value));
            }
            Ok(Accepting::Append) => {
                let promised = self.slots[key].promised;
                self.slots[key].promised = promised.max(claim.ballot);
                self.slots[key].accepted = claim.ballot;
                self.unsynced[key] = Some((claim.ballot, value.clone()));
                let record = Record::Accept {
                    key,
                    epoch: claim.epoch,
                    ballot: claim.ballot,
                    value,
                };
                if world.has(Mutation::AckBeforeFsync) {
                    self.reply(world, caller, partition, Reply::Accepted);
                    self.append(world, record, None);
                } else {
                    self.append(world, record, Some(acknowledgement));
                }
            }
        }
    }

    fn reply_row(&self, world: &mut World, caller: Caller, key: usize) {
        let mut row = self.disk.rows[key].clone();
        if world.has(Mutation::UnsyncedRead) {
            row = self.unsynced[key].clone().or(row);
        }
        let reply = match row {
            Some((ballot, value)) => Reply::Row(ballot, Some(value)),
            None => Reply::Row(Ballot::ZERO, None),
        };
        self.reply(world, caller, world.partition_of(key), reply);
    }

    /// A chosen row that comes to a new member: it may go in below a promise.
    fn on_copy(
        &mut self,
        world: &mut World,
        caller: Caller,
        key: usize,
        epoch: Epoch,
        ballot: Ballot,
        value: Shared,
    ) {
        let partition = world.partition_of(key);
        let slot = &mut self.slots[key];
        if slot.durable >= ballot {
            return self.reply(world, caller, partition, Reply::Done);
        }
        if slot.accepted < ballot {
            slot.accepted = ballot;
            slot.promised = slot.promised.max(ballot);
            self.unsynced[key] = Some((ballot, value.clone()));
        }
        let record = Record::Accept {
            key,
            epoch,
            ballot,
            value,
        };
        self.append_for(world, record, caller, partition, epoch);
    }

    fn on_learn_row(&mut self, world: &mut World, caller: Caller, partition: usize, epoch: Epoch) {
        let known = self.disk.memberships[partition].epoch;
        if epoch > known {
            let record = Record::Row { partition, epoch };
            self.append_for(world, record, caller, partition, epoch);
        } else if epoch == known {
            self.reply(world, caller, partition, Reply::Done);
        }
    }

    /// Appends a record whose durability is answered, in the epoch in which it was asked.
    fn append_for(
        &mut self,
        world: &mut World,
        record: Record,
        caller: Caller,
        partition: usize,
        epoch: Epoch,
    ) {
        let acknowledgement = Acknowledgement {
            caller,
            partition,
            epoch,
        };
        self.append(world, record, Some(acknowledgement));
    }

    fn append(&mut self, world: &mut World, record: Record, wants: Option<Acknowledgement>) {
        self.queued.push((record, wants));
        self.sync(world);
    }

    /// Group commit: what queued during one fsync goes out in the next.
    fn sync(&mut self, world: &mut World) {
        if self.is_syncing || self.queued.is_empty() {
            return;
        }
        self.is_syncing = true;
        std::mem::swap(&mut self.queued, &mut self.syncing);
        self.refuse_some(world);
        let most = if world.is_healed {
            200
        } else {
            world.settings.fsync_us
        };
        let delay = world.random.between(most / 10, most);
        world.after(
            delay,
            Event::Synced {
                replica: self.index,
                life: self.life,
            },
        );
    }

    /// A disk without room refuses clients' Accepts at once, and goes on with what else was queued.
    fn refuse_some(&mut self, world: &mut World) {
        if world.settings.refused == 0 || world.is_healed {
            return;
        }
        let mut refused: Vec<(usize, Ballot)> = Vec::new();
        for (record, wants) in &self.syncing {
            let caller = wants.map(|wanted| wanted.caller);
            let is_client = caller.is_some_and(|caller| {
                caller.call > 0 && matches!(caller.process, Process::Gateway(_))
            });
            if let (Record::Accept { key, ballot, .. }, true) = (record, is_client)
                && world.random.chance(world.settings.refused)
            {
                refused.push((*key, *ballot));
            }
        }
        for records in [&mut self.syncing, &mut self.queued] {
            records.retain(|(record, _)| match record {
                Record::Accept { key, ballot, .. } => !refused.contains(&(*key, *ballot)),
                _ => true,
            });
        }
        for (key, ballot) in refused {
            let slot = &mut self.slots[key];
            if slot.accepted == ballot {
                slot.accepted = slot.durable;
                self.unsynced[key] = None;
            }
        }
    }

    pub(super) fn on_synced(&mut self, world: &mut World, life: u64) {
        if life != self.life || !self.is_alive {
            return;
        }
        self.is_syncing = false;
        let mut done = std::mem::take(&mut self.syncing);
        for (record, _) in &done {
            self.disk.write(record.clone(), world);
            self.settle(record, world);
        }
        for (record, wants) in done.drain(..) {
            let Some(wanted) = wants else {
                continue;
            };
            let Acknowledgement {
                caller,
                partition,
                epoch,
            } = wanted;
            // What was asked in an older epoch is not answered in it any more.
            if epoch != self.disk.memberships[partition].epoch && !world.has(Mutation::StaleEpoch) {
                // The first key of a partition has its number.
                let refusal = self.refusal(world, partition, Reason::Epoch);
                self.refuse(world, caller, partition, refusal);
                continue;
            }
            let is_copy = matches!(caller.process, Process::Mover | Process::Joiner(_));
            let reply = match record {
                Record::Accept { .. } if !is_copy => Reply::Accepted,
                _ => Reply::Done,
            };
            self.reply(world, caller, partition, reply);
        }
        self.syncing = done;
        self.sync(world);
        for (caller, key, claim, value) in std::mem::take(&mut self.behind) {
            self.on_accept(world, caller, key, claim, value);
        }
        let held = &self.disk.generations;
        let (ready, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.raising)
            .into_iter()
            .partition(|(_, request)| {
                let shown = request.shown();
                shown.is_none_or(|(key, generation)| generation <= held[key])
            });
        self.raising = waiting;
        for (caller, request) in ready {
            self.on_request(world, caller, request);
        }
        let memberships = &self.disk.memberships;
        let is_held = |key: usize, bound| bound <= memberships[world.partition_of(key)].bound;
        let (bound, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.binding)
            .into_iter()
            .partition(|(_, key, _, bound)| is_held(*key, *bound));
        self.binding = waiting;
        for (caller, key, claim, _) in bound {
            self.on_prepare(world, caller, key, claim);
        }
        self.grant(world);
    }

    /// Brings what is in memory up to a record that is durable now.
    fn settle(&mut self, record: &Record, world: &World) {
        match record {
            Record::Accept { key, .. } | Record::Drop { key, .. } => {
                let durable = self.disk.ballot(*key);
                let floor = self.disk.memberships[world.partition_of(*key)].floor;
                let slot = &mut self.slots[*key];
                if matches!(record, Record::Drop { .. }) && slot.accepted == slot.durable {
                    slot.accepted = durable;
                }
                if matches!(record, Record::Drop { .. }) && slot.promised <= floor {
                    // The floor says as much as the promise did: memory need not.
                    slot.promised = slot.accepted;
                }
                slot.durable = durable;
                if slot.durable == slot.accepted {
                    self.unsynced[*key] = None;
                }
            }
            Record::Horizon(time) => self.horizon.on_recorded(*time),
            Record::Floor { .. }
            | Record::Bound { .. }
            | Record::Generation { .. }
            | Record::Row { .. }
            | Record::Synced { .. } => {}
            Record::Leave { partition, .. } => self.load(*partition, world),
            Record::Adopt { partition, .. } => {
                self.floors[*partition] = self.disk.memberships[*partition].floor;
            }
        }
        if let Record::Row { partition, .. } = record {
            let membership = &self.disk.memberships[*partition];
            if !membership.may_vote || world.has(Mutation::LeavesEarly) {
                // It joins, empty, in this epoch or in one that it has not heard of.
                self.load(*partition, world);
            }
        }
    }
}
