//! Everything that the simulated processes share: time, chance, the network, the layouts, the trace.

use super::chunks::Chunks;
use super::clears::Clears;
use super::cluster::ClusterEvent;
use super::message::{Answered, Caller, Process, Request, Shared};
use super::mutation::Mutation;
use super::rules::Rules;
use super::settings::Settings;
use crate::checkers::Violation;
use crate::random::{Random, mix};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, Epoch};
use ringfort_ring::quorum::{QuorumRule, Replica as Identity};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// What happens next.
#[derive(Debug)]
pub(super) enum Event {
    Ask {
        to: usize,
        caller: Caller,
        request: Request,
    },
    Answer {
        caller: Caller,
        answered: Answered,
    },
    Synced {
        replica: usize,
        life: u64,
    },
    RoundTimeout {
        gateway: usize,
        call: u64,
    },
    Retry {
        gateway: usize,
        call: u64,
    },
    ClientStep(usize),
    Crash {
        replica: usize,
    },
    Restart {
        replica: usize,
    },
    CrashGateway {
        gateway: usize,
    },
    RestartGateway {
        gateway: usize,
    },
    Cut {
        from: Process,
        to: Process,
    },
    Mend {
        from: Process,
        to: Process,
    },
    Push,
    Hint {
        gateway: usize,
        key: usize,
        ballot: Ballot,
        value: Shared,
    },
    /// The clocks of some processes are off by so much from now on: of gateways, and of replicas.
    SetClocks {
        gateways: Vec<usize>,
        replicas: Vec<usize>,
        offset_ms: i64,
    },
    Collect,
    Gather,
    Move,
    Cluster(ClusterEvent),
}

/// The members of a row in one epoch.
#[derive(Clone, Debug)]
pub(super) struct RowVersion {
    pub(super) old: Vec<Identity>,
    pub(super) new: Option<Vec<Identity>>,
}

impl RowVersion {
    pub(super) fn rule(&self) -> QuorumRule {
        match &self.new {
            None => QuorumRule::stable(self.old.clone()),
            Some(new) => QuorumRule::joint(self.old.clone(), new.clone()),
        }
    }

    /// Whether a disk goes when the move is done.
    pub(super) fn is_leaving(&self, disk: DiskId) -> bool {
        let is_in = |members: &[Identity]| members.iter().any(|member| member.disk == disk);
        is_in(&self.old) && self.new.as_ref().is_some_and(|new| !is_in(new))
    }

    /// The epoch at which a disk joined, if it is a member.
    pub(super) fn joined(&self, disk: DiskId) -> Option<Epoch> {
        let sets = self.new.iter().flatten().chain(&self.old);
        sets.filter(|member| member.disk == disk)
            .map(|member| member.joined)
            .max()
    }
}

pub(super) struct World {
    pub(super) now_us: u64,
    pub(super) random: Random,
    pub(super) settings: Settings,
    pub(super) mutation: Option<Mutation>,
    pub(super) clears: Option<Clears>,
    /// From here on the network and the machines behave.
    pub(super) is_healed: bool,
    /// The committed rows of each partition with their epochs, the first first.
    pub(super) rows: Vec<Vec<(Epoch, RowVersion)>>,
    /// What is stored beside the registers.
    pub(super) chunks: Chunks,
    /// By which requests are judged.
    pub(super) rules: Rules,
    /// The highest floor that was asked for to drop a tombstone.
    pub(super) collected: Ballot,
    /// Promises that gateways saw broken.
    pub(super) violations: Vec<Violation>,
    trace: u64,
    pub(super) events_done: u64,
    next_call: u64,
    queue: BinaryHeap<Reverse<(u64, u64, usize)>>,
    pending: Vec<Option<Event>>,
    free: Vec<usize>,
    sequence: u64,
    cuts: Vec<(Process, Process)>,
    /// The node of each disk, where there are nodes.
    pub(super) node_of: Vec<usize>,
    /// Where keys have versions: the registers that may hold anything, of many.
    pub(super) used_rows: Vec<usize>,
}

/// Sets the draws about bodies apart from the others of a seed.
const BODIES: u64 = 0x626f_6469_6573;

/// Sets the draws about full disks apart.
const ROOM: u64 = 0x726f_6f6d;
/// Sets the draws about clocks apart, too.
const CLOCKS: u64 = 0x636c_6f63_6b73;

/// Wall clocks begin here, in milliseconds.
const BASE_MS: u64 = 1_000_000;

impl World {
    pub(super) fn new(seed: u64, mutation: Option<Mutation>) -> Self {
        let mut random = Random::new(seed);
        let mut settings = Settings::draw(&mut random);
        settings.draw_bodies(&mut Random::new(mix(seed ^ BODIES)));
        settings.draw_room(&mut Random::new(mix(seed ^ ROOM)));
        settings.draw_clocks(&mut Random::new(mix(seed ^ CLOCKS)));
        Self::with(seed, mutation, settings, random)
    }

    /// The world of a seed whose weights are drawn.
    pub(super) fn with(
        seed: u64,
        mutation: Option<Mutation>,
        settings: Settings,
        random: Random,
    ) -> Self {
        let first = RowVersion {
            old: (0..settings.replicas)
                .map(|index| identity(index, 1))
                .collect(),
            new: None,
        };
        Self {
            now_us: 0,
            random,
            settings,
            mutation,
            clears: None,
            is_healed: false,
            rows: vec![vec![(Epoch(1), first)]],
            chunks: Chunks::default(),
            rules: Rules::default(),
            collected: Ballot::ZERO,
            violations: Vec::new(),
            trace: mix(seed),
            events_done: 0,
            next_call: 1,
            queue: BinaryHeap::new(),
            pending: Vec::new(),
            free: Vec::new(),
            sequence: 0,
            cuts: Vec::new(),
            node_of: Vec::new(),
            used_rows: Vec::new(),
        }
    }

    pub(super) fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// The wall clock of a process whose clock is off by so much.
    pub(super) fn wall_ms(&self, offset_ms: i64) -> u64 {
        (BASE_MS + self.now_us / 1_000).saturating_add_signed(offset_ms)
    }

    /// A clock error within this seed's measure, either way.
    pub(super) fn draw_offset_ms(&mut self) -> i64 {
        let most = self.settings.skew_ms;
        let drawn = self.random.between(0, 2 * most);
        i64::try_from(drawn).unwrap_or(0) - i64::try_from(most).unwrap_or(0)
    }

    pub(super) fn fresh_call(&mut self) -> u64 {
        self.next_call += 1;
        self.next_call
    }

    /// Bytes that nobody has had.
    pub(super) fn unique(&mut self) -> [u8; 10] {
        // Even, so that it is no other ballot's successor.
        let mut unique = [0; 10];
        unique[2..].copy_from_slice(&(2 * self.fresh_call()).to_be_bytes());
        unique
    }

    pub(super) fn is_cluster(&self) -> bool {
        !self.node_of.is_empty()
    }

    /// Where a process runs.
    pub(super) fn host(&self, process: Process) -> Process {
        match process {
            Process::Replica(disk) | Process::Joiner(disk) | Process::Sweeper(disk) => self
                .node_of
                .get(disk)
                .map_or(process, |node| Process::Node(*node)),
            other => other,
        }
    }

    /// The newest epoch of any row.
    pub(super) fn newest_of_all(&self) -> Epoch {
        let epochs = (0..self.rows.len()).map(|partition| self.newest_epoch(partition));
        epochs.max().unwrap_or_default()
    }

    pub(super) fn partition_of(&self, key: usize) -> usize {
        key % self.settings.partitions
    }

    /// The keys of a partition; the first one has its number.
    pub(super) fn keys_of(&self, partition: usize) -> impl Iterator<Item = usize> + use<> {
        (partition..self.settings.keys).step_by(self.settings.partitions)
    }

    /// Some partition; nothing is drawn where there is one only.
    pub(super) fn random_partition(&mut self) -> usize {
        match self.settings.partitions {
            1 => 0,
            count => self.random.index(count),
        }
    }

    /// Some key of a partition.
    pub(super) fn random_key(&mut self, partition: usize) -> usize {
        if !self.used_rows.is_empty() {
            let used = self.used_rows.iter().copied();
            let used: Vec<usize> = used
                .filter(|row| self.partition_of(*row) == partition)
                .collect();
            return used
                .get(self.random.index(used.len()))
                .copied()
                .unwrap_or(partition);
        }
        let (keys, partitions) = (self.settings.keys, self.settings.partitions);
        let count = (keys + partitions - 1 - partition) / partitions;
        partition + partitions * self.random.index(count)
    }

    /// The epoch of a partition's row in the newest layout.
    pub(super) fn newest_epoch(&self, partition: usize) -> Epoch {
        self.rows[partition]
            .last()
            .map_or(Epoch(0), |(epoch, _)| *epoch)
    }

    /// A partition's row as it was in an epoch.
    pub(super) fn row(&self, partition: usize, epoch: Epoch) -> &RowVersion {
        let rows = &self.rows[partition];
        let after = rows.partition_point(|(since, _)| *since <= epoch);
        &rows[after.max(1) - 1].1
    }

    pub(super) fn note(&mut self, what: u64) {
        self.trace = mix(self.trace ^ what).wrapping_add(self.now_us);
    }

    pub(super) fn trace_hash(&self) -> u64 {
        self.trace
    }

    pub(super) fn after(&mut self, delay_us: u64, event: Event) {
        self.sequence += 1;
        let slot = match self.free.pop() {
            Some(slot) => {
                self.pending[slot] = Some(event);
                slot
            }
            None => {
                self.pending.push(Some(event));
                self.pending.len() - 1
            }
        };
        self.queue
            .push(Reverse((self.now_us + delay_us, self.sequence, slot)));
    }

    /// The next event; time moves on to it.
    pub(super) fn next(&mut self) -> Option<Event> {
        let Reverse((at, sequence, slot)) = self.queue.pop()?;
        self.now_us = at;
        self.events_done += 1;
        self.note(sequence);
        self.free.push(slot);
        self.pending[slot].take()
    }

    pub(super) fn ask(&mut self, caller: Caller, to: Identity, request: Request) {
        let to = index_of(to.disk);
        for delay in self
            .deliveries(caller.process, Process::Replica(to))
            .into_iter()
            .flatten()
        {
            let request = request.clone();
            self.after(
                delay,
                Event::Ask {
                    to,
                    caller,
                    request,
                },
            );
        }
    }

    pub(super) fn answer(&mut self, replica: usize, caller: Caller, answered: Answered) {
        if matches!(caller.process, Process::Replica(_) | Process::Node(_)) {
            return;
        }
        for delay in self
            .deliveries(Process::Replica(replica), caller.process)
            .into_iter()
            .flatten()
        {
            let answered = answered.clone();
            self.after(delay, Event::Answer { caller, answered });
        }
    }

    /// When a message arrives: never, once or twice.
    pub(super) fn deliveries(&mut self, from: Process, to: Process) -> [Option<u64>; 2] {
        let (from, to) = (self.host(from), self.host(to));
        if from == to && self.is_cluster() {
            return [Some(self.random.between(5, 50)), None];
        }
        if self.is_healed {
            return [Some(self.random.between(50, 400)), None];
        }
        if self.is_cut(from, to) || self.random.chance(self.settings.lost) {
            return [None, None];
        }
        let first = self.draw_delay();
        let second = self
            .random
            .chance(self.settings.doubled)
            .then(|| self.draw_delay());
        [Some(first), second]
    }

    pub(super) fn is_cut(&self, from: Process, to: Process) -> bool {
        self.cuts.contains(&(from, to))
    }

    fn draw_delay(&mut self) -> u64 {
        let most = if self.random.chance(self.settings.late) {
            self.settings.late_us
        } else {
            self.settings.delay_us
        };
        self.random.between(most / 10, most)
    }

    pub(super) fn cut(&mut self, from: Process, to: Process) {
        self.cuts.push((from, to));
    }

    pub(super) fn mend(&mut self, from: Process, to: Process) {
        if let Some(index) = self.cuts.iter().position(|cut| *cut == (from, to)) {
            self.cuts.swap_remove(index);
        }
    }

    pub(super) fn heal(&mut self) {
        self.is_healed = true;
        self.cuts.clear();
    }
}

/// The identity of the disk of an index that joined at an epoch.
pub(super) fn identity(index: usize, joined: u64) -> Identity {
    Identity {
        disk: DiskId::from_u128(u128::try_from(index).unwrap_or(0) + 1),
        joined: Epoch(joined),
    }
}

/// The index of a disk.
pub(super) fn index_of(disk: DiskId) -> usize {
    usize::from(disk.0[15]).saturating_sub(1)
}
