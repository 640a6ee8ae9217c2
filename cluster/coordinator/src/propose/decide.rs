//! Asks the operation what to do with the value that the promises showed, and checks the value that it wants to write.

use super::{Decide, PendingOutcome, PromisedValue, Round};
use crate::{Change, InlineBody, RegisterState, Seen, WriteError};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::operations::{OperationRecord, RecentOperations};
use ringfort_ring::register::proposer::{Decision, Step};

impl<S: RegisterState> Round<'_, S> {
    /// Decides what to do with the value that the promises reported. Returns the proposer's next step, and the new state and
    /// inline body if there is a value to write.
    #[allow(clippy::type_complexity, reason = "read in one place only")]
    pub(super) fn decide(
        &mut self,
        decide: &mut Decide<'_, S>,
    ) -> Result<(Step, Option<(S, InlineBody)>), WriteError> {
        let Some(view) = self.proposer.view() else {
            return Ok((self.proposer.abandon(), None));
        };
        let floor = view.floor;
        let accepted = view.accepted;
        self.shown = Some(PromisedValue {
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
            self.pending = PendingOutcome::AlreadyDone {
                record,
                state: value,
            };
            return Ok((self.proposer.decide(Decision::AlreadyDone, since), None));
        }
        let chosen = view.is_settled.then_some(accepted);
        if self.has_read_rows && self.unresolved.prove_absent(since, chosen) {
            // No earlier Accept of this operation was applied, so it does not matter how far back the history reaches.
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
            generation: self.bucket.latest_snapshot.map(|_| self.bucket.generation),
        });
        let mut recorded = (self.operation.id.id, self.operation.invocation);
        let (rows, needs_room, change) = match change {
            Change::WriteBehind {
                rows,
                is_in_place,
                needs_room,
                then,
            } => {
                if is_in_place {
                    // Record a random id, so that no retry mistakes this attempt for applied. Some record is needed: older
                    // releases notice that a version's row has changed only if the key's value changes too.
                    recorded = (self.coordinator.environment().random_id(), None);
                }
                (rows, needs_room, *then)
            }
            change => (Vec::new(), false, change),
        };
        match change {
            // Rows are only ever written together with a value.
            Change::WriteBehind { .. } => Ok((self.proposer.abandon(), None)),
            Change::ReadRows(wanted) => {
                (self.wanted, self.has_read_rows) = (wanted, true);
                Ok((Step::Decide, None))
            }
            Change::Refuse(()) => {
                self.pending = PendingOutcome::Refuse;
                Ok((self.proposer.decide(Decision::Refuse, since), None))
            }
            Change::Write {
                state: mut next,
                body,
                answer,
            } => {
                let mut remembered = operations.clone();
                if self.operation.is_recorded {
                    remembered.push(OperationRecord {
                        id: recorded.0,
                        invocation: recorded.1,
                        ballot,
                        answer,
                    });
                }
                *next.operations_mut() = remembered;
                if let Some(before) = state.as_ref().filter(|_| !view.is_settled) {
                    next.keep_undecided(before);
                }
                self.needs_room = needs_room
                    || (next.adds_to(state.as_ref()) && !self.row.bucket.may_use_reserve());
                self.check_write(&mut next, &body, state.as_ref())?;
                self.pending = PendingOutcome::Write {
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

    /// Refuses a new value that violates an object lock, loses a version that a snapshot holds, does not match its inline body,
    /// or needs space that the disks lack.
    fn check_write(
        &self,
        next: &mut S,
        body: &InlineBody,
        seen: Option<&S>,
    ) -> Result<(), WriteError> {
        // The lock is checked for every write, regardless of who proposes it or why.
        let now_ms = self.coordinator.environment().now_ms();
        let may_bypass = self.operation.bypasses_governance;
        if let Some(before) = seen
            && next.keep_lock(before, now_ms, may_bypass).is_err()
        {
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
