//! The step between Prepare and Accept: shows the register's current value to the operation, and checks the new value that the
//! operation wants to write.

use super::{Decide, PendingOutcome, PromisedValue, Proposal};
use crate::{Change, InlineBody, RegisterState, Seen, WriteError};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::operations::{OperationRecord, RecentOperations};
use ringfort_ring::register::proposer::{Decision, Step};
use ringfort_types::lost::is_lost;

/// The proposer's next step, and the new state and inline body if the operation wants to write.
pub(super) type Decided<S> = (Step, Option<(S, InlineBody)>);

/// The value that a decision is based on.
struct CurrentValue<S> {
    /// The decoded state, or `None` for the empty register.
    state: Option<S>,
    /// Whether the value is known to be chosen, because a majority holds it at one ballot.
    is_settled: bool,
    /// The list of recently applied operations to use if the register is empty, and so has no list of its own.
    empty_history: RecentOperations,
}

impl<S: RegisterState> CurrentValue<S> {
    fn operations(&self) -> &RecentOperations {
        self.state
            .as_ref()
            .map_or(&self.empty_history, RegisterState::operations)
    }
}

impl<S: RegisterState> Proposal<'_, S> {
    /// Decides what to do with the value that the promises reported. Returns the proposer's next step, and the new state and
    /// inline body if there is a value to write.
    pub(super) fn decide(&mut self, decide: &mut Decide<'_, S>) -> Result<Decided<S>, WriteError> {
        let Some(view) = self.proposer.view() else {
            return Ok((self.proposer.abandon(), None));
        };
        let floor = view.floor;
        let accepted = view.accepted;
        let best = self.best_copy_at(accepted).map(|it| &it.state);
        let encoded = best.filter(|it| !is_lost(it)).or(view.state).cloned();
        let decoded = encoded.as_ref().map(|it| self.decode_current(it, accepted));
        let mut state = decoded.transpose()?;
        self.shown = Some(PromisedValue {
            accepted,
            state: encoded,
            floor,
            is_settled: view.is_settled,
            holders: self.proposer.holders(),
        });

        if let Some(state) = state.as_mut().filter(|_| view.is_settled) {
            state.end_wait();
        }
        let current = CurrentValue {
            state,
            is_settled: view.is_settled,
            empty_history: RecentOperations::after_empty(floor),
        };
        let since = current.operations().since();
        self.since = since;

        if let Some(identity) = self.identity {
            return Ok((self.proposer.decide(identity, since), None));
        }
        if let Some(record) = self.own_record(current.operations())
            && let Some(state) = &current.state
        {
            self.pending = PendingOutcome::AlreadyDone {
                record: record.clone(),
                state: state.clone(),
            };
            return Ok((self.proposer.decide(Decision::AlreadyDone, since), None));
        }

        let chosen = current.is_settled.then_some(accepted);
        if self.has_read_rows && self.unresolved.prove_absent(since, chosen) {
            // We have proved that no earlier attempt of this operation was applied. So it does not matter how far back the
            // value's list of recent operations reaches. Claim that the list is complete, or the proposer might report the
            // outcome as unknown.
            self.since = Ballot::ZERO;
        }

        let change = decide(Seen {
            state: current.state.as_ref(),
            ballot: self.proposer.ballot(),
            accepted,
            rows: &self.lookups.rows,
            clocks: self.clocks,
            generation: self.bucket.latest_snapshot.map(|_| self.bucket.generation),
        });
        self.stage_change(change, current)
    }

    /// Looks for this operation among those recently applied to the value. Also matches the client's earlier try of the same
    /// request.
    fn own_record<'r>(&self, operations: &'r RecentOperations) -> Option<&'r OperationRecord> {
        let own = operations.find(self.operation.id.id);
        own.or_else(|| operations.find_invocation(self.operation.invocation?))
    }

    /// Turns the operation's `change` into the proposer's next step.
    ///
    /// Returns [`Step::Decide`] if rows of older versions must be read or written first. The rows to read are then in
    /// `self.wanted`, and the rows to write in `self.rows`.
    fn stage_change(
        &mut self,
        change: Change<S, ()>,
        current: CurrentValue<S>,
    ) -> Result<Decided<S>, WriteError> {
        let (rows, needs_room, change) = match change {
            Change::WriteBehind {
                rows,
                needs_room,
                then,
            } => (rows, needs_room, *then),
            change => (Vec::new(), false, change),
        };

        match change {
            // A nested `WriteBehind` is invalid: its rows must be followed by a write of the key's value.
            Change::WriteBehind { .. } => Ok((self.proposer.abandon(), None)),
            Change::ReadRows(wanted) => {
                self.wanted = wanted;
                self.has_read_rows = true;
                Ok((Step::Decide, None))
            }
            Change::Refuse(()) => {
                self.pending = PendingOutcome::Refuse;
                Ok((self.proposer.decide(Decision::Refuse, self.since), None))
            }
            Change::Write {
                state: mut next,
                body,
                answer,
            } => {
                let mut remembered = current.operations().clone();
                if self.operation.is_recorded {
                    remembered.push(OperationRecord {
                        id: self.operation.id.id,
                        invocation: self.operation.invocation,
                        ballot: self.proposer.ballot(),
                        answer,
                    });
                }
                *next.operations_mut() = remembered;

                let before = current.state.as_ref();
                if let Some(before) = before
                    && !current.is_settled
                {
                    next.keep_undecided(before);
                }
                self.needs_room =
                    needs_room || (next.adds_to(before) && !self.row.bucket.may_use_reserve());
                self.check_write(&mut next, &body, before)?;

                self.pending = PendingOutcome::Write {
                    state: next.clone(),
                    replaced: current.state,
                };
                if !rows.is_empty() {
                    self.rows = rows;
                    return Ok((Step::Decide, Some((next, body))));
                }
                let step = self.proposer.decide(Decision::Write, self.since);
                Ok((step, Some((next, body))))
            }
        }
    }

    /// Refuses a new value that violates an object lock, loses a version that a snapshot holds, does not match its inline body,
    /// or needs space that the disks lack.
    fn check_write(
        &self,
        next: &mut S,
        body: &InlineBody,
        seen: Option<&S>,
    ) -> Result<(), WriteError> {
        // The object lock is checked for every write, regardless of who proposes it or why.
        let now_ms = self.coordinator.environment().now_ms();
        let may_bypass = self.operation.bypasses_governance;
        if let Some(before) = seen
            && next.keep_lock(before, now_ms, may_bypass).is_err()
        {
            return Err(WriteError::Locked);
        }
        // A lock that has ended only by our clock still holds. One replica with a fast clock would accept the value, and the key
        // would then be unavailable without all the others.
        let inherited_ms = seen.map_or(0, RegisterState::not_before_ms);
        if next.not_before_ms() > inherited_ms && !self.clocks.has_reached(next.not_before_ms()) {
            return Err(WriteError::Locked);
        }
        if let Some((snapshot, before)) = self.bucket.latest_snapshot.zip(seen)
            && next.drops_from(snapshot, before)
        {
            return Err(WriteError::Locked);
        }

        let body_len = match body {
            InlineBody::None => 0,
            InlineBody::New(body) => u64::try_from(body.len()).unwrap_or(u64::MAX),
            InlineBody::Keep => seen.map_or(0, RegisterState::inline_len),
        };
        if body_len != next.inline_len() {
            // This must never be written: every reader would treat the row as damaged.
            return Err(WriteError::Corrupt(
                "a new value does not match its inline body".to_owned(),
            ));
        }

        // Checked before the Accept is sent, so that a refusal means that nothing was written.
        if self.lacks_room() {
            return Err(WriteError::Full);
        }
        Ok(())
    }

    /// Whether the value needs space and too many disks are full for a majority to store it.
    fn lacks_room(&self) -> bool {
        !self
            .place
            .rule
            .holds(|replica| !self.full.contains(&replica))
            && self.needs_room
    }
}
