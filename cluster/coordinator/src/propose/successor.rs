//! Empties an outbox with a single Accept, if this process has just written it (docs/internals/design/register.md).
//!
//! A Prepare finds the newest value below its ballot. No ballot lies between a chosen one and its successor, so there the answer
//! is known. Only the outbox changes, so to clients this Accept is the same as a repair that replays the chosen one.

use super::{EncodedValue, Proposal};
use crate::{BucketRef, Coordinator};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::acceptor::Claim;
use ringfort_types::event::EventId;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::AcceptReply;
use std::collections::HashMap;
use tokio::time::timeout_at;

/// The limit on the values that wait to be cleared. Forgetting one only costs a Prepare.
const BYTES_MAX: usize = 16 << 20;

/// The values with an outbox that a majority has accepted from this process, each with its ballot.
#[derive(Default)]
pub(crate) struct ChosenValues(Mutex<Values>);

#[derive(Default)]
struct Values {
    of_row: HashMap<RowKey, (Ballot, EncodedValue)>,
    bytes: usize,
}

impl ChosenValues {
    pub(super) fn note(&self, row: &RowKey, ballot: Ballot, mut value: EncodedValue) {
        // The body may be a slice of a far larger buffer, which must not be held.
        value.body = Bytes::copy_from_slice(&value.body);
        let mut values = self.0.lock();
        values.take(row);
        if values.bytes > BYTES_MAX {
            *values = Values::default();
        }
        values.bytes += value.state.len() + value.body.len();
        values.of_row.insert(row.clone(), (ballot, value));
    }
}

impl Values {
    fn take(&mut self, row: &RowKey) -> Option<(Ballot, EncodedValue)> {
        let (ballot, value) = self.of_row.remove(row)?;
        self.bytes -= value.state.len() + value.body.len();
        Some((ballot, value))
    }
}

impl Coordinator {
    /// Empties the outbox of this process's last write to `row`, if `published` is its last event.
    ///
    /// Returns `None` unless a majority has accepted that. The caller then makes an ordinary proposal, which meets any failure
    /// again and reports it.
    pub(crate) async fn clear_own_outbox(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        published: EventId,
    ) -> Option<()> {
        let operation = self.operation(None);
        let (_turn, deadline) = self.row_turn(bucket, row, operation.deadline).await?;
        // Taking the value ensures that its successor is used only once.
        let (chosen, mut value) = self.inner.chosen.0.lock().take(row)?;
        let mut state = KeyState::decode(&value.state).ok()?;
        state.outbox().last().filter(|it| it.id == published)?;
        state.set_outbox(&Vec::new());
        state.end_wait();
        value.state = state.encode();

        let proposal = Proposal::<KeyState>::begin(self, bucket, row, &operation, deadline).ok()?;
        let claim = Claim {
            ballot: chosen.successor()?,
            ..proposal.claim(false)
        };
        let mut answers = proposal.send_accept(row, claim, &value);
        let deadline = proposal.attempt_deadline();
        let mut accepted = Vec::new();
        while !proposal.place.rule.holds(|it| accepted.contains(&it)) {
            match timeout_at(deadline, answers.next()).await.ok()?? {
                (from, Ok((AcceptReply::Accepted, _))) => accepted.push(from),
                (_, Ok((AcceptReply::Refused(_), _))) => return None,
                // `send_accept` schedules a repair for that replica.
                (_, Err(_)) => {}
            }
        }
        Some(())
    }
}
