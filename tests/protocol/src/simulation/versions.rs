//! Keys with versions under a seed: the same replicas, disks, network and faults, and clients that put, mark, remove, tag,
//! hold, read and list versions.
//!
//! `ring`'s [`Versions`](ringfort_ring::register::versions) decides what a change does to the rows of a key. Rows are
//! registers like any other: tombstones among them are dropped, moves copy them, sweeps mend them, and whatever was late
//! comes late.

mod desk;
mod edits;
mod locks;
mod operations;
mod register;

use super::message::Process;
use super::mutation::Mutation;
use super::run::Simulation;
use super::settings::Settings;
use super::world::{Event, World};
use crate::checkers::Violation;
use crate::checkers::labels::Label;
use crate::checkers::versions::{Answer, Operation, Request, check};
use crate::random::Random;
use desk::Desk;
use locks::Locked;
use operations::{Broken, Known, Operator, Shelf, Told};
use register::Breakages;
use ringfort_ring::ballot::Ballot;
use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};

/// Rows that the versions of one seed have at most, in each partition.
const ROWS: usize = 96;

/// The promise that is guarded here.
const PROMISE: &str = "versions are neither lost nor invented";

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// A key, a request, and the ids of the versions that it names.
type Asked = (usize, Request, [Ballot; 2]);

struct Gateway {
    desk: Desk,
    offset_ms: i64,
    life: u128,
    tasks: Vec<Task>,
}

struct Client {
    /// The versions that it has heard of, by key.
    known: Vec<Vec<Known>>,
    /// The place in the history of what it waits for, and the gateway that it asked.
    waits_for: Option<(usize, usize)>,
}

/// How often clients ask for what.
struct Weights {
    put: u64,
    mark: u64,
    remove: u64,
    read: u64,
    list: u64,
    relabel: u64,
    /// How many writes find versions suspended.
    null: u64,
}

/// Clients of keys with versions, and the gateways that they ask.
pub(super) struct Shelves {
    shelf: Shelf,
    keys: usize,
    gateways: Vec<Gateway>,
    clients: Vec<Client>,
    weights: Weights,
    broken: Broken,
    /// Whether some versions are locked.
    has_locks: bool,
    locked: Vec<Locked>,
    left_to_ask: u64,
    history: Vec<Operation>,
    told: Rc<RefCell<Vec<(usize, Told)>>>,
    /// What is asked when all is mended.
    last: Vec<Asked>,
}

/// Makes room for rows in what is drawn for a seed; how many keys there are before them.
pub(super) fn make_room(settings: &mut Settings) -> usize {
    let keys = settings.keys;
    settings.bodies = 0;
    settings.gatherings = 0;
    settings.operations = settings.operations.min(24);
    // Rows of removed versions are tombstones, and there are many registers to choose from.
    settings.collections += settings.operations;
    settings.keys = keys.next_multiple_of(settings.partitions) + ROWS * settings.partitions;
    keys
}

/// Settings under which changes of one older version overlap: many clients, one key, and uneven delays instead of outages.
pub(super) fn race_for_labels(settings: &mut Settings) {
    *settings = Settings {
        races_for_labels: true,
        clients: 3,
        keys: 1,
        operations: 24,
        think_us: 500,
        lost: 100,
        late: 250,
        delay_us: 300,
        late_us: 5_000,
        fsync_us: 100,
        round_timeout_us: 5_000,
        backoff_us: 1_000,
        attempts: 20,
        sleepy: 300,
        sleep_us: 3_000,
        skew_ms: 0,
        crashes: 0,
        cuts: 0,
        ..settings.clone()
    };
}

impl Shelves {
    pub(super) fn new(world: &mut World, keys: usize) -> Self {
        let settings = world.settings.clone();
        let shelf = Shelf::new(keys, settings.partitions, settings.keys);
        // By a look ahead, so that seeds without locks stay what they were.
        let draws_locks = world.random.clone().chance(250);
        world.used_rows = shelf.used();
        let random = &mut world.random;
        let weights = Weights {
            put: random.pick(&[3, 6]),
            mark: random.pick(&[0, 1, 3]),
            remove: random.pick(&[2, 4, 8]),
            read: random.pick(&[2, 4]),
            list: random.pick(&[1, 3]),
            relabel: if settings.races_for_labels {
                100
            } else {
                random.pick(&[0, 0, 0, 10])
            },
            null: random.pick(&[0, 0, 300, 600]),
        };
        // Versions are never suspended where there are locks.
        let has_locks = draws_locks && weights.null == 0;
        let gateway = |index| Gateway {
            offset_ms: world.draw_offset_ms(),
            desk: Desk::new(world, incarnation(index, 0)),
            life: 0,
            tasks: Vec::new(),
        };
        let gateways = (0..settings.gateways).map(gateway).collect();
        let client = |_| Client {
            known: vec![Vec::new(); keys],
            waits_for: None,
        };
        Self {
            shelf,
            keys,
            gateways,
            clients: (0..settings.clients).map(client).collect(),
            weights,
            broken: broken_by(world),
            has_locks,
            locked: Vec::new(),
            left_to_ask: settings.operations,
            history: Vec::new(),
            told: Rc::default(),
            last: Vec::new(),
        }
    }

    /// Takes an event that is for it; any other comes back.
    pub(super) fn take(&mut self, world: &mut World, event: Event) -> Option<Event> {
        let (gateway, call, answered) = match event {
            Event::Answer { caller, answered } => match caller.process {
                Process::Gateway(gateway) if Desk::is_of_desk(caller.call) => {
                    (gateway, caller.call, Some(answered))
                }
                _ => return Some(Event::Answer { caller, answered }),
            },
            Event::RoundTimeout { gateway, call } if Desk::is_of_desk(call) => {
                (gateway, call, None)
            }
            Event::CrashGateway { gateway } => {
                if !world.is_healed {
                    self.crash(world, gateway);
                }
                return Some(event);
            }
            event => return Some(event),
        };
        let desk = self.gateways[gateway].desk.clone();
        desk.take_in(world, Process::Gateway(gateway), call, answered);
        self.poll(world, gateway);
        None
    }

    fn poll(&mut self, world: &mut World, gateway: usize) {
        let at = &mut self.gateways[gateway];
        at.desk.refresh(world, at.offset_ms);
        let mut context = Context::from_waker(Waker::noop());
        at.tasks
            .retain_mut(|task| task.as_mut().poll(&mut context).is_pending());
        at.desk.send(world, gateway);
        let used = self.shelf.used();
        if used.len() > world.used_rows.len() {
            world.used_rows = used;
        }
    }

    /// The operations under way stay open for ever; their clients go on through others.
    fn crash(&mut self, world: &mut World, index: usize) {
        let gateway = &mut self.gateways[index];
        gateway.life += 1;
        gateway.tasks.clear();
        gateway.desk = Desk::new(world, incarnation(index, gateway.life));
        let waiting = self.clients.iter().filter_map(|client| client.waits_for);
        let lost = waiting.filter(|(_, at)| *at == index);
        let told = lost.map(|(place, _)| (place, Told::of(Answer::Unknown)));
        self.told.borrow_mut().extend(told);
    }

    /// Clocks are right from now on.
    fn heal(&mut self) {
        for gateway in &mut self.gateways {
            gateway.offset_ms = 0;
        }
    }

    /// What a client asks next.
    fn draw(&self, client: usize, random: &mut Random) -> Asked {
        let key = random.index(self.keys);
        let weights = &self.weights;
        let writer = u16::try_from(self.history.len() + 1).unwrap_or(u16::MAX);
        let known = &self.clients[client].known[key];
        let named = match known.is_empty() {
            true => None,
            // Mostly one of the newest, which others are about to replace.
            false if random.chance(600) => known.last(),
            false => known.get(random.index(known.len())),
        };
        let put = |random: &mut Random, is_marker| Request::Put {
            writer,
            is_null: random.chance(weights.null),
            is_marker,
        };
        // All clients compete for the oldest version that nobody has removed, once there is a newer one.
        let is_removed = |writer| self.history.iter().any(|op| op.has_removed(writer));
        let all = self.clients.iter().flat_map(|client| &client.known[key]);
        let left = all.filter(|(_, writer)| !is_removed(*writer));
        let oldest = left
            .clone()
            .min()
            .filter(|oldest| Some(*oldest) != left.max());
        let kinds = [
            weights.put,
            weights.mark,
            weights.remove,
            weights.read,
            weights.list,
            if oldest.is_some() { weights.relabel } else { 0 },
        ];
        let kind = random.weighted(&kinds);
        let named = if kind == 5 && random.chance(800) {
            oldest
        } else {
            named.or(oldest)
        };
        let other = oldest.filter(|_| random.chance(250));
        let request = match (kind, named) {
            (0, _) => put(random, false),
            (1, _) => put(random, true),
            (2, _) if random.chance(weights.null / 2) => Request::RemoveNull,
            (2, Some((_, writer))) => match other {
                Some((_, other)) => Request::RemoveBoth(*writer, *other),
                None => Request::Remove(*writer),
            },
            (3, _) if random.chance(weights.null / 2) => Request::GetNull,
            (3, Some((_, writer))) if random.chance(500) => Request::GetVersion(*writer),
            (3, _) => Request::Get,
            (5, Some((_, of))) if random.chance(300) => Request::GetLabels(*of),
            (5, Some((_, of))) if weights.null == 0 && random.chance(500) => {
                Request::Relabel(*of, Label::Hold(random.chance(700)))
            }
            (5, Some((_, of))) => Request::Relabel(*of, Label::Tag(writer)),
            (_, _) => Request::List,
        };
        let ids = [named, other].map(|it| it.map_or(Ballot::ZERO, |(id, _)| *id));
        (key, request, ids)
    }

    fn ask(&mut self, world: &mut World, gateway: usize, asked: Asked) -> usize {
        let (key, request, ids) = asked;
        self.draw_lock(world, request);
        let place = self.history.len();
        self.history.push(Operation {
            key,
            request,
            called: world.now_us,
            returned: u64::MAX,
            answer: Answer::Unknown,
        });
        let operator = Operator {
            desk: self.gateways[gateway].desk.clone(),
            shelf: self.shelf.clone(),
            broken: self.broken,
            key,
            number: u64::try_from(place).unwrap_or(0) + 1,
            removals: RefCell::default(),
        };
        let told = Rc::clone(&self.told);
        let task = async move {
            let done = operator.act(request, ids).await;
            told.borrow_mut().push((place, done));
            operator.tidy(request).await;
        };
        self.gateways[gateway].tasks.push(Box::pin(task));
        self.poll(world, gateway);
        place
    }

    /// What is asked of each key when all is mended: lists, and every version that anybody has heard of.
    fn draw_last(&mut self) -> usize {
        for key in 0..self.keys {
            let known = self.clients.iter().flat_map(|client| &client.known[key]);
            let mut known: Vec<Known> = known.copied().collect();
            known.sort_unstable();
            known.dedup();
            let one = |request| (key, request, [Ballot::ZERO; 2]);
            self.last
                .extend([Request::List, Request::Get, Request::List].map(one));
            let read = if self.weights.relabel > 0 {
                Request::GetLabels
            } else {
                Request::GetVersion
            };
            let named = known
                .into_iter()
                .map(|(id, writer)| (key, read(writer), [id; 2]));
            self.last.extend(named);
        }
        self.last.len()
    }

    /// What the history of each key shows. `ahead_ms`: see [`Simulation::majority_ahead_ms`].
    pub(super) fn judge(&self, ahead_ms: i64) -> Vec<Violation> {
        let mut violations = self.judge_locks(ahead_ms);
        for key in 0..self.keys {
            let of_key = self.history.iter().filter(|op| op.key == key);
            if let Err(what) = check(&of_key.cloned().collect::<Vec<_>>()) {
                let what = format!("key {key}: {what}");
                violations.push(Violation {
                    promise: PROMISE,
                    what,
                });
            }
        }
        violations
    }

    /// How many operations there were.
    pub(super) fn operations(&self) -> usize {
        self.history.len()
    }
}

fn incarnation(index: usize, life: u128) -> u128 {
    // Others count from 1 in each hundred.
    life * 100 + u128::try_from(index).unwrap_or(0) + 51
}

fn broken_by(world: &World) -> Broken {
    let has = |mutation| world.has(mutation);
    Broken {
        rows: Breakages {
            builds_on_unchosen: has(Mutation::RowOfUnchosen),
            rows_on_one_replica: has(Mutation::RowOnOneReplica),
            rows_at_fresh_ballots: has(Mutation::RowAtFreshBallot),
            rows_afterwards: has(Mutation::RowAfterwards),
            forgets_removed: has(Mutation::RemovedForgotten),
        },
        counts_every_row: has(Mutation::EveryRowListed),
        promotes_removed: has(Mutation::RemovedPromoted),
        promotes_by_old_look: has(Mutation::PromotedByOldLook),
        promotes_afterwards: has(Mutation::PromotedAfterwards),
        leaves_null: has(Mutation::NullLeftBehind),
        forgets_amendment: has(Mutation::AmendmentForgotten),
        promotes_without_amendment: has(Mutation::PromotedUnamended),
        discards_unchosen: has(Mutation::DiscardedUnchosen),
    }
}

/// How clients of versions come in among everything else that happens.
impl Simulation {
    /// A client's turn: the next question, or one of the last.
    pub(super) fn step_of_versions(&mut self, client: usize) {
        let Some(shelves) = &mut self.shelves else {
            return;
        };
        let world = &mut self.world;
        if let Some(number) = client.checked_sub(shelves.clients.len()) {
            let gateway = number % shelves.gateways.len();
            let asked = shelves.last[number];
            shelves.ask(world, gateway, asked);
            return;
        }
        if shelves.left_to_ask == 0 {
            return;
        }
        let gateway = world.random.index(shelves.gateways.len());
        if !self.gateways[gateway].is_alive() {
            let delay = world.random.between(100, world.settings.think_us + 100);
            world.after(delay, Event::ClientStep(client));
            return;
        }
        shelves.left_to_ask -= 1;
        let asked = shelves.draw(client, &mut world.random);
        let place = shelves.ask(world, gateway, asked);
        shelves.clients[client].waits_for = Some((place, gateway));
    }

    /// Takes what clients of versions were told.
    pub(super) fn reap_versions(&mut self) {
        let Some(shelves) = &mut self.shelves else {
            return;
        };
        let told: Vec<(usize, Told)> = shelves.told.borrow_mut().drain(..).collect();
        let is_last = !shelves.last.is_empty();
        let (mut is_done, mut answered) = (false, 0);
        for (place, told) in told {
            let world = &mut self.world;
            let op = &mut shelves.history[place];
            if told.answer != Answer::Unknown {
                op.returned = world.now_us;
                answered += 1;
            }
            op.answer = told.answer;
            world.note(u64::try_from(place).unwrap_or(0));
            let key = op.key;
            let mut clients = shelves.clients.iter_mut().enumerate();
            let waiting =
                clients.find(|(_, client)| client.waits_for.is_some_and(|(at, _)| at == place));
            let Some((index, client)) = waiting else {
                continue;
            };
            client.waits_for = None;
            let known = &mut client.known[key];
            known.extend(told.known);
            known.sort_unstable();
            known.dedup();
            let think = world.settings.think_us;
            let delay = world.random.between(think / 10, think);
            world.after(delay, Event::ClientStep(index));
            let is_idle = shelves
                .clients
                .iter()
                .all(|client| client.waits_for.is_none());
            is_done |= shelves.left_to_ask == 0 && is_idle;
        }
        if is_last {
            self.count_last(answered);
        } else if is_done {
            self.clients_are_done();
        }
    }

    /// Everything is mended: what is to be asked last, and of how much that is.
    pub(super) fn last_of_versions(&mut self) -> Option<usize> {
        let shelves = self.shelves.as_mut()?;
        shelves.heal();
        Some(shelves.draw_last())
    }
}
