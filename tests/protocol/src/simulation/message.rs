//! What travels between the simulated processes.

use super::mutation::Mutation;
use super::world::World;
use crate::checkers::history::Written;
use crate::checkers::labels::Labels;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation};
use ringfort_ring::merkle::Leaves;
use ringfort_ring::quorum::Replica as Identity;
use ringfort_ring::register::acceptor::{Claim, Refusal};
use ringfort_ring::register::operations::RecentOperations;
use ringfort_ring::register::overrides::Overrides;
use ringfort_ring::register::proposer::Promise;
use ringfort_ring::register::versions::Versions;
use std::rc::Rc;

/// A register's value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Value {
    /// `None`: a tombstone, unless it says something of versions.
    pub(super) content: Option<Written>,
    pub(super) operations: RecentOperations,
    /// Of a key with versions, or of a version's row: `content` is the newest of them.
    pub(super) versions: Versions,
    /// Those of the newest version.
    pub(super) labels: Labels,
    pub(super) overrides: Overrides<Labels>,
    /// The time before which no replica accepts it: the end of the lock of the version that it names as removed.
    pub(super) not_before_ms: u64,
}

impl Value {
    pub(super) fn is_newest(&self, id: Ballot) -> bool {
        self.versions.newest.is_some_and(|newest| newest.id == id)
    }

    /// The newest version, as its row has it.
    pub(super) fn to_row(&self) -> Self {
        Self {
            content: self.content,
            labels: self.labels,
            versions: Versions {
                newest: self.versions.newest,
                ..Versions::default()
            },
            ..Self::default()
        }
    }

    /// A tombstone, which may go.
    pub(super) fn is_collectable(&self, world: &World) -> bool {
        let says_nothing = self.versions.is_empty() || world.has(Mutation::RemovedDropped);
        self.content.is_none() && says_nothing
    }
}

pub(super) type Shared = Rc<Value>;

/// What a client may be told of a value.
pub(super) fn content_of(value: Option<&Shared>) -> Option<Written> {
    value.and_then(|value| value.content)
}

/// A process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Process {
    Replica(usize),
    Gateway(usize),
    Collector,
    Gatherer,
    Mover,
    /// A machine with its disks; who speaks for all of it.
    Node(usize),
    /// What copies partitions to a disk.
    Joiner(usize),
    /// What compares a disk with others.
    Sweeper(usize),
    /// Who changes the rules by which requests are judged.
    Raiser,
}

/// Who asked, and in which round: late answers are told apart by it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Caller {
    pub(super) process: Process,
    pub(super) call: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Request {
    /// Sums over the rows of a partition, and the rows of some of the leaves.
    Digest {
        partition: usize,
        epoch: Epoch,
    },
    Scan {
        partition: usize,
        epoch: Epoch,
        leaves: u32,
    },
    Prepare {
        key: usize,
        claim: Claim,
        /// The birth bound of an identity write that buries orphans.
        bound: Option<Timestamp>,
    },
    Accept {
        key: usize,
        claim: Claim,
        value: Shared,
    },
    Read {
        key: usize,
        epoch: Epoch,
        generation: Generation,
    },
    /// A generation to be held from now on.
    Raise {
        key: usize,
        epoch: Epoch,
        generation: Generation,
    },
    /// The newest row of a partition that the sender knows.
    LearnRow {
        partition: usize,
        epoch: Epoch,
    },
    /// A new member's questions to the old ones, and what it then takes over.
    ReadGuard {
        partition: usize,
        epoch: Epoch,
    },
    Adopt {
        partition: usize,
        epoch: Epoch,
        /// Of a new member: above whatever the old members may have promised.
        floor: Ballot,
        bound: Timestamp,
        /// By key.
        generations: Vec<Generation>,
        /// Whether it is for a member that votes already.
        votes: bool,
    },
    SyncRead {
        key: usize,
        epoch: Epoch,
    },
    CopyRow {
        key: usize,
        epoch: Epoch,
        ballot: Ballot,
        value: Shared,
    },
    /// Whether a tombstone is durably held with nothing queued, and at which ballot.
    HasTombstone {
        key: usize,
        epoch: Epoch,
    },
    RaiseFloor {
        partition: usize,
        epoch: Epoch,
        floor: Ballot,
    },
    Drop {
        key: usize,
        epoch: Epoch,
        ballot: Ballot,
    },
}

impl Request {
    /// The partition that it is about.
    pub(super) fn partition(&self, world: &World) -> usize {
        match self {
            Self::Prepare { key, .. }
            | Self::Accept { key, .. }
            | Self::Read { key, .. }
            | Self::SyncRead { key, .. }
            | Self::CopyRow { key, .. }
            | Self::HasTombstone { key, .. }
            | Self::Raise { key, .. }
            | Self::Drop { key, .. } => world.partition_of(*key),
            Self::LearnRow { partition, .. }
            | Self::ReadGuard { partition, .. }
            | Self::Adopt { partition, .. }
            | Self::RaiseFloor { partition, .. }
            | Self::Digest { partition, .. }
            | Self::Scan { partition, .. } => *partition,
        }
    }

    /// The generation that it shows of a key's bucket, where it names one.
    pub(super) fn shown(&self) -> Option<(usize, Generation)> {
        match self {
            Self::Prepare { key, claim, .. } | Self::Accept { key, claim, .. } => {
                Some((*key, claim.generation))
            }
            Self::Read {
                key, generation, ..
            }
            | Self::Raise {
                key, generation, ..
            } => Some((*key, *generation)),
            _ => None,
        }
    }

    /// The epoch that it is asked in.
    pub(super) fn epoch(&self) -> Epoch {
        match self {
            Self::Prepare { claim, .. } | Self::Accept { claim, .. } => claim.epoch,
            Self::Read { epoch, .. }
            | Self::SyncRead { epoch, .. }
            | Self::CopyRow { epoch, .. }
            | Self::HasTombstone { epoch, .. }
            | Self::Drop { epoch, .. }
            | Self::LearnRow { epoch, .. }
            | Self::ReadGuard { epoch, .. }
            | Self::Adopt { epoch, .. }
            | Self::Raise { epoch, .. }
            | Self::RaiseFloor { epoch, .. }
            | Self::Digest { epoch, .. }
            | Self::Scan { epoch, .. } => *epoch,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Reply {
    Promised(Promise<Shared>),
    Accepted,
    Row(Ballot, Option<Shared>),
    Guard {
        floor: Ballot,
        horizon: Timestamp,
        bound: Timestamp,
        /// By key.
        generations: Vec<Generation>,
    },
    Tombstone(Option<Ballot>),
    Digest(Box<Leaves>),
    Keys(Vec<(usize, Ballot)>),
    Done,
    Refused(Refusal),
}

/// A reply with the identity of the replica that gives it.
#[derive(Clone, Debug)]
pub(super) struct Answered {
    pub(super) from: Identity,
    /// Whether it votes: a new member does once it has adopted.
    pub(super) has_adopted: bool,
    pub(super) reply: Reply,
}
