//! The rounds of one register, as a gateway with versions runs them: a settled read, and a change with its rows.

use super::desk::{Desk, Round};
use crate::checkers::versions::Answer;
use crate::simulation::message::{Reply, Request, Shared, Value};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation};
use ringfort_ring::quorum::{QuorumRule, Tally, Verdict};
use ringfort_ring::register::acceptor::Claim;
use ringfort_ring::register::operations::{OperationRecord, RecentOperations};
use ringfort_ring::register::proposer::{Decision, Outcome, Proposer, Step, Value as Which};
use ringfort_ring::register::reader::{Reader, Reading};
use std::rc::Rc;

/// After so many attempts, a read stops waiting for its clock and uses the ballot that replicas ask for
/// (docs/internals/design/clocks.md).
const ATTEMPTS_BY_CLOCK: u64 = 50;

/// What a change makes of the value that it finds.
pub(super) enum Wanted {
    /// Nothing: give this answer, once the value is settled.
    Nothing(Answer),
    Write(Box<Proposal>),
}

/// A new value, and the rows to write before it. Those of versions that were removed earlier are added.
pub(super) struct Proposal {
    pub(super) next: Value,
    pub(super) rows: Vec<(Ballot, Value)>,
}

impl Proposal {
    pub(super) fn over(seen: &Value) -> Self {
        Self {
            next: Value {
                not_before_ms: 0,
                ..seen.clone()
            },
            rows: Vec::new(),
        }
    }

    fn finish(
        mut self,
        seen: &Value,
        (id, ballot): ([u8; 16], Ballot),
        broken: Breakages,
    ) -> (Shared, Vec<(Ballot, Value)>) {
        let next = &mut self.next;
        for removed in seen.overrides.removed().chain(seen.versions.removed) {
            next.overrides.forget(removed);
            next.versions.removed.take_if(|last| *last == removed);
            if !broken.forgets_removed {
                self.rows.push((removed, Value::default()));
            }
        }
        next.overrides.prune(|id| next.versions.counts_row(id));
        next.operations = seen.operations.clone();
        next.operations.push(OperationRecord {
            id,
            invocation: None,
            ballot,
            answer: Vec::new(),
        });
        (Rc::new(self.next), self.rows)
    }
}

/// How a change ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Ended {
    /// It is chosen, first proposed at this ballot.
    Changed(Ballot),
    Other(Answer),
}

impl Ended {
    pub(super) fn answer(self) -> Answer {
        match self {
            Self::Changed(_) => Answer::Done,
            Self::Other(answer) => answer,
        }
    }
}

/// Which of the rules of rows is broken on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Breakages {
    pub(super) builds_on_unchosen: bool,
    pub(super) rows_on_one_replica: bool,
    pub(super) rows_at_fresh_ballots: bool,
    pub(super) rows_afterwards: bool,
    pub(super) forgets_removed: bool,
}

impl Desk {
    /// What is chosen of a register; `None` where that cannot be told.
    pub(super) async fn read(&self, row: usize) -> Option<Option<Shared>> {
        let mut asked = None;
        for attempt in 0..self.attempts() {
            let (epoch, rule) = self.place(row);
            let members = rule.members();
            let mut reader = Reader::new(rule);
            let request = Request::Read {
                key: row,
                epoch,
                generation: Generation(0),
            };
            let mut round = self.ask(row, &members, &request);
            let mut held: Vec<(Ballot, Option<Shared>)> = Vec::new();
            let mut reading = Reading::Wait;
            while reading == Reading::Wait {
                reading = match round.next().await {
                    Some(answered) => match answered.reply {
                        Reply::Row(ballot, value) => {
                            held.push((ballot, value));
                            reader.on_answer(answered.from, ballot)
                        }
                        _ => reader.on_unreachable(answered.from),
                    },
                    None => {
                        for member in &members {
                            reading = reader.on_unreachable(*member);
                        }
                        match reading {
                            Reading::Wait => Reading::Impossible,
                            reading => reading,
                        }
                    }
                };
            }
            match reading {
                Reading::Agreed(agreed) => {
                    let value = held.into_iter().find(|(ballot, _)| *ballot == agreed);
                    return Some(value.and_then(|(_, value)| value));
                }
                Reading::Split => {
                    asked = asked.filter(|_| attempt >= ATTEMPTS_BY_CLOCK);
                    if let Some(value) = self.settle(row, &mut asked).await {
                        return Some(value);
                    }
                }
                Reading::Wait | Reading::Impossible => {}
            }
            self.back_off().await;
        }
        None
    }

    /// One identity round; what is chosen then.
    async fn settle(&self, row: usize, asked: &mut Option<Ballot>) -> Option<Option<Shared>> {
        let (epoch, rule) = self.place(row);
        let mut proposer = Proposer::new(rule.clone());
        let ballot = match *asked {
            Some(past) => self.asked_ballot(past),
            None => self.fresh_ballot(Timestamp::ZERO),
        };
        proposer.start(ballot);
        if self.prepare(&mut proposer, row, epoch).await != Step::Decide {
            *asked = proposer.asked();
            return None;
        }
        let view = proposer.view()?;
        let (seen, floor) = (view.state.cloned(), view.floor);
        let step = proposer.decide(Decision::Settle, Ballot::ZERO);
        let value = seen.clone().unwrap_or_else(|| empty(floor));
        match self.accept(&mut proposer, step, row, epoch, value).await {
            Step::Done(_) => Some(seen),
            _ => None,
        }
    }

    async fn prepare(&self, proposer: &mut Proposer<Shared>, row: usize, epoch: Epoch) -> Step {
        let claim = claim(epoch, proposer.ballot());
        let request = Request::Prepare {
            key: row,
            claim,
            bound: None,
        };
        let mut round = self.ask(row, &proposer.members(), &request);
        loop {
            let Some(answered) = round.next().await else {
                return proposer.abandon();
            };
            let from = answered.from;
            let step = match answered.reply {
                Reply::Promised(promise) => proposer.on_promise(from, Ok(promise)),
                Reply::Refused(refusal) => proposer.on_promise(from, Err(refusal)),
                _ => proposer.on_unreachable(from),
            };
            if step != Step::Wait {
                return step;
            }
        }
    }

    /// Sends the Accept that a step asks for, and hears what comes of it; any other step is the end already.
    async fn accept(
        &self,
        proposer: &mut Proposer<Shared>,
        step: Step,
        row: usize,
        epoch: Epoch,
        value: Shared,
    ) -> Step {
        if !matches!(step, Step::SendAccept(_)) {
            return step;
        }
        let mut round = self.send_accept(row, epoch, proposer.ballot(), &proposer.members(), value);
        loop {
            let Some(answered) = round.next().await else {
                return proposer.abandon();
            };
            let from = answered.from;
            let step = match answered.reply {
                Reply::Accepted => proposer.on_accepted(from, Ok(())),
                Reply::Refused(refusal) => proposer.on_accepted(from, Err(refusal)),
                _ => proposer.on_unreachable(from),
            };
            if step != Step::Wait {
                return step;
            }
        }
    }

    fn send_accept(
        &self,
        row: usize,
        epoch: Epoch,
        ballot: Ballot,
        members: &[ringfort_ring::quorum::Replica],
        value: Shared,
    ) -> Round {
        let request = Request::Accept {
            key: row,
            claim: claim(epoch, ballot),
            value,
        };
        self.ask(row, members, &request)
    }

    /// Changes a key's versions: rows first, then the register, each attempt at a ballot of its own. `row_at` is where the
    /// row of a version is. `decide` returns nothing if it cannot read a row.
    pub(super) async fn change(
        &self,
        key: usize,
        id: [u8; 16],
        broken: Breakages,
        row_at: &dyn Fn(Ballot) -> usize,
        decide: impl AsyncFn(&Value, Ballot) -> Option<Wanted>,
    ) -> Ended {
        let mut proposer: Proposer<Shared> = Proposer::new(QuorumRule::stable(Vec::new()));
        let mut past = Ballot::ZERO;
        // Accepts that may have been applied. Refusals resolve none here, because this network doubles messages.
        let mut unresolved: Vec<Ballot> = Vec::new();
        for _ in 0..self.attempts() {
            let (epoch, rule) = self.place(key);
            proposer.start_in(rule.clone(), self.fresh_ballot(past.time));
            let ballot = proposer.ballot();
            let mut step = self.prepare(&mut proposer, key, epoch).await;
            let (mut done_at, mut refusal) = (ballot, Answer::NotApplied);
            if step == Step::Decide
                && let Some(view) = proposer.view()
            {
                let (seen, floor) = (view.state.cloned(), view.floor);
                let is_settled = view.is_settled || broken.builds_on_unchosen;
                let mut since = seen
                    .as_ref()
                    .map_or(floor, |value| value.operations.since());
                let own = seen.as_ref().and_then(|value| value.operations.find(id));
                let mut value = seen.clone().unwrap_or_else(|| empty(floor));
                let mut after = None;
                if own.is_none() && unresolved.iter().all(|sent| since < *sent) {
                    unresolved.retain(|sent| !view.is_settled || *sent >= view.accepted);
                    since = Ballot::ZERO;
                }
                let decision = match own {
                    Some(record) => {
                        done_at = record.ballot;
                        Decision::AlreadyDone
                    }
                    None => match decide(&Rc::clone(&value), ballot).await {
                        None => break,
                        Some(Wanted::Nothing(answer)) => {
                            refusal = answer;
                            Decision::Refuse
                        }
                        Some(Wanted::Write(proposal)) => {
                            let (next, rows) = proposal.finish(&value, (id, ballot), broken);
                            if !rows.is_empty() && !is_settled {
                                // A row tells of what is chosen: so that comes first.
                                Decision::Settle
                            } else {
                                if broken.rows_afterwards {
                                    after = Some(rows);
                                } else if !self
                                    .write_rows(rows, epoch, &rule, ballot, broken, row_at)
                                    .await
                                {
                                    past = past.max(ballot);
                                    self.back_off().await;
                                    continue;
                                }
                                self.stumble().await;
                                value = next;
                                unresolved.push(ballot);
                                Decision::Write
                            }
                        }
                    },
                };
                step = proposer.decide(decision, since);
                step = self.accept(&mut proposer, step, key, epoch, value).await;
                if let (Some(rows), Step::Done(_)) = (after, step) {
                    self.write_rows(rows, epoch, &rule, ballot, broken, row_at)
                        .await;
                }
            }
            match step {
                Step::Done(Outcome::Written(_) | Outcome::AlreadyDone) => {
                    return Ended::Changed(done_at);
                }
                Step::Done(Outcome::Refused) => return Ended::Other(refusal),
                Step::Done(Outcome::Unknown) => return Ended::Other(Answer::Unknown),
                // What was found is chosen now: again, and on it.
                Step::Done(Outcome::Settled(_)) => continue,
                Step::Retry { past: shown, .. } => past = past.max(shown),
                Step::Wait | Step::Decide | Step::SendAccept(Which::New | Which::Same) => {}
            }
            self.back_off().await;
        }
        match proposer.give_up() {
            Ok(_) => Ended::Other(Answer::Unknown),
            Err(_) => Ended::Other(Answer::NotApplied),
        }
    }

    /// Sends a tombstone to a row, and waits for no answer.
    pub(super) fn discard(&self, row: usize, ballot: Ballot) {
        let (epoch, rule) = self.place(row);
        self.send_accept(row, epoch, ballot, &rule.members(), Rc::default());
    }

    /// Writes rows at the ballot of the proposal that they belong to; whether a majority has each.
    async fn write_rows(
        &self,
        rows: Vec<(Ballot, Value)>,
        epoch: Epoch,
        rule: &QuorumRule,
        ballot: Ballot,
        broken: Breakages,
        row_at: &dyn Fn(Ballot) -> usize,
    ) -> bool {
        for (version, value) in rows {
            self.stumble().await;
            let ballot = match broken.rows_at_fresh_ballots {
                true => self.fresh_ballot(ballot.time),
                false => ballot,
            };
            let mut tally = Tally::new(rule.clone());
            let mut round = self.send_accept(
                row_at(version),
                epoch,
                ballot,
                &rule.members(),
                Rc::new(value),
            );
            let mut verdict = Verdict::Pending;
            while verdict == Verdict::Pending {
                let Some(answered) = round.next().await else {
                    return false;
                };
                let is_yes = matches!(answered.reply, Reply::Accepted);
                if is_yes && broken.rows_on_one_replica {
                    break;
                }
                verdict = tally.record(answered.from, is_yes);
            }
            if verdict == Verdict::Impossible {
                return false;
            }
        }
        true
    }
}

fn claim(epoch: Epoch, ballot: Ballot) -> Claim {
    Claim {
        epoch,
        generation: Generation(0),
        ballot,
        born: None,
    }
}

fn empty(floor: Ballot) -> Shared {
    Rc::new(Value {
        operations: RecentOperations::after_empty(floor),
        ..Value::default()
    })
}
