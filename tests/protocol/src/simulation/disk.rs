//! What a simulated disk keeps over a crash, and what its records do to it.

use super::message::Shared;
use super::mutation::Mutation;
use super::world::{World, identity};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation};
use ringfort_ring::merkle::{Leaves, row_leaf, row_term};
use ringfort_ring::quorum::Replica as Identity;

pub(super) type Row = Option<(Ballot, Shared)>;

/// A disk's place in a partition.
#[derive(Clone, Copy)]
pub(super) struct Membership {
    pub(super) floor: Ballot,
    pub(super) bound: Timestamp,
    pub(super) epoch: Epoch,
    pub(super) joined: Epoch,
    /// Whether it may answer for its registers: false for a new member until it has adopted.
    pub(super) may_vote: bool,
    /// The epoch of the last move for which it has copied everything.
    pub(super) synced: Epoch,
    /// What joined up to here has lost its state.
    pub(super) lost: Epoch,
}

impl Membership {
    /// Of a member of the first row, or of a disk that holds nothing.
    pub(super) fn first(is_member: bool) -> Self {
        Self {
            floor: Ballot::ZERO,
            bound: Timestamp::ZERO,
            epoch: Epoch(u64::from(is_member)),
            joined: Epoch(u64::from(is_member)),
            may_vote: is_member,
            synced: Epoch(0),
            lost: Epoch(0),
        }
    }
}

pub(super) struct Disk {
    index: usize,
    /// By key.
    pub(super) rows: Vec<Row>,
    /// By partition.
    pub(super) memberships: Vec<Membership>,
    /// One for all partitions.
    pub(super) horizon: Timestamp,
    /// Of the rules by which requests are judged, by key.
    pub(super) generations: Vec<Generation>,
}

#[derive(Clone, Debug)]
pub(super) enum Record {
    Accept {
        key: usize,
        epoch: Epoch,
        ballot: Ballot,
        value: Shared,
    },
    Horizon(Timestamp),
    Floor {
        partition: usize,
        floor: Ballot,
    },
    Bound {
        partition: usize,
        bound: Timestamp,
    },
    Row {
        partition: usize,
        epoch: Epoch,
    },
    Adopt {
        partition: usize,
        epoch: Epoch,
        floor: Ballot,
        bound: Timestamp,
        generations: Vec<Generation>,
        votes: bool,
    },
    Generation {
        key: usize,
        generation: Generation,
    },
    Drop {
        key: usize,
        ballot: Ballot,
    },
    /// Everything is copied.
    Synced {
        partition: usize,
        epoch: Epoch,
    },
    /// The partition is others' for good.
    Leave {
        partition: usize,
        epoch: Epoch,
    },
}

impl Disk {
    /// A disk as the first layout has it.
    pub(super) fn new(index: usize, world: &World) -> Self {
        let own = identity(index, 0).disk;
        let rows = world.rows.iter();
        let memberships =
            rows.filter_map(|rows| Some(Membership::first(rows.first()?.1.joined(own).is_some())));
        Self {
            index,
            rows: vec![None; world.settings.keys],
            memberships: memberships.collect(),
            horizon: Timestamp::ZERO,
            generations: vec![Generation(0); world.settings.keys],
        }
    }

    /// As which replica it answers for a partition.
    pub(super) fn identity(&self, partition: usize) -> Identity {
        identity(self.index, self.memberships[partition].joined.0)
    }

    /// What it durably holds of a register.
    pub(super) fn ballot(&self, key: usize) -> Ballot {
        self.rows[key]
            .as_ref()
            .map_or(Ballot::ZERO, |(ballot, _)| *ballot)
    }

    /// Nothing of it is left, and nothing of it may vote before it joins anew. The control set knows what it was up to
    /// here.
    pub(super) fn wipe(&mut self, newest: Epoch) {
        self.rows.fill(None);
        self.horizon = Timestamp::ZERO;
        self.generations.fill(Generation(0));
        for membership in &mut self.memberships {
            membership.floor = Ballot::ZERO;
            membership.bound = Timestamp::ZERO;
            membership.may_vote = false;
            membership.synced = Epoch(0);
            membership.epoch = Epoch(0);
            membership.joined = Epoch(0);
            membership.lost = newest;
        }
    }

    /// What a durable record does. The highest ballot counts, never the later position.
    pub(super) fn write(&mut self, record: Record, world: &mut World) {
        match record {
            Record::Accept {
                key,
                epoch,
                ballot,
                value,
            } => {
                let partition = world.partition_of(key);
                if epoch >= self.memberships[partition].joined && ballot > self.ballot(key) {
                    let own = (self.identity(partition), epoch);
                    let rows = &world.rows[partition];
                    world.chunks.on_accepted(own, key, ballot, &value, rows);
                    self.rows[key] = Some((ballot, value));
                }
            }
            Record::Horizon(time) => self.horizon = self.horizon.max(time),
            Record::Floor { partition, floor } => {
                let membership = &mut self.memberships[partition];
                membership.floor = membership.floor.max(floor);
            }
            Record::Bound { partition, bound } => {
                let membership = &mut self.memberships[partition];
                membership.bound = membership.bound.max(bound);
            }
            Record::Drop { key, ballot } => {
                if self.ballot(key) == ballot {
                    self.rows[key] = None;
                }
            }
            Record::Adopt {
                partition,
                epoch,
                floor,
                bound,
                generations,
                votes,
            } => {
                for (held, generation) in self.generations.iter_mut().zip(generations) {
                    *held = generation.max(*held);
                }
                let membership = &mut self.memberships[partition];
                if epoch == membership.epoch && membership.may_vote == votes {
                    membership.bound = membership.bound.max(bound);
                    membership.floor = membership.floor.max(floor);
                    membership.may_vote = true;
                }
            }
            Record::Generation { key, generation } => {
                let held = &mut self.generations[key];
                *held = generation.max(*held);
            }
            Record::Row { partition, epoch } => self.take_in(partition, epoch, world),
            Record::Synced { partition, epoch } => {
                let membership = &mut self.memberships[partition];
                membership.synced = membership.synced.max(epoch);
            }
            Record::Leave { partition, epoch } => {
                if self.memberships[partition].epoch == epoch {
                    self.memberships[partition].joined = Epoch(0);
                    self.memberships[partition].may_vote = false;
                    self.discard(partition, world);
                }
            }
        }
    }

    /// A newer row of a partition.
    fn take_in(&mut self, partition: usize, epoch: Epoch, world: &World) {
        let own = identity(self.index, 0).disk;
        let membership = &mut self.memberships[partition];
        if epoch <= membership.epoch {
            return;
        }
        membership.epoch = epoch;
        let row = world.row(partition, epoch);
        let joined = row.joined(own).unwrap_or_default();
        if world.has(Mutation::LeavesEarly) && row.is_leaving(own) {
            return self.discard(partition, world);
        }
        if joined <= membership.joined || joined <= membership.lost {
            return;
        }
        membership.joined = joined;
        if world.has(Mutation::ReturnsWithRows) {
            membership.may_vote = true;
            return;
        }
        membership.floor = Ballot::ZERO;
        membership.bound = Timestamp::ZERO;
        let is_bare = world.has(Mutation::JointSkipped) && row.new.is_none();
        membership.may_vote = is_bare || world.has(Mutation::VoteBeforeAdopting);
        self.discard(partition, world);
    }

    fn discard(&mut self, partition: usize, world: &World) {
        for key in world.keys_of(partition) {
            self.rows[key] = None;
        }
    }

    /// Sums over what it holds of a partition.
    pub(super) fn digest(&self, partition: usize, world: &World) -> Leaves {
        let mut leaves = Leaves::default();
        for key in world.keys_of(partition) {
            let Some((ballot, value)) = &self.rows[key] else {
                continue;
            };
            if value.content.is_some() || !world.has(Mutation::SweepSkipsTombstones) {
                leaves.add(row_term(&key.to_be_bytes(), *ballot));
            }
        }
        leaves
    }

    /// What it holds of some leaves of a partition.
    pub(super) fn scan(
        &self,
        partition: usize,
        leaves: u32,
        world: &World,
    ) -> Vec<(usize, Ballot)> {
        let keys = world.keys_of(partition);
        let is_asked = |key: &usize| leaves & (1 << row_leaf(&key.to_be_bytes())) != 0;
        keys.filter(is_asked)
            .filter(|key| self.rows[*key].is_some())
            .map(|key| (key, self.ballot(key)))
            .collect()
    }
}
