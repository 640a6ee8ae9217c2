//! Changes one register (a key's replicated value) with Paxos. Each attempt sends a Prepare, decides on the new value, and sends
//! it in an Accept. Attempts repeat until there is an outcome (docs/internals/design/register.md).
//!
//! The `Proposer` state machine in `ring` decides what the client may be told. This module sends its messages, and feeds it the
//! replies.

mod accept;
mod damaged;
mod decide;
mod identity;
mod lookup;
mod outcome;
mod prepare;
mod rows;
mod split;
mod successor;
mod unresolved;
mod value;

use super::congestion::round_deadline;
use super::fanout::Answers;
use super::retry_budget::RetryBudget;
use super::view::Place;
use super::{
    BucketFollower, BucketRef, Change, ClockBounds, Coordinator, OperationContext, Proposed,
    RegisterState, RowRead, RowWrite, Seen, WriteError,
};
use crate::lost::BestCopy;
use bytes::Bytes;
use lookup::Lookups;
use outcome::{AttemptError, Reachability, SentValue};
use parking_lot::Mutex;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::invariant;
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::{Claim, Reason};
use ringfort_ring::register::operations::OperationRecord;
use ringfort_ring::register::proposer::{Decision, Outcome, Proposer, Step, Value};
use ringfort_types::id::{BucketId, RowKey};
use ringfort_wire::message::PrepareReply;
use rows::RowsFirst;
use split::VoteSplit;
use std::time::Duration;
pub(crate) use successor::ChosenValues;
use tokio::time::Instant;
use unresolved::UnresolvedAccepts;

/// How long to wait for the slowest replicas, once the other replicas' responses are enough to continue.
pub(super) const STRAGGLER: Duration = Duration::from_millis(250);

/// The callback that decides how to change a register's value. It is a trait object, so that the proposal code is compiled once
/// instead of once per caller.
pub(crate) type Decide<'a, S> = dyn FnMut(Seen<'_, S>) -> Change<S, ()> + Send + 'a;

/// A value to send: the encoded state and the inline body.
struct EncodedValue {
    state: Bytes,
    body: Bytes,
}

/// What the operation's closure decided, kept until the outcome of the Accept is known.
enum PendingOutcome<S> {
    Nothing,
    Write { state: S, replaced: Option<S> },
    AlreadyDone { record: OperationRecord, state: S },
    Refuse,
}

impl Coordinator {
    /// Changes a register: shows its current value to `decide`, and writes the value that `decide` returns. Retries until the
    /// operation's deadline.
    ///
    /// `decide` is called again in each attempt, with the newest value that a majority of the replicas has reported.
    ///
    /// # Errors
    /// [`WriteError::OutcomeUnknown`] if an Accept was sent and its outcome is unknown. Every other variant means that nothing
    /// was or will be written.
    pub async fn propose<S, R, F>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        operation: &OperationContext,
        decide: F,
    ) -> Result<Proposed<S, R>, WriteError>
    where
        S: RegisterState,
        R: Send,
        F: FnMut(Seen<'_, S>) -> Change<S, R> + Send,
    {
        self.propose_following(bucket, None, row, operation, decide)
            .await
    }

    /// Like [`Coordinator::propose`], but can survive a change to the bucket's settings. `follower` decides whether the write may
    /// continue.
    ///
    /// Without a follower, such a change stops the write. If the write was already in flight, its outcome is unknown.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    pub async fn propose_following<S, R, F>(
        &self,
        bucket: BucketRef,
        follower: Option<&dyn BucketFollower>,
        row: &RowKey,
        operation: &OperationContext,
        mut decide: F,
    ) -> Result<Proposed<S, R>, WriteError>
    where
        S: RegisterState,
        R: Send,
        F: FnMut(Seen<'_, S>) -> Change<S, R> + Send,
    {
        let mut refusal = None;
        let mut decide = |seen: Seen<'_, S>| move_refusal(decide(seen), &mut refusal);

        Ok(
            match S::run_proposal(self, bucket, follower, row, operation, &mut decide).await? {
                Proposed::Written {
                    ballot,
                    state,
                    replaced,
                } => Proposed::Written {
                    ballot,
                    state,
                    replaced,
                },
                Proposed::AlreadyDone { record, state } => Proposed::AlreadyDone { record, state },
                Proposed::Refused(()) => {
                    Proposed::Refused(refusal.expect("the last decision was a refusal"))
                }
            },
        )
    }

    /// Waits for this process's earlier writes to the row, and then runs attempts until there is an outcome or an error.
    pub(crate) async fn run_attempts<S: RegisterState>(
        &self,
        bucket: BucketRef,
        follower: Option<&dyn BucketFollower>,
        row: &RowKey,
        operation: &OperationContext,
        decide: &mut Decide<'_, S>,
    ) -> Result<Proposed<S, ()>, WriteError> {
        let Some((_turn, deadline)) = self.row_turn(bucket, row, operation.deadline).await else {
            return Err(WriteError::Conflict);
        };
        let _busy = self.inner.load.enter();
        let mut proposal = Proposal::begin(self, bucket, row, operation, deadline)?;

        let outcome = loop {
            let mut failure = match proposal.attempt(decide).await {
                Ok(done) => break done,
                Err(failure) => failure,
            };

            // Replicas refuse a write if the bucket's settings have changed since it began. If the change does not affect this
            // write, retry with the new generation (version) of the settings.
            let is_stale = failure
                .why
                .is_some_and(|it| it.reason == Reason::Generation);
            if let Some(follower) = follower.filter(|_| is_stale)
                && let Some(later) = follower.follow().await
                && later.generation > proposal.bucket.generation
            {
                proposal.bucket = later;
                failure.why = None;
                proposal.budget.note_answers();
            }
            if let Some(error) = proposal.handle_failure(failure).await {
                break Err(error);
            }
        };

        if matches!(outcome, Err(WriteError::OutcomeUnknown(_))) {
            // The write may have reached only a minority, and a repair could make it visible weeks later. So check the row again
            // soon and force a decision, no matter which replicas missed the Accept.
            self.recheck_later(bucket, row);
        }
        outcome
    }
}

/// If `change` is a refusal, moves its answer into `refusal`. This erases the caller's type `R` from the change.
fn move_refusal<S, R>(change: Change<S, R>, refusal: &mut Option<R>) -> Change<S, ()> {
    match change {
        Change::Write {
            state,
            body,
            answer,
        } => Change::Write {
            state,
            body,
            answer,
        },
        Change::WriteBehind {
            rows,
            needs_room,
            then,
        } => Change::WriteBehind {
            rows,
            needs_room,
            then: Box::new(move_refusal(*then, refusal)),
        },
        Change::ReadRows(rows) => Change::ReadRows(rows),
        Change::Refuse(answer) => {
            *refusal = Some(answer);
            Change::Refuse(())
        }
    }
}

/// The state of one operation on one register, across all its attempts. Each attempt runs Prepare and Accept at a new ballot.
struct Proposal<'a, S> {
    coordinator: &'a Coordinator,
    bucket: BucketRef,
    row: &'a RowKey,
    operation: &'a OperationContext,
    place: Place,
    proposer: Proposer<Bytes>,
    /// A fixed decision to use instead of calling the operation's callback.
    ///
    /// Set only in an *identity round*: a proposal that writes the existing value again unchanged.
    identity: Option<Decision>,
    /// A cutoff time to send with the Prepare. Replicas then refuse all operations that began before the cutoff. Only garbage
    /// collection sets this field.
    bound: Option<Timestamp>,
    pending: PendingOutcome<S>,
    /// The new values that earlier attempts have sent. A later attempt may find that one of them was applied after all.
    sent: Vec<SentValue<S>>,
    shown: Option<PromisedValue>,
    /// The ballot of the last value whose inline body an attempt has failed to fetch.
    missed_body: Mutex<Option<Ballot>>,
    /// What the replicas have of the current value, if this attempt has found it damaged.
    best_copy: Option<BestCopy>,
    /// The time of this attempt, by the replicas' clocks.
    clocks: ClockBounds,
    /// The next ballot must exceed this, as well as every ballot from this process's clock.
    past: Ballot,
    /// If set, the next ballot lies just above this one, whatever this process's clock says. See [`Proposal::borrow_time`].
    borrowed: Option<Ballot>,
    /// The replicas that reported a full disk in this attempt's promises.
    full: Vec<Replica>,
    /// Whether the new value needs free space. If not, it may use the space that full disks reserve for deletions.
    needs_room: bool,
    /// The remaining answers to the Prepare, after a majority has promised.
    late: Option<Answers<PrepareReply>>,
    /// The rows of the key's older versions that must be written before the key's new value.
    rows: Vec<RowWrite>,
    /// The rows of the key's older versions that must be read before the operation can decide.
    wanted: Vec<RowRead>,
    lookups: Lookups,
    /// Whether any attempt has read rows of the key's older versions.
    has_read_rows: bool,
    unresolved: UnresolvedAccepts,
    /// The ballot above which the register's list of recent operations is complete, as of the last value that we saw. Operations
    /// at or below this ballot may have been dropped from the list.
    since: Ballot,
    /// Whether a replica has refused the last Accept because, by its clock, an object lock has not ended.
    was_too_early: bool,
    /// How many attempts have failed.
    retries: u32,
    budget: RetryBudget,
}

/// The newest value among the replicas' promises, with everything needed to write it again unchanged.
#[derive(Clone)]
struct PromisedValue {
    accepted: Ballot,
    state: Option<Bytes>,
    floor: Ballot,
    /// Whether a majority holds the value at one ballot.
    is_settled: bool,
    holders: Vec<Replica>,
}

impl<'a, S: RegisterState> Proposal<'a, S> {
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
            .ok_or_else(WriteError::not_formed)?;

        Ok(Self {
            coordinator,
            bucket,
            row,
            operation,
            proposer: Proposer::new(place.rule.clone()),
            place,
            identity: None,
            bound: None,
            pending: PendingOutcome::Nothing,
            sent: Vec::new(),
            shown: None,
            missed_body: Mutex::default(),
            best_copy: None,
            clocks: ClockBounds::UNKNOWN,
            past: Ballot::ZERO,
            borrowed: None,
            full: Vec::new(),
            needs_room: false,
            late: None,
            rows: Vec::new(),
            wanted: Vec::new(),
            lookups: Lookups::default(),
            has_read_rows: false,
            unresolved: UnresolvedAccepts::default(),
            since: Ballot::ZERO,
            was_too_early: false,
            retries: 0,
            budget: RetryBudget::until(deadline),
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

    /// Returns the deadline for the responses to a Prepare or Accept.
    ///
    /// If the operation is almost out of time, its own deadline applies. On a slow network link, the responses always get the
    /// full time.
    fn attempt_deadline(&self) -> Instant {
        let deadline = self.budget.deadline();
        let is_near = deadline < Instant::now() + self.coordinator.inner.options.call_timeout;
        if is_near && !self.coordinator.is_behind_slow_link(self.bucket, self.row) {
            deadline
        } else {
            round_deadline()
        }
    }

    fn split(&self) -> VoteSplit {
        let ballot = self.proposer.ballot();
        let majority = self.place.rule.size();
        VoteSplit::new(ballot, majority, self.retries, Instant::now())
    }

    /// Runs one attempt at a fresh ballot. Returns `Ok` with the operation's final result, or `Err` if only this attempt has
    /// failed.
    #[allow(
        clippy::result_large_err,
        reason = "an attempt fails at most once for each round trip"
    )]
    async fn attempt(
        &mut self,
        decide: &mut Decide<'_, S>,
    ) -> Result<Result<Proposed<S, ()>, WriteError>, AttemptError> {
        self.remember_sent_value();
        self.refresh_place();
        let ballot = self.next_ballot();
        // The ballot cannot rise if `self.past` is already at `Timestamp::MAX`. A damaged replica can cause that.
        invariant!(
            self.proposer.first_accept().is_none()
                || ballot > self.proposer.ballot()
                || self.past.time == Timestamp::MAX,
            "once an operation has sent an Accept, its ballots only rise"
        );
        self.proposer.start_in(self.place.rule.clone(), ballot);

        // Prepare: collect a majority's promises, and with them the current value.
        let mut reached = Reachability::default();
        self.full.clear();
        match self.prepare(&mut reached).await {
            Step::Decide => {}
            step => {
                let failure = self.attempt_error(step, &reached);
                if failure.is_by_rival() {
                    self.withdraw();
                }
                return Err(failure);
            }
        }
        if std::mem::take(&mut self.was_too_early) {
            self.avoid_early_value().await;
        }
        self.await_other_holders().await;
        self.await_lower_floor().await;
        self.best_copy = None;
        if self.may_be_damaged() {
            self.find_best_copy(&reached).await?;
        }
        self.read_clocks(&reached).await?;

        // Decide and Accept. The loop repeats if late promises change what is known about the current value.
        let mut settles_first = false;
        let step = loop {
            let (mut step, mut new_value) = match self.decide_with_rows(decide).await {
                Ok(decided) => decided,
                Err(error) => {
                    self.withdraw();
                    // Once an Accept has been sent, we cannot be sure that nothing was written.
                    return Ok(Err(match self.proposer.first_accept() {
                        Some(_) => WriteError::OutcomeUnknown(error.into()),
                        None => error,
                    }));
                }
            };

            let rows = std::mem::take(&mut self.rows);
            if !rows.is_empty() {
                match self.write_rows_first(rows).await {
                    RowsFirst::Done(next) => step = next,
                    RowsFirst::DecideAgain => continue,
                    RowsFirst::Settle(next) => {
                        self.pending = PendingOutcome::Nothing;
                        new_value = None;
                        settles_first = true;
                        step = next;
                    }
                }
            }

            let Step::SendAccept(value) = step else {
                self.withdraw();
                break step;
            };
            let encoded = match (value, new_value) {
                (Value::New, Some((state, body))) => self.encode_new_value(state, body).await,
                _ => self.unchanged_value().await,
            };
            match encoded {
                Some(encoded) => break self.accept(value, encoded, &mut reached).await,
                None => {
                    if !self.pass_over().await {
                        // The inline body is unavailable, so this attempt sends no Accept. The proposer may already count the
                        // Accept as sent, which is safe: at worst, it reports the outcome as unknown.
                        break self.proposer.abandon();
                    }
                }
            }
        };

        match step {
            // This attempt has only made sure that a majority holds the existing value. Retry, so that the next attempt writes
            // the new value on top of it.
            Step::Done(Outcome::Settled(past)) if settles_first => {
                Err(self.attempt_error(Step::Retry { past, why: None }, &reached))
            }
            Step::Done(outcome) => Ok(self.finish(outcome)),
            step => {
                self.was_too_early = reached.is_locked;
                Err(self.attempt_error(step, &reached))
            }
        }
    }

    /// Finds out the time by the replicas' clocks, if the operation may set an object's date or check its expiry. Fails the
    /// attempt if no majority reports its time.
    #[allow(
        clippy::result_large_err,
        reason = "an attempt fails at most once for each round trip"
    )]
    async fn read_clocks(&mut self, reached: &Reachability) -> Result<(), AttemptError> {
        if self.identity.is_some() || self.row.bucket == BucketId::SYSTEM {
            return Ok(());
        }
        let deadline = self.attempt_deadline();
        let Some(clocks) = self.coordinator.clock_bounds(&self.place, deadline).await else {
            self.withdraw();
            let step = self.proposer.abandon();
            return Err(self.attempt_error(step, reached));
        };
        self.clocks = clocks;
        Ok(())
    }

    /// Switches to the newest layout. This is safe between attempts: each has its own ballot, and counts votes under only one
    /// layout.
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
}
