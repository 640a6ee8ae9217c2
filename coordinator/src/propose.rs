//! One operation on one register: Prepare, decide, Accept, and repeat until there is an answer (DESIGN 4.3, 4.8).
//!
//! The proposer in `ring` decides what may be answered. This module drives it.

mod identity;
mod lookup;
mod outcome;
mod prepare;
mod rows;
mod split;
mod unresolved;

use super::congestion::round_deadline;
use super::fanout::Answers;
use super::patience::Patience;
use super::view::Place;
use super::{
    BucketRef, Change, ClockBounds, Coordinator, InlineBody, OperationContext, Proposed, ReadError,
    RegisterState, RowRead, RowWrite, Seen, WriteError,
};
use bytes::Bytes;
use lookup::Lookups;
use outcome::{Reached, Sent, Setback, is_full};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Claim, Reason};
use ringfort_ring::register::operations::{OperationRecord, RecentOperations};
use ringfort_ring::register::proposer::{Decision, Outcome, Proposer, Step, Value};
use ringfort_types::id::{BucketId, RowKey};
use ringfort_wire::message::{AcceptReply, AcceptRequest, PrepareReply};
use ringfort_wire::transport::Lane;
use rows::RowsFirst;
use split::Split;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use unresolved::UnresolvedAccepts;

/// How long to wait for the last answers when the others already suggest what to do.
pub(super) const STRAGGLER: Duration = Duration::from_millis(250);

/// A value to send: the encoded state and the inline body.
struct Encoded {
    state: Bytes,
    body: Bytes,
}

/// What the operation's closure decided, kept until the outcome of the Accept is known.
enum Pending<S, R> {
    Nothing,
    Write { state: S, replaced: Option<S> },
    AlreadyDone { record: OperationRecord, state: S },
    Refuse(R),
}

impl Coordinator {
    /// Runs `decide` inside a round on the register and writes what it says, with retries until the deadline.
    ///
    /// `decide` is called once per attempt, with the value that a majority's promises showed.
    ///
    /// # Errors
    /// [`WriteError::OutcomeUnknown`] if an Accept was sent and its outcome is unknown. Every other variant means that nothing
    /// was or will be written.
    pub async fn propose<S, R, F>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        operation: &OperationContext,
        mut decide: F,
    ) -> Result<Proposed<S, R>, WriteError>
    where
        S: RegisterState,
        R: Send,
        F: FnMut(Seen<'_, S>) -> Change<S, R> + Send,
    {
        let Some((_turn, deadline)) = self.row_turn(bucket, row, operation.deadline).await else {
            return Err(WriteError::Conflict);
        };
        let _busy = self.inner.load.enter();
        let mut round = Round::begin(self, bucket, row, operation, deadline)?;
        let outcome = loop {
            let setback = match round.attempt(&mut decide).await {
                Ok(done) => break done,
                Err(setback) => setback,
            };
            if let Some(error) = round.after(setback).await {
                break Err(error);
            }
        };
        if matches!(outcome, Err(WriteError::OutcomeUnknown(_))) {
            // An undecided write must not surface weeks later, so settle it soon, no matter which replicas missed the Accept.
            self.look_again_later(bucket, row);
        }
        outcome
    }
}

struct Round<'a, S, R> {
    coordinator: &'a Coordinator,
    bucket: BucketRef,
    row: &'a RowKey,
    operation: &'a OperationContext,
    place: Place,
    proposer: Proposer<Bytes>,
    /// Set for identity rounds, which have no operation of their own.
    identity: Option<Decision>,
    /// The birth bound that an identity write carries.
    bound: Option<Timestamp>,
    pending: Pending<S, R>,
    /// What the Accepts of earlier attempts may have written and replaced. Their outcome is learnt later.
    sent: Vec<Sent<S>>,
    shown: Option<Shown>,
    /// The time of this attempt, by the replicas' clocks.
    clocks: ClockBounds,
    /// The next ballot must exceed this, as well as every ballot from this process's clock.
    past: Ballot,
    /// Replicas whose promise reported a full disk.
    full: Vec<Replica>,
    /// Promises that arrive after the majority's.
    late: Option<Answers<PrepareReply>>,
    /// Rows that must be written before the new value.
    rows: Vec<RowWrite>,
    /// Rows that must be read before the next decision.
    wanted: Vec<RowRead>,
    lookups: Lookups,
    /// Whether any attempt has read rows.
    has_read_rows: bool,
    unresolved: UnresolvedAccepts,
    /// How far back the operation history of the last value seen reaches.
    since: Ballot,
    /// How many attempts have failed.
    retries: u32,
    patience: Patience,
}

/// What the promises showed, as an identity write needs it.
#[derive(Clone)]
struct Shown {
    accepted: Ballot,
    state: Option<Bytes>,
    floor: Ballot,
    holders: Vec<Replica>,
}

impl<'a, S: RegisterState, R: Send> Round<'a, S, R> {
    fn begin(
        coordinator: &'a Coordinator,
        bucket: BucketRef,
        row: &'a RowKey,
        operation: &'a OperationContext,
        deadline: Instant,
    ) -> Result<Self, WriteError> {
        let place = coordinator
            .view()
            .and_then(|view| view.place_row(bucket, row))
            .ok_or_else(|| {
                WriteError::NotEnoughReplicas("the cluster has not formed yet".to_owned())
            })?;
        Ok(Self {
            coordinator,
            bucket,
            row,
            operation,
            proposer: Proposer::new(place.rule.clone()),
            place,
            identity: None,
            bound: None,
            pending: Pending::Nothing,
            sent: Vec::new(),
            shown: None,
            clocks: ClockBounds::UNKNOWN,
            past: Ballot::ZERO,
            full: Vec::new(),
            late: None,
            rows: Vec::new(),
            wanted: Vec::new(),
            lookups: Lookups::default(),
            has_read_rows: false,
            unresolved: UnresolvedAccepts::default(),
            since: Ballot::ZERO,
            retries: 0,
            patience: Patience::until(deadline),
        })
    }

    fn claim(&self, is_new_value: bool) -> Claim {
        Claim {
            epoch: self.place.epoch,
            generation: self.bucket.generation,
            ballot: self.proposer.ballot(),
            born: is_new_value.then_some(self.operation.id.born),
        }
    }

    /// How long to wait for the answers to a round. Near its end, the operation's time cuts a round short unless the link is slow.
    fn attempt_deadline(&self) -> Instant {
        let deadline = self.patience.deadline();
        let is_near = deadline < Instant::now() + self.coordinator.inner.options.call_timeout;
        if is_near && !self.coordinator.is_behind_slow_link(self.bucket, self.row) {
            deadline
        } else {
            round_deadline()
        }
    }

    fn split(&self) -> Split {
        let (ballot, majority) = (self.proposer.ballot(), self.place.rule.size());
        Split::new(ballot, majority, self.retries, Instant::now())
    }

    async fn attempt(
        &mut self,
        mut decide: impl FnMut(Seen<'_, S>) -> Change<S, R> + Send,
    ) -> Result<Result<Proposed<S, R>, WriteError>, Setback> {
        self.note_sent();
        self.refresh_place();
        let ballot = self.coordinator.environment().ballot_past(self.past);
        self.proposer.start_in(self.place.rule.clone(), ballot);
        let mut reached = Reached::default();
        self.full.clear();
        match self.prepare(&mut reached).await {
            Step::Decide => {}
            step => {
                let setback = self.setback(step, &reached);
                if setback.is_by_rival() {
                    self.withdraw();
                }
                return Err(setback);
            }
        }
        self.hear_of_lower_floors().await;
        self.read_clocks(&reached).await?;
        let mut settles_first = false;
        let step = loop {
            let (mut step, mut encoded) = match self.decide_with_rows(&mut decide).await {
                Ok(decided) => decided,
                Err(error) => {
                    self.withdraw();
                    // Once an Accept has been sent, we cannot be sure that nothing was written.
                    return Ok(Err(match self.proposer.first_accept() {
                        Some(_) => WriteError::OutcomeUnknown(error.to_string()),
                        None => error,
                    }));
                }
            };
            let rows = std::mem::take(&mut self.rows);
            if !rows.is_empty() {
                match self.write_rows_first(rows).await {
                    RowsFirst::Done(next) => step = next,
                    RowsFirst::JudgeAgain => continue,
                    RowsFirst::Settle(next) => {
                        (self.pending, encoded) = (Pending::Nothing, None);
                        (settles_first, step) = (true, next);
                    }
                }
            }
            let Step::SendAccept(value) = step else {
                self.withdraw();
                break step;
            };
            let encoded = match (value, encoded) {
                (Value::New, Some(encoded)) => self.complete(encoded).await,
                _ => self.same_again().await,
            };
            match encoded {
                Some(encoded) => break self.accept(value, encoded, &mut reached).await,
                None => {
                    if !self.pass_over().await {
                        // This attempt has sent no Accept. If the proposer recorded one, it errs on the safe side.
                        break self.proposer.abandon();
                    }
                }
            }
        };
        match step {
            // The value found is chosen now, and the next attempt builds on it.
            Step::Done(Outcome::Settled(past)) if settles_first => {
                Err(self.setback(Step::Retry { past, why: None }, &reached))
            }
            Step::Done(outcome) => Ok(self.finish(outcome)),
            step => Err(self.setback(step, &reached)),
        }
    }

    /// Finds out the replicas' time, if the operation may date or expire an object. Without it, the attempt ends.
    async fn read_clocks(&mut self, reached: &Reached) -> Result<(), Setback> {
        if self.identity.is_some() || self.row.bucket == BucketId::SYSTEM {
            return Ok(());
        }
        let deadline = self.attempt_deadline();
        let Some(clocks) = self.coordinator.clock_bounds(&self.place, deadline).await else {
            self.withdraw();
            let step = self.proposer.abandon();
            return Err(self.setback(step, reached));
        };
        self.clocks = clocks;
        Ok(())
    }

    /// Each attempt uses the newest layout: it has its own ballot, and counts in only one epoch.
    fn refresh_place(&mut self) {
        let Some(view) = self.coordinator.view() else {
            return;
        };
        if view.layout.version > self.place.view.layout.version
            && let Some(place) = view.place_row(self.bucket, self.row)
        {
            self.place = place;
        }
    }

    /// Decides what to do with the value seen. Also returns the state and body if there is a new value.
    #[allow(clippy::type_complexity, reason = "read in one place only")]
    fn decide(
        &mut self,
        decide: &mut impl FnMut(Seen<'_, S>) -> Change<S, R>,
    ) -> Result<(Step, Option<(S, InlineBody)>), WriteError> {
        let Some(view) = self.proposer.view() else {
            return Ok((self.proposer.abandon(), None));
        };
        let floor = view.floor;
        let accepted = view.accepted;
        self.shown = Some(Shown {
            accepted,
            state: view.state.cloned(),
            floor,
            holders: self.proposer.holders(),
        });
        let mut state = match view.state.map(|bytes| S::decode_state(bytes)).transpose() {
            Ok(state) => state,
            Err(error) => return Err(WriteError::Corrupt(error.to_string())),
        };
        if let Some(state) = state.as_mut().filter(|_| view.is_settled) {
            state.end_wait();
        }
        let empty = RecentOperations::after_empty(floor);
        let operations = state.as_ref().map_or(&empty, RegisterState::operations);
        let since = operations.since();
        self.since = since;
        if let Some(identity) = self.identity {
            return Ok((self.proposer.decide(identity, since), None));
        }
        let own = operations.find(self.operation.id.id);
        let earlier = self
            .operation
            .invocation
            .and_then(|invocation| operations.find_invocation(invocation));
        if let (Some(record), Some(value)) = (own.or(earlier).cloned(), state.clone()) {
            self.pending = Pending::AlreadyDone {
                record,
                state: value,
            };
            return Ok((self.proposer.decide(Decision::AlreadyDone, since), None));
        }
        let chosen = view.is_settled.then_some(accepted);
        if self.has_read_rows && self.unresolved.prove_absent(since, chosen) {
            // No record of this operation can have been trimmed.
            self.since = Ballot::ZERO;
        }
        let since = self.since;
        let ballot = self.proposer.ballot();
        let change = decide(Seen {
            state: state.as_ref(),
            ballot,
            accepted,
            rows: &self.lookups.rows,
            clocks: self.clocks,
        });
        let mut recorded = (self.operation.id.id, self.operation.invocation);
        let (rows, change) = match change {
            Change::WriteBehind {
                rows,
                is_in_place,
                then,
            } => {
                if is_in_place {
                    // The value must change all the same: older releases compare it to notice that a row has changed.
                    recorded = (self.coordinator.environment().random_id(), None);
                }
                (rows, *then)
            }
            change => (Vec::new(), change),
        };
        match change {
            // Rows are only ever written together with a value.
            Change::WriteBehind { .. } => Ok((self.proposer.abandon(), None)),
            Change::ReadRows(wanted) => {
                (self.wanted, self.has_read_rows) = (wanted, true);
                Ok((Step::Decide, None))
            }
            Change::Refuse(answer) => {
                self.pending = Pending::Refuse(answer);
                Ok((self.proposer.decide(Decision::Refuse, since), None))
            }
            Change::Write {
                state: mut next,
                body,
                answer,
            } => {
                let mut remembered = operations.clone();
                remembered.push(OperationRecord {
                    id: recorded.0,
                    invocation: recorded.1,
                    ballot,
                    answer,
                });
                *next.operations_mut() = remembered;
                if let Some(before) = state.as_ref().filter(|_| !view.is_settled) {
                    next.keep_undecided(before);
                }
                // The lock is checked for every write, regardless of who proposes it or why.
                let now_ms = self.coordinator.environment().now_ms();
                let may_bypass = self.operation.bypasses_governance;
                if let Some(before) = &state
                    && next.keep_lock(before, now_ms, may_bypass).is_err()
                {
                    return Err(WriteError::Locked);
                }
                let body_len = match &body {
                    InlineBody::None => 0,
                    InlineBody::New(body) => u64::try_from(body.len()).unwrap_or(u64::MAX),
                    InlineBody::Keep => state.as_ref().map_or(0, RegisterState::inline_len),
                };
                if body_len != next.inline_len() {
                    // This must never be written: every reader would treat the row as damaged.
                    return Err(WriteError::Corrupt(
                        "a new value does not match its inline body".to_owned(),
                    ));
                }
                // Checked before the Accept is sent, so that a refusal means that nothing was written.
                if self.lacks_room(&next, state.as_ref()) {
                    return Err(WriteError::Full);
                }
                self.pending = Pending::Write {
                    state: next.clone(),
                    replaced: state,
                };
                if !rows.is_empty() {
                    self.rows = rows;
                    return Ok((Step::Decide, Some((next, body))));
                }
                let step = self.proposer.decide(Decision::Write, since);
                Ok((step, Some((next, body))))
            }
        }
    }

    /// Whether the value needs space and too many disks are full for a majority to store it.
    fn lacks_room(&self, next: &S, seen: Option<&S>) -> bool {
        !self
            .place
            .rule
            .holds(|replica| !self.full.contains(&replica))
            && self.row.bucket != BucketId::SYSTEM
            && next.adds_to(seen)
    }

    /// Whether the new value only rewrites what is stored, but is so large that a full disk would refuse it. It is then sent like
    /// a repair, without a birth time. It names no new chunks, so birth bounds do not concern it.
    fn needs_reserve(&self, encoded: &Encoded) -> bool {
        AcceptRequest::takes_room(self.row, encoded.state.len(), encoded.body.len())
            && matches!(&self.pending, Pending::Write { state, replaced } if !state.adds_to(replaced.as_ref()))
    }

    /// The new value with its body, or `None` if the body to keep cannot be fetched.
    async fn complete(&self, (state, body): (S, InlineBody)) -> Option<Encoded> {
        let body = match body {
            InlineBody::None => Bytes::new(),
            InlineBody::New(body) => body,
            InlineBody::Keep => {
                // `decide` checked that the kept body has the new value's length. The empty register has no body.
                self.body_of_view(state.inline_len()).await?
            }
        };
        Some(Encoded {
            state: state.encode_state(),
            body,
        })
    }

    /// The value seen, unchanged. For the empty register this is an empty state, which is a tombstone.
    async fn same_again(&self) -> Option<Encoded> {
        let shown = self.shown.clone()?;
        let Some(bytes) = shown.state else {
            let mut state = S::default();
            *state.operations_mut() = RecentOperations::after_empty(shown.floor);
            return Some(Encoded {
                state: state.encode_state(),
                body: Bytes::new(),
            });
        };
        let state = S::decode_state(&bytes).ok()?;
        let body = self.body_of_view(state.inline_len()).await?;
        Some(Encoded { state: bytes, body })
    }

    /// Fetches the inline body that belongs to the view's value from a replica that showed it.
    async fn body_of_view(&self, len: u64) -> Option<Bytes> {
        if len == 0 {
            return Some(Bytes::new());
        }
        if let Some(body) = &self.lookups.body {
            return Some(body.clone());
        }
        let shown = self.shown.clone()?;
        let found = self.coordinator.fetch_inline(
            self.bucket,
            self.row,
            &self.place,
            (shown.accepted, len),
            &shown.holders,
        );
        timeout_at(self.attempt_deadline(), found).await.ok()?
    }

    /// Sends an Accept to all replicas, and remembers those that miss it.
    fn send_accept(&self, row: &RowKey, claim: Claim, encoded: &Encoded) -> Answers<AcceptReply> {
        let (partition, targets) = (self.place.partition, self.place.targets());
        let (coordinator, bucket) = (self.coordinator.clone(), self.bucket);
        let missed = Arc::new(row.clone());
        let unrefused = self
            .unresolved
            .unrefused(claim.ballot)
            .filter(|_| row == self.row);
        self.coordinator.fan_out_watched(
            Lane::Metadata,
            &targets,
            |to| {
                let request = AcceptRequest {
                    to,
                    partition,
                    key: row.clone(),
                    claim,
                    state: encoded.state.clone(),
                };
                (request, encoded.body.clone())
            },
            move |replica, reply| {
                let has_missed = match reply {
                    Ok((AcceptReply::Accepted, _)) => false,
                    // A refusal usually means that a higher round is in progress, which writes to all replicas.
                    Ok((AcceptReply::Refused(refusal), _)) => {
                        if let Some(unrefused) = &unrefused {
                            unrefused.fetch_sub(1, Ordering::Relaxed);
                        }
                        matches!(refusal.reason, Reason::Horizon | Reason::Locked)
                    }
                    Err(_) => true,
                };
                if has_missed {
                    let hints = &coordinator.inner.hints;
                    hints.row_missed(replica, bucket, &missed);
                }
            },
        )
    }

    async fn accept(&mut self, value: Value, encoded: Encoded, reached: &mut Reached) -> Step {
        let claim = self.claim(value == Value::New && !self.needs_reserve(&encoded));
        if value == Value::New {
            self.unresolved
                .add(claim.ballot, self.place.rule.members().len());
        }
        let mut answers = self.send_accept(self.row, claim, &encoded);
        let (mut deadline, mut split) = (self.attempt_deadline(), self.split());
        // Set once full disks or a lock rule out a majority. We then wait only to learn whether any replica accepted.
        let mut failed: Option<Step> = None;
        loop {
            let Ok(Some((from, reply))) = timeout_at(deadline, answers.next()).await else {
                return failed.unwrap_or_else(|| self.proposer.abandon());
            };
            let is_too_early = matches!(&reply, Ok((AcceptReply::Refused(refusal), _)) if refusal.reason == Reason::Locked);
            reached.is_locked |= is_too_early;
            if is_too_early || reply.as_ref().is_err_and(is_full) {
                reached.refused_accept += 1;
            }
            if failed.is_some() {
                continue;
            }
            let step = match reply {
                Ok((AcceptReply::Accepted, _)) => {
                    deadline = split.note(None, Instant::now(), deadline);
                    self.proposer.on_accepted(from, Ok(()))
                }
                Ok((AcceptReply::Refused(refusal), _)) => {
                    deadline = split.note(Some(&refusal), Instant::now(), deadline);
                    self.proposer.on_accepted(from, Err(refusal))
                }
                Err(error) => {
                    reached.note(from, &error);
                    self.proposer.on_unreachable(from)
                }
            };
            match step {
                Step::Wait => {}
                Step::Retry { .. } if reached.is_locked || reached.is_full(&self.place.rule) => {
                    failed = Some(step);
                    deadline = deadline.min(Instant::now() + STRAGGLER);
                }
                step => return step,
            }
        }
    }
}

impl From<WriteError> for ReadError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::BucketChanged => Self::BucketChanged,
            WriteError::Corrupt(why) => Self::Corrupt(why),
            other => Self::NotEnoughReplicas(other.to_string()),
        }
    }
}

impl From<ReadError> for WriteError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::BucketChanged => Self::BucketChanged,
            ReadError::Corrupt(why) => Self::Corrupt(why),
            ReadError::NotEnoughReplicas(why) => Self::NotEnoughReplicas(why),
        }
    }
}
