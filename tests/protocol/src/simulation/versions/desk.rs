//! What one simulated gateway works at: it lets an operation of many rounds be written as one sequence.
//!
//! An operation asks replicas and waits for their answers; the simulation takes what it asked, and polls it when something
//! has come for it. Nothing here knows what is asked.

use crate::random::Random;
use crate::simulation::message::{Answered, Caller, Process, Reply, Request};
use crate::simulation::world::{Event, World};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::{Clock, Timestamp};
use ringfort_ring::id::{Epoch, Incarnation};
use ringfort_ring::quorum::{QuorumRule, Replica as Identity};
use ringfort_ring::register::acceptor::Reason;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

/// Calls of desks are numbered from here on, apart from all others.
const CALLS: u64 = 1 << 40;

/// How patient operations are.
#[derive(Clone, Copy)]
struct Pace {
    attempts: u64,
    timeout_us: u64,
    backoff_us: u64,
    /// How often a gateway stands still in the middle of an operation, and for how long.
    pauses: u64,
    pause_us: u64,
}

struct Inner {
    wall_ms: u64,
    clock: Clock,
    incarnation: Incarnation,
    random: Random,
    pace: Pace,
    /// By partition: the row that it goes by, and the newest epoch that it was shown.
    places: Vec<(Epoch, QuorumRule)>,
    shown: Vec<Epoch>,
    next_call: u64,
    /// What has come for each round that is waited for.
    rounds: BTreeMap<u64, Waiting>,
    asks: Vec<(u64, Identity, Request)>,
    alarms: Vec<(u64, u64)>,
}

struct Waiting {
    partition: usize,
    /// Answers, or nothing: its time is over.
    come: VecDeque<Option<Answered>>,
}

/// Shared by the operations of one life of a gateway.
#[derive(Clone)]
pub(super) struct Desk(Rc<RefCell<Inner>>);

impl Desk {
    pub(super) fn new(world: &mut World, incarnation: u128) -> Self {
        let partitions = world.settings.partitions;
        let random = Random::new(world.random.bits());
        Self(Rc::new(RefCell::new(Inner {
            wall_ms: 0,
            clock: Clock::default(),
            incarnation: Incarnation::from_u128(incarnation),
            random,
            pace: Pace {
                attempts: 0,
                timeout_us: 0,
                backoff_us: 0,
                pauses: 0,
                pause_us: 0,
            },
            places: vec![(Epoch(0), QuorumRule::stable(Vec::new())); partitions],
            shown: vec![Epoch(1); partitions],
            next_call: CALLS + u64::try_from(incarnation).unwrap_or(0) * 1_000_000,
            rounds: BTreeMap::new(),
            asks: Vec::new(),
            alarms: Vec::new(),
        })))
    }

    /// Brings it up to the moment: before operations are polled.
    pub(super) fn refresh(&self, world: &World, offset_ms: i64) {
        let mut inner = self.0.borrow_mut();
        inner.wall_ms = world.wall_ms(offset_ms);
        inner.pace = match world.is_healed {
            true => Pace {
                attempts: 400,
                timeout_us: 50_000,
                backoff_us: 300_000,
                pauses: 0,
                pause_us: 0,
            },
            false => Pace {
                attempts: world.settings.attempts,
                timeout_us: world.settings.round_timeout_us,
                backoff_us: world.settings.backoff_us,
                pauses: world.settings.sleepy,
                pause_us: world.settings.sleep_us,
            },
        };
        // Now and then it asks for the newest layout: those whom it knows may be gone.
        let follows = world.is_healed || inner.random.chance(20);
        for partition in 0..inner.places.len() {
            if follows {
                inner.shown[partition] = world.newest_epoch(partition);
            }
            let epoch = inner.shown[partition];
            if inner.places[partition].0 != epoch {
                inner.places[partition] = (epoch, world.row(partition, epoch).rule());
            }
        }
    }

    /// Whether a call is of some desk.
    pub(super) const fn is_of_desk(call: u64) -> bool {
        call >= CALLS
    }

    /// Something has come for a round, or its time is over.
    pub(super) fn take_in(
        &self,
        world: &mut World,
        process: Process,
        call: u64,
        answered: Option<Answered>,
    ) {
        let mut inner = self.0.borrow_mut();
        let Some(round) = inner.rounds.get_mut(&call) else {
            return;
        };
        let partition = round.partition;
        let refused = answered
            .as_ref()
            .and_then(|answered| match &answered.reply {
                Reply::Refused(refusal) if refusal.reason == Reason::Epoch => {
                    Some((answered.from, refusal.epoch))
                }
                _ => None,
            });
        round.come.push_back(answered);
        let Some((from, theirs)) = refused else {
            return;
        };
        // The one that is behind learns of the newer row.
        let ours = &mut inner.shown[partition];
        if theirs < *ours {
            let caller = Caller { process, call: 0 };
            let epoch = *ours;
            world.ask(caller, from, Request::LearnRow { partition, epoch });
        }
        *ours = theirs.max(*ours);
    }

    /// Sends what operations have asked.
    pub(super) fn send(&self, world: &mut World, gateway: usize) {
        let (asks, alarms) = {
            let mut inner = self.0.borrow_mut();
            (
                std::mem::take(&mut inner.asks),
                std::mem::take(&mut inner.alarms),
            )
        };
        for (call, to, request) in asks {
            let process = Process::Gateway(gateway);
            world.ask(Caller { process, call }, to, request);
        }
        for (call, delay_us) in alarms {
            world.after(delay_us, Event::RoundTimeout { gateway, call });
        }
    }

    /// Epoch and members of a register's partition.
    pub(super) fn place(&self, row: usize) -> (Epoch, QuorumRule) {
        let inner = self.0.borrow();
        inner.places[row % inner.places.len()].clone()
    }

    /// What time it is to this gateway.
    pub(super) fn now_ms(&self) -> u64 {
        self.0.borrow().wall_ms
    }

    pub(super) fn attempts(&self) -> u64 {
        self.0.borrow().pace.attempts
    }

    pub(super) fn chance(&self, permille: u64) -> bool {
        self.0.borrow_mut().random.chance(permille)
    }

    /// A ballot above all that this gateway gave out or saw.
    pub(super) fn fresh_ballot(&self, past: Timestamp) -> Ballot {
        let mut inner = self.0.borrow_mut();
        inner.clock.observe(past);
        let wall_ms = inner.wall_ms;
        Ballot {
            time: inner.clock.tick(wall_ms),
            incarnation: inner.incarnation,
        }
    }

    /// A ballot just above `past`, however far ahead of the clocks that is.
    pub(super) fn asked_ballot(&self, past: Ballot) -> Ballot {
        let mut random = [0; 10];
        random[..8].copy_from_slice(&self.0.borrow_mut().random.bits().to_be_bytes());
        Ballot::asked_past(past, random)
    }

    /// Asks each member the same of one register.
    pub(super) fn ask(&self, row: usize, members: &[Identity], request: &Request) -> Round {
        let mut inner = self.0.borrow_mut();
        let call = inner.begin(row);
        let asks = members.iter().map(|to| (call, *to, request.clone()));
        inner.asks.extend(asks);
        let timeout_us = inner.pace.timeout_us;
        inner.alarms.push((call, timeout_us));
        Round {
            desk: self.clone(),
            call,
        }
    }

    /// Waits before another attempt.
    pub(super) async fn back_off(&self) {
        let most = self.0.borrow().pace.backoff_us;
        self.wait(most).await;
    }

    /// Stands still, now and then, as a process may at any moment.
    pub(super) async fn stumble(&self) {
        let Pace {
            pauses, pause_us, ..
        } = self.0.borrow().pace;
        if self.chance(pauses) {
            self.wait(pause_us).await;
        }
    }

    async fn wait(&self, most_us: u64) {
        let mut pause = {
            let mut inner = self.0.borrow_mut();
            let call = inner.begin(0);
            let delay_us = inner.random.between(most_us / 10, most_us);
            inner.alarms.push((call, delay_us));
            Round {
                desk: self.clone(),
                call,
            }
        };
        pause.next().await;
    }
}

impl Inner {
    fn begin(&mut self, row: usize) -> u64 {
        self.next_call += 1;
        let waiting = Waiting {
            partition: row % self.places.len(),
            come: VecDeque::new(),
        };
        self.rounds.insert(self.next_call, waiting);
        self.next_call
    }
}

/// One question to some replicas.
pub(super) struct Round {
    desk: Desk,
    call: u64,
}

impl Round {
    /// The next answer; `None` when the time is over.
    pub(super) async fn next(&mut self) -> Option<Answered> {
        poll_fn(|_| {
            let mut inner = self.desk.0.borrow_mut();
            let round = inner.rounds.get_mut(&self.call);
            let come = round.and_then(|round| round.come.pop_front());
            come.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.desk.0.borrow_mut().rounds.remove(&self.call);
    }
}
