//! One operation on one register: Prepare, decide, Accept, and repeat until there is an answer (DESIGN 4.3, 4.8).
//!
//! The proposer in `ring` decides what may be answered. This module drives it.

mod identity;
mod outcome;
mod rows;

use super::fanout::Answers;
use super::patience::Patience;
use super::view::Place;
use super::{
    BucketRef, Change, Coordinator, InlineBody, OperationContext, Proposed, ReadError,
    RegisterState, RowWrite, Seen, WriteError,
};
use bytes::Bytes;
use outcome::{Reached, Sent, Setback, is_full};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Claim, Reason, Refusal};
use ringfort_ring::register::operations::{OperationRecord, RecentOperations};
use ringfort_ring::register::proposer::{Decision, Outcome, Promise, Proposer, Step, Value, View};
use ringfort_wire::id::{BucketId, RowKey};
use ringfort_wire::message::{
    AcceptReply, AcceptRequest, PrepareBoundRequest, PrepareReply, PrepareRequest, WithdrawRequest,
};
use ringfort_wire::transport::Lane;
use rows::RowsFirst;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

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
        let turn = timeout_at(operation.deadline, self.inner.queue.turn(row)).await;
        let Ok(_turn) = turn else {
            return Err(WriteError::Conflict);
        };
        let _busy = self.inner.load.enter();
        let mut round = Round::begin(self, bucket, row, operation)?;
        let mut attempt: u32 = 0;
        let outcome = loop {
            let setback = match round.attempt(&mut decide).await {
                Ok(done) => break done,
                Err(setback) => setback,
            };
            attempt += 1;
            round.is_retry = true;
            if let Some(error) = round.after(setback, attempt).await {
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
    /// The next ballot must exceed this, as well as every ballot from this process's clock.
    past: Ballot,
    /// Replicas whose promise reported a full disk.
    full: Vec<Replica>,
    /// Promises that arrive after the majority's.
    late: Option<Answers<PrepareReply>>,
    /// Rows that must be written before the new value.
    rows: Vec<RowWrite>,
    /// How far back the operation history of the last value seen reaches.
    since: Ballot,
    is_retry: bool,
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
            past: Ballot::ZERO,
            full: Vec::new(),
            late: None,
            rows: Vec::new(),
            since: Ballot::ZERO,
            is_retry: false,
            patience: Patience::until(operation.deadline),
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

    /// The deadline of one attempt, which never gets all of the operation's time.
    fn attempt_deadline(&self) -> Instant {
        let call = self.coordinator.inner.options.call_timeout;
        self.operation.deadline.min(Instant::now() + call)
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
            step => return Err(self.setback(step, &reached)),
        }
        self.hear_of_lower_floors().await;
        let mut settles_first = false;
        let step = loop {
            let (mut step, mut encoded) = match self.decide(&mut decide) {
                Ok(decided) => decided,
                // Once an Accept has been sent, we cannot be sure that nothing was written.
                Err(error) if self.proposer.first_accept().is_some() => {
                    return Ok(Err(WriteError::OutcomeUnknown(error.to_string())));
                }
                Err(error) => return Ok(Err(error)),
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

    /// Tells the replicas that this attempt sends no Accept. They would hold back the register's next Prepare for it.
    fn withdraw(&self) {
        let ballot = self.proposer.ballot();
        let request = |to| {
            let key = self.row.clone();
            (WithdrawRequest { to, key, ballot }, Bytes::new())
        };
        // No answer matters: a replica that misses this stops waiting soon.
        self.coordinator
            .fan_out(Lane::Metadata, &self.place.targets(), request);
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

    async fn prepare(&mut self, reached: &mut Reached) -> Step {
        let claim = self.claim(self.identity.is_none());
        let (partition, key) = (self.place.partition, self.row.clone());
        let request = move |to| PrepareRequest {
            to,
            partition,
            key: key.clone(),
            claim,
        };
        let mut answers = match self.bound {
            None => {
                // Identity rounds and retries need to know what every replica holds.
                let needs_all = self.identity.is_some() || self.is_retry;
                let chosen = self.coordinator.choose(&self.place, needs_all);
                self.coordinator.fan_out_first(chosen, request)
            }
            Some(bound) => self
                .coordinator
                .fan_out(Lane::Repair, &self.place.targets(), |to| {
                    let prepare = request(to);
                    (PrepareBoundRequest { prepare, bound }, Bytes::new())
                }),
        };
        let mut deadline = self.attempt_deadline();
        let mut is_too_low = false;
        loop {
            // A higher ballot will get past a horizon or a floor, which is quicker than waiting for a silent replica.
            if is_too_low && self.proposer.asked().is_some() {
                deadline = deadline.min(Instant::now() + STRAGGLER);
            }
            let Ok(Some((from, reply))) = timeout_at(deadline, answers.next()).await else {
                return self.proposer.abandon();
            };
            let step = match reply {
                Ok((reply, _)) => match self.take_promise(from, reply) {
                    Ok(promise) => self.proposer.on_promise(from, Ok(promise)),
                    Err(refusal) => {
                        is_too_low |= matches!(refusal.reason, Reason::Horizon | Reason::Floor);
                        // Another writer got in first. A higher ballot is quicker than waiting for a silent replica.
                        if refusal.reason == Reason::Promised
                            && !self.is_retry
                            && self.identity.is_none()
                        {
                            deadline = deadline.min(Instant::now() + STRAGGLER);
                        }
                        self.proposer.on_promise(from, Err(refusal))
                    }
                },
                Err(error) => {
                    reached.note(from, &error);
                    self.proposer.on_unreachable(from)
                }
            };
            if step == Step::Decide && self.identity.is_some() {
                self.late = Some(answers);
                return step;
            }
            if step == Step::Decide && !self.full.is_empty() {
                self.hear_of_full_disks(&mut answers).await;
            }
            if step == Step::Decide {
                self.late = Some(answers);
                return step;
            }
            if step != Step::Wait {
                return step;
            }
        }
    }

    /// A disk in the majority is full. Waits briefly to learn whether enough others have room, while a "no" is still definite.
    async fn hear_of_full_disks(&mut self, answers: &mut Answers<PrepareReply>) {
        let deadline = Instant::now() + STRAGGLER;
        while let Ok(Some((from, reply))) = timeout_at(deadline, answers.next()).await {
            if let Ok((reply, _)) = reply {
                self.note_late(from, reply);
            }
        }
    }

    /// The promise in an answer to the Prepare. Notes a full disk.
    fn take_promise(
        &mut self,
        from: Replica,
        reply: PrepareReply,
    ) -> Result<Promise<Bytes>, Refusal> {
        match reply {
            PrepareReply::Promised {
                accepted,
                state,
                floor,
                is_full,
            } => {
                if is_full {
                    self.full.push(from);
                }
                Ok(Promise {
                    accepted,
                    state,
                    floor,
                })
            }
            PrepareReply::Refused(refusal) => Err(refusal),
        }
    }

    /// Records an answer to the Prepare that came after the majority's. Returns whether it is a promise.
    fn note_late(&mut self, from: Replica, reply: PrepareReply) -> bool {
        let Ok(promise) = self.take_promise(from, reply) else {
            return false;
        };
        self.proposer.on_late_promise(from, promise);
        true
    }

    /// Members that have just joined have floors above an Accept from before the move, so their empty registers do not prove
    /// that it had no effect. Waits briefly for a member whose promise does.
    async fn hear_of_lower_floors(&mut self) {
        let Some(first) = self.proposer.first_accept() else {
            return;
        };
        let is_enough = |view: View<'_, Bytes>| view.state.is_some() || view.floor < first;
        if !self.proposer.view().is_some_and(is_enough) {
            self.hear_late(is_enough).await;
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
        let ballot = self.proposer.ballot();
        let change = decide(Seen {
            state: state.as_ref(),
            ballot,
            accepted,
        });
        let (rows, change) = match change {
            Change::WriteBehind { rows, then } => (rows, *then),
            change => (Vec::new(), change),
        };
        match change {
            // Rows are only ever written together with a value.
            Change::WriteBehind { .. } => Ok((self.proposer.abandon(), None)),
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
                    id: self.operation.id.id,
                    invocation: self.operation.invocation,
                    ballot,
                    answer,
                });
                *next.operations_mut() = remembered;
                if let Some(before) = state.as_ref().filter(|_| !view.is_settled) {
                    next.keep_undecided(before);
                }
                // The lock is checked for every write, regardless of who proposes it or why.
                let now_ms = self.coordinator.environment().now_ms();
                if let Some(before) = &state
                    && next.keep_lock(before, now_ms).is_err()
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
                if self.lacks_room(&next, state.as_ref(), body_len) {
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
    fn lacks_room(&self, next: &S, seen: Option<&S>, body_len: u64) -> bool {
        let rule = &self.place.rule;
        if rule.holds(|replica| !self.full.contains(&replica)) {
            return false;
        }
        let body_len = usize::try_from(body_len).unwrap_or(usize::MAX);
        let state_len = next.encode_state().len();
        AcceptRequest::takes_room(self.row, state_len, body_len)
            || (self.row.bucket != BucketId::SYSTEM && next.adds_to(seen))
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
        let claim = self.claim(value == Value::New);
        let mut answers = self.send_accept(self.row, claim, &encoded);
        let mut deadline = self.attempt_deadline();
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
                Ok((AcceptReply::Accepted, _)) => self.proposer.on_accepted(from, Ok(())),
                Ok((AcceptReply::Refused(refusal), _)) => {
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
